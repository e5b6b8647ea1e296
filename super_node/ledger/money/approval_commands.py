"""The commands that approve a payout and its token, and the conditions of an export. See approval.py."""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import OK, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.money import approval, booking, journal
from super_node.ledger.money.books import PayoutBook
from super_node.ledger.money.journal import PaymentFile
from super_node.ledger.notification import payout_notices
from super_node.ledger.notification.notices import StaffNews
from super_node.ledger.points import payouts
from super_node.ledger.settings import TOKEN
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_MAX_TOKEN_BYTES = 128

_approver = partial(command, kind=WRITE, on=Ledger, group="rewards", admin=True)


class _SafeSettings(msgspec.Struct):
    token: str | None = None


@_approver(
    "MONEY APPROVE name fingerprint",
    words=4,
    rules=Rules.BOOKS,
    granted_with="period|commit",
    help="Approves the amounts and accounts of a payout",
)
def approve(ledger: Ledger, context: Context, words: Words) -> Reply:
    book = live_book(ledger, words[2])
    name = book.opened.payout
    user = context.actor.user
    is_approved = approval.is_current(ledger, context, book, book.approved)
    takes_two = context.rules >= Rules.TWO_PEOPLE and not book.is_imported
    # The maker can approve only what has changed since another user's approval, or retry that.
    may_follow = takes_two and book.approvals and (not is_approved or book.approvals[-1].user == user)
    if user == book.opened.user and not (book.is_imported or may_follow):
        raise RefusedError(f"ERR {user} has made payout '{name}': another user must approve it")
    fingerprint = approval.fingerprint(ledger, book)
    if words[3] != fingerprint.encode():
        raise RefusedError(f"ERR an account in payout '{name}' has just changed: review it again")
    if is_approved or (takes_two and user == approval.excluded_user(ledger, context, book)):
        return OK
    is_partial = takes_two and approval.has_own_changes(ledger, book, user)
    action = journal.APPROVE_PART if is_partial else journal.APPROVE
    if not is_partial:
        payout_notices.release(ledger, context, name)
    booking.post(ledger, context, action, payout=name, key=fingerprint)
    ledger.audit(context, "payout.approve", None, {"name": name})
    return OK


@_approver(
    "MONEY TOKEN name token",
    words=4,
    rules=Rules.TWO_PEOPLE,
    granted_with="money|approve",
    help="Approves the token of a payout's Safe file",
)
def approve_token(ledger: Ledger, context: Context, words: Words) -> Reply:
    book = live_book(ledger, words[2])
    name = book.opened.payout
    token = arguments.line(words[3], "token", _MAX_TOKEN_BYTES)
    if not book.tokens or (book.tokens[-1].key, book.tokens[-1].user) != (token, context.actor.user):
        booking.post(ledger, context, journal.APPROVE_TOKEN, payout=name, key=token)
        ledger.audit(context, "payout.token", None, {"name": name, "token": token})
    return OK


def before_export(ledger: Ledger, context: Context, book: PayoutBook, file: PaymentFile) -> None:
    """Raise RefusedError if a file's token is not approved. Notify the staff of a second file for the same
    payments, because the bank may execute both."""
    if context.rules < Rules.TWO_PEOPLE or not approval.is_required(ledger, context, book):
        payout_notices.release(ledger, context, book.opened.payout)
        return
    if file.format == "safe":
        token = arguments.json(file.settings.encode(), _SafeSettings, "file").token or ""
        _require_token(ledger, context, book, token.lower())
    if any(each.file and each.file.format == file.format for each, _ in book.exports):
        ledger.notify_staff(context, StaffNews.REISSUED, book.opened.payout)


def _require_token(ledger: Ledger, context: Context, book: PayoutBook, token: str) -> None:
    """A script for 0.10.0 may have the token only where it exports. It keeps working, but is reported.

    So does the download of a payout that was approved under 0.10.0, which approved no tokens."""
    name = book.opened.payout
    user = context.actor.user
    if any(each.key.lower() == token and each.user != user for each in book.tokens):
        return
    is_of_0_10 = book.approved is not None and book.approved.at < ledger.upgraded_at
    if (context.actor.in_browser and not is_of_0_10) or any(
        each.key.lower() != token for each in book.tokens
    ):
        how = "on the payout's page" if context.actor.in_browser else "with `payout NAME --approve`"
        raise RefusedError(
            f"ERR payout '{name}' has a new token: a user other than {user} must approve it {how}"
        )
    if token != str(ledger.settings.get(TOKEN)).lower():
        ledger.notify_staff(context, StaffNews.OWN_TOKEN, f"{name} {token}")


def book_of(ledger: Ledger, raw_name: bytes) -> PayoutBook:
    """Return what the books have of a payout. Raises RefusedError."""
    booking.require_current(ledger)
    name = arguments.claim_id(raw_name, "payout")
    if name not in ledger.books.payouts:
        raise RefusedError(f"ERR '{name}' is not a complete payout of money: `payouts` lists them")
    return ledger.books.payouts[name]


def live_book(ledger: Ledger, raw_name: bytes) -> PayoutBook:
    """Return the book of a payout that is not undone. Raises RefusedError."""
    book = book_of(ledger, raw_name)
    payouts.check_not_undone(ledger.payout_records[book.opened.payout])
    return book
