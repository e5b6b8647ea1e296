"""Announced maintenance: FOLLOWER AWAY and BACK, and the budget of a month or a year."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from operator import attrgetter

import msgspec

from super_node.commands import OK, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.parameters import KnownFollower, Moment
from super_node.ledger.enrollment.term_changes import put_terms
from super_node.ledger.enrollment.terms import Away, AwayRules
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.uptime_replies import MaintenanceSpan
from super_node.ledger.state import Context, Ledger
from super_node.ledger.times import JUST_NOW_MS, YEAR_S, moment, month_begins
from super_node.runtime.rules import Rules

MAX_ANNOUNCED = 100  # in the budget's month or year, and after it
_MEAN_MONTH_MS = 2_629_746_000
_PERIOD_DATE = re.compile(r"(?P<year>\d{4})-(W(?P<week>\d\d)|(?P<month>0[1-9]|1[0-2])(-(?P<day>\d\d))?)")

_follower = partial(handler, kind=WRITE, reach=Reach.FOLLOWER, group="followers")


@handler(
    "~BUDGET rules_json",
    WRITE,
    group="internal",
    help="Sets AWAY's rules",
)
def set_budget(ledger: Ledger, _context: Context, rules_json: bytes) -> Reply:
    """Announced windows stay, even if they exceed a lower budget."""
    try:
        ledger.terms.away_rules = msgspec.json.decode(rules_json, type=AwayRules)
    except ValueError, RecursionError:
        raise RefusedError("ERR invalid rules of maintenance") from None
    return OK


@_follower(
    "FOLLOWER AWAY name from seconds reason",
    help="Announces a maintenance window, in which turns neither earn nor cost points",
)
def announce(
    ledger: Ledger, context: Context, raw_name: bytes, raw_begin: bytes, raw_seconds: bytes, raw_reason: bytes
) -> Reply:
    """The window excuses every turn that it touches, but an open turn only if that fails inside the window.
    A retry is OK again."""
    begins_at = moment(raw_begin, context)
    seconds = _parse_seconds(raw_seconds, context.rules)
    reason = arguments.line(raw_reason, "reason", arguments.MAX_REASON_BYTES)
    follower = ledger.known(arguments.follower_id(raw_name))

    window = Away(begins_at, begins_at + seconds * 1000, reason)
    terms = ledger.terms.of(follower.id)
    if window in terms.away:
        return OK

    counted_until = ledger.timesheet_of(follower).until
    if context.rules >= Rules.LATE_WINDOWS:
        if any(_is_shortened(earlier, window) for earlier in terms.away):
            return OK
        if begins_at < counted_until < window.until:  # time that is counted already stays as it is
            window = msgspec.structs.replace(window, begins_at=counted_until)

    rules = ledger.terms.away_rules
    if rules is None:
        raise RefusedError("ERR the ledger has no budget for maintenance yet: the leader is taking office")
    _refuse_forgotten_plus(raw_begin, context.rules)
    _require_notice(rules, begins_at - context.at_ms)
    if other := terms.away_between(window.begins_at, window.until):
        raise RefusedError(
            f"ERR {follower.id} is away from {other.begins_at} until {other.until} already: "
            f"FOLLOWER BACK {follower.id} {other.begins_at} ends that"
        )

    needed_from, _ = _period(ledger, context, rules, context.at_ms)
    if context.rules >= Rules.LATE_WINDOWS and not ledger.timesheet_of(follower).retired:
        needed_from = min(needed_from, counted_until)
    kept = [earlier for earlier in terms.away if earlier.until > needed_from]
    if len(kept) >= MAX_ANNOUNCED:
        raise RefusedError(f"ERR {follower.id} has announced {MAX_ANNOUNCED} times: no more are kept")
    _require_budget(ledger, context, rules, follower.id, window)

    put_terms(ledger, context, follower, away=tuple(sorted([*kept, window], key=attrgetter("begins_at"))))
    ledger.audit(context, AuditAction.MAINTENANCE, None, window.as_reply(), follower=follower.id)
    return OK


def _is_shortened(stored: Away, wanted: Away) -> bool:
    """Whether a window is the wanted one without its first moment, which was counted already."""
    has_same_end = (stored.until, stored.reason) == (wanted.until, wanted.reason)
    return has_same_end and 0 < stored.begins_at - wanted.begins_at <= JUST_NOW_MS


def _parse_seconds(raw: bytes, rules: int) -> int:
    if rules < Rules.TYPED_ARGUMENTS:
        return arguments.integer(raw, "seconds", 1, YEAR_S)
    return arguments.duration(raw, "seconds", 1, YEAR_S)


def _refuse_forgotten_plus(raw_begin: bytes, rules: int) -> None:
    if rules < Rules.FORGOTTEN_PLUS or not raw_begin.isdigit():
        return
    number = int(raw_begin)
    if number <= YEAR_S:
        raise RefusedError(f"ERR {number} is a Unix time in 1970: write +{number} for seconds from now")


def _require_notice(rules: AwayRules, ahead_ms: int) -> None:
    if not rules.away_notice_s * 1000 - JUST_NOW_MS <= ahead_ms <= YEAR_S * 1000:
        raise RefusedError(
            f"ERR a maintenance is announced from {rules.away_notice_s} seconds (rewards.away_notice_s) to a "
            f"year ahead; this one begins in {ahead_ms // 1000} seconds"
        )


def _require_budget(ledger: Ledger, context: Context, rules: AwayRules, name: str, window: Away) -> None:
    """Raise RefusedError unless a new window fits the budget of each month or year that it touches."""
    announced = ledger.terms.of(name).away
    min_cost_ms = _min_cost_ms(ledger, context)
    at_ms = window.begins_at
    while at_ms < max(window.until, window.begins_at + min_cost_ms):
        begin, end = _period(ledger, context, rules, at_ms)
        wanted_s = spent_s([window], min_cost_ms, begin, end)
        left_s = seconds_left(ledger, context, announced, begin)
        if wanted_s > left_s:
            raise RefusedError(
                f"ERR {name} has {left_s} of {rules.away_budget_s} seconds (rewards.away_budget_s) "
                f"left in that {rules.away_budget_per}, and wants {wanted_s}"
            )
        at_ms = end


@_follower(
    "FOLLOWER BACK name [from]",
    help="Ends the current maintenance window, or cancels a future window",
)
def come_back(
    ledger: Ledger, context: Context, follower: KnownFollower, at_ms: Moment | None = None
) -> Reply:
    if at_ms is None:
        at_ms = context.at_ms
    terms = ledger.terms.of(follower.id)
    ended = terms.away_between(at_ms, at_ms + 1)
    if ended is None or ended.until <= context.at_ms:
        raise RefusedError(f"ERR {follower.id} has no maintenance to end then: FOLLOWER INFO lists them")

    shortened = msgspec.structs.replace(ended, until=_earliest_end(ledger, context, follower.id, ended))
    has_begun = shortened.begins_at < shortened.until
    windows = []
    for window in terms.away:
        if window != ended:
            windows.append(window)
        elif has_begun:
            windows.append(shortened)
    put_terms(ledger, context, follower, away=tuple(windows))

    if shortened != ended:
        remainder = shortened.as_reply() if has_begun else None
        ledger.audit(context, AuditAction.MAINTENANCE, ended.as_reply(), remainder, follower=follower.id)
    return OK


def _earliest_end(ledger: Ledger, context: Context, name: str, window: Away) -> int:
    """Return when a window can end. An open turn that it excuses stays excused, so the budget pays for it."""
    interval = ledger.intervals.open
    if interval is None:
        return context.at_ms

    excusing = ledger.terms.in_force(name).away_in(interval)
    if excusing is None or excusing.begins_at != window.begins_at:
        return context.at_ms
    return max(context.at_ms, min(interval.due_at, window.until))


def seconds_left(ledger: Ledger, context: Context, announced: Sequence[Away], at_ms: int) -> int:
    """Return what is left of the budget of the month or year of at_ms."""
    rules = ledger.terms.away_rules
    if rules is None:
        return 0

    begin, end = _period(ledger, context, rules, at_ms)
    return max(0, rules.away_budget_s - spent_s(announced, _min_cost_ms(ledger, context), begin, end))


def _min_cost_ms(ledger: Ledger, context: Context) -> int:
    """Return what the shortest window costs. It excuses a whole turn, whose time is then unmeasured."""
    policy = ledger.policy_in_force()
    if context.rules < Rules.UPTIME:
        return policy.interval_ms
    return policy.interval_ms * policy.turn_every


def spent_s(announced: Sequence[Away | MaintenanceSpan], min_cost_ms: int, begin_ms: int, end_ms: int) -> int:
    """Return how much of the budget these windows take between two moments."""
    spent_ms = 0
    for window in announced:
        until = max(window.until, window.begins_at + min_cost_ms)
        spent_ms += max(0, min(until, end_ms) - max(window.begins_at, begin_ms))
    return -(-spent_ms // 1000)


def _period(ledger: Ledger, context: Context, rules: AwayRules, at_ms: int) -> tuple[int, int]:
    """Return when the budget's month or year of at_ms begins and ends."""

    def begin_of(months: int) -> int:
        midnight = month_begins(months)
        if context.rules < Rules.LOCAL_ALLOWANCE:
            return midnight
        return midnight - _utc_offset_ms(ledger, midnight)

    months = 1970 * 12 + at_ms // _MEAN_MONTH_MS + 1
    while begin_of(months) > at_ms:
        months -= 1
    length = 1 if rules.away_budget_per == "month" else 12
    months -= months % length
    return begin_of(months), begin_of(months + length)


def _utc_offset_ms(ledger: Ledger, day_ms: int) -> int:
    """Return how far the network's clocks are ahead of UTC when a day begins. day_ms: its start in UTC.

    The ledger has no time zone data. But a whole period begins at a local midnight, and its name has that
    date. Beyond the planned periods, the last offset continues."""
    periods = ledger.periods
    number = periods.number_at(day_ms + DAY_MS // 2)
    for period in periods.in_order[number : number + 3] or periods.in_order[-1:]:
        date = _PERIOD_DATE.match(period.name)
        if date and period.until - period.begins_at == period.length_ms:
            offset_ms = _first_day_ms(date) - period.begins_at
            if abs(offset_ms) < DAY_MS:  # with more, `_period` could return a month that has already ended
                return offset_ms
    return 0


def _first_day_ms(date: re.Match[str]) -> int:
    """Return when the first day of a month, an ISO week or a day begins in UTC."""
    january = 12 * int(date["year"])
    if date["week"] is None:
        return month_begins(january + int(date["month"]) - 1) + (int(date["day"] or 1) - 1) * DAY_MS

    fourth_day = month_begins(january) // DAY_MS + 3  # it is always in week 1
    first_monday = fourth_day - (fourth_day + 3) % 7  # 1 January 1970 was a Thursday
    return (first_monday + 7 * (int(date["week"]) - 1)) * DAY_MS
