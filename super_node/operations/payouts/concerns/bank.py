"""Finds what a payer must know about the bank's bookings: overpayments, and bookings that are not settled."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import Booking, JournalEntry, exact, hash_in
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction
from super_node.ledger.money.transfer_count import DifferenceCause
from super_node.ledger_client import LedgerClient
from super_node.operations.bank_advice import by_hand_advice, fee_advice, late_rejection_advice, lost_advice
from super_node.operations.bank_ids import BankIds
from super_node.operations.listed_bookings import ListedBookings, Listing, is_counted
from super_node.operations.lost_bookings import unsettled_by_owner
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.scope import Scope
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker
from super_node.runtime.wording import abridged, owner_label, payout_label

_ACTIONS = (
    JournalAction.DEBIT,
    JournalAction.RETURN,
    JournalAction.UNMATCHED,
    JournalAction.ADJUST,
    JournalAction.MARK,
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
            f"executed a payment of {payout_label(transaction.payout)} that was already paid, returned or "
            "undone"
        )
        summary = (
            f"several owners are owed less: the bank has executed payments of "
            f"{payout_label(transaction.payout)} that were already paid, returned or undone"
        )
        yield Concern(ConcernCode.OVERPAID, text, [entry.owner], amount=entry.amount, summary=summary)

    for reason, booking, owner in unsettled(scope.cluster, transactions):
        amount = display(booking.amount, currency) if booking.amount else "an unknown amount"
        day = booking.day or "an unknown day"
        text = f"the bank's booking of {amount} on {day} is in no balance: {reason}"
        yield _unmatched(text, owner, booking.amount)

    yield from _late_rejections(scope)
    yield from _lost(transactions, currency, BankIds(scope.cluster))


def _unmatched(text: str, owner: str, amount: str) -> Concern:
    owners = [owner] if owner else []
    summary = "several bookings of the bank are in no balance"
    return Concern(ConcernCode.UNMATCHED_BOOKING, text, owners, amount=amount, summary=summary)


def _late_rejections(scope: Scope) -> Iterator[Concern]:
    """Yield a concern for each payout, however old, with rejected payments that have yet to come back."""
    by_payout: dict[str, list[ListedPayment]] = defaultdict(list)
    for payment in scope.client.money.all_rejections():
        if payment.currency == scope.payout.plan.currency:
            by_payout[payment.payout].append(payment)

    for payments in by_payout.values():
        named = [
            f"{display(payment.amount, payment.currency)} for {owner_label(payment.owner)} ({payment.id})"
            for payment in payments
        ]
        text = f"the bank has debited and also rejected {abridged(named)}, so {late_rejection_advice()}"
        yield Concern(ConcernCode.LATE_REJECTION, text, [payment.owner for payment in payments])


def _lost(transactions: Sequence[ListedTransaction], currency: str, ids: BankIds) -> Iterator[Concern]:
    """Yield a concern for each unsettled booking of a payout that the books lack."""
    for owner, bookings in unsettled_by_owner(transactions, ids).items():
        recipient = owner_label(owner) if owner else "the recipients in the bank's statement"
        for booking in bookings:
            verb = "returned" if booking.is_return else "debited"
            amount = display(booking.amount, currency)
            advice = lost_advice(booking, ids)
            text = f"the bank has {verb} {amount} for {recipient} on {booking.day}, but {advice}"
            yield _unmatched(text, owner, booking.amount)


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


def unsettled(cluster: Asker, transactions: Iterable[ListedTransaction]) -> list[tuple[str, Booking, str]]:
    """Return the listed bookings that no later report or change by hand has settled, each with why
    it is listed, and with its owner, or with "" for a file. Raises ClusterError."""
    listed = ListedBookings(transactions, BankIds(cluster))
    payments = LedgerClient(cluster).money.find(list(listed.by_subject))
    by_hash = {hash_in(payment.id): payment for payment in payments}

    remaining = []
    for subject, listings in listed.by_subject.items():
        payment = by_hash.get(hash_in(subject))
        for listing in listings.values():
            if listed.is_recorded(listing) or listed.is_settled(listing.booking, payment):
                continue
            if payment is None or not _is_explained(listed, payment, listing.booking):
                remaining.append(
                    (_reason(listed, listing, payment), listing.booking, payment.owner if payment else "")
                )
    return remaining


def _reason(listed: ListedBookings, listing: Listing, payment: ListedPayment | None) -> str:
    """Return why a booking is listed. The stored advice is outdated once the payment or a balance changes."""
    booking = listing.booking
    difference = listed.difference(payment) if payment and is_counted(booking, payment) else None
    if payment and difference and difference.cause == DifferenceCause.BY_HAND:
        return f"payment {payment.id} {by_hand_advice(payment, difference.transfers)}"

    is_less = payment is not None and 0 < exact(booking.amount) < exact(payment.amount)
    if payment and is_less and booking.is_return and not listed.fee_to_deduct(booking, payment):
        return f"the fee for payment {payment.id} is already deducted: {fee_advice(payment, 0)}"
    return listing.transaction.reason


def _is_explained(listed: ListedBookings, payment: ListedPayment, booking: Booking) -> bool:
    """Whether the payment has the booking, and other reports have removed the difference."""
    return is_counted(booking, payment) and not listed.difference(payment)
