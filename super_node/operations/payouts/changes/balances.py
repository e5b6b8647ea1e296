"""Finds every movement of what the owners are owed since the previous payout, whatever has caused it."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import UNDO_OF, JournalEntry, as_decimal, undo_key
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Author, Change, Changes
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.undo_entries import can_be_undone
from super_node.pay.currency_units import display
from super_node.runtime.wording import owner_label, payout_label

_WORDS = {
    JournalEntryKind.RETURNED: "returned",
    JournalEntryKind.OVERPAID: "paid once more",
    JournalEntryKind.REFUNDED: "overpayment returned",
    JournalEntryKind.PAID: "paid after all",
}
_BY_HAND = (JournalAction.TAKE_BACK, JournalAction.REVIVE)


class _Movement(NamedTuple):
    """One entry that changes what is owed, or both entries of a move."""

    transaction: ListedTransaction
    entries: Sequence[JournalEntry]

    def key(self, sign: int) -> frozenset[tuple[str, str, int]]:
        """Return what it does; with sign -1, what would cancel it."""
        return frozenset((entry.owner, entry.payment, sign * entry.owed_units) for entry in self.entries)


def of_balances(baseline: Baseline) -> Changes:
    """Return the movements that no reviewed payout has paid. Two opposite movements cancel."""
    movements, credits = _read(baseline)
    changes = Changes([], [])

    standing: dict[frozenset[tuple[str, str, int]], list[Change]] = defaultdict(list)
    for movement in movements:
        row = _row(movement)
        if opposites := standing[movement.key(-1)]:
            undone = [other for other in opposites if undo_key(other.serial) == movement.transaction.key]
            first = (undone or opposites)[-1]
            opposites.remove(first)
            summary = f"{first.summary}: {display(first.amount)} and back"
            authors = [*first.authors, *row.authors]
            changes.cancelled.append(replace(first, summary=summary, amount="0", authors=authors, serial=0))
        else:
            standing[movement.key(1)].append(row)

    for rows in standing.values():
        changes.rows.extend(rows)
    for (payout, owner), units in credits.items():
        if units and baseline.scope.covers(owner):
            source = payout_label(payout)
            summary = f"balance of {owner_label(owner)} from {source}, which is undone or not approved"
            amount = as_decimal(units, baseline.payout.plan.decimals)
            changes.rows.append(Change(ConcernCode.EARLIER_PERIODS, summary, amount, [owner]))
    return changes


def _read(baseline: Baseline) -> tuple[list[_Movement], Counter[tuple[str, str]]]:
    """Return the movements, and by payout and owner what the unreviewed payouts have left in the balances."""
    scope = baseline.scope
    payout = baseline.payout
    reviewed = {earlier.name for earlier in baseline.latest}
    previous = next((scope.books_of(earlier.name) for earlier in baseline.latest if earlier.period), None)

    movements: list[_Movement] = []
    credits = Counter[tuple[str, str]]()
    paid_up_to: dict[str, int] = {}  # a serial number for each owner
    for transaction in scope.transactions(previous.opened.serial if previous else 0):
        if transaction.serial >= scope.opened_serial:
            break
        if transaction.currency != payout.plan.currency:
            continue

        if transaction.action not in (JournalAction.BOOK, JournalAction.CANCEL):
            movements += _movements_in(transaction)
        elif transaction.payout not in reviewed:
            for entry in transaction.entries:
                credits[transaction.payout, entry.owner] += entry.owed_units
        elif movements:
            for entry in transaction.entries:
                paid_up_to[entry.owner] = transaction.serial

    def is_unpaid(movement: _Movement) -> bool:
        owners = [entry.owner for entry in movement.entries if scope.covers(entry.owner)]
        return any(paid_up_to.get(owner, 0) < movement.transaction.serial for owner in owners)

    return list(filter(is_unpaid, movements)), credits


def _movements_in(transaction: ListedTransaction) -> list[_Movement]:
    if transaction.action == JournalAction.REDATE:  # such transactions add up to nothing
        return []
    entries = [entry for entry in transaction.entries if entry.owed_units]
    size = 2 if entries and entries[0].kind == JournalEntryKind.MOVED else 1
    return [_Movement(transaction, entries[start : start + size]) for start in range(0, len(entries), size)]


def _row(movement: _Movement) -> Change:
    transaction = movement.transaction
    entry = movement.entries[-1]
    owner = owner_label(entry.owner)
    if entry.kind == JournalEntryKind.ADJUSTMENT:
        code = ConcernCode.ADJUSTMENT
        summary = f"{'deduction' if entry.lowers_owed else 'bonus'} for {owner}"
        if transaction.key.startswith(UNDO_OF):
            summary = f"{'bonus' if entry.lowers_owed else 'deduction'} for {owner} undone"
    elif entry.kind == JournalEntryKind.MOVED:
        code = ConcernCode.MOVE
        source = owner_label(movement.entries[0].owner)
        summary = f"{'debt' if entry.lowers_owed else 'balance'} moved from {source} to {owner}"
    else:
        code = ConcernCode.SETTLED_BY_HAND
        summary = f"{payout_label(transaction.payout)} for {owner}: {_WORDS.get(entry.kind, entry.kind)}"

    return Change(
        code=code,
        summary=summary,
        amount=entry.signed_amount,
        owners=[moved.owner for moved in movement.entries],
        authors=[Author(transaction.user, transaction.at, transaction.reason)],
        serial=transaction.serial if can_be_undone(transaction) else 0,
        is_routine=code == ConcernCode.SETTLED_BY_HAND and transaction.action not in _BY_HAND,
    )
