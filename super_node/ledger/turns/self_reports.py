"""FOLLOWER REPORT, with which a follower answers its own turn."""

from __future__ import annotations

from typing import Annotated

from super_node.commands import WRITE, Error, Reach, RefusedError, Reply
from super_node.ledger import arguments, timekeeping
from super_node.ledger.arguments import OutsideId, integer_named
from super_node.ledger.enrollment import admission
from super_node.ledger.enrollment.followers import BANNED, LEFT, BanReason, Follower, TurnOutcome
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import push_commands
from super_node.ledger.measurement.next_turn import ms_until, next_turn_reply
from super_node.ledger.points.policy import Policy
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


@handler(
    "FOLLOWER REPORT name interval data",
    WRITE,
    reach=Reach.FOLLOWER,
    group="followers",
    help="Reports for a follower's turn, and returns its next turn",
)
def report(
    ledger: Ledger,
    context: Context,
    name: OutsideId,
    number: Annotated[int, integer_named("interval")],
    data: bytes,
) -> Reply:
    """A report counts once, if it is in the log between its ~OPEN and its ~CLOSE. Where a check or a
    maintenance decides the turn, only its data are kept. A retry is OK again, and changes nothing."""
    if len(data) > arguments.MAX_DATA_BYTES:
        raise RefusedError(f"ERR data is longer than {arguments.MAX_DATA_BYTES} bytes")
    policy = ledger.policy_in_force()
    follower = ledger.known(name)
    if follower.state == BANNED:
        admission.refuse_banned(follower, context)
    if follower.state == LEFT:
        raise RefusedError(f"NOFOLLOWER {name} has left; JOIN again")

    interval = ledger.intervals.open
    ledger.intervals.deal_to(ledger.followers, follower)
    if interval is None or interval.number != number or name not in interval.turns:
        return _report_out_of_turn(ledger, context, follower, number, policy)

    if interval.turns[name] is None:
        if ledger.intervals.verdict is not None:
            raise RefusedError(f"NOTURN {name} is late: interval {number} is over")
        interval.turns[name] = data
        interval.answered += 1
        if interval.is_gone(follower):
            ledger.intervals.silent_and_gone -= 1
        push_commands.reported(ledger, context, follower)
        if follower.spam:
            follower.spam = 0
            timekeeping.note_change(ledger, context, follower)
    return next_turn_reply(ledger, context, follower)


def _report_out_of_turn(
    ledger: Ledger, context: Context, follower: Follower, number: int, policy: Policy
) -> Reply:
    """Count a report as spam, unless it is for the follower's own turn or for the interval of its JOIN."""
    name = follower.id
    interval = ledger.intervals.open
    outcome = follower.outcome_of(number)
    if outcome == TurnOutcome.HIT:
        return next_turn_reply(ledger, context, follower)
    if outcome is not None and context.rules >= Rules.LATE_REPORTS:
        raise RefusedError(f"NOTURN {name} is late: its turn in interval {number} was {outcome}")
    if number == follower.next_turn:
        wait_ms = ms_until(ledger, context, number)
        # Not raised, which is slower: while scoring is behind, all followers report early and repeat it.
        return Error(f"NOTURN {name}: interval {number}, its next turn, opens in {wait_ms} ms")
    if interval is not None and interval.number == number and follower.joined_at >= interval.opened_at:
        raise RefusedError(
            f"NOTURN {name} joined during interval {number}: its first turn is {follower.next_turn}"
        )

    follower.spam += 1
    refusal = f"NOTURN {name} has no turn in interval {number}, "
    refusal += "none is open" if interval is None else f"open is {interval.number}"
    refusal += f"; out of turn {follower.spam} of {policy.max_spam}"
    if follower.spam >= policy.max_spam:
        admission.ban(ledger, context, follower, BanReason.SPAM, policy.ban_cooldown_s)
        refusal += f": banned for {policy.ban_cooldown_s} seconds"
    timekeeping.note_change(ledger, context, follower)
    return Error(refusal)
