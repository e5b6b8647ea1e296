"""Computes what each owner is paid for a period. All arithmetic is in integers, and rounds down.

    share     one service's figures, for the time in which it had one owner (ledger/money/shares.py)
    base      the share's weight × time enrolled, or its points                                 base_of
    factor    from 0 to 1: its uptime, or the plan's step that its uptime reaches               factor_rule
              or 0 if too little of its time was measured                                       is_flagged
    score     base × factor
    price     of one unit of score: the rate, or the pool ÷ all scores, whichever is lower      price_of
    earned    score × price, summed over an owner's shares, up to the plan's cap                earnings_of
    due       earned + back pay + what the owner is still owed − the owner's debt               compute
    amount    what is due, unless that is held back and stays owed                              why_held

For example, a pool of 300 EUR has two services of weight 1, with 100% and 50% uptime. Their scores are 1 and
0.5, so the price is 200 EUR, and they earn 200 EUR and 100 EUR.

A group with its own budget has its own price. An `int` amount here is in the currency's smallest unit.

`verify` recomputes old records with this module, so a change of any result needs a new version in record.py.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from fractions import Fraction
from math import ceil, lcm
from operator import attrgetter
from typing import NamedTuple

import msgspec

from super_node.ledger.money.payments import UNOWNED, BackPay, HoldReason, Line, Money, Payment, Share, Sums
from super_node.ledger.money.plans import Budget, Plan
from super_node.pay.currency_units import display, to_money, to_units, trimmed
from super_node.runtime.wording import worded

FACTOR_DECIMALS = 18
_ONE = 10**18  # the factor 1


class PlanError(Exception):
    """The plan cannot be applied to these figures. The message says why."""


class BudgetError(PlanError):
    """A group's budget cannot cover its back pay. The caller knows the period, and so the fix."""

    def __init__(self, problem: str, group: str) -> None:
        super().__init__(f"{problem}: raise the budget of group {group}")


class Payee(msgspec.Struct, frozen=True, gc=False):
    """An owner as a payout sees it. carried_in, debt: its balance, if that is above or below zero."""

    owner: str
    name: str
    account: str = ""
    account_changed_at: int | None = None
    carried_in: Money = "0"
    debt: Money = "0"


class PayoutResult(msgspec.Struct, frozen=True):
    """A period's payout. Its rows are sorted by period (back pay only), payee and follower."""

    lines: list[Line]
    back_pay: list[BackPay]
    payments: list[Payment]
    totals: Sums


def compute(
    plan: Plan,
    length_ms: int,
    shares: Iterable[Share],
    payees: Mapping[str, Payee],
    back_pay: Iterable[BackPay] = (),
    *,
    counts_maintenance: bool = True,
) -> PayoutResult:
    """Return the payout of a period whose calendar length is `length_ms`. Raises PlanError.

    An owner that is not in `payees` has no account. counts_maintenance: false for a record before
    version 3, in which announced maintenance counts against min_measured_percent."""
    decimals = plan.decimals
    back_pay_rows = sorted(back_pay, key=_back_pay_order)
    back_pay_by_owner: Counter[str] = Counter()
    for row in back_pay_rows:
        back_pay_by_owner[payee_of(row)] += _units(row.amount, plan, f"the back pay of {row.follower}")

    earnings = earnings_of(
        plan, length_ms, shares, back_pay_by_budget(plan, back_pay_rows), counts_maintenance
    )

    carried_in_by_owner = {}
    for owner, payee in payees.items():
        carried_in = _units(payee.carried_in, plan, f"the amount carried for {owner}")
        if carried_in:
            carried_in_by_owner[owner] = carried_in

    minimum = _units(plan.minimum, plan, "the minimum")
    payments = []
    total_paid = 0
    total_carried = 0
    for owner in sorted({**earnings.by_payee, **back_pay_by_owner, **carried_in_by_owner}):
        payee = payees.get(owner) or Payee(owner, owner)
        earned = earnings.by_payee.get(owner, 0)
        own_back_pay = back_pay_by_owner.get(owner, 0)
        carried_in = carried_in_by_owner.get(owner, 0)
        debt = 0 if payee.debt == "0" else _units(payee.debt, plan, f"the debt of {owner}")

        due = max(0, earned + own_back_pay + carried_in - debt)
        held = why_held(due, payee.account, minimum)
        paid = 0 if held else due
        total_paid += paid
        total_carried += due - paid

        payment = Payment(
            owner=owner,
            name=payee.name,
            account=payee.account,
            account_changed_at=payee.account_changed_at,
            earned=to_money(earned, decimals),
            back_pay=to_money(own_back_pay, decimals),
            carried_in=to_money(carried_in, decimals),
            amount=to_money(paid, decimals),
            carried=to_money(due - paid, decimals),
            held=held,
            debt=to_money(debt, decimals) if debt else "0",
        )
        payments.append(payment)

    spent = sum(earnings.by_payee.values()) + back_pay_by_owner.total()
    budget = _budget(plan, spent, earnings.cost_of_rates, back_pay_rows)
    totals = Sums(
        currency=plan.currency,
        budget=to_money(budget, decimals),
        carried_in=to_money(sum(carried_in_by_owner.values()), decimals),
        back_pay=to_money(back_pay_by_owner.total(), decimals),
        total=to_money(total_paid, decimals),
        carried=to_money(total_carried, decimals),
        remainder=to_money(budget - spent, decimals),
    )
    return PayoutResult(earnings.lines, back_pay_rows, payments, totals)


def _budget(plan: Plan, spent: int, cost_of_rates: int, back_pay: Sequence[BackPay]) -> int:
    """Return the most that the payout could have spent: all pools, and what is paid without a pool."""
    pools = {group: budget.pool for group, budget in plan.by_group().items() if budget.pool is not None}
    if not pools:
        return spent

    all_pools = sum(_units(pool, plan, "the pool") for pool in pools.values())
    all_back_pay = sum(to_units(row.amount, plan.decimals) for row in back_pay)
    back_pay_from_pools = sum(
        units for group, units in back_pay_by_budget(plan, back_pay).items() if group in pools
    )
    return all_pools + cost_of_rates + all_back_pay - back_pay_from_pools


def back_pay_by_budget(plan: Plan, back_pay: Iterable[BackPay]) -> Counter[str]:
    """Return the back pay that each budget of the plan covers, because its own period has left too little."""
    by_group: Counter[str] = Counter()
    for row in back_pay:
        units = to_units(row.amount, plan.decimals) - to_units(row.from_unspent, plan.decimals)
        if units < 0:
            raise PlanError(f"the back pay of {row.follower} is less than its part from_unspent")
        by_group[row.group] += units
    return by_group


def base_of(plan: Plan, share: Share) -> int:
    """Return the figure that the factor multiplies: weight × milliseconds, or points."""
    return share.weight_ms if plan.basis == "time" else share.points_to_pay


def payee_of(back_pay: BackPay) -> str:
    """Return the `owner` of the Payment that this back pay counts for."""
    return back_pay.owner or UNOWNED + back_pay.follower


def _back_pay_order(back_pay: BackPay) -> tuple[str, ...]:
    return back_pay.period, payee_of(back_pay), back_pay.follower, back_pay.paid, back_pay.due


class PeriodEarnings(NamedTuple):
    """What the shares of a period earn. cost_of_rates: of the budgets without a pool, rounded up."""

    lines: list[Line]
    by_payee: dict[str, int]
    cost_of_rates: int


def earnings_of(
    plan: Plan,
    length_ms: int,
    shares: Iterable[Share],
    back_pay_by_group: Mapping[str, int],
    counts_maintenance: bool = True,
    *,
    with_lines: bool = True,
) -> PeriodEarnings:
    """Return what each share and each payee has earned. The back pay comes out of the pools first.

    with_lines: false if only the payees' amounts are needed, in any order, which is much faster."""
    shares = sorted(shares, key=attrgetter("payee", "follower")) if with_lines else list(shares)
    has_repeats = len({share.follower for share in shares}) < len(shares)
    if has_repeats and len({(share.payee, share.follower) for share in shares}) < len(shares):
        raise PlanError("a follower has two shares with the same owner")

    budgets = plan.by_group()
    factor_rules = {group: factor_rule(plan, budget, counts_maintenance) for group, budget in budgets.items()}
    scored_shares = []
    total_scores = dict.fromkeys(budgets, 0)
    for share in shares:
        group = share.group if share.group in budgets else ""
        factor = factor_rules[group](share)
        score = base_of(plan, share) * (factor or 0)
        total_scores[group] += score
        scored_shares.append((share, group, factor, score))

    prices = {}
    for group, budget in budgets.items():
        prices[group] = price_of(
            plan, budget, length_ms, total_scores[group], back_pay_by_group.get(group, 0)
        )
    # With a common denominator, an owner's shares add up exactly, and the sum is rounded only once.
    denominator = lcm(*(price.denominator for price in prices.values()))
    price_numerators = {group: int(price * denominator) for group, price in prices.items()}

    lines = []
    numerator_by_payee: dict[str, int] = defaultdict(int)
    for share, group, factor, score in scored_shares:
        numerator = score * price_numerators[group]
        numerator_by_payee[share.payee] += numerator
        if with_lines:
            lines.append(_line(share, group, factor, to_money(numerator // denominator, plan.decimals)))

    by_payee = {payee: numerator // denominator for payee, numerator in numerator_by_payee.items()}
    if plan.cap:
        cap = _units(plan.cap, plan, "the cap")
        by_payee = {payee: min(earned, cap) for payee, earned in by_payee.items()}

    groups_without_pool = [group for group, budget in budgets.items() if budget.pool is None]
    cost_of_rates = sum(total_scores[group] * prices[group] for group in groups_without_pool)
    return PeriodEarnings(lines, by_payee, ceil(cost_of_rates))


def _line(share: Share, group: str, factor: int | None, amount: str) -> Line:
    return Line(
        follower=share.follower,
        owner=share.owner,
        weight_ms=share.weight_ms,
        up_ms=share.up_ms,
        down_ms=share.down_ms,
        maintenance_ms=share.maintenance_ms,
        unmeasured_ms=share.unmeasured_ms,
        points=share.points,
        payable_points=share.payable_points,
        excused_ms=share.excused_ms,
        group=group,
        corrections=share.corrections,
        corrected_points=share.corrected_points,
        factor=trimmed(to_money(factor or 0, FACTOR_DECIMALS)),
        flagged=factor is None,
        amount=amount,
    )


def is_flagged(plan: Plan, share: Share, *, counts_maintenance: bool = True) -> bool:
    """Whether too little of a share's time is accounted for, so that it earns nothing."""
    enrolled_ms = share.enrolled_ms
    if enrolled_ms == 0:
        return False
    known_ms = _known_ms(share) if counts_maintenance else _known_ms_before_version_3(share)
    return known_ms == 0 or 100 * known_ms < plan.min_measured_percent * enrolled_ms


def _known_ms(share: Share) -> int:
    """Return the time that was measured or in maintenance.

    Without any measurement, a short maintenance window must not make a service count as up."""
    was_measured = share.up_ms + share.down_ms + share.excused_ms > 0
    if was_measured or share.maintenance_ms > share.unmeasured_ms:
        return share.up_ms + share.down_ms + share.maintenance_ms
    return 0


def _known_ms_before_version_3(share: Share) -> int:
    return share.up_ms + share.down_ms + share.excused_ms


def relies_on_maintenance(plan: Plan, lines: Iterable[Line]) -> bool:
    """Return the value of `counts_maintenance` with which `compute` gives these lines again."""
    for line in lines:
        if line.maintenance_ms and not line.flagged and is_flagged(plan, line, counts_maintenance=False):
            return True
    return False


def factor_rule(plan: Plan, budget: Budget, counts_maintenance: bool = True) -> Callable[[Share], int | None]:
    """Return a function that gives a share's factor in units of 10^-18, or None if the share is flagged.

    Maintenance, announced or excused, is paid at the uptime of the other time."""
    # A step has at most 18 decimals, so an uptime that is rounded down to 18 decimals of a percent reaches
    # the same steps as the exact uptime.
    step_starts = [to_units(step.uptime_percent, FACTOR_DECIMALS) for step in budget.steps]
    step_factors = [to_units(step.factor, FACTOR_DECIMALS) for step in budget.steps]

    def factor(share: Share) -> int | None:
        enrolled_ms = share.enrolled_ms
        if enrolled_ms == 0:  # it can only have points
            return _ONE if plan.basis == "points" else 0

        measured_ms = share.up_ms + share.down_ms
        if measured_ms < enrolled_ms and is_flagged(plan, share, counts_maintenance=counts_maintenance):
            return None

        uptime_percent = 100 * _ONE  # of a service that was only in maintenance
        if measured_ms:
            uptime_percent = 100 * _ONE * share.up_ms // measured_ms
        if not step_starts:
            return uptime_percent // 100

        steps_reached = bisect_right(step_starts, uptime_percent)
        return step_factors[steps_reached - 1] if steps_reached else 0

    return factor


def price_of(plan: Plan, budget: Budget, length_ms: int, all_scores: int, back_pay: int) -> Fraction:
    """Return what one unit of score earns, in the currency's smallest unit."""
    prices: list[Fraction] = []
    if budget.rate is not None:
        # A rate pays a weight of 1 for the whole period, or one point, at the factor 1.
        base_of_rate = length_ms if plan.basis == "time" else 1
        prices.append(Fraction(budget.rate) * 10**plan.decimals / (base_of_rate * _ONE))

    if budget.pool is not None:
        pool_left = _units(budget.pool, plan, "the pool") - back_pay
        if pool_left < 0:
            raise _pool_too_small(plan, budget.group, budget.pool, back_pay)
        prices.append(Fraction(pool_left, all_scores or 1))

    if not prices:
        raise PlanError("the plan has neither a pool nor a rate")
    return min(prices)


def _pool_too_small(plan: Plan, group: str, pool: str, back_pay: int) -> PlanError:
    owed = display(to_money(back_pay, plan.decimals), plan.currency)
    problem = f"the back pay for earlier periods, {owed}, exceeds the pool of {display(pool, plan.currency)}"
    if group:
        return BudgetError(problem, group)
    return PlanError(f"{problem}: give a larger pool" + worded(" with --pool", page=""))


def why_held(due: int, account: str, minimum: int) -> HoldReason:
    """Return why an amount stays owed instead of being paid."""
    if due and not account:
        return HoldReason.NO_ACCOUNT
    if 0 < due < minimum:
        return HoldReason.BELOW_MINIMUM
    return HoldReason.NOT_HELD


def _units(amount: str, plan: Plan, description: str) -> int:
    try:
        return to_units(amount, plan.decimals)
    except ValueError as problem:
        raise PlanError(f"{description} does not fit payouts.decimals: {problem}") from None
