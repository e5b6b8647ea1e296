"""Rejects a data directory that was written by commit 74e8c6b, the program before release 0.1.0.

machine/prerelease.py explains why a node cannot run on that data, and how `restore` imports it.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from super_node.machine.prerelease_marks import PrereleaseError, is_prerelease_entry, is_prerelease_state
from super_node.raft.core.messages import EntryKind
from super_node.raft.storage import segments, snapshot_format
from super_node.raft.storage.disk import Disk, read_part
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.record import HEADER_SIZE, decode_header, decode_records, scan_segment
from super_node.raft.storage.snapshots import SnapshotFile

LOST_ENTRIES = "lost-entries"  # 74e8c6b created this file if its log had lost acknowledged entries
# How much of the log is read. The first leader's first command has the reward policy, whose format reveals
# which program wrote it.
LOG_PREFIX_BYTES = 1 << 20


def refuse_prerelease(directory: Path, disk: Disk) -> None:
    """Raise PrereleaseError if 74e8c6b wrote the directory. This function changes no file.

    A missing or unreadable directory or file is ignored here. NodeStorage.open creates or reports it."""
    try:
        names = disk.listdir(directory)
    except OSError:
        return

    if LOST_ENTRIES in names:
        raise PrereleaseError(directory, lacks_entries=True)

    snapshots = [name for name in names if snapshot_format.index_of(name) is not None]
    for name in sorted(snapshots, reverse=True):
        with suppress(StorageError):
            if is_prerelease_state(next(SnapshotFile(disk, directory / name).chunks(), b"")):
                raise PrereleaseError(directory)
            return  # the newest readable snapshot is from a release, so older files do not matter

    first_segment = segments.segment_name(1)
    if first_segment in names and _wrote_log(directory / first_segment, disk):
        raise PrereleaseError(directory)


def _wrote_log(path: Path, disk: Disk) -> bool:
    """Return whether 74e8c6b wrote the log whose first segment is at `path`."""
    with suppress(OSError, ValueError):
        blob = read_part(disk, path, LOG_PREFIX_BYTES)
        first_index, _ = decode_header(blob)
        entries = decode_records(
            blob, HEADER_SIZE, len(scan_segment(blob, first_index, 0).offsets), first_index
        )
        return any(entry.kind == EntryKind.COMMANDS and is_prerelease_entry(entry.data) for entry in entries)
    return False
