"""The leader's duties beside replication: opening and closing intervals, expiring keys, raising the rules.

A leadership begins with ~TERM, which brings policy and members into the log; what a former leader left open
goes on until it is due. Only once that is applied does this leader know the ledger; then one system command
is in the log at a time, so clients' commands come between the pieces of a large interval. ~MEMBERS tells the
ledger of a change of the cluster's members. What is proposed is decided by ledger/rewards.py from the applied
state; when, by the monotonic clock: an interval lasts as long as it should whatever the log's time does.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterable

import msgspec

from ledger.arguments import member_name
from ledger.intervals import MOST_TURNS, OpenInterval
from ledger.policy import Policy
from ledger.rewards import FOUND, next_system_command
from ledger.terms import AwayRules
from machine.machine import Machine
from raft.core.configuration import Server
from raft.core.core import RaftCore
from raft.worker.outside import Network
from raft.worker.pings import PingBoard
from raft.worker.testing import Testing
from raft.worker.writes import Proposals
from runtime.rules import Rules

log = logging.getLogger(__name__)


class IntervalKeeper:
    """Owned by the worker. ping_all(): sends a ping to every peer now."""

    def __init__(
        self,
        core: RaftCore,
        machine: Machine,
        proposals: Proposals,
        network: Network,
        pings: PingBoard,
        testing: Testing,
        policy: Policy,
        away_rules: AwayRules,
        ping_all: Callable[[], None],
    ) -> None:
        self._state = core.state
        self._machine = machine
        self._proposals = proposals
        self._network = network
        self._pings = pings
        self._testing = testing
        self._policy = policy
        self._away_rules = away_rules
        self._ping_all = ping_all
        self._pending_index: int | None = None  # of the system command that is not applied yet
        self._opened_ms = 0.0
        self._due_ms: float | None = None  # when to open or close the next interval; None: not known yet
        self._excused = False
        self._members = b""  # of the committed configuration
        self._told_members = b""  # what this leadership has put into the log

    def begin_leadership(self, now: float, at_ms: int) -> None:
        """Propose ~TERM: the first commands of this leadership, before any client's."""
        leader, members = b"%d" % self._state.node_id, _members_json(self._state.configuration.servers)
        self._proposals.add_system([b"~TERM", leader, self._policy.encode(), members])
        self._flush(now, at_ms)
        self._opened_ms, self._due_ms = now, None
        self._members = self._told_members = members

    def members_changed(self, members: Iterable[Server]) -> None:
        """A configuration with these members (learners too) was committed while this node leads: ~MEMBERS is
        proposed as soon as nothing else of this kind is in flight. Only the latest counts."""
        self._members = _members_json(members)

    def excuse(self) -> None:
        """The quorum, or this process, was away for a while: nobody is to blame for silence meanwhile."""
        self._excused = True

    @property
    def established(self) -> bool:
        """Whether this leader's ~TERM is applied: it knows everything that came before it."""
        return self._pending_index is None or self._machine.applied_index >= self._pending_index

    def advance(self, now: float, at_ms: int) -> None:
        """Propose what is due. Call while leading, before the turn's proposals are flushed.

        now: monotonic ms; at_ms: the stamp that this turn's entries get.
        """
        if not self.established:
            return
        self._pending_index = None
        rules = self._common_rules()
        if rules > self._machine.rules:
            log.info("all members know version %d of the rules: putting it in force", rules)
            self._proposals.add_system([b"~RULES", b"%d" % rules])
            self._propose_budget(rules)
            self._flush(now, at_ms)
            return  # all else is decided by the rules in force
        expiry = self._machine.next_expiry_ms()
        proposed = expiry is not None and expiry <= at_ms
        if proposed:
            self._proposals.add_system([b"~EXPIRE"])
        proposed |= self._propose_budget(self._machine.rules)
        if self._members != self._told_members:
            self._proposals.add_system([b"~MEMBERS", self._members])
            self._told_members = self._members
            proposed = True
        if self._due_ms is None:
            self._due_ms = now + self._left_ms(at_ms)
        if now >= self._due_ms or self._machine.ledger.intervals.unfinished:
            self._propose_interval(now, at_ms)
            proposed = True
        if proposed:
            self._flush(now, at_ms)

    def _propose_budget(self, rules: int) -> bool:
        """Propose this leader's rules of maintenance, if the ledger has others."""
        if rules < Rules.HEALTH_CHECKS or self._machine.ledger.terms.away_rules == self._away_rules:
            return False
        self._proposals.add_system([b"~BUDGET", msgspec.json.encode(self._away_rules)])
        return True

    def _flush(self, now: float, at_ms: int) -> None:
        self._proposals.flush(now, at_ms)
        self._pending_index = self._state.log.last_index

    def _common_rules(self) -> int:
        """The newest rules that every member knows: runtime/rules.py. 0: one of them is not connected."""
        newest = self._machine.newest_rules
        if self._machine.rules == newest:  # nearly always
            return newest
        peers = self._state.configuration.peers(self._state.node_id)
        return min([newest, *map(self._network.newest_rules, peers)])

    def _left_ms(self, at_ms: int) -> int:
        """How long to leave open what a former leader has opened: only the log's time tells."""
        interval, length_ms = self._machine.ledger.intervals.open, self._policy.interval_ms
        return 0 if interval is None else min(max(interval.ends_at(length_ms) - at_ms, 0), length_ms)

    def _propose_interval(self, now: float, at_ms: int) -> None:
        interval, by_majority = (
            self._machine.ledger.intervals.open,
            self._machine.rules >= Rules.HEALTH_CHECKS,
        )
        answered = {member_name(self._state.node_id)}  # a majority answers it, or it commits nothing
        if not by_majority:
            answered |= {member_name(peer) for peer in self._pings.answered_since(self._opened_ms)}
        command = next_system_command(
            self._machine.ledger, at_ms, self._state.node_id, answered, self._excused, self._policy
        )
        if command[0] != b"~PIECE":
            self._tell(interval)
        if command[0] == b"~CLOSE" and by_majority and interval is not None:
            command += [FOUND, msgspec.msgpack.encode(self._testing.findings(interval, self._opened_ms))]
        self._proposals.add_system(command)
        if command[0] == b"~OPEN":
            self._opened_ms, self._due_ms = now, now + self._policy.interval_ms
            self._excused = False
            self._ping_all()

    def _tell(self, interval: OpenInterval | None) -> None:
        """Log what an operator should know of the interval that is to be closed, or of the last one."""
        intervals = self._machine.ledger.intervals
        if interval is None:
            closed = intervals.closed.get(intervals.last)
            if closed is not None and closed.excuse is not None:
                log.warning("interval %d: %d turns excused: %s", closed.number, closed.excused, closed.excuse)
        elif len(interval.turns) > MOST_TURNS:
            active = self._machine.ledger.followers.counts["active"]
            log.warning(
                "interval %d has %d turns, more than %d: set rewards.turn_every to %d or more",
                *(interval.number, len(interval.turns), MOST_TURNS, -(-active // MOST_TURNS)),
            )

    def next_due_ms(self, now: float, at_ms: int) -> float:
        """When advance() may have something to do, monotonic ms. now, at_ms: of the last turn."""
        if (
            self._due_ms is None
            or self._members != self._told_members
            or self._machine.ledger.intervals.unfinished
        ):
            return now
        expiry = self._machine.next_expiry_ms()
        return self._due_ms if expiry is None else min(self._due_ms, now + expiry - at_ms)


def _members_json(members: Iterable[Server]) -> bytes:
    rows = [{"id": member_name(m.id), "address": f"{m.host}:{m.client_port}"} for m in members]
    return json.dumps(rows).encode()
