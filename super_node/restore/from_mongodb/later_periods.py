"""Recovers the pay periods, and each follower's figures in them."""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from itertools import pairwise
from operator import attrgetter

from msgspec.structs import replace

from super_node.ledger import timekeeping
from super_node.ledger.enrollment.followers import MEMBER, Follower
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.uptime import UNKNOWN, Measured, Timesheet
from super_node.ledger.money import cuts
from super_node.ledger.money.tally import Cut, FiguresRow, Tally
from super_node.ledger.state import Context, Ledger
from super_node.restore.from_mongodb.later import LaterRows


def take_figures(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Take over each follower's figures. Then count the time that a follower's row lacks."""
    periods = ledger.periods
    period_by_name = {period.name: period for period in periods.in_order}

    rows_by_follower: dict[str, list[FiguresRow]] = {}
    for row in later.figures:
        if row.figures.period in period_by_name:
            rows_by_follower.setdefault(row.node, []).append(row)
    excuses = later.excuses_by_follower()

    for follower in ledger.followers.in_order:
        if not follower.timesheet and follower.id not in rows_by_follower:
            continue
        if periods.in_order and follower.kind != MEMBER:
            tally = Tally.of(follower, periods)
            index_by_period = {}
            for row in sorted(rows_by_follower.get(follower.id, ()), key=_cut_order):
                tally.cut = row.cut
                tally.keep(period_by_name[row.figures.period], row.figures)
                index_by_period[row.figures.period] = row.applied_index
            for excuse in excuses.get(follower.id, ()):
                _excuse_older_figures(ledger, context, tally, excuse, index_by_period)
            _align(ledger, context, follower, tally)
        _count_missing_time(ledger, context, follower)


def take_calendar(ledger: Ledger, later: LaterRows) -> None:
    """Take over the periods."""
    periods = ledger.periods
    for period in sorted(later.periods, key=attrgetter("number")):
        if period.number <= len(periods.in_order):
            periods.put(period)
            periods.swept = 0

    for before, period in pairwise(periods.in_order):
        if period.begins_at != before.until:  # the rest is of an older plan, and the leader plans it again
            del periods.in_order[period.number :]
            break
    periods.rebuild_derived()


def _cut_order(row: FiguresRow) -> tuple[int, ...]:
    return row.applied_index, row.cut.at, row.cut.maintenance_ms


def _excuse_older_figures(
    ledger: Ledger, context: Context, tally: Tally, excuse: ExcuseRow, index_by_period: Mapping[str, int]
) -> None:
    """Apply an excuse to the figures that lack it. index_by_period: of the figures in the database."""
    periods = ledger.periods.overlapping(excuse.changed)
    older = [period for period in periods if index_by_period.get(period.name, 0) < excuse.applied_index]

    cut_before = copy(tally.cut)
    changed = tally.excuse(excuse.changed, older, ledger.terms.of(excuse.node), context.rules, excuse.sign)
    if max(index_by_period.values(), default=0) >= excuse.applied_index:
        tally.cut = cut_before  # the database's cut has the excuse already

    for period in periods:
        is_changed = period in changed or index_by_period.get(period.name) == excuse.applied_index
        if is_changed and period.closed_at is not None and period.applied_index < excuse.applied_index:
            cuts.put_period(ledger, context, replace(period, corrected_at=excuse.at))


def _align(ledger: Ledger, context: Context, follower: Follower, tally: Tally) -> None:
    """Make a follower's row and its latest cut agree, so that no time counts for two periods."""
    timesheet = ledger.timesheet_of(follower)
    if not timesheet.retired:
        if tally.cut.at > timesheet.until:
            _advance_row_to_cut(context, follower, timesheet, tally.cut)
        elif ledger.periods.number_at(timesheet.until) > 0:
            _replace_dropped_cut(ledger, follower, timesheet, tally)
    follower.tally = tally.encode(ledger.periods) if tally != Tally() else b""


def _advance_row_to_cut(context: Context, follower: Follower, timesheet: Timesheet, cut: Cut) -> None:
    """The follower's row is older than the cut, so it takes the cut's totals."""
    timesheet.extend(cut.at, UNKNOWN)
    timesheet.up_ms = cut.up_ms
    timesheet.down_ms = cut.down_ms
    timesheet.maintenance_ms = cut.maintenance_ms
    timesheet.unmeasured_ms = cut.unmeasured_ms
    follower.timesheet = timesheet.encode()
    follower.applied_index = context.index

    if follower.updated_at < cut.at:
        gained = cut.points - follower.balance - follower.claimed
        follower.earned += max(0, gained)
        follower.penalties += max(0, -gained)
        follower.balance += gained
        follower.updated_at = cut.at - 1


def _replace_dropped_cut(ledger: Ledger, follower: Follower, timesheet: Timesheet, tally: Tally) -> None:
    """If a full outbox has dropped a cut, the time since the running period began is unmeasured."""
    period_begin = ledger.periods.last_boundary(timesheet.until)
    running_ms = timesheet.until - period_begin
    uncut_ms = sum(timesheet.times) - sum(tally.cut.times)
    if uncut_ms <= running_ms:
        return

    points = follower.balance + follower.claimed
    tally.cut = Cut(
        at=period_begin,
        up_ms=timesheet.up_ms,
        down_ms=timesheet.down_ms,
        maintenance_ms=timesheet.maintenance_ms,
        unmeasured_ms=timesheet.unmeasured_ms - running_ms,
        points=points,
        gained=tally.cut.gained + max(0, points - tally.cut.points),
    )


def _count_missing_time(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Count as unmeasured what the timesheet lacks of the scored turns and the ended periods."""
    periods = ledger.periods
    until = follower.judged_at
    if periods.closed:
        until = max(until, periods.ends[periods.closed - 1])
    if periods.number_at(follower.updated_at) > 0:
        until = max(until, periods.last_boundary(follower.updated_at))

    if until > ledger.timesheet_of(follower).until:
        timekeeping.count_until(ledger, context, follower, until, Measured(UNKNOWN))
