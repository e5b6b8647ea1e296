"""The running period's payout as its page shows it: with the forecast in place of the amounts so far."""

from __future__ import annotations

from super_node.operations.forecast import Forecast, Scenario
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet


def as_expected(cluster: Asker, preview: PeriodPayout, progress: Progress = quiet) -> PeriodPayout:
    """Return a dry run without further downtime. Raises ClusterError."""
    period = preview.period
    forecast = preview.forecast or Forecast.for_review(cluster, period, preview.plan, progress)
    return preview._replace(result=forecast.payout(period, Scenario(plans={period.name: preview.plan})))
