"""Finds what a payer must know about the bank's bookings: overpayments, and bookings that are not settled."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain

from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import Booking, JournalEntry, hash_in
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction
from super_node.ledger.money.transfer_count import TransferCount
from super_node.ledger_client import LedgerClient
from super_node.operations.bank_ids import BankIds
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.lost_payments import in_journal
from super_node.operations.payouts.concerns.scope import Scope
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker
from super_node.runtime.wording import owner_label

_ACTIONS = (
    JournalAction.DEBIT,
    JournalAction.RETURN,
    JournalAction.UNMATCHED,
    JournalAction.ADJUST,
    JournalAction.CONFIRM,
    JournalAction.TAKE_BACK,
    JournalAction.REVIVE,
)


def in_books(scope: Scope) -> Iterator[Concern]:
    """Yield what reconciliations have found since the previous period's payout."""
    currency = scope.payout.plan.currency
    transactions = []
    for transaction in scope.transactions(scope.previous_serial):
        if transaction.currency != currency:
            continue
        if transaction.action in _ACTIONS:
            transactions.append(transaction)

    for transaction, entry in _not_withheld(scope, overpayments(transactions)):
        text = (
            f"{owner_label(entry.owner)} is owed {display(entry.amount, currency)} less: the bank has "
            f"executed a payment of payout {transaction.payout} that was already paid, returned or cancelled"
        )
        yield Concern(ConcernCode.OVERPAID, text, [entry.owner])

    for transaction, booking, owner in unsettled(scope.cluster, transactions):
        amount = display(booking.amount, currency) if booking.amount else "an unknown amount"
        day = booking.day or "an unknown day"
        text = f"the bank's booking of {amount} on {day} is in no balance: {transaction.reason}"
        yield Concern(ConcernCode.UNMATCHED_BOOKING, text, [owner] if owner else [])

    yield from in_journal(transactions, currency, BankIds(scope.cluster))


def _not_withheld(
    scope: Scope, overpaid: list[tuple[ListedTransaction, JournalEntry]]
) -> list[tuple[ListedTransaction, JournalEntry]]:
    """Return the overpayments that concern this payout, unless a sent payout has paid their owner since."""
    if not overpaid:
        return []

    paid_up_to: dict[str, int] = {}  # a serial number for each owner
    for payout, books in reversed(scope.sent):
        for payment in scope.client.money.all_payments(payout=payout.name):
            paid_up_to[payment.owner] = books.opened.serial

    remaining = []
    for transaction, entry in overpaid:
        was_withheld = paid_up_to.get(entry.owner, 0) >= transaction.serial
        if not was_withheld and scope.covers(entry.owner):
            remaining.append((transaction, entry))
    return remaining


def overpayments(transactions: Iterable[ListedTransaction]) -> list[tuple[ListedTransaction, JournalEntry]]:
    """Return the debits of payments that were already paid, returned or cancelled, unless they came back."""
    by_payment: dict[str, list[tuple[ListedTransaction, JournalEntry]]] = defaultdict(list)
    for transaction in transactions:
        for entry in transaction.entries:
            came_back = entry.debit == BookAccount.PAID and entry.credit == BookAccount.OWED
            if transaction.booking and entry.lowers_owed:
                by_payment[entry.payment].append((transaction, entry))
            elif came_back and by_payment[entry.payment]:
                by_payment[entry.payment].pop()
    return list(chain.from_iterable(by_payment.values()))


def unsettled(
    cluster: Asker, transactions: Iterable[ListedTransaction]
) -> list[tuple[ListedTransaction, Booking, str]]:
    """Return the listed bookings that no later report or change by hand has settled, each with its owner,
    or with "" for a file. The transaction's reason says why it was listed. Raises ClusterError."""
    listed: dict[str, dict[str, tuple[ListedTransaction, Booking]]] = defaultdict(dict)  # by subject and day
    for transaction in transactions:
        booking = transaction.booking if transaction.payout else None  # lost_payments.py has the others
        if booking and transaction.action == JournalAction.UNMATCHED:
            listed[booking.subject][booking.day] = transaction, booking
        elif booking and booking.subject in listed:
            _, earlier = listed[booking.subject].get(booking.day, (None, None))
            if earlier and earlier.amount == booking.amount:
                del listed[booking.subject][booking.day]
        elif transaction.action in (JournalAction.CONFIRM, JournalAction.TAKE_BACK, JournalAction.REVIVE):
            for entry in transaction.entries:
                listed.pop(entry.payment, None)

    payments = {hash_in(payment.id): payment for payment in LedgerClient(cluster).money.find(list(listed))}
    remaining = []
    for subject, by_day in listed.items():
        payment = payments.get(hash_in(subject))
        for transaction, booking in by_day.values():
            if payment is None or not _is_explained(payment, booking):
                remaining.append((transaction, booking, payment.owner if payment else ""))
    return remaining


def _is_explained(payment: ListedPayment, booking: Booking) -> bool:
    """Whether the payment has the booking, and other bookings have removed the difference."""
    if booking.amount != payment.amount:
        return False
    recorded = {_booking_key(event.booking) for event in payment.events if event.booking}
    return _booking_key(booking) in recorded and not TransferCount(payment.events).difference()


def _booking_key(booking: Booking) -> tuple[str, str, int]:
    return booking.day, booking.reference, booking.number
