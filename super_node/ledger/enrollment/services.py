"""FOLLOWER CHECK and WEIGHT, and the health checks that the nodes run in an interval."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import partial
from itertools import chain
from operator import attrgetter
from typing import Annotated

from super_node.commands import OK, WRITE, Arguments, Reach, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.term_changes import set_terms
from super_node.ledger.enrollment.terms import MAX_CHECKS, MAX_POINTS, Terms
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.measurement.check_options import SYNTAX
from super_node.ledger.measurement.check_parser import MAX_WORDS_8, USE_8, parse_check, parse_check_8
from super_node.ledger.measurement.check_spelling import words_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_WEIGHT = 10**18
MAX_WEIGHT_9 = 1_000_000  # before Rules.LARGE_WEIGHTS
_MAX_OPTIONS_8 = MAX_WORDS_8 - 4  # without FOLLOWER CHECK name url

_admin = partial(
    handler,
    kind=WRITE,
    reach=Reach.FOLLOWER,
    admin=True,
    group="followers",
)


@_admin(
    f"FOLLOWER CHECK name url {SYNTAX}",
    help="Admits a follower and sets its health checks; OFF removes them",
)
def set_check(ledger: Ledger, context: Context, raw_name: bytes, url: bytes, *options: bytes) -> Reply:
    """Replace the follower's check. After OFF the follower has to report."""
    if context.rules >= Rules.CHECK_OPTIONS:
        name = checked_id(raw_name)
    else:
        name = _parse_name_of_rules_8(raw_name, options)

    if is_off(url, options):
        set_terms(ledger, context, ledger.known(name), check=None)
        return OK

    check = _parse_check(url, list(options), context.rules)
    check = check.replacing(ledger.terms.of(name).check, context.index)
    ledger.policy_in_force()
    require_room(ledger, name)

    follower = admission.admit_checked(ledger, context, name)
    set_terms(ledger, context, follower, check=check)
    return OK


def is_off(url: bytes, options: Collection[bytes]) -> bool:
    """Return whether the arguments of FOLLOWER CHECK remove the check."""
    return url.upper() == b"OFF" and not options


def _parse_name_of_rules_8(raw_name: bytes, options: Collection[bytes]) -> str:
    if len(options) > _MAX_OPTIONS_8:
        raise RefusedError(USE_8)
    return arguments.outside_id(raw_name)


def _parse_check(url: bytes, options: Arguments, rules: int) -> Check:
    """Return the check of FOLLOWER CHECK under a rules version. Raises RefusedError."""
    if rules < Rules.CHECK_OPTIONS:
        return parse_check_8(url, options)
    if rules >= Rules.TYPED_CHECKS:
        url, *options = words_as_meant([url, *options])

    try:
        return parse_check(url, options, rules)
    except RefusedError:
        if rules >= Rules.CHECKS_OF_8 and len(options) <= _MAX_OPTIONS_8:
            with suppress(RefusedError):
                return parse_check_8(url, options)
        raise


def checked_id(raw: bytes) -> str:
    """Return the id in a command that has a URL too, which no error may repeat. Raises RefusedError."""
    if b"/" in raw:
        raise RefusedError("ERR invalid follower id: give the follower's name first, and then the URL")
    return arguments.outside_id(raw)


def require_room(ledger: Ledger, name: str) -> None:
    """Raise RefusedError if this follower cannot get a check."""
    if name not in ledger.terms.checked and len(ledger.terms.checked) >= MAX_CHECKS:
        raise RefusedError(f"ERR {MAX_CHECKS} followers have a check: end one with FOLLOWER CHECK name OFF")


def _weight(_ledger: Ledger, context: Context, raw: bytes) -> int:
    maximum = MAX_WEIGHT if context.rules >= Rules.LARGE_WEIGHTS else MAX_WEIGHT_9
    return context.whole(raw, f"weight (1 to {maximum})", 1, maximum)


Weight = Annotated[int, WithLedger(_weight)]


@_admin(
    "FOLLOWER WEIGHT name n",
    help="Sets the factor for a follower's rewards and penalties, from the next interval on",
)
def set_weight(ledger: Ledger, context: Context, raw_name: bytes, weight: Weight) -> Reply:
    follower = ledger.known(arguments.follower_id(raw_name))
    set_terms(ledger, context, follower, weight=_affordable(ledger, context, weight))
    return OK


def parse_weight(ledger: Ledger, context: Context, raw: bytes) -> int:
    """Return the weight that an argument gives. Raises RefusedError."""
    return _affordable(ledger, context, _weight(ledger, context, raw))


def _affordable(ledger: Ledger, context: Context, weight: int) -> int:
    """Since Rules.LARGE_WEIGHTS every weight is affordable: Terms.points caps what a turn is worth."""
    policy = ledger.policy_in_force()
    amount = max(policy.reward, policy.penalty)
    if weight * amount > MAX_POINTS and context.rules < Rules.LARGE_WEIGHTS:
        raise RefusedError(
            f"ERR a turn is worth {MAX_POINTS} points at most: the highest weight is {MAX_POINTS // amount}"
        )
    return weight


def to_test(ledger: Ledger, interval: OpenInterval) -> dict[str, Check]:
    """The checks of the open interval's turns, but for those in a maintenance."""
    if not ledger.terms.checked and not ledger.terms.at_open:
        return {}
    return _checks(ledger.terms.in_force_for(interval.turns), interval)


def upcoming(ledger: Ledger, interval: OpenInterval) -> dict[str, Check]:
    """Return the checks that the next interval is expected to have. The nodes run some of them at the end of
    the open interval, so a follower with a maintenance in that interval is left out."""
    followers = ledger.followers
    terms = ledger.terms
    number = interval.number + 1
    if not terms.checked:
        return {}
    active = map(followers.in_order.__getitem__, ledger.intervals.coming.get(number, ()))
    banned = admission.banned_to_probe(ledger, number, interval.policy.turn_every)
    return _checks(
        filter(None, map(terms.latest.get, map(attrgetter("id"), chain(active, banned)))), interval
    )


def _checks(all_terms: Iterable[Terms], interval: OpenInterval) -> dict[str, Check]:
    return {
        terms.node: terms.check
        for terms in all_terms
        if terms.check is not None and not terms.check.secrets_lost
        if not ((terms.away or interval.windows) and terms.excuse_in(interval))
    }
