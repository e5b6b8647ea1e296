"""The commands that approve a payout and its token, and the conditions of an export. See approval.py."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import msgspec

from super_node.commands import OK, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import LookupKey
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.money import approval, booking
from super_node.ledger.money.book_arguments import LiveBook
from super_node.ledger.money.books import PayoutBook
from super_node.ledger.money.journal import PaymentFile
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.notification import payout_notices
from super_node.ledger.notification.addressed import notify_staff
from super_node.ledger.notification.notice_kinds import StaffNews
from super_node.ledger.settings import TOKEN
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_MAX_TOKEN_BYTES = 128

_approver = partial(handler, kind=WRITE, group="rewards", admin=True)


Token = Annotated[str, lambda raw: arguments.line(raw, "token", _MAX_TOKEN_BYTES)]


class _SafeSettings(msgspec.Struct):
    token: str | None = None


@_approver(
    "MONEY APPROVE name fingerprint",
    granted_with="period|commit",
    help="Approves the amounts and accounts of a payout",
)
def approve(ledger: Ledger, context: Context, book: LiveBook, fingerprint: LookupKey) -> Reply:
    if context.rules < Rules.TWO_PEOPLE or book.is_imported:
        return _approve_as_before_rules_11(ledger, context, book, fingerprint)

    user = context.actor.user
    is_approved = approval.is_current(ledger, context, book, book.approved)
    if user == book.opened.user:
        # The maker can approve only what has changed since another user's approval, or retry that.
        if not book.approvals:
            raise _own_payout_error(book)
        if is_approved and book.approvals[-1].user != user:
            raise _own_payout_error(book)
    elif context.rules >= Rules.APPROVERS_ADDRESS and _share_a_mailbox(ledger, user, book.opened.user):
        raise RefusedError(
            f"ERR {user} has the email address of {book.opened.user}, who has made payout '{book.name}': a "
            "user with another address must approve it"
        )
    _require_fingerprint(ledger, book, fingerprint)

    if is_approved or user == approval.excluded_user(ledger, context, book):
        return OK
    if approval.has_own_changes(ledger, book, user, may_be_maker=approval.has_unknown_maker(context, book)):
        _record_approval(ledger, context, JournalAction.APPROVE_PART, book, fingerprint)
    else:
        _record_approval(ledger, context, JournalAction.APPROVE, book, fingerprint)
    return OK


def _share_a_mailbox(ledger: Ledger, user: str, other_user: str) -> bool:
    """Whether one person gets the login links of both users."""
    login = ledger.logins.by_user.get(user)
    other = ledger.logins.by_user.get(other_user)
    return bool(login and other and login.email and login.email.lower() == other.email.lower())


def _approve_as_before_rules_11(
    ledger: Ledger, context: Context, book: PayoutBook, fingerprint: str
) -> Reply:
    """Approve a payout, including the approver's own changes. Imported payouts still have this rule."""
    if context.actor.user == book.opened.user and not book.is_imported:
        raise _own_payout_error(book)
    _require_fingerprint(ledger, book, fingerprint)

    if not approval.is_current(ledger, context, book, book.approved):
        _record_approval(ledger, context, JournalAction.APPROVE, book, fingerprint)
    return OK


def _own_payout_error(book: PayoutBook) -> RefusedError:
    return RefusedError(f"ERR {book.opened.user} has made payout '{book.name}': another user must approve it")


def _require_fingerprint(ledger: Ledger, book: PayoutBook, fingerprint: str) -> None:
    if fingerprint != approval.fingerprint(ledger, book):
        raise RefusedError(f"ERR an account in payout '{book.name}' has just changed: review it again")


def _record_approval(
    ledger: Ledger, context: Context, action: JournalAction, book: PayoutBook, fingerprint: str
) -> None:
    if action == JournalAction.APPROVE:
        payout_notices.release(ledger, context, book.name)
    booking.post_transaction(ledger, context, action, payout=book.name, key=fingerprint)
    ledger.audit(context, AuditAction.PAYOUT_APPROVE, None, {"name": book.name})


@_approver(
    "MONEY TOKEN name token",
    granted_with="money|approve",
    help="Approves the token of a payout's Safe file",
)
def approve_token(ledger: Ledger, context: Context, book: LiveBook, token: Token) -> Reply:
    """A retry changes nothing."""
    if book.tokens and book.tokens[-1].key == token and book.tokens[-1].user == context.actor.user:
        return OK

    booking.post_transaction(ledger, context, JournalAction.APPROVE_TOKEN, payout=book.name, key=token)
    ledger.audit(context, AuditAction.PAYOUT_TOKEN, None, {"name": book.name, "token": token})
    return OK


def before_export(ledger: Ledger, context: Context, book: PayoutBook, file: PaymentFile) -> None:
    """Raise RefusedError if a file's token is not approved. Notify the staff of a second file for the same
    payments, because the bank may execute both."""
    if context.rules < Rules.TWO_PEOPLE or not approval.is_required(ledger, context, book):
        payout_notices.release(ledger, context, book.name)
        return

    if file.format == "safe":
        token = arguments.json(file.settings.encode(), _SafeSettings, "file").token or ""
        _require_token(ledger, context, book, token.lower())
    if any(export.file and export.file.format == file.format for export, _ in book.exports):
        notify_staff(ledger, context, StaffNews.REISSUED, book.name)


def _require_token(ledger: Ledger, context: Context, book: PayoutBook, token: str) -> None:
    """Raise RefusedError unless another user has approved the token.

    Before Rules.APPROVED_TOKENS, two exports were only reported: one from the command line, and that of a
    payout that was approved under 0.10.0, which approved no tokens."""
    user = context.actor.user
    for approved in book.tokens:
        if approved.key.lower() == token and approved.user != user:
            return

    is_approver = book.approved is not None and book.approved.user == user
    has_approved_token = any(approved.key.lower() == token for approved in book.tokens)
    if context.rules >= Rules.APPROVED_TOKENS and is_approver and has_approved_token:
        example = "" if book.is_imported or book.opened.user == user else f", such as {book.opened.user},"
        raise RefusedError(
            f"ERR only {user} has approved the token of payout '{book.name}': another user{example} must "
            "export the Safe file"
        )

    was_approved_under_0_10 = book.approved is not None and book.approved.at < ledger.upgraded_at
    is_exempt = was_approved_under_0_10 or not context.actor.in_browser
    has_other_token = any(approved.key.lower() != token for approved in book.tokens)
    if context.rules >= Rules.APPROVED_TOKENS or has_other_token or not is_exempt:
        how = "on the payout's page" if context.actor.in_browser else "with `payout NAME --approve`"
        raise RefusedError(
            f"ERR payout '{book.name}' has a new token: a user other than {user} must approve it {how}"
        )

    if token != str(ledger.settings.get(TOKEN)).lower():
        notify_staff(ledger, context, StaffNews.OWN_TOKEN, f"{book.name} {token}")
