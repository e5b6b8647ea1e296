"""The commands that create and use the invitations for new machines (node_invitations.py)."""

from __future__ import annotations

from typing import Annotated

from super_node.commands import OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import SecretHash
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.node_invitations import MAX_INVITATIONS, MAX_VALID_S, NodeInvitation
from super_node.ledger.notification.addressed import notify_staff
from super_node.ledger.notification.notice_kinds import StaffNews
from super_node.ledger.sites import parse_site, set_site
from super_node.ledger.state import Context, Ledger

_FIX = "run `invite-node` on a machine of the cluster for a new token"
EXPIRED = f"the token has expired: {_FIX}"
_USED = f"ERR the token was already used: {_FIX}"
_UNKNOWN = f"ERR the token is unknown to this cluster, or expired long ago: {_FIX}"


def _parse_validity(raw: bytes) -> int:
    return arguments.duration(raw, "seconds", 1, MAX_VALID_S)


ValidSeconds = Annotated[int, _parse_validity]
ReplacedNode = Annotated[int, arguments.integer_named("replaces", low=0)]


@handler(
    "NODE INVITE hash seconds replaces",
    WRITE,
    admin=True,
    group="cluster",
    help="Lets one machine join a managed cluster",
)
def invite(
    ledger: Ledger, context: Context, token_hash: SecretHash, valid_s: ValidSeconds, replaces: ReplacedNode
) -> Reply:
    """A retry changes nothing. Expired invitations stay while there is room, for a precise refusal."""
    key = token_hash.decode()
    invitations = ledger.node_invitations
    if key in invitations:
        return OK

    if len(invitations) >= MAX_INVITATIONS:
        oldest = min(invitations, key=lambda other: (invitations[other].expires_at, other))
        if invitations[oldest].expires_at > context.at_ms:
            raise RefusedError(f"ERR there are {MAX_INVITATIONS} tokens: wait until one has expired")
        del invitations[oldest]

    expires_at = context.at_ms + 1000 * valid_s
    invitations[key] = NodeInvitation(expires_at, replaces)
    ledger.audit(
        context, AuditAction.INVITE_NODE, None, {"expires_at": expires_at, "replaces": replaces or None}
    )
    return OK


@handler(
    "~NODEINVITATION hash claim", READ, as_json=True, group="internal", help="Returns a valid invitation"
)
def read(ledger: Ledger, context: Context, token_hash: SecretHash, claim: SecretHash) -> NodeInvitation:
    return _require_invitation(ledger, context, token_hash, claim)


@handler(
    "~NODEJOIN hash claim site highest_id",
    WRITE,
    group="internal",
    help="Uses an invitation up, and returns the new node's id",
)
def join(
    ledger: Ledger,
    context: Context,
    token_hash: SecretHash,
    claim: SecretHash,
    raw_site: bytes,
    raw_highest_id: bytes,
) -> int:
    """A retry with the same claim returns the same id. An id that has had a name is never given again."""
    invitation = _require_invitation(ledger, context, token_hash, claim)
    site = parse_site(raw_site)
    highest_id = arguments.integer(raw_highest_id, "highest_id", 1, 2**31 - 2)

    if not invitation.claim:
        invitation.claim = claim.decode()
        invitation.node_id = max([highest_id, *ledger.sites]) + 1
        notify_staff(ledger, context.by(site), StaffNews.JOINED, str(invitation.node_id))
    set_site(ledger, context.by("(join)"), invitation.node_id, site)
    return invitation.node_id


def _require_invitation(ledger: Ledger, context: Context, token_hash: bytes, claim: bytes) -> NodeInvitation:
    invitation = ledger.node_invitations.get(token_hash.decode())
    if invitation is None:
        raise RefusedError(_UNKNOWN)
    if invitation.claim not in ("", claim.decode()):
        raise RefusedError(_USED)
    if invitation.expires_at <= context.at_ms:
        raise RefusedError(f"ERR {EXPIRED}")
    return invitation
