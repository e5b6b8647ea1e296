"""A node's part in judging: it has the interval's checks tested, pings the members, and tells the leader.

Findings go straight to the leader, past the log; it puts those of all voting nodes into ~CLOSE. A node keeps
its own until the next interval opens, and tells them again to a new leader or over a new connection. What
does not arrive in time counts as not tested.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from checks.rounds import Round, Tester
from clients.request import NEVER
from ledger.arguments import member_name
from ledger.findings import FINDING, Findings, Saw, pack
from ledger.intervals import OpenInterval
from ledger.services import to_test
from ledger.terms import MAX_CHECKS
from machine.machine import Machine
from raft.core.invariants import ProtocolViolation
from raft.core.state import CoreState
from raft.peers.messages import Found
from raft.worker.clock import TOLERANCE_MS
from raft.worker.outside import Network
from raft.worker.pings import PingBoard
from runtime.rules import Rules

MOST_FINDINGS = 3 * MAX_CHECKS  # of one node in one interval, which may tell them twice
PATIENCE = 0.25  # of an interval: then a member is told of as silent, until it answers


@dataclass(slots=True)
class _Interval:
    """This node's work in one interval. Times are monotonic ms. silent: members that have not answered."""

    number: int = 0
    opened_ms: float = 0.0
    pinged_ms: float = 0.0
    patient_until_ms: float = NEVER
    silent: list[int] = field(default_factory=list)
    found: dict[str, bytes] = field(default_factory=dict)
    untold: dict[str, bytes] = field(default_factory=dict)


class Testing:
    """Owned by the worker. tester: None tests no checks. ping(member): sends a ping now."""

    def __init__(
        self,
        state: CoreState,
        machine: Machine,
        network: Network,
        pings: PingBoard,
        tester: Tester | None,
        ping: Callable[[int], None],
    ) -> None:
        self._state = state
        self._machine = machine
        self._network = network
        self._pings = pings
        self._tester = tester
        self._ping = ping
        self._own = _Interval()
        self._told: tuple[int | None, int] = (None, 0)  # the leader and its term
        self._heard: dict[int, tuple[int, dict[str, bytes]]] = {}  # by node: an interval, and its findings

    def advance(self, now: float, at_ms: int) -> None:
        """Begin an interval that has opened, take what was found meanwhile, and tell the leader. at_ms: the
        log's time by this node's clock."""
        if self._machine.rules < Rules.HEALTH_CHECKS:
            return
        state, interval = self._state, self._begins()
        if interval is not None:
            self._begin(interval, now, at_ms)
        self._take_found()
        self._take_pongs(now)
        own, leader = self._own, state.leader_id
        if self._told != (leader, state.term):
            self._told, own.untold = (leader, state.term), dict(own.found)
        if not own.untold or leader is None:
            return
        if leader == state.node_id or self._network.send(leader, Found(own.number, own.untold)):
            own.untold = {}

    def next_deadline(self) -> float:
        """Monotonic ms: when advance() has something to do if nothing arrives."""
        if self._tester is not None and self._tester.found:
            return 0.0
        return self._own.patient_until_ms

    def _begins(self) -> OpenInterval | None:
        """The open interval, if it is new and all its turns are dealt. A node that applies old entries
        does not test for intervals that are long over."""
        machine, intervals = self._machine, self._machine.ledger.intervals
        if intervals.last == self._own.number or intervals.unfinished:
            return None
        return intervals.open if machine.applied_index >= self._state.commit_index else None

    def _begin(self, interval: OpenInterval, now: float, at_ms: int) -> None:
        state, length_ms = self._state, interval.policy.interval_ms
        # After a restart the last entry may be old. Else its time is better: clocks may differ a little.
        if at_ms - self._machine.at_ms <= TOLERANCE_MS:
            at_ms = self._machine.at_ms
        passed_ms = min(max(at_ms - interval.opened_at, 0), length_ms)
        self._own = own = _Interval(interval.number, now - passed_ms, now)
        if state.node_id not in state.configuration.voters:
            return
        checks = to_test(self._machine.ledger, interval)
        if checks and self._tester is not None:
            self._tester.begin(Round(interval.number, length_ms, passed_ms, checks))
        if state.leader_id != state.node_id:  # the leader has pinged all as it opened the interval
            peers = state.configuration.peers(state.node_id)
            own.silent = [peer for peer in peers if member_name(peer) in interval.turns]
            own.patient_until_ms = now + length_ms * PATIENCE
            for peer in own.silent:
                if peer != state.leader_id:
                    self._ping(peer)

    def _take_found(self) -> None:
        while self._tester is not None and self._tester.found:
            number, found = self._tester.found.popleft()
            if number == self._own.number:
                self._note(found)

    def _take_pongs(self, now: float) -> None:
        own = self._own
        for peer in list(own.silent):
            finding = self._pong(peer, own.pinged_ms)
            if finding[0] == Saw.PONG:
                own.silent.remove(peer)
            if finding[0] == Saw.PONG or (now >= own.patient_until_ms and peer != self._state.leader_id):
                self._note({member_name(peer): finding})
        if now >= own.patient_until_ms or not own.silent:
            own.patient_until_ms = NEVER

    def _pong(self, peer: int, since_ms: float) -> bytes:
        """The finding of the pings that were sent to a member since then."""
        sent_ms, round_trip_ms = self._pings.last_answered(peer)
        if sent_ms < since_ms:
            return pack(Saw.NO_PONG, 0, since_ms - self._own.opened_ms, 0)
        return pack(Saw.PONG, 0, sent_ms - self._own.opened_ms, round_trip_ms)

    def _note(self, found: dict[str, bytes]) -> None:
        self._own.found |= found
        self._own.untold |= found

    def disconnected(self, peer: int) -> None:
        """What was on its way to that peer may be lost."""
        if peer == self._told[0]:
            self._told = None, 0

    # --- on the leader ---

    def on_found(self, sender: int, message: Found) -> None:
        """Another node's findings. Raises ProtocolViolation: none of them is taken."""
        number, found = self._heard.get(sender, (0, {}))
        if number != message.interval:
            found = {}
        if len(found) + len(message.findings) > MOST_FINDINGS or not (
            set(map(len, message.findings.values())) <= {FINDING.size}
        ):
            raise ProtocolViolation("its findings are too many, or are none")
        found |= message.findings
        self._heard[sender] = message.interval, found

    def findings(self, interval: OpenInterval, pinged_ms: float) -> Findings:
        """What ~CLOSE is to have. pinged_ms: since when this leader's pings count."""
        state, ledger = self._state, self._machine.ledger
        self._take_found()
        # A member that was removed meanwhile has had its turn all the same.
        nodes = sorted({*self._pings.peers, *state.configuration.peers(state.node_id), state.node_id})
        members = {member_name(node): node for node in nodes if member_name(node) in interval.turns}
        pongs = {name: self._pong(node, pinged_ms) for name, node in members.items() if node != state.node_id}
        found = {node: its for node, (number, its) in self._heard.items() if number == interval.number}
        found[state.node_id] = self._own.found | pongs if self._own.number == interval.number else pongs
        names = [*members, *to_test(ledger, interval)]
        return Findings.of(names, {node: found.get(node, {}) for node in state.configuration.voters})
