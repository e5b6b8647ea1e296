"""Checks a payout's result before the ledger books it: each page as it is recorded, and then the sums.

The ledger does not compute amounts. It makes sure that no result credits more than the budget, pays more than
an owner is owed, or pays to an account that is not the owner's.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from super_node.commands import RefusedError
from super_node.ledger.money.books import CheckedPage
from super_node.ledger.money.journal import as_decimal, exact, is_zero
from super_node.ledger.money.payments import UNOWNED, Payment, Sums
from super_node.ledger.money.plans import Plan, read_plan
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points.claims import OfPeriod
from super_node.ledger.state import Ledger
from super_node.runtime.rules import Rules

_UNSORTED = "ERR the payments must be sorted by owner, and name each owner once"


def check_page(ledger: Ledger, of_period: OfPeriod, sha256: str, rows: Sequence[Payment]) -> CheckedPage:
    """Return the sums of a page's payments. Raises RefusedError."""
    plan = read_plan(of_period.plan)
    currency = plan.currency if plan else ledger.books.latest_currency
    cap = exact(plan.cap) if plan and plan.cap else None
    if any(first.owner >= second.owner for first, second in pairwise(rows)):
        raise RefusedError(_UNSORTED)

    total_earned = 0
    total_back_pay = 0
    total_amount = 0
    drawn_in = ""
    for row in rows:
        _check_payee(ledger, row)
        earned = exact(row.earned)
        back_pay = exact(row.back_pay)
        amount = exact(row.amount)
        if cap is not None and earned > cap:
            raise RefusedError(f"ERR {row.owner} would earn {row.earned}, which is above the plan's cap")
        if amount > max(0, ledger.books.owed(row.owner, currency) + earned + back_pay):
            raise RefusedError(
                f"ERR {row.owner} would get {row.amount}, which is more than the books owe: run the payout "
                "again, with the release that the nodes run"
            )

        if amount > earned + back_pay:
            drawn_in = currency
        total_earned += earned
        total_back_pay += back_pay
        total_amount += amount

    return CheckedPage(
        sha256=sha256,
        first=rows[0].owner if rows else "",
        last=rows[-1].owner if rows else "",
        earned=as_decimal(total_earned, 0),
        back_pay=as_decimal(total_back_pay, 0),
        amount=as_decimal(total_amount, 0),
        drawn_in=drawn_in,
    )


def _check_payee(ledger: Ledger, row: Payment) -> None:
    owner = ledger.owners.get(row.owner)
    if owner is None and not (row.owner.startswith(UNOWNED) and row.owner.isascii()):
        raise RefusedError("ERR a payment names an owner that does not exist")
    if not is_zero(row.amount) and not (owner and owner.account and owner.account == row.account):
        raise RefusedError(
            f"ERR the payment to {row.owner} does not go to that owner's account: run the payout again"
        )


def check_totals(
    ledger: Ledger, of_period: OfPeriod, pages: Sequence[CheckedPage], totals: Sums, rules: int
) -> None:
    """Raise RefusedError unless the totals are those of the pages, and within the plan."""
    pages_with_payments = [page for page in pages if page.first]
    if any(earlier.last >= later.first for earlier, later in pairwise(pages_with_payments)):
        raise RefusedError(_UNSORTED)

    plan = read_plan(of_period.plan)
    currencies = {plan.currency} if plan else {page.drawn_in for page in pages if page.drawn_in}
    if any(currency != totals.currency for currency in currencies):
        raise RefusedError("ERR the totals are not in the currency of the plan")

    earned = sum(exact(page.earned) for page in pages)
    back_pay = sum(exact(page.back_pay) for page in pages)
    amount = sum(exact(page.amount) for page in pages)
    budget = exact(totals.budget)
    spent = budget - exact(totals.remainder)
    if exact(totals.total) != amount or exact(totals.back_pay) != back_pay or spent != earned + back_pay:
        raise RefusedError("ERR the totals are not the sums of the payments")

    if of_period.period:
        is_allowed = _is_within_plan(ledger, plan, totals)
    elif rules >= Rules.OWED_BACK_PAY:
        is_allowed = budget <= _correctable(ledger, totals.currency, back_pay)
    else:  # a payout of what is owed had no back pay, and so no budget
        is_allowed = budget == 0
    if not is_allowed:
        raise RefusedError(f"ERR the budget of {totals.budget} is more than the plan allows")


def _is_within_plan(ledger: Ledger, plan: Plan | None, totals: Sums) -> bool:
    """Whether a period's budget is covered by its pools, and by what earlier periods left for back pay."""
    budget = exact(totals.budget)
    pools = _pools(plan)
    if pools is None or budget <= pools:
        return True
    return budget <= pools + _unspent(ledger, totals.currency, exact(totals.back_pay))


def _pools(plan: Plan | None) -> int | None:
    """Return the most that a period may cost; None if the plan sets no limit."""
    if plan is None:
        return None

    total = 0
    for budget in plan.by_group().values():
        if budget.pool is None:
            return None
        total += exact(budget.pool)
    return total


def _unspent(ledger: Ledger, currency: str, back_pay: int) -> int:
    """Return how much of this back pay the budgets of earlier periods can still cover."""
    unspent = 0
    for record in payouts_by_period(ledger).values():
        of_period = record.of_period
        if of_period and of_period.totals and of_period.totals.currency == currency:
            if (pools := _pools(read_plan(of_period.plan))) is None:
                return back_pay
            unspent += pools - exact(of_period.totals.budget) + exact(of_period.totals.remainder)
    return min(unspent, back_pay)


def _correctable(ledger: Ledger, currency: str, back_pay: int) -> int:
    """Return how much of this back pay the periods that were corrected after their payouts can be worth."""
    limit = 0
    for name, record in payouts_by_period(ledger).items():
        period = ledger.periods.named(name)
        if period is None or (period.corrected_at or 0) < record.begun_at:
            continue

        of_period = record.of_period
        if of_period and of_period.totals and of_period.totals.currency == currency:
            pools = _pools(read_plan(of_period.plan))
            limit += back_pay if pools is None else pools
    return min(limit, back_pay)
