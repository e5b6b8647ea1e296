"""Changes one follower's balance: a claim deducts points to be paid, an adjustment corrects. Each has an id
and happens once, however often it is asked for.
"""

from __future__ import annotations

from typing import Annotated, Any

from super_node.commands import WRITE, Reach, RefusedError
from super_node.ledger import arguments, timekeeping
from super_node.ledger.arguments import FollowerId
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.points.claims import Adjustment, Claim, OwnClaim, PayoutClaim, key
from super_node.ledger.state import Context, Ledger

# How the ids of a payout's claims end where its name alone would be mistaken for another claim.
PAYOUT_SUFFIX = " (payout)"
REFUND_SUFFIX = " (undone)"
RESERVED_SUFFIXES = (PAYOUT_SUFFIX, REFUND_SUFFIX)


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
    """Deduct an amount if the balance covers it, or else the penalty. Return the stored claim.

    payout: the payout that makes the claim, which is always accepted. A refund has a negative amount.
    owed_to: the owner ("": none) of an own claim, which waits until REWARD SETTLE marks it as paid."""
    timekeeping.pass_boundaries(ledger, context, follower)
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
    claim: Claim
    if payout is not None:
        claim = PayoutClaim(**fields, payout=payout)
    elif accepted and owed_to is not None:
        claim = OwnClaim(**fields, owner=owed_to)
        ledger.own_claims.add(claim)
    else:
        claim = Claim(**fields)

    if accepted:
        ledger.claims.add(claim)
    else:
        ledger.refused_claims[follower.id] = claim
    ledger.for_mongodb(claim)
    timekeeping.note_change(ledger, context, follower)
    return claim


def _parse_adjustment(_ledger: Ledger, context: Context, raw: bytes) -> int:
    return context.whole(raw, "amount", -arguments.MAX_ADJUSTMENT, arguments.MAX_ADJUSTMENT)


def _parse_reason(raw: bytes) -> str:
    return arguments.line(raw, "reason", arguments.MAX_REASON_BYTES)


AdjustedPoints = Annotated[int, WithLedger(_parse_adjustment)]
ReasonOrEmpty = Annotated[str, _parse_reason]
AdjustId = Annotated[str, arguments.id_named("adjust")]


@handler(
    "REWARD ADJUST name amount reason adjust-id",
    WRITE,
    reach=Reach.FOLLOWER,
    admin=True,
    group="rewards",
    help="Corrects a balance by an amount, once per adjustment id, and returns the new balance",
)
def adjust(
    ledger: Ledger,
    context: Context,
    follower_id: FollowerId,
    amount: AdjustedPoints,
    reason: ReasonOrEmpty,
    adjust_id: AdjustId,
) -> int:
    """Settle a dispute without changing the history. A retry returns the first reply."""
    follower = ledger.known(follower_id)
    earlier = ledger.adjustments.get(key(follower_id, adjust_id))
    if earlier is not None:
        if earlier.amount != amount:
            raise RefusedError(f"ERR adjust-id '{adjust_id}' was used for {earlier.amount} of {follower_id}")
        return earlier.balance

    limit = arguments.MAX_ADJUSTMENT
    if abs(follower.adjusted + amount) > limit:
        raise RefusedError(f"ERR all adjustments of {follower_id} together would pass {limit}")

    timekeeping.pass_boundaries(ledger, context, follower)
    ledger.followers.idle.pop(follower.ordinal, None)
    follower.adjusted += amount
    follower.balance += amount
    adjustment = Adjustment(
        id=adjust_id,
        node=follower_id,
        amount=amount,
        at=context.at_ms,
        reason=reason,
        balance=follower.balance,
        applied_index=context.index,
    )
    ledger.adjustments[key(follower_id, adjust_id)] = adjustment
    ledger.adjustments_by_follower.setdefault(follower_id, []).append(adjustment)

    old = {"balance": adjustment.balance - amount}
    new = {"balance": adjustment.balance, "id": adjust_id, "reason": reason}
    ledger.audit(context, AuditAction.POINTS_ADJUST, old, new, follower=follower_id)
    ledger.for_mongodb(adjustment)
    timekeeping.note_change(ledger, context, follower)
    ledger.events.cluster(f"adjusted {follower_id} by {amount}: {reason}")
    return adjustment.balance


def claim_of(ledger: Ledger, follower: Follower, name: str) -> Claim | None:
    """Return a payout's claim for a follower. Older rules do not distinguish it from an own claim."""
    if name not in ledger.payouts:
        return None
    claim = ledger.claims.find(follower.id, name)
    if type(claim) in (Claim, OwnClaim) and name in ledger.payout_records:  # the follower's own has that id
        return ledger.claims.find(follower.id, free_id(ledger, follower, name))
    return claim


def free_id(ledger: Ledger, follower: Follower, claim_id: str, suffix: str = PAYOUT_SUFFIX) -> str:
    """Return an id for a payout's claim that no claim of the follower's own has."""
    while ledger.claims.is_own(follower.id, claim_id):
        claim_id += suffix
    return claim_id
