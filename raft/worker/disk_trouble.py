"""A disk that hangs (DiskWatch), and one that is full (FullDisk).

No thread can be called back from a system call that does not return. While the raft worker hangs in one it is
silent, so another node is elected; but its own clients would wait as long as the disk does. So a thread looks
at the calls under way, and once one has taken too long the node gives up: the thread takes the clients'
requests from the worker (Disk.abandon), answers them all, closes the connections, and the process
ends with exit 1. A supervisor starts it again.

What takes too long: LIMIT times the longest election timeout, at least LEAST_MS, in ONE system call. That is
1 s by default, so that a node which hangs is gone within two election timeouts. By then a leader has been
replaced in any case, and a restart costs no more than what the node has missed already. A disk that is slow
(400 ms for each fsync) is no reason to end: then elections come often, until election_timeout_ms is raised,
which raises this limit, too. A turn that needs several slow calls has LONGEST_WAIT_MS.

Only time that this process was awake counts: after a pause (SIGSTOP, a suspended machine, no CPU) the call
that was under way is not to blame. So each look adds what has passed since the last, but a look that
comes late adds only twice the usual time between two looks.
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
    """How long one system call may take."""
    return max(LEAST_MS, LIMIT * longest_election_timeout_ms)


class DiskWatch:
    """Owned by the disk-watch thread. calls: Disk.under_way."""

    def __init__(self, calls: Mapping[int, DiskCall], call_limit_ms: float) -> None:
        self.interval_ms = call_limit_ms / LOOKS
        self.pause_ms = self.interval_ms  # until the next look
        self._calls = calls
        self._limit_ms = call_limit_ms
        self._looked_ms: float | None = None
        self._seen: dict[int, tuple[float, float]] = {}  # by thread: when its call began, how long it takes
        self._turn = self._turn_waited_ms = 0.0

    def look(self, now: float, worker: int, turn: float) -> str | None:
        """To be called after pause_ms. What hangs, for people; None: nothing does.

        now: monotonic ms. worker: its thread's identifier. turn: when the worker's last turn began."""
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
    """The file's name, for people."""
    if isinstance(where, Path):
        return str(where)
    with suppress(OSError):
        return str(Path(f"/proc/self/fd/{where}").readlink())
    return f"descriptor {where}"


class FullDisk:
    """What a node does while its disk is full: it takes no entries, but goes on with all that needs none.

    The segment preparer learns first that there is no room for another log file (raft/storage/preparer.py);
    the last file has some left then. So no entry is taken that cannot be written, and the core never runs
    ahead of the disk:

    a follower     takes entries as long as they fit, then only acknowledges heartbeats; tells the leader,
                   which sends it heartbeats only (raft/core/replication.py). It votes: its next hard state
                   has a file already. What its clients want it passes on, reads too, for its own machine
                   falls behind.
    a leader       hands over to a voter that has space. Until one has taken over, or if none has, it refuses
                   writes, and goes on serving reads.
    any leader     refuses writes while a majority of the voters has no space: nothing could be committed.
                   What is in the log already is answered INDETERMINATE after two request deadlines.

    Once there is space again all go on by themselves, at most a second later. What gets past all this (one
    command as large as a log file, a file system that needs room to overwrite a file) makes the worker wait
    in mid-turn until the write succeeds (raft/worker/disk_writer.py). Owned by the worker."""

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
        """Whether this node leads and takes no writes."""
        return self._blocked_since is not None

    def advance(self, now: float) -> None:
        """Now and then, before the clients' batches are routed."""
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
        """Tell the core what the disk has left, and people of a change. Returns whether it is full."""
        room, low = self._stored.room()
        if low and not self._state.log.low:
            what = "the disk is full: waiting for space, and nothing is lost; free some space on this disk"
            self._meter.tell(FULL_DISK, what, logging.ERROR, log)
        elif self._state.log.low and not low:
            log.warning("there is space on the disk again: resuming")
        self._state.log.note_room(room, low)
        return low
