"""Finds the bank's bookings of payments that the books lack, usually because a restore has lost their payout.

An owner's bookings are settled once they cancel each other, or once later adjustments cover their sum. For
bookings without an owner, the adjustments of all other owners count. An undone adjustment does not count.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import LEFT_OUT, Booking, exact, hash_in, undo_key
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.operations.bank_ids import BankIds

LostKey = tuple[str, str, bool, int]


def settled_bookings(transactions: Sequence[ListedTransaction], ids: BankIds) -> set[LostKey]:
    """Return the listed bookings that are settled. All transactions must have one currency."""
    settled = {key_of(booking) for booking in _by_serial(transactions, ids).values()}
    for bookings in unsettled_by_owner(transactions, ids).values():
        settled.difference_update(map(key_of, bookings))
    return settled


def deducted_by_restore(transactions: Sequence[ListedTransaction]) -> set[str]:
    """Return the hashes of the payments that a restore has deducted: see restore/left_out.py."""
    keys = {transaction.key for transaction in transactions}
    deductions = [transaction for transaction in transactions if transaction.key.startswith(LEFT_OUT)]
    return {hash_in(deduction.key) for deduction in deductions if undo_key(deduction.serial) not in keys}


def is_relevant(transaction: ListedTransaction, currency: str) -> bool:
    """Whether a transaction can list or settle a booking in this currency."""
    if transaction.currency != currency:
        return False
    return transaction.booking is not None or transaction.action == JournalAction.ADJUST


def key_of(booking: Booking) -> LostKey:
    """Return what all messages have in common that report one booking."""
    return hash_in(booking.subject), booking.day, booking.is_return, booking.number


def unsettled_by_owner(transactions: Sequence[ListedTransaction], ids: BankIds) -> dict[str, list[Booking]]:
    """Return the bookings that are not settled, by owner. Those of unknown owners are under ""."""
    lost = _by_serial(transactions, ids)
    bookings = [transaction.booking for transaction in transactions if transaction.booking]
    owners = {hash_in(booking.subject): booking.owner for booking in bookings if booking.owner}

    keys = {transaction.key for transaction in transactions}
    skipped_undos: set[str] = set()
    unsettled: dict[str, list[Booking]] = {}
    paid: Counter[str] = Counter()
    deducted: Counter[str] = Counter()
    for transaction in transactions:
        if booking := lost.get(transaction.serial):
            owner = owners.get(hash_in(booking.subject), "")
            unsettled.setdefault(owner, []).append(booking)
            if booking.is_return:
                paid[owner] -= exact(booking.amount)
            else:
                paid[owner] += exact(booking.amount)
            is_settled = paid[owner] == deducted[owner]
        elif transaction.action == JournalAction.ADJUST and transaction.key not in skipped_undos:
            entry = transaction.entries[0]
            owner = entry.owner if entry.owner in unsettled else ""
            units = exact(entry.amount)
            missing = paid[owner] - deducted[owner]
            needs_deduction = missing > 0
            if entry.lowers_owed != needs_deduction or units > max(abs(paid[owner]), abs(missing)):
                continue  # it has another purpose
            if undo_key(transaction.serial) in keys:
                skipped_undos.add(undo_key(transaction.serial))
                continue
            if entry.lowers_owed:
                deducted[owner] += units
            else:
                deducted[owner] -= units
            is_settled = units >= abs(missing)
        else:
            continue

        if is_settled:
            del unsettled[owner], paid[owner], deducted[owner]
    return unsettled


def _by_serial(transactions: Sequence[ListedTransaction], ids: BankIds) -> dict[int, Booking]:
    """Return the first report of each booking, unless a payout that was made again has taken the booking."""
    first_reports: dict[LostKey, tuple[int, Booking]] = {}
    taken: set[tuple[str, str]] = set()  # the hash in an id, and the day
    for transaction in transactions:
        booking = transaction.booking
        if booking is None:
            continue
        if not transaction.payout:
            first_reports.setdefault(key_of(booking), (transaction.serial, booking))
        elif first_reports:
            taken.add((hash_in(booking.subject), booking.day))
            taken.update((hash_in(entry.payment), booking.day) for entry in transaction.entries)

    lost = {}
    for serial, booking in first_reports.values():
        booked_id = ids.in_books(booking.subject) or booking.subject
        if (hash_in(booked_id), booking.day) not in taken and ids.may_be_lost(booking.subject, booking.day):
            lost[serial] = booking
    return lost
