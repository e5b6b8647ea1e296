"""Converts between a pay plan and settings, and describes a plan. ledger/money/plans.py has its fields."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from fractions import Fraction
from typing import Any, assert_never

import msgspec
from msgspec import UNSET
from msgspec.structs import asdict, replace

from super_node.ledger.money.plans import MAX_PLAN_BYTES, Budget, PlanFile, PlanKey
from super_node.ledger.money.plans import Plan as Plan
from super_node.ledger.money.plans import Step as Step
from super_node.pay.currency_units import as_percent, display, to_money, to_units
from super_node.raft.settings import ConfigError
from super_node.runtime.wording import worded
from super_node.settings import PayoutSettings, ambiguities, budgets_of, exact_amount, iso_currency, steps_of
from super_node.settings.keys import BudgetSettings


def thresholds(plan: Plan | PayoutSettings) -> tuple[Fraction, ...]:
    """Return all steps' uptimes in percent, for uptime.percent. The settings may be incomplete."""
    if isinstance(plan, Plan):
        uptimes = []
        for budget in plan.by_group().values():
            uptimes += [step.uptime_percent for step in budget.steps]
    else:
        uptimes = [uptime for uptime, _ in steps_of(plan)]
    return tuple(sorted(set(map(Fraction, uptimes))))


def file_of(payouts: PayoutSettings) -> PlanFile:
    """Return what the settings say about pay. Without amounts they have no plan. Raises ConfigError."""
    has_amounts = (payouts.pool, payouts.rate, payouts.budgets) != (None, None, None)
    plan = msgspec.json.encode(plan_of(payouts)) if has_amounts else b""
    if len(plan) > MAX_PLAN_BYTES:
        raise ConfigError("payouts", f"is too large: a plan has up to {MAX_PLAN_BYTES:,} bytes as JSON")
    return PlanFile(payouts.period, plan.decode(), payouts.approval)


def plan_of(payouts: PayoutSettings, pool: str | None = None) -> Plan:
    """Return the configured plan. `pool` is the option --pool as typed, and replaces the configured pool.

    Raises ConfigError if the plan is incomplete or ambiguous, or if an amount does not fit the currency."""
    if payouts.currency is None:
        more = "" if (pool, payouts.pool, payouts.rate) != (None, None, None) else " and `pool: 5000`"
        raise ConfigError(
            "payouts.currency",
            f"is missing: to pay a period, add a plan below `payouts:`, such as `currency: EUR`{more}",
        )
    currency, decimals = currency_of(payouts.currency, payouts.decimals)

    if pool is not None:
        payouts = replace(payouts, pool=None)
    if errors := [*ambiguities(payouts)]:
        raise ConfigError.of_all(errors)
    if (pool, payouts.pool, payouts.rate, payouts.budgets) == (None, None, None, None):
        raise ConfigError(
            "payouts.pool",
            worded(
                "is missing: add `pool`, the amount to share in each period, or `rate`, the amount for "
                "each unit of weight or each point; or give --pool",
                page="is missing: enter a pool, a rate or a group's budget",
            ),
        )

    values: dict[str, Any] = {key: _value_in_plan(key, payouts, currency, decimals) for key in PlanKey}
    return with_pool(Plan(**values), pool)


def _value_in_plan(
    key: PlanKey, payouts: PayoutSettings, currency: str, decimals: int, section: str = "payouts"
) -> Any:
    """Return a setting in the exact form that Plan has. section: its place, for errors."""

    def money(typed: str) -> str:
        return typed_amount(typed, currency, decimals, f"{section}.{key}", "settings")

    match key:
        case PlanKey.CURRENCY:
            return currency
        case PlanKey.DECIMALS:
            return decimals
        case PlanKey.BASIS:
            return payouts.basis
        case PlanKey.STEPS:
            return _steps(payouts)
        case PlanKey.POOL:
            return None if payouts.pool is None else money(payouts.pool)
        case PlanKey.RATE:
            return None if payouts.rate is None else exact_amount(payouts.rate, payouts, is_rate=True)
        case PlanKey.MINIMUM:
            return money(payouts.minimum)
        case PlanKey.MIN_MEASURED_PERCENT:
            return payouts.min_measured_percent
        case PlanKey.BUDGETS:
            return _budgets(payouts, currency, decimals) or UNSET
        case PlanKey.CAP:
            return UNSET if payouts.cap is None else money(payouts.cap)
        case _:
            assert_never(key)


def _steps(payouts: PayoutSettings) -> tuple[Step, ...]:
    return tuple(Step(uptime, factor) for uptime, factor in steps_of(payouts))


def _budgets(payouts: PayoutSettings, currency: str, decimals: int) -> tuple[Budget, ...]:
    budgets = []
    for group, section, settings in budgets_of(payouts):
        if settings.pool is None and settings.rate is None:
            fix = worded("add `pool`, `rate` or both", page="enter a pool, a rate or both")
            raise ConfigError(section, f"has no amount: {fix}")

        pool = _value_in_plan(PlanKey.POOL, settings, currency, decimals, section)
        rate = _value_in_plan(PlanKey.RATE, settings, currency, decimals, section)
        budgets.append(Budget(group, pool, rate, steps=_steps(settings) or _steps(payouts)))
    return tuple(budgets)


def as_settings(plan: Plan) -> PayoutSettings:
    """Return settings that give this plan. A budget with the plan's own steps inherits them."""
    values = {key: value for key, value in asdict(plan).items() if value is not UNSET}
    values["steps"] = _typed_steps(plan.steps)

    budgets = {}
    for budget in plan.budgets or ():
        own_steps = None if budget.steps == plan.steps else _typed_steps(budget.steps)
        budgets[budget.group] = BudgetSettings(pool=budget.pool, rate=budget.rate, steps=own_steps)
    values["budgets"] = budgets or None
    return PayoutSettings(**values)


def _typed_steps(steps: Sequence[Step]) -> dict[str, str] | None:
    return {f"{step.uptime_percent}%": step.factor for step in steps} or None


def with_pool(plan: Plan, pool: str | None) -> Plan:
    """Return the plan with the option --pool, if that is given. Raises ConfigError."""
    if pool is None:
        return plan
    return replace(plan, pool=typed_amount(pool, plan.currency, plan.decimals, "--pool"))


def typed_amount(typed: str, currency: str, decimals: int, key: str, source: str = "") -> str:
    """Return an amount as people type it, with all of the currency's decimals. Raises ConfigError."""
    try:
        number = exact_amount(typed, PayoutSettings(currency=currency, decimals=decimals))
    except ValueError as problem:
        raise ConfigError(key, f"{typed!r} {problem}", source) from None
    try:
        return to_money(to_units(number, decimals), decimals)
    except ValueError as problem:
        raise ConfigError(key, f"{problem}: round it to the smallest unit of {currency}", source) from None


def in_words(plan: Plan, period: str, *, is_partial: bool = False) -> str:
    """Return the plan as sentences, so that the payer sees how it was read. period: month, week or day.

    is_partial: the plan's pools are those of one shorter period."""
    of_pool = f"for this part of a {period}" if is_partial else f"a {period}"
    budgets = plan.by_group()
    others = budgets.pop("")
    sentences = []
    for group, budget in budgets.items():
        sentences += [
            f"Group {group}: {_money_in_words(plan, budget, period, of_pool)}",
            _factor_in_words(budget.steps),
        ]

    if budgets and plan.pool is None and plan.rate is None:
        sentences.append("Other services earn nothing.")
    else:
        title = "Other services: " if budgets else ""
        sentences.append(title + _money_in_words(plan, others, period, of_pool))
        sentences.append(_factor_in_words(plan.steps))

    if plan.min_measured_percent:
        sentences.append(
            f"It earns nothing if less than {plan.min_measured_percent}% of its time was measured."
        )
    if plan.cap:
        sentences.append(f"An owner earns at most {display(plan.cap, plan.currency)} a {period}.")
    if Decimal(plan.minimum):
        waits = worded("is carried to", page="stays owed until")
        sentences.append(f"An amount below {display(plan.minimum, plan.currency)} {waits} the next payout.")
    return " ".join(sentences)


def _money_in_words(plan: Plan, budget: Budget, period: str, of_pool: str) -> str:
    by_time = plan.basis == "time"
    pool = display(budget.pool or "0", plan.currency)
    if budget.rate is None:
        return f"A pool of {pool} {of_pool} is shared by {'weight and time' if by_time else 'points'}."

    rate = display(budget.rate, plan.currency)
    money = f"Each unit of weight earns {rate} a {period}" if by_time else f"Each point earns {rate}"
    if budget.pool is None:
        return f"{money}."
    return f"{money}, up to {pool} {of_pool} for all services together."


def _factor_in_words(steps: Sequence[Step]) -> str:
    if not steps:
        return "A service counts in proportion to its uptime."

    factors = []
    for step in reversed(steps):
        part = worded(f"{step.factor} times", page=f"at {as_percent(step.factor)}")
        how_much = "in full" if step.factor == "1" else part
        factors.append(f"{how_much} from {step.uptime_percent}% uptime")
    below = "" if steps[0].uptime_percent == "0" else ", and not at all below that"
    return f"A service counts {', '.join(factors)}{below}."


def currency_of(name: str, decimals: int | None) -> tuple[str, int]:
    """Return the currency's name and decimals. Configured decimals win, as a token may have an ISO code."""
    standard = iso_currency(name)
    if standard is not None:
        name, standard_decimals = standard
        if decimals is None:
            decimals = standard_decimals

    if decimals is None:
        raise ConfigError(
            "payouts.decimals",
            f"is missing: ISO 4217 defines no decimals for {name}. "
            + worded(
                "Correct payouts.currency, or add the number of decimals, such as `decimals: 18`",
                page="Correct the currency, or enter its decimals, such as 18",
            ),
        )
    return name, decimals
