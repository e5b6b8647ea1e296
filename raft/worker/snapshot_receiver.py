"""Pulls a leader's snapshot and installs it (paper figure 13): raft/worker/snapshot_sender.py shows how."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import takewhile
from typing import NamedTuple

from super_node.raft.application import Application, ReplicatedMachine
from super_node.raft.core.configuration import Configuration, decode_configuration
from super_node.raft.core.core import RaftCore
from super_node.raft.core.messages import InstallSnapshot, InstallSnapshotResponse
from super_node.raft.core.snapshots import takes_chunk
from super_node.raft.core.state import Role
from super_node.raft.storage.errors import DiskFullError, SnapshotFormatError, SnapshotRefusedError
from super_node.raft.storage.snapshot_format import SnapshotHeader
from super_node.raft.storage.snapshots import NewSnapshotFile
from super_node.raft.worker.applier import Applier
from super_node.raft.worker.interfaces import Network, Storage

log = logging.getLogger(__name__)

DISK_FULL_PAUSE_MS = 5000.0
REFUSED_PAUSE_MS = 1000.0  # doubled with each refusal: a leader whose file is damaged would send it for ever
LONGEST_PAUSE_MS = 60_000.0
JOIN_S = 5.0

_Loaded = tuple[SnapshotHeader, Configuration, ReplicatedMachine]


class _Source(NamedTuple):
    """Which file bytes are of. Two nodes' snapshots of one entry are equal in content, but not byte by byte:
    only the same leader with the same total goes on where it was, in whichever term."""

    leader: int
    last_index: int
    last_term: int
    total: int


@dataclass(slots=True)
class Incoming:
    """A snapshot that is not in place yet. outcome: what the thread has loaded of it, or what ended that."""

    source: _Source
    file: NewSnapshotFile
    outcome: _Loaded | BaseException | None = None


class SnapshotReceiver:
    """One snapshot at a time. Owned by the worker, but for the thread that loads.

    The machine is loaded BEFORE the file gets its name: a snapshot that is sound as a file but no machine to
    this version stops the node, yet its disk still holds what it held, and the node starts again. The file
    was fsynced as it came, so putting it in place costs about 1 ms, whatever its size.

    The leader decides what is sent: the first chunk of another file replaces the unfinished one, even one of
    a later entry, for a leader that restarted may have an older one only and would otherwise wait for ever.
    Other chunks that do not fit are dropped and answered with what is wanted.

    Memory: never the file. While a machine is loaded there are two, the one in use and the new one.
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
        self._told_full = False

    @property
    def loading(self) -> bool:
        """Whether a machine is being loaded: no time to fork for a snapshot of the old one."""
        return self.incoming is not None and self.incoming.file.size == self.incoming.source.total

    def on_chunk(self, leader: int, chunk: InstallSnapshot, now: float) -> None:
        """Write it down and pull the next; the core has seen the message. now: monotonic ms.

        Raises StorageError if the disk fails."""
        # Neither an answer nor a snapshot may be ahead of the term on disk. The leader repeats the chunk.
        if not takes_chunk(self._core.state, chunk) or chunk.term > self._storage.hard_state.term:
            return
        source, wanted = _Source(leader, chunk.last_index, chunk.last_term, chunk.total), 0
        with self._pausing_after_trouble(source, now):
            wanted = self._take(source, chunk.offset, chunk.data, now)
        self._network.send(leader, InstallSnapshotResponse(chunk.term, chunk.last_index, wanted))

    def advance(self, now: float) -> None:
        """Install what is loaded (paper figure 13, steps 5 to 8). Call before the core's effects are taken.

        Raises StorageError, and whatever ended the thread (SnapshotFormatError and its kin: a snapshot that
        this version cannot load); all of them are fatal."""
        incoming, state = self.incoming, self._core.state
        if incoming is None:
            return
        if state.role is Role.LEADER or incoming.source.last_index <= state.commit_index:
            self.drop()
        elif incoming.outcome is not None:
            with self._pausing_after_trouble(incoming.source, now):
                if isinstance(incoming.outcome, BaseException):
                    self.drop()
                    raise incoming.outcome
                self._install(incoming.file, incoming.outcome, now)

    def drop(self) -> None:
        """Give up what is being received or loaded. The thread ends with its next piece."""
        incoming, self.incoming = self.incoming, None
        if incoming is not None:
            incoming.file.discard()

    def close(self) -> None:
        """The node stops. Waits for the thread as far as that does not take long."""
        self.drop()
        if self._thread is not None:
            self._thread.join(JOIN_S)

    # --- inside ---------------------------------------------------------------------------------------

    def _take(self, source: _Source, offset: int, data: bytes, now: float) -> int:
        """Returns the offset that is wanted next."""
        incoming = self.incoming
        if incoming is not None and self.loading:
            # What is loaded covers an older snapshot too. A newer one has to wait for the thread.
            return source.total if source.last_index <= incoming.source.last_index else 0
        if incoming is None or incoming.source != source:
            if offset != 0 or source.total < 1 or now < self._paused_until_ms:
                return 0
            self.drop()
            incoming = self.incoming = Incoming(
                source, self._store.new_file(source.last_index, incoming=True)
            )
            sent = source.last_index, source.leader, source.total
            log.info("receiving the snapshot of entry %d from node %d, %d bytes", *sent)
        file = incoming.file
        if 0 <= offset <= file.size < offset + len(data):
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
        """The thread."""
        leader, index, term, _ = incoming.source
        try:
            file = self._store.verify_incoming(incoming.file, index, term)
            configuration = decode_configuration(file.header.configuration)
            pieces = takewhile(lambda _: self.incoming is incoming, file.chunks())
            source = f"the snapshot of entry {index}, which node {leader} sent"
            machine = self._application.load_machine(pieces, source, None)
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
        self._store.prune()  # a node that is often behind receives many before it takes one itself
        self._told_full, self._refused_pause_ms = False, REFUSED_PAUSE_MS
        if self._core.snapshot_installed(header.index, header.term, configuration, now):
            self._applier.install(machine, header.configuration)

    @contextmanager
    def _pausing_after_trouble(self, source: _Source, now: float) -> Iterator[None]:
        """A snapshot that is not sound, or finds no space, goes, and is begun afresh after a while."""
        try:
            yield
        except SnapshotRefusedError as error:
            pause_ms = self._refused_pause_ms
            log.error("%s. Node %d sent it; trying again in %.0f s", error, source.leader, pause_ms / 1000)
            self._paused_until_ms = now + pause_ms
            self._refused_pause_ms = min(2 * pause_ms, LONGEST_PAUSE_MS)
        except DiskFullError as error:
            self.drop()
            self._paused_until_ms = now + DISK_FULL_PAUSE_MS
            if not self._told_full:
                self._told_full = True
                log.warning(
                    "%s; the snapshot of entry %d from node %d needs %d bytes: free some space on this "
                    "disk; retrying every %.0f s",
                    *(error, source.last_index, source.leader, source.total, DISK_FULL_PAUSE_MS / 1000),
                )
