"""The life of a pay period: the leader plans and closes it, and PERIOD LIST and PERIOD SHARES read it."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from itertools import pairwise
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from super_node.commands import OK, READ, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.arguments import integer
from super_node.ledger.enrollment.followers import MAX_FOLLOWERS, OUTSIDE, Follower
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.interruptions import interruptions_of
from super_node.ledger.money.payments import Share, Unsigned
from super_node.ledger.money.periods import ALL_KEPT, MAX_KEPT, MIN_KEPT, MOST_LISTED, Period
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.notification import notices
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

WARNED_PERIODS = 7  # before an unpaid period expires
# The work of one entry or page. A follower counts 1, and _HEAVY more if it is cut or read.
_WORK, _HEAVY, _OUTAGE = 10_000, 25, 5

_internal = partial(command, kind=WRITE, on=Ledger, group="internal", rules=Rules.PERIODS)
_read = partial(command, kind=READ, on=Ledger, group="rewards", rules=Rules.PERIODS, nested=False, slow=True)


class Planned(msgspec.Struct, frozen=True, gc=False):
    """One period in the JSON of ~PERIODS."""

    name: Annotated[str, Meta(pattern=r"^[0-9W.-]{1,32}\Z")]
    until: Annotated[int, Meta(ge=0, le=LAST_MS)]
    zone: Annotated[str, Meta(pattern=r"^[!-~]{1,64}\Z")]
    length_ms: Unsigned

    @classmethod
    def of(cls, period: Period) -> Planned:
        """Return how a period of the ledger was planned."""
        return cls(period.name, period.until, period.zone, period.length_ms)


@_internal("~PERIODS number periods_json", words=3, help="Plans the running period and those that follow it")
def plan(ledger: Ledger, context: Context, words: Words) -> Reply:
    """number: of the running period, which keeps its beginning, and its name unless the ledger is unused.
    The first period begins when the ledger began to count time."""
    number, planned = integer(words[1], "number", low=0), arguments.json(words[2], list[Planned], "periods")
    periods = ledger.periods
    ended, replaced = periods.in_order[:number], periods.in_order[number:]
    names = [each.name for each in ended] + [each.name for each in planned]
    ends = [context.at_ms, *(each.until for each in planned)]
    may_rename = context.rules >= Rules.FIRST_CALENDAR and ledger.is_unused
    if (
        number != periods.number_at(context.at_ms)
        or len(planned) < max(len(replaced), 1)
        or len(set(names)) < len(names)
        or any(first >= second for first, second in pairwise(ends))
        or (replaced and replaced[0].name != planned[0].name and not may_rename)
    ):
        raise RefusedError("ERR these periods do not continue those that have ended")
    ledger.policy_in_force()
    ledger.note_gap(context)
    begins_at = ended[-1].until if ended else ledger.timeline.began
    for at, each in enumerate(planned):
        known = replaced[at] if at < len(replaced) else None
        if known is None or (known.begins_at, Planned.of(known)) != (begins_at, each):
            new = Period(
                number=number + at,
                begins_at=begins_at,
                planned_at=known.planned_at if known else context.at_ms,
                applied_index=context.index,
                **msgspec.structs.asdict(each),
            )
            ledger.put_period(new, context)
        begins_at = each.until
    return OK


def due_closing(ledger: Ledger, at_ms: int) -> Period | None:
    """Return the period to close: it has ended, and every follower has had a turn since."""
    period, intervals = ledger.periods.closing(at_ms), ledger.intervals
    if period is None or ledger.policy is None or not intervals.closed or intervals.unfinished:
        return None
    oldest, newest = next(iter(intervals.closed)), next(reversed(intervals.closed))
    first = intervals.closed.get(newest - ledger.policy.turn_every + 1, intervals.closed[oldest])
    return period if first.closed_at >= period.until else None


@_internal("~FINISH number", words=2, help="Closes a period for the next followers that no turn has cut")
def finish(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The ledger keeps how far it got, so any leader may continue."""
    number, periods, followers = integer(words[1], "number", low=0), ledger.periods, ledger.followers.in_order
    period = periods.closing(context.at_ms)
    if period is None or period.number != number:
        raise RefusedError(f"ERR period {number} is not closing")
    work = 0
    while periods.swept < len(followers) and work < _WORK:
        work += 1 + _HEAVY * _finish_follower(ledger, context, followers[periods.swept], period)
        periods.swept += 1
    ledger.events.worked_on += work // _HEAVY
    if periods.swept == len(followers):
        periods.swept = 0
        ledger.put_period(period, context, closed_at=context.at_ms)
        ledger.events.cluster(f"closed period {period.name}")
        _expire(ledger, context)
    return OK


def _finish_follower(ledger: Ledger, context: Context, follower: Follower, period: Period) -> bool:
    """Cut a follower that has not changed since the period ended. Return whether that took work.

    A full register cannot give away the place of an idle follower whose row waits for MongoDB. Such a
    follower has never earned anything, so it is left alone."""
    followers = ledger.followers
    is_spare = len(followers.in_order) >= MAX_FOLLOWERS and follower.ordinal in followers.idle
    if follower.updated_at >= period.until or is_spare:
        return False
    if not ledger.timesheet_of(follower).retired:
        ledger.changed(follower, context)
    elif follower.updated_at >= period.begins_at:
        ledger.count_until(follower, context, period.until)  # its row stays, so later periods skip it
    return True


def _expire(ledger: Ledger, context: Context) -> None:
    """Drop the figures of the oldest periods beyond the bound. Each follower forgets them at its next cut."""
    most = min(max(ALL_KEPT // max(len(ledger.followers.in_order), 1), MIN_KEPT), MAX_KEPT)
    kept = [each for each in ledger.periods.in_order[: ledger.periods.closed] if not each.expired_at]
    payouts = payouts_by_period(ledger)
    for period in kept[:-most]:
        payout = payouts.get(period.name)
        if payout and (payout.complete_at is None or payout.undone is not None):
            continue
        ledger.put_period(period, context, expired_at=context.at_ms)
        if payout is None:
            ledger.audit(context, "period.expire", {"period": period.name, "kept": most}, None)
            ledger.notices.add(context, notices.EXPIRED, period.name, most)
            ledger.events.cluster(f"expired period {period.name}, which was never paid")
    if context.rules >= Rules.OLD_PERIODS:
        _warn_of_expiry(ledger, context, kept[-most:], most, payouts)


def _warn_of_expiry(
    ledger: Ledger, context: Context, kept: list[Period], most: int, payouts: Collection[str]
) -> None:
    """Name the oldest unpaid period if it expires soon. A cluster that only counts points gets no warning.

    payouts: the names of the periods that have a payout."""
    for left, period in enumerate(kept[:-1], most - len(kept) + 1):  # nobody could pay the newest yet
        has_plan = (change := ledger.plans.at(period.begins_at)) is not None and change.plan
        if left <= WARNED_PERIODS and period.name not in payouts and (has_plan or payouts):
            ledger.notices.add(context, notices.EXPIRING, period.name, left)
            return


def _begun_period(ledger: Ledger, context: Context, raw: bytes) -> Period:
    period = ledger.periods.named(raw.decode("latin-1"))
    if period is None or period.number > ledger.periods.number_at(context.at_ms):
        raise RefusedError(f"ERR no period '{arguments.shown(raw)}' has begun: see PERIOD LIST")
    return period


def readable_period(ledger: Ledger, context: Context, raw: bytes) -> Period:
    """Return the period with this name, if it has begun and its figures are kept. Raises RefusedError."""
    period = _begun_period(ledger, context, raw)
    if period.expired_at:
        raise RefusedError(f"ERR period {period.name} has expired: only MongoDB still has its figures")
    return period


@_read(
    "PERIOD LIST",
    words=2,
    reach=Reach.FLEET,
    help="Returns the last 1000 pay periods as JSON, newest first",
)
def list_periods(ledger: Ledger, context: Context, _words: Words) -> Reply:
    return _listed(ledger, context, ledger.periods.begun(context.at_ms))


@_read(
    "PERIOD BEFORE period",
    words=3,
    reach=Reach.FLEET,
    rules=Rules.OLD_PERIODS,
    granted_with="period|list",
    help="Continues PERIOD LIST with the 1000 periods before this one",
)
def list_earlier_periods(ledger: Ledger, context: Context, words: Words) -> Reply:
    period = _begun_period(ledger, context, words[2])
    return _listed(ledger, context, ledger.periods.in_order[: period.number])


def _listed(ledger: Ledger, context: Context, periods: list[Period]) -> bytes:
    payouts = payouts_by_period(ledger)
    listed = [
        {
            "period": each.name,
            "from": each.begins_at,
            "until": each.until,
            "zone": each.zone,
            "length_ms": each.length_ms,
            "state": each.state(context.at_ms),
            "corrected_at": each.corrected_at,
            "payout": payouts[each.name].name if each.name in payouts else None,
        }
        for each in reversed(periods[-MOST_LISTED:])
    ]
    return msgspec.json.encode({"periods": listed})


@_read(
    "PERIOD SHARES period cursor [OUTAGES] [FULL]",
    words=(4, 6),
    reach=Reach.FLEET,
    help="Returns the time and points of the next followers in a period as JSON, by owner",
)
def list_shares(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The cursor is a place in join order. The cluster's members are left out."""
    reader = PeriodReader(ledger, readable_period(ledger, context, words[2]))
    cursor, followers = integer(words[3], "cursor", low=0), ledger.followers.in_order
    given = arguments.options(words[4:], (), ("outages", "full"))
    with_outages, full = "outages" in given, "full" in given
    shares: list[Share] = []
    outages: list[dict[str, Any]] = []
    interruptions: dict[str, list[tuple[int, int]]] = {}
    work, own = 0, context.actor.owner
    while cursor < len(followers) and work + _OUTAGE * len(outages) < _WORK:
        follower, cursor, work = followers[cursor], cursor + 1, work + _HEAVY
        if follower.kind != OUTSIDE:
            continue
        found_shares = reader.shares(follower, reader.measured(follower), full=full)
        if own:  # a correction may name another owner
            found_shares = [replace(each, corrections="") for each in found_shares if each.owner == own]
        shares += found_shares
        work += _HEAVY * len(ledger.corrections.of(follower.id))
        if with_outages and any(each.down_ms for each in found_shares):
            figures = reader.figures(follower)
            found = ((owner, each) for owner, each in reader.outages(follower, figures) if own in ("", owner))
            outages += [{"follower": follower.id, "owner": owner, **each.shown()} for owner, each in found]
            if follower.interruptions and not own:
                interruptions[follower.id] = interruptions_of(follower)
    page: dict[str, Any] = {"cursor": cursor if cursor < len(followers) else None, "total": len(followers)}
    page["shares"] = [each.for_0_10() for each in shares]
    if corrected := [each for each in shares if each.corrections or each.corrected_points]:
        page["corrected"] = corrected
    if with_outages:
        page["outages"] = outages
    if interruptions:
        page["interruptions"] = interruptions
    return msgspec.json.encode(page)
