"""Entries as a bank statement has them: each with its effect on the balance, and the balance afterwards."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import JournalEntry, as_decimal


class BalanceLine(NamedTuple):
    """change: with its sign; "" if only a payment's state changes. balance: what the owner is then owed."""

    transaction: ListedTransaction
    entry: JournalEntry
    change: str
    balance: str


def balance_lines(entries: Iterable[tuple[ListedTransaction, JournalEntry]]) -> list[BalanceLine]:
    """Return the entries that move money. entries: all of each owner, oldest first."""
    owed: Counter[tuple[str, str]] = Counter()
    lines = []
    for transaction, entry in entries:
        if entry.debit == entry.credit:
            continue
        account = entry.owner, transaction.currency
        owed[account] += entry.owed_units
        change = entry.signed_amount if entry.owed_units else ""
        lines.append(BalanceLine(transaction, entry, change, as_decimal(owed[account], transaction.decimals)))
    return lines
