"""What the periods without a payout amount to, for the staff's pages and mails."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.review import total
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import PayoutResult, PlanError
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet


class PeriodTotal(NamedTuple):
    """amount: what a payout would pay now. For the running period, it is without the owners' balances."""

    amount: str
    currency: str

    @property
    def text(self) -> str:
        """The amount for people."""
        return display(self.amount, self.currency)


def earned_in(result: PayoutResult) -> str:
    """Return the pay of the period itself, without balances and back pay."""
    return total([payment.earned for payment in result.payments])


def read_period_totals(
    cluster: Asker, names: Collection[str], progress: Progress = quiet
) -> dict[str, PeriodTotal]:
    """Return the totals by period. A period that cannot be computed is left out. Raises ClusterError."""
    client = LedgerClient(cluster)
    totals = {}
    for period in client.period.all_periods():
        planned = client.plan.show(period.name) if period.name in names else None
        if planned is None or planned.plan is None:
            continue
        with suppress(PlanError, ClusterError):
            result = Settlement(cluster, period, progress).compute(planned.plan)
            amount = earned_in(result) if period.state == PeriodState.RUNNING else result.totals.total
            totals[period.name] = PeriodTotal(amount, planned.plan.currency)
    return totals
