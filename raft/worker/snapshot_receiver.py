"""Pulls a leader's snapshot and installs it (paper figure 13).

raft/worker/snapshot_sender.py describes the protocol.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import takewhile
from typing import NamedTuple

from ..application.application import Application
from ..application.replicated import ReplicatedMachine
from ..core.configuration import Configuration, decode_configuration
from ..core.core import RaftCore
from ..core.messages import InstallSnapshot, InstallSnapshotResponse
from ..core.snapshots import accepts_chunk
from ..core.state import Role
from ..storage.errors import DiskFullError, SnapshotFormatError, SnapshotRefusedError
from ..storage.snapshot_format import SnapshotHeader
from ..storage.snapshots import NewSnapshotFile
from .applier import Applier
from .interfaces import Network, Storage

log = logging.getLogger(__name__)

DISK_FULL_PAUSE_MS = 5000.0  # the wait before another attempt to receive a snapshot on a full disk
# The wait after a damaged snapshot. It doubles each time, up to MAX_PAUSE_MS, because the leader's own file
# may be damaged. Every further attempt would then fail too.
REFUSED_PAUSE_MS = 1000.0
MAX_PAUSE_MS = 60_000.0
JOIN_S = 5.0  # how long close() waits for the loader thread

_Loaded = tuple[SnapshotHeader, Configuration, ReplicatedMachine]


class _Source(NamedTuple):
    """Identifies the file that a chunk belongs to.

    Two nodes' snapshots of the same entry describe the same state, but their bytes may differ. A transfer
    therefore resumes only with the same leader and the same size. The leader's term may differ."""

    leader: int
    last_index: int
    last_term: int
    total: int  # the file's size in bytes


@dataclass(slots=True)
class Incoming:
    """A snapshot that is being received or loaded, and is not installed yet."""

    source: _Source
    file: NewSnapshotFile
    outcome: _Loaded | BaseException | None = None  # the loader thread's result or error, once it has ended


class SnapshotReceiver:
    """Receives one snapshot at a time.

    It is owned by the worker, the thread that runs the Raft loop. Only _load runs on a thread of its own.

    The state machine is loaded before the file is renamed into place. A snapshot may have valid checksums but
    content that this release cannot load. Such a snapshot stops the node, but the node's previous data is
    intact, so the node can restart. The file is fsynced as it arrives, so the final rename is quick for any
    size.

    The leader decides which snapshot is sent. The first chunk of another file replaces the unfinished file,
    even if the unfinished file covers a later entry. A restarted leader may have only an older snapshot, and
    insisting on the later one would block the transfer forever. Any other unexpected chunk is dropped, and
    the reply names the offset that this node needs.

    The file is never held in memory. During the load, memory holds both the current and the new state.
    """

    def __init__(
        self, core: RaftCore, application: Application, applier: Applier, storage: Storage, network: Network
    ) -> None:
        self.incoming: Incoming | None = None
        self._core = core
        self._application = application
        self._applier = applier
        self._storage = storage
        self._store = storage.snapshots
        self._network = network
        self._thread: threading.Thread | None = None
        self._paused_until_ms = 0.0
        self._refused_pause_ms = REFUSED_PAUSE_MS
        self._logged_disk_full = False

    @property
    def loading(self) -> bool:
        """Whether a received snapshot is being loaded. The node should not snapshot its old state then."""
        return self.incoming is not None and self.incoming.file.size == self.incoming.source.total

    def on_chunk(self, leader: int, chunk: InstallSnapshot, now: float) -> None:
        """Write a chunk to disk and request the next chunk. Call it after the core has handled the message.

        Raise StorageError if the disk fails."""
        # If the chunk begins a new term, the core has not saved that term yet. This node must not reply or
        # store a snapshot in a term that a crash could make it forget. So it ignores the chunk, which the
        # leader sends again.
        if not accepts_chunk(self._core.state, chunk) or chunk.term > self._storage.hard_state.term:
            return

        source = _Source(leader, chunk.last_index, chunk.last_term, chunk.total)
        wanted = 0
        with self._pausing_after_error(source, now):
            wanted = self._write_chunk(source, chunk.offset, chunk.data, now)
        self._network.send(leader, InstallSnapshotResponse(chunk.term, chunk.last_index, wanted))

    def advance(self, now: float) -> None:
        """Install a loaded snapshot (paper figure 13, steps 5 to 8). Call it before core.take_effects().

        Raise StorageError if the disk fails. If the loader thread has failed, raise its error, such as a
        SnapshotFormatError for a snapshot that this release cannot load. These errors are fatal. A damaged
        file or a full disk raises nothing, and only restarts the transfer."""
        incoming = self.incoming
        state = self._core.state
        if incoming is None:
            return

        if state.role is Role.LEADER or incoming.source.last_index <= state.commit_index:
            # This node no longer needs the snapshot.
            self.drop()
        elif incoming.outcome is not None:
            with self._pausing_after_error(incoming.source, now):
                if isinstance(incoming.outcome, BaseException):
                    self.drop()
                    raise incoming.outcome
                self._install(incoming.file, incoming.outcome, now)

    def drop(self) -> None:
        """Discard the snapshot that is being received or loaded. The loader stops at its next chunk."""
        incoming = self.incoming
        self.incoming = None
        if incoming is not None:
            incoming.file.discard()

    def close(self) -> None:
        """Discard an unfinished snapshot because the node stops. Wait up to JOIN_S for the loader thread."""
        self.drop()
        if self._thread is not None:
            self._thread.join(JOIN_S)

    # --- writing and loading --------------------------------------------------------------------------

    def _write_chunk(self, source: _Source, offset: int, data: bytes, now: float) -> int:
        """Append the chunk's new bytes to the file. Return the offset that this node needs next."""
        incoming = self.incoming
        if incoming is not None and self.loading:
            # Report a snapshot as complete if it is no newer than the one being loaded. For a newer snapshot,
            # keep asking for offset 0 until the loader thread has finished.
            return source.total if source.last_index <= incoming.source.last_index else 0

        if incoming is None or incoming.source != source:
            if offset != 0 or source.total < 1 or now < self._paused_until_ms:
                return 0
            self.drop()
            incoming = Incoming(source, self._store.new_file(source.last_index, incoming=True))
            self.incoming = incoming
            log.info(
                "receiving the snapshot of entry %d from node %d, %d bytes",
                source.last_index,
                source.leader,
                source.total,
            )

        file = incoming.file
        if 0 <= offset <= file.size < offset + len(data):  # the chunk contains the next missing byte
            file.write(data[file.size - offset : source.total - offset])
        if self.loading:
            log.info("received the snapshot of entry %d: loading it", source.last_index)
            self._start_loading(incoming)
        return file.size

    def _start_loading(self, incoming: Incoming) -> None:
        self._thread = threading.Thread(
            target=self._load, args=(incoming,), name="snapshot-loader", daemon=True
        )
        self._thread.start()

    def _load(self, incoming: Incoming) -> None:
        """Run the loader thread: verify the file, load a machine from it, and set `incoming.outcome`."""
        leader, index, term, _ = incoming.source
        try:
            file = self._store.verify_incoming(incoming.file, index, term)
            configuration = decode_configuration(file.header.configuration)
            # Stop reading once the worker has dropped this snapshot.
            chunks = takewhile(lambda _: self.incoming is incoming, file.chunks())
            source = f"the snapshot of entry {index}, which node {leader} sent"
            machine = self._application.load_machine(chunks, source, None)
            if (machine.applied_index, machine.applied_term) != (index, term):
                raise SnapshotFormatError(
                    f"the snapshot of entry {index}, term {term} holds a machine at entry "
                    f"{machine.applied_index}, term {machine.applied_term}"
                )
            incoming.outcome = file.header, configuration, machine
        except BaseException as error:  # noqa: BLE001 - advance() raises it on the worker
            incoming.outcome = error

        if self.incoming is incoming:
            self._network.poller.wake()

    def _install(self, file: NewSnapshotFile, loaded: _Loaded, now: float) -> None:
        header, configuration, machine = loaded
        self.incoming = None
        self._store.put_in_place(file, header)
        # Remove old snapshots here too. A node that often lags may receive many before it takes its own.
        self._store.prune()

        self._logged_disk_full = False
        self._refused_pause_ms = REFUSED_PAUSE_MS
        if self._core.snapshot_installed(header.index, header.term, configuration, now):
            self._applier.install(machine, header.configuration)

    @contextmanager
    def _pausing_after_error(self, source: _Source, now: float) -> Iterator[None]:
        """Handle a damaged snapshot or a full disk. The transfer restarts from offset 0 after a pause."""
        try:
            yield
        except SnapshotRefusedError as error:
            pause_ms = self._refused_pause_ms
            log.error("%s. Node %d sent it; trying again in %.0f s", error, source.leader, pause_ms / 1000)
            self._paused_until_ms = now + pause_ms
            self._refused_pause_ms = min(2 * pause_ms, MAX_PAUSE_MS)
        except DiskFullError as error:
            self.drop()
            self._paused_until_ms = now + DISK_FULL_PAUSE_MS
            if not self._logged_disk_full:
                self._logged_disk_full = True
                log.warning(
                    "%s; the snapshot of entry %d from node %d needs %d bytes: free some space on this "
                    "disk; retrying every %.0f s",
                    error,
                    source.last_index,
                    source.leader,
                    source.total,
                    DISK_FULL_PAUSE_MS / 1000,
                )
