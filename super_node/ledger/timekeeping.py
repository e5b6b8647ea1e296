"""Brings a follower up to the present, across the ends of days and pay periods.

Nothing visits all followers at midnight. Instead, a follower's first change after a boundary completes the
days and periods before it: measurement/counting.py counts the time up to the boundary, and money/cuts.py then
stores the time and the points as the period's figures.

`measured` is the result of the turn that is being scored. Without it, the follower's health continues.
"""

from __future__ import annotations

from itertools import pairwise

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.field_types import DAY_MS, day_of
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.uptime import Measured
from super_node.ledger.money import cuts
from super_node.ledger.money.tally import counted_until
from super_node.ledger.outbox import DayRow
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_DAYS_AT_ONCE = 31  # rows of one follower after a long gap; earlier time counts for the first of them


def note_change(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Queue a follower's changed row for MongoDB. Before points or turns change, call pass_boundaries."""
    pass_boundaries(ledger, context, follower)
    follower.updated_at = context.at_ms
    ledger.outbox.touch(context.index, (follower,))
    ledger.followers.balances[follower.ordinal] = follower.balance


def pass_boundaries(
    ledger: Ledger, context: Context, follower: Follower, measured: Measured | None = None
) -> None:
    """Store what a follower had at the end of each day and period since its latest change."""
    today = day_of(context.at_ms)
    period_boundary = ledger.periods.last_boundary(context.at_ms)
    if follower.updated_at >= today and follower.updated_at >= period_boundary:
        return

    if follower.updated_at < ledger.periods.points_from:
        cuts.keep_older_points(ledger, context, follower)

    if follower.updated_at < today:
        if context.rules >= Rules.UPTIME:
            _end_days(ledger, context, follower, today, measured)
        else:
            _end_day_before_rules_9(ledger, context, follower)

    if context.rules >= Rules.SHORTEST_PERIOD:
        has_a_period_ended = bool(ledger.periods.ending(0, context.at_ms))
    else:  # wrong if the first period was planned in its last millisecond
        has_a_period_ended = period_boundary != ledger.periods.points_from
    if has_a_period_ended and follower.updated_at < period_boundary:
        counting.note_gap(ledger, context)
        count_until(ledger, context, follower, period_boundary, measured)

    follower.updated_at = context.at_ms


def _end_days(
    ledger: Ledger, context: Context, follower: Follower, today: int, measured: Measured | None
) -> None:
    counting.note_gap(ledger, context)
    timesheet = ledger.timesheet_of(follower)
    changed_day = day_of(follower.updated_at)

    days = [changed_day]
    if not timesheet.retired:
        first = max(changed_day + DAY_MS, day_of(timesheet.until), today - MAX_DAYS_AT_ONCE * DAY_MS)
        days += range(first, today, DAY_MS)
    days.append(today)

    for day, next_day in pairwise(days):
        count_until(ledger, context, follower, day + DAY_MS, measured)
        ledger.for_mongodb(DayRow.of(follower, context.index, day))
        if follower.daily:
            daily = DailyTotals.decode(follower.daily)
            daily.close_day(
                ledger.timesheet_of(follower), counting.response_points(ledger, follower), next_day
            )
            follower.daily = daily.encode()


def _end_day_before_rules_9(ledger: Ledger, context: Context, follower: Follower) -> None:
    if ledger.outbox.lacks(follower):
        ledger.for_mongodb(DayRow.of(follower, context.index))


def count_until_now(
    ledger: Ledger, context: Context, follower: Follower, measured: Measured | None = None
) -> None:
    """Count the follower's time up to now, as before a change of its state."""
    if context.rules >= Rules.UPTIME:
        counting.note_gap(ledger, context)
        pass_boundaries(ledger, context, follower, measured)
        count_until(ledger, context, follower, context.at_ms, measured)


def count_until(
    ledger: Ledger, context: Context, follower: Follower, until: int, measured: Measured | None = None
) -> None:
    """Count the follower's time up to `until`, and cut at the end of each period in that time."""
    timesheet = ledger.timesheet_of(follower)
    if timesheet.until < ledger.periods.last_boundary(until):
        for period in ledger.periods.ending(counted_until(follower, timesheet), until):
            counting.count_span(ledger, context, follower, timesheet, period.until, measured)
            cuts.cut(ledger, context, follower, timesheet, period, period.until)

    counting.count_span(ledger, context, follower, timesheet, until, measured)
    follower.timesheet = timesheet.encode()


def count_before_new_terms(ledger: Ledger, context: Context, follower: Follower) -> None:
    """New terms count from the follower's last turn. Count its time up to now if they would thereby cover a
    stop of the cluster, an absence without turns, or an adjustment of its points."""
    counting.note_gap(ledger, context)
    timesheet = ledger.timesheet_of(follower)
    if timesheet.retired or timesheet.until >= context.at_ms:
        return

    gaps = ledger.timeline.gaps
    adjustments = ledger.adjustments_by_follower.get(follower.id, [])
    has_stopped = bool(gaps) and gaps[-1][1] > timesheet.until
    was_adjusted = bool(adjustments) and adjustments[-1].at >= timesheet.until
    if has_stopped or was_adjusted or counting.absence_of(ledger, follower):
        count_until_now(ledger, context, follower)
        note_change(ledger, context, follower)


def cut_running(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Cut at the follower's latest counted moment, so that its terms so far apply up to there."""
    timesheet = ledger.timesheet_of(follower)
    if ledger.periods.ending(counted_until(follower, timesheet), context.at_ms):
        note_change(ledger, context, follower)
        timesheet = ledger.timesheet_of(follower)

    period = ledger.periods.running(context.at_ms)
    if period is not None:
        cuts.cut(ledger, context, follower, timesheet, period, counted_until(follower, timesheet))
