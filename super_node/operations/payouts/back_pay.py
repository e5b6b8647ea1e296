"""Back pay outside a period's payout: after a change of currency, or after a programme's last period."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payments import BackPay
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import back_pay_by_budget, payee_of
from super_node.pay.currency_units import display, to_money
from super_node.pay.plan import Plan
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress
from super_node.runtime.wording import worded


def _running_plan(cluster: Asker) -> PeriodPlan | None:
    """Return the running period's plan; None before the first period."""
    client = LedgerClient(cluster)
    periods = client.period.all_periods()
    return client.plan.show(periods[0].name) if periods else None


def waiting_back_pay(cluster: Asker, progress: Progress, owner: str = "") -> dict[str, str]:
    """Return the back pay that a payout of what is owed can pay to one owner or to all, by currency."""
    settlement = Settlement(cluster, ListedPeriod.unknown("", None), progress)
    amounts = {}
    try:
        payouts = settlement.earlier_payouts()
        for currency in sorted({totals.currency for _, totals in payouts}):
            rows = settlement.unpaid_back_pay(currency, payouts)
            if owner:
                rows = [row for row in rows if row.owner == owner]
            if rows:
                amounts[currency] = _total(rows)
    except NoPermissionError:
        return {}
    return amounts


def _total(rows: list[BackPay]) -> str:
    return as_decimal(sum(exact(row.amount) for row in rows), decimals_of(rows[0].amount))


def back_pay_as_owed(
    cluster: Asker, plan: Plan, owners: Collection[str], *, is_requested: bool
) -> tuple[list[BackPay], list[str]]:
    """Return the back pay of these owners, or else of all, for a payout of what is owed, with warnings.

    Unless it is requested, back pay in the running plan's currency is left to the next period's pool."""
    settlement = Settlement(cluster, ListedPeriod.unknown("", None))
    try:
        running = _running_plan(cluster)
        due = settlement.back_pay(plan, settlement.earlier_payouts())
    except NoPermissionError:  # paying balances does not require reading the periods
        if is_requested:
            raise
        return [], []

    rows = [row for row in due if exact(row.amount)]
    if owners:
        rows = [row for row in rows if payee_of(row) in owners]

    warnings = settlement.warnings
    running_plan = running.plan if running else None
    has_other_currency = running_plan is not None and running_plan.currency != plan.currency
    if rows and not (is_requested or has_other_currency):
        warnings.append(
            f"back pay of {display(_total(rows), plan.currency)} waits for the next period's payout: "
            + worded("add --back-pay to pay it now", page="the list of payouts can pay it now")
        )
        return [], warnings

    if uncovered := back_pay_by_budget(plan, rows).total():
        amount = display(to_money(uncovered, plan.decimals), plan.currency)
        warnings.append(f"the back pay costs {amount} more than its periods' pools have left unspent")
    # This payout has no pool, so the corrected periods bear all of it.
    return [replace(row, from_unspent=row.amount) for row in rows], warnings
