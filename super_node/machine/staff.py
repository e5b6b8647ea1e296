"""Proposed staff logins, which wait for a second user's confirmation.

The *staff* are the users who operate the cluster. A *login* is a user's account for the web pages, with a
role and the email address to which sign-in links are mailed.

A cluster can be set to require a second user's approval for each payout of money. A second user must then
also confirm three changes that are made on a web page: a new staff login, another role, and a colleague's new
email address. Otherwise one operator could approve payouts alone, by creating a second login or by having a
colleague's sign-in links mailed to the operator.

`LOGIN ADD` or `LOGIN ROLE` in machine/logins.py stores the proposal. Nothing else changes until a user
confirms the proposal with `LOGIN DECIDE`.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated

from super_node.commands import READ, WRITE, RefusedError
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.login_replies import OpenProposals
from super_node.ledger.enrollment.logins import Proposal
from super_node.ledger.handlers import handler
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.state import Context
from super_node.machine.logins import Directory, change_role, check_login, restore_user, set_login

# The decorator for this module's commands. commands.py explains its options.
_proposal_command = partial(
    handler,
    on=Directory,
    nested=False,  # not allowed inside MULTI or another command
    group="fleet",
    admin=True,
    granted_with="money|approve",  # an ACL rule that permits MONEY APPROVE also permits these commands
)


def _parse_decision(raw: bytes) -> bool:
    decision = raw.upper()
    if decision not in (b"CONFIRM", b"REJECT"):
        raise RefusedError("ERR give CONFIRM or REJECT")
    return decision == b"CONFIRM"


# A handler's annotations name the functions that parse its arguments. A serial is a proposal's number.
Serial = Annotated[int, arguments.integer_named("serial", low=1)]
IsConfirmed = Annotated[bool, _parse_decision]


@_proposal_command(
    "LOGIN PROPOSALS",
    READ,
    as_json=True,
    slow=True,
    help="Returns the staff logins that wait for a second user as JSON",
)
def list_proposals(directory: Directory, context: Context) -> OpenProposals:
    return OpenProposals(proposals=directory.ledger.logins.open_proposals(context.at_ms))


@_proposal_command(
    "LOGIN DECIDE serial CONFIRM|REJECT",
    WRITE,
    help="Confirms or rejects a proposed staff login; returns 0 if the proposal is no longer open",
)
def decide(directory: Directory, context: Context, serial: Serial, is_confirmed: IsConfirmed) -> bool:
    ledger = directory.ledger
    proposals = ledger.logins.open_proposals(context.at_ms)
    proposal = next((proposal for proposal in proposals if proposal.serial == serial), None)
    if proposal is None:
        return False

    if is_confirmed:
        _confirm(directory, context, proposal)
    ledger.logins.proposals.pop(proposal.user, None)
    action = AuditAction.USER_CONFIRM if is_confirmed else AuditAction.USER_REJECT
    ledger.audit(context, action, None, proposal.audited())
    return True


def _confirm(directory: Directory, context: Context, proposal: Proposal) -> None:
    if proposal.by == context.actor.user:
        raise RefusedError(f"ERR {proposal.by} has proposed this login: another user must confirm it")

    acl_rules = [rule.encode() for rule in proposal.rules]
    if proposal.changes_role:
        change_role(directory, proposal.user, proposal.role, acl_rules)
        return
    check_login(directory, proposal.user, proposal.role, proposal.email, acl_rules)

    # The proposed user may exist already, but be disabled or deleted. set_login rejects such a user, so the
    # revocation is undone first.
    restore_user(directory, proposal.user)
    set_login(directory, proposal.user, proposal.role, proposal.email, acl_rules)
    directory.mail(NoticeKind.INVITED, proposal.user)
