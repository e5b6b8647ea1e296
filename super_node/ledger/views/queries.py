"""What may be read: followers, balances, histories, intervals. Nothing here changes the ledger."""

from __future__ import annotations

from functools import partial
from itertools import pairwise
from typing import Any, Final

import msgspec

from super_node.commands import COMMANDS, MOST, READ, Reach, RefusedError, Reply, Words, command, wrong_use
from super_node.ledger import versioned
from super_node.ledger.arguments import follower_id, integer
from super_node.ledger.enrollment.followers import ACTIVE, BANNED, KEPT_OUTCOMES, LEFT, Follower, FollowerRow
from super_node.ledger.enrollment.tenure import ALWAYS, Tenure, readable, restricted_owner
from super_node.ledger.enrollment.terms import FormerOwner
from super_node.ledger.measurement import away
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.intervals import ClosedInterval, OpenInterval
from super_node.ledger.measurement.uptime import HEALTH_NAMES
from super_node.ledger.measurement.why import Trail
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_follower = partial(command, kind=READ, on=Ledger, group="followers")
_reward = partial(command, kind=READ, on=Ledger, group="rewards")

_STATES: Final = {state.encode(): state for state in (ACTIVE, BANNED, LEFT)}
_LIST_COUNT, _MAX_LIST_COUNT = 100, 10_000
_TOP_COUNT, MAX_TOP_COUNT = 10, 1000
_HISTORY_COUNT = 10
_INFO_OUTCOMES, _INFO_OWNERS = 5, 10
_NOBODY = FormerOwner("", 0, 0, 0, 0, 0, 0)
MAX_EXAMINED = 10_000  # followers looked at in one FOLLOWER LIST, however few of them match


@_follower(
    "FOLLOWER INFO name",
    words=3,
    reach=Reach.FOLLOWER,
    help="Returns a follower's state, balance, settings and recent turns",
)
def follower_info(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The fields of the `rewards` document, with balance for amount, and what concerns it now: how many more
    misses in a row bring a ban, the turn that waits for its answer and the next one, its last outcomes (as in
    REWARD HISTORY), the rules in force; its terms, and why its last turn and its last miss were so."""
    follower, policy = ledger.known(follower_id(words[2])), ledger.policy_in_force()
    names = versioned.type_at(FollowerRow, context.rules).__struct_fields__
    fields: dict[str, Reply] = {name: getattr(follower, name) for name in names if name != "id"}
    tenure = readable(ledger, context, follower.id)
    push = ledger.pushes.shown(follower.id, context.at_ms, ledger.terms)
    if tenure != ALWAYS:
        fields["pardon_reason"] = None  # it has no time, so it can be from a former owner's time
    return {
        "node": follower.id,
        **fields,
        "misses_to_ban": max(0, policy.ban_threshold - follower.misses_in_row),
        "turn": _turn_of(ledger, follower),
        "next_turn": follower.next_turn if follower.state == ACTIVE else None,
        "outcomes": _outcomes(follower, _INFO_OUTCOMES, tenure),
        "policy": msgspec.json.decode(policy.encode()),
        **(_terms_and_why(ledger, context, follower, tenure) if context.rules >= Rules.HEALTH_CHECKS else {}),
        **(_time(ledger, context, follower, tenure) if context.rules >= Rules.UPTIME else {}),
        **(_profile(ledger, context, follower) if context.rules >= Rules.OWNERS else {}),
        **({"push": push} if context.rules >= Rules.PUSHES else {}),
    }


def _outcomes(follower: Follower, count: int, tenure: Tenure) -> list[Reply]:
    return [list(each) for each in follower.latest_outcomes(count) if tenure.contains(each.closed_at)]


def _profile(ledger: Ledger, context: Context, follower: Follower) -> dict[str, Any]:
    """windows: the maintenance that admins have announced for the follower."""
    terms = ledger.terms.of(follower.id)
    coming = ledger.terms.away_of(follower.id, terms, context.at_ms, MOST)
    return {
        **terms.profile(follower.id),
        "removed": int(ledger.timesheet_of(follower).removed),
        "windows": [each.shown() for each in coming if each not in terms.away],
        "former_owners": [
            _share(before, former)
            for before, former in pairwise((_NOBODY, *terms.former_owners)[-_INFO_OWNERS - 1 :])
            if restricted_owner(context) in ("", former.owner)
        ],
    }


def _share(before: FormerOwner, former: FormerOwner) -> dict[str, int | str]:
    """Return what a former owner's time has added to the follower's totals."""
    seconds = {
        f"{kind}_s": round((getattr(former, f"{kind}_ms") - getattr(before, f"{kind}_ms")) / 1000)
        for kind in ("up", "down", "maintenance", "unmeasured")
    }
    return {"owner": former.owner, "until": former.until, **seconds, "points": former.points - before.points}


def _time(ledger: Ledger, context: Context, follower: Follower, tenure: Tenure) -> dict[str, Any]:
    """RESP2 has no floats, so times are whole seconds and percentages are text."""
    timesheet = ledger.timesheet_of(follower)
    percentages = timesheet.totals.percentages(context.rules)
    return {
        "health": HEALTH_NAMES[timesheet.health],
        "health_since": health_since(follower, timesheet),
        "retired": int(timesheet.retired),
        **{name: round(seconds) for name, seconds in timesheet.totals.seconds().items()},
        **{name: None if value is None else f"{value:.2f}" for name, value in percentages.items()},
        "counted_until": timesheet.until,
        "outages": outages_within(ledger, follower, tenure)[:_INFO_OUTCOMES],
    }


def outages_within(ledger: Ledger, follower: Follower, tenure: Tenure) -> list[dict[str, Any]]:
    """Return the outages that reach into a tenure as replies have them, newest first."""
    outages: list[dict[str, Any]] = ledger.timesheet_of(follower).shown_outages(
        ledger.trails.get(follower.id)
    )
    return [each for each in outages if tenure.overlaps(each["from"], each["until"])]


def _terms_and_why(ledger: Ledger, context: Context, follower: Follower, tenure: Tenure) -> dict[str, Any]:
    terms, trail = ledger.terms.of(follower.id), ledger.trails.get(follower.id) or Trail()
    whys = trail.whys().get(follower.judged_interval), trail.miss()
    last, miss = (each if each and tenure.contains(each.opened_at) else None for each in whys)
    return {
        "check": terms.check and terms.check.shown(context.rules),
        "weight": terms.weight,
        "away": [each.shown() for each in terms.away if each.until > context.at_ms],
        "away_left_s": away.seconds_left(ledger, context, terms.away, context.at_ms),
        "why": last and last.sentence(rules=context.rules, sites=ledger.sites),
        "seen": last.seen(context.rules, ledger.sites) if last else [],
        "last_miss": miss
        and {
            "interval": miss.interval,
            "at": miss.opened_at,
            "why": miss.sentence(rules=context.rules, sites=ledger.sites),
        },
    }


def _turn_of(ledger: Ledger, follower: Follower) -> int | None:
    """The interval that the follower may answer now: open, with a turn for it that it has not answered."""
    return (
        ledger.intervals.last if follower.state == ACTIVE and ledger.intervals.waits_for(follower) else None
    )


def _many_wanted(words: Words) -> bool:
    """Whether FOLLOWER LIST has to look at 1,000 followers or more."""
    return any(word.upper() == b"STATE" or (len(word) > 3 and word.isdigit()) for word in words[3:])


@_follower(
    "FOLLOWER LIST [cursor [COUNT n] [STATE active|banned|left]]",
    words=(2, 7),
    slow=_many_wanted,
    help="Lists the names of the followers, one page at a time",
)
def list_followers(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """The cursor is a place in join order: nobody is skipped or told twice, whoever joins meanwhile."""
    cursor, count, wanted_state = 0, _LIST_COUNT, None
    if len(words) > 2:
        try:
            cursor = integer(words[2], "cursor", low=0)
        except RefusedError:
            raise RefusedError("ERR invalid cursor") from None
    for name, value in _options(words, 3):
        if name == b"COUNT":
            count = min(integer(value, "count", low=1), _MAX_LIST_COUNT)
        elif name == b"STATE" and value.lower() in _STATES:
            wanted_state = _STATES[value.lower()]
        else:
            raise _wrong_options(words)
    followers = ledger.followers.in_order
    found: list[Reply] = []
    end = min(len(followers), cursor + MAX_EXAMINED)
    while cursor < end and len(found) < count:
        follower = followers[cursor]
        if wanted_state is None or follower.state == wanted_state:
            found.append(follower.id)
        cursor += 1
    next_cursor = cursor if cursor < len(followers) else 0
    return [str(next_cursor).encode(), found]


def _options(words: Words, first: int) -> list[tuple[bytes, bytes]]:
    """NAME value pairs from words[first] on. Raises RefusedError on an odd number of words."""
    options = words[first:]
    if len(options) % 2:
        raise _wrong_options(words)
    return [(name.upper(), value) for name, value in zip(options[::2], options[1::2], strict=True)]


def _wrong_options(words: Words) -> RefusedError:
    return RefusedError(wrong_use(COMMANDS[b" ".join(words[:2]).upper()]))


@_reward("REWARD BALANCE name", words=3, reach=Reach.FOLLOWER, help="Returns a follower's balance")
def balance(ledger: Ledger, _context: Context, words: Words) -> Reply:
    return ledger.known(follower_id(words[2])).balance


@_reward(
    "REWARD TOP [n]",
    words=(2, 3),
    slow=True,
    help="Returns the followers with the highest balances",
)
def top(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """Equal balances in the order in which the followers joined."""
    count = min(integer(words[2], "count", low=1), MAX_TOP_COUNT) if len(words) > 2 else _TOP_COUNT
    return [field for each in ledger.followers.richest(count) for field in (each.id, each.balance)]


@_reward(
    "REWARD HISTORY name [COUNT n]",
    words=(3, 5),
    reach=Reach.FOLLOWER,
    help="Returns a follower's most recent turns, newest first",
)
def history(ledger: Ledger, context: Context, words: Words) -> Reply:
    name, count = follower_id(words[2]), _HISTORY_COUNT
    for option, value in _options(words, 3):
        if option != b"COUNT":
            raise _wrong_options(words)
        count = integer(value, "count", low=1)
    return _outcomes(ledger.known(name), min(count, KEPT_OUTCOMES), readable(ledger, context, name))


@_reward("INTERVAL CURRENT", words=2, reach=Reach.NOTHING, help="Returns the open or the latest interval")
def current_interval(ledger: Ledger, _context: Context, _words: Words) -> Reply:
    """Null before the first."""
    intervals = ledger.intervals
    if intervals.last == 0:
        return None
    return _describe(ledger, intervals.open or intervals.closed[intervals.last])


@_reward(
    "INTERVAL SHOW interval", words=3, reach=Reach.NOTHING, help="Returns one of the last 1000 intervals"
)
def show_interval(ledger: Ledger, _context: Context, words: Words) -> Reply:
    number = integer(words[2], "interval")
    intervals = ledger.intervals
    if intervals.open is not None and intervals.open.number == number:
        return _describe(ledger, intervals.open)
    closed = intervals.closed.get(number)
    if closed is None:
        raise RefusedError(
            f"ERR no such interval {number}: the last 1000 are kept, the newest is {intervals.last}"
        )
    return _describe(ledger, closed)


def _describe(ledger: Ledger, interval: OpenInterval | ClosedInterval) -> Reply:
    found: dict[str, Reply] = {
        "interval": interval.number,
        "opened_at": interval.opened_at,
        "due_at": interval.due_at,
        "closed_at": None,
        "leader": interval.leader,
        "term": interval.term,
        "expected": 0,
        "answered": interval.answered,
        "missed": None,
        "excused": None,
        "excuse": None,
    }
    if isinstance(interval, OpenInterval):
        return found | {"expected": ledger.intervals.expected}
    names = ("closed_at", "expected", "missed", "excused", "excuse")
    return found | {name: getattr(interval, name) for name in names}
