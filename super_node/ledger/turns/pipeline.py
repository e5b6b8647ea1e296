"""Takes each turn of a closing interval through measurement, and then through points.

Every node does this for every turn, so the module is compiled, and the usual turn makes few calls.
"""

from __future__ import annotations

from typing import Final

import msgspec

from super_node.ledger import timekeeping
from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.followers import ACTIVE, EXCUSED, HIT, MISSED, Follower
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import day_of
from super_node.ledger.measurement import counting, health
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.explainer import Explainer
from super_node.ledger.measurement.intervals import OpenInterval, Verdict
from super_node.ledger.measurement.observations import expiries_in
from super_node.ledger.measurement.uptime import DOWN, UP, Measured, Timesheet
from super_node.ledger.notification.watch import SeenCertificates
from super_node.ledger.outbox import ExplainedOutcome, PackedOutcome
from super_node.ledger.points.scoring import Scorer
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_decode: Final = msgspec.msgpack.Decoder(Timesheet).decode


def is_excused(interval: OpenInterval, follower: Follower, excuse: str | None, *, mass: bool) -> bool:
    """Whether the interval's excuse covers this follower's miss. A mass miss covers none that is gone."""
    return excuse is not None and not (mass and interval.is_gone(follower))


class TurnPipeline:
    """Completes the turns of one log entry. outcomes: those for MongoDB, as IntervalRecord has them."""

    def __init__(self, ledger: Ledger, context: Context, interval: OpenInterval, verdict: Verdict) -> None:
        self._ledger = ledger
        self._context = context
        self._interval = interval
        self._verdict = verdict
        self._excuse = verdict.closed.excuse
        self._closed_at = verdict.closed.closed_at
        self._explainer = Explainer(ledger, interval, verdict.closed)
        self._scorer = Scorer(ledger, context, interval, self._closed_at)
        self.outcomes: list[PackedOutcome | ExplainedOutcome] = []

        decided = ledger.intervals.decided
        self._decided = decided.outcomes if decided else {}
        self._banned = decided.banned if decided else {}

        self._boundary = max(day_of(context.at_ms), ledger.periods.last_boundary(context.at_ms))
        # No period boundary, gap or admin's window lies between this moment and the close.
        self._undivided_from = max(
            ledger.periods.last_boundary(self._closed_at),
            ledger.timeline.last_gap_end(self._closed_at),
            ledger.terms.last_window_end(self._closed_at),
        )

        # Compiled code looks up another module's attributes slowly.
        self._counts_time = context.rules >= Rules.UPTIME
        self._keeps_all = interval.policy.outcomes == "all"
        self._turns = interval.turns
        self._jobs = ledger.pushes.jobs
        self._terms_of = ledger.terms.in_force
        self._changed_terms = ledger.terms.at_open if context.rules >= Rules.LATE_WINDOWS else {}
        self._watched = ledger.notices.watched
        self._interval_ms = interval.policy.interval_ms

    def complete(self, follower: Follower) -> None:
        """Complete one turn. A follower that left or was banned meanwhile has had its turn too."""
        name = follower.id
        verdict = self._verdict
        report = self._turns.pop(name)
        terms = self._terms_of(name)

        # 1. The result. `observed` is what happened, and `outcome` is what counts for the points.
        is_decided = name in self._decided
        if is_decided:
            outcome = self._decided[name]
            observed = self._banned.get(name, outcome)
        else:
            outcome = HIT if report is not None or name in verdict.pinged else MISSED
            observed = outcome
        if outcome == MISSED and is_excused(self._interval, follower, self._excuse, mass=verdict.mass):
            outcome = EXCUSED
            if verdict.mass:
                follower.excused_in_row += 1

        # 2. Measurement.
        findings = None
        why = None
        if is_decided:
            findings = self._explainer.findings_of(name, terms)
            if findings is not None:
                why = self._explainer.explain(name, terms, observed, outcome, findings)
            if not follower.daily:
                self._begin_daily_totals(follower, terms)
        if self._counts_time:
            self._measure(follower, terms, observed, outcome, findings)
        elif follower.updated_at < self._boundary:  # before rules 9, there are only days to end
            timekeeping.pass_boundaries(self._ledger, self._context, follower)

        # 3. Points.
        points = self._scorer.score(follower, outcome, terms if is_decided else None)
        if name in self._banned and observed == HIT:
            admission.probe_passed(self._ledger, self._context, follower)

        if self._keeps_all or outcome != HIT:
            if why is None:
                self.outcomes.append((name, outcome, points, follower.balance, report))
            else:
                self.outcomes.append((name, outcome, points, follower.balance, report, why))

    def _begin_daily_totals(self, follower: Follower, terms: Terms) -> None:
        is_service = terms.check is not None or follower.id in self._jobs
        if is_service and self._context.rules >= Rules.DAILY_TOTALS:
            follower.daily = DailyTotals.begin(follower, self._ledger.timesheet_of(follower)).encode()

    def _measure(
        self, follower: Follower, terms: Terms, observed: int, outcome: int, findings: dict[int, bytes] | None
    ) -> None:
        """Derive the follower's health, and count the time since its previous turn."""
        ledger = self._ledger
        name = follower.id
        if name in self._jobs and name in self._decided and counting.is_pushing(ledger, name):
            measured = health.of_push(ledger, follower, observed, outcome)
        elif findings is None:
            measured = health.of_report(self._interval, self._verdict, observed, outcome)
        else:
            measured = health.of_probes(ledger, follower, observed, findings)

        if follower.updated_at < self._boundary:
            timekeeping.pass_boundaries(ledger, self._context, follower, measured)
        self._count_time(follower, terms, measured)

        if findings or measured.health == DOWN or name in self._watched:
            self._watch(follower, measured, findings)

    def _count_time(self, follower: Follower, terms: Terms, measured: Measured) -> None:
        """Do what timekeeping.count_until does, with a shortcut for a follower that has stayed up."""
        if measured.health == UP and follower.timesheet and follower.state == ACTIVE:
            timesheet = _decode(follower.timesheet)
            if (
                timesheet.health == UP
                and self._undivided_from <= timesheet.until < self._closed_at
                and (timesheet.passed or not measured.probed)
                and not timesheet.retired
                and follower.id not in self._changed_terms
                and not (terms.away and terms.away_between(timesheet.until, self._closed_at))
            ):
                span_ms = self._closed_at - timesheet.until
                timesheet.until = self._closed_at
                timesheet.up_ms += span_ms
                timesheet.lasted_ms += span_ms
                follower.timesheet = timesheet.encode()
                return
        timekeeping.count_until(self._ledger, self._context, follower, self._closed_at, measured)

    def _watch(self, follower: Follower, measured: Measured, findings: dict[int, bytes] | None) -> None:
        """Add the notices that the turn causes, and keep the evidence of an outage."""
        ledger = self._ledger
        is_down = measured.health == DOWN
        expiries = expiries_in(findings) if findings else []
        if is_down or expiries or follower.id in self._watched:
            seen = SeenCertificates(expiries, len(findings) if findings else 0, self._interval_ms)
            ledger.notices.turn_measured(self._context, follower, ledger.terms, measured, seen)
        if is_down and findings and self._context.rules >= Rules.REQUESTS:
            ledger.trails[follower.id].keep_failure(ledger.timesheet_of(follower).since)
