"""Handles a disk that hangs (DiskWatch) and a disk that is full (FullDisk).

A thread cannot be interrupted in a system call that never returns. While the worker hangs in such a call it
sends no messages, so the other nodes elect a new leader. But this node's own clients would wait as long as
the disk hangs. The disk-watch thread therefore checks the running disk calls. If a call takes too long, that
thread takes over the clients' requests from the worker (Disk.abandon), fails them and closes the connections.
The process then exits with code 1, and a supervisor restarts it.

The limit for a single system call is LIMIT_IN_TIMEOUTS times the longest election timeout, and at least
MIN_LIMIT_MS. That is 1 s by default, so a hanging node exits within two election timeouts. By then a hanging
leader has been replaced anyway, and a restart costs no more than the time that the node has already lost.

A disk that is merely slow, with 400 ms for each fsync for example, does not stop the node. It causes frequent
elections until the operator raises election_timeout_ms, which also raises this limit. The limit for an
iteration that makes several slow calls is MAX_ITERATION_WAIT_MS.

Only the time in which this process was running counts. A pause of the process (SIGSTOP, a suspended host or
no CPU time) must not be blamed on the disk. Each check therefore adds the time since the previous check, but
a late check adds only twice the usual interval between checks.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from super_node.raft.core.core import RaftCore
from super_node.raft.core.state import Role
from super_node.raft.failures import NO_SPACE
from super_node.raft.meter import FULL_DISK, RaftMeter
from super_node.raft.storage.disk import DiskCall
from super_node.raft.worker.interfaces import Log
from super_node.raft.worker.router import RequestRouter

LIMIT = 1.6  # in longest election timeouts; looks, answers and the end of the process fit into the rest of 2
LEAST_MS = 1000.0
LONGEST_WAIT_MS = 30_000.0
LOOKS = 12  # within the limit
IDLE_LOOKS = 2  # the same while no call is under way: a call records when it began

log = logging.getLogger(__name__)


def limit_ms(longest_election_timeout_ms: float) -> float:
    """Return how long one system call may take."""
    return max(LEAST_MS, LIMIT * longest_election_timeout_ms)


class DiskWatch:
    """Detects a hanging disk call. Owned by the disk-watch thread. `calls` is Disk.under_way."""

    def __init__(self, calls: Mapping[int, DiskCall], call_limit_ms: float) -> None:
        self.interval_ms = call_limit_ms / LOOKS
        self.pause_ms = self.interval_ms  # the time until the next check
        self._calls = calls
        self._limit_ms = call_limit_ms
        self._looked_ms: float | None = None
        self._seen: dict[int, tuple[float, float]] = {}  # by thread: when its call began, how long it takes
        self._turn = self._turn_waited_ms = 0.0

    def look(self, now: float, worker: int, turn: float) -> str | None:
        """Return an error message if the disk hangs, and otherwise None. Call it again after `pause_ms`.

        `now` is monotonic ms, `worker` is the identifier of the worker thread, and `iteration_ms` is the time
        at which the worker's latest iteration began."""
        passed = 0.0 if self._looked_ms is None else now - self._looked_ms
        if passed > self.pause_ms + self.interval_ms:
            passed = 2 * self.interval_ms
        self._looked_ms = now
        seen, self._seen = self._seen, {}
        for thread, call in list(self._calls.items()):
            what, where, began_s = call
            seen_s, took = seen.get(thread, (0.0, 0.0))
            took = took + passed if seen_s == began_s else min(now - began_s * 1000, passed)
            self._seen[thread] = (began_s, took)
            if took >= self._limit_ms and self._calls.get(thread) is call:
                return f"{_name(where)}: {what} has not returned for {took / 1000:.1f} s: check the disk"
        # A look may fall between two calls; a worker that waits for space is seldom found in one.
        waited = self._turn_waited_ms + (passed if worker in self._seen else -passed)
        self._turn, self._turn_waited_ms = turn, max(waited, 0.0) if turn == self._turn else 0.0
        if self._turn_waited_ms >= LONGEST_WAIT_MS:
            return f"the disk has kept this node waiting for {waited / 1000:.0f} s, call after call"
        self.pause_ms = (
            self.interval_ms if self._seen or self._turn_waited_ms else self._limit_ms / IDLE_LOOKS
        )
        return None


def _name(where: Path | int) -> str:
    """Return the name of a path or a file descriptor, for an error message."""
    if isinstance(where, Path):
        return str(where)
    with suppress(OSError):
        return str(Path(f"/proc/self/fd/{where}").readlink())
    return f"descriptor {where}"


class FullDisk:
    """Stops a node from accepting log entries while its disk is full. Owned by the worker.

    The segment preparer (raft/storage/preparer.py) is the first to notice that there is no space for another
    log file. At that point the last log file still has some room. The node can therefore reject an entry
    before a write fails, and the core never gets ahead of the disk. Work that needs no entry continues:

    - A follower accepts entries as long as they fit. It then only acknowledges heartbeats, and notifies the
      leader, which stops sending it entries (raft/core/replication.py). The follower can still vote, because
      the file for its next term and vote already exists. It forwards its clients' requests to the leader.
      That includes reads, because its own state machine falls behind.
    - A leader with a full disk transfers leadership to a voter that has space. As long as it remains the
      leader, it rejects writes and continues to serve reads.
    - Any leader rejects writes while no majority of the voters has space, because nothing could be committed.
      Requests that are already in the log fail with INDETERMINATE after two request deadlines.

    Every node resumes by itself within a second after space is freed.

    A write can still fail, for example if one command is as large as a log file, or if the file system needs
    free space to overwrite a file. The worker then waits inside its iteration until the write succeeds
    (raft/worker/disk_writer.py)."""

    def __init__(self, core: RaftCore, stored: Log, router: RequestRouter, meter: RaftMeter) -> None:
        self._core = core
        self._state = core.state
        self._stored = stored
        self._router = router
        self._meter = meter
        self._blocked_since: float | None = None
        self._hand_over_at = 0.0
        self._note_room()

    @property
    def blocked(self) -> bool:
        """Whether this node is the leader and rejects writes for lack of disk space."""
        return self._blocked_since is not None

    def advance(self, now: float) -> None:
        """Block or unblock writes as the free space changes. Call it periodically, before routing."""
        state = self._state
        low = self._note_room()
        leads = state.role is Role.LEADER
        self._router.pass_reads_on = low and not leads

        if not leads or not (low or not state.quorum_has_room()):
            self._blocked_since, self._router.refusal = None, None
            return
        if self._blocked_since is None:
            self._blocked_since, self._router.refusal = now, NO_SPACE
            whose = "this leader" if low else "a voter that the majority needs"
            what = f"the disk of {whose} is full: writes are refused until there is space"
            self._meter.tell(FULL_DISK, what, logging.ERROR, log)

        if now - self._blocked_since >= 2 * state.options.request_deadline_ms:
            self._router.give_up_uncommitted()
        if low and now >= self._hand_over_at:
            self._hand_over_at = now + 2 * state.options.request_deadline_ms
            self._core.transfer(None, now)

    def _note_room(self) -> bool:
        """Pass the log's free space to the core, and log any change. Return whether the disk is full."""
        room, low = self._stored.room()
        if low and not self._state.log.low:
            what = "the disk is full: waiting for space, and nothing is lost; free some space on this disk"
            self._meter.tell(FULL_DISK, what, logging.ERROR, log)
        elif self._state.log.low and not low:
            log.warning("there is space on the disk again: resuming")

        self._state.log.note_room(room, low)
        return low
