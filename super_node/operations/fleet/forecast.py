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

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.operations.effects import Basis, Preview, Pricing, compared, earned
from super_node.operations.fleet.roster import Roster
from super_node.pay.compute import PlanError
from super_node.runtime.asking import Asker, NoPermissionError, OldRulesError
from super_node.runtime.progress import Progress, quiet

_STEP = "computing who gains and loses"


class NewTerms(NamedTuple):
    """What a change sets of the things that decide a service's pay. None leaves a value as it is."""

    weight: int | None = None
    group: str | None = None
    owner: str | None = None
    enrolled: bool | None = None

    def applied_to(self, service: ListedFollower) -> ListedFollower:
        """Return a service after the change."""
        changed = replace(service)
        if self.weight is not None:
            changed.weight = self.weight
        if self.group is not None:
            changed.group = self.group
        if self.owner is not None:
            changed.owner = self.owner
        if self.enrolled is not None:
            changed.retired = not self.enrolled
        return changed


SAME_TERMS = NewTerms()


def forecast(
    cluster: Asker, roster: Roster, changes: Mapping[str, NewTerms], progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses in the running period and in the next. changes: by service id.

    Without a pay plan, or for a user who may not read amounts, the list is empty. Raises ClusterError."""
    with suppress(PlanError, NoPermissionError, OldRulesError):
        return [preview for preview in _previews(cluster, roster, changes, progress) if preview.owners]
    return []


def _previews(
    cluster: Asker, roster: Roster, changes: Mapping[str, NewTerms], progress: Progress
) -> Iterator[Preview]:
    """Yield a preview for the running period and for the next period, if they have a plan."""
    if not changes:
        return

    client = LedgerClient(cluster)
    period = _running_period(cluster)
    if period is None:
        return
    planned = client.plan.show(period.name)
    if planned is None:
        return
    coming = client.plan.show(planned.coming[0]) if planned.coming else None
    next_plan = coming.plan if coming else None
    if planned.plan is None and next_plan is None:
        return

    trend = _Trend(client.period.all_shares(period.name, progress, full=True))
    names = roster.owner_names()
    changed_fleet = dict(roster.followers)
    for service_id, terms in changes.items():
        service = roster.followers.get(service_id) or ListedFollower(service_id)
        changed_fleet[service_id] = terms.applied_to(service)

    if planned.plan:
        pricing = Pricing(cluster, period, progress)
        left_ms = max(0, period.until - _now_ms())
        progress(_STEP, 0, 0)
        before = pricing.amounts(trend.continued(roster.followers, left_ms, {}))
        progress(_STEP, 0, 0)
        after = pricing.amounts(trend.continued(changed_fleet, left_ms, {}))
        yield compared(period.name, Basis.FORECAST, pricing.plan, before, after, names)

    if coming and next_plan:
        progress(_STEP, 0, 0)
        before = earned(next_plan, period.length_ms, trend.whole_period(roster.followers, period.length_ms))
        progress(_STEP, 0, 0)
        after = earned(next_plan, period.length_ms, trend.whole_period(changed_fleet, period.length_ms))
        yield compared(coming.period, Basis.NEXT, next_plan, before, after, names)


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
        period = _running_period(cluster)
        now_ms = _now_ms()
        if period is None or max(span[0], now_ms) >= period.until:
            return []

        left_ms = period.until - now_ms
        maintenance = dict.fromkeys(services, _planned_ms(span, now_ms, period.until, weekly=weekly))
        pricing = Pricing(cluster, period, progress)
        shares = LedgerClient(cluster).period.all_shares(period.name, progress, full=True)
        trend = _Trend(shares, stays_up=True)

        before = pricing.amounts(trend.continued(roster.followers, left_ms, {}))
        after = pricing.amounts(trend.continued(roster.followers, left_ms, maintenance))
        preview = compared(period.name, Basis.AT_BEST, pricing.plan, before, after, roster.owner_names())
        if preview.owners:
            return [preview]
    return []


def _planned_ms(window: tuple[int, int], now_ms: int, until_ms: int, *, weekly: bool) -> int:
    """Return how much of the time from now until a moment is covered by a window and its repetitions."""
    first_start, first_end = window
    length_ms = first_end - first_start
    starts = range(first_start, until_ms, 7 * DAY_MS) if weekly else [first_start]

    planned_ms = 0
    for start in starts:
        end = min(start + length_ms, until_ms)
        planned_ms += max(0, end - max(start, now_ms))
    return planned_ms


def _running_period(cluster: Asker) -> ListedPeriod | None:
    for period in LedgerClient(cluster).period.all_periods():
        if period.state == PeriodState.RUNNING:
            return period
    return None


def _extended(past: Share, future: Share) -> Share:
    """Return a share with the figures of further time added."""
    return replace(
        past,
        group=future.group,
        weight_ms=past.weight_ms + future.weight_ms,
        up_ms=past.up_ms + future.up_ms,
        down_ms=past.down_ms + future.down_ms,
        maintenance_ms=past.maintenance_ms + future.maintenance_ms,
        payable_points=past.payable_points + future.payable_points,
    )


def _now_ms() -> int:
    return round(1000 * time.time())


class _Trend:
    """How the services have done so far. A service without measurements is taken to be always up.

    stays_up: assume that no service has further downtime."""

    def __init__(self, shares: Sequence[Share], *, stays_up: bool = False) -> None:
        self._stays_up = stays_up
        self._shares: dict[str, list[Share]] = {}
        for share in shares:
            self._shares.setdefault(share.follower, []).append(share)

        points = sum(max(0, share.points) for share in shares)
        weight_ms = sum(share.weight_ms for share in shares)
        self._points_rate = Fraction(points, weight_ms or 1)

    def share(self, service: ListedFollower, length_ms: int, maintenance_ms: int = 0) -> Share:
        """Return a service's figures for so much further time."""
        past = self._shares.get(service.id, ())
        measured_ms = length_ms - maintenance_ms

        down_ms = 0
        past_down_ms = sum(share.down_ms for share in past)
        if past_down_ms and not self._stays_up:
            past_up_ms = sum(share.up_ms for share in past)
            down_ms = measured_ms * past_down_ms // (past_down_ms + past_up_ms)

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
        self, fleet: Mapping[str, ListedFollower], left_ms: int, maintenance: Mapping[str, int]
    ) -> list[Share]:
        """Return the shares at the period's end. As in the ledger, the last group counts for all of an
        owner's time, and a first owner also gets the time before. maintenance: in ms, by service."""
        shares: list[Share] = []
        for service in fleet.values():
            by_owner = {share.owner: share for share in self._shares.get(service.id, ())}
            was_never_owned = list(by_owner) == [""]
            if was_never_owned:
                by_owner = {service.owner: replace(by_owner[""], owner=service.owner)}

            if not service.retired:
                past = by_owner.get(service.owner)
                future = self.share(service, left_ms, maintenance.get(service.id, 0))
                by_owner[service.owner] = _extended(past, future) if past else future
            shares += by_owner.values()
        return shares

    def whole_period(self, fleet: Mapping[str, ListedFollower], length_ms: int) -> list[Share]:
        """Return the shares of a future period."""
        return [self.share(service, length_ms) for service in fleet.values() if not service.retired]
