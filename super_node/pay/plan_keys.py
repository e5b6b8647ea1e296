"""Treats a pay plan as the values of single keys, so that one key can change without the others."""

from __future__ import annotations

from msgspec.structs import replace

from super_node.ledger.money.plans import PlanFile, read_plan
from super_node.ledger.settings import PLAN_KEYS, Values
from super_node.pay.plan import as_settings, file_of
from super_node.settings import Settings, iso_currency
from super_node.settings.amounts import with_exact_amounts
from super_node.settings.shared import shared_values, with_values

AMOUNT_KEYS = ("payouts.pool", "payouts.rate", "payouts.budgets")


def plan_values(text: str) -> Values:
    """Return the values of a plan's JSON that are not defaults. Equal plans have equal values."""
    plan = read_plan(text)
    if plan is None:
        return {}
    payouts = with_exact_amounts(as_settings(plan))
    if iso_currency(plan.currency) == (plan.currency, plan.decimals):
        payouts = replace(payouts, decimals=None)
    return shared_values(Settings(payouts=payouts))


def with_plan(values: Values, text: str) -> Values:
    """Return the values with those of a plan's JSON for all keys of the plan. Without a plan they stay."""
    if not text:
        return values
    return without_plan(values) | plan_values(text)


def without_plan(values: Values) -> Values:
    """Return the values of the keys that are not part of the plan."""
    return {key: value for key, value in values.items() if key not in PLAN_KEYS}


def changed_plan(before: PlanFile, values: Values, changes: Values) -> PlanFile:
    """Return a plan with changed keys. values: the shared settings. Raises ConfigError.

    A month's pool must not become a day's, so only a change of an amount takes a new period."""
    file = plan_file(with_plan(values, before.plan) | changes)
    keeps_unit = before.plan and changes.keys().isdisjoint(AMOUNT_KEYS)
    return PlanFile(before.unit if keeps_unit else file.unit, file.plan)


def plan_file(values: Values) -> PlanFile:
    """Return what the values say about pay. Raises ConfigError."""
    return file_of(with_values(Settings(), values).payouts)
