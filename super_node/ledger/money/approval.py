"""Decides whether two different users have seen all that a payment file would contain.

| what | is seen by |
| --- | --- |
| an amount | the payout's maker, and whoever approves the payout |
| an account and its holder | whoever entered it, and whoever makes or approves the payout after that |
| that a paid payment is open again | whoever reopened it, and whoever approves the payout after that |
| a Safe file's token | whoever approves that token, and whoever exports the file |

So an approval does not cover the approver's own changes. It is then recorded as APPROVE_PART, and any other
user completes it, even the maker. Two users are therefore always enough.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

from super_node.commands import RefusedError
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.journal import CANCELLED, DUE, OPEN_STATES, RETURNED, Transaction
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_ACCOUNT, _HOLDER, _NAME = "owner.account", "owner.holder", "owner.name"  # actions in the audit trail
_UNKNOWN = ""  # the author of a change that the audit trail does not have


def account_of(ledger: Ledger, payment: BookedPayment) -> str:
    """Return where a payment goes. Until it is exported, that is the owner's current account."""
    if payment.state != DUE or ledger.books.payouts[payment.payout].is_imported:
        return payment.account
    owner = ledger.owners.get(payment.owner)
    return owner.account if owner else ""


def fingerprint(ledger: Ledger, book: PayoutBook) -> str:
    """Return the fingerprint of a payout as it is now."""
    return fingerprint_of((each.owner, each.amount, account_of(ledger, each)) for each in book.in_order)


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
    if book.reopened and approval.serial < book.reopened[-1].serial:
        return False
    owners = {each.owner for each in book.in_order if each.state in OPEN_STATES}
    return all(action == _ACCOUNT for _, action, _ in _changes(ledger, owners, approval))


def lacks_approval(ledger: Ledger, context: Context, book: PayoutBook) -> bool:
    """Whether the payout needs an approval that it does not have."""
    return is_required(ledger, context, book) and not is_current(ledger, context, book, book.approved)


def require_approval(ledger: Ledger, context: Context, book: PayoutBook) -> None:
    """Raise RefusedError if the payout needs an approval that it does not have."""
    if lacks_approval(ledger, context, book):
        why = "an account has changed since its approval" if book.approvals else "the plan requires approval"
        if book.reopened and book.approved and book.approved.serial < book.reopened[-1].serial:
            why = "a payment was reopened since its approval"
        other = excluded_user(ledger, context, book)
        who = f"a user other than {other}" if other else "a user who has not changed it"
        raise RefusedError(
            f"ERR payout '{book.opened.payout}' is not approved, and {why}: {who} must run "
            "`payout NAME --approve`"
        )


def excluded_user(ledger: Ledger, context: Context, book: PayoutBook) -> str:
    """Return the user whose approval would add nothing to a payout that lacks one; "" if there is none."""
    if context.rules < Rules.TWO_PEOPLE or not book.approvals:
        return book.opened.user
    latest = book.approvals[-1]
    return latest.user if is_current(ledger, context, book, latest) else ""


def has_own_changes(ledger: Ledger, book: PayoutBook, user: str) -> bool:
    """Whether the payout has a change that this user may be the only one to have seen."""
    seen = next((each for each in reversed(book.approvals) if each.user != user), book.opened)
    if any(each.user == user and each.serial > seen.serial for each in book.reopened):
        return True
    owners = {
        each.owner
        for each in book.in_order
        if each.state not in (RETURNED, CANCELLED)
        and each.owner in ledger.owners
        and account_of(ledger, each) == ledger.owners[each.owner].account
    }
    authors: dict[tuple[str, str], str] = {}
    for owner, action, author in _changes(ledger, owners, seen):
        authors.setdefault((owner, action), author)
    if seen is book.opened:  # an account may also have changed while the payout was being recorded
        for each in book.in_order:
            if each.account != account_of(ledger, each):
                authors.setdefault((each.owner, _ACCOUNT), _UNKNOWN)
    return not {user, _UNKNOWN}.isdisjoint(authors.values())


def _changes(ledger: Ledger, owners: set[str], since: Transaction) -> Iterator[tuple[str, str, str]]:
    """Yield the owner, action and author of each later change of these accounts or holders, newest first.

    A change in the transaction's own log entry counts as later."""
    index = since.applied_index
    changed = {it for it in owners if it in ledger.owners and ledger.owners[it].applied_index >= index}
    if not changed:
        return
    for entry in reversed(ledger.audit_trail.entries):
        if entry.applied_index < index:
            return
        if entry.owner in changed:
            is_holder = entry.action == _NAME and not ledger.owners[entry.owner].holder
            if is_holder or entry.action in (_ACCOUNT, _HOLDER):
                yield entry.owner, entry.action, entry.user
    yield from ((owner, _HOLDER, _UNKNOWN) for owner in changed)  # the trail has dropped older entries


def described(ledger: Ledger, context: Context, book: PayoutBook) -> dict[str, object]:
    """Return the fields of MONEY PAYOUT about the approval."""
    is_approved = is_current(ledger, context, book, book.approved)
    required = is_required(ledger, context, book)
    fields: dict[str, object] = {
        "fingerprint": fingerprint(ledger, book),
        "approved": book.approved and book.approved.head(),
        "lacks_approval": required and not is_approved,
    }
    if context.rules >= Rules.TWO_PEOPLE:
        fields["approval"] = {
            "is_required": required,
            "is_complete": is_approved,
            "users": [*dict.fromkeys(each.user for each in book.approvals)],
            "excluded": "" if is_approved else excluded_user(ledger, context, book),
            "tokens": [{"token": each.key, "user": each.user} for each in book.tokens],
        }
    return fields
