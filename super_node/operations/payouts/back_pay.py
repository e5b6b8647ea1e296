"""Back pay outside a period's payout: after a change of currency, or after a programme's last period."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payments import BackPay
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.operations.payouts.lookups import list_periods
from super_node.operations.payouts.old_books import read_period_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import charged, payee_of
from super_node.pay.money import display, to_money
from super_node.pay.plan import Plan
from super_node.runtime.asking import Asker, ClusterError, NoPermissionError, OldRulesError
from super_node.runtime.progress import Progress
from super_node.runtime.wording import worded


def _running_plan(cluster: Asker) -> PeriodPlan | None:
    """Return the running period's plan; None while only a period's payout can have back pay."""
    periods = list_periods(cluster)
    planned = read_period_plan(cluster, periods[0].name) if periods else None
    return planned if planned and planned.has_rules_11 else None


def waiting_back_pay(cluster: Asker, progress: Progress, owner: str = "") -> dict[str, str]:
    """Return the back pay that a payout of what is owed can pay to one owner or to all, by currency."""
    settlement = Settlement(cluster, ListedPeriod.unknown("", None), progress)
    try:
        payouts = settlement.earlier_payouts() if _running_plan(cluster) else []
        currencies = sorted({totals.currency for _, totals in payouts})
        found = {each: settlement.unpaid_back_pay(each, payouts) for each in currencies}
    except (OldRulesError, NoPermissionError):
        return {}
    if owner:
        found = {currency: [it for it in rows if it.owner == owner] for currency, rows in found.items()}
    return {currency: _total(rows) for currency, rows in found.items() if rows}


def _total(rows: list[BackPay]) -> str:
    return as_decimal(sum(exact(each.amount) for each in rows), decimals_of(rows[0].amount))


def back_pay_as_owed(
    cluster: Asker, plan: Plan, owners: Collection[str], *, is_requested: bool
) -> tuple[list[BackPay], list[str]]:
    """Return the back pay of these owners, or else of all, for a payout of what is owed, with warnings.

    Unless it is requested, back pay in the running plan's currency is left to the next period's pool."""
    settlement = Settlement(cluster, ListedPeriod.unknown("", None))
    try:
        running = _running_plan(cluster)
        due = settlement.back_pay(plan, settlement.earlier_payouts()) if running else []
    except NoPermissionError:  # paying balances does not require reading the periods
        if is_requested:
            raise
        return [], []
    if running is None and is_requested:
        raise ClusterError("back pay without a period requires release 0.11.0 on every node")
    rows = [each for each in due if exact(each.amount) and (payee_of(each) in owners or not owners)]
    warnings = settlement.warnings
    has_other_currency = running and running.plan and running.plan.currency != plan.currency
    if rows and not (is_requested or has_other_currency):
        warnings.append(
            f"back pay of {display(_total(rows), plan.currency)} waits for the next period's payout: "
            + worded("add --back-pay to pay it now", page="the list of payouts can pay it now")
        )
        return [], warnings
    if uncovered := charged(plan, rows).total():
        amount = display(to_money(uncovered, plan.decimals), plan.currency)
        warnings.append(f"the back pay costs {amount} more than its periods' pools have left unspent")
    # This payout has no pool, so the corrected periods bear all of it.
    return [replace(each, from_unspent=each.amount) for each in rows], warnings
