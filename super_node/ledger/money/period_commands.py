"""The life of a pay period: the leader plans and closes it, and PERIOD LIST and PERIOD SHARES read it."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from itertools import pairwise
from typing import Annotated

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from super_node.commands import OK, READ, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments, timekeeping
from super_node.ledger.arguments import Cursor, integer_named, json_named
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import MAX_FOLLOWERS, OUTSIDE, Follower
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.interruptions import interruptions_of
from super_node.ledger.measurement.uptime import describe_reason
from super_node.ledger.money import cuts
from super_node.ledger.money.payments import Share, Unsigned
from super_node.ledger.money.period_replies import (
    GapsReply,
    ListedPeriod,
    PeriodsPage,
    ShareOutage,
    SharesPage,
)
from super_node.ledger.money.periods import ALL_KEPT, MAX_KEPT, MAX_LISTED, MIN_KEPT, Period
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.notification.notice_kinds import ExpiredNotice, ExpiringNotice
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

WARNED_PERIODS = 7  # before an unpaid period expires
# The work of one entry or page. A follower counts 1, and _HEAVY more if it is cut or read.
_WORK = 10_000
_HEAVY = 25
_OUTAGE = 5  # for each listed outage

_internal = partial(handler, kind=WRITE, group="internal")
_read = partial(handler, kind=READ, group="rewards", nested=False, slow=True)


class PlannedPeriod(msgspec.Struct, frozen=True, gc=False):
    """One period in the JSON of ~PERIODS."""

    name: Annotated[str, Meta(pattern=r"^[0-9W.-]{1,32}\Z")]
    until: Annotated[int, Meta(ge=0, le=LAST_MS)]
    zone: Annotated[str, Meta(pattern=r"^[!-~]{1,64}\Z")]
    length_ms: Unsigned

    @classmethod
    def of(cls, period: Period) -> PlannedPeriod:
        """Return how a period of the ledger was planned."""
        return cls(period.name, period.until, period.zone, period.length_ms)


_PeriodNumber = Annotated[int, integer_named("number", low=0)]
_Calendar = Annotated[list[PlannedPeriod], json_named("periods", list[PlannedPeriod])]


@_internal("~PERIODS number periods_json", help="Plans the running period and those that follow it")
def plan(ledger: Ledger, context: Context, number: _PeriodNumber, calendar: _Calendar) -> Reply:
    """number: of the running period, which keeps its beginning, and its name unless the ledger is unused.
    The first period begins when the ledger began to count time."""
    if not _continues_periods(ledger, context, number, calendar):
        raise RefusedError("ERR these periods do not continue those that have ended")
    ledger.policy_in_force()
    counting.note_gap(ledger, context)

    ended = ledger.periods.in_order[:number]
    replaced = ledger.periods.in_order[number:]
    begins_at = ended[-1].until if ended else ledger.timeline.began
    for offset, planned in enumerate(calendar):
        before = replaced[offset] if offset < len(replaced) else None
        if before is None or before.begins_at != begins_at or PlannedPeriod.of(before) != planned:
            period = Period(
                number=number + offset,
                name=planned.name,
                begins_at=begins_at,
                until=planned.until,
                zone=planned.zone,
                length_ms=planned.length_ms,
                planned_at=before.planned_at if before else context.at_ms,
                applied_index=context.index,
            )
            cuts.put_period(ledger, context, period)
        begins_at = planned.until
    return OK


def _continues_periods(ledger: Ledger, context: Context, number: int, calendar: list[PlannedPeriod]) -> bool:
    """Whether a calendar may replace the periods from this number on."""
    if number != ledger.periods.number_at(context.at_ms):
        return False
    ended = ledger.periods.in_order[:number]
    replaced = ledger.periods.in_order[number:]
    if not calendar or len(calendar) < len(replaced):
        return False

    names = [period.name for period in ended] + [planned.name for planned in calendar]
    if len(set(names)) < len(names):
        return False
    ends = [context.at_ms] + [planned.until for planned in calendar]
    if any(earlier >= later for earlier, later in pairwise(ends)):
        return False

    if replaced and replaced[0].name != calendar[0].name:
        return context.rules >= Rules.FIRST_CALENDAR and ledger.is_unused
    return True


def due_closing(ledger: Ledger, at_ms: int) -> Period | None:
    """Return the period to close: it has ended, and every follower has had a turn since."""
    period = ledger.periods.closing(at_ms)
    intervals = ledger.intervals
    if period is None or ledger.policy is None or not intervals.closed or intervals.verdict is not None:
        return None

    oldest = next(iter(intervals.closed))
    newest = next(reversed(intervals.closed))
    first = intervals.closed.get(newest - ledger.policy.turn_every + 1, intervals.closed[oldest])
    return period if first.closed_at >= period.until else None


@_internal("~FINISH number", help="Closes a period for the next followers that no turn has cut")
def finish(ledger: Ledger, context: Context, number: _PeriodNumber) -> Reply:
    """The ledger keeps how far it got, so any leader may continue."""
    periods = ledger.periods
    period = periods.closing(context.at_ms)
    if period is None or period.number != number:
        raise RefusedError(f"ERR period {number} is not closing")

    followers = ledger.followers.in_order
    work = 0
    while periods.swept < len(followers) and work < _WORK:
        work += 1
        if _finish_follower(ledger, context, followers[periods.swept], period):
            work += _HEAVY
        periods.swept += 1
    ledger.events.worked_on += work // _HEAVY

    if periods.swept == len(followers):
        periods.swept = 0
        cuts.put_period(ledger, context, replace(period, closed_at=context.at_ms))
        ledger.events.cluster(f"closed period {period.name}")
        _expire(ledger, context)
    return OK


def _finish_follower(ledger: Ledger, context: Context, follower: Follower, period: Period) -> bool:
    """Cut a follower that has not changed since the period ended. Return whether that took work.

    A full register cannot give away the place of an idle follower whose row waits for MongoDB. Such a
    follower has never earned anything, so it is left alone."""
    if follower.updated_at >= period.until:
        return False
    followers = ledger.followers
    if len(followers.in_order) >= MAX_FOLLOWERS and follower.ordinal in followers.idle:
        return False

    if not ledger.timesheet_of(follower).retired:
        timekeeping.note_change(ledger, context, follower)
    elif follower.updated_at >= period.begins_at:
        # Its row does not change, so later periods skip it.
        timekeeping.count_until(ledger, context, follower, period.until)
    return True


def _expire(ledger: Ledger, context: Context) -> None:
    """Drop the figures of the oldest periods beyond the bound. Each follower forgets them at its next cut."""
    followers = max(len(ledger.followers.in_order), 1)
    limit = min(max(ALL_KEPT // followers, MIN_KEPT), MAX_KEPT)
    closed = ledger.periods.in_order[: ledger.periods.closed]
    kept = [period for period in closed if not period.expired_at]
    payouts = payouts_by_period(ledger)

    for period in kept[:-limit]:
        payout = payouts.get(period.name)
        if payout and (payout.complete_at is None or payout.undone is not None):
            continue
        cuts.put_period(ledger, context, replace(period, expired_at=context.at_ms))
        if payout is None:
            ledger.audit(context, AuditAction.PERIOD_EXPIRE, {"period": period.name, "kept": limit}, None)
            ledger.notices.announce(context, ExpiredNotice(period=period.name, periods_kept=limit))
            ledger.events.cluster(f"expired period {period.name}, which was never paid")

    if context.rules >= Rules.OLD_PERIODS:
        _warn_of_expiry(ledger, context, kept[-limit:], limit, payouts)


def _warn_of_expiry(
    ledger: Ledger, context: Context, kept: list[Period], limit: int, payouts: Collection[str]
) -> None:
    """Name the oldest unpaid period if it expires soon. A cluster that only counts points gets no warning.

    payouts: the names of the periods that have a payout."""
    payable = kept[:-1]  # nobody could pay the newest period yet
    for periods_left, period in enumerate(payable, start=limit - len(kept) + 1):
        if periods_left > WARNED_PERIODS or period.name in payouts:
            continue
        change = ledger.plans.at(period.begins_at)
        has_plan = change is not None and change.plan != ""
        if has_plan or payouts:
            ledger.notices.announce(context, ExpiringNotice(period=period.name, periods_left=periods_left))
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


_BegunPeriod = Annotated[Period, WithLedger(_begun_period)]
ReadablePeriod = Annotated[Period, WithLedger(readable_period)]


@_read(
    "PERIOD LIST",
    as_json=True,
    reach=Reach.FLEET,
    help="Returns the last 1000 pay periods as JSON, newest first",
)
def list_periods(ledger: Ledger, context: Context) -> PeriodsPage:
    return _periods_page(ledger, context, ledger.periods.begun(context.at_ms))


@_read(
    "PERIOD BEFORE period",
    as_json=True,
    reach=Reach.FLEET,
    granted_with="period|list",
    help="Continues PERIOD LIST with the 1000 periods before this one",
)
def list_earlier_periods(ledger: Ledger, context: Context, period: _BegunPeriod) -> PeriodsPage:
    return _periods_page(ledger, context, ledger.periods.in_order[: period.number])


@_read(
    "PERIOD GAPS",
    as_json=True,
    admin=True,
    granted_with="period|page",
    help="Returns the latest spans in which the cluster ran no interval as JSON, oldest first",
)
def list_gaps(ledger: Ledger, _context: Context) -> GapsReply:
    return GapsReply(gaps=list(ledger.timeline.gaps))


def _periods_page(ledger: Ledger, context: Context, periods: list[Period]) -> PeriodsPage:
    payouts = payouts_by_period(ledger)
    page = []
    for period in reversed(periods[-MAX_LISTED:]):
        payout = payouts.get(period.name)
        listed = ListedPeriod(
            name=period.name,
            begins_at=period.begins_at,
            until=period.until,
            zone=period.zone,
            length_ms=period.length_ms,
            state=period.state(context.at_ms),
            corrected_at=period.corrected_at,
            payout=payout.name if payout else None,
        )
        page.append(listed)
    return PeriodsPage(periods=page)


@_read(
    "PERIOD SHARES period cursor [OUTAGES] [FULL]",
    reach=Reach.FLEET,
    help="Returns the time and points of the next followers in a period as JSON, by owner",
)
def list_shares(
    ledger: Ledger,
    context: Context,
    period: ReadablePeriod,
    cursor: Cursor,
    *,
    outages: bool = False,
    full: bool = False,
) -> bytes:
    """The cursor is a place in join order. The cluster's members are left out."""
    reader = PeriodReader(ledger, period, context.rules)
    followers = ledger.followers.in_order
    only_owner = context.actor.owner

    listed_shares: list[Share] = []
    listed_outages: list[ShareOutage] = []
    interruptions: dict[str, list[tuple[int, int]]] = {}
    work = 0
    while cursor < len(followers) and work + _OUTAGE * len(listed_outages) < _WORK:
        follower = followers[cursor]
        cursor += 1
        work += _HEAVY
        if follower.kind != OUTSIDE:
            continue

        shares = reader.shares(follower, reader.measured(follower), full=full)
        if only_owner:  # a correction may name another owner
            shares = [replace(share, corrections="") for share in shares if share.owner == only_owner]
        listed_shares += shares
        work += _HEAVY * len(ledger.corrections.of(follower.id))

        if outages and any(share.down_ms for share in shares):
            listed_outages += _share_outages(reader, follower, only_owner)
            if follower.interruptions and not only_owner:
                interruptions[follower.id] = interruptions_of(follower)

    page = SharesPage(
        cursor=cursor if cursor < len(followers) else None,
        total=len(followers),
        shares=[share.with_corrections_applied() for share in listed_shares],
        corrected=[share for share in listed_shares if share.corrections or share.corrected_points],
        outages=listed_outages if outages else (),
        interruptions=interruptions,
    )
    return msgspec.json.encode(page)  # not as_json: FULL selects a share's fields, and the rules do not


def _share_outages(reader: PeriodReader, follower: Follower, only_owner: str) -> list[ShareOutage]:
    """Return a follower's outages in the period. only_owner: "" for those of all its owners."""
    outages = []
    for owner, outage in reader.outages(follower, reader.figures(follower)):
        if only_owner and owner != only_owner:
            continue
        assert outage.until is not None  # the reader clips a running outage
        code, reason = describe_reason(outage.reason)
        listed = ShareOutage(
            follower=follower.id,
            owner=owner,
            begins_at=outage.begins_at,
            until=outage.until,
            code=code,
            reason=reason,
        )
        outages.append(listed)
    return outages
