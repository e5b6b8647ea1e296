"""Computes what each owner is paid for a period. All arithmetic is in integers, and rounds down.

A share's score is its base times its factor, and every unit of score has the same price. The price is the
plan's rate, or the pool divided by all scores, whichever is lower.

`verify` recomputes old records with this module, so a change of any result needs a new version in record.py.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from fractions import Fraction
from operator import attrgetter
from typing import Literal

import msgspec

from super_node.ledger.money.payments import UNOWNED, BackPay, Line, Money, Payment, Share, Sums
from super_node.pay.money import display, to_money, to_units, trimmed
from super_node.pay.plan import Plan

FACTOR_DECIMALS = 18
_ONE = 10**18  # the factor 1

_times = attrgetter("up_ms", "down_ms", "maintenance_ms", "unmeasured_ms")


class PlanError(Exception):
    """The plan cannot be applied to these figures. The message says why."""


class Payee(msgspec.Struct, frozen=True, gc=False):
    """An owner as a payout sees it. carried_in: what earlier payouts have held back."""

    owner: str
    name: str
    account: str = ""
    account_changed_at: int | None = None
    carried_in: Money = "0"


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
) -> Result:
    """Return the payout of a period whose calendar length is `length_ms`. Raises PlanError.

    An owner that is not in `payees` has no account."""
    corrections = sorted(back_pay, key=_back_pay_order)
    owed: Counter[str] = Counter()
    for each in corrections:
        owed[payee_of(each)] += _units(each.amount, plan, f"the back pay of {each.follower}")
    lines, earned = _lines(plan, length_ms, shares, owed.total())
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
        due = sum(parts)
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
            )
        )
    spent = sum(earned.values()) + owed.total()
    budget = spent if plan.pool is None else _units(plan.pool, plan, "the pool")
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


def back_pay_of(
    period_name: str,
    plan: Plan,
    length_ms: int,
    totals: Sums,
    lines_as_paid: Iterable[Line],
    shares_now: Iterable[Share],
    earlier_back_pay: Iterable[BackPay],
) -> list[BackPay]:
    """Return what corrected times add to the lines of a paid period, under the plan that it was paid with.

    Only the four times are taken from `shares_now`. Nothing is taken back from any line. Excused time is
    not measured time, but it does not make a line flagged."""
    now = {(share.follower, share.owner): share for share in shares_now}
    for (follower, _), share in [*now.items()]:  # a line without an owner is now its first owner's share
        if (follower, "") not in now or now[follower, ""].owner:
            now[follower, ""] = share
    shares: list[Share] = []
    paid: dict[tuple[str, str], int] = {}  # only of the corrected lines
    for line in (each for each in lines_as_paid if not each.flagged):
        key = line.follower, line.owner
        if (times := _times(now.get(key, line))) != _times(line):
            paid[key] = to_units(line.amount, plan.decimals)
        up, down, maintenance, unmeasured = times
        shares.append(
            msgspec.structs.replace(
                line, up_ms=up, down_ms=down, maintenance_ms=maintenance, unmeasured_ms=unmeasured
            )
        )
    if not paid:
        return []
    for each in earlier_back_pay:
        if each.period == period_name and (each.follower, each.owner) in paid:
            paid[each.follower, each.owner] += to_units(each.amount, plan.decimals)
    found, plan = [], msgspec.structs.replace(plan, min_measured_percent=0)
    for line in _lines(plan, length_ms, shares, to_units(totals.back_pay, plan.decimals))[0]:
        before = paid.get((line.follower, line.owner))
        if before is not None and (more := to_units(line.amount, plan.decimals) - before) > 0:
            found.append(
                BackPay(
                    period=period_name,
                    follower=line.follower,
                    owner=line.owner,
                    paid=to_money(before, plan.decimals),
                    due=line.amount,
                    amount=to_money(more, plan.decimals),
                )
            )
    return found


def base_of(plan: Plan, share: Share) -> int:
    """Return the figure that the factor multiplies: weight × milliseconds, or points."""
    return share.weight_ms if plan.basis == "time" else share.payable_points


def payee_of(back_pay: BackPay) -> str:
    """Return the `owner` of the Payment that this back pay counts for."""
    return back_pay.owner or UNOWNED + back_pay.follower


def _back_pay_order(back_pay: BackPay) -> tuple[str, ...]:
    return back_pay.period, payee_of(back_pay), back_pay.follower, back_pay.paid, back_pay.due


def _lines(
    plan: Plan, length_ms: int, shares: Iterable[Share], back_pay: int
) -> tuple[list[Line], dict[str, int]]:
    """Return the sorted lines, and what each payee has earned."""
    ordered = sorted(shares, key=attrgetter("payee", "follower"))
    if len({(share.payee, share.follower) for share in ordered}) < len(ordered):
        raise PlanError("a follower has two shares with the same owner")
    factors = _factors(plan, ordered)
    scores = [base_of(plan, share) * (factor or 0) for share, factor in zip(ordered, factors, strict=True)]
    price, per = _price(plan, length_ms, sum(scores), back_pay).as_integer_ratio()
    lines = []
    by_payee: Counter[str] = Counter()
    for share, factor, score in zip(ordered, factors, scores, strict=True):
        by_payee[share.payee] += score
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
                factor=trimmed(to_money(factor or 0, FACTOR_DECIMALS)),
                flagged=factor is None,
                amount=to_money(score * price // per, plan.decimals),
            )
        )
    return lines, {payee: score * price // per for payee, score in by_payee.items()}


def _factors(plan: Plan, shares: Sequence[Share]) -> list[int | None]:
    """Return each share's factor in units of 10^-18, or None if the share is flagged."""
    # A step has at most 18 decimals, so an uptime that is rounded down to 18 decimals of a percent reaches
    # the same steps as the exact uptime.
    starts = [to_units(step.uptime_percent, FACTOR_DECIMALS) for step in plan.steps]
    of_steps = [0, *(to_units(step.factor, FACTOR_DECIMALS) for step in plan.steps)]

    def factor(share: Share) -> int | None:
        measured, enrolled = share.up_ms + share.down_ms, share.enrolled_ms
        if enrolled == 0:
            return _ONE if plan.basis == "points" else 0
        if measured == 0 or 100 * measured < plan.min_measured_percent * enrolled:
            return None
        if not starts:
            return _ONE * share.up_ms // measured
        return of_steps[bisect_right(starts, 100 * _ONE * share.up_ms // measured)]

    return [factor(share) for share in shares]


def _price(plan: Plan, length_ms: int, all_scores: int, back_pay: int) -> Fraction:
    """Return what one unit of score earns, in the currency's smallest unit."""
    prices: list[Fraction] = []
    if plan.rate is not None:
        per = _ONE * (length_ms if plan.basis == "time" else 1)
        prices.append(Fraction(plan.rate) * 10**plan.decimals / per)
    if plan.pool is not None:
        left = _units(plan.pool, plan, "the pool") - back_pay
        if left < 0:
            owed = display(to_money(back_pay, plan.decimals), plan.currency)
            raise PlanError(
                f"the back pay for earlier periods, {owed}, exceeds the pool of "
                f"{display(plan.pool, plan.currency)}: give a larger pool with --pool"
            )
        prices.append(Fraction(left, all_scores or 1))
    if not prices:
        raise PlanError("the plan has neither a pool nor a rate")
    return min(prices)


def _why_held(due: int, account: str, minimum: int) -> Literal["", "no account", "below minimum"]:
    if due and not account:
        return "no account"
    return "below minimum" if 0 < due < minimum else ""


def _units(amount: str, plan: Plan, what: str) -> int:
    try:
        return to_units(amount, plan.decimals)
    except ValueError as problem:
        raise PlanError(f"{what} does not fit payouts.decimals: {problem}") from None
