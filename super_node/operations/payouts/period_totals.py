"""What the periods without a payout amount to, for the staff's pages and mails."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.money.journal import decimals_of, sum_of
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.partial_periods import expected_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import PayoutResult, PlanError
from super_node.pay.currency_units import display, to_units
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet


class PeriodTotal(NamedTuple):
    """amount: what a payout would pay now, or the running period's forecast.
    The owners' balances count only for the oldest ended period.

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
    client = LedgerClient(cluster)
    totals: dict[str, PeriodTotal] = {}
    for period in reversed(client.period.all_periods()):
        planned = client.plan.show(period.name) if period.name in names else None
        if planned is None or planned.plan is None:
            continue
        with suppress(PlanError, ClusterError):
            settlement = Settlement(cluster, period, progress)
            is_running = period.state == PeriodState.RUNNING
            plan = expected_plan(period, planned.plan)
            result = settlement.expected(plan) if is_running else settlement.compute(plan)
            amount = earned_in(result) if is_running or totals else result.totals.total
            note = "to pay, without the balances" if amount != result.totals.total else "to pay"
            if is_running:
                note = "expected without further downtime"
            totals[period.name] = PeriodTotal(amount, plan.currency, note)
    return totals


def left_by_rounding(result: PayoutResult) -> str:
    """Return what stays in the pool if that is only because each owner's pay is rounded down; else ""."""
    remainder = result.totals.remainder
    units = to_units(remainder, decimals_of(remainder))
    return remainder if 0 < units <= len(result.payments) else ""
