"""What the payment file formats share: their interface, their ids, and the split into parts."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import date
from decimal import MAX_PREC, Decimal, localcontext
from typing import NamedTuple, Protocol

import msgspec

from super_node.ledger.enrollment.owners import Address
from super_node.ledger.money.journal import identifier as identifier
from super_node.settings import PayoutSettings


class PayerError(ValueError):
    """One of the payer's details is missing or invalid. key: of the section `payouts`.

    other: a further problem, so that the user can fix both at once."""

    def __init__(self, key: str, problem: str, other: PayerError | None = None) -> None:
        super().__init__(f"payouts.{key} {problem}" + (f"; {other}" if other else ""))
        self.key = key
        self.problem = problem
        self.other_keys = [other.key] if other else []


class PlanMismatch(NamedTuple):
    """Why a format cannot express a plan. max_decimals: None if the format lacks the currency."""

    problem: str
    max_decimals: int | None = None


class Transfer(msgspec.Struct, frozen=True, gc=False):
    """One row of a payment file. name: of the account's holder."""

    owner: str
    name: str
    account: str
    amount: str
    address: Address | None = None


class PaymentOrder(NamedTuple):
    """All that a payment file depends on, apart from its payments. It has no time of writing."""

    payout: str
    period: str
    currency: str
    begun_at_ms: int
    execute_on: date
    settings: PayoutSettings
    issue: int = 1  # a reissued SEPA file has the next number, and so another message id
    seed: str = ""  # of the ids: see ledger/money/own_ids.py

    @property
    def note(self) -> str:
        """The text for the recipient. It begins with a letter, so no spreadsheet takes it for a formula."""
        if self.period in ("", self.payout):
            return f"Payout {self.payout}"
        return f"Payout {self.payout} for {self.period}"


class Format(Protocol):
    """A payment file format. The modules sepa, safe and paypal implement it."""

    ACCOUNT: re.Pattern[str]  # the kind of account that the format pays
    MAX_ROWS: int

    def plan_mismatch(self, currency: str, decimals: int, /) -> PlanMismatch | None:
        """Return why the format cannot express a plan's amounts; None if it can."""

    def check(self, settings: PayoutSettings, currency: str, /) -> None:
        """Raise ValueError, which names the key and the fix, if the payer's details do not fit."""

    def why_not(self, payment: Transfer, /) -> str:
        """Return why the format cannot carry a payment to its kind of account; "" if it can."""

    def encode(self, order: PaymentOrder, part: int, payments: Sequence[Transfer], /) -> bytes:
        """Return the content of one file. Parts are numbered from 1."""


def total_of(payments: Sequence[Transfer]) -> str:
    """Return the exact sum of the amounts."""
    with localcontext(prec=MAX_PREC):
        return f"{sum(Decimal(payment.amount) for payment in payments) or Decimal(0):f}"


def parts(form: Format, payments: Sequence[Transfer]) -> list[Sequence[Transfer]]:
    """Split the payments at the format's row limit."""
    return [payments[begin : begin + form.MAX_ROWS] for begin in range(0, len(payments), form.MAX_ROWS)]
