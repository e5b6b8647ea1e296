"""Prices a change of the fleet. Most of its effect lies ahead, so each service's figures are continued at the
uptime that it has had in the running period.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from fractions import Fraction
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.payments import Share
from super_node.operations.effects import Basis, Preview, Pricing, compared, earned
from super_node.operations.fleet.roster import Follower, Roster
from super_node.operations.payouts.lookups import list_periods, read_shares
from super_node.operations.payouts.old_books import read_period_plan
from super_node.pay.compute import PlanError
from super_node.runtime.asking import Asker, NoPermissionError, OldRulesError
from super_node.runtime.progress import Progress, quiet

_STEP = "computing who gains and loses"
_ADDED = ("weight_ms", "up_ms", "down_ms", "maintenance_ms", "payable_points")


class NewTerms(NamedTuple):
    """What a change sets of the things that decide a service's pay. None leaves a value as it is."""

    weight: int | None = None
    group: str | None = None
    owner: str | None = None
    enrolled: bool | None = None

    def applied_to(self, service: Follower) -> Follower:
        """Return a service after the change."""
        values = {name: value for name, value in self._asdict().items() if value is not None}
        retired = not values.pop("enrolled", not service.retired)
        return replace(service, retired=retired, **values)


SAME_TERMS = NewTerms()


def forecast(
    cluster: Asker, roster: Roster, changes: Mapping[str, NewTerms], progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses in the running period and in the next. changes: by service id.

    Without a pay plan, or for a user who may not read amounts, the list is empty. Raises ClusterError."""
    with suppress(PlanError, NoPermissionError, OldRulesError):
        return [each for each in _previews(cluster, roster, changes, progress) if each.owners]
    return []


def _previews(
    cluster: Asker, roster: Roster, changes: Mapping[str, NewTerms], progress: Progress
) -> Iterator[Preview]:
    if not changes:
        return
    period = next((each for each in list_periods(cluster) if each.state == "running"), None)
    planned = read_period_plan(cluster, period.name) if period else None
    if period is None or planned is None:
        return
    coming = read_period_plan(cluster, planned.coming[0]) if planned.coming else None
    next_plan = coming.plan if coming else None
    if planned.plan is None and next_plan is None:
        return
    trend = _Trend(read_shares(cluster, period.name, progress, full=True))
    names = {each.id: each.name for each in roster.owners.values()}
    changed = {
        its_id: it.applied_to(roster.followers.get(its_id) or Follower(its_id))
        for its_id, it in changes.items()
    }
    fleets = roster.followers, roster.followers | changed
    if planned.plan:
        pricing = Pricing(cluster, period, progress)
        left_ms = max(0, period.until - _now_ms())
        amounts = []
        for fleet in fleets:
            progress(_STEP, 0, 0)
            amounts.append(pricing.amounts(trend.continued(fleet, left_ms, {})))
        yield compared(period.name, Basis.FORECAST, pricing.plan, amounts[0], amounts[1], names)
    if coming and next_plan:
        amounts = []
        for fleet in fleets:
            progress(_STEP, 0, 0)
            shares = [trend.share(each, period.length_ms) for each in fleet.values() if not each.retired]
            amounts.append(earned(next_plan, period.length_ms, shares))
        yield compared(coming.period, Basis.NEXT, next_plan, amounts[0], amounts[1], names)


def forecast_maintenance(
    cluster: Asker,
    roster: Roster,
    services: Collection[str],
    span: tuple[int, int],
    *,
    weekly: bool = False,
    progress: Progress = quiet,
) -> list[Preview]:
    """Return who gains and loses in the running period by this window alone. Otherwise as `forecast`.

    In maintenance, a service earns no points, and cannot make up for earlier downtime."""
    with suppress(PlanError, NoPermissionError, OldRulesError):
        period = next((each for each in list_periods(cluster) if each.state == "running"), None)
        now_ms = _now_ms()
        if period is None or max(span[0], now_ms) >= period.until:
            return []
        starts = range(span[0], period.until, 7 * DAY_MS) if weekly else span[:1]
        planned_ms = sum(max(0, min(it + span[1] - span[0], period.until) - max(it, now_ms)) for it in starts)
        pricing = Pricing(cluster, period, progress)
        trend = _Trend(read_shares(cluster, period.name, progress, full=True), stays_up=True)
        before, after = (
            pricing.amounts(trend.continued(roster.followers, period.until - now_ms, maintenance))
            for maintenance in ({}, dict.fromkeys(services, planned_ms))
        )
        names = {each.id: each.name for each in roster.owners.values()}
        preview = compared(period.name, Basis.AT_BEST, pricing.plan, before, after, names)
        return [preview] if preview.owners else []
    return []


def _now_ms() -> int:
    return round(1000 * time.time())


class _Trend:
    """How the services have done so far. A service without measurements is taken to be always up.

    stays_up: assume that no service has further downtime."""

    def __init__(self, shares: Sequence[Share], *, stays_up: bool = False) -> None:
        self._stays_up = stays_up
        self._shares: dict[str, list[Share]] = {}
        for each in shares:
            self._shares.setdefault(each.follower, []).append(each)
        weight_ms = sum(each.weight_ms for each in shares)
        self._points_rate = Fraction(sum(max(0, each.points) for each in shares), weight_ms or 1)

    def share(self, service: Follower, length_ms: int, maintenance_ms: int = 0) -> Share:
        """Return a service's figures for so much further time."""
        past = self._shares.get(service.id, ())
        measured_ms = length_ms - maintenance_ms
        down_ms = 0 if self._stays_up else sum(each.down_ms for each in past)
        if down_ms:
            down_ms = measured_ms * down_ms // (down_ms + sum(each.up_ms for each in past))
        points = service.weight * measured_ms * self._points_rate.numerator // self._points_rate.denominator
        return Share(
            follower=service.id,
            owner=service.owner,
            group=service.group,
            weight_ms=service.weight * length_ms,
            up_ms=measured_ms - down_ms,
            down_ms=down_ms,
            maintenance_ms=maintenance_ms,
            unmeasured_ms=0,
            points=points,
            payable_points=points,
        )

    def continued(
        self, fleet: Mapping[str, Follower], left_ms: int, maintenance: Mapping[str, int]
    ) -> list[Share]:
        """Return the shares at the period's end. As in the ledger, the last group counts for all of an
        owner's time, and a first owner also gets the time before. maintenance: in ms, by service."""
        shares: list[Share] = []
        for service in fleet.values():
            by_owner = {each.owner: each for each in self._shares.get(service.id, ())}
            if [*by_owner] == [""]:
                by_owner = {service.owner: replace(by_owner[""], owner=service.owner)}
            if not service.retired:
                share = self.share(service, left_ms, maintenance.get(service.id, 0))
                if past := by_owner.get(service.owner):
                    sums = {name: getattr(past, name) + getattr(share, name) for name in _ADDED}
                    share = replace(past, group=service.group, **sums)
                by_owner[service.owner] = share
            shares += by_owner.values()
        return shares
