"""Makes the followers' own claims (REWARD CLAIM), and lists them until the payer marks them as paid.

REWARD UNPAID and SETTLE require access to all keys, like the payout commands, so no owner can mark its own
claim.
"""

from __future__ import annotations

from functools import partial

from super_node.commands import READ, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.tenure import Tenure
from super_node.ledger.points.balances import PAYOUTS_OWN, make_claim
from super_node.ledger.points.claims import PAID, WAITING, Claim, OwnClaim, PaidClaim, PayoutClaim
from super_node.ledger.points.former_owners import claimant, is_admin
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

CLAIMS_A_PAGE = 1000

_command = partial(command, on=Ledger, group="rewards", rules=Rules.PERIODS)


@command(
    "REWARD CLAIM name amount claim-id",
    WRITE,
    on=Ledger,
    words=5,
    reach=Reach.FOLLOWER,
    group="rewards",
    help="Deducts an amount from a balance, once per claim id, and returns the new balance",
)
def claim(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Asked again, the first answer again: for ever if it was accepted, else until the balance covers it or
    the follower makes another claim.

    More than the balance: OVERCLAIM and one penalty. A follower that left or is banned keeps what it earned
    and may claim it.
    """
    follower_id, amount = arguments.follower_id(words[2]), context.whole(words[3], "amount")
    if amount <= 0:
        raise RefusedError("ERR amount must be positive")
    claim_id = arguments.claim_id(words[4])
    penalty = ledger.policy_in_force().penalty
    follower = ledger.known(follower_id)
    first = ledger.claims.find(follower_id, claim_id)
    if first is not None and not isinstance(first, PayoutClaim):
        if context.rules >= Rules.OWN_POINTS and not is_admin(context) and _is_of_former_owner(ledger, first):
            raise RefusedError(f"ERR claim-id '{claim_id}' was used for a former owner: take another")
        if first.amount != amount:
            raise RefusedError(f"ERR claim-id '{claim_id}' was used for {first.amount} by {follower_id}")
        return first.answer()
    refused = ledger.refused_claims.get(follower_id)
    same = refused is not None and (refused.id, refused.amount) == (claim_id, amount)
    if refused is not None and same and (amount > follower.balance or context.rules < Rules.CLAIM_RETRY):
        return refused.answer()
    reserved = context.rules >= Rules.PAYOUT_RECORDS and claim_id.endswith(PAYOUTS_OWN)
    if first is not None or reserved or claim_id in ledger.payouts:  # whose list is the same for ever
        raise RefusedError(f"ERR claim-id '{claim_id}' belongs to a payout: take another")
    ledger.lineage.require_not_superseded()
    owner = ledger.terms.of(follower_id).owner if context.rules >= Rules.PERIODS else None
    if context.rules >= Rules.OWN_POINTS:
        owner = claimant(ledger, context, follower, amount)
    return make_claim(ledger, context, follower, claim_id, amount, penalty, owed_to=owner).answer()


def _is_of_former_owner(ledger: Ledger, made: Claim) -> bool:
    terms = ledger.terms.of(made.node)
    if isinstance(made, OwnClaim) and made.owner:
        return made.owner != terms.owner
    return not Tenure.of(terms, terms.owner).contains(made.at)


@_command(
    "REWARD UNPAID [name claim-id]",
    kind=READ,
    words=(2, 4),
    slow=True,
    help="Returns up to 1000 own claims that are not marked as paid, oldest first",
)
def unpaid(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """The page begins after the named claim, which may have been paid in the meantime."""
    if len(words) == 3:
        raise RefusedError("ERR give both the name and the claim-id of the previous page's last claim")
    page = ledger.own_claims.waiting_after(_named(ledger, words) if words[2:] else None, CLAIMS_A_PAGE)
    return [[each.node, each.owner or None, each.id, each.amount, each.at] for each in page]


@_command(
    "REWARD SETTLE name claim-id",
    kind=WRITE,
    words=4,
    help="Marks a follower's own claim as paid, and returns when it was first marked",
)
def settle(ledger: Ledger, context: Context, words: Words) -> Reply:
    claim = _named(ledger, words)
    mark = ledger.own_claims.mark_of(claim)
    if mark is None:
        mark = PaidClaim(node=claim.node, id=claim.id, at=context.at_ms, applied_index=context.index)
        ledger.own_claims.mark_paid(claim, mark)
        ledger.for_mongodb(mark)
        old, new = ({"id": claim.id, "points": claim.amount, "state": each} for each in (WAITING, PAID))
        owner, formers = claim.owner, ledger.terms.of(claim.node).former_owners
        if not owner and context.rules >= Rules.OWN_POINTS and formers and claim.at <= formers[0].until:
            owner = formers[0].owner  # the first owner also has the time before it was named
        ledger.audit(context, "claim", old, new, follower=claim.node, owner=owner)
    return mark.at


def _named(ledger: Ledger, words: Words) -> OwnClaim:
    """Return the own claim that a command's arguments name. Raises RefusedError."""
    follower_id, claim_id = arguments.follower_id(words[2]), arguments.claim_id(words[3])
    claim = ledger.claims.find(ledger.known(follower_id).id, claim_id)
    if isinstance(claim, OwnClaim):
        return claim
    if claim is None:
        raise RefusedError(f"ERR {follower_id} has no accepted claim '{claim_id}'")
    if isinstance(claim, PayoutClaim):
        raise RefusedError(f"ERR claim '{claim_id}' belongs to payout '{claim.payout}': mark that as paid")
    raise RefusedError(f"ERR claim '{claim_id}' is from before the upgrade to 0.9.0, and needs no mark")
