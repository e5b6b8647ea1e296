"""When this node takes a snapshot, and what follows from it: the log behind it goes (thesis chapter 5).

A forked child (raft/worker/child.py) or a thread (raft/worker/thread_job.py) writes it while the worker
continues. A snapshot begins on request, or when the entries since the last one are too many, too large, or
would take too long to replay. The last two limits grow with the state, because the cost of a snapshot does.

Once a snapshot is durable, the log is removed up to the snapshot BEFORE it, one file at a time. That earlier
snapshot can then replace a damaged one, and a follower that was briefly unreachable still finds its entries.

If the application has erased data, two snapshots in a row replace all files that contain it.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from functools import partial

from super_node.raft.application import ReplicatedMachine
from super_node.raft.request import NEVER, Request
from super_node.raft.storage.errors import NoSnapshotError, StorageError
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.raft.worker.applier import Applier
from super_node.raft.worker.child import ChildResult, Job, Outcome, take_snapshot, write_snapshot
from super_node.raft.worker.interfaces import Log
from super_node.raft.worker.snapshot_sender import SnapshotSender
from super_node.raft.worker.thread_job import ThreadJob
from super_node.runtime.replies import OK, Error, Reply

log = logging.getLogger(__name__)

REPLAY_MS = 1000.0  # the time that the entries since the last snapshot may have taken to apply
REPLAY_MS_PER_ROW = 0.005  # more for each row of the state: about what it costs a snapshot
REST = 10  # after a snapshot, the time limit is higher for this multiple of the snapshot's duration
RESTING_FACTOR = 3  # by which it is higher: a slow snapshot must not make a restart slow
LOG_BYTES = 64 << 20  # the size that those entries may have, unless the last snapshot is larger
POLL_MS = 20.0  # how often a running child is looked at
COMPACT_EVERY_MS = 20.0  # one log file at a time: each takes an fsync of the directory
RETRY_MS = 60_000.0  # after a failure that the node outlives; a client that asks need not wait for it

Fork = Callable[[ReplicatedMachine, SnapshotStore, bytes], Job]

_ADVICE = {
    ChildResult.DISK_FULL: "free some space on this disk: until then the log keeps growing",
    ChildResult.KILLED: (
        "if the kernel did it because memory ran out (dmesg says so), give this machine more: a "
        "snapshot may take as much again as the state does. Until one succeeds the log keeps growing"
    ),
    ChildResult.TIMEOUT: "is the disk or the CPU overloaded? Until one succeeds the log keeps growing",
    ChildResult.CANCELLED: "the node is stopping",
}


class Snapshots:
    """Owned by the worker: advance() at the end of a turn, when all effects are carried out.

    applier: knows the applied configuration. sender: the log behind a snapshot that it sends must stay.
    """

    def __init__(
        self,
        machine: ReplicatedMachine,
        store: SnapshotStore,
        log_store: Log,
        applier: Applier,
        *,
        every_entries: int,
        sender: SnapshotSender,
    ) -> None:
        self.fork: Fork = take_snapshot
        self.child: Job | None = None  # that is writing a snapshot
        self.erased_index = 0  # set by the application: the latest entry that erased data from the state
        self._machine = machine
        self._store = store
        self._log = log_store
        self._applier = applier
        self._sender = sender
        self._every_entries = every_entries
        self._taking = (0, "")  # the index and the summary of the snapshot that the child writes
        self._work_taking = self._work_covered = (0.0, 0)  # Applier.spent_ms and applied_bytes at a fork
        self._waiters: list[tuple[int, Request]] = []  # each with the entry that its snapshot must cover
        self._answers: list[tuple[Request, Reply]] = []
        self._poll_at = 0.0
        self._retry_at = self._rested_at = 0.0
        self._compact_to = 0  # entries up to here may go; 0: there is nothing left to do
        self._compact_at = 0.0
        self._noted_erasure = 0  # the latest erasure that _note_erasure has seen
        self._purge_to = 0  # snapshots are due until the log may go up to here; 0: they are not

    @property
    def index(self) -> int:
        """The last entry that the newest snapshot covers; 0 if there is none."""
        latest = self._store.latest()
        return 0 if latest is None else latest.index

    @property
    def running(self) -> bool:
        """Whether a child is writing one."""
        return self.child is not None

    @property
    def busy(self) -> bool:
        """Whether advance() may have something to do."""
        is_working = self.child is not None or self._compact_to > 0
        has_erasure = self.erased_index > self._noted_erasure or self._is_purge_due()
        return is_working or has_erasure or bool(self._waiters) or self._is_log_long(rested=True)

    def take(self, request: Request) -> None:
        """Take a snapshot. The request gets OK once one on disk covers all that is applied by now."""
        self._waiters.append((self._machine.applied_index, request))

    def advance(self, now: float) -> None:
        """Look after the child, begin a snapshot that is due, remove at most one log file. now: monotonic ms.

        Raises StorageError if one failed in a way that the node must not outlive.
        """
        if self._waiters:
            self._answer(self.index, OK)
        if self.child is not None and now >= self._poll_at:
            self._poll(self.child, now)
        if self.erased_index > self._noted_erasure:
            self._note_erasure(self.erased_index)
        if self.child is None and self._is_due(now):
            self._begin(now)
        if self._compact_to and now >= self._compact_at:
            self._compact(now)

    def deliver(self) -> None:
        """Give the answers that advance() has found. Call it once the new status is published: a client that
        hears OK may look there."""
        if self._answers:
            answers, self._answers = self._answers, []
            for request, reply in answers:
                request.answer([reply])

    def next_deadline(self) -> float:
        """Monotonic ms: when advance() has something to do; infinity if only entries can bring that."""
        poll_at = NEVER if self.child is None else self._poll_at
        return min(poll_at, self._compact_at) if self._compact_to else poll_at

    def close(self) -> None:
        """End a running child. Idempotent. Raises StorageError."""
        child, self.child = self.child, None
        if child is not None:
            child.cancel()
            self._store.discard_unfinished()

    # --- inside

    def _is_due(self, now: float) -> bool:
        if self._waiters:
            return True
        return now >= self._retry_at and (
            self._is_purge_due() or self._is_log_long(rested=now >= self._rested_at)
        )

    def _note_erasure(self, index: int) -> None:
        """The files show whether work is left, so a restart continues it."""
        self._noted_erasure = index
        if self._log.first_index <= index or self._store.has_before(index):
            self._log.seal()
            self._purge_to = self._log.last_index

    def _is_purge_due(self) -> bool:
        return self._purge_to > 0 and self._machine.applied_index >= max(self._purge_to, self.index + 1)

    def _is_log_long(self, *, rested: bool) -> bool:
        """Return whether the applied entries since the last snapshot have reached one of the limits."""
        machine, latest = self._machine, self._store.latest()
        index, size = (0, 0) if latest is None else (latest.index, latest.bytes)
        limit_ms = (REPLAY_MS + REPLAY_MS_PER_ROW * machine.rows) * (1 if rested else RESTING_FACTOR)
        covered_ms, covered_bytes = self._work_covered
        return machine.applied_index > index and (
            machine.applied_index - index >= self._every_entries
            or self._applier.spent_ms - covered_ms >= limit_ms
            or self._applier.applied_bytes - covered_bytes >= max(LOG_BYTES, size)
        )

    def _begin(self, now: float) -> None:
        machine = self._machine
        index = machine.applied_index
        try:
            self.child = self._start_job()
        except OSError as error:
            self._put_off(index, f"there can be no child process: {error}", _ADVICE[ChildResult.KILLED], now)
            return
        except NoSnapshotError as error:
            self._put_off(index, str(error), "correct it: until then the log keeps growing", now)
            return
        self._taking = (index, machine.summary())
        self._work_taking = (self._applier.spent_ms, self._applier.applied_bytes)
        self._poll_at = now + POLL_MS
        log.info("snapshot of entry %d begun: %d entries since the last one", index, index - self.index)

    def _start_job(self) -> Job:
        """Raises OSError and NoSnapshotError."""
        configuration = self._applier.configuration
        began = time.monotonic()
        frozen = self._machine.freeze()
        if frozen is None:
            return self.fork(self._machine, self._store, configuration)
        write = partial(write_snapshot, frozen, self._store.copy_for_writing(), configuration)
        return ThreadJob(write, time.monotonic() - began)

    def _poll(self, child: Job, now: float) -> None:
        outcome = child.poll()
        if outcome is None:
            self._poll_at = now + POLL_MS
            return
        self.child = None
        index, summary = self._taking
        if outcome.result is ChildResult.DONE:
            self._adopt(index, summary, child.pause_s, outcome, now)
            return
        self._store.discard_unfinished()
        if outcome.result is ChildResult.FAILED:
            raise StorageError(f"the snapshot of entry {index} failed: {outcome.message}")
        self._put_off(index, outcome.message, _ADVICE[outcome.result], now)

    def _adopt(self, index: int, summary: str, pause_s: float, outcome: Outcome, now: float) -> None:
        before = self.index
        info = self._store.adopt(index)
        self._store.prune()
        log.info(
            "snapshot of entry %d done: %s, %.1f MB in %.1f s; its start paused the node for %.1f ms",
            index,
            summary,
            info.bytes / 1e6,
            outcome.seconds,
            pause_s * 1000,
        )
        self._retry_at, self._work_covered = 0.0, self._work_taking
        self._rested_at = now + REST * 1000 * outcome.seconds
        if info.index == index and before < index:  # else a leader's newer one came meanwhile
            self._compact_to, self._compact_at = before, now
            if before >= self._purge_to:
                self._purge_to = 0
        self._answer(info.index, OK)

    def _put_off(self, index: int, problem: str, advice: str, now: float) -> None:
        self._retry_at = now + RETRY_MS
        log.warning(
            "no snapshot of entry %d: %s; %s. Next try in %.0f s", index, problem, advice, RETRY_MS / 1000
        )
        self._answer(index, Error(f"ERR no snapshot of entry {index}: {problem}"))

    def _answer(self, index: int, reply: Reply) -> None:
        """Answer those whose snapshot need not cover more than index."""
        waiting, self._waiters = self._waiters, []
        for needed, request in waiting:
            if needed > index:
                self._waiters.append((needed, request))
            else:
                self._answers.append((request, reply))

    def _compact(self, now: float) -> None:
        pinned = self._sender.pinned_index()
        upto = self._compact_to if pinned is None else min(self._compact_to, pinned)
        more = self._log.truncate_prefix(min(upto, self._machine.applied_index), max_files=1)
        self._compact_at = now + COMPACT_EVERY_MS
        if not more and upto == self._compact_to:
            self._compact_to = 0
            log.info("the log begins at entry %d now", self._log.first_index)
