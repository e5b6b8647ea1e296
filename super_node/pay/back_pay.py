"""Computes back pay: what an excuse adds to a period that is already paid. A later payout pays it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from msgspec.structs import replace

from super_node.ledger.money.journal import MAX_DECIMALS, exact, rounded_down
from super_node.ledger.money.payments import BackPay, Share
from super_node.ledger.money.plans import Plan
from super_node.pay.compute import PayoutResult, back_pay_by_budget, earnings_of, payee_of
from super_node.pay.currency_units import to_money, to_units

_LineKey = tuple[str, str]  # follower and owner


def back_pay_of(
    period_name: str,
    plan: Plan,
    length_ms: int,
    as_paid: PayoutResult,
    shares_now: Iterable[Share],
    earlier_back_pay: Iterable[BackPay],
) -> list[BackPay]:
    """Return what corrected times add to the lines of a paid period, under the plan that it was paid with.

    Only the times are taken from `shares_now`. Nothing is taken back from any line."""
    decimals = plan.decimals
    shares, paid_by_line = _with_current_times(as_paid, shares_now, decimals)
    if not paid_by_line:
        return []

    credited = Counter({payment.owner: to_units(payment.earned, decimals) for payment in as_paid.payments})
    for row in earlier_back_pay:
        if row.period != period_name:
            continue
        credited[payee_of(row)] += to_units(row.amount, decimals)
        if (row.follower, row.owner) in paid_by_line:
            paid_by_line[row.follower, row.owner] += to_units(row.amount, decimals)

    plan = replace(plan, min_measured_percent=0)  # a line that was paid is never flagged afterwards
    back_pay = []
    for line in earnings_of(plan, length_ms, shares, back_pay_by_budget(plan, as_paid.back_pay)).lines:
        paid = paid_by_line.get((line.follower, line.owner))
        if paid is None:
            continue

        extra = to_units(line.amount, decimals) - paid
        if plan.cap:
            extra = min(extra, to_units(plan.cap, decimals) - credited[line.payee])
        if extra <= 0:
            continue

        credited[line.payee] += extra
        row = BackPay(
            period=period_name,
            follower=line.follower,
            owner=line.owner,
            paid=to_money(paid, decimals),
            due=to_money(paid + extra, decimals),
            amount=to_money(extra, decimals),
            group=line.group,
        )
        back_pay.append(row)
    return back_pay


def _with_current_times(
    as_paid: PayoutResult, shares_now: Iterable[Share], decimals: int
) -> tuple[list[Share], dict[_LineKey, int]]:
    """Return the paid lines with today's times, and what was paid for each line whose times have changed."""
    current = {(share.follower, share.owner): share for share in shares_now}
    for share in list(current.values()):
        # A line without an owner is now the share of its first owner, who comes last.
        unowned = current.get((share.follower, ""))
        if unowned is None or unowned.owner:
            current[share.follower, ""] = share

    shares: list[Share] = []
    paid_by_line = {}
    for line in as_paid.lines:
        if line.flagged:
            continue
        share = current.get((line.follower, line.owner), line)
        if _times(share) != _times(line):
            paid_by_line[line.follower, line.owner] = to_units(line.amount, decimals)
        corrected = replace(
            line,
            up_ms=share.up_ms,
            down_ms=share.down_ms,
            maintenance_ms=share.maintenance_ms,
            unmeasured_ms=share.unmeasured_ms,
            excused_ms=share.excused_ms,
        )
        shares.append(corrected)
    return shares, paid_by_line


def _times(share: Share) -> tuple[int, int, int, int]:
    return share.up_ms, share.down_ms, share.maintenance_ms, share.unmeasured_ms


def funded_from_unspent(
    back_pay: Iterable[BackPay], plan: Plan, as_paid: PayoutResult, earlier_back_pay: Iterable[BackPay]
) -> list[BackPay]:
    """Charge the back pay to what its own period has left unspent. A budget without a pool covers all."""
    already_used = sum(exact(row.from_unspent) for row in earlier_back_pay)
    unspent = rounded_down(max(0, exact(as_paid.totals.remainder) - already_used), plan.decimals)

    budgets = plan.by_group()
    funded = []
    for row in back_pay:
        covered = to_units(row.amount, plan.decimals)
        if budgets[row.group].pool is not None:
            covered = min(covered, unspent)
            unspent -= covered
        if covered:
            row = replace(row, from_unspent=to_money(covered, plan.decimals))
        funded.append(row)
    return funded


def fitted_to(plan: Plan, back_pay: Iterable[BackPay]) -> list[BackPay]:
    """Return back pay for a later plan, which may lack its group's budget, or have fewer decimals."""
    budgets = plan.by_group()
    fitted = []
    for row in back_pay:
        if row.group not in budgets:
            row = replace(row, group="")
        fitted.append(_rounded_down_to(plan.decimals, row))
    return fitted


def _rounded_down_to(decimals: int, row: BackPay) -> BackPay:
    smallest_unit = 10 ** (MAX_DECIMALS - decimals)
    if exact(row.amount) % smallest_unit == 0 and exact(row.from_unspent) % smallest_unit == 0:
        return row

    paid = exact(row.paid) // smallest_unit
    amount = exact(row.amount) // smallest_unit
    from_unspent = exact(row.from_unspent) // smallest_unit
    return replace(
        row,
        paid=to_money(paid, decimals),
        due=to_money(paid + amount, decimals),
        amount=to_money(amount, decimals),
        from_unspent=to_money(from_unspent, decimals),
    )
