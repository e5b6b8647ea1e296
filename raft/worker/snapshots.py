"""Decides when this node takes a snapshot, and compacts the log afterwards (thesis chapter 5).

A job (raft/worker/jobs.py) writes the snapshot. Meanwhile the worker, the one thread that runs the
Raft loop, continues. A snapshot begins on request, or when the entries since the last snapshot are too many,
too large, or too slow to replay. The limits for the size and the replay time grow with the state, because a
larger state makes a snapshot more expensive.

Once a snapshot is durable, the log is removed up to the *previous* snapshot, one file at a time. If the
newest snapshot turns out to be damaged, the node can then start from the previous snapshot and the log. Also,
a follower that was briefly unreachable still finds its entries.

If a follower discards the snapshot that it was sent, this node verifies its own file. A damaged file is
replaced by a new snapshot of the state in memory.

If a command has erased data that must not remain anywhere, a *purge* removes that data from the disk: the
node takes two snapshots in a row. It needs two, because it keeps the previous snapshot and the log after that
snapshot.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from itertools import islice

from ..application.replicated import ReplicatedMachine
from ..application.replies import OK, Error, Reply
from ..application.request import NEVER, Request
from ..storage.errors import CorruptSnapshotError, FormatVersionError, NoSnapshotError, StorageError
from ..storage.snapshots import SnapshotInfo, SnapshotStore
from .applier import Applier
from .child import ChildResult, Outcome
from .interfaces import Log
from .jobs import Job, take_snapshot
from .snapshot_sender import SnapshotSender

log = logging.getLogger(__name__)

# A snapshot is due when applying the entries since the last snapshot has taken REPLAY_MS, plus
# REPLAY_MS_PER_ROW for each row (item) of the state. With a million rows, that is 6 s. REPLAY_MS_PER_ROW is
# about the time that one row adds to writing a snapshot.
REPLAY_MS = 1000.0
REPLAY_MS_PER_ROW = 0.005
BYTES_PER_ROW = 100  # of the last snapshot, if the machine does not count its rows

# A *cooldown* follows each snapshot. During the cooldown, the time limit above is multiplied by
# COOLDOWN_FACTOR. A cooldown does not forbid snapshots, because the log could then grow so long that a
# restart would be slow.
COOLDOWN_DURATIONS = 10  # the cooldown's length, as a multiple of the snapshot's duration
COOLDOWN_FACTOR = 3

# A snapshot is also due when the entries since the last snapshot reach this size. If the last snapshot is
# larger than this, its size is the limit instead.
LOG_BYTES = 64 << 20

POLL_MS = 20.0  # how often a running child is polled
COMPACT_EVERY_MS = 20.0  # the pause between removing two log files; each removal fsyncs the directory
RETRY_MS = 60_000.0  # the pause after a failure that is not fatal, unless a client requests a snapshot
CHUNKS_PER_STEP = 16  # how much of a snapshot one call of advance() verifies; a chunk has up to 256 KiB

Fork = Callable[[ReplicatedMachine, SnapshotStore, bytes], Job]

_ADVICE = {
    ChildResult.DISK_FULL: "free some space on this disk: until then the log keeps growing",
    ChildResult.REFUSED: "correct it: until then the log keeps growing",
    ChildResult.KILLED: (
        "if the kernel did it because memory ran out (dmesg says so), give this machine more: a "
        "snapshot may take several times the state's memory. Until one succeeds the log keeps growing"
    ),
    ChildResult.TIMEOUT: "is the disk or the CPU overloaded? Until one succeeds the log keeps growing",
    ChildResult.STUCK: "a record's properties run in the child, so they must take no lock",
    ChildResult.CANCELLED: "the node is stopping",
}
_NO_FORK_ADVICE = (
    "check the free memory and the limit of processes (ulimit -u, pids.max): until then the log keeps growing"
)


class Snapshots:
    """Takes snapshots and compacts the log. Owned by the worker.

    Call advance() at the end of a pass of the loop, when the core's effects have been executed. `applier`
    supplies the applied configuration. `sender` reports which entries must stay in the log for a follower
    that is receiving a snapshot. `every_entries` is the number of applied entries that makes a snapshot due.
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
        self.child: Job | None = None  # the job that is writing a snapshot
        self.erased_index = 0  # set by the application: the latest entry that erased data from the state
        self._machine = machine
        self._store = store
        self._log = log_store
        self._applier = applier
        self._sender = sender
        self._every_entries = every_entries
        self._running_snapshot = (0, "", 0.0)  # the child's index and summary, and its start's pause in s
        # Applier.spent_ms and Applier.applied_bytes at the start of the running snapshot, and at the start of
        # the last finished snapshot.
        self._work_at_start = (0.0, 0)
        self._work_covered = (0.0, 0)
        self._waiters: list[tuple[int, Request]] = []  # (index that the snapshot must cover, request)
        self._replies: list[tuple[Request, Reply]] = []  # queued for deliver()
        self._poll_at = 0.0
        self._retry_at = 0.0
        self._cooldown_until = 0.0
        self._compact_to = 0  # the entries up to this index may be removed; 0 if no compaction is pending
        self._compact_at = 0.0
        self._verifying: tuple[SnapshotInfo, Iterator[bytes]] | None = None  # with its unverified chunks
        self._is_damaged = False  # the newest snapshot is damaged, and has not been replaced yet
        self._noted_erasure = 0  # the latest `erased_index` that _note_erasure has handled
        self._purge_to = 0  # snapshots are due until the log can be removed up to here; 0 without a purge

    @property
    def index(self) -> int:
        """The last entry that the newest snapshot covers; 0 if there is none."""
        latest = self._store.latest()
        return 0 if latest is None else latest.index

    @property
    def running(self) -> bool:
        """Whether a snapshot is being written."""
        return self.child is not None

    @property
    def busy(self) -> bool:
        """Whether advance() may have something to do."""
        is_working = self.child is not None or self._compact_to > 0
        has_erasure = self.erased_index > self._noted_erasure or self._is_purge_due()
        is_suspect = self._sender.was_discarded or self._verifying is not None or self._is_damaged
        if is_working or has_erasure or is_suspect:
            return True
        return bool(self._waiters) or self._is_log_long(in_cooldown=False)

    def take(self, request: Request) -> None:
        """Request a snapshot. The request gets OK once a snapshot on disk covers all entries applied now."""
        self._waiters.append((self._machine.applied_index, request))

    def advance(self, now: float) -> None:
        """Poll the running child, begin a snapshot that is due, and remove at most one log file.

        Raise StorageError if a snapshot has failed with a fatal error.
        """
        if self._waiters:
            self._queue_replies(self.index, OK)
        if self.child is not None and now >= self._poll_at:
            self._poll(self.child, now)
        if self.erased_index > self._noted_erasure:
            self._note_erasure(self.erased_index)
        if self._sender.was_discarded or self._verifying is not None:
            self._verify()
        if self.child is None and not self._machine.is_busy and self._is_due(now):
            self._begin(now)
        if self._compact_to and now >= self._compact_at:
            self._compact(now)

    def deliver(self) -> None:
        """Send the replies that advance() has queued.

        Call it after the new status is published, because a client that gets OK may read the status next."""
        if self._replies:
            replies = self._replies
            self._replies = []
            for request, reply in replies:
                request.reply([reply])

    def next_deadline(self) -> float:
        """Return the monotonic time at which advance() has work, or NEVER if only new entries cause work."""
        if self._verifying is not None:
            return 0.0
        poll_at = NEVER if self.child is None else self._poll_at
        return min(poll_at, self._compact_at) if self._compact_to else poll_at

    def close(self) -> None:
        """Cancel a running snapshot and remove its file. Idempotent. Raise StorageError if the disk fails."""
        self._verifying = None  # closes the file
        child = self.child
        self.child = None
        if child is not None:
            child.cancel()
            self._store.discard_unfinished()

    # --- deciding, writing and compacting ---

    def _is_due(self, now: float) -> bool:
        if self._waiters:
            return True
        if now < self._retry_at:
            return False
        if self._is_damaged or self._is_purge_due():
            return True
        return self._is_log_long(in_cooldown=now < self._cooldown_until)

    def _verify(self) -> None:
        """Verify the next chunks of the newest snapshot. Reading all at once could delay the heartbeats."""
        self._sender.was_discarded = False
        info = self._store.latest()
        if info is None:
            return

        try:
            if self._verifying is None or self._verifying[0] != info:
                self._verifying = (info, self._store.open_chunks(info))
            if len(list(islice(self._verifying[1], CHUNKS_PER_STEP))) < CHUNKS_PER_STEP:
                self._verifying = None
        except (CorruptSnapshotError, FormatVersionError) as error:
            log.error("replacing the damaged snapshot of entry %d; check the disk (%s)", info.index, error)
            self._verifying = None
            self._is_damaged = True
            self._store.give_up_latest(str(error))
            self._sender.close()

    def _note_erasure(self, index: int) -> None:
        """Begin a purge if a file may still contain the data that the entry at `index` has erased.

        The decision depends only on the files, so a restarted node resumes an unfinished purge."""
        self._noted_erasure = index
        if self._log.first_index <= index or self._store.has_before(index):
            self._log.seal()  # later entries begin a new file, so that the current file can be removed
            self._purge_to = self._log.last_index

    def _is_purge_due(self) -> bool:
        """Return whether a purge needs another snapshot, and enough entries are applied to take it."""
        return self._purge_to > 0 and self._machine.applied_index >= max(self._purge_to, self.index + 1)

    def _is_log_long(self, *, in_cooldown: bool) -> bool:
        """Return whether the applied entries since the last snapshot have reached one of the limits."""
        machine = self._machine
        latest = self._store.latest()
        snapshot_index = 0 if latest is None else latest.index
        snapshot_bytes = 0 if latest is None else latest.bytes
        limit_ms = REPLAY_MS + REPLAY_MS_PER_ROW * (machine.rows or snapshot_bytes // BYTES_PER_ROW)
        if in_cooldown:
            limit_ms *= COOLDOWN_FACTOR

        covered_ms, covered_bytes = self._work_covered
        return machine.applied_index > snapshot_index and (
            machine.applied_index - snapshot_index >= self._every_entries
            or self._applier.spent_ms - covered_ms >= limit_ms
            or self._applier.applied_bytes - covered_bytes >= max(LOG_BYTES, snapshot_bytes)
        )

    def _begin(self, now: float) -> None:
        machine = self._machine
        index = machine.applied_index
        began = time.monotonic()
        try:
            self.child = self.fork(machine.freeze(), self._store, self._applier.configuration)
        except OSError as error:
            self._postpone(index, f"there can be no child process or thread: {error}", _NO_FORK_ADVICE, now)
            return
        except NoSnapshotError as error:
            self._postpone(index, str(error), _ADVICE[ChildResult.REFUSED], now)
            return

        pause_s = time.monotonic() - began  # includes a user's snapshot()
        self._running_snapshot = (index, machine.summary(), pause_s)
        self._work_at_start = (self._applier.spent_ms, self._applier.applied_bytes)
        self._poll_at = now + POLL_MS
        log.info("snapshot of entry %d begun: %d entries since the last one", index, index - self.index)

    def _poll(self, child: Job, now: float) -> None:
        outcome = child.poll()
        if outcome is None:
            self._poll_at = now + POLL_MS
            return

        self.child = None
        index, summary, pause_s = self._running_snapshot
        if outcome.result is ChildResult.DONE:
            self._adopt(index, summary, pause_s, outcome, now)
            return

        self._store.discard_unfinished()
        if outcome.result is ChildResult.FAILED:
            raise StorageError(f"the snapshot of entry {index} failed: {outcome.message}")
        self._postpone(index, outcome.message, _ADVICE[outcome.result], now)

    def _adopt(self, index: int, summary: str, pause_s: float, outcome: Outcome, now: float) -> None:
        """Register a finished snapshot, schedule the log's compaction, and queue the waiters' replies."""
        previous_index = self.index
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

        self._is_damaged = False
        self._retry_at = 0.0
        self._work_covered = self._work_at_start
        self._cooldown_until = now + COOLDOWN_DURATIONS * 1000 * outcome.seconds
        # A newer snapshot may have arrived from the leader while this snapshot was being written.
        if info.index == index and previous_index < index:
            self._compact_to = previous_index
            self._compact_at = now
            if previous_index >= self._purge_to:  # both kept snapshots are from after the erasure
                self._purge_to = 0
        self._queue_replies(info.index, OK)

    def _postpone(self, index: int, problem: str, advice: str, now: float) -> None:
        """Log a failure that is not fatal, schedule a retry, and fail the requests for this snapshot."""
        self._retry_at = now + RETRY_MS
        log.warning(
            "no snapshot of entry %d: %s; %s. Next try in %.0f s", index, problem, advice, RETRY_MS / 1000
        )
        self._queue_replies(index, Error(f"ERR no snapshot of entry {index}: {problem}"))

    def _queue_replies(self, index: int, reply: Reply) -> None:
        """Queue the reply for each waiting request that a snapshot at `index` covers."""
        waiters = self._waiters
        self._waiters = []
        for needed_index, request in waiters:
            if needed_index > index:
                self._waiters.append((needed_index, request))
            else:
                self._replies.append((request, reply))

    def _compact(self, now: float) -> None:
        """Remove one log file, unless a snapshot transfer still needs its entries."""
        pinned = self._sender.pinned_index()
        upto = self._compact_to if pinned is None else min(self._compact_to, pinned)
        has_more_files = self._log.truncate_prefix(min(upto, self._machine.applied_index), max_files=1)
        self._compact_at = now + COMPACT_EVERY_MS

        if not has_more_files and upto == self._compact_to:
            self._compact_to = 0
            log.info("the log begins at entry %d now", self._log.first_index)
