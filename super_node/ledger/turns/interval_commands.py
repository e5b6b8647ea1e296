"""The log entries with which the leader opens and closes an interval."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from itertools import islice
from typing import Annotated

from super_node.commands import OK, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import integer_named
from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import counting, health
from super_node.ledger.measurement.findings import Findings
from super_node.ledger.measurement.intervals import PIECE, ClosedInterval, OpenInterval, Verdict
from super_node.ledger.points.policy import Policy
from super_node.ledger.state import OUTBOX_FULL, Context, Ledger
from super_node.ledger.turns import decision
from super_node.ledger.turns.pipeline import TurnPipeline
from super_node.runtime.rules import Rules

LEADER_CHANGED = "the leader changed"
NO_QUORUM = "there was no quorum"
FOUND = b"FOUND"
MANY_DECIDED = 2000  # turns; part of the rules
MANY_FOLLOWERS = 100_000  # likewise

_internal = partial(handler, kind=WRITE, group="internal")  # the leader writes them into the log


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
        number = ledger.intervals.last + 1
        due_at = now_ms + policy.interval_ms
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


def _set_policy(ledger: Ledger, context: Context, policy: Policy) -> None:
    """The policy decides on pay, so the audit trail records each key of `rewards` that changes."""
    before = ledger.policy
    ledger.policy = policy
    if context.rules < Rules.AUDITED_POLICY or before is None or before == policy:
        return

    old = {}
    new = {}
    for key in Policy.__struct_fields__:
        if key != "outcomes" and getattr(before, key) != getattr(policy, key):
            old[f"rewards.{key}"] = getattr(before, key)
            new[f"rewards.{key}"] = getattr(policy, key)
    if new:
        ledger.audit(context.by("(cluster)"), AuditAction.POLICY, old, new)


def _findings(data: bytes) -> Findings:
    try:
        return Findings.decode(data)
    except ValueError, RecursionError:
        raise RefusedError("ERR invalid findings") from None


IntervalNumber = Annotated[int, integer_named("interval", low=1)]
LeaderId = Annotated[int, integer_named("leader", low=1)]
PolicyJson = Annotated[Policy, _policy]


@_internal("~TERM leader_id policy_json members_json", help="A leader takes office; open turns are excused")
def begin_term(
    ledger: Ledger,
    context: Context,
    _leader: LeaderId,
    policy: PolicyJson,
    members: Annotated[list[admission.LoggedMember], admission.decode_members],
) -> Reply:
    """The open interval goes on until it is due, so that the next turns come when followers expect them."""
    if ledger.intervals.open is not None:
        ledger.intervals.open.excuse = LEADER_CHANGED
    ledger.pushes.begin_term(context.at_ms)
    _set_policy(ledger, context, policy)
    admission.set_members(ledger, context, members)
    return OK


@_internal("~OPEN n due_at_ms leader_id policy_json [seed]", help="An interval begins")
def open_interval(
    ledger: Ledger,
    context: Context,
    number: IntervalNumber,
    due_at: Annotated[int, integer_named("due_at", low=0)],
    leader: LeaderId,
    policy: PolicyJson,
    seed: bytes = b"",
) -> Reply:
    """Give a turn to each active follower whose next turn is this interval."""
    intervals = ledger.intervals
    if intervals.open is not None:
        raise RefusedError(f"ERR interval {intervals.open.number} is still open")
    if number != intervals.last + 1:
        raise RefusedError(f"ERR interval {number} cannot follow interval {intervals.last}")

    _set_policy(ledger, context, policy)
    counting.note_gap(ledger, context)
    if context.rules < Rules.UPTIME:
        admission.readmit_before_rules_9(ledger, context)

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
        seed=seed if context.rules >= Rules.CURL_PROBES else b"",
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


@_internal("~CLOSE n leader_id excused [member_id ...] [FOUND findings]", help="An interval ends")
def close_interval(
    ledger: Ledger,
    context: Context,
    number: IntervalNumber,
    leader: LeaderId,
    lacked_quorum: Annotated[int, integer_named("excused", low=0, high=1)],
    *results: bytes,
) -> Reply:
    """The members named have answered. Since Rules.HEALTH_CHECKS the leader names only itself, and adds
    what all voting nodes have found."""
    answered_members, findings = _parse_results(context, results)
    intervals = ledger.intervals
    interval = intervals.open
    if interval is None or interval.number != number or intervals.verdict is not None:
        raise RefusedError(f"ERR interval {number} is not open")

    counting.note_gap(ledger, context)
    if lacked_quorum:
        ledger.pushes.interrupt(context.at_ms)
    intervals.deal(ledger.followers, intervals.undealt)  # none, if a leader has waited for its pieces

    all_terms = []
    if context.rules >= Rules.HEALTH_CHECKS:
        all_terms = ledger.terms.in_force_for(interval.turns)
        ledger.events.worked_on += len(all_terms) // 10  # deciding a turn is much less work than scoring it
        intervals.decided = decision.decide_turns(
            ledger, context, interval, all_terms, findings, answered_members
        )
    excuse = NO_QUORUM if lacked_quorum else interval.excuse
    verdict = decision.decide_interval(ledger, context, interval, all_terms, leader, excuse, answered_members)
    intervals.verdict = verdict
    intervals.silent_and_gone = 0

    # Deciding many turns is work enough for one entry. The first turn gives MongoDB the interval's summary.
    max_turns = 1 if _is_heavy(ledger, context) else _piece_size(ledger, context)
    _complete_turns(ledger, context, interval, verdict, max_turns)
    return OK


def _parse_results(context: Context, results: tuple[bytes, ...]) -> tuple[frozenset[str], Findings]:
    """Parse `[member_id ...] [FOUND findings]`. Raises RefusedError."""
    members = results
    findings = Findings([], {})
    if context.rules >= Rules.HEALTH_CHECKS and len(results) >= 2 and results[-2] == FOUND:
        members = results[:-2]
        findings = _findings(results[-1])
    return frozenset(arguments.follower_id(member) for member in members), findings


@_internal("~PIECE n", help="Deals or judges the next turns of a large interval")
def next_piece(ledger: Ledger, context: Context, number: IntervalNumber) -> Reply:
    """The ledger keeps how far it got, so any leader may ask for the next piece."""
    intervals = ledger.intervals
    if intervals.open is None or intervals.open.number != number or not intervals.unfinished:
        raise RefusedError(f"ERR interval {number} has no piece left")
    counting.note_gap(ledger, context)  # the rules may have been raised since ~CLOSE
    if intervals.verdict is None:
        _deal(ledger, context)
    else:
        _complete_turns(ledger, context, intervals.open, intervals.verdict, _piece_size(ledger, context))
    return OK


def _piece_size(ledger: Ledger, context: Context) -> int:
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
    ledger.events.worked_on += ledger.intervals.deal(ledger.followers, _piece_size(ledger, context))


def _complete_turns(
    ledger: Ledger, context: Context, interval: OpenInterval, verdict: Verdict, max_turns: int
) -> None:
    """Measure and score the next turns. With the last of them the interval is closed."""
    closed = verdict.closed
    is_first_piece = closed.expected > 0 and len(interval.turns) == closed.expected
    by_id = ledger.followers.by_id
    followers = [by_id[name] for name in islice(interval.turns, max_turns)]

    pipeline = TurnPipeline(ledger, context, interval, verdict)
    for follower in followers:
        pipeline.complete(follower)
    ledger.events.worked_on += len(followers)

    ledger.outbox.touch(context.index, followers)
    # MongoDB gets the summary before any balance of this interval: by it a restore knows not to pay again.
    has_rows = is_first_piece or pipeline.outcomes
    if has_rows and ledger.outbox.add_outcomes(context.index, closed, pipeline.outcomes):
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
        ledger.intervals.end_open()
        ledger.intervals.keep_closed(closed)
