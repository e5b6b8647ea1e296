"""Chooses the plan for a payout, and changes the cluster's pay plan. All operations raise ClusterError."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from super_node.ledger.money.payments import HoldReason, Payment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState, unit_of
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.money.plans import PlanFile
from super_node.ledger_client import LedgerClient
from super_node.operations.effects import Basis, Effect, Preview, compared
from super_node.operations.forecast import Forecast, Scenario
from super_node.operations.payouts.lookups import read_groups
from super_node.operations.payouts.partial_periods import expected_plan
from super_node.operations.payouts.periods import CURRENT, PREVIOUS, period_name, select_period
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import PlanError
from super_node.pay.currency_units import to_money
from super_node.pay.plan import Plan, file_of, in_words, plan_of, with_pool
from super_node.pay.variables import NO_VARIABLES, PlanVariables
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded
from super_node.settings import PayoutSettings, settings_from


class Chosen(NamedTuple):
    """A payout's plan, and what its amounts are for: a month, a week or a day."""

    plan: Plan
    unit: str
    warnings: list[str]


def choose_plan(
    planned: PeriodPlan | None,
    settings: PayoutSettings,
    pool: str | None,
    variables: PlanVariables = NO_VARIABLES,
    *,
    prefer_settings: bool = False,
) -> Chosen:
    """Return the period's plan, or that of the settings if the period has none. Raises ConfigError.

    pool, variables: replace those parts of the plan. prefer_settings: take the settings' plan if they have
    one."""
    warnings = differing_files(planned) if planned else []
    if "approval" in variables.keys and settings.approval and not (planned and planned.approval):
        problem = "only the cluster can require an approval: use `settings set`, or unset the variable"
        raise ConfigError("payouts.approval", problem, "environment")
    if planned is None or planned.change is None or (plan := planned.plan) is None:
        return Chosen(plan_of(settings, pool), settings.period, warnings)

    try:
        own_file = file_of(settings)
    except ConfigError as error:
        own_file = PlanFile()
        if not variables.keys:
            warnings.append(f"{error}. Period {planned.period} is paid under the cluster's plan")
    was_replaced = planned.is_set_by_command and own_file == planned.configured
    has_other_plan = own_file.plan not in ("", planned.change.plan) and not was_replaced
    if has_other_plan and prefer_settings:
        warnings.append(
            f"this is the plan of config.yaml; period {planned.period} has another: see `plan show`"
        )
        return Chosen(plan_of(settings, pool), settings.period, warnings)

    variables, ignored = effective_variables(planned, settings, pool, variables)
    if ignored:
        problem = (
            f"repeats config.yaml, but period {planned.period} has another plan: unset it to pay the "
            "period's plan, or give --pool to pay another amount"
        )
        raise ConfigError(ignored, problem, "environment")

    chosen = variables.apply(plan, settings, pool)
    unit = planned.change.unit
    may_be_outdated = planned.is_set_by_command and variables.configure_nodes(settings, planned.configured)
    if may_be_outdated and chosen != with_pool(plan, pool):
        problem = (
            "repeats the nodes' configuration, which `plan set` or `settings set` has replaced: unset it to "
            "pay the period's plan, or give --pool to pay another amount"
        )
        raise ConfigError(variables.names, problem, "environment")

    is_overridden = planned.is_overridden_by(chosen)
    if is_overridden and planned.approval:
        problem = (
            "can change only the pool while payouts require approval: "
            f"use `plan set FILE --from {planned.period}`"
        )
        raise ConfigError(variables.names, problem, "environment")
    if is_overridden or (pool is None and chosen != plan):
        if "period" in variables.keys:
            unit = settings.period
        warnings.append(
            f"the environment ({variables.names}) changes the period's plan for this payout: "
            + in_words(chosen, unit)
        )
    elif has_other_plan:
        warnings.append(
            f"config.yaml has another plan, but period {planned.period} is paid under its own: "
            + in_words(plan, unit)
            + worded(
                f" `plan set FILE --from {planned.period}` changes it, and previews that with --dry-run",
                page="",
            )
        )
    return Chosen(chosen, unit, warnings)


def effective_variables(
    planned: PeriodPlan, settings: PayoutSettings, pool: str | None, variables: PlanVariables
) -> tuple[PlanVariables, str]:
    """Return the variables that count for a period, and the names of the others if they contradict its plan.

    A variable that repeats config.yaml usually comes from an environment file that the nodes read too, so it
    is as outdated as config.yaml. Raises ConfigError."""
    if not variables.repeated or (plan := planned.plan) is None:
        return variables, ""

    effective = variables.without_repeated()
    chosen = effective.apply(plan, settings, pool)
    try:
        is_same = variables.apply(plan, settings, pool) == chosen
    except ConfigError:
        is_same = False
    if is_same:
        return variables, ""
    return effective, PlanVariables(variables.keys - effective.keys).names


def differing_files(planned: PeriodPlan) -> list[str]:
    """Return a warning if the nodes' files differ."""
    warning = (
        f"`payouts` in config.yaml of {', '.join(planned.differing)} does not count, because a majority of "
        "the nodes does not have it: make it the same on all nodes"
    )
    return [warning] if planned.differing else []


def find_plan(cluster: Asker, typed: str | None) -> PeriodPlan:
    """Return the plan of a period, which may be a coming one; by default of the running period."""
    client = LedgerClient(cluster)
    name = period_name(typed or CURRENT)
    if name == PREVIOUS:
        name = select_period(client.period.all_periods(), name).name
    elif name == CURRENT:
        periods = client.period.all_periods()
        name = next((period.name for period in periods if period.state == PeriodState.RUNNING), name)

    return client.plan.show(name)


class PlanUpdate(NamedTuple):
    """The outcome of `set_plan`. The other fields are those of a dry run: `effects` has what each owner earns
    in the plan's first period."""

    before: PeriodPlan
    file: PlanFile
    effects: list[Effect]
    warnings: list[str]
    later: Sequence[Preview] = ()  # for the unpaid periods after the first that get the plan too
    is_forecast: bool = False  # `effects` are those at the period's end, without further downtime
    below_minimum: Sequence[Payment] = ()  # of the first period, under the new plan

    @property
    def is_change(self) -> bool:
        """Whether the period had another plan."""
        change = self.before.change
        return change is None or self.file != PlanFile(change.unit, change.plan, self.before.approval)


def set_plan(
    cluster: Asker,
    tree: Mapping[str, Any],
    source: str,
    typed: str | None = None,
    *,
    dry_run: bool = False,
    changes: int | None = None,
    progress: Progress = quiet,
) -> PlanUpdate:
    """Make the section `payouts` of a YAML file the plan from a period on; by default from the running one.

    source: the file's name, for errors. changes: refuse unless PeriodPlan.changes is still this number.
    Also raises ConfigError and PlanError."""
    section = tree.get("payouts")
    if not isinstance(section, Mapping):
        raise ConfigError("payouts", "is missing: put the plan below a line `payouts:`", source)
    settings = settings_from({"payouts": section}, source=source).payouts

    client = LedgerClient(cluster)
    before = find_plan(cluster, typed)
    periods = client.period.all_periods()
    unit = unit_of(before.period)
    for key, fixed in (("period", unit), ("timezone", periods[0].zone)):
        if key in section and getattr(settings, key) != fixed:
            problem = f"must be {fixed}, as period {before.period} is: `settings set` changes the calendar"
            raise ConfigError(f"payouts.{key}", problem, source)

    try:
        plan = plan_of(settings)
        file = msgspec.structs.replace(file_of(settings), unit=unit)
    except ConfigError as error:
        raise ConfigError(error.key, error.problem.removesuffix("; or give --pool"), source) from error
    approval, warnings = _approval(before, periods, settings.approval if "approval" in section else None)
    file = msgspec.structs.replace(file, approval=approval)

    update = PlanUpdate(before, file, [], differing_files(before) + warnings)
    if local := [key for key in section if key.startswith(("payer_", "paypal_", "token"))]:
        update.warnings.append(
            f"these keys are not part of the plan, so use `settings set` for them: {', '.join(local)}"
        )
    groups = read_groups(cluster) if plan.budgets else set()
    if unused := [budget.group for budget in plan.budgets or () if budget.group not in groups]:
        update.warnings.append(f"no service is in these groups: {', '.join(unused)}")

    if dry_run:
        return _with_effects(cluster, update, plan, progress)
    client.plan.set(before.period, file, changes)
    return update


def _with_effects(cluster: Asker, update: PlanUpdate, plan: Plan, progress: Progress) -> PlanUpdate:
    """Add what each owner earns under the old and the new plan."""
    forecast = Forecast(cluster, progress)
    periods = _periods_of(forecast, update.before)
    if not periods:
        return update

    first = periods[0]
    if first.payout:
        update.warnings.append(f"period {first.name} has the payout '{first.payout}', so its plan is fixed")

    new = Scenario(plans={period.name: expected_plan(period, plan) for period in periods})
    before: dict[str, str] = {}
    if forecast.is_paid(first):  # it keeps what was due before its payout
        settlement = Settlement(cluster, first, progress)
        payments = settlement.compute(new.plans[first.name]).payments
        if old_plan := update.before.plan:
            with suppress(PlanError):
                old_payments = settlement.compute(expected_plan(first, old_plan)).payments
                before = {payment.owner: payment.earned for payment in old_payments}
    else:
        shares = {first.name: forecast.expected_shares(first)}
        payments = forecast.payout(first, new._replace(shares=shares)).payments
        if old_plan := forecast.plan_of(first):
            with suppress(PlanError):
                earned = forecast.earned(first, Scenario(shares=shares))
                for payment in payments:
                    before[payment.owner] = to_money(earned.get(payment.owner, 0), old_plan.decimals)

    return update._replace(
        effects=[
            Effect(payment.owner, payment.name, before.get(payment.owner), payment.earned)
            for payment in payments
        ],
        later=_later_effects(forecast, periods[1:], new),
        is_forecast=first.state == PeriodState.RUNNING,
        below_minimum=[payment for payment in payments if payment.held == HoldReason.BELOW_MINIMUM],
    )


def _periods_of(forecast: Forecast, planned: PeriodPlan) -> list[ListedPeriod]:
    """Return a new plan's first period, and the later ones that have begun and get the plan too."""
    periods: list[ListedPeriod] = []
    for period in forecast.periods + forecast.coming:
        if periods and (period.name == planned.next_period or forecast.is_coming(period)):
            break
        if period.name == planned.period or (periods and not period.payout):
            periods.append(period)
    return periods


def _later_effects(forecast: Forecast, periods: Sequence[ListedPeriod], new: Scenario) -> list[Preview]:
    """Amounts in another currency, or with other decimals, have no difference to show."""
    names = {owner.id: owner.name for owner in forecast.owners}
    previews = []
    for period in periods:
        old_plan = forecast.plan_of(period)
        plan = new.plans[period.name]
        if old_plan is None or (old_plan.currency, old_plan.decimals) != (plan.currency, plan.decimals):
            continue

        basis = Basis.AT_BEST if period.state == PeriodState.RUNNING else Basis.CLOSED
        shares = {period.name: forecast.expected_shares(period)}
        with suppress(PlanError):
            before = forecast.earned(period, Scenario(shares=shares))
            after = forecast.earned(period, new._replace(shares=shares))
            previews.append(compared(period.name, basis, plan, before, after, names))
    return [preview for preview in previews if preview.owners]


def _approval(
    before: PeriodPlan, periods: Sequence[ListedPeriod], requested: bool | None
) -> tuple[bool, list[str]]:
    """Return whether approval is on after `plan set`, and warnings. requested: None without the key.

    A file without the key changes nothing."""
    if requested:
        is_early = not before.approval and before.period in before.coming
        return True, ["approval is not dated: payouts require a second user from now on"] if is_early else []
    if not before.approval:
        return False, []

    if requested is None:
        return True, []

    begun = [period.name for period in periods]
    if before.period in before.coming or before.next_period in begun:
        return True, ["approval stays on, because only the running period's plan can turn it off"]
    return False, ["payouts no longer require a second user"]
