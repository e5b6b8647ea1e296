"""Prices the time that lies ahead of a change. The shares so far and the new terms come from previews.py.

operations/forecast.py computes the amounts. All functions raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from msgspec.structs import replace

from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.money.correction_replies import PreviewedChange
from super_node.ledger.money.corrections import PayTerms
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.operations.effects import Basis, Preview, compared
from super_node.operations.fleet.roster import Roster
from super_node.operations.forecast import BackPayByCurrency, Scenario
from super_node.operations.previews import STEP, CommandsByService, Previewer
from super_node.operations.rest_of_period import Fleet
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
        has_plan = bool(periods) or _next_period(previewer) is not None
        may_have_balances = any(period.payout for period in previewer.forecast.periods)
        if not (has_plan or may_have_balances):
            return None

        previewer.use_roster(roster)
        change = previewer.run(commands, periods)
        previews = _expected(previewer, change)
        previews += later_periods(previewer, change)
        previews += previewer.price(change)
        if previews or has_plan:
            return previews
    return None


def _next_period(previewer: Previewer) -> ListedPeriod | None:
    """Return the first whole period after the running period, if it has a plan."""
    period = next((period for period in previewer.forecast.coming if not period.is_partial), None)
    return period if period and previewer.forecast.plan_of(period) else None


def with_expected(previewer: Previewer, change: PreviewedChange) -> list[Preview]:
    """Return `Previewer.price`, with the forecast for the running period after the earlier periods."""
    previews = previewer.price(change)
    running = previewer.forecast.running
    if running is None or not (previews or change.terms or running.name in change.periods):
        return previews

    earlier = [preview for preview in previews if preview.period not in (running.name, "")]
    return earlier + _expected(previewer, change) + previews[len(earlier) :]


def _expected(previewer: Previewer, change: PreviewedChange) -> list[Preview]:
    period = previewer.forecast.running
    if period is None or not previewer.forecast.plan_of(period):
        return []

    shares = previewer.shares_around(change, period)
    rest = previewer.forecast.rest_of(period, shares.before)
    before = rest.completed(shares.before)
    after = rest._replace(fleet={**rest.fleet, **change.terms}).completed(shares.after)
    return _by_end_of(previewer, period, Basis.AT_BEST, before, after, previewer.back_pay_after(change))


def _by_end_of(
    previewer: Previewer,
    period: ListedPeriod,
    basis: Basis,
    before: list[Share],
    after: list[Share],
    back_pay_after: BackPayByCurrency | None = None,
) -> list[Preview]:
    plan = previewer.forecast.plan_of(period)
    if plan is None:
        return []

    try:
        previewer.progress(STEP, 0, 0)
        earned_before = previewer.forecast.earned(period, Scenario(shares={period.name: before}))
        previewer.progress(STEP, 0, 0)
        scenario = Scenario(shares={period.name: after}, back_pay=back_pay_after)
        earned_after = previewer.forecast.earned(period, scenario)
    except PlanError:  # the period's review shows why
        return []
    preview = compared(period.name, basis, plan, earned_before, earned_after, previewer.names)
    return [preview] if preview.owners else []


def later_periods(previewer: Previewer, change: PreviewedChange) -> list[Preview]:
    """Return who gains and loses in a whole period with the new terms."""
    period = _next_period(previewer) if change.terms else None
    if period is None:
        return []

    rest = previewer.forecast.rest_of(period, [])
    previews = []
    for basis, old_fleet, new_fleet in _fleets_to_compare(dict(rest.fleet), change.terms):
        before = rest._replace(fleet=old_fleet).completed([])
        after = rest._replace(fleet=new_fleet).completed([])
        previews += _by_end_of(previewer, period, basis, before, after)
    return previews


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
        period = previewer.forecast.running
        if period is None or window.begins_at >= period.until or not previewer.forecast.plan_of(period):
            return []

        previewer.use_roster(roster)
        shares = previewer.shares(period)
        rest = previewer.forecast.rest_of(period, shares)
        before = rest.completed(shares)
        after = rest._replace(windows=[*rest.windows, window]).completed(shares)
        return _by_end_of(previewer, period, Basis.AT_BEST, before, after)
    return []
