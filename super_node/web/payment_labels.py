"""How the pages name, order and explain the states of a payment. Templates list no states."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple, assert_never

from super_node.ledger.money.book_replies import BookedPayout, ListedPayment
from super_node.ledger.money.pay_history import Outcome
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations.pay_histories import RETURNED, PayHistories
from super_node.pay.history_texts import told

LAST_RANK = 3


class _StateDisplay(NamedTuple):
    label: str
    rank: int  # a payout's page lists the lowest rank first


def _display_of(state: PaymentState) -> _StateDisplay:
    match state:
        case PaymentState.RETURNED:
            return _StateDisplay(RETURNED, rank=0)
        case PaymentState.DUE:
            return _StateDisplay("Pending", rank=1)
        case PaymentState.EXPORTED:
            return _StateDisplay("Pending", rank=2)
        case PaymentState.PAID:
            return _StateDisplay("Paid", rank=LAST_RANK)
        case PaymentState.CANCELLED:
            return _StateDisplay("Undone", rank=LAST_RANK)
        case _:
            assert_never(state)


# A state that only a newer node knows is in neither table.
STATE_LABELS = {state: _display_of(state).label for state in PaymentState}
RANKS = {state: _display_of(state).rank for state in PaymentState}


def story(outcomes: Sequence[Outcome], *, of_return: bool = False) -> str:
    """Return what became of an amount, with the days of the pages."""
    from flask import current_app  # here, because a node loads Flask only for its first page

    return told(outcomes, current_app.jinja_env.filters["day"], of_return=of_return)


class PaymentStories(PayHistories):
    """What the templates ask about payments."""

    def label(self, payment: ListedPayment) -> str:
        """Return a payment's state."""
        if payment.state == PaymentState.RETURNED:
            return self.return_label(payment)
        return STATE_LABELS.get(payment.state, payment.state)

    def of_return(self, payment: ListedPayment) -> str:
        """Return what became of a returned payment's amount; "" for any other payment."""
        return story(self.after_return(payment), of_return=True)

    def of_pay(self, owner: str, payout: str) -> str:
        """Return what became of the pay that a payout has credited to an owner."""
        return story(self.of(owner).of_payout(payout))

    def count_by_label(self, books: BookedPayout) -> dict[str, int]:
        """Return the number of a payout's payments under each label that has any, in lower case."""
        counts = Counter[str]()
        for state, count in books.states.items():
            if state != PaymentState.RETURNED:
                counts[STATE_LABELS.get(state, state).lower()] += count
            elif count:
                returned = self._money.all_payments(payout=books.opened.payout, only_returned=True)
                counts.update(self.return_label(payment).lower() for payment in returned)
        return +counts
