"""Stores each follower's time and points as the figures of pay periods. tally.py explains the cuts.

These functions only read the timesheets and the points.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from super_node.ledger.enrollment.followers import MEMBER, Follower
from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.uptime import Timesheet
from super_node.ledger.money.periods import Period
from super_node.ledger.money.tally import DETAILED_PERIODS, MAX_STEADY_PARTS, FiguresRow, Part, Tally
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def put_period(ledger: Ledger, context: Context, period: Period) -> None:
    """Store a new or changed period, here and in MongoDB."""
    period = msgspec.structs.replace(period, applied_index=context.index)
    ledger.periods.put(period)
    ledger.for_mongodb(period)


def keep_older_points(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Store the points from before the first period, which Tally.of has set aside."""
    if follower.kind == MEMBER or not (follower.balance or follower.claimed or follower.tally):
        return

    tally = Tally.of(follower, ledger.periods)
    first_period = ledger.periods.in_order[0]
    figures = tally.figures(first_period, ledger.terms.of(follower.id))
    figures.gained_before = tally.cut.gained
    tally.keep(first_period, figures)
    keep_tally(ledger, context, follower, tally, [first_period])


def cut(
    ledger: Ledger, context: Context, follower: Follower, timesheet: Timesheet, period: Period, at_ms: int
) -> None:
    """Add what a follower has gained since its latest cut to a period."""
    if follower.kind == MEMBER:  # nobody owns a member, so no period pays it
        return

    tally = Tally.of(follower, ledger.periods)
    figures = tally.cut_at(at_ms, period, follower, timesheet, ledger.terms.of(follower.id), context.rules)
    changed_periods = [period]

    if at_ms == period.until:
        tally.cut.gained = figures.gained()
        if context.rules >= Rules.DRAFT_PERIODS and period.number >= DETAILED_PERIODS:
            old_period = ledger.periods.in_order[period.number - DETAILED_PERIODS]
            if _join_unless_corrected(ledger, follower, tally, old_period):
                changed_periods.append(old_period)

    if figures.parts:
        keep_tally(ledger, context, follower, tally, changed_periods)


def _join_unless_corrected(ledger: Ledger, follower: Follower, tally: Tally, period: Period) -> bool:
    """Join the parts of an old period to save memory. Return whether its figures have changed."""
    for correction in ledger.corrections.of(follower.id):
        has_set_terms = correction.replaced is not None and correction.at < period.until
        if has_set_terms or correction.corrects(period):
            return False
    return tally.join_parts(period, ledger.terms.of(follower.id))


def begin_part(ledger: Ledger, context: Context, follower: Follower, period: Period, at_ms: int) -> None:
    """After a cut at this moment, keep the later time out of the parts so far."""
    tally = Tally.of(follower, ledger.periods)
    terms = ledger.terms.of(follower.id)
    figures = tally.figures(period, terms)
    figures.parts.append(Part(terms.owner, at_ms, group=terms.group))
    tally.keep(period, figures)
    keep_tally(ledger, context, follower, tally, [period])


def end_corrected_weight(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Keep the time with a correction's weight apart beyond MAX_STEADY_PARTS, so that it can be reverted."""
    period = ledger.periods.running(context.at_ms)
    corrected_at = [record.at for record in ledger.corrections.of(follower.id) if record.replaced]
    if period is None or not corrected_at:
        return

    parts = Tally.of(follower, ledger.periods).figures(period, ledger.terms.of(follower.id)).parts
    if len(parts) >= MAX_STEADY_PARTS and parts[-1].enrolled_ms and parts[-2].until in corrected_at:
        begin_part(ledger, context, follower, period, parts[-1].until)


def excuse_in_periods(ledger: Ledger, context: Context, follower: Follower, spans: Spans, sign: int) -> None:
    """Apply PeriodFigures.excuse to the parts of periods that are already cut."""
    tally = Tally.of(follower, ledger.periods)
    first_begin, _ = spans[0]
    if first_begin >= tally.cut.at:
        return

    terms = ledger.terms.of(follower.id)
    changed_periods = tally.excuse(spans, ledger.periods.overlapping(spans), terms, context.rules, sign)

    # MongoDB's row with the latest cut must have the corrected totals, if this entry has made that cut.
    periods_to_write = list(changed_periods)
    if context.rules >= Rules.BOOKS and tally.kept:
        latest_period = ledger.periods.in_order[max(tally.kept)]
        if latest_period not in periods_to_write:
            periods_to_write.append(latest_period)

    keep_tally(ledger, context, follower, tally, periods_to_write)
    mark_corrected(ledger, context, changed_periods)


def mark_corrected(ledger: Ledger, context: Context, periods: Sequence[Period]) -> None:
    """Record that the figures of these periods have changed, in each period that is closed."""
    for period in periods:
        if period.closed_at is not None and period.corrected_at != context.at_ms:
            put_period(ledger, context, msgspec.structs.replace(period, corrected_at=context.at_ms))


def keep_tally(
    ledger: Ledger, context: Context, follower: Follower, tally: Tally, changed_periods: Sequence[Period]
) -> None:
    """Store a follower's tally, and queue the figures of the changed periods for MongoDB."""
    for period in changed_periods:
        figures = tally.figures(period, ledger.terms.of(follower.id))
        ledger.for_mongodb(FiguresRow(follower.id, figures, tally.cut, context.index))
    follower.tally = tally.encode(ledger.periods)
