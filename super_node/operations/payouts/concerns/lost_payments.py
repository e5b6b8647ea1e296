"""Finds the bank's bookings of payments that the books lack, usually because a restore has lost their payout.

An owner's bookings are settled once they cancel each other, or once later adjustments cover their sum. For
bookings without an owner, the adjustments of all other owners count.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import Booking, exact, hash_in
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.operations.bank_ids import BankIds
from super_node.operations.bank_matching import lost_advice
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.pay.currency_units import display
from super_node.runtime.wording import owner_label


def in_journal(transactions: Sequence[ListedTransaction], currency: str, ids: BankIds) -> Iterator[Concern]:
    """Yield a concern for each booking that is not settled. All transactions must have this currency."""
    for owner, bookings in _unsettled(transactions, ids).items():
        recipient = owner_label(owner) if owner else "the recipients in the bank's statement"
        for booking in bookings:
            verb = "returned" if booking.is_return else "debited"
            amount = display(booking.amount, currency)
            advice = lost_advice(booking, ids)
            text = f"the bank has {verb} {amount} for {recipient} on {booking.day}, but {advice}"
            yield Concern(ConcernCode.UNMATCHED_BOOKING, text, [owner] if owner else [])


def _unsettled(transactions: Sequence[ListedTransaction], ids: BankIds) -> dict[str, list[Booking]]:
    """Return the bookings that are not settled, by owner. Those of unknown owners are under ""."""
    lost = _by_serial(transactions, ids)
    bookings = [transaction.booking for transaction in transactions if transaction.booking]
    owners = {hash_in(booking.subject): booking.owner for booking in bookings if booking.owner}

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
        elif transaction.action == JournalAction.ADJUST:
            entry = transaction.entries[0]
            owner = entry.owner if entry.owner in unsettled else ""
            units = exact(entry.amount)
            missing = paid[owner] - deducted[owner]
            needs_deduction = missing > 0
            if entry.lowers_owed != needs_deduction or units > max(abs(paid[owner]), abs(missing)):
                continue  # it has another purpose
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
    first_reports: dict[tuple[str, str, bool, int], tuple[int, Booking]] = {}
    taken: set[tuple[str, str]] = set()  # the hash in an id, and the day
    for transaction in transactions:
        booking = transaction.booking
        if booking is None:
            continue
        if not transaction.payout:
            key = (hash_in(booking.subject), booking.day, booking.is_return, booking.number)
            first_reports.setdefault(key, (transaction.serial, booking))
        elif first_reports:
            taken.add((hash_in(booking.subject), booking.day))
            taken.update((hash_in(entry.payment), booking.day) for entry in transaction.entries)

    lost = {}
    for serial, booking in first_reports.values():
        booked_id = ids.in_books(booking.subject) or booking.subject
        if (hash_in(booked_id), booking.day) not in taken and ids.may_be_lost(booking.subject, booking.day):
            lost[serial] = booking
    return lost
