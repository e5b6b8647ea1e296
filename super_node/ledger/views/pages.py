"""Pages of the ledger as the HTTP port shows them: internal reads that answer JSON.

The worker makes the JSON, since it owns the ledger.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated

import msgspec

from super_node.commands import READ, RefusedError
from super_node.ledger.arguments import FollowerId, integer_named
from super_node.ledger.enrollment.followers import OUTSIDE, Follower, TurnOutcome
from super_node.ledger.enrollment.parameters import KnownFollower
from super_node.ledger.enrollment.tenure import readable
from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import counting, response_times
from super_node.ledger.measurement.daily import DAYS, DailyTotals, first_day, sum_of
from super_node.ledger.measurement.evidence_replies import node_findings
from super_node.ledger.measurement.interruptions import health_since, interruptions_of
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.next_turn import ms_until
from super_node.ledger.measurement.uptime import HEALTH_BY_NUMBER, percent
from super_node.ledger.measurement.why import Trail
from super_node.ledger.money.tally import period_times
from super_node.ledger.points.claims import Claim, OwnClaim, PayoutClaim, claim_state
from super_node.ledger.sites import site_of
from super_node.ledger.state import Context, Ledger
from super_node.ledger.views.follower_replies import (
    DayUptime,
    ExplainedTurn,
    FollowerDetails,
    PeriodUptime,
    RecentUptime,
    ResponseTiming,
)
from super_node.ledger.views.interval_replies import IntervalsPage, ListedInterval
from super_node.ledger.views.page_replies import (
    ClaimSummaries,
    ClaimSummary,
    FollowerSummaries,
    FollowerSummary,
)
from super_node.ledger.views.queries import ListCursor, RowCount, StateFilter, follower_status, scan_followers

_MAX_ROWS = 1000  # of intervals or claims on a page
_RECENT_DAYS = (1, 7, 30, DAYS)
_page = partial(handler, kind=READ, as_json=True, group="internal")

_parse_before = integer_named("before", low=0)
Before = Annotated[int, _parse_before]
PageSize = Annotated[int, integer_named("count", low=1, high=_MAX_ROWS)]


@_page("~FOLLOWERS cursor count [state]", help="FOLLOWER LIST with the state and balance of each")
def followers_page(
    ledger: Ledger, context: Context, cursor: ListCursor, count: RowCount, state: StateFilter | None = None
) -> FollowerSummaries:
    next_cursor, followers = scan_followers(ledger, cursor, count, state)
    return FollowerSummaries(
        cursor=str(next_cursor) if next_cursor else None,
        followers=[_follower_summary(ledger, context, follower) for follower in followers],
    )


def _follower_summary(ledger: Ledger, context: Context, follower: Follower) -> FollowerSummary:
    timesheet = ledger.timesheet_of(follower)
    totals = timesheet.totals
    return FollowerSummary(
        id=follower.id,
        state=follower.state,
        balance=follower.balance,
        misses_in_row=follower.misses_in_row,
        health=HEALTH_BY_NUMBER[timesheet.health],
        health_since=health_since(follower, timesheet),
        retired=timesheet.retired,
        up_s=totals.up_ms / 1000,
        down_s=totals.down_ms / 1000,
        maintenance_s=totals.maintenance_ms / 1000,
        unmeasured_s=totals.unmeasured_ms / 1000,
        uptime_percent=totals.uptime_percent(context.rules),
        unmeasured_percent=totals.unmeasured_percent(),
    )


@_page("~FOLLOWER name", help="FOLLOWER INFO and REWARD HISTORY, and when and why")
def follower_page(ledger: Ledger, context: Context, follower: KnownFollower) -> FollowerDetails:
    tenure = readable(ledger, context, follower.id)
    details = follower_status(FollowerDetails, ledger, context, follower, tenure)
    details.departed = follower.departed
    if details.next_turn is not None:
        details.next_turn_at = context.at_ms + ms_until(ledger, context, details.next_turn)
    if site := site_of(ledger, follower.id):
        details.name = site

    terms = ledger.terms.of(follower.id)
    owner = ledger.owners.get(terms.owner)
    details.owner_name = owner.name if owner and owner.name else terms.owner
    details.paid_for_time = follower.kind == OUTSIDE and ledger.plans.pays_for_time(context.at_ms)

    outage = ledger.timesheet_of(follower).outage
    if outage and details.outages and details.outages[0].until is None:
        trail = ledger.trails.get(follower.id)
        details.outages[0] = outage.with_latest_reason(trail).as_reply(trail)

    details.away_rules = ledger.terms.away_rules
    for window in terms.away:
        if 0 <= context.at_ms - window.until < DAY_MS and tenure.contains(window.until):
            details.was_away.append(window.as_reply())

    _add_uptime(details, ledger, context, follower, tenure)
    if follower.interruptions:
        details.interruptions = [span for span in interruptions_of(follower) if tenure.contains(*span)]
    if follower.daily:
        _add_daily_totals(details, ledger, context, follower, tenure)

    details.history = _explained_turns(ledger, context, follower, tenure)
    timings = response_times.last_day(counting.response_points(ledger, follower), context.at_ms)
    details.response_times = msgspec.convert(timings, list[ResponseTiming])
    return details


def _explained_turns(
    ledger: Ledger, context: Context, follower: Follower, tenure: Tenure
) -> list[ExplainedTurn]:
    """Return the latest turns that lie wholly in the tenure, newest first."""
    trail = ledger.trails.get(follower.id) or Trail()
    whys = trail.whys()

    turns = []
    for past in follower.latest_outcomes():
        turn = ExplainedTurn(
            interval=past.interval,
            outcome=past.outcome,
            delta=past.delta,
            balance=past.balance,
            closed_at=past.closed_at,
        )
        if why := whys.get(past.interval):
            findings = why.seen(context.rules, ledger.sites)
            turn.opened_at = why.opened_at
            turn.excuse = why.excuse
            turn.why = why.sentence(findings)
            turn.seen = node_findings(findings)
        elif interval := ledger.intervals.closed.get(past.interval):
            turn.opened_at = interval.opened_at
            if past.outcome == TurnOutcome.EXCUSED:
                turn.excuse = _excuse(ledger, follower, interval)

        if tenure.contains(turn.at, turn.closed_at):
            turns.append(turn)
    return turns


def _excuse(ledger: Ledger, follower: Follower, interval: ClosedInterval) -> str | None:
    """Return the excuse of an excused turn whose Why is not kept."""
    away = ledger.terms.away_between(follower.id, interval.opened_at, interval.due_at)
    return interval.excuse if away is None else away.excuse


def _add_uptime(
    details: FollowerDetails, ledger: Ledger, context: Context, follower: Follower, tenure: Tenure
) -> None:
    """Add the totals of all enrolled time, and the running period's uptime if that lies in the tenure."""
    timesheet = ledger.timesheet_of(follower)
    totals = timesheet.totals
    details.up_s = totals.up_ms / 1000
    details.down_s = totals.down_ms / 1000
    details.maintenance_s = totals.maintenance_ms / 1000
    details.unmeasured_s = totals.unmeasured_ms / 1000
    details.uptime_percent = totals.uptime_percent(context.rules)
    details.unmeasured_percent = totals.unmeasured_percent()

    period = ledger.periods.running(context.at_ms)
    if follower.kind == OUTSIDE and period and tenure.contains(period.begins_at, context.at_ms):
        times = period_times(follower, timesheet, period)
        details.period = PeriodUptime(
            name=period.name,
            uptime_percent=times.uptime_percent(context.rules),
            unmeasured_percent=times.unmeasured_percent(),
        )


def _add_daily_totals(
    details: FollowerDetails, ledger: Ledger, context: Context, follower: Follower, tenure: Tenure
) -> None:
    """Add the days that lie wholly in the tenure, and the uptime of the recent spans that are complete."""
    daily = DailyTotals.decode(follower.daily)
    by_day = daily.by_day(ledger.timesheet_of(follower), counting.response_points(ledger, follower))

    details.days = []
    for start in range(first_day(context.at_ms), context.at_ms + 1, DAY_MS):
        day = by_day.get(start)
        if day and tenure.contains(start, start + DAY_MS):
            uptime = percent(day.up_ms, day.down_ms, context.rules)
            details.days.append(DayUptime(day=start, uptime_percent=uptime, mean_ms=day.mean_ms))
        else:
            details.days.append(DayUptime(day=start))

    details.recent_uptime = []
    for length in _RECENT_DAYS:
        begin = first_day(context.at_ms, length)
        if daily.complete_from <= begin and tenure.contains(begin, context.at_ms):
            times = sum_of([day for start, day in by_day.items() if start >= begin])
            recent = RecentUptime(
                days=length,
                uptime_percent=times.uptime_percent(context.rules),
                unmeasured_percent=times.unmeasured_percent(),
            )
            details.recent_uptime.append(recent)


@_page(
    "~TENURE name",
    nested=False,
    help="The part of a follower's history that the user may read from MongoDB",
)
def tenure_page(ledger: Ledger, context: Context, name: FollowerId) -> Tenure:
    tenure = readable(ledger, context, name)
    if not tenure.spans:
        raise RefusedError("NOPERM this follower has never been this owner's")
    if tenure == ALWAYS:
        return tenure

    # A period's payout claims the points of all owners in one claim, which can come long after a transfer.
    own_periods = {
        period.name for period in ledger.periods.in_order if tenure.contains(period.begins_at, period.until)
    }
    other_payouts = []
    for record in ledger.payout_records.values():
        of_period = record.of_period
        if of_period is not None and of_period.period not in own_periods:
            other_payouts.append(record.name)
    return msgspec.structs.replace(tenure, other_payouts=tuple(other_payouts))


@_page("~INTERVALS before count", help="Closed intervals before this one, the newest first")
def intervals_page(ledger: Ledger, _context: Context, before: Before, count: PageSize) -> IntervalsPage:
    rows = closed_intervals(ledger, before, count)
    has_more = bool(rows) and rows[-1].interval - 1 in ledger.intervals.closed
    return IntervalsPage(before=rows[-1].interval if has_more else None, intervals=rows)


def closed_intervals(ledger: Ledger, before: int, count: int) -> list[ListedInterval]:
    """Return up to `count` closed intervals that precede this number, newest first."""
    intervals = ledger.intervals
    last_closed = intervals.last if intervals.open is None else intervals.last - 1

    rows = []
    for number in range(min(before - 1, last_closed), 0, -1)[:count]:
        closed = intervals.closed.get(number)
        if closed is None:
            break  # it is forgotten, and so are all earlier intervals
        row = ListedInterval(
            interval=number,
            opened_at=closed.opened_at,
            closed_at=closed.closed_at,
            leader=closed.leader,
            hit=closed.answered,
            missed=closed.missed,
            excused=closed.excused,
            excuse=closed.excuse,
        )
        rows.append(row)
    return rows


@_page("~CLAIMS before count", help="Accepted claims before the one of this number, the newest first")
def claims_page(ledger: Ledger, _context: Context, raw_before: bytes, count: PageSize) -> ClaimSummaries:
    """Accepted claims are numbered from 1 in their order, and are kept forever. Refused claims are not."""
    claims = ledger.claims.in_order
    end = min(max(_parse_before(raw_before) - 1, 0), len(claims))
    begin = max(end - count, 0)
    return ClaimSummaries(
        before=begin + 1 if begin else None,
        claims=[_claim_summary(ledger, claim) for claim in reversed(claims[begin:end])],
    )


def _claim_summary(ledger: Ledger, claim: Claim) -> ClaimSummary:
    row = ClaimSummary(
        id=claim.id, follower=claim.node, amount=claim.amount, at=claim.at, balance=claim.balance
    )
    if isinstance(claim, PayoutClaim):
        record = ledger.payout_records[claim.payout]
        row.paid_at = record.paid_at
        row.state = claim_state(claim.amount, record.paid_at, record.undone_at)
    elif isinstance(claim, OwnClaim):
        mark = ledger.own_claims.mark_of(claim)
        row.paid_at = mark.at if mark else None
        row.state = claim_state(claim.amount, row.paid_at, None)
    return row
