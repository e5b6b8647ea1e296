"""Decides what a node does when its disk hangs or is full. disk_watch.py has the watching thread.

A thread cannot be interrupted in a system call that never returns. While the worker, the one thread that runs
the Raft loop, hangs in such a call, it sends no messages, so the other nodes elect a new leader. But this
node's own clients would wait as long as the disk hangs. The disk-watch thread therefore checks the running
disk calls. If a call takes too long, that thread takes over the clients' requests from the worker, fails them
and closes the connections. The super node program then exits with code 1, and a supervisor restarts it.

The limit for a single system call is LIMIT_IN_TIMEOUTS times the longest election timeout, and at least
MIN_LIMIT_MS. By default the longest election timeout is 600 ms and the limit is 1 s, so a hanging node exits
within two election timeouts. By then the other nodes have replaced a hanging leader anyway.

A disk that is merely slow, with 400 ms for each fsync for example, does not stop the node. It causes frequent
elections until the operator raises election_timeout_ms, which also raises this limit. An iteration (one pass
of the loop) may make several slow calls. The limit for their sum is MAX_ITERATION_WAIT_MS.

No supervisor restarts a node with a user's machine, so its limit is at least MAX_ITERATION_WAIT_MS. Such a
leader gives up its leadership after the longest election timeout instead (RaftNode.watch_disk).

Only the time in which this process was running counts. A pause of the process (SIGSTOP, a suspended host or
no CPU time) must not be blamed on the disk. A call's duration is therefore summed up check by check. Each
check normally adds the time since the previous check. A check that comes more than `interval_ms` late
indicates a pause, and adds only 2 * `interval_ms`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from ..core.core import RaftCore
from ..core.state import Role
from ..failures import NO_SPACE
from ..meter import FULL_DISK, RaftMeter
from ..storage.disk import DiskCall
from .interfaces import Log
from .router import RequestRouter

# The limit for one system call, as a multiple of the longest election timeout. It is less than 2, to leave
# time for the checks, the replies to clients and the exit of the process.
LIMIT_IN_TIMEOUTS = 1.6
MIN_LIMIT_MS = 1000.0
MAX_ITERATION_WAIT_MS = 30_000.0
CHECKS_PER_LIMIT = 12  # the number of checks within the limit while a call is running
# The number of checks within the limit while no call is running. A call records its start time, so the time
# before a check first sees the call still counts.
IDLE_CHECKS_PER_LIMIT = 2

log = logging.getLogger(__name__)


def limit_ms(longest_election_timeout_ms: float) -> float:
    """Return how long one system call may take."""
    return max(MIN_LIMIT_MS, LIMIT_IN_TIMEOUTS * longest_election_timeout_ms)


class DiskWatch:
    """Detects a hanging disk call. Owned by the disk-watch thread. `calls` is Disk.calls_in_progress.

    `is_patient` raises the limit to MAX_ITERATION_WAIT_MS, without making the checks less frequent."""

    def __init__(self, calls: Mapping[int, DiskCall], call_limit_ms: float, is_patient: bool = False) -> None:
        self.interval_ms = call_limit_ms / CHECKS_PER_LIMIT
        self.sleep_ms = self.interval_ms  # the time until the next check
        self._calls = calls
        self._idle_sleep_ms = call_limit_ms / IDLE_CHECKS_PER_LIMIT
        self._limit_ms = max(call_limit_ms, MAX_ITERATION_WAIT_MS) if is_patient else call_limit_ms
        self._checked_ms: float | None = None  # the time of the previous check
        # By thread, for the calls that were running at that check: the start in s, and the duration in ms.
        self._running: dict[int, tuple[float, float]] = {}
        self._iteration_ms = 0.0  # the start of the worker's iteration at that check
        self._iteration_waited_ms = 0.0  # how long that iteration has waited for the disk

    def check(self, now: float, worker: int, iteration_ms: float) -> str | None:
        """Return an error message if the disk hangs, and otherwise None. Call it again after `sleep_ms`.

        `now` is monotonic ms, `worker` is the identifier of the worker thread, and `iteration_ms` is the time
        at which the worker's latest iteration began."""
        elapsed_ms = 0.0 if self._checked_ms is None else now - self._checked_ms
        if elapsed_ms > self.sleep_ms + self.interval_ms:  # this process was paused
            elapsed_ms = 2 * self.interval_ms
        self._checked_ms = now

        previously_running = self._running
        self._running = {}
        for thread, call in list(self._calls.items()):
            operation, file, began_s = call
            previous_began_s, took_ms = previously_running.get(thread, (0.0, 0.0))
            if previous_began_s == began_s:  # the same call is still running
                took_ms += elapsed_ms
            else:
                took_ms = min(now - began_s * 1000, elapsed_ms)
            self._running[thread] = (began_s, took_ms)
            # The call may have returned since `_calls` was copied above, so look it up again.
            if took_ms >= self._limit_ms and self._calls.get(thread) is call:
                return (
                    f"{_name(file)}: {operation} has not returned for {took_ms / 1000:.1f} s: check the disk"
                )

        # Estimate how long this iteration has waited for the disk. Add the elapsed time if the worker is in a
        # call, and otherwise subtract it. The sum is not reset, because a check may fall between two slow
        # calls. A worker that waits for space on a full disk mostly sleeps outside calls, so its sum stays
        # low.
        waited_ms = self._iteration_waited_ms + (elapsed_ms if worker in self._running else -elapsed_ms)
        is_same_iteration = iteration_ms == self._iteration_ms
        self._iteration_ms = iteration_ms
        self._iteration_waited_ms = max(waited_ms, 0.0) if is_same_iteration else 0.0
        if self._iteration_waited_ms >= MAX_ITERATION_WAIT_MS:
            return f"the disk has kept this node waiting for {waited_ms / 1000:.0f} s, call after call"

        if self._running or self._iteration_waited_ms:
            self.sleep_ms = self.interval_ms
        else:
            self.sleep_ms = self._idle_sleep_ms
        return None


def _name(file: Path | int) -> str:
    """Return the name of a path or a file descriptor, for an error message."""
    if isinstance(file, Path):
        return str(file)
    with suppress(OSError):
        return str(Path(f"/proc/self/fd/{file}").readlink())
    return f"descriptor {file}"


class FullDisk:
    """Stops a node from accepting log entries while its disk is full. Owned by the worker.

    A background thread allocates each log file in advance (raft/storage/preparer.py), so that thread is the
    first to find the disk full. At that point the current log file still has some room. The node can
    therefore reject an entry before a write fails, and the core accepts no entry that the disk cannot store.
    Work that needs no entry continues:

    - A follower accepts entries as long as they fit. It then only acknowledges heartbeats, and notifies the
      leader, which stops sending it entries (raft/core/replication.py). The follower can still vote, because
      the file that will store its next term and vote is created in advance. It forwards its clients' requests
      to the leader. It forwards reads too, because without new entries its own state machine falls behind.
    - A leader with a full disk transfers leadership to a voter that has space. As long as it remains the
      leader, it rejects writes and continues to serve reads.
    - Any leader rejects writes while no majority of the voters has space, because nothing could be committed.
      Requests that are already in the log fail with INDETERMINATE after twice the request timeout.

    Every node resumes by itself within a second after space is freed.

    A write can still fail, for example if one command is as large as a log file, or if the file system needs
    free space to overwrite a file. The worker then waits inside its iteration until the write succeeds
    (raft/worker/disk_writer.py)."""

    def __init__(self, core: RaftCore, log_store: Log, router: RequestRouter, meter: RaftMeter) -> None:
        self._core = core
        self._state = core.state
        self._log_store = log_store
        self._router = router
        self._meter = meter
        self._blocked_since: float | None = None
        self._next_transfer_ms = 0.0
        self._update_free_space()

    @property
    def blocked(self) -> bool:
        """Whether this node is the leader and rejects writes for lack of disk space."""
        return self._blocked_since is not None

    def advance(self, now: float) -> None:
        """Block or unblock writes as the free space changes. Call it periodically, before routing requests.

        A leader whose own disk is full also tries to transfer the leadership."""
        state = self._state
        is_full = self._update_free_space()
        leads = state.role is Role.LEADER
        self._router.must_forward_reads = is_full and not leads

        must_block = leads and (is_full or not state.quorum_has_disk_space())
        if not must_block:
            self._blocked_since = None
            self._router.refusal = None
            return

        if self._blocked_since is None:
            self._blocked_since = now
            self._router.refusal = NO_SPACE
            owner = "this leader" if is_full else "a voter that the majority needs"
            alert = f"the disk of {owner} is full: writes are refused until there is space"
            self._meter.alert(FULL_DISK, alert, logging.ERROR, log)

        if now - self._blocked_since >= 2 * state.options.request_deadline_ms:
            self._router.give_up_uncommitted()
        if is_full and now >= self._next_transfer_ms:
            self._next_transfer_ms = now + 2 * state.options.request_deadline_ms
            self._core.transfer(None, now)

    def _update_free_space(self) -> bool:
        """Pass the log's free space to the core, and log any change. Return whether the disk is full."""
        free_bytes, is_full = self._log_store.free_space()
        if is_full and not self._state.log.is_nearly_full:
            alert = "the disk is full: waiting for space, and nothing is lost; free some space on this disk"
            self._meter.alert(FULL_DISK, alert, logging.ERROR, log)
        elif self._state.log.is_nearly_full and not is_full:
            log.warning("there is space on the disk again: resuming")

        self._state.log.set_free_space(free_bytes, is_full)
        return is_full
