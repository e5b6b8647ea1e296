"""Says what pay is expected for the running period, and how much more downtime a service can have."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple, Self

import msgspec

from super_node.ledger.enrollment.terms import Away, Window
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.money.payments import BackPay, Line, Payment, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plans import Plan
from super_node.ledger.views.board import RETIRED, Board, BoardRow
from super_node.pay.allowance import Allowance, allowance_of
from super_node.pay.compute import base_of, payee_of
from super_node.pay.currency_units import display, to_money, to_units
from super_node.pay.explanation import Calculation, Explained
from super_node.raft.text.formatting import short_duration
from super_node.runtime.titles import period_title


class Outlook(NamedTuple):
    """One service's pay. label: of the amount. sentence: as on a statement. cap: as in OwnerForecast.

    is_flawless: it had no downtime, and its full pay is expected."""

    label: str
    amount: str
    sentence: str
    allowance: str
    earns_nothing: bool
    is_flawless: bool
    explained: Explained
    cap: str = ""


class WaitingBackPay(NamedTuple):
    """The back pay in an unpaid period's payout. costs: what each owner therefore earns less in that period.

    The amounts are in the currency's smallest unit."""

    period: str
    plan: Plan
    by_owner: Counter[str]
    costs: Mapping[str, int]

    @classmethod
    def of(cls, period: ListedPeriod, plan: Plan, rows: Iterable[BackPay], costs: Mapping[str, int]) -> Self:
        """Return the sums of the rows."""
        by_owner = Counter[str]()
        for row in rows:
            by_owner[payee_of(row)] += to_units(row.amount, plan.decimals)
        return cls(period.name, plan, by_owner, costs)

    def for_owner(self, owner: str) -> OwnBackPay:
        """Return one owner's part."""

        def shown(units: int) -> str:
            return display(to_money(units, self.plan.decimals), self.plan.currency) if units else ""

        return OwnBackPay(self.period, shown(self.by_owner[owner]), shown(self.costs.get(owner, 0)))


class OwnBackPay(NamedTuple):
    """amount: what an owner gets with a period's payout. cost: what the owner earns less in that period,
    because all back pay comes out of its pool. Each is "" if it is zero."""

    period: str
    amount: str
    cost: str


class OwnerForecast(NamedTuple):
    """One owner's pay. cap: a sentence if the plan's cap limits it.

    pay: the forecast in the fields of `pay` in /api/v1/owners/OWNER."""

    label: str
    amount: str
    cap: str
    pay: dict[str, Any]
    back_pay: list[OwnBackPay]


class Outlooks:
    """Describes the lines of the running period's forecast."""

    def __init__(self, plan: Plan, calculation: Calculation, period: ListedPeriod, board: Board) -> None:
        self.plan = plan
        self.calculation = calculation
        self._until = period.until
        self._label = f"Expected for {period_title(period.name, year=False)}"
        self._windows = board.windows

    def of_owner(
        self, payment: Payment, lines: Sequence[Line], pay: dict[str, Any], back_pay: Iterable[WaitingBackPay]
    ) -> OwnerForecast:
        """Describe the sum of an owner's lines."""
        amount = display(payment.earned, self.plan.currency)
        cap = self.calculation.cap_sentence(payment, lines)
        own_back_pay = [waiting.for_owner(payment.owner) for waiting in back_pay]
        return OwnerForecast(self._label, amount, cap, pay, own_back_pay)

    def earns_nothing(self, line: Line) -> bool:
        """Whether the service will have no claim. An amount that is only rounded down to zero is a claim."""
        return (
            line.factor == "0"
            or not base_of(self.plan, line)
            or line.group in self.calculation.unfunded_groups
        )

    def of(self, line: Line, so_far: Share | None, row: BoardRow | None) -> Outlook:
        """Describe a line. row: None if the service has another owner now; not newer than `so_far`."""
        allowance = ""
        if so_far and row and row.health != RETIRED:
            counted_until = row.timesheet.until
            left_ms = max(0, self._until - counted_until)
            away = maintenance_of(row, self._windows, counted_until)
            measured_ms = outside_maintenance_ms(counted_until, self._until, away)
            allowance = _in_words(allowance_of(self.plan, so_far, measured_ms, left_ms - measured_ms))

        return Outlook(
            label=self._label,
            amount=display(line.amount, self.plan.currency),
            sentence=self.calculation.sentence(line),
            allowance=allowance,
            earns_nothing=self.earns_nothing(line),
            is_flawless=self.calculation.is_flawless(line),
            explained=self.calculation.of(line),
        )


def maintenance_of(row: BoardRow, windows: Iterable[Window], at_ms: int) -> list[Away]:
    """Return the owner's and the operator's maintenance of a service that ends after a moment, in order."""
    away = set(row.away)
    for window in windows:
        if window.follower in ("", row.id) and window.group in ("", row.group):
            away.update(Away(begins_at, until, window.reason) for begins_at, until in window.spans)
    return sorted((span for span in away if span.until > at_ms), key=msgspec.structs.astuple)


def _in_words(allowance: Allowance) -> str:
    if not allowance.can_earn:
        return "It can no longer qualify for pay in this period."
    gradual = "Any downtime reduces its pay."
    if (threshold := allowance.threshold) is None:
        return gradual if allowance.is_gradual else "More downtime cannot reduce its pay in this period."
    spare = short_duration(threshold.spare_ms // 1000, in_minutes=True)
    if threshold.is_last:
        text = f"It can be down for {spare} more before it loses all its pay."
    else:
        text = f"It can be down for {spare} more before its pay falls."
    return f"{gradual} {text}" if allowance.is_gradual else text
