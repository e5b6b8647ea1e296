"""Pages of the ledger as the HTTP port shows them: internal reads that answer JSON.

The worker makes the JSON, since it owns the ledger.
"""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec

from super_node.commands import READ, RefusedError, Reply, Words, command
from super_node.ledger.arguments import follower_id, integer
from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.enrollment.tenure import ALWAYS, Tenure, readable
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import response_times
from super_node.ledger.measurement.daily import DAYS, DailyTotals, first_day, sum_of
from super_node.ledger.measurement.interruptions import health_since, interruptions_of
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.uptime import HEALTH_NAMES, percent
from super_node.ledger.measurement.why import Trail
from super_node.ledger.money.tally import period_times
from super_node.ledger.points.claims import Claim, OwnClaim, PayoutClaim, payment_state
from super_node.ledger.sites import site_of
from super_node.ledger.state import Context, Ledger
from super_node.ledger.views.queries import follower_info, list_followers, outages_within
from super_node.runtime.rules import Rules

_MOST = 1000  # of anything on a page
_RECENT_DAYS = (1, 7, 30, DAYS)
_page = partial(command, kind=READ, on=Ledger, group="internal")


@_page(
    "~FOLLOWERS cursor count [state]", words=(3, 4), help="FOLLOWER LIST with the state and balance of each"
)
def followers_page(ledger: Ledger, context: Context, words: Words) -> Reply:
    state = [b"STATE", words[3]] if len(words) > 3 else []
    listed: Any = list_followers(
        ledger, context, [b"FOLLOWER", b"LIST", words[1], b"COUNT", words[2], *state]
    )
    cursor, names = listed
    by_id = ledger.followers.by_id
    page = [
        {"id": each.id, "state": each.state, "balance": each.balance, "misses_in_row": each.misses_in_row}
        | _time(ledger, context, each)
        for each in map(by_id.__getitem__, names)
    ]
    return _json(cursor=None if cursor == b"0" else cursor.decode(), followers=page)


def _time(ledger: Ledger, context: Context, follower: Follower) -> dict[str, Any]:
    if context.rules < Rules.UPTIME:
        return {}
    timesheet = ledger.timesheet_of(follower)
    health = {
        "health": HEALTH_NAMES[timesheet.health],
        "health_since": health_since(follower, timesheet),
        "retired": timesheet.retired,
    }
    return health | timesheet.totals.shown(context.rules)


@_page("~FOLLOWER name", words=2, help="FOLLOWER INFO and REWARD HISTORY, and when and why")
def follower_page(ledger: Ledger, context: Context, words: Words) -> Reply:
    info: Any = follower_info(ledger, context, [b"FOLLOWER", b"INFO", words[1]])
    follower, closed = ledger.known(info.pop("node")), ledger.intervals.closed
    next_turn = info["next_turn"]
    info["next_turn_at"] = None if next_turn is None else context.at_ms + ledger.ms_until(next_turn, context)
    del info["outcomes"]
    history, trail = [], ledger.trails.get(follower.id) or Trail()
    whys, terms = trail.whys(), ledger.terms.of(follower.id)
    tenure = readable(ledger, context, follower.id)
    for each in follower.latest_outcomes():
        excuse = _excuse(ledger, follower, closed.get(each.interval)) if each.outcome == "excused" else None
        told: dict[str, Any] = {"excuse": excuse, "why": None, "seen": []}
        if why := whys.get(each.interval):
            seen = why.seen(context.rules, ledger.sites)
            told = {"excuse": why.excuse, "why": why.sentence(seen), "seen": seen}
        opened = why or closed.get(each.interval)
        if tenure.contains(opened.opened_at if opened else each.closed_at, each.closed_at):
            history.append(each._asdict() | told | {"opened_at": opened and opened.opened_at})
    if context.rules >= Rules.HEALTH_CHECKS:
        info["departed"], info["away_rules"] = follower.departed, ledger.terms.away_rules
        ended = (each for each in terms.away if 0 <= context.at_ms - each.until < DAY_MS)
        info["was_away"] = [each.shown() for each in ended if tenure.contains(each.until)]
    if context.rules >= Rules.UPTIME:
        info |= _time(ledger, context, follower)
        info["outages"] = outages_within(ledger, follower, tenure)
        info["removed"] = bool(info["removed"])
    if context.rules >= Rules.REQUESTS:
        owner = ledger.owners.get(terms.owner)
        info["owner_name"] = (owner and owner.name) or terms.owner
        info["paid_for_time"] = follower.kind == OUTSIDE and ledger.plans.pays_for_time(context.at_ms)
    if follower.kind == OUTSIDE and (period := ledger.periods.running(context.at_ms)):
        times = period_times(follower, ledger.timesheet_of(follower), period)
        info["period"] = {"name": period.name, **times.percentages(context.rules)}
    if site := site_of(ledger, follower.id):
        info["name"] = site
    if follower.interruptions:
        info["interruptions"] = [each for each in interruptions_of(follower) if tenure.contains(*each)]
    if follower.daily:
        info |= _daily_totals(ledger, context, follower, tenure)
    return _json(
        id=follower.id,
        **info,
        history=history,
        response_times=response_times.last_day(trail.points, context.at_ms),
    )


def _daily_totals(ledger: Ledger, context: Context, follower: Follower, tenure: Tenure) -> dict[str, Any]:
    """Return the days that lie wholly in the tenure, and the uptime of the recent spans that are complete."""
    daily = DailyTotals.decode(follower.daily)
    by_day = daily.by_day(ledger.timesheet_of(follower), ledger.response_points(follower))
    days = []
    for start in range(first_day(context.at_ms), context.at_ms + 1, DAY_MS):
        day = by_day.get(start) if tenure.contains(start, start + DAY_MS) else None
        uptime = percent(day.up_ms, day.down_ms, context.rules) if day else None
        days.append({"day": start, "uptime_percent": uptime, "mean_ms": day.mean_ms if day else None})
    recent = []
    for length in _RECENT_DAYS:
        begin = first_day(context.at_ms, length)
        if daily.complete_from <= begin and tenure.contains(begin, context.at_ms):
            times = sum_of([day for start, day in by_day.items() if start >= begin])
            recent.append({"days": length, **times.percentages(context.rules)})
    return {"days": days, "recent_uptime": recent}


@_page(
    "~TENURE name",
    words=2,
    nested=False,
    rules=Rules.OWN_POINTS,
    help="The part of a follower's history that the user may read from MongoDB",
)
def tenure_page(ledger: Ledger, context: Context, words: Words) -> Reply:
    tenure = readable(ledger, context, follower_id(words[1]))
    if not tenure.spans:
        raise RefusedError("NOPERM this follower has never been this owner's")
    if tenure == ALWAYS:
        return msgspec.json.encode(tenure)
    # A period's payout claims the points of all owners in one claim, which can come long after a transfer.
    own = {each.name for each in ledger.periods.in_order if tenure.contains(each.begins_at, each.until)}
    records = ledger.payout_records.values()
    others = tuple(each.name for each in records if each.of_period and each.of_period.period not in own)
    return msgspec.json.encode(msgspec.structs.replace(tenure, other_payouts=others))


def _excuse(ledger: Ledger, follower: Follower, interval: ClosedInterval | None) -> str | None:
    """Of an excused turn whose Why is not kept."""
    if interval is None:
        return None
    away = ledger.terms.away_between(follower.id, interval.opened_at, interval.due_at)
    return interval.excuse if away is None else away.excuse


@_page("~INTERVALS before count", words=3, help="Closed intervals before this one, the newest first")
def intervals_page(ledger: Ledger, _context: Context, words: Words) -> Reply:
    before, count = integer(words[1], "before", low=0), integer(words[2], "count", low=1, high=_MOST)
    page = closed_intervals(ledger, before, count)
    more = bool(page) and page[-1]["interval"] - 1 in ledger.intervals.closed
    return _json(before=page[-1]["interval"] if more else None, intervals=page)


def closed_intervals(ledger: Ledger, before: int, count: int) -> list[dict[str, Any]]:
    """What became of the turns in up to count closed intervals before that number, the newest first."""
    intervals = ledger.intervals
    first_not_closed = intervals.last + (intervals.open is None)
    found = []
    for number in range(min(before, first_not_closed) - 1, 0, -1)[:count]:
        each = intervals.closed.get(number)
        if each is None:
            break  # forgotten, as all before it
        found.append(
            {
                "interval": number,
                "opened_at": each.opened_at,
                "closed_at": each.closed_at,
                "leader": each.leader,
                "hit": each.answered,
                "missed": each.missed,
                "excused": each.excused,
                "excuse": each.excuse,
            }
        )
    return found


@_page(
    "~CLAIMS before count", words=3, help="Accepted claims before the one of this number, the newest first"
)
def claims_page(ledger: Ledger, context: Context, words: Words) -> Reply:
    """They are numbered from 1 in the order in which they came, and stay for ever; refused ones do not."""
    claims, count = ledger.claims.in_order, integer(words[2], "count", low=1, high=_MOST)
    newest = min(max(integer(words[1], "before", low=0) - 1, 0), len(claims))
    page = [
        {
            "id": each.id,
            "follower": each.node,
            "amount": each.amount,
            "at": each.at,
            "balance": each.balance,
            **(_payment(ledger, each) if context.rules >= Rules.PERIODS else {}),
        }
        for each in reversed(claims[max(newest - count, 0) : newest])
    ]
    left = newest - len(page)
    return _json(before=left + 1 if left > 0 else None, claims=page)


def _payment(ledger: Ledger, claim: Claim) -> dict[str, Any]:
    if isinstance(claim, PayoutClaim):
        record = ledger.payout_records[claim.payout]
        paid_at, undone_at = record.paid_at, record.undone_at
    elif isinstance(claim, OwnClaim):
        mark = ledger.own_claims.mark_of(claim)
        paid_at, undone_at = mark.at if mark else None, None
    else:
        return {"state": None, "paid_at": None}
    return {"state": payment_state(claim.amount, paid_at, undone_at), "paid_at": paid_at}


def _json(**fields: Any) -> bytes:
    return msgspec.json.encode(fields)
