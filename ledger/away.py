"""Announced maintenance: FOLLOWER AWAY and BACK, and the budget of a month or a year."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial

import msgspec

from commands import OK, WRITE, Reach, RefusedError, Reply, Words, command
from ledger import arguments
from ledger.outbox import DAY_MS
from ledger.state import Context, Ledger
from ledger.terms import Away, AwayRules
from runtime.rules import Rules

MOST_ANNOUNCED = 100  # in the budget's month or year, and after it
_YEAR_S = 366 * 86_400
_JUST_NOW_MS = 2000  # a time in whole seconds is over when it arrives
_MEAN_MONTH_MS = 2_629_746_000
_FIRST_MS = 10**11  # a lower number is in seconds
_DATE = re.compile(
    rb"(\d{4})-(0[1-9]|1[0-2])-([0-3]\d)[T ]([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(?:\.\d+)?)?"
    rb"(?:Z|([+-])([01]\d):?([0-5]\d))",
    re.IGNORECASE,
)

_follower = partial(
    command, kind=WRITE, on=Ledger, reach=Reach.FOLLOWER, group="followers", rules=Rules.HEALTH_CHECKS
)


@command(
    "~BUDGET rules_json",
    WRITE,
    on=Ledger,
    words=2,
    rules=Rules.HEALTH_CHECKS,
    group="internal",
    help="Sets AWAY's rules",
)
def set_budget(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """What is announced stays, also beyond a lower budget."""
    try:
        ledger.terms.away_rules = msgspec.json.decode(words[1], type=AwayRules)
    except (ValueError, RecursionError):
        raise RefusedError("ERR invalid rules of maintenance") from None
    return OK


@_follower(
    "FOLLOWER AWAY name from seconds reason",
    words=6,
    help="Announces a maintenance window, in which turns neither earn nor cost points",
)
def announce(ledger: Ledger, context: Context, words: Words) -> Reply:
    """It excuses every turn that it touches, but for one that is open already. A retry is OK again."""
    begins_at, seconds = _time(words[3], context.at_ms), arguments.integer(words[4], "seconds", 1, _YEAR_S)
    reason = arguments.line(words[5], "reason", arguments.MAX_REASON_BYTES)
    follower, rules = ledger.known(arguments.follower_id(words[2])), ledger.terms.away_rules
    new, terms = Away(begins_at, begins_at + seconds * 1000, reason), ledger.terms.of(follower.id)
    if new in terms.away:
        return OK
    if rules is None:
        raise RefusedError("ERR the ledger has no budget for maintenance yet: the leader is taking office")
    ahead_ms = begins_at - context.at_ms
    if not rules.away_notice_s * 1000 - _JUST_NOW_MS <= ahead_ms <= _YEAR_S * 1000:
        raise RefusedError(
            f"ERR a maintenance is announced from {rules.away_notice_s} seconds (rewards.away_notice_s) to a "
            f"year ahead; this one begins in {ahead_ms // 1000} seconds"
        )
    if other := terms.away_between(new.begins_at, new.until):
        raise RefusedError(
            f"ERR {follower.id} is away from {other.begins_at} until {other.until} already: "
            f"FOLLOWER BACK {follower.id} {other.begins_at} ends that"
        )
    kept = [each for each in terms.away if each.until > _period(rules, context.at_ms)[0]]
    if len(kept) >= MOST_ANNOUNCED:
        raise RefusedError(f"ERR {follower.id} has announced {MOST_ANNOUNCED} times: no more are kept")
    at_ms, least_ms = begins_at, _least_ms(ledger, context)
    while at_ms < max(new.until, begins_at + least_ms):
        begin, at_ms = _period(rules, at_ms)
        wanted_s = _spent_s([new], least_ms, begin, at_ms)
        left_s = seconds_left(ledger, context, terms.away, begin)
        if wanted_s > left_s:
            raise RefusedError(
                f"ERR {follower.id} has {left_s} of {rules.away_budget_s} seconds (rewards.away_budget_s) "
                f"left in that {rules.away_budget_per}, and wants {wanted_s}"
            )
    ledger.set_terms(follower, context, away=tuple(sorted([*kept, new], key=lambda each: each.begins_at)))
    return OK


@_follower(
    "FOLLOWER BACK name [from]",
    words=(3, 4),
    help="Ends the current maintenance window, or cancels a future window",
)
def come_back(ledger: Ledger, context: Context, words: Words) -> Reply:
    follower, now_ms = ledger.known(arguments.follower_id(words[2])), context.at_ms
    terms, at_ms = ledger.terms.of(follower.id), _time(words[3], now_ms) if len(words) > 3 else now_ms
    ended = terms.away_between(at_ms, at_ms + 1)
    if ended is None or ended.until <= now_ms:
        raise RefusedError(f"ERR {follower.id} has no maintenance to end then: FOLLOWER INFO lists them")
    interval = ledger.intervals.open
    excusing = interval and ledger.terms.in_force(follower.id).away_in(interval)
    if interval and excusing and excusing.begins_at == ended.begins_at:
        now_ms = max(now_ms, min(interval.due_at, ended.until))  # that turn stays excused, so it is paid for
    kept = [each for each in terms.away if each != ended or each.begins_at < now_ms]
    cut = msgspec.structs.replace(ended, until=now_ms)
    ledger.set_terms(follower, context, away=tuple(cut if each == ended else each for each in kept))
    return OK


def seconds_left(ledger: Ledger, context: Context, announced: Sequence[Away], at_ms: int) -> int:
    """Of the budget of the month or year of at_ms."""
    rules = ledger.terms.away_rules
    if rules is None:
        return 0
    return max(
        0, rules.away_budget_s - _spent_s(announced, _least_ms(ledger, context), *_period(rules, at_ms))
    )


def _least_ms(ledger: Ledger, context: Context) -> int:
    """Return what the shortest window costs. It excuses a whole turn, whose time is then unmeasured."""
    policy = ledger.policy_in_force()
    return policy.interval_ms * (policy.turn_every if context.rules >= Rules.UPTIME else 1)


def _spent_s(announced: Sequence[Away], least_ms: int, begin_ms: int, end_ms: int) -> int:
    spent_ms = 0
    for each in announced:
        until = max(each.until, each.begins_at + least_ms)
        spent_ms += max(0, min(until, end_ms) - max(each.begins_at, begin_ms))
    return -(-spent_ms // 1000)


def _time(raw: bytes, now_ms: int) -> int:
    """ms since the epoch. Raises RefusedError."""
    if raw.lower() == b"now":
        return now_ms
    if raw.removeprefix(b"+").isdigit() and len(raw) < 16:
        number = int(raw)
        return (
            now_ms + number * 1000 if raw.startswith(b"+") else number * (1000 if number < _FIRST_MS else 1)
        )
    if parts := _DATE.fullmatch(raw):
        year, month, day, hour, minute, second = (int(each or 0) for each in parts.groups()[:6])
        months = year * 12 + month - 1
        midnight = _month_begins(months) + (day - 1) * DAY_MS
        ahead = (int(parts[8] or 0) * 60 + int(parts[9] or 0)) * (-1 if parts[7] == b"-" else 1)
        if day and midnight < _month_begins(months + 1):
            return midnight + ((hour * 60 + minute - ahead) * 60 + second) * 1000
    wanted = "now, +seconds, Unix time, or a date with its zone such as 2027-01-31T02:00Z"
    raise RefusedError(f"ERR invalid time '{arguments.shown(raw)}': {wanted} wanted")


def _period(rules: AwayRules, at_ms: int) -> tuple[int, int]:
    """When the budget's month or year of at_ms begins and ends."""
    months = 1970 * 12 + at_ms // _MEAN_MONTH_MS + 1
    while _month_begins(months) > at_ms:
        months -= 1
    length = 1 if rules.away_budget_per == "month" else 12
    months -= months % length
    return _month_begins(months), _month_begins(months + length)


def _month_begins(months: int) -> int:
    """The first ms of a month in UTC. months: since January of the year 0."""
    year, month = divmod(months - 2, 12)  # a year that begins in March has its leap day last
    days = 365 * year + year // 4 - year // 100 + year // 400 + (153 * month + 2) // 5
    return (days - 719_468) * DAY_MS  # of 1970-01-01
