"""Says of an owner's ended periods whether their pay is expected, earned or paid."""

from __future__ import annotations

from collections.abc import Mapping
from fractions import Fraction
from typing import Any, NamedTuple

from flask import current_app

from super_node.ledger.money.payment_states import PaymentState
from super_node.pay.currency_units import display


class PeriodPay(NamedTuple):
    """stage: Expected until the payout, then Earned, and Paid once the payment is confirmed."""

    period: str
    stage: str
    amount: str
    note: str
    statement_url: str = ""

    @property
    def noun(self) -> str:
        """What a heading calls the amount. Beside the running period, only the forecast is "expected"."""
        return "Pay" if self.stage == "Expected" else self.stage


def ended_periods(figures: dict[str, Any], repaid: Mapping[str, int]) -> list[PeriodPay]:
    """Return the periods in the figures of /api/v1/owners/OWNER, newest first.

    repaid: when a returned payment was paid again, by payout."""
    expected = {ended["period"]: display(ended["earned"], ended["currency"]) for ended in figures["ended"]}
    without_payout = [
        PeriodPay(name, "Expected", expected.get(name, "–"), "The payout has not been made yet.")
        for name in figures["unpaid_periods"]
    ]
    with_payout = [
        _after_payout(statement, repaid.get(statement["payout"])) for statement in figures["statements"]
    ]
    return without_payout + with_payout


def _after_payout(statement: dict[str, Any], paid_again_at: int | None) -> PeriodPay:
    day = current_app.jinja_env.filters["day"]
    currency = statement["currency"]
    earned = display(statement["earned"], currency)
    payment = display(statement["amount"], currency)

    if Fraction(statement["carried"]):
        note = f"{display(statement['carried'], currency)} stayed owed until a later payout."
    elif not Fraction(statement["amount"]):
        note = "There was nothing to pay."
    elif statement["paid_at"]:
        note = f"Paid on {day(statement['paid_at'])}."
        return PeriodPay(statement["period"], "Paid", payment, note, statement["url"])
    elif paid_again_at:
        note = f"The payment was returned, and paid again on {day(paid_again_at)}."
        return PeriodPay(statement["period"], "Paid", payment, note, statement["url"])
    elif statement["state"] == PaymentState.RETURNED:
        note = f"The payment of {payment} was returned, and added to your balance."
    else:
        note = f"The payment of {payment} is pending."
    return PeriodPay(statement["period"], "Earned", earned, note, statement["url"])
