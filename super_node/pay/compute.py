"""Computes what each owner is paid for a period. All arithmetic is in integers, and rounds down.

A share's score is its base times its factor. Within a budget, every unit of score has the same price: the
budget's rate, or its pool divided by all of its scores, whichever is lower.

`verify` recomputes old records with this module, so a change of any result needs a new version in record.py.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from fractions import Fraction
from math import lcm
from operator import attrgetter

import msgspec

from super_node.ledger.money.payments import UNOWNED, BackPay, HoldReason, Line, Money, Payment, Share, Sums
from super_node.ledger.money.plans import Budget, Plan
from super_node.pay.money import display, to_money, to_units, trimmed
from super_node.runtime.wording import worded

FACTOR_DECIMALS = 18
_ONE = 10**18  # the factor 1

_CORRECTED = "up_ms", "down_ms", "maintenance_ms", "unmeasured_ms", "excused_ms"
_times = attrgetter(*_CORRECTED[:4])


class PlanError(Exception):
    """The plan cannot be applied to these figures. The message says why."""


class Payee(msgspec.Struct, frozen=True, gc=False):
    """An owner as a payout sees it. carried_in, debt: its balance, if that is above or below zero."""

    owner: str
    name: str
    account: str = ""
    account_changed_at: int | None = None
    carried_in: Money = "0"
    debt: Money = "0"


class Result(msgspec.Struct, frozen=True):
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
    pays_maintenance: bool = True,
) -> Result:
    """Return the payout of a period whose calendar length is `length_ms`. Raises PlanError.

    An owner that is not in `payees` has no account. pays_maintenance: false for a record before version 3,
    in which announced maintenance counts against min_measured_percent."""
    corrections = sorted(back_pay, key=_back_pay_order)
    owed: Counter[str] = Counter()
    for each in corrections:
        owed[payee_of(each)] += _units(each.amount, plan, f"the back pay of {each.follower}")
    lines, earned, by_rate = _lines(plan, length_ms, shares, charged(plan, corrections), pays_maintenance)
    carried_in = {
        owner: units
        for owner, payee in payees.items()
        if (units := _units(payee.carried_in, plan, f"the amount carried for {owner}"))
    }
    minimum, decimals = _units(plan.minimum, plan, "the minimum"), plan.decimals
    payments, total, carried = [], 0, 0
    for owner in sorted({**earned, **owed, **carried_in}):
        payee = payees.get(owner) or Payee(owner, owner)
        parts = earned.get(owner, 0), owed.get(owner, 0), carried_in.get(owner, 0)
        debt = 0 if payee.debt == "0" else _units(payee.debt, plan, f"the debt of {owner}")
        due = max(0, sum(parts) - debt)
        held = _why_held(due, payee.account, minimum)
        paid = 0 if held else due
        total, carried = total + paid, carried + due - paid
        payments.append(
            Payment(
                owner=owner,
                name=payee.name,
                account=payee.account,
                account_changed_at=payee.account_changed_at,
                earned=to_money(parts[0], decimals),
                back_pay=to_money(parts[1], decimals),
                carried_in=to_money(parts[2], decimals),
                amount=to_money(paid, decimals),
                carried=to_money(due - paid, decimals),
                held=held,
                debt=to_money(debt, decimals) if debt else "0",
            )
        )
    spent = sum(earned.values()) + owed.total()
    budget = _budget(plan, spent, by_rate, corrections)
    totals = Sums(
        currency=plan.currency,
        budget=to_money(budget, decimals),
        carried_in=to_money(sum(carried_in.values()), decimals),
        back_pay=to_money(owed.total(), decimals),
        total=to_money(total, decimals),
        carried=to_money(carried, decimals),
        remainder=to_money(budget - spent, decimals),
    )
    return Result(lines, corrections, payments, totals)


def _budget(plan: Plan, spent: int, by_rate: int, back_pay: Sequence[BackPay]) -> int:
    """Return Sums.budget. by_rate: what the budgets without a pool cost."""
    pools = {group: each.pool for group, each in plan.by_group().items() if each.pool is not None}
    if not pools:
        return spent
    from_pools = sum(units for group, units in charged(plan, back_pay).items() if group in pools)
    from_elsewhere = sum(to_units(each.amount, plan.decimals) for each in back_pay) - from_pools
    return sum(_units(each, plan, "the pool") for each in pools.values()) + by_rate + from_elsewhere


def charged(plan: Plan, back_pay: Iterable[BackPay]) -> Counter[str]:
    """Return the back pay that each budget of the plan covers."""
    found: Counter[str] = Counter()
    for each in back_pay:
        units = to_units(each.amount, plan.decimals) - to_units(each.from_unspent, plan.decimals)
        if units < 0:
            raise PlanError(f"the back pay of {each.follower} is less than its part from_unspent")
        found[each.group] += units
    return found


def back_pay_of(
    period_name: str,
    plan: Plan,
    length_ms: int,
    as_paid: Result,
    shares_now: Iterable[Share],
    earlier_back_pay: Iterable[BackPay],
) -> list[BackPay]:
    """Return what corrected times add to the lines of a paid period, under the plan that it was paid with.

    Only the times are taken from `shares_now`. Nothing is taken back from any line."""
    now = {(share.follower, share.owner): share for share in shares_now}
    for (follower, _), share in [*now.items()]:  # a line without an owner is now its first owner's share
        if (follower, "") not in now or now[follower, ""].owner:
            now[follower, ""] = share
    shares: list[Share] = []
    paid: dict[tuple[str, str], int] = {}  # only of the corrected lines
    for line in (each for each in as_paid.lines if not each.flagged):
        key = line.follower, line.owner
        share = now.get(key, line)
        if _times(share) != _times(line):
            paid[key] = to_units(line.amount, plan.decimals)
        shares.append(msgspec.structs.replace(line, **{name: getattr(share, name) for name in _CORRECTED}))
    if not paid:
        return []
    credited = Counter({each.owner: to_units(each.earned, plan.decimals) for each in as_paid.payments})
    for each in (each for each in earlier_back_pay if each.period == period_name):
        credited[payee_of(each)] += to_units(each.amount, plan.decimals)
        if (each.follower, each.owner) in paid:
            paid[each.follower, each.owner] += to_units(each.amount, plan.decimals)
    found, plan = [], msgspec.structs.replace(plan, min_measured_percent=0)
    for line in _lines(plan, length_ms, shares, charged(plan, as_paid.back_pay))[0]:
        before = paid.get((line.follower, line.owner))
        more = 0 if before is None else to_units(line.amount, plan.decimals) - before
        if plan.cap:
            more = min(more, to_units(plan.cap, plan.decimals) - credited[line.payee])
        if before is not None and more > 0:
            credited[line.payee] += more
            found.append(
                BackPay(
                    period=period_name,
                    follower=line.follower,
                    owner=line.owner,
                    paid=to_money(before, plan.decimals),
                    due=to_money(before + more, plan.decimals),
                    amount=to_money(more, plan.decimals),
                    group=line.group,
                )
            )
    return found


def base_of(plan: Plan, share: Share) -> int:
    """Return the figure that the factor multiplies: weight × milliseconds, or points."""
    return share.weight_ms if plan.basis == "time" else share.points_to_pay


def payee_of(back_pay: BackPay) -> str:
    """Return the `owner` of the Payment that this back pay counts for."""
    return back_pay.owner or UNOWNED + back_pay.follower


def _back_pay_order(back_pay: BackPay) -> tuple[str, ...]:
    return back_pay.period, payee_of(back_pay), back_pay.follower, back_pay.paid, back_pay.due


def _lines(
    plan: Plan,
    length_ms: int,
    shares: Iterable[Share],
    back_pay: Mapping[str, int],
    pays_maintenance: bool = True,
) -> tuple[list[Line], dict[str, int], int]:
    """Return the sorted lines, what each payee has earned, and what the budgets without a pool cost."""
    ordered, budgets = sorted(shares, key=attrgetter("payee", "follower")), plan.by_group()
    if len({(share.payee, share.follower) for share in ordered}) < len(ordered):
        raise PlanError("a follower has two shares with the same owner")
    groups = [share.group if share.group in budgets else "" for share in ordered]
    factor_of = {group: factor_rule(plan, budget, pays_maintenance) for group, budget in budgets.items()}
    factors = [factor_of[group](share) for share, group in zip(ordered, groups, strict=True)]
    scores = [base_of(plan, share) * (factor or 0) for share, factor in zip(ordered, factors, strict=True)]
    sums = dict.fromkeys(budgets, 0)
    for group, score in zip(groups, scores, strict=True):
        sums[group] += score
    exact = {
        group: _price(plan, each, length_ms, sums[group], back_pay.get(group, 0))
        for group, each in budgets.items()
    }
    per = lcm(*(each.denominator for each in exact.values()))
    prices = {group: int(each * per) for group, each in exact.items()}
    lines = []
    by_payee: Counter[str] = Counter()
    for share, group, factor, score in zip(ordered, groups, factors, scores, strict=True):
        value = score * prices[group]
        by_payee[share.payee] += value
        lines.append(
            Line(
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
                amount=to_money(value // per, plan.decimals),
            )
        )
    earned = {payee: value // per for payee, value in by_payee.items()}
    if plan.cap:
        cap = _units(plan.cap, plan, "the cap")
        earned = {payee: min(units, cap) for payee, units in earned.items()}
    by_rate = sum(sums[group] * prices[group] for group, each in budgets.items() if each.pool is None)
    return lines, earned, -(-by_rate // per)


def is_flagged(plan: Plan, share: Share, *, pays_maintenance: bool = True) -> bool:
    """Whether too little of a share's time is accounted for.

    Without any measurement, a short maintenance window must not make a service count as up."""
    known_ms = share.up_ms + share.down_ms + share.excused_ms
    if pays_maintenance and (known_ms or share.maintenance_ms > share.unmeasured_ms):
        known_ms = share.enrolled_ms - share.unmeasured_ms
    enrolled_ms = share.enrolled_ms
    return enrolled_ms > 0 and (known_ms == 0 or 100 * known_ms < plan.min_measured_percent * enrolled_ms)


def has_paid_maintenance(plan: Plan, lines: Iterable[Line]) -> bool:
    """Return the value of `pays_maintenance` with which `compute` gives these lines again."""
    paid = (each for each in lines if each.maintenance_ms and not each.flagged)
    return any(is_flagged(plan, each, pays_maintenance=False) for each in paid)


def factor_rule(plan: Plan, budget: Budget, pays_maintenance: bool = True) -> Callable[[Share], int | None]:
    """Return a function that gives a share's factor in units of 10^-18, or None if the share is flagged.

    Maintenance, announced or excused, is paid at the uptime of the other time."""
    # A step has at most 18 decimals, so an uptime that is rounded down to 18 decimals of a percent reaches
    # the same steps as the exact uptime.
    starts = [to_units(step.uptime_percent, FACTOR_DECIMALS) for step in budget.steps]
    of_steps = [0, *(to_units(step.factor, FACTOR_DECIMALS) for step in budget.steps)]

    def factor(share: Share) -> int | None:
        counted, enrolled = share.up_ms + share.down_ms, share.enrolled_ms
        if enrolled == 0:
            return _ONE if plan.basis == "points" else 0
        if counted < enrolled and is_flagged(plan, share, pays_maintenance=pays_maintenance):
            return None
        up, counted = (share.up_ms, counted) if counted else (1, 1)
        return of_steps[bisect_right(starts, 100 * _ONE * up // counted)] if starts else _ONE * up // counted

    return factor


def _price(plan: Plan, budget: Budget, length_ms: int, all_scores: int, back_pay: int) -> Fraction:
    """Return what one unit of score earns, in the currency's smallest unit."""
    prices: list[Fraction] = []
    if budget.rate is not None:
        per = _ONE * (length_ms if plan.basis == "time" else 1)
        prices.append(Fraction(budget.rate) * 10**plan.decimals / per)
    if budget.pool is not None:
        left = _units(budget.pool, plan, "the pool") - back_pay
        if left < 0:
            owed = display(to_money(back_pay, plan.decimals), plan.currency)
            fix = (
                f"raise the budget of group {budget.group}" + worded(" with `plan set`", page=" in the plan")
                if budget.group
                else "give a larger pool" + worded(" with --pool", page="")
            )
            raise PlanError(
                f"the back pay for earlier periods, {owed}, exceeds the pool of "
                f"{display(budget.pool, plan.currency)}: {fix}"
            )
        prices.append(Fraction(left, all_scores or 1))
    if not prices:
        raise PlanError("the plan has neither a pool nor a rate")
    return min(prices)


def _why_held(due: int, account: str, minimum: int) -> HoldReason:
    if due and not account:
        return HoldReason.NO_ACCOUNT
    return HoldReason.BELOW_MINIMUM if 0 < due < minimum else HoldReason.NOT_HELD


def _units(amount: str, plan: Plan, what: str) -> int:
    try:
        return to_units(amount, plan.decimals)
    except ValueError as problem:
        raise PlanError(f"{what} does not fit payouts.decimals: {problem}") from None
