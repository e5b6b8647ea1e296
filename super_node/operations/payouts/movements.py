"""Finds what has changed the owners' balances between two periods' payouts, for the statements."""

from __future__ import annotations

from collections import defaultdict

from super_node.commands import MOST
from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import JournalEntry, undo_key
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import totals_of
from super_node.pay.history_texts import entry_title
from super_node.pay.statement import Movement
from super_node.runtime.asking import Asker
from super_node.runtime.titles import payout_title


def read_movements(cluster: Asker, period: str, currency: str) -> dict[str, list[Movement]]:
    """Return the movements by owner, up to the period's payout or else until now. Raises ClusterError."""
    client = LedgerClient(cluster)
    payouts = client.reward.all_payouts()
    period_payouts = {payout.name for payout in payouts if payout.period}
    after_serial, last_serial = _journal_range(client, payouts, period, currency)

    # By the id that their undo would have. An entry and its undo between two payouts are both left out.
    moving: dict[str, ListedTransaction] = {}
    for transaction in client.money.all_transactions(after_serial, last_serial):
        if transaction.currency != currency:
            continue
        # The previous statement has its own payout's entries. Those of an undone payout add up to nothing,
        # unless one of its payments had come back.
        books_a_payout = transaction.action in (JournalAction.BOOK, JournalAction.CANCEL)
        if books_a_payout and transaction.payout in period_payouts:
            continue
        if transaction.key in moving and _is_opposite(transaction, moving[transaction.key]):
            del moving[transaction.key]
        elif any(entry.owed_units for entry in transaction.entries):
            moving[undo_key(transaction.serial)] = transaction

    movements: dict[str, list[Movement]] = defaultdict(list)
    for transaction in moving.values():
        for entry in transaction.entries:
            if entry.owed_units:
                movements[entry.owner].append(
                    Movement(transaction.at, _explain(transaction, entry), entry.owed_units)
                )
    return movements


def _is_opposite(first: ListedTransaction, second: ListedTransaction) -> bool:
    reversed_first = {(entry.owner, -entry.owed_units) for entry in first.entries}
    return reversed_first == {(entry.owner, entry.owed_units) for entry in second.entries}


def _journal_range(
    client: LedgerClient, payouts: list[PayoutDescription], period: str, currency: str
) -> tuple[int, int]:
    """Return the serial numbers at which the previous payout and the period's own payout were opened."""
    standing = []  # newest first
    for payout in payouts:
        totals = totals_of(payout)
        if payout.period and payout.undone is None and totals and totals.currency == currency:
            standing.append(payout)

    own = None
    earlier = standing
    for position, payout in enumerate(standing):
        if payout.period == period:
            own = client.money.payout(payout.name)
            earlier = standing[position + 1 :]
            break
    previous = client.money.payout(earlier[0].name) if earlier else None

    after_serial = previous.opened.serial if previous else 0
    last_serial = own.opened.serial if own else MOST
    return after_serial, last_serial


def _explain(transaction: ListedTransaction, entry: JournalEntry) -> str:
    """Return the statement's text for an entry that changes what is owed."""
    payout = payout_title(transaction.payout)
    reason = transaction.reason
    texts = {
        JournalEntryKind.ADJUSTMENT: entry_title(transaction, entry),
        JournalEntryKind.MOVED: entry_title(transaction, entry),
        JournalEntryKind.RETURNED: f"Returned from payout {payout}: {reason}",
        JournalEntryKind.CARRIED: "Balance taken over in a restore",
        JournalEntryKind.BACK_PAY: f"Back pay with payout {payout}",
        JournalEntryKind.REVERSED: f"Back pay of payout {payout} was undone",
        JournalEntryKind.OVERPAID: f"Paid once more with payout {payout}: {reason}",
        JournalEntryKind.REFUNDED: f"Overpayment of payout {payout} returned: {reason}",
        JournalEntryKind.CANCELLED: f"Payout {payout} was undone",
    }
    return texts.get(entry.kind, f"Paid with payout {payout}")
