"""Previews a change of the pay period, such as from months to weeks. Nothing in the cluster changes."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.period_commands import PlannedPeriod
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import Unit
from super_node.operations.effects import Basis, Preview, compared
from super_node.operations.forecast import Forecast
from super_node.pay.calendar import adjusted, period_at
from super_node.pay.compute import PlanError
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.zones import zone_named


class CalendarChange(NamedTuple):
    """before, after: the running period. previews: of its expected pay. unit: of the later periods.

    plan_unit: what the amounts of the next period's plan are for; "" if it has no plan."""

    before: ListedPeriod
    after: ListedPeriod
    previews: list[Preview]
    unit: Unit
    plan_unit: str


def preview_calendar(
    cluster: Asker, unit: Unit, timezone: str, progress: Progress = quiet
) -> CalendarChange | None:
    """Return what a new calendar would do; None if the cluster is unused. Raises ClusterError."""
    forecast = Forecast(cluster, progress)
    before = forecast.running
    if before is None or forecast.planned(before).is_unused:
        return None

    now_ms = forecast.rest_of(before, forecast.recorded_shares(before)).at
    running = PlannedPeriod(before.name, before.until, before.zone, before.length_ms)
    dates = adjusted(running, now_ms, partial(period_at, unit=unit, zone=zone_named(timezone)))
    after = replace(before, until=dates.until, zone=dates.zone, length_ms=dates.length_ms)

    previews = []
    if plan := forecast.plan_of(before):
        names = {owner.id: owner.name for owner in forecast.owners}
        with suppress(PlanError):
            earned = forecast.earned(before), forecast.earned(after)
            previews.append(compared(before.name, Basis.AT_BEST, plan, *earned, names))

    change = forecast.planned(forecast.coming[0]).change if forecast.coming else None
    plan_unit = change.unit if change and change.plan else ""
    return CalendarChange(before, after, [preview for preview in previews if preview.owners], unit, plan_unit)
