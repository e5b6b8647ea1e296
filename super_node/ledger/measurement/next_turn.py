"""When a follower that reports by itself has its next turn."""

from __future__ import annotations

from super_node.commands import Reply, Simple
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.measurement.intervals import PIECE, PIECE_MS
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def next_turn_reply(ledger: Ledger, context: Context, follower: Follower) -> Reply:
    """Return OK, the interval of an active follower's next turn, and the milliseconds until that opens.

    The time is 0 if the open interval waits for the follower's report."""
    if ledger.intervals.waits_for(follower):
        return Simple(f"OK {ledger.intervals.last} 0")
    return Simple(f"OK {follower.next_turn} {ms_until(ledger, context, follower.next_turn)}")


def ms_until(ledger: Ledger, context: Context, number: int) -> int:
    """Return the milliseconds until a future interval opens, if nothing delays it."""
    interval = ledger.intervals.open
    length_ms = ledger.policy_in_force().interval_ms
    left_ms = 0
    if interval is not None:
        left_ms = interval.ends_at(length_ms) - context.at_ms
        if context.rules >= Rules.BOUNDED_WAITS:  # the log's time may have jumped, which ends no interval
            left_ms = min(max(left_ms, 0), length_ms)
        if context.rules >= Rules.PIECES:
            # Only this close counts: the errors of many would add up, and a late follower loses its turn.
            left_ms += (len(interval.turns) + ledger.intervals.undealt) // PIECE * PIECE_MS

    intervals_between = number - ledger.intervals.last - 1
    return max(0, intervals_between * length_ms + left_ms)
