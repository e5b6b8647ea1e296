"""Doubts: the owners whose books a restore could not establish.

A doubt is an entry of a DOUBT transaction. It moves no money, so every release with books can apply it. It
lasts until a payout after the restore has a payment to its owner.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile
from typing import Any, NamedTuple

from super_node.ledger.money import booking, journal
from super_node.ledger.money.books import Books, PayoutBook
from super_node.ledger.money.journal import ENTRIES_A_PAGE, OWED, Entry, Transaction
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

EXPLANATIONS = {
    journal.OTHER_BALANCE: (
        "a list has another balance than the backup, so a return, an adjustment or a payout is missing. The "
        "list's balance applies: compare the payments with the bank's statements"
    ),
    journal.UNKNOWN_BALANCE: (
        "a list does not say whether its amounts include returned payments, so they count as earnings: "
        "compare the earlier payments with the bank's statements"
    ),
    journal.OTHER_ACCOUNT: (
        "a list and the backup have different accounts, and either may be newer. The backup's account "
        "applies: confirm it with the owner"
    ),
    journal.MAYBE_SENT: "a payment may have been sent after the backup: ask the bank before you send it",
    journal.MAYBE_UNSENT: (
        "a list does not show that its payments were sent, but they now count as paid: compare them with "
        "the bank's statements, and return those that were never sent"
    ),
    journal.MISSING_ENTRIES: (
        "MongoDB had only a part of the journal, so payouts, exports, returns and adjustments may be "
        "missing: compare the books with the bank's statements"
    ),
}


class Doubt(NamedTuple):
    """One kind of doubt, and the owners that it concerns."""

    kind: str
    owners: list[str]


def by_kind(entries: Iterable[Entry]) -> list[Doubt]:
    """Group the entries of DOUBT transactions."""
    owners: dict[str, set[str]] = {}
    for each in entries:
        owners.setdefault(each.kind, set()).add(each.owner)
    return [Doubt(kind, sorted(some)) for kind, some in owners.items()]


def record(ledger: Ledger, context: Context, kind: str, owners: Iterable[str], **fields: Any) -> None:
    """Record a doubt about these owners. fields: the currency and its decimals, or else a payout. The doubt
    then also ends once the owner's payment in that payout is paid."""
    if context.rules < Rules.BOOKS:
        return
    entries = [Entry(kind, owner, OWED, OWED, "0") for owner in sorted(set(owners))]
    for begin in range(0, len(entries), ENTRIES_A_PAGE):
        booking.post(ledger, context, journal.DOUBT, entries[begin : begin + ENTRIES_A_PAGE], **fields)


def remaining(books: Books, doubt: Transaction, payout: PayoutBook | None) -> list[Entry]:
    """Return the entries of a DOUBT transaction that concern a payout. None stands for the next payout."""
    entries = doubt.entries()
    if doubt.payout:
        payments = books.payouts[doubt.payout].payments
        entries = [each for each in entries if payments[each.owner].state != journal.PAID]
    for book in takewhile(lambda each: each is not payout, books.payouts.values()):
        is_later = book.opened.serial > doubt.serial and not book.is_imported
        if is_later and not book.undone:
            entries = [each for each in entries if each.owner not in book.payments]
    return entries
