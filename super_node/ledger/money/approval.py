"""Decides whether two different users have seen all that a payment file would contain.

| what | is seen by |
| --- | --- |
| an amount | the payout's maker, and whoever approves the payout |
| an account and its holder | whoever entered it, and whoever makes or approves the payout after that |
| that a paid payment is open again | whoever reopened it, and whoever approves the payout after that |
| a Safe file's token | whoever approves that token, and whoever exports the file |

So an approval does not cover the approver's own changes. It is then recorded as APPROVE_PART, and any other
user completes it, even the maker. Two users are therefore always enough. If the maker is unknown, the first
approval is recorded in the same way, because it may be the maker's.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from super_node.commands import RefusedError
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.journal import LEDGER_USER, Transaction
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_UNKNOWN = ""  # the author of a change that the audit trail does not have


class _PayeeChange(NamedTuple):
    """A change of an owner's account, or of its holder."""

    owner: str
    action: AuditAction
    author: str


def account_of(ledger: Ledger, payment: BookedPayment) -> str:
    """Return where a payment goes. Until it is exported, that is the owner's current account."""
    if payment.state != PaymentState.DUE or ledger.books.payouts[payment.payout].is_imported:
        return payment.account
    owner = ledger.owners.get(payment.owner)
    return owner.account if owner else ""


def fingerprint(ledger: Ledger, book: PayoutBook) -> str:
    """Return the fingerprint of a payout as it is now."""
    return fingerprint_of(
        (payment.owner, payment.amount, account_of(ledger, payment)) for payment in book.in_order
    )


def fingerprint_of(payments: Iterable[tuple[str, str, str]]) -> str:
    """Return the hash of each payment's owner, amount and account."""
    rows = (f"{owner} {amount} {account}\n" for owner, amount, account in payments)
    return hashlib.sha256("".join(rows).encode()).hexdigest()


def is_required(ledger: Ledger, context: Context, book: PayoutBook) -> bool:
    """Whether the payout requires a second user."""
    return bool(book.payments) and not book.is_imported and ledger.requires_approval(context.at_ms)


def is_current(ledger: Ledger, context: Context, book: PayoutBook, approval: Transaction | None) -> bool:
    """Whether the accounts, and the holders of the open payments, are still those of an approval."""
    if approval is None or approval.key != fingerprint(ledger, book):
        return False
    if context.rules < Rules.TWO_PEOPLE:
        return True
    if book.was_reopened_after(approval):
        return False

    # The fingerprint covers the accounts, but not their holders.
    owners = {payment.owner for payment in book.in_order if payment.state in OPEN_STATES}
    return all(change.action == AuditAction.OWNER_ACCOUNT for change in _changes(ledger, owners, approval))


def lacks_approval(ledger: Ledger, context: Context, book: PayoutBook) -> bool:
    """Whether the payout needs an approval that it does not have."""
    return is_required(ledger, context, book) and not is_current(ledger, context, book, book.approved)


def require_approval(ledger: Ledger, context: Context, book: PayoutBook) -> None:
    """Raise RefusedError if the payout needs an approval that it does not have."""
    if not lacks_approval(ledger, context, book):
        return

    if book.approved and book.was_reopened_after(book.approved):
        reason = "a payment was reopened since its approval"
    elif not book.approved and has_unknown_maker(context, book):
        reason = "a restore has lost who made it, so it needs two approvals"
    elif book.approvals:
        reason = "an account has changed since its approval"
    else:
        reason = "the plan requires approval"

    excluded = excluded_user(ledger, context, book)
    approver = f"a user other than {excluded}" if excluded else "a user who has not changed it"
    if has_unknown_maker(context, book) and not book.approvals:
        approver = "two different users"
    raise RefusedError(
        f"ERR payout '{book.name}' is not approved, and {reason}: {approver} must run `payout NAME --approve`"
    )


def excluded_user(ledger: Ledger, context: Context, book: PayoutBook) -> str:
    """Return the user whose approval would add nothing to a payout that lacks one; "" if there is none."""
    if context.rules < Rules.TWO_PEOPLE or not book.approvals:
        return book.opened.user
    latest = book.approvals[-1]
    return latest.user if is_current(ledger, context, book, latest) else ""


def sole_author(ledger: Ledger, book: PayoutBook) -> str:
    """Return who changed payees or reopened payments after the approval; "" unless exactly one user did."""
    if book.approved is None:
        return ""
    owners = _owners_paid_to_current_account(ledger, book)
    authors = {change.author for change in _changes(ledger, owners, book.approved)}
    authors |= {reopening.user for reopening in book.reopened if reopening.serial > book.approved.serial}
    if len(authors) != 1 or _UNKNOWN in authors:
        return ""
    return authors.pop()


def has_unknown_maker(context: Context, book: PayoutBook) -> bool:
    """A restore books a payout by itself if MongoDB had its record, but not yet its journal."""
    return context.rules >= Rules.UNKNOWN_MAKERS and book.opened.user == LEDGER_USER and not book.is_imported


def has_own_changes(ledger: Ledger, book: PayoutBook, user: str, *, may_be_maker: bool = False) -> bool:
    """Whether the payout has a change that this user may be the only one to have seen."""
    review = _latest_review_by_another(book, user)
    if may_be_maker and review is book.opened:
        return True

    for reopening in book.reopened:
        if reopening.user == user and reopening.serial > review.serial:
            return True

    latest_authors: dict[tuple[str, AuditAction], str] = {}
    for change in _changes(ledger, _owners_paid_to_current_account(ledger, book), review):
        latest_authors.setdefault((change.owner, change.action), change.author)

    if review is book.opened:  # an account may also have changed while the payout was being recorded
        for payment in book.in_order:
            if payment.account != account_of(ledger, payment):
                latest_authors.setdefault((payment.owner, AuditAction.OWNER_ACCOUNT), _UNKNOWN)

    authors = set(latest_authors.values())
    return user in authors or _UNKNOWN in authors


def _latest_review_by_another(book: PayoutBook, user: str) -> Transaction:
    """Return the latest approval by another user, or else the transaction that opened the payout."""
    for approval in reversed(book.approvals):
        if approval.user != user:
            return approval
    return book.opened


def _owners_paid_to_current_account(ledger: Ledger, book: PayoutBook) -> set[str]:
    owners = set()
    for payment in book.in_order:
        owner = ledger.owners.get(payment.owner)
        if owner is None or payment.state.is_owed_again:
            continue
        if account_of(ledger, payment) == owner.account:
            owners.add(payment.owner)
    return owners


def _changes(ledger: Ledger, owners: set[str], since: Transaction) -> Iterator[_PayeeChange]:
    """Yield each change of these owners' accounts or holders after a transaction, newest first.

    A change in the transaction's own log entry counts as later."""
    changed_owners = set()
    for owner_id in owners:
        owner = ledger.owners.get(owner_id)
        if owner is not None and owner.applied_index >= since.applied_index:
            changed_owners.add(owner_id)
    if not changed_owners:
        return

    for entry in reversed(ledger.audit_trail.entries):
        if entry.applied_index < since.applied_index:
            return
        if entry.owner not in changed_owners:
            continue
        renames_holder = entry.action == AuditAction.OWNER_NAME and not ledger.owners[entry.owner].holder
        if renames_holder or entry.action in (AuditAction.OWNER_ACCOUNT, AuditAction.OWNER_HOLDER):
            yield _PayeeChange(entry.owner, AuditAction(entry.action), entry.user)

    # The audit trail has dropped older entries.
    for owner_id in changed_owners:
        yield _PayeeChange(owner_id, AuditAction.OWNER_HOLDER, _UNKNOWN)
