"""Says what pay is expected for the running period, and how much more downtime a service can have."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.terms import Away
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.money.payments import Line, Payment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plans import Plan
from super_node.ledger.views.board import RETIRED, Board, BoardRow
from super_node.pay.allowance import Allowance, allowance_of
from super_node.pay.compute import base_of
from super_node.pay.currency_units import display
from super_node.pay.explanation import Calculation, rough_duration
from super_node.runtime.titles import period_title


class Outlook(NamedTuple):
    """One service's pay. label: of the amount. sentence: as on a statement. cap: as in OwnerForecast."""

    label: str
    amount: str
    sentence: str
    allowance: str
    earns_nothing: bool
    cap: str = ""


class OwnerForecast(NamedTuple):
    """One owner's pay. caveat: why the amount can change. cap: a sentence if the plan's cap limits it."""

    label: str
    amount: str
    caveat: str
    cap: str


class Outlooks:
    """Describes the lines of the running period. The board must not be newer than the lines."""

    def __init__(self, plan: Plan, calculation: Calculation, period: ListedPeriod, board: Board) -> None:
        self.plan = plan
        self.calculation = calculation
        self._until = period.until
        self._title = period_title(period.name, year=False)
        self._windows = board.windows
        self._budgets = plan.by_group()

    def of_owner(self, payment: Payment, lines: Sequence[Line]) -> OwnerForecast:
        """Describe the sum of an owner's lines."""
        budgets = [self._budgets[group] for group in {line.group for line in lines}]
        has_rate = any(budget.rate is not None for budget in budgets)
        if not has_rate:
            caveat = "For the whole period, based on the time so far. It can still rise or fall."
        elif any(budget.pool is not None for budget in budgets):
            caveat = "It grows while your services are up, and can fall if the budget runs short."
        else:
            caveat = "It grows while your services are up. Downtime can reduce it."
        amount = display(payment.earned, self.plan.currency)
        return OwnerForecast(
            self._label(has_rate), amount, caveat, self.calculation.cap_sentence(payment, lines)
        )

    def _label(self, has_rate: bool) -> str:
        """A pool is shared in full from the first day. A rate covers only the time that has passed."""
        return f"Expected for {self._title} so far" if has_rate else f"Expected for {self._title}"

    def earns_nothing(self, line: Line) -> bool:
        """Whether the service has no claim so far. An amount that is only rounded down to zero is a claim."""
        return (
            line.factor == "0"
            or not base_of(self.plan, line)
            or line.group in self.calculation.unfunded_groups
        )

    def of(self, line: Line, row: BoardRow | None) -> Outlook:
        """Describe a line. row: None if the service has another owner now."""
        left_ms = 0
        allowance = ""
        if row and row.health != RETIRED:
            counted_until = row.timesheet.until
            left_ms = max(0, self._until - counted_until)
            windows = (
                it for it in self._windows if it.follower in ("", row.id) and it.group in ("", row.group)
            )
            away = [*row.away, *(Away(*span, "") for each in windows for span in each.spans)]
            measured_ms = outside_maintenance_ms(counted_until, self._until, away)
            allowance = _in_words(allowance_of(self.plan, line, measured_ms, left_ms - measured_ms))

        return Outlook(
            label=self._label(self._budgets[line.group].rate is not None),
            amount=display(line.amount, self.plan.currency),
            sentence=self.calculation.sentence(line, left_ms),
            allowance=allowance,
            earns_nothing=self.earns_nothing(line),
        )


def _in_words(allowance: Allowance) -> str:
    if not allowance.can_earn:
        return "It can no longer qualify for pay in this period."
    gradual = "Any downtime reduces its pay."
    if (threshold := allowance.threshold) is None:
        return gradual if allowance.is_gradual else "More downtime cannot reduce its pay in this period."
    spare = rough_duration(threshold.spare_ms)
    if allowance.can_recover:
        text = f"It can still reach {threshold.uptime_percent}%, which allows {spare} more downtime."
    elif threshold.is_last:
        text = f"It can be down for {spare} more before it loses all its pay."
    else:
        text = f"It can be down for {spare} more before its pay falls."
    return f"{gradual} {text}" if allowance.is_gradual else text
