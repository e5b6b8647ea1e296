"""Why an owner's pay for a closed period is what it is, and what an excuse has added to any period's pay."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.payments import Line
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plans import Plan
from super_node.operations.payouts.statement_facts import by_owner
from super_node.pay.compute import PayoutResult
from super_node.pay.currency_units import display, to_money
from super_node.pay.explanation import Calculation
from super_node.pay.what_if import WhatIf


class Reason(NamedTuple):
    """A service that was down, or does not get its full pay. sentence: as on a statement."""

    follower: str
    amount: str
    sentence: str


class ExcuseGains:
    """Prices the excused downtime in one result. It keeps only the lines that have any."""

    def __init__(self, plan: Plan, period: ListedPeriod, result: PayoutResult) -> None:
        self._plan = plan
        self._lines = {(line.owner, line.follower): line for line in result.lines if line.excused_ms}
        self._what_if = WhatIf(plan, period.length_ms, result) if self._lines else None

    def of(self, owner: str, follower: str, excused_ms: int) -> str:
        """Return how much less the owner would get if this excused time were downtime; "" for nothing."""
        line = self._lines.get((owner, follower))
        if line is None or self._what_if is None:
            return ""

        moved_ms = min(excused_ms, line.excused_ms)
        unexcused = replace(
            line,
            down_ms=line.down_ms + moved_ms,
            maintenance_ms=line.maintenance_ms - moved_ms,
            excused_ms=line.excused_ms - moved_ms,
        )
        units = self._what_if.gains([line], [unexcused]).get(line.payee, 0)
        return display(to_money(units, self._plan.decimals), self._plan.currency) if units > 0 else ""


class EndedPay:
    """A closed period without a payout. It keeps only the lines that need an explanation."""

    def __init__(self, plan: Plan, period: ListedPeriod, result: PayoutResult) -> None:
        self.plan = plan
        self.period = period
        self.gains = ExcuseGains(plan, period, result)
        self.earned = {payment.owner: payment.earned for payment in result.payments}

        calculation = Calculation(plan, period.length_ms, result)
        self._calculation = calculation
        flawed = [line for line in result.lines if not calculation.is_flawless(line)]
        self.flawed: dict[str, list[Line]] = by_owner(sorted(flawed, key=_worst_first))

        self.caps: dict[str, str] = {}  # a sentence for each owner whose pay the plan's cap limits
        if plan.cap:
            lines = by_owner(result.lines)
            for payment in result.payments:
                if sentence := calculation.cap_sentence(payment, lines.get(payment.owner, ())):
                    self.caps[payment.owner] = sentence

    def reason(self, line: Line) -> Reason:
        """Explain one of the lines in `flawed`."""
        return Reason(line.follower, line.amount, self._calculation.sentence(line))


def _worst_first(line: Line) -> tuple[float, int]:
    return float(line.factor), -line.down_ms
