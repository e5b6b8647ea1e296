"""The running period's payout as its page shows it: with the forecast in place of the amounts so far."""

from __future__ import annotations

from collections.abc import Sequence

from super_node.operations.forecast import Forecast, Scenario
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.amounts import unpaid_services
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet


def as_expected(
    cluster: Asker, preview: PeriodPayout, concerns: Sequence[Concern], progress: Progress = quiet
) -> tuple[PeriodPayout, list[Concern]]:
    """Return a dry run and its concerns without further downtime. Raises ClusterError."""
    period = preview.period
    forecast = preview.forecast or Forecast.for_review(cluster, period, preview.plan, progress)
    result = forecast.payout(period, Scenario(plans={period.name: preview.plan}))
    expected = preview._replace(result=result)
    others = [concern for concern in concerns if concern.code != ConcernCode.EARNS_NOTHING]
    return expected, [*others, *unpaid_services(expected)]
