"""Computes how much more downtime a service can have in the running period before its pay falls."""

from __future__ import annotations

from fractions import Fraction
from math import ceil
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Budget, Plan
from super_node.pay.compute import factor_rule


class Threshold(NamedTuple):
    """A step of the plan, which the service reaches with up to `spare_ms` of further downtime.

    is_last: below the step, the service earns nothing."""

    uptime_percent: str
    spare_ms: int
    is_last: bool


class Allowance(NamedTuple):
    """What downtime would cost a service, compared with being up for the rest of the period.

    can_earn: it has pay to lose. is_gradual: any downtime costs pay. threshold: the next step that it can
    miss."""

    can_earn: bool
    is_gradual: bool = False
    threshold: Threshold | None = None


def is_funded(budget: Budget) -> bool:
    """Whether a service of this budget can earn anything."""
    return all(Fraction(amount) for amount in (budget.pool, budget.rate) if amount is not None)


def allowance_of(plan: Plan, share: Share, left_ms: int, planned_ms: int = 0) -> Allowance:
    """Return the allowance of a service that will be measured for another `left_ms` of the period, and
    will be in maintenance for `planned_ms`.

    It covers the service's own score. With a pool, the price also depends on the other services."""
    budgets = plan.by_group()
    budget = budgets.get(share.group, budgets[""])
    rule = factor_rule(plan, budget)
    share = replace(share, maintenance_ms=share.maintenance_ms + planned_ms)

    def factor(down_ms: int) -> int:
        final = replace(share, up_ms=share.up_ms + left_ms - down_ms, down_ms=share.down_ms + down_ms)
        return rule(final) or 0

    best = factor(0)
    if not best or not is_funded(budget):
        return Allowance(can_earn=False)

    threshold = None
    measured_ms = share.up_ms + share.down_ms + left_ms
    for step in reversed(budget.steps):
        required_up_ms = ceil(Fraction(step.uptime_percent) * measured_ms / 100)
        spare_ms = share.up_ms + left_ms - required_up_ms
        if not 0 <= spare_ms < left_ms:
            continue
        factor_below = factor(spare_ms + 1)
        if factor_below < best:
            threshold = Threshold(step.uptime_percent, spare_ms, is_last=not factor_below)
            break

    is_gradual = left_ms > 0 and (plan.basis == "points" or not budget.steps)
    return Allowance(can_earn=True, is_gradual=is_gradual, threshold=threshold)
