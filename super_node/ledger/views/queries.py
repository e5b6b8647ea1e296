"""What may be read: followers, balances, histories, intervals. Nothing here changes the ledger."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from typing import Annotated, Final

from super_node.commands import COMMANDS, MOST, READ, Arguments, Reach, RefusedError, wrong_use
from super_node.ledger.arguments import FollowerId, integer, integer_named
from super_node.ledger.enrollment.followers import ACTIVE, KEPT_OUTCOMES, Follower, FollowerState, PastOutcome
from super_node.ledger.enrollment.parameters import KnownFollower
from super_node.ledger.enrollment.tenure import readable, restricted_owner
from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.enrollment.terms import FormerOwner
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import away
from super_node.ledger.measurement.evidence_replies import node_findings
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.intervals import ClosedInterval, OpenInterval
from super_node.ledger.measurement.uptime import HEALTH_BY_NUMBER
from super_node.ledger.state import Context, Ledger
from super_node.ledger.views.follower_replies import (
    FollowerInfo,
    FollowerNames,
    FollowerStatus,
    FormerOwnerTotals,
    LastMiss,
)
from super_node.ledger.views.interval_replies import IntervalInfo

_follower = partial(handler, kind=READ, group="followers")
_reward = partial(handler, kind=READ, group="rewards")

_STATES: Final = {state.encode(): state for state in FollowerState}
_LIST_COUNT = 100
_MAX_LIST_COUNT = 10_000
_TOP_COUNT = 10
MAX_TOP_COUNT = 1000
_HISTORY_COUNT = 10
_INFO_OUTCOMES = 5
_INFO_OWNERS = 10
_NOBODY = FormerOwner("", 0, 0, 0, 0, 0, 0)
MAX_EXAMINED = 10_000  # followers looked at in one FOLLOWER LIST, however few of them match


@_follower(
    "FOLLOWER INFO name",
    reach=Reach.FOLLOWER,
    help="Returns a follower's state, balance, settings and recent turns",
)
def follower_info(ledger: Ledger, context: Context, follower: KnownFollower) -> FollowerInfo:
    tenure = readable(ledger, context, follower.id)
    info = follower_status(FollowerInfo, ledger, context, follower, tenure)
    info.outcomes = _outcomes(follower, _INFO_OUTCOMES, tenure)
    info.outages = info.outages[:_INFO_OUTCOMES]

    totals = ledger.timesheet_of(follower).totals
    info.up_s = round(totals.up_ms / 1000)
    info.down_s = round(totals.down_ms / 1000)
    info.maintenance_s = round(totals.maintenance_ms / 1000)
    info.unmeasured_s = round(totals.unmeasured_ms / 1000)
    info.uptime_percent = _percent_text(totals.uptime_percent(context.rules))
    info.unmeasured_percent = _percent_text(totals.unmeasured_percent())
    return info


def _percent_text(percent: float | None) -> str | None:
    return None if percent is None else f"{percent:.2f}"


def _outcomes(follower: Follower, count: int, tenure: Tenure) -> list[PastOutcome]:
    return [outcome for outcome in follower.latest_outcomes(count) if tenure.contains(outcome.closed_at)]


def follower_status[Status: FollowerStatus](
    reply_type: type[Status], ledger: Ledger, context: Context, follower: Follower, tenure: Tenure
) -> Status:
    """Return a reply with the values that are the same in FOLLOWER INFO and in ~FOLLOWER."""
    policy = ledger.policy_in_force()
    is_active = follower.state == ACTIVE
    status = reply_type(
        id=follower.id,
        kind=follower.kind,
        address=follower.address,
        state=follower.state,
        balance=follower.balance,
        earned=follower.earned,
        penalties=follower.penalties,
        claimed=follower.claimed,
        adjusted=follower.adjusted,
        misses_in_row=follower.misses_in_row,
        spam=follower.spam,
        banned_until=follower.banned_until,
        ban_reason=follower.ban_reason,
        pardon_reason=follower.pardon_reason,
        joined_at=follower.joined_at,
        updated_at=follower.updated_at,
        applied_index=follower.applied_index,
        misses_to_ban=max(0, policy.ban_threshold - follower.misses_in_row),
        turn=ledger.intervals.last if is_active and ledger.intervals.waits_for(follower) else None,
        next_turn=follower.next_turn if is_active else None,
        policy=policy,
        push=ledger.pushes.status(follower.id, context.at_ms, ledger.terms),
    )
    if tenure != ALWAYS:
        status.pardon_reason = None  # it has no time, so it can be from a former owner's time

    _add_terms(status, ledger, context)
    _add_explanations(status, ledger, context, follower, tenure)
    _add_health(status, ledger, follower, tenure)
    return status


def _add_terms(status: FollowerStatus, ledger: Ledger, context: Context) -> None:
    terms = ledger.terms.of(status.id)
    status.name = terms.name or status.id
    status.group = terms.group
    status.owner = terms.owner
    status.weight = terms.weight
    if terms.check is not None:
        status.check = terms.check.as_reply(context.rules)

    coming = ledger.terms.away_of(status.id, terms, context.at_ms, MOST)
    status.windows = [window.as_reply() for window in coming if window not in terms.away]
    status.away = [window.as_reply() for window in terms.away if window.until > context.at_ms]
    status.away_left_s = away.seconds_left(ledger, context, terms.away, context.at_ms)

    latest_owners = (_NOBODY, *terms.former_owners)[-_INFO_OWNERS - 1 :]
    for before, former in pairwise(latest_owners):
        if restricted_owner(context) in ("", former.owner):
            status.former_owners.append(_former_owner_totals(before, former))


def _former_owner_totals(before: FormerOwner, former: FormerOwner) -> FormerOwnerTotals:
    return FormerOwnerTotals(
        owner=former.owner,
        until=former.until,
        up_s=round((former.up_ms - before.up_ms) / 1000),
        down_s=round((former.down_ms - before.down_ms) / 1000),
        maintenance_s=round((former.maintenance_ms - before.maintenance_ms) / 1000),
        unmeasured_s=round((former.unmeasured_ms - before.unmeasured_ms) / 1000),
        points=former.points - before.points,
    )


def _add_explanations(
    status: FollowerStatus, ledger: Ledger, context: Context, follower: Follower, tenure: Tenure
) -> None:
    """Add the nodes' findings in the follower's latest turn and in its latest miss."""
    trail = ledger.trails.get(follower.id)
    if trail is None:
        return

    latest = trail.whys().get(follower.judged_interval)
    if latest is not None and tenure.contains(latest.opened_at):
        findings = latest.seen(context.rules, ledger.sites)
        status.why = latest.sentence(findings)
        status.seen = node_findings(findings)

    miss = trail.miss()
    if miss is not None and tenure.contains(miss.opened_at):
        why = miss.sentence(rules=context.rules, sites=ledger.sites)
        status.last_miss = LastMiss(interval=miss.interval, at=miss.opened_at, why=why)


def _add_health(status: FollowerStatus, ledger: Ledger, follower: Follower, tenure: Tenure) -> None:
    timesheet = ledger.timesheet_of(follower)
    status.health = HEALTH_BY_NUMBER[timesheet.health]
    status.health_since = health_since(follower, timesheet)
    status.retired = timesheet.retired
    status.removed = timesheet.removed
    status.counted_until = timesheet.until

    trail = ledger.trails.get(follower.id)
    for outage in (timesheet.outage, *reversed(timesheet.past_outages())):
        if outage is not None and tenure.overlaps(outage.begins_at, outage.until):
            status.outages.append(outage.as_reply(trail))


def _parse_list_cursor(raw: bytes) -> int:
    try:
        return integer(raw, "cursor", low=0)
    except RefusedError:
        raise RefusedError("ERR invalid cursor") from None


def _parse_count(raw: bytes) -> int:
    return integer(raw, "count", low=1)


def _parse_state(raw: bytes) -> FollowerState:
    if raw.lower() not in _STATES:
        raise _wrong_options(b"FOLLOWER LIST")
    return _STATES[raw.lower()]


ListCursor = Annotated[int, _parse_list_cursor]
RowCount = Annotated[int, _parse_count]
StateFilter = Annotated[FollowerState, _parse_state]
IntervalNumber = Annotated[int, integer_named("interval")]


def _many_wanted(words: Arguments) -> bool:
    """Whether FOLLOWER LIST has to look at 1,000 followers or more."""
    return any(word.upper() == b"STATE" or (len(word) > 3 and word.isdigit()) for word in words[3:])


@_follower(
    "FOLLOWER LIST [cursor [COUNT n] [STATE active|banned|left]]",
    arity=(2, 7),
    slow=_many_wanted,
    help="Lists the names of the followers, one page at a time",
)
def list_followers(
    ledger: Ledger, _context: Context, cursor: ListCursor = 0, *raw_options: bytes
) -> FollowerNames:
    count = _LIST_COUNT
    state = None
    for option, value in _option_pairs(b"FOLLOWER LIST", raw_options):
        if option == b"COUNT":
            count = _parse_count(value)
        elif option == b"STATE":
            state = _parse_state(value)
        else:
            raise _wrong_options(b"FOLLOWER LIST")

    next_cursor, followers = scan_followers(ledger, cursor, count, state)
    return FollowerNames(raw_cursor=b"%d" % next_cursor, names=[follower.id for follower in followers])


def scan_followers(
    ledger: Ledger, cursor: int, count: int, state: FollowerState | None
) -> tuple[int, list[Follower]]:
    """Return the next cursor, or 0 at the end, and a page of followers.

    The cursor is a place in join order, so no follower is skipped or repeated if others join meanwhile."""
    followers = ledger.followers.in_order
    count = min(count, _MAX_LIST_COUNT)
    end = min(len(followers), cursor + MAX_EXAMINED)

    page: list[Follower] = []
    while cursor < end and len(page) < count:
        follower = followers[cursor]
        if state is None or follower.state == state:
            page.append(follower)
        cursor += 1

    next_cursor = cursor if cursor < len(followers) else 0
    return next_cursor, page


def _option_pairs(command_name: bytes, raw_options: Sequence[bytes]) -> list[tuple[bytes, bytes]]:
    """Return NAME value pairs. Unlike in newer commands, a name may be repeated. Raises RefusedError."""
    if len(raw_options) % 2:
        raise _wrong_options(command_name)
    return [(name.upper(), value) for name, value in zip(raw_options[::2], raw_options[1::2], strict=True)]


def _wrong_options(command_name: bytes) -> RefusedError:
    return RefusedError(wrong_use(COMMANDS[command_name]))


@_reward("REWARD BALANCE name", reach=Reach.FOLLOWER, help="Returns a follower's balance")
def balance(_ledger: Ledger, _context: Context, follower: KnownFollower) -> int:
    return follower.balance


@_reward(
    "REWARD TOP [n]",
    slow=True,
    help="Returns the followers with the highest balances",
)
def top(ledger: Ledger, _context: Context, count: RowCount = _TOP_COUNT) -> list[str | int]:
    """Return names and balances alternately. Followers with equal balances are in join order."""
    reply: list[str | int] = []
    for follower in ledger.followers.richest(min(count, MAX_TOP_COUNT)):
        reply += (follower.id, follower.balance)
    return reply


@_reward(
    "REWARD HISTORY name [COUNT n]",
    arity=(3, 5),
    reach=Reach.FOLLOWER,
    help="Returns a follower's most recent turns, newest first",
)
def history(ledger: Ledger, context: Context, name: FollowerId, *raw_options: bytes) -> list[PastOutcome]:
    count = _HISTORY_COUNT
    for option, value in _option_pairs(b"REWARD HISTORY", raw_options):
        if option != b"COUNT":
            raise _wrong_options(b"REWARD HISTORY")
        count = _parse_count(value)

    return _outcomes(ledger.known(name), min(count, KEPT_OUTCOMES), readable(ledger, context, name))


@_reward("INTERVAL CURRENT", reach=Reach.NOTHING, help="Returns the open or the latest interval")
def current_interval(ledger: Ledger, _context: Context) -> IntervalInfo | None:
    """Return null before the first interval."""
    intervals = ledger.intervals
    if intervals.last == 0:
        return None
    return _describe(ledger, intervals.open or intervals.closed[intervals.last])


@_reward("INTERVAL SHOW interval", reach=Reach.NOTHING, help="Returns one of the last 1000 intervals")
def show_interval(ledger: Ledger, _context: Context, number: IntervalNumber) -> IntervalInfo:
    intervals = ledger.intervals
    if intervals.open is not None and intervals.open.number == number:
        return _describe(ledger, intervals.open)
    closed = intervals.closed.get(number)
    if closed is None:
        raise RefusedError(
            f"ERR no such interval {number}: the last 1000 are kept, the newest is {intervals.last}"
        )
    return _describe(ledger, closed)


def _describe(ledger: Ledger, interval: OpenInterval | ClosedInterval) -> IntervalInfo:
    info = IntervalInfo(
        interval=interval.number,
        opened_at=interval.opened_at,
        due_at=interval.due_at,
        leader=interval.leader,
        term=interval.term,
        expected=interval.expected if isinstance(interval, ClosedInterval) else ledger.intervals.expected,
        answered=interval.answered,
    )
    if isinstance(interval, ClosedInterval):
        info.closed_at = interval.closed_at
        info.missed = interval.missed
        info.excused = interval.excused
        info.excuse = interval.excuse
    return info
