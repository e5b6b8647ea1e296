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
from super_node.operations.bank_matching import lost_advice
from super_node.operations.payouts.concern import Code, Concern
from super_node.pay.money import display
from super_node.runtime.wording import owner_label


def in_journal(transactions: Sequence[ListedTransaction], currency: str) -> Iterator[Concern]:
    """Yield a concern for each booking that is not settled. All transactions must have this currency."""
    for owner, bookings in _unsettled(transactions).items():
        recipient = owner_label(owner) if owner else "the recipients in the bank's statement"
        for each in bookings:
            text = (
                f"the bank has {'returned' if each.is_return else 'debited'} "
                f"{display(each.amount, currency)} for {recipient} on {each.day}, but {lost_advice(each)}"
            )
            yield Concern(Code.UNMATCHED_BOOKING, text, [owner] if owner else [])


def _unsettled(transactions: Sequence[ListedTransaction]) -> dict[str, list[Booking]]:
    lost = _by_serial(transactions)
    owners = {hash_in(it.subject): it.owner for each in transactions if (it := each.booking) and it.owner}
    found: dict[str, list[Booking]] = {}
    paid: Counter[str] = Counter()
    deducted: Counter[str] = Counter()
    for transaction in transactions:
        if booking := lost.get(transaction.serial):
            owner = owners.get(hash_in(booking.subject), "")
            found.setdefault(owner, []).append(booking)
            paid[owner] += -exact(booking.amount) if booking.is_return else exact(booking.amount)
            is_settled = paid[owner] == deducted[owner]
        elif transaction.action == JournalAction.ADJUST:
            entry = transaction.entries[0]
            owner = entry.owner if entry.owner in found else ""
            units, missing = exact(entry.amount), paid[owner] - deducted[owner]
            if entry.lowers_owed != (missing > 0) or units > max(abs(paid[owner]), abs(missing)):
                continue  # it has another purpose
            deducted[owner] += units if entry.lowers_owed else -units
            is_settled = units >= abs(missing)
        else:
            continue
        if is_settled:
            del found[owner], paid[owner], deducted[owner]
    return found


def _by_serial(transactions: Sequence[ListedTransaction]) -> dict[int, Booking]:
    """Return the first report of each booking, unless a payout that was made again has taken the booking."""
    first: dict[tuple[str, str, bool, int], tuple[int, Booking]] = {}
    taken: set[tuple[str, str]] = set()
    for each in transactions:
        booking = each.booking
        if booking and not each.payout:
            key = hash_in(booking.subject), booking.day, booking.is_return, booking.number
            first.setdefault(key, (each.serial, booking))
        elif booking and first:
            ids = booking.subject, *(entry.payment for entry in each.entries)
            taken.update((hash_in(it), booking.day) for it in ids)
    return dict(report for key, report in first.items() if key[:2] not in taken)
