"""Finds out whether a returned payment has been paid again.

A return adds the amount to the owner's balance, and the owner's next payment includes the whole balance. The
books do not link the two payments, so the link is derived from the owner's entries.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from contextlib import suppress

from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import JournalEntry, exact
from super_node.ledger.money.journal_kinds import BookAccount, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import Asker, NoPermissionError

PAID_AGAIN = "Returned, and paid again"  # for people, in place of the state


class Repayments:
    """Reads an owner's entries once, and only for a returned payment. The methods raise ClusterError."""

    def __init__(self, cluster: Asker) -> None:
        self._money = LedgerClient(cluster).money
        self._by_owner: dict[str, dict[str, int]] = {}

    def paid_again_at(self, payment: ListedPayment) -> int | None:
        """Return when a returned payment was paid again; None if it was not, or if the user may not know."""
        if payment.state != PaymentState.RETURNED or payment.is_set_off:
            return None
        if payment.owner not in self._by_owner:
            self._by_owner[payment.owner] = {}
            with suppress(NoPermissionError):
                self._by_owner[payment.owner] = repayment_dates(self._money.all_entries(payment.owner))
        return self._by_owner[payment.owner].get(payment.id)

    def count_in(self, payout: str) -> int:
        """Return how many of a payout's returned payments have been paid again."""
        returned = self._money.all_payments(payout=payout, only_returned=True)
        return sum(self.paid_again_at(payment) is not None for payment in returned)

    def is_outstanding(self, payment: ListedPayment) -> bool:
        """Whether a payment was returned, and has not been paid again."""
        return payment.state == PaymentState.RETURNED and self.paid_again_at(payment) is None

    def any_outstanding(self, payments: Iterable[ListedPayment]) -> bool:
        """Whether any of these payments is outstanding. It reads no further than the first."""
        return any(self.is_outstanding(payment) for payment in payments)


def repayment_dates(entries: Iterable[tuple[ListedTransaction, JournalEntry]]) -> dict[str, int]:
    """Return when each returned payment was paid again, by its id. entries: one owner's, oldest first."""
    by_currency: dict[str, _Trace] = defaultdict(_Trace)
    for transaction, entry in entries:
        by_currency[transaction.currency].apply(transaction, entry)

    dates = {}
    for trace in by_currency.values():
        dates.update(trace.dates())
    return dates


class _Trace:
    """Follows the amounts of one owner's returned payments in one currency."""

    def __init__(self) -> None:
        self._owed = 0
        self._earned = Counter[str]()  # by payout
        self._in_balance: set[str] = set()  # the payments whose amounts are in the balance
        self._successors: dict[str, str] = {}  # by payment: the later payment that includes its amount
        self._paid_at: dict[str, int] = {}

    def apply(self, transaction: ListedTransaction, entry: JournalEntry) -> None:
        match entry.kind:
            case JournalEntryKind.EARNED | JournalEntryKind.BACK_PAY:
                self._earned[transaction.payout] += exact(entry.amount)
            case JournalEntryKind.DUE:
                if self._owed > self._earned[transaction.payout]:  # otherwise a deduction has used them up
                    self._successors.update(dict.fromkeys(self._in_balance, entry.payment))
                self._in_balance.clear()
            case JournalEntryKind.RETURNED | JournalEntryKind.CANCELLED:
                self._in_balance.add(entry.payment)
                self._successors.pop(entry.payment, None)
                self._paid_at.pop(entry.payment, None)
            case JournalEntryKind.PAID:
                self._in_balance.discard(entry.payment)
                self._paid_at[entry.payment] = transaction.date
            case JournalEntryKind.REOPENED:
                self._paid_at.pop(entry.payment, None)

        if entry.credit == BookAccount.OWED:
            self._owed += exact(entry.amount)
        elif entry.debit == BookAccount.OWED:
            self._owed -= exact(entry.amount)

    def dates(self) -> dict[str, int]:
        """A successor that came back too has passed the amount on to its own successor."""
        dates = {}
        for payment, successor in self._successors.items():
            while successor not in self._paid_at and successor in self._successors:
                successor = self._successors[successor]
            if successor in self._paid_at and payment not in self._paid_at:
                dates[payment] = self._paid_at[successor]
        return dates
