"""Reads the state in a stopped node's data directory for `restore`: its snapshot, and then its log.

A log does not record which entries are committed. A client may have received OK for any of them, so all are
applied, as they would be if this node won an election. The directory is never modified.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import msgspec

from super_node.ledger.outbox import Outbox
from super_node.machine.machine import Machine, UnknownCommandError
from super_node.raft.application.batch import BatchFormatError
from super_node.raft.application.replicated import OutOfOrderError
from super_node.raft.core.configuration import encode_configuration
from super_node.raft.core.messages import EntryKind
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.log_store import LogStore
from super_node.raft.storage.snapshot_format import SnapshotHeader, index_of
from super_node.raft.worker.applier import UnknownEntryError, apply_stored
from super_node.raft.worker.startup import founding_configuration
from super_node.restore.verification import LoadedFile, data_files, open_read_only, read_identity
from super_node.runtime.progress import Advance, Stage

_READ_BYTES = 1 << 20


class ReplayedLog(msgspec.Struct, frozen=True):
    """What was read from a node's log.

    snapshot_index: 0 without a snapshot. committed_index: the last entry that is known to be committed.
    torn_tail: whether the log ends with an incomplete record."""

    node_id: int
    snapshot_index: int
    committed_index: int
    applied_index: int
    last_index: int
    torn_tail: bool


class _DiskUpTo(ReadOnlyDisk):
    """Hides the snapshots that are later than an entry, so that the log is applied to an earlier one."""

    def __init__(self, last_index: int) -> None:
        super().__init__()
        self._last_index = last_index

    def listdir(self, directory: Path) -> list[str]:
        return [name for name in super().listdir(directory) if (index_of(name) or 0) <= self._last_index]


def load_directory(
    directory: Path, stage: Stage, advance: Advance, upto: int | None = None
) -> tuple[LoadedFile, ReplayedLog]:
    """Return the state after the log's last entry, or after the entry `upto`.

    Raises DirectoryLockedError, StorageError, OtherReleaseError, SnapshotFormatError and OSError."""
    data_files(directory)
    stage("reading and verifying", None)
    identity = read_identity(directory)
    disk = ReadOnlyDisk() if upto is None else _DiskUpTo(upto)
    with closing(open_read_only(directory, identity, disk)) as storage:
        log, snapshot = storage.log, storage.snapshots.latest()
        if not log.last_index:
            raise StorageError(f"{directory}: has no snapshot and no log; use another node's, or a backup")
        if snapshot is None:
            machine = Machine(identity.cluster)
            configuration = encode_configuration(founding_configuration(identity))
        else:
            machine = Machine.load(identity.cluster, storage.snapshots.open_chunks(snapshot))
            configuration = snapshot.configuration
        first = machine.applied_index
        last = log.last_index if upto is None else upto
        stage("applying the log", last - first)
        try:
            configuration = _replay(machine, log, last, advance) or configuration
        except (UnknownCommandError, OutOfOrderError, BatchFormatError, UnknownEntryError) as error:
            raise StorageError(
                f"{directory}: its log cannot be applied: {error}. Install the release that wrote it"
            ) from error
        committed = max(first, written_index(machine.ledger.outbox))
        replayed = ReplayedLog(identity.node_id, first, committed, last, log.last_index, bool(log.torn_tail))
    header = SnapshotHeader(
        index=last, term=machine.applied_term, cluster=identity.cluster, configuration=configuration
    )
    has_tail = upto is None and committed < last
    return LoadedFile(header, machine, of_prerelease=False, may_be_uncommitted=has_tail), replayed


def written_index(outbox: Outbox) -> int:
    """Return an entry that has reached MongoDB, as only committed entries do; 0 if none is known."""
    ends_pause = any(each.applied_index == outbox.projected_index for each in outbox.pauses)
    return 0 if outbox.is_paused or ends_pause else outbox.projected_index


def _replay(machine: Machine, log: LogStore, last: int, advance: Advance) -> bytes:
    """Apply the entries up to `last`. Return the newest configuration among them, if there is one."""
    configuration = b""
    while entries := log.entries(machine.applied_index + 1, last + 1, _READ_BYTES):
        for entry in entries:
            apply_stored(machine, entry)
            machine.ledger.events.take()
            if entry.kind == EntryKind.CONFIGURATION:
                configuration = entry.data
        advance(len(entries))
    return configuration
