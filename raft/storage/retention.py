"""Names the files of `backup --dir DIR`, and decides which old backups may be deleted.

A cluster's name does not identify it: a single node that starts with an empty disk founds a new cluster of
the same name. So a backup only ever replaces backups with its own cluster id.
"""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshots import SnapshotFile

_DATED = re.compile(r"\d{4}-\d\d-\d\dT\d{6}\.\d{6}Z\.backup(\.partial)?")
ABANDONED_S = 86_400  # a partial file that nobody has written for so long is of a run that was killed


class Origin(NamedTuple):
    """The cluster that a backup was taken from."""

    name: str
    cluster_id: str


def origin_of(file: Path) -> Origin | None:
    """Return the cluster in a backup's header, or None if the file is not a readable backup."""
    try:
        header = SnapshotFile(ReadOnlyDisk(), file).header
        return Origin(header.cluster, decode_configuration(header.configuration).cluster_id)
    except (StorageError, ConfigurationFormatError, FileNotFoundError):
        return None


def new_name() -> str:
    """What a backup that begins now is called. The names sort by time."""
    return f"{datetime.now(UTC):%Y-%m-%dT%H%M%S.%fZ}.backup"


def _dated_files(directory: Path) -> list[Path]:
    """Return the files that `backup --dir` has named, newest first."""
    named = (file for file in directory.iterdir() if _DATED.fullmatch(file.name))
    return sorted((file for file in named if file.is_file() and not file.is_symlink()), reverse=True)


def of_other_clusters(new: Path) -> tuple[str, ...]:
    """Return the dated backups beside `new` that belong to other clusters, newest first. Raises OSError."""
    own = origin_of(new)
    complete = (file for file in _dated_files(new.parent) if file.suffix != ".partial")
    return tuple(str(file) for file in complete if origin_of(file) not in (own, None))


def drop_oldest(new: Path, keep: int) -> tuple[str, ...]:
    """Leave `keep` dated backups of the cluster, `new` among them. Return the removed files. Raises OSError.

    Files with a later date than `new` stay: else two runs at once could remove each other's."""
    own = origin_of(new)
    backups, abandoned = [], []
    for file in _dated_files(new.parent):
        if own is None or file >= new or origin_of(file) != own:
            continue
        with suppress(StorageError, FileNotFoundError):
            if file.suffix != ".partial":
                # A damaged backup raises here, so that it does not displace an intact one.
                list(islice(SnapshotFile(ReadOnlyDisk(), file).chunks(), 4))
                backups.append(file)
            elif file.stat().st_mtime < time.time() - ABANDONED_S:
                abandoned.append(file)
    dropped = sorted(backups[keep - 1 :] + abandoned)
    for file in dropped:
        file.unlink(missing_ok=True)
    return tuple(map(str, dropped))


def set_aside(old: Path, new: Path) -> tuple[str, ...]:
    """Rename a backup that `new` is about to overwrite, if it belongs to another cluster of the same name.

    Return its new name, if any. Raises OSError."""
    other = origin_of(old) if old.is_file() else None
    own = origin_of(new)
    if other is None or own is None or other == own or other.name != own.name:
        return ()
    return (str(old.replace(old.with_name(f"{old.name}.cluster-{other.cluster_id[:8]}"))),)
