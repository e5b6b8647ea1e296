"""Reads what became of the owners' amounts (ledger/money/pay_history.py), and names a payment's state."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import assert_never

from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import as_decimal
from super_node.ledger.money.pay_history import Fate, Outcome, PayHistory, fate_of
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import BackPay
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.bank_advice import return_advice
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import owner_label, payout_label

RETURNED = "Returned"


class PayHistories:
    """Reads an owner's entries once, and only if they are needed. The methods raise ClusterError."""

    def __init__(self, cluster: Asker) -> None:
        self._money = LedgerClient(cluster).money
        self._by_owner: dict[str, PayHistory] = {}

    def of(self, owner: str) -> PayHistory:
        """Return an owner's history. It is empty if the user may not read the entries."""
        if owner not in self._by_owner:
            history = PayHistory(())
            with suppress(NoPermissionError):
                history = PayHistory(self._money.all_entries(owner))
            self._by_owner[owner] = history
        return self._by_owner[owner]

    def after_return(self, payment: ListedPayment) -> list[Outcome]:
        """Return what became of a returned payment's amount; nothing for any other payment."""
        if payment.state != PaymentState.RETURNED:
            return []
        return self.of(payment.owner).after_return(payment.id)

    def is_owed(self, payment: ListedPayment) -> bool:
        """Whether a payment was returned, and any of its amount still waits for a payout."""
        return fate_of(self.after_return(payment)) == Fate.OWED

    def any_owed(self, payments: Iterable[ListedPayment]) -> bool:
        """Whether that is true of any of these payments. It reads no further than the first."""
        return any(map(self.is_owed, payments))

    def surplus_warnings(self, owner: str) -> dict[str, str]:
        """Return, by payout, how to stop each pending payment that would pay an owner twice."""
        warnings = {}
        for payment in self.of(owner).surplus_payments():
            booked = payment.transaction
            surplus = display(as_decimal(payment.lacking, booked.decimals), booked.currency)
            warnings[booked.payout] = (
                f"the pending payment {payment.entry.payment} of {payout_label(booked.payout)} would pay "
                f"{surplus} to {owner_label(owner)} a second time. Unless the bank has sent it, stop it "
                f"there, and {return_advice()}"
            )
        return warnings

    def return_label(self, payment: ListedPayment) -> str:
        """Return the state of a returned payment for people. Only RETURNED calls for another payment."""
        fate = fate_of(self.after_return(payment))
        if payment.is_set_off:
            return "Set off"

        match fate:
            case Fate.OWED | None:
                return RETURNED
            case Fate.PENDING:
                return "Returned, and pending again"
            case Fate.PAID:
                return "Returned, and paid again"
            case Fate.SET_OFF:
                return "Returned, and set off"
            case _:
                assert_never(fate)


def read_back_pay(cluster: Asker, payout: PayoutDescription) -> dict[str, list[BackPay]]:
    """Return the periods and services of a payout's back pay, by owner. Raises ClusterError."""
    money = LedgerClient(cluster).money
    by_owner: dict[str, list[BackPay]] = defaultdict(list)
    for number in reversed(range(payout.pages)):  # the many pages of lines come before the back pay
        page = money.recorded_page(payout, number)
        for row in page.back_pay:
            by_owner[row.owner].append(row)
        if page.lines:
            break
    return dict(by_owner)
