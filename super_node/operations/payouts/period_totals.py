"""The forecast's total for each period without a payout, for the staff's pages and mails."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.money.journal import decimals_of, sum_of
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.operations.forecast import Forecast
from super_node.pay.compute import PayoutResult, PlanError
from super_node.pay.currency_units import display, to_money, to_units
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet


class PeriodTotal(NamedTuple):
    """amount: what an ended period's payout pays, or what the running period is expected to earn.

    note: what kind of amount it is."""

    amount: str
    currency: str
    note: str

    @property
    def text(self) -> str:
        """The amount for people."""
        return display(self.amount, self.currency)


def earned_in(result: PayoutResult) -> str:
    """Return the pay of the period itself, without balances and back pay."""
    return sum_of([payment.earned for payment in result.payments])


def read_period_totals(
    cluster: Asker, names: Collection[str], progress: Progress = quiet
) -> dict[str, PeriodTotal]:
    """Return the totals that can be computed, by period and oldest first. Raises ClusterError."""
    forecast = Forecast(cluster, progress)
    totals: dict[str, PeriodTotal] = {}
    for period in forecast.periods:
        if period.name in names:
            with suppress(PlanError, ClusterError):
                if total := _total(forecast, period):
                    totals[period.name] = total
    return totals


def _total(forecast: Forecast, period: ListedPeriod) -> PeriodTotal | None:
    plan = forecast.plan_of(period)
    if plan is None or forecast.is_paid(period):
        return None

    if period.state == PeriodState.RUNNING:
        amount = to_money(sum(forecast.earned(period).values()), plan.decimals)
        return PeriodTotal(amount, plan.currency, "expected without further downtime")

    note = "to pay"
    if forecast.is_passed_over(period):
        note = "to pay, without the balances"
    elif forecast.unpaid_before(period):
        note = "to pay after the earlier periods"
    return PeriodTotal(forecast.payout(period).totals.total, plan.currency, note)


def from_earlier_budgets(result: PayoutResult) -> str:
    """Return the part of a payout's budget that is back pay, and that the corrected periods have left."""
    return sum_of([row.from_unspent for row in result.back_pay])


def left_by_rounding(result: PayoutResult) -> str:
    """Return what stays in the pool if that is only because each owner's pay is rounded down; else ""."""
    remainder = result.totals.remainder
    units = to_units(remainder, decimals_of(remainder))
    return remainder if 0 < units <= len(result.payments) else ""
