"""Doubts: the owners whose books a restore could not establish.

A doubt is an entry of a DOUBT transaction. It moves no money, so every release with books can apply it. It
lasts until a payout after the restore has a payment to its owner.
"""

from __future__ import annotations

from collections.abc import Iterable

from super_node.ledger.money import booking
from super_node.ledger.money.books import Books, PayoutBook
from super_node.ledger.money.journal import ENTRIES_A_PAGE, JournalEntry, Transaction
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

EXPLANATIONS = {
    JournalEntryKind.OTHER_BALANCE: (
        "a list has another balance than the backup, so a return, an adjustment or a payout is missing. The "
        "list's balance applies: compare the payments with the bank's statements"
    ),
    JournalEntryKind.UNKNOWN_BALANCE: (
        "a list does not say whether its amounts include returned payments or withheld debts, so they count "
        "as earnings, or it lacks the bonuses and deductions since its payout: compare the earlier payments "
        "with the bank's statements, and repeat those adjustments"
    ),
    JournalEntryKind.OTHER_ACCOUNT: (
        "a list and the backup have different accounts, and either may be newer. The backup's account "
        "applies: confirm it with the owner"
    ),
    JournalEntryKind.MAYBE_SENT: (
        "a payment may have been sent after the backup: ask the bank before you send it"
    ),
    JournalEntryKind.MAYBE_UNSENT: (
        "a list does not show that its payments were sent, but they now count as paid: compare them with "
        "the bank's statements, and return those that were never sent"
    ),
    JournalEntryKind.MISSING_ENTRIES: (
        "MongoDB had only a part of the journal, so payouts, exports, returns and adjustments may be "
        "missing: compare the books with the bank's statements"
    ),
}


def record_doubt(
    ledger: Ledger,
    context: Context,
    kind: JournalEntryKind,
    owners: Iterable[str],
    *,
    payout: str = "",
    currency: str | None = None,
    decimals: int = 0,
) -> None:
    """Record a doubt about these owners, for a currency and its decimals, or else for a payout.

    A doubt for a payout also ends once the owner's payment in that payout is paid."""
    if context.rules < Rules.BOOKS:
        return

    entries = [
        JournalEntry(kind, owner, BookAccount.OWED, BookAccount.OWED, "0") for owner in sorted(set(owners))
    ]
    for begin in range(0, len(entries), ENTRIES_A_PAGE):
        page = entries[begin : begin + ENTRIES_A_PAGE]
        booking.post_transaction(
            ledger, context, JournalAction.DOUBT, page, payout=payout, currency=currency, decimals=decimals
        )


def remaining(books: Books, doubt: Transaction, payout: PayoutBook | None) -> list[JournalEntry]:
    """Return the entries of a DOUBT transaction that concern a payout. None stands for the next payout."""
    entries = doubt.entries()
    if doubt.payout:
        payments = books.payouts[doubt.payout].payments
        entries = [entry for entry in entries if payments[entry.owner].state != PaymentState.PAID]

    for book in books.payouts.values():
        if book is payout:
            break
        is_later = book.opened.serial > doubt.serial and not book.is_imported
        if is_later and not book.undone:
            entries = [entry for entry in entries if entry.owner not in book.payments]
    return entries
