"""Proposes the leader's own commands: intervals, pay periods, the expiry of keys, and the rules version.

These *system commands* mostly have names that begin with "~", which clients cannot send. In an *interval*,
each service has one *turn* to be scored. The *ledger* is the replicated state of the services, and the *rules
version* is the version of the state machine's behavior that all members apply (runtime/rules.py).

A new leader's first entry has ~RULES, if the version must rise, and ~TERM, which records the reward policy
and the members. The leader's ledger is up to date only once that entry is applied. From then on, only one
entry with system commands is in flight at a time. A large interval is scored in several ~PIECE entries, and
clients' commands can thus run between them.

If a former leader opened the current interval, the new leader keeps the interval open until it is due. The
*findings*, which are the nodes' probe results (fleet/health_checks.py), were sent to the former leader. So
the new leader then waits up to MAX_HOLD_MS longer for the nodes to resend them.

ledger/turns/interval_commands.py decides from the applied state what to propose. The monotonic clock (`now`)
decides when. So an interval keeps its length even if *log time* (`at_ms`), the leader's wall clock as stamped
into log entries, jumps.
"""

from __future__ import annotations

import json
import logging
import math
from collections.abc import Iterable
from itertools import islice

import msgspec

from super_node.commands import Arguments
from super_node.fleet.config_files import ConfigFiles
from super_node.fleet.health_checks import HealthChecks
from super_node.fleet.weekly import due_repeats
from super_node.ledger.arguments import member_name
from super_node.ledger.enrollment.followers import ACTIVE
from super_node.ledger.enrollment.terms import AwayRules
from super_node.ledger.measurement.intervals import MAX_TURNS, OpenInterval
from super_node.ledger.money.period_commands import due_closing
from super_node.ledger.points.policy import Policy
from super_node.ledger.turns.interval_commands import FOUND, next_system_command
from super_node.machine.machine import Machine
from super_node.raft.core.configuration import Server
from super_node.raft.worker.access import NodeAccess
from super_node.settings import Settings

log = logging.getLogger(__name__)

MAX_REPEATS = 10  # how many occurrences of weekly maintenance windows are proposed before one interval
# How long a new leader waits for findings. It allows several intercontinental round trips and a lost packet.
MAX_HOLD_MS = 5000


def policy(settings: Settings) -> Policy:
    """Return the reward policy as the log records it: the `rewards` section and database.outcomes."""
    keys = msgspec.structs.asdict(settings.rewards)
    return msgspec.convert(keys | {"outcomes": settings.database.outcomes}, Policy)


class IntervalKeeper:
    """Opens and closes the intervals, and proposes the other system commands, while this node is the leader.

    Only the thread of the Raft loop uses this class."""

    def __init__(
        self,
        settings: Settings,
        raft: NodeAccess,
        machine: Machine,
        health_checks: HealthChecks,
        config_files: ConfigFiles,
    ) -> None:
        self._raft = raft
        self._machine = machine
        self._health_checks = health_checks
        self._config_files = config_files
        self._policy = policy(settings)
        # The limits on the maintenance that a service may announce. ~BUDGET records them in the ledger.
        self._away_rules = msgspec.convert(settings.rewards, AwayRules, from_attributes=True)

        self._pending_index: int | None = None  # the index of the entry that is proposed, but not yet applied
        self._opened_ms = 0.0  # when the current interval or this leadership began
        self._due_ms: float | None = None  # when to open or close the next interval; None if not known yet
        self._hold_until_ms = 0.0  # until when a new leader may wait for findings
        self._excused = False  # whether the missed turns of the open interval are excused
        self._members = b""  # the members of the committed configuration, as JSON
        self._proposed_members = b""  # the members that this leader has last proposed

    def begin_leadership(self, now: float, at_ms: int, more: Iterable[Arguments] = ()) -> None:
        """Propose ~RULES, ~TERM and `more`. They precede every client's command in this term.

        This node may not have applied its log yet. ~RULES is harmless then, because it never lowers the
        version."""
        self._propose_rules()
        leader = b"%d" % self._raft.node_id
        members = _members_json(self._raft.configuration.servers)
        self._raft.propose_internal([b"~TERM", leader, self._policy.encode(), members])
        for command in more:
            self._raft.propose_internal(command)
        self._flush(now, at_ms)

        self._opened_ms = now
        self._due_ms = None
        self._members = members
        self._proposed_members = members
        self._config_files.begin_leadership()

    def members_changed(self, members: Iterable[Server]) -> None:
        """Record the members of a committed configuration, including learners.

        The next advance() proposes the latest list as ~MEMBERS."""
        self._members = _members_json(members)

    def excuse(self) -> None:
        """Waive the penalties of the open interval, because the cluster was unavailable for a part of it."""
        self._excused = True

    @property
    def established(self) -> bool:
        """Whether ~TERM and this leader's latest entry are applied, so that the ledger is up to date."""
        return self._pending_index is None or self._machine.applied_index >= self._pending_index

    def advance(self, now: float, at_ms: int) -> None:
        """Propose the system commands that are due.

        Call this on the leader, before the iteration's proposals are appended to the log."""
        if not self.established:
            return
        self._pending_index = None

        if self._propose_rules():
            self._flush(now, at_ms)
            return  # all other commands depend on the rules version, so they wait until it is applied

        expiry = self._machine.next_expiry_ms()
        proposed = expiry is not None and expiry <= at_ms
        if proposed:
            self._raft.propose_internal([b"~EXPIRE"])

        proposed |= self._propose_budget()
        if self._members != self._proposed_members:
            self._raft.propose_internal([b"~MEMBERS", self._members])
            self._proposed_members = self._members
            proposed = True

        for command in self._config_files.take_commands(at_ms):
            self._raft.propose_internal(command)
            proposed = True
        if self._machine.ledger.books.queue:  # payouts are waiting to be entered into the books
            self._raft.propose_internal([b"MONEY", b"BOOK"])
            proposed = True

        if self._due_ms is None:
            self._due_ms = now + self._left_ms(at_ms)
            self._hold_until_ms = self._due_ms + min(MAX_HOLD_MS, self._policy.interval_ms)

        # ~FINISH completes the figures of a pay period that has ended. It must not wait until no interval is
        # due: if scoring takes longer than an interval lasts, the next interval is always due.
        if closing := due_closing(self._machine.ledger, at_ms):
            self._raft.propose_internal([b"~FINISH", b"%d" % closing.number])
            proposed = True
        # Scoring waits for the first pay period. Only a period records excused downtime, so an earlier excuse
        # could not be withdrawn.
        is_due = now >= self._due_ms and not self._config_files.awaits_calendar()
        if self._machine.ledger.intervals.unfinished or (is_due and not self._holds_close(now)):
            self._propose_interval(now, at_ms)
            proposed = True

        if proposed:
            self._flush(now, at_ms)

    def _holds_close(self, now: float) -> bool:
        """Return whether a former leader's interval must stay open for the findings that the nodes resend."""
        interval = self._machine.ledger.intervals.open
        if interval is None or interval.term == self._raft.term or now >= self._hold_until_ms:
            return False
        return self._health_checks.awaits_findings(interval)

    def _propose_rules(self) -> bool:
        """Propose the newest rules version that all members support, if it is new. Return True if so."""
        rules = self._raft.common_rules()
        if rules <= self._machine.rules:
            return False

        log.info("activating version %d of the rules, unless the log has a newer version", rules)
        self._raft.propose_internal([b"~RULES", b"%d" % rules])
        self._propose_budget()
        return True

    def _propose_budget(self) -> bool:
        """Propose this leader's maintenance limits if they differ from the ledger's. Return True if so."""
        if self._machine.ledger.terms.away_rules == self._away_rules:
            return False
        self._raft.propose_internal([b"~BUDGET", msgspec.json.encode(self._away_rules)])
        return True

    def _flush(self, now: float, at_ms: int) -> None:
        self._pending_index = self._raft.append_proposed(now, at_ms)

    def _left_ms(self, at_ms: int) -> int:
        """Return the time left in an interval that a former leader opened, according to log time."""
        interval = self._machine.ledger.intervals.open
        if interval is None:
            return 0
        length_ms = self._policy.interval_ms
        return min(max(interval.ends_at(length_ms) - at_ms, 0), length_ms)

    def _propose_interval(self, now: float, at_ms: int) -> None:
        """Propose the next step of an interval: ~OPEN, ~PIECE or ~CLOSE."""
        interval = self._machine.ledger.intervals.open
        # The members are scored too. The leader counts as up, because it can commit this command only if it
        # reaches a majority. The findings decide on the other members.
        members_up = {member_name(self._raft.node_id)}
        command = next_system_command(
            self._machine.ledger, at_ms, self._raft.node_id, members_up, self._excused, self._policy
        )
        if command[0] != b"~PIECE":
            self._log_warnings(interval)
        if command[0] == b"~CLOSE" and interval is not None:
            findings = self._health_checks.findings(interval, self._opened_ms)
            command += [FOUND, msgspec.msgpack.encode(findings)]

        if command[0] == b"~OPEN":
            self._propose_open(command, now, at_ms)
        else:
            self._raft.propose_internal(command)

    def _propose_open(self, command: list[bytes], now: float, at_ms: int) -> None:
        # All nodes derive the moments of the probes from the seed.
        seed = b"%032x" % self._raft.rng.getrandbits(128)
        command.append(seed)
        for repeat in islice(due_repeats(self._machine.ledger.terms.windows.values(), at_ms), MAX_REPEATS):
            self._raft.propose_internal(repeat)
        self._raft.propose_internal(command)

        self._opened_ms = now
        self._due_ms = now + self._policy.interval_ms
        self._excused = False
        for peer in self._raft.peers:
            self._raft.node.send_ping_request(peer)

    def _log_warnings(self, interval: OpenInterval | None) -> None:
        """Warn if the open interval is too large, or if the last interval was excused."""
        intervals = self._machine.ledger.intervals
        if interval is None:
            closed = intervals.closed.get(intervals.last)
            if closed is not None and closed.excuse is not None:
                log.warning("interval %d: %d turns excused: %s", closed.number, closed.excused, closed.excuse)
        elif len(interval.turns) > MAX_TURNS:
            active = self._machine.ledger.followers.counts[ACTIVE]
            log.warning(
                "interval %d has %d turns, more than %d: set rewards.turn_every to %d or more",
                interval.number,
                len(interval.turns),
                MAX_TURNS,
                math.ceil(active / MAX_TURNS),
            )

    def next_due_ms(self, now: float, at_ms: int) -> float:
        """Return the monotonic time at which advance() may have work.

        `now` is the monotonic time of the last call of advance(), and `at_ms` is the leader's clock then."""
        if (
            self._due_ms is None
            or self._members != self._proposed_members
            or self._machine.ledger.intervals.unfinished
            or self._machine.ledger.books.queue
            or due_closing(self._machine.ledger, at_ms)
        ):
            return now

        due_ms = self._due_ms
        if due_ms <= now and self._holds_close(now):
            due_ms = self._hold_until_ms
        expiry = self._machine.next_expiry_ms()
        return due_ms if expiry is None else min(due_ms, now + expiry - at_ms)


def _members_json(members: Iterable[Server]) -> bytes:
    rows = [
        {"id": member_name(member.id), "address": f"{member.host}:{member.client_port}"} for member in members
    ]
    return json.dumps(rows).encode()
