"""Checks that the ledger does not contradict itself. Every digest and every loaded snapshot runs them."""

from __future__ import annotations

from super_node.ledger.enrollment.followers import ACTIVE, BANNED, LEFT
from super_node.ledger.state import InvariantError, Ledger


def check_ledger(ledger: Ledger) -> None:
    """Raise InvariantError unless balance = earned − penalties − claimed + adjusted for every follower,
    and all else holds that the rules rely on."""
    counts = {ACTIVE: 0, BANNED: 0, LEFT: 0}
    for ordinal, follower in enumerate(ledger.followers.in_order):
        if follower.state not in counts:
            raise InvariantError(f"{follower.id} is in the unknown state {follower.state}")
        counts[follower.state] += 1
        due = follower.earned - follower.penalties - follower.claimed + follower.adjusted
        if follower.balance != due:
            raise InvariantError(f"balance of {follower.id} is {follower.balance}, its sums give {due}")
        if ledger.followers.balances[ordinal] != follower.balance:
            raise InvariantError(f"the balance of {follower.id} is not what REWARD TOP would say")
        if follower.ordinal != ordinal or ledger.followers.by_id.get(follower.id) is not follower:
            raise InvariantError(f"{follower.id} is out of join order")
        if follower.state == BANNED and follower.banned_until is None:
            raise InvariantError(f"{follower.id} is banned without an end")

    for name, payout in ledger.payouts.items():
        if not 0 <= payout.done <= payout.total <= len(ledger.followers.in_order):
            raise InvariantError(f"payout {name} got to {payout.done} of {payout.total} followers")
    if counts != ledger.followers.counts:
        raise InvariantError(f"states are counted as {ledger.followers.counts} but are {counts}")
    if contradiction := ledger.books.contradiction():
        raise InvariantError(contradiction)
    _check_intervals(ledger)
    _check_outbox(ledger)


def _check_intervals(ledger: Ledger) -> None:
    intervals = ledger.intervals
    if (intervals.coming, intervals.silent_and_gone) != intervals.derived(ledger.followers):
        raise InvariantError("the turns to come are not the next turns of the active followers")
    dealing = intervals.open is not None and intervals.verdict is None
    last_dealt = intervals.last - 1 if dealing else intervals.last
    if any(number <= last_dealt for number in intervals.coming):
        raise InvariantError("a turn is still to come in an interval that was closed")
    if any(number > intervals.last for number in intervals.closed):
        raise InvariantError("an interval is closed that was never opened")
    if intervals.open is not None and intervals.open.number in intervals.closed:
        raise InvariantError(f"interval {intervals.open.number} is open and closed")
    if intervals.verdict is not None and not (intervals.open and intervals.open.turns):
        raise InvariantError("there is a verdict, but no turn to judge")


def _check_outbox(ledger: Ledger) -> None:
    outbox = ledger.outbox
    size = sum(len(record.outcomes) for record in outbox.records)
    if outbox.bytes != size or size > outbox.max_bytes:
        raise InvariantError(f"the outbox counts {outbox.bytes} bytes of {outbox.max_bytes} wrongly")
    if outbox.record_rows != sum(record.size for record in outbox.records):
        raise InvariantError("the outbox counts its rows wrongly")
    for name, indexes in (
        ("outcomes", [record.applied_index for record in outbox.records]),
        ("rows", [row.applied_index for row in outbox.rows]),
        ("terms", [terms.applied_index for terms in outbox.terms.values()]),
        ("changes", [follower.applied_index for follower in outbox.changed()]),
    ):
        if indexes != sorted(indexes) or (indexes and indexes[0] <= outbox.projected_index):
            raise InvariantError(f"the outbox holds {name} out of order or already projected")
