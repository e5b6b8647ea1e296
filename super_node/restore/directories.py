"""Writes the data directories of a restored cluster.

The directories are built under <data_dir>/.restore-…, synced, read back as at startup, and only then renamed.
So node-<id> is always complete, even if the command is interrupted.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

from super_node.database.successors import successor_of
from super_node.machine.machine import Machine
from super_node.machine.snapshot import row_count
from super_node.raft.core.configuration import Configuration, Server, encode_configuration
from super_node.raft.core.effects import HardState
from super_node.raft.storage.disk import Disk, ensure_directory
from super_node.raft.storage.hard_state import HardStateFile
from super_node.raft.storage.identity import new_identity
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.errors import RestoreError
from super_node.restore.verification import verify
from super_node.runtime.progress import Advance, DoneSoFar, Stage
from super_node.settings import Settings

TEMPORARY = ".restore-"


def new_configuration(settings: Settings, predecessor: str = "") -> Configuration:
    """The nodes of config.yaml, all with a vote, as a cluster that has never been: new random names.

    predecessor: the id of the cluster in whose database it goes on."""
    servers = tuple(
        Server(
            member.id,
            member.host,
            member.raft_port,
            member.client_port,
            member.http_port,
            secrets.token_hex(16),
        )
        for member in sorted(settings.cluster.nodes, key=lambda member: member.id)
    )
    cluster_id = successor_of(predecessor) if predecessor else secrets.token_hex(16)
    return Configuration(tuple(server.id for server in servers), (), servers, cluster_id)


def check_free(directory: Path, source: Path) -> None:
    """Raise RestoreError unless a new node can have this directory."""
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


@contextlib.contextmanager
def scratch_directory(data_dir: Path) -> Iterator[Path]:
    """A directory beside the nodes', gone at the end with all that is still in it."""
    ensure_directory(Disk(), data_dir)
    scratch = data_dir / f"{TEMPORARY}{secrets.token_hex(4)}"
    scratch.mkdir(mode=0o700)
    try:
        yield scratch
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def build(
    built: dict[int, Path],
    settings: Settings,
    configuration: Configuration,
    machine: Machine,
    stage: Stage,
    advance: Advance,
) -> None:
    """Everything that a node's directory needs, durable on return. Raises StorageError, DiskFullError."""
    disk = Disk()
    index = machine.applied_index
    term = machine.applied_term
    writers = []
    for server in configuration.servers:
        directory = built[server.id]
        ensure_directory(disk, directory)
        new_identity(
            directory,
            settings.cluster.name,
            server.id,
            founding=configuration.servers,
            cluster_id=configuration.cluster_id,
            name=server.identity,
        )
        hard_state = HardStateFile(directory, disk)
        hard_state.load()
        hard_state.save(HardState(term, None))
        store = SnapshotStore.open(directory, machine.cluster_name, disk=disk)
        writers.append(store.writer(index, term, encode_configuration(configuration)))
    stage("writing", row_count(machine))
    for chunk in machine.dump(DoneSoFar(advance)):
        for writer in writers:
            writer.write(chunk)
    for writer in writers:
        writer.commit()


def check_built(built: dict[int, Path], stage: Stage, advance: Advance) -> None:
    """Reads back what was written, as `verify` and a start do. Raises RestoreError."""
    for node_id, directory in built.items():
        checked = verify(directory, lambda total, n=node_id: stage(f"checking node {n}", total), advance)  # type: ignore[misc]
        if not checked.sound:
            raise RestoreError(
                f"the written data fails verification, so nothing was restored: {checked.problem}"
            )


def move_into_place(built: dict[int, Path], targets: dict[int, Path]) -> None:
    """Gives the directories their names, durably. Renaming onto an empty directory replaces it, onto one that
    has got something meanwhile fails: then those already moved go back."""
    moved: list[int] = []
    try:
        for node_id, directory in built.items():
            os.rename(directory, targets[node_id])  # noqa: PTH104 - as Disk.rename
            moved.append(node_id)
    except BaseException as error:
        for node in moved:
            os.rename(targets[node], built[node])  # noqa: PTH104
        if not isinstance(error, OSError):
            raise
        raise RestoreError(
            f"{targets[node_id]}: cannot be created: {error.strerror}. Nothing was restored"
        ) from error
    Disk().fsync_dir(next(iter(targets.values())).parent)
