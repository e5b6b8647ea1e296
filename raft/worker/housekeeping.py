"""Runs and schedules *housekeeping*: the periodic work of the worker, the one thread that runs the Raft loop.

A busy node does its housekeeping every HOUSEKEEPING_MS. A node *rests* while its log is unchanged and only
heartbeats and pings arrive. A resting node postpones housekeeping for up to MAX_WAIT_MS. A resting leader
without peers also stops its heartbeat timer, because nobody would receive the heartbeats.
"""

from __future__ import annotations

from ..application.replicated import DIGEST
from ..core.messages import AppendEntries, AppendEntriesResponse
from ..core.state import Role
from ..peers.messages import PeerMessage, Ping
from .parts import OwningLoop, Parts

HOUSEKEEPING_MS = 10.0
MAX_WAIT_MS = 500.0


class Housekeeping:
    """The periodic work of one node. Owned by the worker.

    An iteration is one pass of the worker's loop. `now` is its monotonic time. `at_ms` is its log time, which
    is the leader's clock as stamped into log entries."""

    def __init__(self, loop: OwningLoop, parts: Parts) -> None:
        self._loop = loop
        self._application = parts.application
        self._parts = parts
        self._state = parts.core.state
        self._router = parts.router
        # The longest wait of a resting leader without peers.
        self._lone_wait_ms = min(parts.application.stall_tolerance_ms, MAX_WAIT_MS)
        self._last_run_ms = 0.0  # the time of the last housekeeping
        self._last_run_index = 0  # the applied index at that time
        self.due_ms = 0.0  # when the next housekeeping is due
        self.is_done = False  # the last iteration ran housekeeping, and Application.tick left no work
        self.rests = False
        self.skips_heartbeats = False

    def before_effects(self, now: float, at_ms: int) -> None:
        """Do the work that can make the core produce effects, such as messages and writes to the log.

        The same iteration then executes those effects."""
        parts = self._parts
        state = self._state
        if parts.network.peers.cluster_exists:
            # A handshake has shown that the cluster exists already.
            state.founded = True

        parts.digests.poll(now)
        self._router.requests.is_disputed = parts.digests.is_disputed
        parts.snapshot_sender.advance(now)
        if not parts.machine.is_busy:
            parts.snapshot_receiver.advance(now)
        parts.full_disk.advance(now)
        self._router.transfers.advance()
        self._router.membership.moved(parts.own_membership.moved_to())  # the leader's own address may be new
        self._router.membership.advance(now)

        if state.role is Role.LEADER and state.transfer_target is None:
            can_commit = state.has_recent_quorum() and not parts.full_disk.blocked
            # False while the application's earlier periodic commands are not applied yet.
            is_up_to_date = self._application.leader_tick(now, at_ms)
            if can_commit and is_up_to_date and parts.digests.due(now):
                # This internal command makes all members compare a hash of their state.
                self._router.proposals.add_system([DIGEST])

        # Retry the requests that wait for a leader.
        for request in self._router.requests.take_held():
            self._router.route(request)

    def after_effects(self, now: float, at_ms: int) -> None:
        """Do the remaining work, after the effects have been executed.

        This work may fork a child for a snapshot, and the child must not see half-executed effects."""
        parts = self._parts
        state = self._state
        self.due_ms = now + HOUSEKEEPING_MS
        parts.storage.log.check_alive()
        # Remember how far each peer's log has come, to detect a disk that is later restored to an older
        # state.
        self._loop.confirmations.note_replication(state)
        self._router.expire()
        self.is_done = not self._application.tick(now, at_ms)

        # While a snapshot from the leader is being loaded, a snapshot of this node's old state is useless.
        if parts.snapshots.busy and not parts.snapshot_receiver.loading:
            parts.snapshots.advance(now)
        leaderless = state.role is not Role.LEADER and not state.leader_is_alive()
        parts.network.update_admission(state.leader_id, leaderless, parts.versions.required())
        self._loop.node.publish_status()
        # Reply to requests for a snapshot after publishing, so that a client that gets OK finds the new
        # snapshot in the status.
        parts.snapshots.deliver()

        self.rests = self.is_done and self._is_settled()
        self.skips_heartbeats = self.rests and self._needs_no_heartbeats()
        self._last_run_ms = now
        self._last_run_index = parts.machine.applied_index
        if self.rests:
            self.due_ms = self.next_work_ms(now, now, at_ms)

    def next_work_ms(self, waits_from_ms: float, now: float, at_ms: int) -> float:
        """Return the time at which housekeeping is next due, if no event arrives earlier.

        `waits_from_ms` is the time at which the worker begins to wait. That may be later than `now`, which is
        the start of the iteration."""
        due_ms = min(
            waits_from_ms + (self._lone_wait_ms if self.skips_heartbeats else MAX_WAIT_MS),
            self._router.requests.next_deadline(),
            self._router.forwarding.next_deadline(),
            self._parts.snapshots.next_deadline(),
            self._application.next_deadline(now, at_ms),
        )
        return max(self._last_run_ms + HOUSEKEEPING_MS, due_ms)

    def longest_gap_ms(self) -> float:
        """Return the longest normal gap between two iterations. A longer gap means the process stalled."""
        gap_ms = self._state.options.election_timeout_min_ms
        return gap_ms + self._lone_wait_ms if self.skips_heartbeats else gap_ms

    def continue_rest(self, now: float) -> None:
        """Keep resting, but make housekeeping due at once if the leader or its quorum is lost."""
        if not self._state.leader_is_alive():
            self.due_ms = now

    def end_rest(self) -> None:
        """Resume the schedule of a busy node."""
        self.rests = False
        self.due_ms = min(self.due_ms, self._last_run_ms + HOUSEKEEPING_MS)

    def changes_nothing(self, sender: int, message: PeerMessage) -> bool:
        """Return whether the message only shows that its sender is alive.

        The term is not checked here, because the loop detects a new term itself."""
        state = self._state
        if type(message) is AppendEntries:
            return not message.entries and message.leader_commit == state.commit_index
        if type(message) is AppendEntriesResponse and message.success and sender in state.progress:
            progress = state.progress[sender]
            return message.match_index == progress.match_index and message.full == progress.full
        return isinstance(message, Ping)

    def _is_settled(self) -> bool:
        """Return whether the log is unchanged since the last housekeeping, and no work is under way."""
        parts = self._parts
        state = self._state
        return (
            state.log.last_index == self._last_run_index
            and state.leader_is_alive()
            and not (parts.board.current.pending_requests or state.log.is_nearly_full or parts.snapshots.busy)
            and parts.snapshot_receiver.incoming is None
            and not parts.machine.is_busy
            and state.transfer_target is None
        )

    def _needs_no_heartbeats(self) -> bool:
        """Return whether this leader has no peers, and may sleep for longer than a heartbeat interval."""
        state = self._state
        is_alone = state.role is Role.LEADER and not state.progress
        return is_alone and self._lone_wait_ms > state.options.heartbeat_interval_ms
