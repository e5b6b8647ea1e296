"""Gives each turn its reward or penalty, and bans a follower that misses too many turns.

Points are integers. For each follower, balance = earned − penalties − claimed + adjusted.
Every node does this for every turn, so the module is compiled.
"""

from __future__ import annotations

from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.followers import (
    ACTIVE,
    HIT,
    LEFT,
    MISSED,
    OUTCOME_NAMES,
    OUTSIDE,
    BanReason,
    Follower,
)
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.state import Context, Ledger


class Scorer:
    """Scores the turns of one log entry."""

    def __init__(self, ledger: Ledger, context: Context, interval: OpenInterval, closed_at: int) -> None:
        self._ledger = ledger
        self._context = context
        self._policy = interval.policy
        self._number = interval.number
        self._closed_at = closed_at
        self._points = [-interval.policy.penalty, interval.policy.reward, 0]  # for MISSED, HIT and EXCUSED
        self._events = [self._event(outcome, points) for outcome, points in enumerate(self._points)]

        # Compiled code looks up another module's attributes slowly.
        self._at_ms = context.at_ms
        self._publish = ledger.events.follower
        self._balances = ledger.followers.balances

    def _event(self, outcome: int, points: int) -> str:
        """Return the message for subscribers, up to the new balance."""
        return f"{self._number} {OUTCOME_NAMES[outcome]} {points} "

    def score(self, follower: Follower, outcome: int, terms: Terms | None) -> int:
        """Add a turn's points to the follower, and return them. Without terms, the weight is 1."""
        points = self._points[outcome]
        event = self._events[outcome]
        if terms is not None and terms.weight != 1:
            points = terms.points(points)
            event = self._event(outcome, points)

        balance = follower.balance + points
        follower.balance = balance
        self._balances[follower.ordinal] = balance
        follower.remember(self._number, self._closed_at, outcome, points)
        follower.updated_at = self._at_ms
        self._publish(follower.id, event + str(balance))

        if outcome == HIT:
            if not follower.answered:
                self._ledger.followers.idle.pop(follower.ordinal, None)
            follower.answered += 1
            follower.earned += points
            follower.misses_in_row = 0
            follower.excused_in_row = 0
        elif outcome == MISSED:
            follower.missed += 1
            follower.penalties -= points
            follower.misses_in_row += 1
            self._warn_or_ban(follower)
        else:
            follower.excused += 1
        return points

    def _warn_or_ban(self, follower: Follower) -> None:
        """Ban a follower that has missed too many turns in a row. Warn at half of them, and at one before.

        A follower that left during its turn is banned too, or it could JOIN around the ban. A removed member
        is not."""
        ledger = self._ledger
        can_be_banned = follower.state == ACTIVE or (follower.state == LEFT and follower.kind == OUTSIDE)
        if not can_be_banned or ledger.timesheet_of(follower).retired:
            return

        misses = follower.misses_in_row
        threshold = self._policy.ban_threshold
        if misses >= threshold:
            admission.ban(ledger, self._context, follower, BanReason.MISSES, self._policy.ban_cooldown_s)
        elif misses in ((threshold + 1) // 2, threshold - 1):
            ledger.events.follower(follower.id, f"warning misses {misses} of {threshold}")
            ledger.notices.warned(self._context, follower, threshold)
