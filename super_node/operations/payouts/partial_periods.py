"""Has the payer name the pool of a period that is shorter than its month, week or day.

A rate is paid for the time that a service was enrolled, but a pool is paid whole. The first period of a
cluster is usually partial, and only the payer knows whether that period is worth the whole pool. Until the
pool is named, all forecasts, previews and dry runs use the pro-rata pool: see `expected_plan`.

If groups have pools of their own, the named amount is the sum of all pools, which keep their proportions.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.period_replies import ListedPeriod
from super_node.pay.currency_units import display, to_money, to_units
from super_node.pay.plan import Plan, typed_amount
from super_node.runtime.wording import period_label, worded


class UnnamedPool(NamedTuple):
    """The sum of a plan's pools for a whole period, and its part for a partial period."""

    currency: str
    whole: str
    pro_rata: str

    def problem(self, period: ListedPeriod) -> str:
        """Return why the period cannot be paid yet, and the fix."""
        percent = 1000 * (period.until - period.begins_at) // period.length_ms / 10
        fix = worded(f": add --pool {self.pro_rata}, or another amount", page="")
        return (
            f"period {period_label(period.name)} has only {percent}% of its {period.kind}, so its payout "
            f"needs a named pool. Pro rata, it gets {display(self.pro_rata, self.currency)} of "
            f"{display(self.whole, self.currency)}{fix}"
        )


def unnamed_pool(
    period: ListedPeriod, plan: Plan, stored: Plan | None, pool: str | None
) -> UnnamedPool | None:
    """Return the amounts if a partial period would get the pools of a whole period.

    plan: the payout's, in which a variable may name the pool. stored: the period's. pool: from --pool."""
    whole = sum(_pools(plan).values())
    if not period.is_partial or pool is not None or whole == 0:
        return None
    if stored is not None and stored.decimals == plan.decimals and sum(_pools(stored).values()) != whole:
        return None

    pro_rata = _pro_rata(period, whole)
    return UnnamedPool(plan.currency, to_money(whole, plan.decimals), to_money(pro_rata, plan.decimals))


def expected_plan(period: ListedPeriod, plan: Plan) -> Plan:
    """Return the plan that prices a period until its pool is named. plan: has the pools of a whole period."""
    whole = sum(_pools(plan).values())
    return _scaled(plan, _pro_rata(period, whole)) if period.is_partial and whole else plan


def _pro_rata(period: ListedPeriod, units: int) -> int:
    return units * (period.until - period.begins_at) // period.length_ms


def wrong_length(unit: str, pool: str | None, period: ListedPeriod, plan: Plan) -> str | None:
    """Return the problem if, for example, a day would be paid with a month's pool or rate."""
    has_rate_by_time = plan.rate is not None and plan.basis == "time"
    uses_plans_pool = bool(plan.pool) and pool is None
    if period.kind == unit or not (has_rate_by_time or plan.budgets or uses_plans_pool):
        return None

    problem = f"period {period.name} is a {period.kind}, but the plan's amounts are for a {unit}"
    how = worded(
        f"with `period: {period.kind}`, using `plan set FILE --from {period.name}`", page="of its own"
    )
    return f"{problem}: give it a plan {how}"


def names_all_pools(period: ListedPeriod, plan: Plan) -> bool:
    """Whether --pool is the sum of all pools, and not only the pool of the services without a budget."""
    return period.is_partial and any(budget.pool is not None for budget in plan.budgets or ())


def with_total(plan: Plan, typed: str) -> Plan:
    """Return the plan with pools that have this sum, and the same proportions. Raises ConfigError."""
    return _scaled(plan, to_units(typed_amount(typed, plan.currency, plan.decimals, "--pool"), plan.decimals))


def _scaled(plan: Plan, total: int) -> Plan:
    pools = _pools(plan)
    whole = sum(pools.values())

    scaled = {group: units * total // (whole or 1) for group, units in pools.items()}
    largest = max(pools, key=pools.__getitem__)
    scaled[largest] += total - sum(scaled.values())

    amounts = {group: to_money(units, plan.decimals) for group, units in scaled.items()}
    budgets = tuple(replace(budget, pool=amounts.get(budget.group)) for budget in plan.budgets or ())
    return replace(plan, pool=amounts.get(""), budgets=budgets or plan.budgets)


def _pools(plan: Plan) -> dict[str, int]:
    """Return the pools in the smallest unit, by group. "" has that of the services without a budget."""
    amounts = {"": plan.pool} | {budget.group: budget.pool for budget in plan.budgets or ()}
    return {group: to_units(amount, plan.decimals) for group, amount in amounts.items() if amount is not None}
