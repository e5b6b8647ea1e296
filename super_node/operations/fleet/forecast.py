"""Prices the time that lies ahead of a change. The shares so far and the new terms come from previews.py.

Each service keeps the uptime that it has had in the running period. In later periods, the changed services
are up, so that their new terms always have a price. All functions raise ClusterError.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from fractions import Fraction
from functools import lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.correction_replies import PreviewedChange
from super_node.ledger.money.corrections import PayTerms
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import Plan
from super_node.ledger.points.policy import Policy
from super_node.operations.effects import Basis, Preview, compared, earned
from super_node.operations.fleet.roster import Roster
from super_node.operations.previews import STEP, CommandsByService, Previewer
from super_node.pay.compute import PlanError
from super_node.runtime.asking import Asker, NoPermissionError, OldRulesError
from super_node.runtime.progress import Progress, quiet

_Fleet = Mapping[str, PayTerms]


def forecast(
    cluster: Asker, roster: Roster, commands: CommandsByService, progress: Progress = quiet
) -> list[Preview] | None:
    """Return who gains and loses by a change from now on, which may also move earlier pay to a new owner.

    Return None without a change, without a pay plan, and for a user who may not read amounts."""
    if not commands:
        return None

    with suppress(NoPermissionError, OldRulesError):
        previewer = Previewer(cluster, progress)
        periods = previewer.unpaid()
        has_plan = bool(periods) or _next_plan(previewer) is not None
        may_have_balances = any(period.payout for period in previewer.periods)
        if not (has_plan or may_have_balances):
            return None

        previewer.use_roster(roster)
        change = previewer.run(commands, periods)
        previews = _rest_of_period(previewer, roster, change)
        previews += later_periods(previewer, roster, change)
        previews += previewer.price(change, so_far=False)
        if previews or has_plan:
            return previews
    return None


def _fleet_of(roster: Roster) -> dict[str, PayTerms]:
    return {
        service.id: PayTerms(service.weight, service.group, service.owner, not service.retired)
        for service in roster.followers.values()
    }


def _running_period(previewer: Previewer) -> ListedPeriod | None:
    return next((period for period in previewer.periods if period.state == PeriodState.RUNNING), None)


def _next_plan(previewer: Previewer) -> tuple[str, Plan] | None:
    """Return the name and the plan of the period after the running period."""
    period = _running_period(previewer)
    planned = previewer.client.plan.show(period.name) if period else None
    coming = previewer.client.plan.show(planned.coming[0]) if planned and planned.coming else None
    return (coming.period, coming.plan) if coming and coming.plan else None


def _rest_of_period(previewer: Previewer, roster: Roster, change: PreviewedChange) -> list[Preview]:
    period = _running_period(previewer)
    if period is None:
        return []

    fleet = _fleet_of(roster)
    shares = previewer.shares_around(change, period)
    future = _Future(change.policy, max(0, period.until - change.at), _downtimes(shares.before))
    before = future.continued(shares.before, fleet)
    after = future.continued(shares.after, fleet | change.terms)
    return _by_end_of(previewer, period, Basis.FORECAST, before, after)


def _by_end_of(
    previewer: Previewer, period: ListedPeriod, basis: Basis, before: list[Share], after: list[Share]
) -> list[Preview]:
    plan = previewer.plan_of(period)
    if plan is None:
        return []

    back_pay = previewer.borne_by(period, plan, previewer.back_pay)
    try:
        previewer.progress(STEP, 0, 0)
        earned_before = earned(plan, period.length_ms, before, back_pay)
        previewer.progress(STEP, 0, 0)
        earned_after = earned(plan, period.length_ms, after, back_pay)
    except PlanError:  # the back pay exceeds the pool
        return []
    preview = compared(period.name, basis, plan, earned_before, earned_after, previewer.names)
    return [preview] if preview.owners else []


def later_periods(previewer: Previewer, roster: Roster, change: PreviewedChange) -> list[Preview]:
    """Return who gains and loses in a whole period with the new terms."""
    running = _running_period(previewer)
    coming = _next_plan(previewer) if change.terms else None
    if running is None or coming is None:
        return []

    name, plan = coming

    def amounts(fleet: _Fleet, downtimes: Mapping[str, Fraction]) -> dict[str, int]:
        previewer.progress(STEP, 0, 0)
        future = _Future(change.policy, running.length_ms, downtimes)
        return earned(plan, running.length_ms, future.continued([], fleet))

    downtimes = _downtimes(previewer.shares_without(running, change.terms.keys()))
    previews = []
    with suppress(PlanError):
        for basis, old_fleet, new_fleet in _fleets_to_compare(_fleet_of(roster), change.terms):
            before = amounts(old_fleet, downtimes)
            after = amounts(new_fleet, downtimes)
            if before == after and downtimes:  # all who would lose may earn nothing at present
                before = amounts(old_fleet, {})
                after = amounts(new_fleet, {})
            previews.append(compared(name, basis, plan, before, after, previewer.names))
    return [preview for preview in previews if preview.owners]


def _fleets_to_compare(
    fleet: dict[str, PayTerms], changed: dict[str, PayTerms]
) -> Iterator[tuple[Basis, _Fleet, _Fleet]]:
    """The new terms of a retired service cost nothing yet, so they are also priced as if it were enrolled."""
    after = fleet | changed
    yield Basis.NEXT, fleet, after

    old_terms = {}
    new_terms = {}
    for service, terms in changed.items():
        if service in fleet and not (fleet[service].enrolled or terms.enrolled):
            old_terms[service] = replace(fleet[service], enrolled=True)
            new_terms[service] = replace(terms, enrolled=True)
    if new_terms:
        yield Basis.IF_ENROLLED, after | old_terms, after | new_terms


def forecast_maintenance(
    cluster: Asker,
    roster: Roster,
    services: Collection[str],
    span: tuple[int, int],
    *,
    weekly: bool = False,
    progress: Progress = quiet,
) -> list[Preview]:
    """Return who gains and loses in the running period by this window alone.

    In maintenance, a service earns no points, and cannot make up for earlier downtime."""
    with suppress(NoPermissionError, OldRulesError):
        previewer = Previewer(cluster, progress)
        period = _running_period(previewer)
        now = previewer.run({}, [])
        if period is None or max(span[0], now.at) >= period.until or not previewer.plan_of(period):
            return []

        maintenance = dict.fromkeys(services, _planned_ms(span, now.at, period.until, weekly=weekly))
        fleet = _fleet_of(roster)
        future = _Future(now.policy, period.until - now.at, {})
        before = future.continued(previewer.shares(period), fleet)
        after = future.continued(previewer.shares(period), fleet, maintenance)
        return _by_end_of(previewer, period, Basis.AT_BEST, before, after)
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


def _downtimes(shares: Iterable[Share]) -> dict[str, Fraction]:
    """Return the part of its measured time in which each service was down, if it was."""
    down: dict[str, int] = defaultdict(int)
    measured: dict[str, int] = defaultdict(int)
    for share in shares:
        down[share.follower] += share.down_ms
        measured[share.follower] += share.down_ms + share.up_ms
    return {service: Fraction(down_ms, measured[service]) for service, down_ms in down.items() if down_ms}


class _Future(NamedTuple):
    """So much further time. downtimes: the part of it in which a service is down."""

    policy: Policy
    length_ms: int
    downtimes: Mapping[str, Fraction]

    def continued(
        self, so_far: Sequence[Share], fleet: _Fleet, maintenance: Mapping[str, int] = {}
    ) -> list[Share]:
        """Return the shares after that time. maintenance: in ms, by service."""
        by_service: dict[str, dict[str, Share]] = defaultdict(dict)
        for share in so_far:
            by_service[share.follower][share.owner] = share

        shares: list[Share] = []
        for service, terms in fleet.items():
            by_owner = by_service.get(service, {})
            if terms.enrolled:
                past = by_owner.get(terms.owner)
                future = self._share(service, terms, maintenance.get(service, 0))
                by_owner[terms.owner] = _extended(past, future) if past else future
            shares += by_owner.values()
        return shares

    def _share(self, service: str, terms: PayTerms, maintenance_ms: int) -> Share:
        measured_ms = self.length_ms - maintenance_ms
        downtime = self.downtimes.get(service, 0)
        down_ms = measured_ms * downtime.numerator // downtime.denominator
        up_ms = measured_ms - down_ms

        policy = self.policy
        reward, penalty = _weighted(terms.weight, policy.reward, policy.penalty)
        turn_ms = policy.interval_ms * policy.turn_every
        points = (reward * up_ms - penalty * down_ms) // turn_ms
        return Share(
            follower=service,
            owner=terms.owner,
            group=terms.group,
            weight_ms=terms.weight * self.length_ms,
            up_ms=up_ms,
            down_ms=down_ms,
            maintenance_ms=maintenance_ms,
            unmeasured_ms=0,
            points=points,
            payable_points=max(0, points),
        )


@lru_cache(maxsize=256)  # a large fleet has few different weights
def _weighted(weight: int, reward: int, penalty: int) -> tuple[int, int]:
    terms = Terms("", weight=weight)
    return terms.points(reward), terms.points(penalty)


def _extended(past: Share, future: Share) -> Share:
    """Return a share with the figures of further time added. Its last group counts for all of its time."""
    return replace(
        past,
        group=future.group,
        weight_ms=past.weight_ms + future.weight_ms,
        up_ms=past.up_ms + future.up_ms,
        down_ms=past.down_ms + future.down_ms,
        maintenance_ms=past.maintenance_ms + future.maintenance_ms,
        payable_points=past.payable_points + future.payable_points,
    )
