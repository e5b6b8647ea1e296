"""Proposals: while payouts require approval, a second user confirms each staff login that a page sets up.

Otherwise an operator could invite a second self, or redirect another user's login links. `LOGIN ADD` in
machine/logins.py stores the proposal, and nothing else changes until the decision.
"""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.notification import notices
from super_node.machine.logins import Directory, check_login, restore_user, set_login
from super_node.runtime.rules import Rules

_approver = partial(
    command,
    on=Directory,
    nested=False,
    rules=Rules.TWO_PEOPLE,
    group="fleet",
    admin=True,
    granted_with="money|approve",
)


@_approver(
    "LOGIN PROPOSALS",
    READ,
    words=2,
    slow=True,
    help="Returns the staff logins that wait for a second user as JSON",
)
def list_proposals(directory: Directory, _words: Words) -> Reply:
    proposals = directory.ledger.logins.open_proposals(directory.context.at_ms)
    return msgspec.json.encode({"proposals": proposals})


@_approver(
    "LOGIN DECIDE serial CONFIRM|REJECT",
    WRITE,
    words=4,
    help="Confirms or rejects a proposed staff login; returns 0 if the proposal is no longer open",
)
def decide(directory: Directory, words: Words) -> Reply:
    ledger, context = directory.ledger, directory.context
    serial = arguments.integer(words[2], "serial", low=1)
    decision = words[3].decode("latin-1").lower()
    if decision not in ("confirm", "reject"):
        raise RefusedError("ERR give CONFIRM or REJECT")
    proposal = next((it for it in ledger.logins.open_proposals(context.at_ms) if it.serial == serial), None)
    if proposal is None:
        return 0
    if decision == "confirm":
        if proposal.by == context.actor.user:
            raise RefusedError(f"ERR {proposal.by} has proposed this login: another user must confirm it")
        rules = [each.encode() for each in proposal.rules]
        check_login(directory, proposal.user, proposal.role, proposal.email, rules)
        restore_user(directory, proposal.user)
        set_login(directory, proposal.user, proposal.role, proposal.email, rules)
        directory.mail(notices.INVITED, proposal.user)
    ledger.logins.proposals.pop(proposal.user, None)
    ledger.audit(context, f"user.{decision}", None, {"name": proposal.user, "email": proposal.email})
    return 1
