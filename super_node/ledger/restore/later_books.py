"""Continues a backup's pay plans and journal with those that MongoDB has."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeVar

import msgspec

from super_node.ledger.money import booking
from super_node.ledger.money.journal import REDATE, Transaction
from super_node.ledger.money.plans import PlanChange
from super_node.ledger.state import Context, InvariantError, Ledger
from super_node.runtime.rules import Rules

_Row = TypeVar("_Row", PlanChange, Transaction)


def take_books(
    ledger: Ledger, plans: Iterable[PlanChange], journal: Iterable[Transaction], context: Context
) -> None:
    """Append the later rows, after the payouts have been taken over. Raises InvariantError."""
    books = ledger.books
    ledger.plans.changes += _continuation(ledger.plans.changes, plans)
    following = _continuation(books.journal, journal)
    while following and following[-1].action == REDATE:  # its booking was not written
        following.pop()
    for transaction in following:
        record = ledger.payout_records.get(transaction.payout)
        if transaction.payout and (record is None or record.complete_at is None):
            raise InvariantError(f"the collection payouts lacks {transaction.payout}, which the journal has")
        books.journal.append(transaction)
        books.apply(transaction, transaction.entries())
    for name, book in books.payouts.items():
        if book.undone and ledger.payout_records[name].undone is None:  # its document has no such field
            ledger.payout_records[name] = msgspec.structs.replace(ledger.payout_records[name], undone=0)
    books.checked.clear()  # balances may have changed since these pages were checked
    complete_books(ledger, context)
    for currency, unowned in books.unowned.items():  # a first owner is written before its transaction
        booking.pass_to_owners(ledger, context, currency, [*unowned])


def _continuation(known: Sequence[_Row], later: Iterable[_Row]) -> list[_Row]:
    """Return the rows that follow without a gap. A write that was cut short leaves rows behind a gap, and
    they stay in MongoDB until the restored cluster replaces them."""
    by_serial = {each.serial: each for each in later}
    serial, index = len(known) + 1, known[-1].applied_index if known else 0
    following = []
    while serial in by_serial and by_serial[serial].applied_index >= index:
        following.append(by_serial[serial])
        serial, index = serial + 1, by_serial[serial].applied_index
    return following


def complete_books(ledger: Ledger, context: Context) -> None:
    """Book all that the payouts' records say and the journal lacks."""
    if context.rules >= Rules.BOOKS:
        booking.catch_up(ledger, context)
        while ledger.books.queue:
            booking.continue_work(ledger, context)
