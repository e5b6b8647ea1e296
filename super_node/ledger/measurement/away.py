"""Announced maintenance: FOLLOWER AWAY and BACK, and the budget of a month or a year."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import msgspec

from super_node.commands import OK, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit import BY_OWNERS
from super_node.ledger.enrollment.terms import Away, AwayRules
from super_node.ledger.state import Context, Ledger
from super_node.ledger.times import JUST_NOW_MS, YEAR_S, moment, month_begins
from super_node.runtime.rules import Rules

MOST_ANNOUNCED = 100  # in the budget's month or year, and after it
_MEAN_MONTH_MS = 2_629_746_000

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
    parse = arguments.duration if context.rules >= Rules.TYPED_ARGUMENTS else arguments.integer
    begins_at, seconds = moment(words[3], context), parse(words[4], "seconds", 1, YEAR_S)
    reason = arguments.line(words[5], "reason", arguments.MAX_REASON_BYTES)
    follower, rules = ledger.known(arguments.follower_id(words[2])), ledger.terms.away_rules
    new, terms = Away(begins_at, begins_at + seconds * 1000, reason), ledger.terms.of(follower.id)
    if new in terms.away:
        return OK
    if rules is None:
        raise RefusedError("ERR the ledger has no budget for maintenance yet: the leader is taking office")
    ahead_ms = begins_at - context.at_ms
    if context.rules >= Rules.FORGOTTEN_PLUS and words[3].isdigit() and int(words[3]) <= YEAR_S:
        raise RefusedError(
            f"ERR {int(words[3])} is a Unix time in 1970: write +{int(words[3])} for seconds from now"
        )
    if not rules.away_notice_s * 1000 - JUST_NOW_MS <= ahead_ms <= YEAR_S * 1000:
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
    ledger.put_terms(follower, context, away=tuple(sorted([*kept, new], key=lambda each: each.begins_at)))
    ledger.audit(context, BY_OWNERS, None, new.shown(), follower=follower.id)
    return OK


@_follower(
    "FOLLOWER BACK name [from]",
    words=(3, 4),
    help="Ends the current maintenance window, or cancels a future window",
)
def come_back(ledger: Ledger, context: Context, words: Words) -> Reply:
    follower, now_ms = ledger.known(arguments.follower_id(words[2])), context.at_ms
    terms, at_ms = ledger.terms.of(follower.id), moment(words[3], context) if len(words) > 3 else now_ms
    ended = terms.away_between(at_ms, at_ms + 1)
    if ended is None or ended.until <= now_ms:
        raise RefusedError(f"ERR {follower.id} has no maintenance to end then: FOLLOWER INFO lists them")
    interval = ledger.intervals.open
    excusing = interval and ledger.terms.in_force(follower.id).away_in(interval)
    if interval and excusing and excusing.begins_at == ended.begins_at:
        now_ms = max(now_ms, min(interval.due_at, ended.until))  # that turn stays excused, so it is paid for
    kept = [each for each in terms.away if each != ended or each.begins_at < now_ms]
    cut = msgspec.structs.replace(ended, until=now_ms)
    ledger.put_terms(follower, context, away=tuple(cut if each == ended else each for each in kept))
    if cut != ended:
        left = cut.shown() if ended in kept else None
        ledger.audit(context, BY_OWNERS, ended.shown(), left, follower=follower.id)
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


def _period(rules: AwayRules, at_ms: int) -> tuple[int, int]:
    """When the budget's month or year of at_ms begins and ends."""
    months = 1970 * 12 + at_ms // _MEAN_MONTH_MS + 1
    while month_begins(months) > at_ms:
        months -= 1
    length = 1 if rules.away_budget_per == "month" else 12
    months -= months % length
    return month_begins(months), month_begins(months + length)
