"""How the pages name and order the states of a payment. Templates take these tables, and list no states."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple, assert_never

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations.repayments import PAID_AGAIN, Repayments

LAST_RANK = 3


class _StateDisplay(NamedTuple):
    for_staff: str
    for_owner: str
    rank: int  # a payout's page lists the lowest rank first


def _display_of(state: PaymentState) -> _StateDisplay:
    match state:
        case PaymentState.RETURNED:
            return _StateDisplay("Returned", "Returned, and owed again", rank=0)
        case PaymentState.DUE:
            return _StateDisplay("Pending", "Pending", rank=1)
        case PaymentState.EXPORTED:
            return _StateDisplay("Pending", "Pending", rank=2)
        case PaymentState.PAID:
            return _StateDisplay("Paid", "Paid", rank=LAST_RANK)
        case PaymentState.CANCELLED:
            return _StateDisplay("Undone", "Undone", rank=LAST_RANK)
        case _:
            assert_never(state)


# A state that only a newer node knows is in none of these tables.
STAFF_LABELS = {state: _display_of(state).for_staff for state in PaymentState}
OWNER_LABELS = {state: _display_of(state).for_owner for state in PaymentState}
RANKS = {state: _display_of(state).rank for state in PaymentState}


def count_by_label(books: BookedPayout, repayments: Repayments) -> dict[str, int]:
    """Return the number of a payout's payments under each staff label that has any, in lower case."""
    counts = Counter[str]()
    for state in PaymentState:
        counts[STAFF_LABELS[state].lower()] += books.states.get(state, 0)

    if books.states.get(PaymentState.RETURNED):
        repaid = repayments.count_in(books.opened.payout)
        counts[STAFF_LABELS[PaymentState.RETURNED].lower()] -= repaid
        counts[PAID_AGAIN.lower()] = repaid
    return +counts
