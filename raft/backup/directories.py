"""Creates the data directories of a restored cluster.

The directories are built under <data_dir>/.restore-…, and renamed only when all of them are complete. So
node-<id> is always complete, even if the command is interrupted.
"""

from __future__ import annotations

import os
import secrets
import shlex
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from ..core.configuration import Configuration
from ..core.effects import HardState
from ..settings import Member
from ..storage.disk import Disk, ensure_directory
from ..storage.errors import DiskFullError, StorageError
from ..storage.hard_state import HardStateFile
from ..storage.identity import new_identity
from ..worker.startup import servers_of
from .errors import RestoreError

_TEMPORARY = ".restore-"


def founding_with_identities(members: Iterable[Member], cluster_id: str) -> Configuration:
    """Return a configuration in which all members vote, each with a new random identity."""
    servers = tuple(replace(server, identity=secrets.token_hex(16)) for server in servers_of(members))
    return Configuration(tuple(server.id for server in servers), (), servers, cluster_id)


def check_free(directory: Path, source: Path) -> None:
    """Raise RestoreError unless a new node can have this directory. `source` is what is being restored."""
    try:
        if source.is_dir() and directory.samefile(source):
            aside = shlex.quote(f"{directory}.old")
            raise RestoreError(
                f"{directory}: is both the source and a new node's directory. Stop the node, run "
                f"`mv {shlex.quote(str(directory))} {aside}`, and restore {aside}. Nothing was changed"
            )
        if any(directory.iterdir()):
            raise RestoreError(
                f"{directory}: is not empty: restore never overwrites a node's data. Move the directory, or "
                "change storage.data_dir. Nothing was changed"
            )
    except FileNotFoundError:
        return
    except OSError as error:
        raise RestoreError(f"{directory}: cannot be read: {error.strerror}") from error


def find_leftovers(data_dir: Path) -> tuple[str, ...]:
    """Return the temporary directories of restores that were killed."""
    return tuple(sorted(str(path) for path in data_dir.glob(f"{_TEMPORARY}*")))


@contextmanager
def new_directories(disk: Disk, targets: dict[int, Path]) -> Iterator[dict[int, Path]]:
    """Yield a temporary path for each node's directory. Rename them to `targets` if the block succeeds.

    The targets have the same parent. Raise RestoreError if the disk fails, also inside the block."""
    data_dir = next(iter(targets.values())).parent
    scratch = data_dir / f"{_TEMPORARY}{secrets.token_hex(4)}"
    try:
        ensure_directory(disk, data_dir)
        scratch.mkdir(mode=0o700)
        try:
            built = {node_id: scratch / target.name for node_id, target in targets.items()}
            yield built
            _move_into_place(built, targets)
            disk.fsync_dir(data_dir)
        finally:
            shutil.rmtree(scratch, ignore_errors=True)
    except DiskFullError as error:
        raise RestoreError(f"{error}; nothing was restored") from error
    except (StorageError, OSError) as error:
        raise RestoreError(str(error)) from error


def begin_directory(
    disk: Disk, directory: Path, cluster: str, node_id: int, configuration: Configuration, term: int
) -> None:
    """Create a node's directory with its identity and its term. Raise StorageError or DiskFullError."""
    ensure_directory(disk, directory)
    new_identity(
        directory,
        cluster,
        node_id,
        founding=configuration.servers,
        cluster_id=configuration.cluster_id,
        name=configuration.identity_of(node_id),
        disk=disk,
    )
    hard_state = HardStateFile(directory, disk)
    hard_state.load()
    hard_state.save(HardState(term, None))


def _move_into_place(built: dict[int, Path], targets: dict[int, Path]) -> None:
    """Rename all directories, or none. A rename replaces an empty directory, and fails on any other."""
    moved: list[int] = []
    try:
        for node_id, directory in built.items():
            os.rename(directory, targets[node_id])  # noqa: PTH104 - as Disk.rename
            moved.append(node_id)
    except BaseException as error:
        for moved_id in moved:
            os.rename(targets[moved_id], built[moved_id])  # noqa: PTH104
        if not isinstance(error, OSError):
            raise
        raise RestoreError(
            f"{targets[node_id]}: cannot be created: {error.strerror}. Nothing was restored"
        ) from error
