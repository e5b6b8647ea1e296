"""Finds the payout or the payment that a command's argument names."""

from __future__ import annotations

from typing import Annotated

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.handlers import WithLedger
from super_node.ledger.money import booking
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.points import payouts
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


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


def payment_exported_as(ledger: Ledger, context: Context, plain_id: str) -> BookedPayment | None:
    """Return the payment that has another id in the books than this id of its file."""
    if context.rules < Rules.EXPORTED_IDS:
        return None
    return ledger.books.payment_exported_as(plain_id)


def known_payment(ledger: Ledger, context: Context, raw: bytes) -> BookedPayment:
    """Return the payment that has this id in the books or in its file. Raises RefusedError."""
    booking.require_current(ledger)
    payment_id = arguments.claim_id(raw, "payment")
    payment = ledger.books.payment(payment_id) or payment_exported_as(ledger, context, payment_id)
    if payment is None:
        raise RefusedError(
            f"ERR there is no payment '{arguments.shown(raw)}': `money payments` lists the ids"
        )
    return payment


# The types of a handler's parameters: see ledger/handlers.py.
KnownBook = Annotated[PayoutBook, WithLedger(lambda ledger, _context, raw: book_of(ledger, raw))]
LiveBook = Annotated[PayoutBook, WithLedger(lambda ledger, _context, raw: live_book(ledger, raw))]
KnownPayment = Annotated[BookedPayment, WithLedger(known_payment)]
