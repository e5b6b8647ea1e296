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
    plan, books = read_plan(of_period.plan), ledger.books
    currency = plan.currency if plan else next(reversed(books.decimals), "")
    cap = exact(plan.cap) if plan and plan.cap else None
    if any(first.owner >= second.owner for first, second in pairwise(rows)):
        raise RefusedError(_UNSORTED)
    earned = back_pay = amount = 0
    drawn_in = ""
    for row in rows:
        _check_payee(ledger, row)
        units, more, paid = exact(row.earned), exact(row.back_pay), exact(row.amount)
        if cap is not None and units > cap:
            raise RefusedError(f"ERR {row.owner} would earn {row.earned}, which is above the plan's cap")
        if paid > max(0, books.owed(row.owner, currency) + units + more):
            raise RefusedError(
                f"ERR {row.owner} would get {row.amount}, which is more than the books owe: run the payout "
                "again, with the release that the nodes run"
            )
        drawn_in = currency if paid > units + more else drawn_in
        earned, back_pay, amount = earned + units, back_pay + more, amount + paid
    first, last = (rows[0].owner, rows[-1].owner) if rows else ("", "")
    sums = as_decimal(earned, 0), as_decimal(back_pay, 0), as_decimal(amount, 0)
    return CheckedPage(sha256, first, last, *sums, drawn_in)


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
    plan, filled = read_plan(of_period.plan), [each for each in pages if each.first]
    if any(first.last >= second.first for first, second in pairwise(filled)):
        raise RefusedError(_UNSORTED)
    currencies = {plan.currency} if plan else {each.drawn_in for each in pages if each.drawn_in}
    if currencies - {totals.currency}:
        raise RefusedError("ERR the totals are not in the currency of the plan")
    earned, back_pay, amount = (
        sum(exact(getattr(each, name)) for each in pages) for name in ("earned", "back_pay", "amount")
    )
    budget = exact(totals.budget)
    stated = exact(totals.total), exact(totals.back_pay), budget - exact(totals.remainder)
    if stated != (amount, back_pay, earned + back_pay):
        raise RefusedError("ERR the totals are not the sums of the payments")
    most = _pools(plan) if of_period.period else 0
    if not of_period.period and rules >= Rules.OWED_BACK_PAY:
        most = _correctable(ledger, totals.currency, back_pay)
    if most is not None and budget > most and of_period.period:
        most += _unspent(ledger, totals.currency, back_pay)
    if most is not None and budget > most:
        raise RefusedError(f"ERR the budget of {totals.budget} is more than the plan allows")


def _pools(plan: Plan | None) -> int | None:
    """Return the most that a period may cost; None if the plan sets no limit."""
    pools = [each.pool for each in plan.by_group().values()] if plan else [None]
    return None if None in pools else sum(exact(each or "0") for each in pools)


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
    most = 0
    for name, record in payouts_by_period(ledger).items():
        of_period, period = record.of_period, ledger.periods.named(name)
        is_corrected = period is not None and (period.corrected_at or 0) >= record.begun_at
        if is_corrected and of_period and of_period.totals and of_period.totals.currency == currency:
            pools = _pools(read_plan(of_period.plan))
            most += back_pay if pools is None else pools
    return min(most, back_pay)
