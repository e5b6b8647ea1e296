"""Pay for a service: FOLLOWER CHECK and WEIGHT, and the turns that no report alone decides."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import partial
from itertools import chain, compress
from operator import attrgetter

from super_node.commands import ANY, OK, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED
from super_node.ledger.enrollment.terms import MAX_CHECKS, MOST_POINTS, Terms
from super_node.ledger.measurement import push_commands, pushes, unmeasured
from super_node.ledger.measurement.check_options import SYNTAX
from super_node.ledger.measurement.check_parser import MOST_WORDS_8, USE_8, parse_check, parse_check_8
from super_node.ledger.measurement.check_spelling import words_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Findings
from super_node.ledger.measurement.intervals import Decided, OpenInterval
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_WEIGHT = 10**18
MAX_WEIGHT_9 = 1_000_000  # before Rules.LARGE_WEIGHTS

_admin = partial(
    command,
    kind=WRITE,
    on=Ledger,
    reach=Reach.FOLLOWER,
    admin=True,
    group="followers",
    rules=Rules.HEALTH_CHECKS,
)


@_admin(
    f"FOLLOWER CHECK name url {SYNTAX}",
    words=(4, ANY),
    help="Admits a follower and sets its health checks; OFF removes them",
)
def set_check(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Replace the follower's check. After OFF the follower has to report."""
    is_version_8 = context.rules < Rules.CHECK_OPTIONS
    if is_version_8 and len(words) > MOST_WORDS_8:
        raise RefusedError(USE_8)
    name = (arguments.outside_id if is_version_8 else checked_id)(words[2])
    if len(words) == 4 and words[3].upper() == b"OFF":
        ledger.set_terms(ledger.known(name), context, check=None)
        return OK
    check = _parse(words, context.rules)
    check = check.replacing(ledger.terms.of(name).check, context.index)
    ledger.policy_in_force()
    require_room(ledger, name)
    ledger.set_terms(admission.admit_checked(ledger, context, name), context, check=check)
    return OK


def _parse(words: Words, rules: int) -> Check:
    """Return the check of FOLLOWER CHECK under a rules version. Raises RefusedError."""
    if rules < Rules.CHECK_OPTIONS:
        return parse_check_8(words[3], words[4:])
    if rules >= Rules.TYPED_CHECKS:
        words = [*words[:3], *words_as_meant(words[3:])]
    try:
        return parse_check(words[3], words[4:], rules)
    except RefusedError:
        if rules >= Rules.CHECKS_OF_8 and len(words) <= MOST_WORDS_8:
            with suppress(RefusedError):
                return parse_check_8(words[3], words[4:])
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


@_admin(
    "FOLLOWER WEIGHT name n",
    words=4,
    help="Sets the factor for a follower's rewards and penalties, from the next interval on",
)
def set_weight(ledger: Ledger, context: Context, words: Words) -> Reply:
    weight = _weight(context, words[3])
    follower = ledger.known(arguments.follower_id(words[2]))
    ledger.set_terms(follower, context, weight=_affordable(ledger, context, weight))
    return OK


def parse_weight(ledger: Ledger, context: Context, raw: bytes) -> int:
    """Return the weight that an argument gives. Raises RefusedError."""
    return _affordable(ledger, context, _weight(context, raw))


def _weight(context: Context, raw: bytes) -> int:
    most = MAX_WEIGHT if context.rules >= Rules.LARGE_WEIGHTS else MAX_WEIGHT_9
    return context.whole(raw, f"weight (1 to {most})", 1, most)


def _affordable(ledger: Ledger, context: Context, weight: int) -> int:
    """Since Rules.LARGE_WEIGHTS every weight is affordable: Terms.points caps what a turn is worth."""
    policy = ledger.policy_in_force()
    amount = max(policy.reward, policy.penalty)
    if weight * amount > MOST_POINTS and context.rules < Rules.LARGE_WEIGHTS:
        raise RefusedError(
            f"ERR a turn is worth {MOST_POINTS} points at most: the highest weight is {MOST_POINTS // amount}"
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
    followers, terms, number = ledger.followers, ledger.terms, interval.number + 1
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


def decide(
    ledger: Ledger,
    context: Context,
    interval: OpenInterval,
    all_terms: list[Terms],
    findings: Findings,
    answered: Collection[str],
) -> Decided:
    """The turns of members that the nodes have pinged, and of followers with terms.

    all_terms: those in force for the interval's turns. answered: members that need no findings."""
    cut_off, turns = findings.cut_off(), interval.turns
    tested = findings.outcomes(cut_off)
    outcomes = {
        name: HIT if name in answered else tested[name]
        for name in compress(findings.names, findings.is_member)
        if name in turns
    }
    if "" in interval.windows:
        outcomes |= {name: EXCUSED for name in turns if not name.startswith(arguments.MEMBER_PREFIX)}
    probed, secrets_lost, in_maintenance = 0, [], set()
    for terms in all_terms:
        name = terms.node
        if (terms.away or interval.windows) and terms.excuse_in(interval):
            outcomes[name] = EXCUSED
            in_maintenance.add(name)
        elif terms.check is not None:
            outcomes[name] = tested.get(name, EXCUSED)
            probed += 1
            if terms.check.secrets_lost:
                secrets_lost.append(name)
        elif name not in outcomes:
            is_member = name in answered and name.startswith(arguments.MEMBER_PREFIX)
            outcomes[name] = HIT if is_member or turns[name] is not None else MISSED
    pushed = _push_states(ledger, context, interval, outcomes)
    outcomes |= {name: pushes.OUTCOMES[state] for name, state in pushed.items()}
    if context.rules >= Rules.OUTAGE_NOTICES:
        undecided = unmeasured.by_cause(findings, cut_off, tested) | {unmeasured.SECRETS: secrets_lost}
        undecided[unmeasured.TOKENS] = [name for name, state in pushed.items() if state == pushes.NO_TOKEN]
        undecided[unmeasured.INGRESS] = blocked = _blocked(ledger, interval, pushed)
        probed += len(pushed if blocked else undecided[unmeasured.TOKENS])
        if context.rules >= Rules.PARTIAL_CHECKS:
            undecided |= unmeasured.partly_by_cause(findings, tested)
        ledger.notices.services_probed(context, interval, undecided, probed, in_maintenance, tested)
    banned = {name: outcomes.get(name, HIT if name in answered else EXCUSED) for name in interval.banned}
    outcomes |= dict.fromkeys(banned, EXCUSED)
    return Decided(outcomes, findings, cut_off, banned)


def _blocked(ledger: Ledger, interval: OpenInterval, states: dict[str, str]) -> list[str]:
    """Return the jobs that could not push during the interval, even if their last push is still valid."""
    if ledger.pushes.blocked_at <= interval.opened_at:
        return [
            name
            for name, state in states.items()
            if state == pushes.BLOCKED and ledger.pushes.is_blocked_at_former_url(name, interval.opened_at)
        ]
    return [name for name, state in states.items() if state != pushes.NO_TOKEN]


def _push_states(
    ledger: Ledger, context: Context, interval: OpenInterval, outcomes: dict[str, int]
) -> dict[str, str]:
    """Close the jobs' turns that no check, report or maintenance decides, and return the jobs' states."""
    if context.rules >= Rules.PUSH_OUTAGES:
        ledger.pushes.judge_former_urls(context.at_ms, interval.policy.interval_ms)
        ledger.pushes.judge_ingress(context.at_ms, ledger.terms)
        push_commands.announce_url(ledger, context)
    turn_ms = interval.policy.interval_ms * interval.policy.turn_every
    return {
        name: ledger.pushes.close_turn(name, context.at_ms, turn_ms, ledger.terms, context.rules)
        for name in (interval.turns if ledger.pushes.jobs else ())
        if ledger.is_pushing(name) and interval.turns[name] is None and outcomes.get(name) != EXCUSED
    }
