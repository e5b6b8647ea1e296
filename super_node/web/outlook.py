"""Says what a service has earned in the running period, and how much more downtime it can have."""

from __future__ import annotations

from typing import NamedTuple

from super_node.ledger.enrollment.terms import Away
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.money.payments import Line
from super_node.ledger.money.plans import Plan
from super_node.ledger.views.board import RETIRED, Board, BoardRow
from super_node.pay.allowance import Allowance, allowance_of, is_funded
from super_node.pay.compute import base_of
from super_node.pay.currency_units import display
from super_node.pay.explanation import Calculation
from super_node.runtime.formatting import counted, short_duration


class Outlook(NamedTuple):
    """earned: a sentence that follows the service's name, as on a statement. at: the time of the figures."""

    amount: str
    earned: str
    allowance: str
    earns_nothing: bool
    at: int


class Outlooks:
    """Describes the lines of the period that ends at `until`. The board must not be newer than the lines."""

    def __init__(self, plan: Plan, calculation: Calculation, until: int, board: Board) -> None:
        self.plan, self.calculation = plan, calculation
        self._until, self._at, self._windows = until, board.at, board.windows
        self._unfunded = {group for group, each in plan.by_group().items() if not is_funded(each)}

    def earns_nothing(self, line: Line) -> bool:
        """Whether the service has no claim so far. An amount that is only rounded down to zero is a claim."""
        return line.factor == "0" or not base_of(self.plan, line) or line.group in self._unfunded

    def of(self, line: Line, row: BoardRow | None) -> Outlook:
        """Describe a line. row: None if the service has another owner now."""
        left_ms, allowance = 0, ""
        if row and row.health != RETIRED:
            counted_until = row.timesheet.until
            left_ms = max(0, self._until - counted_until)
            windows = (
                it for it in self._windows if it.follower in ("", row.id) and it.group in ("", row.group)
            )
            away = [*row.away, *(Away(*span, "") for each in windows for span in each.spans)]
            measured_ms = outside_maintenance_ms(counted_until, self._until, away)
            allowance = _in_words(allowance_of(self.plan, line, measured_ms, left_ms - measured_ms))
        earned = self.calculation.why_less(line, left_ms) or self._without_deductions(line)
        amount = display(line.amount, self.plan.currency)
        return Outlook(amount, earned, allowance, self.earns_nothing(line), self._at)

    def _without_deductions(self, line: Line) -> str:
        if line.group in self._unfunded:
            return "earned nothing, because the plan has no money for it."
        if self.plan.basis == "time":
            return "earned its full pay." if line.weight_ms else "earned nothing, because it has no weight."
        if points := base_of(self.plan, line):
            return f"earned its pay for {counted(points, 'point')}."
        return "earned nothing, because it has no points in this period."


def _in_words(allowance: Allowance) -> str:
    if not allowance.can_earn:
        return "It can no longer qualify in this period."
    gradual = "Any downtime reduces its pay."
    if (threshold := allowance.threshold) is None:
        return gradual if allowance.is_gradual else "More downtime cannot reduce its pay in this period."
    spare = short_duration(threshold.spare_ms // 1000)
    if allowance.can_recover:
        text = f"It can still reach {threshold.uptime_percent}%, with at most {spare} more downtime."
    elif threshold.is_last:
        text = f"It can be down for {spare} more before it earns nothing."
    else:
        text = f"It can be down for {spare} more before its pay falls a step."
    return f"{gradual} {text}" if allowance.is_gradual else text
