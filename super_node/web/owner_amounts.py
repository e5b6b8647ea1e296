"""Lists an owner's amounts with what became of each: expected, earned or paid. Each is listed once."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

from super_node.ledger.money.journal import as_decimal, is_zero
from super_node.ledger.money.journal_kinds import JournalEntryKind
from super_node.ledger.money.pay_history import Charge, Credit, Fate, PayHistory, fate_of, outcomes_of
from super_node.ledger.money.payments import BackPay
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.pay.currency_units import display
from super_node.pay.history_texts import entry_title
from super_node.raft.text.formatting import capitalized
from super_node.runtime.titles import period_title
from super_node.web.earnings import has_statements
from super_node.web.payment_labels import story

_STAGES = {Fate.OWED: "Earned", Fate.PENDING: "Earned", Fate.PAID: "Paid", Fate.SET_OFF: "Set off"}
_NAMED_BACK_PAY = 5


class AmountRow(NamedTuple):
    """stage: Expected until the payout, then Earned, and Paid once a payment is confirmed.

    period: only if this is a period's pay."""

    title: str
    stage: str
    amount: str
    note: str
    period: str = ""
    statement_url: str = ""

    @property
    def noun(self) -> str:
        """What a heading calls the amount. Beside the running period, only the forecast is "expected"."""
        return self.stage if self.stage in ("Earned", "Paid") else "Pay"


class OwnerAmounts:
    """payouts: by name. back_pay: returns the owner's back pay in a payout. names: of its services."""

    def __init__(
        self,
        owner: str,
        history: PayHistory,
        payouts: Mapping[str, PayoutDescription],
        back_pay: Callable[[PayoutDescription], Sequence[BackPay]],
        names: Mapping[str, str],
    ) -> None:
        self._owner = owner
        self._history = history
        self._payouts = payouts
        self._back_pay = back_pay
        self._names = names

    def rows(self, figures: dict[str, Any]) -> list[AmountRow]:
        """Return all amounts, newest first. figures: those of /api/v1/owners/OWNER, which can be older."""
        dated = [(credit.transaction.serial, self._credit(credit)) for credit in self._history.credits]
        dated += [(charge.transaction.serial, _deduction(charge)) for charge in self._history.deductions]
        booked = [row for _, row in sorted(dated, key=lambda pair: -pair[0])]

        periods = {row.period for row in booked}
        expected = {
            ended["period"]: display(ended["earned"], ended["currency"]) for ended in figures["ended"]
        }
        without_payout = [
            _of_period(period, "Expected", expected.get(period, "–"), "The payout has not been made yet.")
            for period in figures["unpaid_periods"]
            if period not in periods
        ]

        for statement in figures["statements"]:
            if is_zero(statement["earned"]):  # the books have no entry for it
                amount = display(statement["earned"], statement["currency"])
                row = _of_period(
                    statement["period"], "Earned", amount, "Nothing was earned.", statement["url"]
                )
                booked.insert(_place_of(row.period, booked), row)
        return without_payout + booked

    def contents(self, payment_id: str) -> list[tuple[str, str]]:
        """Return the title and the amount of all that a payment pays, unless that is only its own period."""
        contents = self._history.contents(payment_id)
        if len(contents) == 1:
            (credit,) = contents
            is_own = credit.transaction.payout == self._history.payments[payment_id].transaction.payout
            if is_own and self._period_of(credit):
                return []
        return [
            (self._title(credit), display(as_decimal(units, credit.transaction.decimals)))
            for credit, units in contents.items()
        ]

    def credited_back_pay(self) -> list[BackPay]:
        """Return the owner's back pay in all payouts that are in force."""
        rows: list[BackPay] = []
        for credit in self._history.credits:
            payout = self._payouts.get(credit.transaction.payout)
            if payout and credit.entry.kind == JournalEntryKind.BACK_PAY:
                rows += self._back_pay(payout)
        return rows

    def _credit(self, credit: Credit) -> AmountRow:
        outcomes = outcomes_of([credit])
        payout = self._payouts.get(credit.transaction.payout)
        has_statement = payout is not None and has_statements(payout)
        return AmountRow(
            title=self._title(credit),
            stage=_STAGES[fate_of(outcomes) or Fate.OWED],
            amount=display(credit.entry.amount, credit.transaction.currency),
            note=story(outcomes),
            period=self._period_of(credit),
            statement_url=f"/o/{self._owner}/{quote(credit.transaction.payout, safe='')}"
            if has_statement
            else "",
        )

    def _period_of(self, credit: Credit) -> str:
        payout = self._payouts.get(credit.transaction.payout)
        return payout.period if payout and credit.entry.kind == JournalEntryKind.EARNED else ""

    def _title(self, credit: Credit) -> str:
        if credit.entry.kind == JournalEntryKind.EARNED:
            return capitalized(period_title(self._period_of(credit))) or "Pay"
        if credit.entry.kind != JournalEntryKind.BACK_PAY:
            return entry_title(credit.transaction, credit.entry)

        payout = self._payouts.get(credit.transaction.payout)
        rows = self._back_pay(payout) if payout else ()
        named = [
            f"{self._names.get(row.follower, row.follower)} in {period_title(row.period)}" for row in rows
        ]
        if len(named) > _NAMED_BACK_PAY:
            named[_NAMED_BACK_PAY:] = ["others"]
        return (
            f"Back pay for excused outages: {', '.join(named)}" if named else "Back pay for excused outages"
        )


def _of_period(period: str, stage: str, amount: str, note: str, statement_url: str = "") -> AmountRow:
    return AmountRow(capitalized(period_title(period)), stage, amount, note, period, statement_url)


def _place_of(period: str, rows: Sequence[AmountRow]) -> int:
    """Return where a period belongs among rows that begin with the newest."""
    return next((place for place, row in enumerate(rows) if "" < row.period < period), len(rows))


def _deduction(charge: Charge) -> AmountRow:
    transaction = charge.transaction
    note = ""
    if charge.lacking:
        lacking = display(as_decimal(charge.lacking, transaction.decimals), transaction.currency)
        note = f"{lacking} is left to deduct from later pay."
    amount = display(charge.entry.signed_amount, transaction.currency)
    return AmountRow(
        entry_title(transaction, charge.entry), "To deduct" if note else "Deducted", amount, note
    )
