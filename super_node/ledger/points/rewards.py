"""The life of an interval – opened, answered, closed, all by log entries – and what it earns.

Amounts are integers. Balance = earned − penalties − claimed + adjusted, for each follower, always.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from functools import partial
from itertools import islice

from super_node.commands import ANY, OK, WRITE, Error, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.arguments import integer
from super_node.ledger.enrollment import admission, services
from super_node.ledger.enrollment.followers import (
    BANNED,
    EXCUSED,
    HIT,
    LEFT,
    MEMBER,
    MISSED,
)
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.measurement import health, push_commands
from super_node.ledger.measurement.findings import Findings
from super_node.ledger.measurement.intervals import PIECE, ClosedInterval, OpenInterval, Verdict
from super_node.ledger.points.policy import Policy
from super_node.ledger.points.scoring import Scorer, is_excused
from super_node.ledger.state import OUTBOX_FULL, Context, Ledger
from super_node.runtime.rules import Rules

LEADER_CHANGED, NO_QUORUM = "the leader changed", "there was no quorum"
FOUND = b"FOUND"
MANY_DECIDED = 2000  # turns; part of the rules
MANY_FOLLOWERS = 100_000  # likewise
FEWEST_TURNS = 10  # in an interval of fewer, nobody is excused because others missed it

_internal = partial(command, kind=WRITE, on=Ledger, group="internal")  # the leader writes them into the log


def next_system_command(
    ledger: Ledger,
    now_ms: int,
    leader_id: int,
    answered_members: Collection[str],
    excused: bool,
    policy: Policy,
) -> list[bytes]:
    """~PIECE while one is left, else ~CLOSE when an interval is open, else ~OPEN. The leader asks when it is
    time for that.

    now_ms: the leader's stamp, ms since the epoch. answered_members: ids of the members that answered pings
    since the interval was opened. excused: the leader had no quorum at some time in it. To be asked only by
    a leader whose ~TERM is applied and that has no earlier answer of this function still in flight.
    """
    if ledger.intervals.unfinished:
        return [b"~PIECE", b"%d" % ledger.intervals.last]
    interval = ledger.intervals.open
    if interval is None:
        number, due_at = ledger.intervals.last + 1, now_ms + policy.interval_ms
        return [b"~OPEN", b"%d" % number, b"%d" % due_at, b"%d" % leader_id, policy.encode()]
    members = [name for name in ledger.followers.members if name in answered_members]
    # Who answered in its turn and was removed afterwards has answered all the same.
    removed = {name for name in answered_members if name in interval.turns}.difference(members)
    names = [name.encode() for name in (*members, *sorted(removed))]
    return [b"~CLOSE", b"%d" % interval.number, b"%d" % leader_id, b"1" if excused else b"0", *names]


def _policy(data: bytes) -> Policy:
    try:
        return Policy.decode(data)
    except (ValueError, RecursionError) as error:
        raise RefusedError(f"ERR invalid policy: {arguments.shown(str(error).encode())}") from None


def _findings(data: bytes) -> Findings:
    try:
        return Findings.decode(data)
    except (ValueError, RecursionError):
        raise RefusedError("ERR invalid findings") from None


@_internal(
    "~TERM leader_id policy_json members_json",
    words=4,
    help="A leader takes office; open turns are excused",
)
def begin_term(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The open interval goes on until it is due, so that the next turns come when followers expect them."""
    integer(words[1], "leader", low=1)
    policy = _policy(words[2])
    members = admission.decode_members(words[3])
    if ledger.intervals.open is not None:
        ledger.intervals.open.excuse = LEADER_CHANGED
    ledger.pushes.begin_term(context.at_ms)
    ledger.policy = policy
    admission.set_members(ledger, context, members)
    return OK


@_internal("~OPEN n due_at_ms leader_id policy_json [seed]", words=(5, 6), help="An interval begins")
def open_interval(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Gives a turn to each active follower whose next turn is this interval."""
    number, due_at = integer(words[1], "interval", low=1), integer(words[2], "due_at", low=0)
    leader, policy = integer(words[3], "leader", low=1), _policy(words[4])
    intervals = ledger.intervals
    if intervals.open is not None:
        raise RefusedError(f"ERR interval {intervals.open.number} is still open")
    if number != intervals.last + 1:
        raise RefusedError(f"ERR interval {number} cannot follow interval {intervals.last}")
    ledger.policy = policy
    ledger.note_gap(context)
    if context.rules < Rules.UPTIME:
        admission.readmit(ledger, context)
    ledger.terms.at_open = {}
    intervals.last = number
    intervals.open = OpenInterval(
        number=number,
        opened_at=context.at_ms,
        due_at=due_at,
        leader=leader,
        term=context.term,
        policy=policy,
        turns={},
        seed=words[5] if len(words) > 5 and context.rules >= Rules.CURL_PROBES else b"",
        windows=ledger.terms.excuses_between(context.at_ms, due_at),
    )
    if context.rules >= Rules.UPTIME:
        banned = admission.banned_to_probe(ledger, number, policy.turn_every)
        intervals.deal_to_banned(banned)
        for follower in banned:
            ledger.followers.idle.pop(follower.ordinal, None)  # a service that is probed keeps its place
    _deal(ledger, context)
    ledger.events.turns(number, due_at)
    return OK


@command(
    "FOLLOWER REPORT name interval data",
    WRITE,
    on=Ledger,
    words=5,
    reach=Reach.FOLLOWER,
    group="followers",
    help="Reports for a follower's turn, and returns its next turn",
)
def report(ledger: Ledger, context: Context, words: Words) -> Reply:
    """An answer counts once if it stands in the log between its ~OPEN and its ~CLOSE. Where a check or a
    maintenance decides the turn, only its data are kept.

    A retry is OK again and changes nothing. Any other answer is out of turn (NOTURN) and counts as spam,
    unless it comes too late or too early to the follower's own turn, or to the interval in which it joined.
    """
    follower_id, number, data = arguments.outside_id(words[2]), integer(words[3], "interval"), words[4]
    if len(data) > arguments.MAX_DATA_BYTES:
        raise RefusedError(f"ERR data is longer than {arguments.MAX_DATA_BYTES} bytes")
    policy = ledger.policy_in_force()
    follower = ledger.known(follower_id)
    if follower.state == BANNED:
        admission.refuse_banned(follower, context)
    if follower.state == LEFT:
        raise RefusedError(f"NOFOLLOWER {follower_id} has left; JOIN again")
    interval = ledger.intervals.open
    ledger.intervals.deal_to(ledger.followers, follower)
    if interval is not None and interval.number == number and follower_id in interval.turns:
        if interval.turns[follower_id] is None:
            if ledger.intervals.verdict is not None:
                raise RefusedError(f"NOTURN {follower_id} is late: interval {number} is over")
            interval.turns[follower_id] = data
            interval.answered += 1
            ledger.intervals.silent_and_gone -= interval.is_gone(follower)
            push_commands.reported(ledger, context, follower)
            if follower.spam:
                follower.spam = 0
                ledger.changed(follower, context)
        return ledger.turn_told(follower, context)
    outcome = follower.outcome_of(number)
    if outcome == "hit":
        return ledger.turn_told(follower, context)
    if outcome is not None and context.rules >= Rules.LATE_REPORTS:
        raise RefusedError(f"NOTURN {follower_id} is late: its turn in interval {number} was {outcome}")
    if number == follower.next_turn:
        wait_ms = ledger.ms_until(number, context)
        raise RefusedError(f"NOTURN {follower_id}: interval {number}, its next turn, opens in {wait_ms} ms")
    if interval is not None and interval.number == number and follower.joined_at >= interval.opened_at:
        raise RefusedError(
            f"NOTURN {follower_id} joined during interval {number}: its first turn is {follower.next_turn}"
        )
    follower.spam += 1
    refusal = f"NOTURN {follower_id} has no turn in interval {number}, "
    refusal += "none is open" if interval is None else f"open is {interval.number}"
    refusal += f"; out of turn {follower.spam} of {policy.max_spam}"
    if follower.spam >= policy.max_spam:
        admission.ban(ledger, context, follower, "spam", policy.ban_cooldown_s)
        refusal += f": banned for {policy.ban_cooldown_s} seconds"
    ledger.changed(follower, context)
    return Error(refusal)


@_internal(
    "~CLOSE n leader_id excused [member_id ...] [FOUND findings]", words=(4, ANY), help="An interval ends"
)
def close_interval(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The members named have answered. Since Rules.HEALTH_CHECKS the leader names only itself, and adds
    what all voting nodes have found."""
    number, leader = integer(words[1], "interval", low=1), integer(words[2], "leader", low=1)
    excused = bool(integer(words[3], "excused", low=0, high=1))
    findings = Findings([], {})
    if context.rules >= Rules.HEALTH_CHECKS and words[-2] == FOUND:
        findings, words = _findings(words[-1]), words[:-2]
    answered = frozenset(arguments.follower_id(word) for word in words[4:])
    intervals, interval = ledger.intervals, ledger.intervals.open
    if interval is None or interval.number != number or intervals.verdict is not None:
        raise RefusedError(f"ERR interval {number} is not open")
    ledger.note_gap(context)
    if excused:
        ledger.pushes.interrupt(context.at_ms)
    intervals.deal(ledger.followers, intervals.undealt)  # none, if a leader has waited for its pieces
    all_terms = []
    if context.rules >= Rules.HEALTH_CHECKS:
        all_terms = ledger.terms.in_force_for(interval.turns)
        ledger.events.worked_on += len(all_terms) // 10  # deciding a turn is much less work than scoring it
        intervals.decided = services.decide(ledger, context, interval, all_terms, findings, answered)
    excuse = NO_QUORUM if excused else interval.excuse
    verdict = _decide(ledger, context, interval, all_terms, leader, excuse, answered)
    intervals.verdict, intervals.silent_and_gone = verdict, 0
    # Deciding many turns is work enough for one entry. The first turn gives MongoDB the interval's summary.
    _judge(ledger, context, interval, verdict, 1 if _is_heavy(ledger, context) else _piece(ledger, context))
    return OK


@_internal("~PIECE n", words=2, rules=Rules.PIECES, help="Deals or judges the next turns of a large interval")
def next_piece(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The ledger keeps how far it got, so any leader may ask for the next piece."""
    number, intervals = integer(words[1], "interval", low=1), ledger.intervals
    if intervals.open is None or intervals.open.number != number or not intervals.unfinished:
        raise RefusedError(f"ERR interval {number} has no piece left")
    ledger.note_gap(context)  # the rules may have been raised since ~CLOSE
    if intervals.verdict is None:
        _deal(ledger, context)
    else:
        _judge(ledger, context, intervals.open, intervals.verdict, _piece(ledger, context))
    return OK


def _piece(ledger: Ledger, context: Context) -> int:
    """How many turns one entry deals or judges at most."""
    if _is_heavy(ledger, context):
        return PIECE // 2
    return PIECE if context.rules >= Rules.PIECES else len(ledger.followers.in_order)


def _is_heavy(ledger: Ledger, context: Context) -> bool:
    """Whether the turns of the interval that is closing take more work: many have findings or terms, or they
    are scattered over a large register, whose memory pages are copied one by one during a snapshot."""
    decided = ledger.intervals.decided
    if context.rules < Rules.PERIODS or decided is None:
        return False
    is_scattered = context.rules >= Rules.LARGE_REGISTERS and len(ledger.followers.in_order) > MANY_FOLLOWERS
    return is_scattered or len(decided.outcomes) > MANY_DECIDED


def _deal(ledger: Ledger, context: Context) -> None:
    by_id = ledger.followers.by_id
    ledger.notices.bans_run_out(
        context, PIECE, lambda name: admission.ends_by_itself(ledger, context, by_id[name])
    )
    ledger.events.worked_on += ledger.intervals.deal(ledger.followers, _piece(ledger, context))


def _decide(
    ledger: Ledger,
    context: Context,
    interval: OpenInterval,
    all_terms: list[Terms],
    leader: int,
    excuse: str | None,
    answered_members: Collection[str],
) -> Verdict:
    """excuse: why nobody is to blame for silence. Nobody is either where too many are silent at once."""
    by_id, policy, turns = ledger.followers.by_id, interval.policy, interval.turns
    decided = ledger.intervals.decided.outcomes if ledger.intervals.decided else {}
    pinged = sorted(
        name
        for name in answered_members
        if turns.get(name, b"") is None and by_id[name].kind == MEMBER and name not in decided
    )
    hit, silent, gone = _count(ledger, interval, decided | dict.fromkeys(pinged, HIT) if pinged else decided)
    blamed = silent if excuse is None else 0
    mass = False
    if excuse is None:
        missed, counted = silent - gone, hit + silent - gone
        mass = counted >= FEWEST_TURNS and missed * 100 > policy.excuse_above_percent * counted
        if mass:
            excuse, blamed = f"{missed} of {counted} missed it", gone
            ledger.events.cluster(f"excused interval {interval.number}: {excuse}")
    earned, penalties = hit * policy.reward, blamed * policy.penalty
    for terms in all_terms:
        if terms.weight == 1:
            continue
        name, outcome = terms.node, decided[terms.node]
        if outcome == HIT:
            earned += terms.points(policy.reward) - policy.reward
        elif outcome == MISSED and not is_excused(interval, by_id[name], excuse, mass=mass):
            penalties += terms.points(policy.penalty) - policy.penalty
    ledger.notices.interval_decided(context, interval.number, excuse, mass=mass)
    closed = ClosedInterval(
        number=interval.number,
        opened_at=interval.opened_at,
        due_at=interval.due_at,
        closed_at=context.at_ms,
        leader=leader,
        term=context.term,
        expected=len(turns),
        answered=hit,
        missed=blamed,
        excused=len(turns) - hit - blamed,
        earned=earned,
        penalties=penalties,
        excuse=excuse if silent > blamed else None,
    )
    return Verdict(closed, mass, pinged)


def _count(ledger: Ledger, interval: OpenInterval, decided: Mapping[str, int]) -> tuple[int, int, int]:
    """How many turns are answered, how many are not, and of those how many are of followers that are gone.
    decided: those that no report decides; the excused ones among them are not counted."""
    by_id, turns = ledger.followers.by_id, interval.turns
    hit, counted, gone = interval.answered, len(turns), ledger.intervals.silent_and_gone
    if not hit and not gone:  # as in a fleet that is only probed
        counts = Counter(decided.values())
        return counts[HIT], counted - counts[EXCUSED] - counts[HIT], 0
    for name, outcome in decided.items():
        reported = turns[name] is not None
        hit += (outcome == HIT) - reported
        counted -= outcome == EXCUSED
        if reported and outcome == MISSED:
            gone += interval.is_gone(by_id[name])
        elif gone and not reported and outcome != MISSED:
            gone -= interval.is_gone(by_id[name])
    return hit, counted - hit, gone


def _judge(ledger: Ledger, context: Context, interval: OpenInterval, verdict: Verdict, most: int) -> None:
    """Score the next turns. With the last of them the interval is closed."""
    by_id, closed = ledger.followers.by_id, verdict.closed
    first = len(interval.turns) == closed.expected > 0
    judged = [by_id[name] for name in islice(interval.turns, most)]
    scorer = Scorer(ledger, context, interval, verdict)
    for follower in judged:
        scorer.score(follower)
    outcomes = scorer.outcomes
    ledger.events.worked_on += len(judged)
    ledger.outbox.touch(context.index, judged)
    # MongoDB gets the summary before any balance of this interval: by it a restore knows not to pay again.
    if (first or outcomes) and ledger.outbox.add_outcomes(context.index, closed, outcomes):
        ledger.events.cluster(OUTBOX_FULL)
    _end_piece(ledger, context, interval, closed)


def _end_piece(ledger: Ledger, context: Context, interval: OpenInterval, closed: ClosedInterval) -> None:
    if context.rules >= Rules.UPTIME:
        for follower in health.next_absent(ledger):
            admission.count_absent(ledger, context, follower)
            ledger.events.worked_on += 1
    if ledger.outbox.overflowing:
        ledger.notices.outbox_full(context)
    if not interval.turns:
        ledger.events.turns_judged.update(missed=closed.missed, hit=closed.answered, excused=closed.excused)
        ledger.events.amounts.update(earned=closed.earned, penalty=closed.penalties)
        ledger.intervals.open = ledger.intervals.verdict = ledger.intervals.decided = None
        ledger.intervals.keep_closed(closed)
