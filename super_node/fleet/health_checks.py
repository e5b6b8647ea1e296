"""Runs this node's health checks in each interval, and sends the findings to the leader.

A *follower* here is not a Raft follower, but anything that the cluster scores: a service, which is probed, or
one of the cluster's own members, which is pinged. Time is divided into *intervals*, for example of a minute.
In each interval, a follower may be due for one test, which is its *turn*. A *finding* is one node's result of
that test (ledger/measurement/findings.py). A majority of the findings decides whether the follower passed.

A node sends its findings directly to the leader, which puts the findings of all voters into the log entry
that closes the interval (the internal command ~CLOSE). The node keeps its findings until the next interval
opens, and sends them again to a new leader or over a new connection. If a finding arrives too late, the node
counts as *abstaining*, which means that it is treated as if it had not probed that follower.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from super_node.checks.rounds import Round, Tester
from super_node.fleet.messages import FindingsReport
from super_node.ledger.arguments import member_name
from super_node.ledger.enrollment.followers import EXCUSED
from super_node.ledger.enrollment.services import to_test, upcoming
from super_node.ledger.enrollment.terms import MAX_CHECKS
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FINDING, FindingCode, Findings, pack, without_details
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.machine.machine import Machine
from super_node.raft.application.request import NEVER
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.worker.access import NodeAccess
from super_node.raft.worker.clock import TOLERANCE_MS
from super_node.runtime.rules import Rules

# The most findings that the leader accepts from one node in one interval. on_findings() counts a resent
# finding in addition to the stored one, so the limit must be at least twice the number of checks.
MAX_FINDINGS = 3 * MAX_CHECKS
# With more checks than this, listing them and starting their probes are split over two calls of advance(), so
# that neither call blocks the Raft loop for long.
MANY_CHECKS = 2000
PING_TIMEOUT = 0.25  # the share of an interval after which a member that has sent no pong is reported as down


@dataclass(slots=True)
class _Interval:
    """This node's work in one interval. Times are monotonic milliseconds."""

    number: int = 0
    opened_ms: float = 0.0
    pinged_ms: float = 0.0  # only pings that were sent at or after this time count
    ping_deadline_ms: float = NEVER
    silent: list[int] = field(default_factory=list)  # the members that have not replied to a ping yet
    services: list[str] | None = None  # the services to probe; None unless this node is a voter
    to_probe: dict[str, Check] = field(default_factory=dict)  # their checks, until the probes have started
    findings: dict[str, bytes] = field(default_factory=dict)  # by follower
    unsent: dict[str, bytes] = field(default_factory=dict)  # the findings that the leader still needs


class HealthChecks:
    """Collects this node's findings, and on the leader also the other nodes' findings.

    `tester` runs the probes, and without it nothing is probed. Only the thread of the Raft loop uses this
    class."""

    def __init__(self, raft: NodeAccess, machine: Machine, tester: Tester | None) -> None:
        self._raft = raft
        self._machine = machine
        self._tester = tester

        self._own = _Interval()
        self._seen_interval = 0  # the number of the latest interval that _new_interval() has noticed
        self._awaited_index = 0  # the commit index when this node first saw that interval
        self._sent_to: tuple[int | None, int] = (None, 0)  # the leader that got the findings, and its term

        # These are used only while this node is the leader.
        self._received: dict[int, tuple[int, dict[str, bytes]]] = {}  # by node: an interval and its findings
        self._awaits = False  # the cached result of awaits_findings()
        self._awaits_for = (0, 0)  # the cache's key: the interval's number and the count of findings

    def advance(self, now: float, at_ms: int) -> None:
        """Start work on a newly opened interval, collect new findings, and send them to the leader.

        `now` is the monotonic time. `at_ms` is this node's estimate of *log time*, which is the leader's
        clock as stamped into log entries."""
        interval = self._new_interval()
        if interval is not None:
            self._begin(interval, now, at_ms)
        elif self._own.to_probe:
            self._start_probes(now)
        self._collect_probes()
        self._collect_pongs(now)

        raft = self._raft
        own = self._own
        leader = raft.leader_id
        if self._sent_to != (leader, raft.term):
            self._sent_to = (leader, raft.term)
            own.unsent = dict(own.findings)
        if not own.unsent or leader is None:
            return
        if leader == raft.node_id or self._raft.send(leader, FindingsReport(own.number, own.unsent)):
            own.unsent = {}

    def next_deadline(self) -> float:
        """Return the monotonic time at which advance() has work, unless a message arrives earlier."""
        if self._own.to_probe or (self._tester is not None and self._tester.found):
            return 0.0
        return self._own.ping_deadline_ms

    def _new_interval(self) -> OpenInterval | None:
        """Return the open interval if this node should now start to work on it, and otherwise None.

        A large interval takes several log entries to assign its turns, and is `unfinished` until then.

        A node that is still applying old entries must not probe for past intervals. So the node first applies
        the entries that were committed when it saw the interval. It does not wait for later entries, because
        under a steady load it might never catch up with them."""
        machine = self._machine
        intervals = machine.ledger.intervals
        if intervals.last == self._own.number or intervals.unfinished:
            return None

        if intervals.last != self._seen_interval:
            self._seen_interval = intervals.last
            self._awaited_index = self._raft.commit_index
        return intervals.open if machine.applied_index >= self._awaited_index else None

    def _begin(self, interval: OpenInterval, now: float, at_ms: int) -> None:
        """Start the probes and the pings of a new interval."""
        raft = self._raft
        length_ms = interval.policy.interval_ms

        # Compute how much of the interval has passed. `opened_at` and the last applied entry's time both come
        # from the leader's clock, so compare those two. If that entry is older than TOLERANCE_MS, as after a
        # restart, use this node's own estimate of the time instead.
        if at_ms - self._machine.at_ms <= TOLERANCE_MS:
            at_ms = self._machine.at_ms
        passed_ms = min(max(at_ms - interval.opened_at, 0), length_ms)
        own = _Interval(interval.number, opened_ms=now - passed_ms, pinged_ms=now)
        self._own = own
        if raft.node_id not in raft.configuration.voters:
            return

        own.to_probe = to_test(self._machine.ledger, interval)
        own.services = list(own.to_probe)
        if len(own.services) <= MANY_CHECKS:
            self._start_probes(now)

        if raft.leader_id != raft.node_id:  # the leader pinged all members when it opened the interval
            peers = raft.peers
            own.silent = [peer for peer in peers if member_name(peer) in interval.turns]
            own.ping_deadline_ms = now + length_ms * PING_TIMEOUT
            for peer in own.silent:
                if peer != raft.leader_id:
                    self._raft.node.send_ping_request(peer)

    def _start_probes(self, now: float) -> None:
        ledger = self._machine.ledger
        raft = self._raft
        own = self._own
        interval = ledger.intervals.open
        checks = own.to_probe
        own.to_probe = {}

        voters = sorted(raft.configuration.voters)
        if interval is None or interval.number != own.number or raft.node_id not in voters:
            return

        # All nodes derive from the seed when to probe. This node abstains in an interval that was opened
        # under rules without a seed.
        if not interval.seed:
            return

        # A moment can fall into the end of this interval for a check of the next interval.
        upcoming_checks = upcoming(ledger, interval)
        if (checks or upcoming_checks) and self._tester is not None:
            length_ms = interval.policy.interval_ms
            passed_ms = min(round(now - own.opened_ms), length_ms)
            phase = voters.index(raft.node_id) / len(voters)  # staggers the nodes' probes of one host

            self._tester.begin(
                Round(
                    interval=own.number,
                    length_ms=length_ms,
                    passed_ms=passed_ms,
                    checks=checks,
                    seed=interval.seed,
                    upcoming=upcoming_checks,
                    turn_every=interval.policy.turn_every,
                    phase=phase,
                )
            )

    def _collect_probes(self) -> None:
        """Take the tester's findings, and discard those that belong to an earlier interval."""
        while self._tester is not None and self._tester.found:
            number, findings = self._tester.found.popleft()
            if self._machine.rules < Rules.FINDING_DETAILS:
                findings = {name: without_details(finding) for name, finding in findings.items()}
            if number == self._own.number:
                self._add_findings(findings)

    def _collect_pongs(self, now: float) -> None:
        """Add a finding for each silent member that has replied, or whose deadline has passed."""
        own = self._own
        for peer in list(own.silent):
            finding = self._ping_finding(peer, own.pinged_ms)
            has_replied = finding[0] == FindingCode.PONG
            # The leader is never reported as silent. If it can close the interval, it is up.
            is_overdue = now >= own.ping_deadline_ms and peer != self._raft.leader_id
            if has_replied:
                own.silent.remove(peer)
            if has_replied or is_overdue:
                self._add_findings({member_name(peer): finding})

        if now >= own.ping_deadline_ms or not own.silent:
            own.ping_deadline_ms = NEVER

    def _ping_finding(self, peer: int, since_ms: float) -> bytes:
        """Return the finding for the pings that were sent to a member since `since_ms`."""
        sent_ms, round_trip_ms = self._raft.last_pong(peer)
        if sent_ms < since_ms:
            return pack(FindingCode.NO_PONG, 0, since_ms - self._own.opened_ms, 0)
        return pack(FindingCode.PONG, 0, sent_ms - self._own.opened_ms, round_trip_ms)

    def _add_findings(self, findings: dict[str, bytes]) -> None:
        self._own.findings |= findings
        self._own.unsent |= findings

    def disconnected(self, peer: int) -> None:
        """Arrange to resend the findings if they were sent to this peer, because they may be lost."""
        if peer == self._sent_to[0]:
            self._sent_to = None, 0

    # --- On the leader ---

    def on_findings(self, sender: int, message: FindingsReport) -> None:
        """Store another node's findings. If any is invalid, store none and raise ProtocolViolation."""
        number, stored = self._received.get(sender, (0, {}))
        if number != message.interval:
            stored = {}

        sizes = set(map(len, message.findings.values()))
        if len(stored) + len(message.findings) > MAX_FINDINGS or not sizes <= {FINDING.size}:
            raise ProtocolViolation("its findings are too many, or are none")

        # A finding's first byte is its code, and the codes below STATUS are abstentions. A restarted node
        # abstains on the services that it has already probed. Those abstentions must not replace the findings
        # that it sent before the restart.
        for name, finding in message.findings.items():
            if finding[0] >= FindingCode.STATUS or name not in stored:
                stored[name] = finding
        self._received[sender] = message.interval, stored

    def awaits_findings(self, interval: OpenInterval) -> bool:
        """Return whether a missing finding could still decide some service's turn.

        It is not enough that a majority has sent findings. A node that has just restarted sends abstentions,
        so the remaining nodes may still be needed to decide a turn."""
        self._collect_probes()
        by_node = self._findings_by_node(interval)
        voters = self._raft.configuration.voters
        progress = interval.number, sum(map(len, by_node.values()))
        if progress == self._awaits_for:
            return self._awaits

        findings = Findings.of(self._services(interval), {node: by_node.get(node, {}) for node in voters})
        # cut_off() lists the nodes that seem to have lost their own network. Their failures do not count.
        outcomes = findings.outcomes(findings.cut_off())
        # A turn without a majority either way has the outcome EXCUSED.
        undecided = [name for name, outcome in outcomes.items() if outcome == EXCUSED]
        self._awaits = any(
            _may_be_decided([by_node.get(node, {}).get(name) for node in voters]) for name in undecided
        )
        self._awaits_for = progress
        return self._awaits

    def _services(self, interval: OpenInterval) -> list[str]:
        """Return the services to probe. They do not change once the interval's turns are assigned."""
        if self._own.number == interval.number and self._own.services is not None:
            return self._own.services
        return list(to_test(self._machine.ledger, interval))

    def _findings_by_node(self, interval: OpenInterval) -> dict[int, dict[str, bytes]]:
        """Return the findings for an interval by node, including this node's own."""
        latest = self._received | {self._raft.node_id: (self._own.number, self._own.findings)}
        return {node: findings for node, (number, findings) in latest.items() if number == interval.number}

    def findings(self, interval: OpenInterval, pinged_ms: float) -> Findings:
        """Return all voters' findings for ~CLOSE. The leader's own pings count if sent since `pinged_ms`."""
        raft = self._raft
        self._collect_probes()

        # A member that was removed during the interval still has its turn, but is no longer in the
        # configuration. So also include every peer that was ever pinged.
        nodes = sorted({*raft.pinged_peers(), *raft.peers, raft.node_id})
        members = {member_name(node): node for node in nodes if member_name(node) in interval.turns}
        pongs = {
            name: self._ping_finding(node, pinged_ms)
            for name, node in members.items()
            if node != raft.node_id
        }

        by_node = self._findings_by_node(interval)
        by_node[raft.node_id] = by_node.get(raft.node_id, {}) | pongs
        names = [*members, *self._services(interval)]
        return Findings.of(names, {node: by_node.get(node, {}) for node in raft.configuration.voters})


def _may_be_decided(findings: list[bytes | None]) -> bool:
    """Return whether a voter's finding is missing (None), and fewer than half the voters have abstained."""
    abstentions = [finding for finding in findings if finding is not None and finding[0] < FindingCode.STATUS]
    return None in findings and 2 * len(abstentions) < len(findings)
