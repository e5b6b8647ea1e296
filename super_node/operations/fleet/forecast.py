"""Prices the time that lies ahead of a change. The shares so far and the new terms come from previews.py.

rest_of_period.py has the forecast for the running period. In later periods, the changed services are up, so
that their new terms always have a price. All functions raise ClusterError.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from fractions import Fraction

from msgspec.structs import replace

from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.money.correction_replies import PreviewedChange
from super_node.ledger.money.corrections import PayTerms
from super_node.ledger.money.payments import BackPay, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import Plan
from super_node.ledger.points.policy import Policy
from super_node.operations.effects import Basis, Preview, compared, earned
from super_node.operations.fleet.roster import Roster
from super_node.operations.previews import STEP, CommandsByService, Previewer
from super_node.operations.rest_of_period import Fleet, FurtherTime, continued, fleet_of, read_rest
from super_node.pay.compute import PlanError
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet


def forecast(
    cluster: Asker, roster: Roster, commands: CommandsByService, progress: Progress = quiet
) -> list[Preview] | None:
    """Return who gains and loses by a change from now on, which may also move earlier pay to a new owner.

    Return None without a change, without a pay plan, and for a user who may not read amounts."""
    if not commands:
        return None

    with suppress(NoPermissionError):
        previewer = Previewer(cluster, progress)
        periods = previewer.unpaid()
        has_plan = bool(periods) or _next_plan(previewer) is not None
        may_have_balances = any(period.payout for period in previewer.periods)
        if not (has_plan or may_have_balances):
            return None

        previewer.use_roster(roster)
        change = previewer.run(commands, periods)
        previews = _expected(previewer, change, roster)
        previews += later_periods(previewer, roster, change)
        previews += previewer.price(change)
        if previews or has_plan:
            return previews
    return None


def _running_period(previewer: Previewer) -> ListedPeriod | None:
    return next((period for period in previewer.periods if period.state == PeriodState.RUNNING), None)


def _next_plan(previewer: Previewer) -> tuple[str, Plan] | None:
    """Return the name and the plan of the period after the running period."""
    period = _running_period(previewer)
    planned = previewer.client.plan.show(period.name) if period else None
    coming = previewer.client.plan.show(planned.coming[0]) if planned and planned.coming else None
    return (coming.period, coming.plan) if coming and coming.plan else None


def with_expected(previewer: Previewer, change: PreviewedChange, roster: Roster | None) -> list[Preview]:
    """Return `Previewer.price`, with the forecast for the running period after the earlier periods."""
    previews = previewer.price(change)
    running = _running_period(previewer)
    if running is None or not (previews or change.terms or running.name in change.periods):
        return previews

    earlier = [preview for preview in previews if preview.period not in (running.name, "")]
    return earlier + _expected(previewer, change, roster) + previews[len(earlier) :]


def _expected(previewer: Previewer, change: PreviewedChange, roster: Roster | None) -> list[Preview]:
    period = _running_period(previewer)
    if period is None or not previewer.plan_of(period):
        return []

    shares = previewer.shares_around(change, period)
    fleet = fleet_of(roster.followers.values()) if roster else None
    rest = read_rest(previewer.client, period, shares.before, fleet)
    before = rest.completed(shares.before)
    after = rest._replace(fleet={**rest.fleet, **change.terms}).completed(shares.after)
    return _by_end_of(previewer, period, before, after, previewer.back_pay_after(change))


def _by_end_of(
    previewer: Previewer,
    period: ListedPeriod,
    before: list[Share],
    after: list[Share],
    back_pay_after: Mapping[str, list[BackPay]],
) -> list[Preview]:
    plan = previewer.plan_of(period)
    if plan is None:
        return []

    back_pay = previewer.borne_by(period, plan, previewer.back_pay)
    try:
        previewer.progress(STEP, 0, 0)
        earned_before = earned(plan, period.length_ms, before, back_pay)
        previewer.progress(STEP, 0, 0)
        earned_after = earned(plan, period.length_ms, after, previewer.borne_by(period, plan, back_pay_after))
    except PlanError:  # the back pay exceeds the pool
        return []
    preview = compared(period.name, Basis.AT_BEST, plan, earned_before, earned_after, previewer.names)
    return [preview] if preview.owners else []


def later_periods(previewer: Previewer, roster: Roster, change: PreviewedChange) -> list[Preview]:
    """Return who gains and loses in a whole period with the new terms."""
    running = _running_period(previewer)
    coming = _next_plan(previewer) if change.terms else None
    if running is None or coming is None:
        return []

    name, plan = coming

    def amounts(fleet: Fleet, downtimes: Mapping[str, Fraction]) -> dict[str, int]:
        previewer.progress(STEP, 0, 0)
        shares = _with_downtimes(fleet, running.length_ms, downtimes, change.policy)
        return earned(plan, running.length_ms, shares)

    downtimes = _downtimes(previewer.shares_without(running, change.terms.keys()))
    previews = []
    with suppress(PlanError):
        for basis, old_fleet, new_fleet in _fleets_to_compare(
            fleet_of(roster.followers.values()), change.terms
        ):
            before = amounts(old_fleet, downtimes)
            after = amounts(new_fleet, downtimes)
            if before == after and downtimes:  # all who would lose may earn nothing at present
                before = amounts(old_fleet, {})
                after = amounts(new_fleet, {})
            previews.append(compared(name, basis, plan, before, after, previewer.names))
    return [preview for preview in previews if preview.owners]


def _fleets_to_compare(
    fleet: dict[str, PayTerms], changed: dict[str, PayTerms]
) -> Iterator[tuple[Basis, Fleet, Fleet]]:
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
    cluster: Asker, roster: Roster, window: ListedWindow, progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses in the running period by a further window.

    In maintenance, a service earns no points, and cannot make up for earlier downtime."""
    with suppress(NoPermissionError):
        previewer = Previewer(cluster, progress)
        period = _running_period(previewer)
        if period is None or window.begins_at >= period.until or not previewer.plan_of(period):
            return []

        shares = previewer.shares(period)
        rest = read_rest(previewer.client, period, shares, fleet_of(roster.followers.values()))
        before = rest.completed(shares)
        after = rest._replace(windows=[*rest.windows, window]).completed(shares)
        return _by_end_of(previewer, period, before, after, previewer.back_pay)
    return []


def _downtimes(shares: Iterable[Share]) -> dict[str, Fraction]:
    """Return the part of its measured time in which each service was down, if it was."""
    down: dict[str, int] = defaultdict(int)
    measured: dict[str, int] = defaultdict(int)
    for share in shares:
        down[share.follower] += share.down_ms
        measured[share.follower] += share.down_ms + share.up_ms
    return {service: Fraction(down_ms, measured[service]) for service, down_ms in down.items() if down_ms}


def _with_downtimes(
    fleet: Fleet, length_ms: int, downtimes: Mapping[str, Fraction], policy: Policy
) -> list[Share]:
    """Return the shares of so much time. downtimes: the part of it in which a service is down."""
    times = dict.fromkeys(fleet, FurtherTime(length_ms))
    for service, downtime in downtimes.items():
        times[service] = FurtherTime(length_ms, down_ms=int(length_ms * downtime))
    return continued([], fleet, times, policy)
