"""Undoes a bonus, a deduction or a move with the opposite entry. All functions raise ClusterError."""

from __future__ import annotations

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import UNDO_OF, as_decimal, undo_key
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label, payout_label


def can_be_undone(transaction: ListedTransaction) -> bool:
    """Whether a person has entered this adjustment or move, other than as an undo."""
    is_by_hand = transaction.action in (JournalAction.ADJUST, JournalAction.MOVE) and transaction.key != ""
    return is_by_hand and not transaction.key.startswith(UNDO_OF)


def entry_with_id(cluster: Asker, key: str, progress: Progress = quiet) -> ListedTransaction:
    """Return the adjustment or move with this id."""
    for transaction in LedgerClient(cluster).money.all_transactions(progress=progress):
        if transaction.key == key and can_be_undone(transaction):
            return transaction
    raise ClusterError(f"there is no bonus, deduction or move with the id {key!r}: `audit` shows the ids")


def entry_with_serial(cluster: Asker, serial: int) -> ListedTransaction | None:
    """Return the adjustment or move with this serial number."""
    return next(filter(can_be_undone, LedgerClient(cluster).money.all_transactions(serial - 1, serial)), None)


def undo_entry(cluster: Asker, transaction: ListedTransaction, reason: str = "") -> list[str]:
    """Enter the opposite, and return a warning if a payout already includes the transaction."""
    money = LedgerClient(cluster).money
    entry = transaction.entries[-1]
    key = undo_key(transaction.serial)
    reason = reason or "entered by mistake"
    warnings = undo_warnings(cluster, transaction)

    if transaction.action == JournalAction.MOVE:
        source = transaction.entries[0].owner
        money.move(entry.owner, source, entry.signed_amount, transaction.currency, reason, key)
    else:
        opposite = as_decimal(-entry.owed_units, transaction.decimals)
        money.adjust(entry.owner, opposite, transaction.currency, reason, key)
    return warnings


def undo_warnings(cluster: Asker, original: ListedTransaction) -> list[str]:
    """Return a warning if a payout includes the transaction."""
    owner = original.entries[-1].owner
    payouts: list[str] = []
    is_undone = False
    for transaction, entry in LedgerClient(cluster).money.all_entries(owner):
        if transaction.key == undo_key(original.serial):  # this is a retry
            is_undone = True
        if transaction.serial < original.serial or transaction.currency != original.currency:
            continue
        if transaction.action == JournalAction.BOOK and entry.payment and not is_undone:
            payouts.append(transaction.payout)
        elif transaction.action == JournalAction.CANCEL and transaction.payout in payouts:
            payouts.remove(transaction.payout)

    if not payouts:
        return []
    return [
        f"{payout_label(payouts[0])} includes it and stays as it is, so the next payout to "
        f"{owner_label(owner)} makes up for it. If no money is sent yet, undo that payout and make it again"
    ]
