"""Measures the turns of a closing interval, and gives them their points.

Every node does this for every turn, so the module is compiled, and the usual turn makes few calls.
"""

from __future__ import annotations

from typing import Final

import msgspec

from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.followers import (
    ACTIVE,
    EXCUSED,
    HIT,
    LEFT,
    MISSED,
    OUTCOME_NAMES,
    OUTSIDE,
    Follower,
)
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import day_of
from super_node.ledger.measurement import health
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.explainer import Explainer
from super_node.ledger.measurement.intervals import OpenInterval, Verdict
from super_node.ledger.measurement.observations import certificate_days
from super_node.ledger.measurement.uptime import DOWN, UP, Measured, Timesheet
from super_node.ledger.outbox import ExplainedOutcome, PackedOutcome
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_decode: Final = msgspec.msgpack.Decoder(Timesheet).decode


def is_excused(interval: OpenInterval, follower: Follower, excuse: str | None, *, mass: bool) -> bool:
    """Whether the interval's excuse covers this follower's miss. A mass miss covers none that is gone."""
    return excuse is not None and not (mass and interval.is_gone(follower))


class Scorer:
    """Scores the turns of one log entry. outcomes: those for MongoDB, as IntervalRecord has them."""

    def __init__(self, ledger: Ledger, context: Context, interval: OpenInterval, verdict: Verdict) -> None:
        self._ledger, self._context, self._interval, self._verdict = ledger, context, interval, verdict
        self._terms, self._turns, self._jobs = ledger.terms, interval.turns, ledger.pushes.jobs
        self._number, self._closed_at, self._at_ms = interval.number, verdict.closed.closed_at, context.at_ms
        decided, policy, gaps = ledger.intervals.decided, interval.policy, ledger.timeline.gaps
        self._decided = decided.outcomes if decided else {}
        self._banned = decided.banned if decided else {}
        self._deltas = [-policy.penalty, policy.reward, 0]  # by outcome
        self._news = [self._news_of(outcome, delta) for outcome, delta in enumerate(self._deltas)]
        self._explainer = Explainer(ledger, interval, verdict.closed)
        self._boundary = max(day_of(self._at_ms), ledger.periods.last_boundary(self._at_ms))
        # No period boundary, gap or admin's window lies between this moment and the close.
        self._undivided_from = max(
            ledger.periods.last_boundary(self._closed_at),
            gaps[-1][1] if gaps else 0,
            ledger.terms.last_window_end(self._closed_at),
        )
        self._counts_time, self._keeps_all = context.rules >= Rules.UPTIME, policy.outcomes == "all"
        # Compiled code looks up another module's attributes slowly.
        self._terms_of, self._publish = ledger.terms.in_force, ledger.events.follower
        self._balances, self._watched = ledger.followers.balances, ledger.notices.watched
        self.outcomes: list[PackedOutcome | ExplainedOutcome] = []

    def _news_of(self, outcome: int, delta: int) -> str:
        return f"{self._number} {OUTCOME_NAMES[outcome]} {delta} "

    def score(self, follower: Follower) -> None:
        """Score one turn. A follower that left or was banned meanwhile has had its turn like the others."""
        ledger, verdict, name = self._ledger, self._verdict, follower.id
        data, terms = self._turns.pop(name), self._terms_of(name)
        is_decided = name in self._decided
        if is_decided:
            outcome = found = self._decided[name]
        else:
            outcome = found = HIT if data is not None or name in verdict.pinged else MISSED
        if found == MISSED and is_excused(self._interval, follower, verdict.closed.excuse, mass=verdict.mass):
            outcome = EXCUSED
            follower.excused_in_row += verdict.mass
        delta, news = self._deltas[outcome], self._news[outcome]
        findings, why = None, None
        if is_decided:
            found = self._banned.get(name, found)
            if terms.weight != 1:
                delta = terms.points(delta)
                news = self._news_of(outcome, delta)
            findings = self._explainer.findings_of(name, terms)
            if findings is not None:
                why = self._explainer.explain(name, terms, found, outcome, findings)
            self._begin_daily_totals(follower, terms)
        measured = None
        if is_decided and name in self._jobs and ledger.is_pushing(name):
            measured = health.of_push(ledger, follower, found, outcome)
        elif self._counts_time and findings is None:
            measured = health.of_report(self._interval, verdict, found, outcome)
        elif self._counts_time and findings is not None:
            measured = health.of_probes(ledger, follower, found, findings)
        if follower.updated_at < self._boundary:
            ledger.begin_day(follower, self._context, measured)
        if measured is not None:
            self._count_time(follower, terms, measured)
            self._watch(follower, measured, findings)
        balance = self._balances[follower.ordinal] = follower.balance = follower.balance + delta
        follower.remember(self._number, self._closed_at, outcome, delta)
        follower.updated_at = self._at_ms
        self._publish(name, news + str(balance))
        self._count_turn(follower, outcome, delta)
        if name in self._banned and found == HIT:
            admission.probe_passed(ledger, self._context, follower)
        if self._keeps_all or outcome != HIT:
            if why is None:
                self.outcomes.append((name, outcome, delta, balance, data))
            else:
                self.outcomes.append((name, outcome, delta, balance, data, why))

    def _begin_daily_totals(self, follower: Follower, terms: Terms) -> None:
        if follower.daily:
            return
        is_service = terms.check is not None or follower.id in self._jobs
        if is_service and self._context.rules >= Rules.DAILY_TOTALS:
            follower.daily = DailyTotals.begin(follower, self._ledger.timesheet_of(follower)).encode()

    def _count_time(self, follower: Follower, terms: Terms, measured: Measured) -> None:
        """Do what Ledger.count_until does, with a shortcut for a follower that has been up throughout."""
        if measured.health == UP and follower.timesheet and follower.state == ACTIVE:
            timesheet = _decode(follower.timesheet)
            if (
                timesheet.health == UP
                and self._undivided_from <= timesheet.until < self._closed_at
                and (timesheet.passed or not measured.probed)
                and not timesheet.retired
                and not (terms.away and terms.away_between(timesheet.until, self._closed_at))
            ):
                span_ms, timesheet.until = self._closed_at - timesheet.until, self._closed_at
                timesheet.up_ms += span_ms
                timesheet.lasted_ms += span_ms
                follower.timesheet = timesheet.encode()
                return
        self._ledger.count_until(follower, self._context, self._closed_at, measured)

    def _watch(self, follower: Follower, measured: Measured, findings: dict[int, bytes] | None) -> None:
        """Make the notices that the turn causes, and keep the evidence of an outage."""
        ledger, is_down = self._ledger, measured.health == DOWN
        days = certificate_days(findings) if findings else []
        if is_down or days or follower.id in self._watched:
            nodes = len(findings) if findings else 0
            ledger.notices.turn_measured(self._context, follower, self._terms, measured, days, nodes)
        if is_down and findings and self._context.rules >= Rules.REQUESTS:
            ledger.trails[follower.id].keep_failure(ledger.timesheet_of(follower).since)

    def _count_turn(self, follower: Follower, outcome: int, delta: int) -> None:
        if outcome == HIT:
            if not follower.answered:
                self._ledger.followers.idle.pop(follower.ordinal, None)
            follower.answered += 1
            follower.earned += delta
            follower.misses_in_row = follower.excused_in_row = 0
        elif outcome == MISSED:
            follower.missed += 1
            follower.penalties -= delta
            follower.misses_in_row += 1
            self._warn_or_ban(follower)
        else:
            follower.excused += 1

    def _warn_or_ban(self, follower: Follower) -> None:
        """Ban a follower that has missed too many turns in a row. Warn at half of them, and at one before.

        A follower that left during its turn is banned too, or it could JOIN around the ban. A removed member
        is not."""
        ledger, context, policy = self._ledger, self._context, self._interval.policy
        misses, threshold = follower.misses_in_row, policy.ban_threshold
        if follower.state == ACTIVE or (follower.state == LEFT and follower.kind == OUTSIDE):
            if ledger.timesheet_of(follower).retired:
                return
            if misses >= threshold:
                admission.ban(ledger, context, follower, "misses", policy.ban_cooldown_s)
            elif misses in ((threshold + 1) // 2, threshold - 1):
                ledger.events.follower(follower.id, f"warning misses {misses} of {threshold}")
                ledger.notices.warned(context, follower, threshold)
