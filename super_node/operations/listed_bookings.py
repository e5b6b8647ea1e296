"""Decides which of the bookings that a reconciliation has listed are settled.

A reconciliation and the review both ask here, so neither repeats advice that the user has followed. A booking
is settled by what a user enters after it was listed: a confirmation, a return, or an equal adjustment.
lost_bookings.py has the bookings of payouts that the books lack.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import Booking, exact
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.transfer_count import (
    DECISIONS,
    Difference,
    DifferenceCause,
    TransferCount,
    late_rejection,
)
from super_node.operations.bank_ids import BankIds

_REPORTS = (JournalAction.DEBIT, JournalAction.REJECT, JournalAction.RETURN)
_IN_HISTORY = (*DECISIONS, *_REPORTS, JournalAction.SETTLE, JournalAction.REOPEN, JournalAction.CANCEL)


class BookingKey(NamedTuple):
    """What all messages have in common that report one booking of a payment or a file."""

    day: str
    units: int
    number: int

    @classmethod
    def of(cls, booking: Booking) -> BookingKey:
        """Return a booking's key."""
        return cls(booking.day, exact(booking.amount), booking.number)


class Listing(NamedTuple):
    """A listed booking. The transaction's reason says why the booking was listed."""

    transaction: ListedTransaction
    booking: Booking


class ListedBookings:
    """The listed bookings in a part of the journal, and what has happened since.

    by_subject: the latest listing of each booking, by the id of its payment or file."""

    def __init__(self, transactions: Iterable[ListedTransaction], ids: BankIds) -> None:
        self._ids = ids
        self.by_subject: dict[str, dict[BookingKey, Listing]] = {}
        self._recorded: dict[str, list[tuple[int, BookingKey]]] = defaultdict(list)  # by subject
        self._of_payment: dict[str, list[ListedTransaction]] = defaultdict(list)  # by hand
        self._of_payout: dict[str, list[ListedTransaction]] = defaultdict(list)  # likewise
        self._adjustments: dict[tuple[str, str], list[tuple[int, int]]] = defaultdict(list)
        self._events: Counter[str] = Counter()  # the length of each payment's history
        self._accepted_events: dict[str, int] = {}  # that length when a user last kept the state
        for transaction in transactions:
            self._add(transaction)

    def _add(self, transaction: ListedTransaction) -> None:
        action = transaction.action
        booking = transaction.booking
        if action in _IN_HISTORY:
            self._events.update(entry.payment for entry in transaction.entries)

        if booking and action in _REPORTS:
            self._recorded[booking.subject].append((transaction.serial, BookingKey.of(booking)))
        elif booking and transaction.payout:
            listings = self.by_subject.setdefault(booking.subject, {})
            listings[BookingKey.of(booking)] = Listing(transaction, booking)
        elif action == JournalAction.ADJUST:
            entry = transaction.entries[0]
            adjustment = (transaction.serial, exact(entry.signed_amount))
            self._adjustments[entry.owner, transaction.currency].append(adjustment)
        elif action == JournalAction.MARK:
            self._of_payout[transaction.payout].append(transaction)
        elif action in DECISIONS:
            payment_id = transaction.key or transaction.entries[0].payment
            self._of_payment[payment_id].append(transaction)
            self._of_payout[transaction.payout].append(transaction)
            if _keeps_state(transaction):
                self._accepted_events[payment_id] = self._events[payment_id]

    def is_settled(self, booking: Booking, payment: ListedPayment | None) -> bool:
        """Whether a user has settled a booking of this payment, or of a file. Raises ClusterError."""
        is_returned = payment is not None and payment.state == PaymentState.RETURNED
        if payment and is_returned and booking.is_return and not self.fee_to_deduct(booking, payment):
            return True

        key = BookingKey.of(booking)
        listing = self.by_subject.get(booking.subject, {}).get(key)
        if listing is None:
            return False
        if payment is None:
            return self._is_file_settled(listing)

        serial = listing.transaction.serial
        decisions = [decision for decision in self._of_payment[payment.id] if decision.serial > serial]
        if booking.is_return:  # a routine confirmation must not hide money that has come back
            is_answered = key in self._returned_by_hand(payment) or any(map(_keeps_state, decisions))
            return is_answered or self._is_adjusted(payment, key.units, after=serial)
        return bool(decisions) or self._is_adjusted(payment, -key.units, after=serial)

    def is_recorded(self, listing: Listing) -> bool:
        """Whether a later reconciliation has recorded a listed booking."""
        listed = BookingKey.of(listing.booking)
        for serial, key in self._recorded[listing.booking.subject]:
            is_same = key.day == listed.day and key.units == listed.units and key.number >= listed.number
            if is_same and serial > listing.transaction.serial:
                return True
        return False

    def fee_to_deduct(self, booking: Booking, payment: ListedPayment) -> int:
        """Return how much less than the payment has come back; 0 if that was deducted since the payout."""
        fee = exact(payment.amount) - exact(booking.amount or payment.amount)
        books = self._ids.books_of(payment.payout)
        if fee <= 0 or self._is_adjusted(payment, -fee, after=books.opened.serial if books else 0):
            return 0
        return fee

    def difference(self, payment: ListedPayment, new_returns: Iterable[BookingKey] = ()) -> Difference | None:
        """Return how the bank's reports differ from the books, unless they explain a return by hand.

        new_returns: the payment's unmatched returns that the journal may lack."""
        difference = TransferCount(payment.events).difference()
        if difference is None or difference.cause != DifferenceCause.BY_HAND:
            return difference

        returns = {
            key for key, listing in self._outside_history(payment).items() if listing.booking.is_return
        }
        returns.update(new_returns, self._returned_by_hand(payment))
        explained = max(len(returns), 1 if _follows_late_rejection(payment) else 0)
        return None if 0 < difference.transfers <= explained else difference

    def is_difference_accepted(self, payment: ListedPayment) -> bool:
        """Whether a user has kept the payment's state although the bank's reports differed as they do now.

        The transactions must go back to the payment's payout."""
        if payment.id not in self._accepted_events:
            return False
        accepted = TransferCount(payment.events[: self._accepted_events[payment.id]])
        return accepted.difference() == TransferCount(payment.events).difference()

    def _outside_history(self, payment: ListedPayment) -> dict[BookingKey, Listing]:
        """Return the payment's listed bookings that do not count for it."""
        listings = self.by_subject.get(payment.id, {})
        return {key: listing for key, listing in listings.items() if not is_counted(listing.booking, payment)}

    def _returned_by_hand(self, payment: ListedPayment) -> set[BookingKey]:
        """Return the listed bookings that a return by hand has followed. Each return answers one booking."""
        waiting = self._outside_history(payment)
        answered = set()
        for decision in self._of_payment[payment.id]:
            earlier = [
                key for key, listing in waiting.items() if listing.transaction.serial < decision.serial
            ]
            if earlier and decision.action == JournalAction.TAKE_BACK:
                likeliest = max(earlier, key=lambda key: (waiting[key].booking.is_return, key.units))
                answered.add(likeliest)
                del waiting[likeliest]
        return answered

    def _is_adjusted(self, payment: ListedPayment, units: int, *, after: int) -> bool:
        """Whether the owner has got this adjustment after a serial number. An opposite one cancels it."""
        adjustments = self._adjustments[payment.owner, payment.currency]
        later = [adjusted for serial, adjusted in adjustments if serial > after]
        return later.count(units) > later.count(-units)

    def _is_file_settled(self, listing: Listing) -> bool:
        """Whether the payments changed by hand add up to the booking, or a user has dismissed it."""
        listed = listing.transaction
        books = self._ids.books_of(listed.payout)
        lacks_file = books is not None and not books.sepa_exports

        units = 0
        for decision in self._of_payout[listed.payout]:
            if decision.serial < listed.serial:
                continue
            is_marked = decision.action == JournalAction.MARK and not listing.booking.is_return
            if _keeps_state(decision) or (is_marked and lacks_file):
                return True
            if listing.booking.is_return == (decision.action == JournalAction.TAKE_BACK):
                units += sum(exact(entry.amount) for entry in decision.entries)
                if units and units == exact(listing.booking.amount):
                    return True
        return False


def is_counted(booking: Booking, payment: ListedPayment) -> bool:
    """Whether a listed booking is in the payment's history, and so was listed because of a difference."""
    if booking.amount != payment.amount:
        return False
    recorded = [event.booking for event in payment.events if event.booking]
    places = {(earlier.day, earlier.reference, earlier.number) for earlier in recorded}
    return (booking.day, booking.reference, booking.number) in places


def _follows_late_rejection(payment: ListedPayment) -> bool:
    """Whether a user has returned a payment while its money was expected back."""
    events = payment.events
    places = [place for place, event in enumerate(events) if event.action == JournalAction.TAKE_BACK]
    return any(late_rejection(payment.id, events[:place]) is not None for place in places)


def _keeps_state(transaction: ListedTransaction) -> bool:
    """Whether a user has repeated a payment's state, and has given a reason."""
    return transaction.action == JournalAction.CONFIRM and bool(transaction.key and transaction.reason)
