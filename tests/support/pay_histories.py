"""Compares each owner's history of amounts with the balances and the payments of the books."""

from __future__ import annotations

from collections import Counter

from super_node.ledger.money.books import Books
from super_node.ledger.money.journal import exact
from super_node.ledger.money.pay_history import Fate, PayHistory, outcomes_of


def check_histories(books: Books) -> None:
    """Each amount is accounted for once, and only a positive balance has amounts that are owed."""
    for balance in books.in_order:
        entries = books.entries_of(balance.owner)
        history = PayHistory(pair for pair in entries if pair[0].currency == balance.currency)
        credited = sum(credit.entry.owed_units for credit in history.credits)
        assert credited - sum(charge.units for charge in history.deductions) == balance.credited

        by_fate = Counter[Fate]()
        for outcome in outcomes_of(history.credits):
            by_fate[outcome.fate] += exact(outcome.amount)
        assert by_fate.total() == credited
        assert by_fate[Fate.OWED] == max(balance.owed, 0)
        if balance.owed >= 0:
            assert (by_fate[Fate.PAID], by_fate[Fate.PENDING]) == (balance.paid, balance.pending)

        for payment_id in history.payments:
            payment = books.payment(payment_id)
            assert payment is not None
            returned = sum(exact(outcome.amount) for outcome in history.after_return(payment_id))
            assert returned == (exact(payment.amount) if payment.state == "returned" else 0)
