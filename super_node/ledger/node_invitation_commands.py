"""The commands that create and use the invitations for new machines (node_invitations.py)."""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.node_invitations import LONGEST_S, MOST_INVITATIONS, NodeInvitation
from super_node.ledger.notification.notices import StaffNews
from super_node.ledger.sites import parse_site, set_site
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

AUDITED = "invite node"  # the action in the audit trail
_FIX = "run `invite-node` on a machine of the cluster for a new token"
EXPIRED = f"the token has expired: {_FIX}"
_USED = f"ERR the token was already used: {_FIX}"
_UNKNOWN = f"ERR the token is unknown to this cluster, or expired long ago: {_FIX}"

_command = partial(command, on=Ledger, rules=Rules.NODE_INVITATIONS)


@_command(
    "NODE INVITE hash seconds replaces",
    WRITE,
    words=5,
    admin=True,
    group="cluster",
    help="Lets one machine join a managed cluster",
)
def invite(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A retry changes nothing. Expired invitations stay while there is room, for a precise refusal."""
    key = arguments.secret_hash(words[2]).decode()
    expires_at = context.at_ms + 1000 * arguments.duration(words[3], "seconds", 1, LONGEST_S)
    replaces = arguments.integer(words[4], "replaces", low=0)
    invitations = ledger.node_invitations
    if key in invitations:
        return OK
    if len(invitations) >= MOST_INVITATIONS:
        oldest = min(invitations, key=lambda each: (invitations[each].expires_at, each))
        if invitations[oldest].expires_at > context.at_ms:
            raise RefusedError(f"ERR there are {MOST_INVITATIONS} tokens: wait until one has expired")
        del invitations[oldest]
    invitations[key] = NodeInvitation(expires_at, replaces)
    ledger.audit(context, AUDITED, None, {"expires_at": expires_at, "replaces": replaces or None})
    return OK


@_command("~NODEINVITATION hash claim", READ, words=3, group="internal", help="Returns a valid invitation")
def read(ledger: Ledger, context: Context, words: Words) -> Reply:
    return msgspec.json.encode(_valid(ledger, context, words))


@_command(
    "~NODEJOIN hash claim site highest_id",
    WRITE,
    words=5,
    group="internal",
    help="Uses an invitation up, and returns the new node's id",
)
def join(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A retry with the same claim returns the same id. An id that has had a name is never given again."""
    invitation = _valid(ledger, context, words)
    site = parse_site(words[3])
    highest_id = arguments.integer(words[4], "highest_id", 1, 2**31 - 2)
    if not invitation.claim:
        invitation.claim = words[2].decode()
        invitation.node_id = max([highest_id, *ledger.sites]) + 1
        ledger.notify_staff(context.by(site), StaffNews.JOINED, str(invitation.node_id))
    set_site(ledger, context.by("(join)"), invitation.node_id, site)
    return invitation.node_id


def _valid(ledger: Ledger, context: Context, words: Words) -> NodeInvitation:
    invitation = ledger.node_invitations.get(arguments.secret_hash(words[1]).decode())
    claim = arguments.secret_hash(words[2]).decode()
    if invitation is None:
        raise RefusedError(_UNKNOWN)
    if invitation.claim not in ("", claim):
        raise RefusedError(_USED)
    if invitation.expires_at <= context.at_ms:
        raise RefusedError(f"ERR {EXPIRED}")
    return invitation
