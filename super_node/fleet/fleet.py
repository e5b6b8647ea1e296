"""The one object through which a node runs the application."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from super_node.checks.rounds import Tester
from super_node.commands import Words
from super_node.fleet.board import BoardScan
from super_node.fleet.config_files import ConfigFiles
from super_node.fleet.health_checks import HealthChecks
from super_node.fleet.intervals import IntervalKeeper
from super_node.fleet.projector_feed import ProjectorFeed
from super_node.fleet.summary import LedgerSummary
from super_node.fleet.trials import Trials
from super_node.raft.core.configuration import Server
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Configured, FleetMessage, Found
from super_node.raft.worker.parts import Parts
from super_node.settings import Settings


class Fleet:
    """Scores the fleet on this node. Owned by the worker.

    `now` is monotonic time and `at_ms` is the timestamp for entries of this iteration, both in milliseconds.

    tester: runs the probes; None runs none. ping(member): sends a ping to a member at once. wake(): makes
    the worker do its housekeeping.
    """

    def __init__(
        self,
        settings: Settings,
        parts: Parts,
        tester: Tester | None,
        ping: Callable[[int], None],
        wake: Callable[[], None],
    ) -> None:
        self._parts = parts
        self._state = parts.core.state
        self.first_commands: Callable[[], list[Words]] = list  # see server/successor_watch.py
        self.health_checks = HealthChecks(parts, tester, ping)
        self._config_files = ConfigFiles(settings, parts)
        self.intervals = IntervalKeeper(settings, parts, self.health_checks, self._config_files, ping)
        self.feed = ProjectorFeed(wake)
        self._summary = LedgerSummary(parts.machine)
        parts.router.takers[LedgerSummary] = self._summary.take
        self.board = BoardScan(parts.machine)
        parts.router.takers[BoardScan] = self.board.take
        self._trials = Trials(parts, tester, settings.rewards.interval_ms)
        parts.router.takers[Trials] = self._trials.take

    def became_leader(self, now: float, at_ms: int) -> None:
        """Propose the first entry of this leadership, before any client's command."""
        self.intervals.begin_leadership(now, at_ms, self.first_commands())

    def stepped_down(self) -> None:
        """Discard what belonged to the leadership that has ended."""
        self.feed.reset()

    def members_changed(self, members: Iterable[Server]) -> None:
        """Record a configuration that was committed while this node leads."""
        self.intervals.members_changed(members)

    def message(self, sender: int, message: FleetMessage, now: float) -> None:
        """Handle a peer's message. Raises ProtocolViolation."""
        if isinstance(message, Found):
            self.health_checks.on_found(sender, message)
        elif isinstance(message, Configured):
            self._config_files.receive(sender, message)
        else:
            self._trials.receive(sender, message, now)

    def disconnected(self, peer: int) -> None:
        """Note that messages in flight to the peer may be lost."""
        self.health_checks.disconnected(peer)
        self._trials.disconnected(peer)

    def stalled(self) -> None:
        """Note that this process was paused, so followers may have been unable to report."""
        self.intervals.excuse()

    def propose(self, now: float, at_ms: int) -> None:
        """Propose the leader's commands that are due. Called in housekeeping, before the core's effects."""
        parts, has_quorum = self._parts, self._state.quorum_is_near()
        if parts.full_disk.blocked or not has_quorum:
            self.intervals.excuse()
        if not self.may_propose:
            return
        self.intervals.advance(now, at_ms)  # may propose every time, so the feed must not wait for a gap
        projected = self.feed.serve(
            parts.machine.ledger,
            parts.machine.applied_index if has_quorum else None,
            self._state.committed_configuration.cluster_id,
            now,
        )
        if projected is not None:
            parts.router.proposals.add_system([b"~PROJECTED", b"%d" % projected])

    @property
    def may_propose(self) -> bool:
        """Whether this leader has disk space and its previous command has been applied."""
        return self.intervals.established and not self._parts.full_disk.blocked

    def tick(self, now: float, at_ms: int) -> bool:
        """Do every node's periodic work and return whether more is waiting. Called in housekeeping, after
        committed entries have been applied."""
        self.health_checks.advance(now, at_ms)
        self._trials.advance(now)
        self._config_files.compare(now)
        return self._summary.advance() | self.board.advance()

    def next_deadline(self, now: float, at_ms: int) -> float:
        """Return the monotonic time at which propose() or tick() has work, if nothing arrives before."""
        due = min(self.health_checks.next_deadline(), self._trials.next_deadline())
        if self._state.role is Role.LEADER and self.may_propose:
            return min(due, self.intervals.next_due_ms(now, at_ms))
        return due
