"""Changes one follower's balance: a claim deducts points to be paid, an adjustment corrects. Each has an id
and happens once, however often it is asked for.
"""

from __future__ import annotations

from typing import Any

from super_node.commands import WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.points.claims import Adjustment, Claim, OwnClaim, PayoutClaim, key
from super_node.ledger.state import Context, Ledger

# How the ids of a payout's claims end where its name alone would be mistaken for another claim.
PAYOUTS_OWN = OF_PAYOUT, UNDONE = " (payout)", " (undone)"


def make_claim(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    claim_id: str,
    amount: int,
    penalty: int = 0,
    payout: str | None = None,
    *,
    owed_to: str | None = None,
) -> Claim:
    """Accepted if the balance covers it; else the penalty is due. A payout knows what it claims, or gives
    back: an amount below 0. owed_to: the owner ("": none) of an own claim, which waits until REWARD SETTLE
    marks it as paid."""
    ledger.begin_day(follower, context)
    accepted = payout is not None or amount <= follower.balance
    if accepted:
        follower.claimed += amount
        follower.balance -= amount
        ledger.events.amounts["claimed" if amount > 0 else "given back"] += abs(amount)
    else:
        follower.penalties += penalty
        follower.balance -= penalty
        ledger.events.amounts["penalty"] += penalty
    fields: dict[str, Any] = {
        "id": claim_id,
        "node": follower.id,
        "amount": amount,
        "at": context.at_ms,
        "accepted": accepted,
        "balance": follower.balance,
        "penalty": 0 if accepted else penalty,
        "applied_index": context.index,
    }
    made: Claim
    if payout is not None:
        made = PayoutClaim(**fields, payout=payout)
    elif accepted and owed_to is not None:
        made = OwnClaim(**fields, owner=owed_to)
        ledger.own_claims.add(made)
    else:
        made = Claim(**fields)
    if accepted:
        ledger.claims.add(made)
    else:
        ledger.refused_claims[follower.id] = made
    ledger.for_mongodb(made)
    ledger.changed(follower, context)
    return made


@command(
    "REWARD ADJUST name amount reason adjust-id",
    WRITE,
    on=Ledger,
    words=6,
    reach=Reach.FOLLOWER,
    admin=True,
    group="rewards",
    help="Corrects a balance by an amount, once per adjustment id, and returns the new balance",
)
def adjust(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Settles a dispute: what has happened stays as it is. Asked again, the first answer again."""
    limit = arguments.MAX_ADJUSTMENT
    follower_id, amount = arguments.follower_id(words[2]), context.whole(words[3], "amount", -limit, limit)
    reason = arguments.line(words[4], "reason", arguments.MAX_REASON_BYTES)
    adjust_id = arguments.claim_id(words[5], "adjust")
    follower = ledger.known(follower_id)
    first = ledger.adjustments.get(key(follower_id, adjust_id))
    if first is not None:
        if first.amount != amount:
            raise RefusedError(f"ERR adjust-id '{adjust_id}' was used for {first.amount} of {follower_id}")
        return first.balance
    if abs(follower.adjusted + amount) > limit:
        raise RefusedError(f"ERR all adjustments of {follower_id} together would pass {limit}")
    ledger.begin_day(follower, context)
    ledger.followers.idle.pop(follower.ordinal, None)
    follower.adjusted += amount
    follower.balance += amount
    made = Adjustment(
        id=adjust_id,
        node=follower_id,
        amount=amount,
        at=context.at_ms,
        reason=reason,
        balance=follower.balance,
        applied_index=context.index,
    )
    ledger.adjustments[key(follower_id, adjust_id)] = made
    new = {"balance": made.balance, "id": adjust_id, "reason": reason}
    ledger.audit(context, "adjustment", {"balance": made.balance - amount}, new, follower=follower_id)
    ledger.for_mongodb(made)
    ledger.changed(follower, context)
    ledger.events.cluster(f"adjusted {follower_id} by {amount}: {reason}")
    return made.balance


def claim_of(ledger: Ledger, follower: Follower, name: str) -> Claim | None:
    """What a payout has claimed for a follower. Older rules do not tell it from the follower's own claim."""
    if name not in ledger.payouts:
        return None
    found = ledger.claims.find(follower.id, name)
    if type(found) in (Claim, OwnClaim) and name in ledger.payout_records:  # the follower's own has that id
        return ledger.claims.find(follower.id, free_id(ledger, follower, name))
    return found


def free_id(ledger: Ledger, follower: Follower, wanted: str, ending: str = OF_PAYOUT) -> str:
    """An id for a payout's claim that no claim of the follower's own has."""
    while ledger.claims.is_own(follower.id, wanted):
        wanted += ending
    return wanted
