"""Decides what a node does when its disk hangs or is full. disk_watch.py has the watching thread.

A thread cannot be interrupted in a system call. While the worker, the one thread that runs the Raft loop,
waits in such a call, it sends no messages, so the other nodes elect a new leader. The node rides out the
stall, and the disk-watch thread acts for the worker meanwhile (Loop.act_while_blocked). That thread gives up
the leadership, and fails the clients' requests at their deadlines.

The disk *hangs* if one call of any thread takes HANG_MS, or if the calls of one iteration (one pass of the
loop) take that long together. The disk-watch thread then fails all requests, closes the connections and
stops the node. The super node program exits with code 1.

Only the time in which this process was running counts. A pause of the process (SIGSTOP, a suspended host or
no CPU time) must not be blamed on the disk. A call's duration is therefore summed up check by check. Each
check normally adds the time since the previous check. A check that comes more than CHECK_MS late
indicates a pause, and adds only 2 * CHECK_MS.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from ..application.failures import NO_SPACE
from ..application.meter import FULL_DISK, RaftMeter
from ..core.core import RaftCore
from ..core.state import Role
from ..storage.disk import DiskCall
from .interfaces import Log
from .router import RequestRouter

HANG_MS = 30_000.0
CHECK_MS = 80.0  # the time between two checks while a call is running
# The time between two checks while no call is running. A call records its start time, so the time before a
# check first sees the call still counts.
IDLE_CHECK_MS = 500.0

log = logging.getLogger(__name__)


class DiskWatch:
    """Detects a hanging disk call. Owned by the disk-watch thread. `calls` is Disk.calls_in_progress."""

    def __init__(self, calls: Mapping[int, DiskCall]) -> None:
        self.sleep_ms = CHECK_MS  # the time until the next check
        self._calls = calls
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
        if elapsed_ms > self.sleep_ms + CHECK_MS:  # this process was paused
            elapsed_ms = 2 * CHECK_MS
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
            if took_ms >= HANG_MS and self._calls.get(thread) is call:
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
        if self._iteration_waited_ms >= HANG_MS:
            return f"the disk has kept this node waiting for {waited_ms / 1000:.0f} s, call after call"

        if self._running or self._iteration_waited_ms:
            self.sleep_ms = CHECK_MS
        else:
            self.sleep_ms = IDLE_CHECK_MS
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
