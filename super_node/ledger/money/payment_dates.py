"""Checks the day on which a user says that a payment was made.

The ledger has no calendar. As for a bank's booking, the client therefore sends noon of that day in the books'
time zone, and the day is the 12 hours on either side.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from super_node.commands import RefusedError
from super_node.ledger.arguments import integer_named
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.books import PayoutBook
from super_node.ledger.state import Context

_HALF_DAY_MS = DAY_MS // 2

Noon = Annotated[int, integer_named("date")]


def date_on(noon: int, book: PayoutBook, context: Context) -> int:
    """Return the date for a transaction on this day: after the payout's credits, and not after now.

    Raises RefusedError if the day has no such moment."""
    earliest = book.opened.date + 1
    if noon - _HALF_DAY_MS > context.at_ms:
        raise RefusedError("ERR the date is in the future: give the day on which the money was sent")
    if noon + _HALF_DAY_MS <= earliest:
        raise RefusedError(
            "ERR the date is before the end of the payout's period, or before a payout without a period was "
            "made: give the day on which the money was sent"
        )
    return min(max(noon, earliest), context.at_ms)


def require_paid_on(noon: int, dates: Iterable[int]) -> None:
    """Raise RefusedError unless something is already paid on this day, so that the command is a retry."""
    if not any(abs(date - noon) <= _HALF_DAY_MS for date in dates):
        raise RefusedError(
            "ERR this is already paid with another date: to correct the date, reopen the payment and confirm "
            "it again"
        )
