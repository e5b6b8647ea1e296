"""Finds what a payer must know about the bank's bookings: overpayments, and bookings that are not settled."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import Booking, Entry, hash_in
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction
from super_node.ledger.money.transfer_count import TransferCount
from super_node.operations.payouts.concern import Code, Concern
from super_node.operations.payouts.concerns.lost_payments import in_journal
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.old_books import find_payments, read_journal, read_payments
from super_node.pay.money import display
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
    after = scope.previous_serial
    currency = scope.payout.plan.currency
    read = [
        it for it in read_journal(scope.cluster, after) if it.action in _ACTIONS and it.currency == currency
    ]
    for each, entry in _not_withheld(scope, overpayments(read)):
        text = (
            f"{owner_label(entry.owner)} is owed {display(entry.amount, currency)} less: the bank has "
            f"executed a payment of payout {each.payout} that was already paid, returned or cancelled"
        )
        yield Concern(Code.OVERPAID, text, [entry.owner])
    for each, booking, owner in unsettled(scope.cluster, read):
        amount = display(booking.amount, currency) if booking.amount else "an unknown amount"
        day = booking.day or "an unknown day"
        text = f"the bank's booking of {amount} on {day} is in no balance: {each.reason}"
        yield Concern(Code.UNMATCHED_BOOKING, text, [owner] if owner else [])
    yield from in_journal(read, currency)


def _not_withheld(
    scope: Scope, found: list[tuple[ListedTransaction, Entry]]
) -> list[tuple[ListedTransaction, Entry]]:
    """Return the overpayments that concern this payout, unless a sent payout has paid their owner since."""
    paid_up_to: dict[str, int] = {}  # a serial number for each owner
    for payout, books in reversed(scope.sent) if found else ():
        for payment in read_payments(scope.cluster, "PAYOUT", payout.name):
            paid_up_to[payment.owner] = books.opened.serial
    return [
        (each, entry)
        for each, entry in found
        if paid_up_to.get(entry.owner, 0) < each.serial
        if scope.payout.period.name or entry.owner in scope.owners
    ]


def overpayments(transactions: Iterable[ListedTransaction]) -> list[tuple[ListedTransaction, Entry]]:
    """Return the debits of payments that were already paid, returned or cancelled, unless they came back."""
    found: dict[str, list[tuple[ListedTransaction, Entry]]] = defaultdict(list)
    for transaction in transactions:
        for entry in transaction.entries:
            if transaction.booking and entry.lowers_owed:
                found[entry.payment].append((transaction, entry))
            elif (entry.debit, entry.credit) == (BookAccount.PAID, BookAccount.OWED):
                del found[entry.payment][-1:]
    return [each for its in found.values() for each in its]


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
    payments = {hash_in(each.id): each for each in find_payments(cluster, [*listed])}
    found = []
    for subject, by_day in listed.items():
        payment = payments.get(hash_in(subject))
        for transaction, booking in by_day.values():
            if payment is None or not _is_explained(payment, booking):
                found.append((transaction, booking, payment.owner if payment else ""))
    return found


def _is_explained(payment: ListedPayment, booking: Booking) -> bool:
    """Whether the payment has the booking, and other bookings have removed the difference."""
    known = {(it.day, it.reference, it.number) for each in payment.events if (it := each.booking)}
    has_it = (booking.day, booking.reference, booking.number) in known and booking.amount == payment.amount
    return has_it and not TransferCount(payment.events).difference()
