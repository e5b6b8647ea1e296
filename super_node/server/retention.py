"""Names the files of `backup --dir DIR` and of automatic backups, and decides which may be deleted.

There is one *daily* backup a day, and *extra* backups follow important changes (server/backups.py).

A cluster's name does not identify the cluster, because a single node that starts with an empty disk founds a
new cluster with the same name. A new backup therefore replaces only backups that have the same cluster id.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from super_node.ledger.lineage import Lineage
from super_node.machine.snapshot import lineage_in
from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.errors import SnapshotFormatError, StorageError
from super_node.raft.storage.snapshots import SnapshotFile

# The two kinds of backups. Each value is the suffix of the file names.
DAILY = ".backup"
EXTRA = ".extra.backup"

_DATE = r"\d{4}-\d\d-\d\dT\d{6}\.\d{6}Z"
_DATE_FORMAT = "%Y-%m-%dT%H%M%S.%fZ"
# A backup has the suffix .partial while it is written. If unmodified for this long, its writer was killed.
ABANDONED_S = 86_400


class Origin(NamedTuple):
    """The cluster that a backup was taken from."""

    name: str
    cluster_id: str


class DatedBackup(NamedTuple):
    """A backup whose file name contains its time."""

    at_s: int  # the time in seconds since the epoch
    entry: int  # the index of the last log entry that the backup covers
    file: Path


def origin_of(file: Path) -> Origin | None:
    """Return the cluster in a backup's header, or None if the file is not a readable backup."""
    try:
        header = SnapshotFile(ReadOnlyDisk(), file).header
        return Origin(header.cluster, decode_configuration(header.configuration).cluster_id)
    except StorageError, ConfigurationFormatError, FileNotFoundError:
        return None


def lineage_of(file: Path) -> Lineage:
    """Return the lineage in a backup. It is empty if the file is not a readable backup."""
    try:
        return lineage_in(SnapshotFile(ReadOnlyDisk(), file).chunks())
    except StorageError, SnapshotFormatError, FileNotFoundError:
        return Lineage()


def new_name(now_s: float, kind: str = DAILY) -> str:
    """Return the name of a new backup. The names sort by time."""
    return datetime.fromtimestamp(now_s, UTC).strftime(_DATE_FORMAT) + kind


def _dated_files(directory: Path, kind: str = DAILY) -> list[Path]:
    """Return the regular files that have a name from new_name(), newest first. Partial files are included."""
    pattern = re.compile(rf"{_DATE}{re.escape(kind)}(\.partial)?")
    matching = (file for file in directory.iterdir() if pattern.fullmatch(file.name))
    return sorted((file for file in matching if file.is_file() and not file.is_symlink()), reverse=True)


def complete_files(directory: Path) -> set[Path]:
    """Return the dated backups of both kinds. Raise OSError if the directory exists, but cannot be read."""
    try:
        files = [*_dated_files(directory), *_dated_files(directory, EXTRA)]
    except FileNotFoundError:
        return set()
    return {file for file in files if file.suffix != ".partial"}


def dated_beyond(files: Iterable[Path], index: int) -> list[DatedBackup]:
    """Return those of these dated backups that cover entries after `index`, the highest entry first."""
    backups = []
    for file in files:
        with suppress(StorageError, FileNotFoundError, ValueError):
            entry = SnapshotFile(ReadOnlyDisk(), file).header.index
            if entry > index:
                backups.append(DatedBackup(int(_time_of(file)), entry, file))
    return sorted(backups, key=lambda backup: (backup.entry, backup.at_s), reverse=True)


def _time_of(file: Path) -> float:
    """Return the time in a dated backup's name. Raise ValueError if it is not a valid time."""
    date = file.name.removesuffix(EXTRA).removesuffix(DAILY)
    return datetime.strptime(date, _DATE_FORMAT).replace(tzinfo=UTC).timestamp()


def backups_of_other_clusters(new: Path) -> tuple[str, ...]:
    """Return the dated backups in the directory of `new` that belong to other clusters, newest first.

    Raise OSError if the directory cannot be read."""
    origin = origin_of(new)
    files = sorted(complete_files(new.parent), reverse=True)
    return tuple(str(file) for file in files if origin_of(file) not in (origin, None))


def drop_oldest(new: Path, keep: int) -> tuple[str, ...]:
    """Delete the oldest daily backups of the cluster of `new`, so that `keep` remain, including `new`.

    Also delete abandoned partial files. Return the deleted paths, and raise OSError on failure.

    `new` is the backup that was just made. Files with a later date are kept, and do not count towards `keep`.
    Otherwise two concurrent runs could delete each other's backups."""
    origin = origin_of(new)
    backups = []
    abandoned = []
    for file in _dated_files(new.parent):
        if origin is None or file >= new or origin_of(file) != origin:
            continue
        with suppress(StorageError, FileNotFoundError):
            if file.suffix != ".partial":
                # Read the first chunks. If they are damaged, this raises StorageError, and the backup does
                # not count towards `keep`. A damaged backup thus cannot displace an intact backup.
                list(islice(SnapshotFile(ReadOnlyDisk(), file).chunks(), 4))
                backups.append(file)
            elif file.stat().st_mtime < time.time() - ABANDONED_S:
                abandoned.append(file)

    dropped = sorted(backups[keep - 1 :] + abandoned)
    for file in dropped:
        file.unlink(missing_ok=True)
    return tuple(map(str, dropped))


def drop_extras(daily: Path, keep: int) -> None:
    """Delete the cluster's extra backups beyond the newest `keep`, and any before its oldest daily backup.

    `daily` is any daily backup of the cluster. Raise OSError on failure."""
    origin = origin_of(daily)
    if origin is None:
        return

    oldest_daily = min(
        (file for file in _dated_files(daily.parent) if origin_of(file) == origin), default=daily
    )
    extras = [file for file in _dated_files(daily.parent, EXTRA) if origin_of(file) == origin]
    # Sort by log index instead of by time, because the clock may have been wrong.
    extras.sort(key=lambda file: SnapshotFile(ReadOnlyDisk(), file).header.index, reverse=True)

    for rank, file in enumerate(extras):
        if rank >= keep or file < oldest_daily:
            file.unlink(missing_ok=True)


def newest_intact(directory: Path, origin: Origin, kind: str, now_s: float) -> DatedBackup | None:
    """Return the cluster's newest backup of this kind that passes verification, or None if there is none.

    A backup that is dated after `now_s` is ignored. Raise OSError if the directory cannot be read."""
    for file in _dated_files(directory, kind):
        with suppress(StorageError, ValueError):
            at_s = _time_of(file)
            if at_s <= now_s and origin_of(file) == origin:
                return DatedBackup(int(at_s), SnapshotFile(ReadOnlyDisk(), file).verify().index, file)
    return None


def set_aside(old: Path, new: Path) -> tuple[str, ...]:
    """Rename the backup `old` if it and `new` belong to different clusters that have the same name.

    Call this before `new` overwrites `old`. Return a tuple with the new path, or an empty tuple if nothing
    was renamed. Raise OSError on failure."""
    old_origin = origin_of(old) if old.is_file() else None
    new_origin = origin_of(new)
    if old_origin is None or new_origin is None:
        return ()
    if old_origin == new_origin or old_origin.name != new_origin.name:
        return ()

    renamed = old.replace(old.with_name(f"{old.name}.cluster-{old_origin.cluster_id[:8]}"))
    return (str(renamed),)
