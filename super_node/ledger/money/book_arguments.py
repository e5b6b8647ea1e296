"""Finds the payout or the payment that a command's argument names."""

from __future__ import annotations

from typing import Annotated

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.handlers import WithLedger
from super_node.ledger.money import booking
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.points import payouts
from super_node.ledger.state import Ledger


def book_of(ledger: Ledger, raw_name: bytes) -> PayoutBook:
    """Return what the books have of a payout. Raises RefusedError."""
    booking.require_current(ledger)
    name = arguments.claim_id(raw_name, "payout")
    if name not in ledger.books.payouts:
        raise RefusedError(f"ERR '{name}' is not a complete payout of money: `payouts` lists them")
    return ledger.books.payouts[name]


def live_book(ledger: Ledger, raw_name: bytes) -> PayoutBook:
    """Return the book of a payout that is not undone. Raises RefusedError."""
    book = book_of(ledger, raw_name)
    payouts.check_not_undone(ledger.payout_records[book.name])
    return book


def known_payment(ledger: Ledger, raw: bytes) -> BookedPayment:
    """Return the payment with this id. Raises RefusedError."""
    booking.require_current(ledger)
    payment = ledger.books.payment(arguments.claim_id(raw, "payment"))
    if payment is None:
        raise RefusedError(
            f"ERR there is no payment '{arguments.shown(raw)}': `money payments` lists the ids"
        )
    return payment


# The types of a handler's parameters: see ledger/handlers.py.
KnownBook = Annotated[PayoutBook, WithLedger(lambda ledger, _context, raw: book_of(ledger, raw))]
LiveBook = Annotated[PayoutBook, WithLedger(lambda ledger, _context, raw: live_book(ledger, raw))]
KnownPayment = Annotated[BookedPayment, WithLedger(lambda ledger, _context, raw: known_payment(ledger, raw))]
