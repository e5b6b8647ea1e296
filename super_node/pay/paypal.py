"""The file for PayPal's Payouts Web, which pays e-mail addresses."""

from __future__ import annotations

import csv
import io
from collections.abc import Sequence

from super_node.ledger.enrollment.account_syntax import MAIL
from super_node.pay.transfers import PaymentOrder, PlanMismatch, Transfer, identifier
from super_node.settings import PayoutSettings

ACCOUNT = MAIL
MAX_ROWS = 5000
_ID_LENGTH = 30
_WITH_CENTS = "AUD BRL CAD CHF CNY CZK DKK EUR GBP HKD ILS MXN MYR NOK NZD PHP PLN RUB SEK SGD THB USD"
# From developer.paypal.com, "Currency codes". ISO 4217 gives HUF and TWD two decimals, but PayPal takes none.
_DECIMALS = dict.fromkeys(_WITH_CENTS.split(), 2) | {"HUF": 0, "JPY": 0, "TWD": 0}


def plan_mismatch(currency: str, decimals: int) -> PlanMismatch | None:
    """Return None if PayPal takes the currency with that many decimals."""
    if currency not in _DECIMALS:
        problem = f"PayPal does not pay in {currency} (payouts.currency)"
        return PlanMismatch(f"{problem}; it pays only in {', '.join(sorted(_DECIMALS))}")
    if decimals > _DECIMALS[currency]:
        return PlanMismatch(f"PayPal does not take {currency} with {decimals} decimals", _DECIMALS[currency])
    return None


def check(_settings: PayoutSettings, _currency: str) -> None:
    """Accept all settings: the file has no details of the payer."""


def why_not(payment: Transfer) -> str:
    """Reject an address that a spreadsheet would evaluate. With an escape it would be another address."""
    if payment.account.startswith(("=", "+", "-")):
        return f"the address begins with {payment.account[0]}, which a spreadsheet reads as a formula"
    return ""


def encode(order: PaymentOrder, _part: int, payments: Sequence[Transfer]) -> bytes:
    """Return the CSV file, which has no header. A payout's name is too short to exceed the note's limit."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    for payment in payments:
        reference = identifier(_ID_LENGTH, order.payout, payment.owner, order.seed)
        amount = payment.amount.replace(".", ",") if order.settings.paypal_decimal_comma else payment.amount
        writer.writerow((payment.account, amount, order.currency, reference, order.note, "PAYPAL"))
    return text.getvalue().removesuffix("\n").encode()
