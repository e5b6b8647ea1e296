"""Makes the followers' own claims (REWARD CLAIM), and lists them until the payer marks them as paid.

REWARD UNPAID and SETTLE require access to all keys, like the payout commands, so no owner can mark its own
claim.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated

from super_node.commands import READ, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import FollowerId
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.tenure_spans import Tenure
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.money.plans import read_plan
from super_node.ledger.points.balances import RESERVED_SUFFIXES, make_claim
from super_node.ledger.points.claims import Claim, ClaimState, OwnClaim, PaidClaim, PayoutClaim
from super_node.ledger.points.former_owners import claimant, is_admin
from super_node.ledger.points.payout_replies import WaitingClaim
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

CLAIMS_A_PAGE = 1000

_command = partial(handler, group="rewards")


def _parse_amount(_ledger: Ledger, context: Context, raw: bytes) -> int:
    amount = context.whole(raw, "amount")
    if amount <= 0:
        raise RefusedError("ERR amount must be positive")
    return amount


ClaimAmount = Annotated[int, WithLedger(_parse_amount)]
ClaimId = Annotated[str, arguments.claim_id]


@handler(
    "REWARD CLAIM name amount claim-id",
    WRITE,
    reach=Reach.FOLLOWER,
    group="rewards",
    help="Deducts an amount from a balance, once per claim id, and returns the new balance",
)
def claim_points(
    ledger: Ledger, context: Context, follower_id: FollowerId, amount: ClaimAmount, claim_id: ClaimId
) -> Reply:
    """A claim above the balance returns OVERCLAIM. A follower that has left or is banned may still claim
    what it has earned.

    The retry of an accepted claim always returns the first reply. The retry of a refused claim does so until
    the balance covers it, or the follower makes another claim."""
    penalty = ledger.policy_in_force().penalty
    if context.rules >= Rules.FREE_OVERCLAIMS:
        penalty = 0
    follower = ledger.known(follower_id)

    accepted = ledger.claims.find(follower_id, claim_id)
    if accepted is not None and not isinstance(accepted, PayoutClaim):
        _check_retry(ledger, context, accepted, amount)
        return accepted.answer(context.rules)

    refused = ledger.refused_claims.get(follower_id)
    if refused is not None and refused.id == claim_id and refused.amount == amount:
        may_retry = amount <= follower.balance and context.rules >= Rules.CLAIM_RETRY
        if not may_retry:
            return refused.answer(context.rules)

    is_reserved = context.rules >= Rules.PAYOUT_RECORDS and claim_id.endswith(RESERVED_SUFFIXES)
    if accepted is not None or is_reserved or claim_id in ledger.payouts:  # a payout's list never changes
        raise RefusedError(f"ERR claim-id '{claim_id}' belongs to a payout: take another")
    ledger.lineage.require_not_superseded()
    if context.rules >= Rules.UNPAID_POINTS:
        _require_no_pay_for_time(ledger, context)

    if context.rules < Rules.OWN_POINTS:
        owner = _claimant_before_own_points(ledger, context, follower)
    else:
        owner = claimant(ledger, context, follower, amount)
    claim = make_claim(ledger, context, follower, claim_id, amount, penalty, owed_to=owner)
    return claim.answer(context.rules)


def _require_no_pay_for_time(ledger: Ledger, context: Context) -> None:
    change = ledger.plans.at(context.at_ms)
    plan = read_plan(change.plan) if change else None
    if plan is not None and plan.basis == "time" and plan.pays_anything:
        raise RefusedError(
            "ERR the pay plan pays for time, so a claim would be paid twice: wait for the period's payout"
        )


def _claimant_before_own_points(ledger: Ledger, context: Context, follower: Follower) -> str | None:
    """Return the current owner, even if a former owner earned the points.

    Return None before Rules.PERIODS, when claims did not wait for payment."""
    if context.rules < Rules.PERIODS:
        return None
    return ledger.terms.of(follower.id).owner


def _check_retry(ledger: Ledger, context: Context, claim: Claim, amount: int) -> None:
    """Raise RefusedError if a command reuses an accepted claim's id for another claim."""
    if context.rules >= Rules.OWN_POINTS and not is_admin(context) and _is_of_former_owner(ledger, claim):
        raise RefusedError(f"ERR claim-id '{claim.id}' was used for a former owner: take another")
    if claim.amount != amount:
        raise RefusedError(f"ERR claim-id '{claim.id}' was used for {claim.amount} by {claim.node}")


def _is_of_former_owner(ledger: Ledger, claim: Claim) -> bool:
    terms = ledger.terms.of(claim.node)
    if isinstance(claim, OwnClaim) and claim.owner:
        return claim.owner != terms.owner
    return not Tenure.of(terms, terms.owner).contains(claim.at)


@_command(
    "REWARD UNPAID [name claim-id]",
    kind=READ,
    slow=True,
    help="Returns up to 1000 own claims that are not marked as paid, oldest first",
)
def unpaid(
    ledger: Ledger, _context: Context, raw_follower: bytes | None = None, raw_claim_id: bytes | None = None
) -> list[WaitingClaim]:
    """The page begins after the named claim, which may have been paid in the meantime."""
    after = None
    if raw_follower is not None:
        if raw_claim_id is None:
            raise RefusedError("ERR give both the name and the claim-id of the previous page's last claim")
        after = _require_own_claim(
            ledger, arguments.follower_id(raw_follower), arguments.claim_id(raw_claim_id)
        )

    return [
        WaitingClaim(
            follower=claim.node, owner=claim.owner or None, id=claim.id, points=claim.amount, at=claim.at
        )
        for claim in ledger.own_claims.waiting_after(after, CLAIMS_A_PAGE)
    ]


@_command(
    "REWARD SETTLE name claim-id",
    kind=WRITE,
    help="Marks a follower's own claim as paid, and returns when it was first marked",
)
def settle(ledger: Ledger, context: Context, follower_id: FollowerId, claim_id: ClaimId) -> int:
    claim = _require_own_claim(ledger, follower_id, claim_id)
    mark = ledger.own_claims.mark_of(claim)
    if mark is not None:
        return mark.at

    mark = PaidClaim(node=claim.node, id=claim.id, at=context.at_ms, applied_index=context.index)
    ledger.own_claims.mark_paid(claim, mark)
    ledger.for_mongodb(mark)

    old = {"id": claim.id, "points": claim.amount, "state": ClaimState.WAITING}
    new = old | {"state": ClaimState.PAID}
    owner = _audited_owner(ledger, context, claim)
    ledger.audit(context, AuditAction.CLAIM, old, new, follower=claim.node, owner=owner)
    return mark.at


def _audited_owner(ledger: Ledger, context: Context, claim: OwnClaim) -> str:
    """Return the owner of a claim's audit entry. The first owner also has the time before it was named."""
    if claim.owner or context.rules < Rules.OWN_POINTS:
        return claim.owner
    former_owners = ledger.terms.of(claim.node).former_owners
    if former_owners and claim.at <= former_owners[0].until:
        return former_owners[0].owner
    return ""


def _require_own_claim(ledger: Ledger, follower_id: str, claim_id: str) -> OwnClaim:
    """Return a follower's own claim. Raises RefusedError."""
    claim = ledger.claims.find(ledger.known(follower_id).id, claim_id)
    if isinstance(claim, OwnClaim):
        return claim
    if claim is None:
        raise RefusedError(f"ERR {follower_id} has no accepted claim '{claim_id}'")
    if isinstance(claim, PayoutClaim):
        raise RefusedError(f"ERR claim '{claim_id}' belongs to payout '{claim.payout}': mark that as paid")
    raise RefusedError(f"ERR claim '{claim_id}' is from before the upgrade to 0.9.0, and needs no mark")
