"""Lists the followers' own claims (REWARD CLAIM) until the payer marks them as paid.

Both commands require access to all keys, like the payout commands, so no owner can mark its own claim.
"""

from __future__ import annotations

from functools import partial

from super_node.commands import READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.points.claims import PAID, WAITING, OwnClaim, PaidClaim, PayoutClaim, key
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

CLAIMS_A_PAGE = 1000

_command = partial(command, on=Ledger, group="rewards", rules=Rules.PERIODS)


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
        ledger.audit(context, "claim", old, new, follower=claim.node, owner=claim.owner)
    return mark.at


def _named(ledger: Ledger, words: Words) -> OwnClaim:
    """Return the own claim that a command's arguments name. Raises RefusedError."""
    follower_id, claim_id = arguments.follower_id(words[2]), arguments.claim_id(words[3])
    claim = ledger.claims.get(key(ledger.known(follower_id).id, claim_id))
    if isinstance(claim, OwnClaim):
        return claim
    if claim is None:
        raise RefusedError(f"ERR {follower_id} has no accepted claim '{claim_id}'")
    if isinstance(claim, PayoutClaim):
        raise RefusedError(f"ERR claim '{claim_id}' belongs to payout '{claim.payout}': mark that as paid")
    raise RefusedError(f"ERR claim '{claim_id}' is from before the upgrade to 0.9.0, and needs no mark")
