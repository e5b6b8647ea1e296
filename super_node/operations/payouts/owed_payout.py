"""Pays what the books owe, without a period: returned payments, bonuses, small balances and back pay."""

from __future__ import annotations

from collections.abc import Collection
from datetime import date

import msgspec

from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.journal import decimals_of, exact, is_zero, rounded_down
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.books import choose_currency, owner_id, zone_of_books
from super_node.operations.payouts import payment_files, runs
from super_node.operations.payouts.back_pay import back_pay_as_owed
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest, PlanOrigin
from super_node.operations.payouts.period_payout import PeriodPayout, check_files, record_result, with_books
from super_node.operations.payouts.runs import Run, RunState
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import Payee, PayoutResult, compute, payee_of
from super_node.pay.currency_units import display, to_money
from super_node.pay.plan import Plan
from super_node.pay.record import sha256_of
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import abridged, owner_label, worded
from super_node.settings import PayoutSettings

_NO_PERIOD = ListedPeriod.unknown("", None)


def pay_owed(
    cluster: Asker,
    settings: PayoutSettings,
    name: str,
    *,
    owners: Collection[str] = (),
    currency: str | None = None,
    back_pay: bool = False,
    files: FileRequest = NO_FILES,
    dry_run: bool = False,
    mark_paid: bool = False,
    paid_on: date | None = None,
    reviewed: str | None = None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Preview, make or resume a payout of the whole balances, whatever the plan's minimum.

    owners: ids or names; by default all. currency: may be omitted if money is owed in only one. back_pay:
    also pay what the next period's payout would. For the other arguments and the errors, see pay_period."""
    existing = _existing(cluster, name, mark_paid=mark_paid)
    warnings: list[Concern] = []
    if existing and existing.complete_at:
        payout = runs.settle_payments(cluster, name, progress, paid_on) if mark_paid else existing
        run = runs.of_existing(payout, zone_of_books(cluster))
        plan = frozen_plan(payout)
    else:
        selected = _ids(cluster, owners)
        plan = frozen_plan(existing) if existing else _plan(cluster, settings, currency, selected)
        payment_files.check(files, settings, plan, PlanOrigin("", name if existing else ""))
        result, warnings = _payments(cluster, plan, selected, back_pay=back_pay)
        if dry_run:
            return PeriodPayout(name, runs.DRY_RUN, _NO_PERIOD, plan, result, warnings)

        runs.check_reviewed(result, reviewed)
        if not result.payments and not existing:
            problem = f"nothing in {plan.currency} can be paid" + worded(": see `money balances`", page="")
            for concern in warnings:
                problem += f"; {concern.text}"
            raise ClusterError(problem)
        if not existing:
            check_files(cluster, files, settings, result)

        payout, run = _begin(cluster, name, plan)
        if result.back_pay:  # only from now on can no other payout take it
            result, _ = _payments(cluster, plan, selected, back_pay=back_pay)
            runs.check_reviewed(result, reviewed)
        payout = record_result(cluster, name, sha256_of(msgspec.json.encode(result)), result, progress)

    result = Settlement(cluster, _NO_PERIOD, progress).recorded(payout)
    if existing and files.names:
        _check_selection(cluster, name, result, owners, currency)

    run = run._replace(to_pay=run.state != RunState.PAID, repeated=run.repeated and not mark_paid)
    is_checked = is_zero(result.totals.back_pay)  # the ledger has checked all else against the balances
    outcome = PeriodPayout(
        name=name,
        run=run,
        period=_NO_PERIOD,
        plan=plan,
        result=result,
        noted=warnings,
        recorded=payout,
        is_checked=is_checked,
    )
    return with_books(cluster, outcome)


def _begin(cluster: Asker, name: str, plan: Plan) -> tuple[PayoutDescription, Run]:
    """Begin the payout in the ledger, unless it has begun."""
    run_id = runs.new_run_id()
    payout = LedgerClient(cluster).money.owed(name, plan, run_id)
    if payout.period or not payout.pays_money:
        raise ClusterError(f"another run has just taken the name '{name}': see `payouts`")
    return payout, runs.after_start(payout, run_id)


def _existing(cluster: Asker, name: str, *, mark_paid: bool) -> PayoutDescription | None:
    """Return the payout with this name. Raises ClusterError if it cannot be used."""
    payout = LedgerClient(cluster).reward.find_payout(name)
    if mark_paid:
        runs.check_exists(payout, name)
    if payout and (payout.period or not payout.pays_money or payout.undone is not None):
        fix = worded(f"give --owed a new name, such as '{name}-2'", page="review the amounts again")
        raise ClusterError(f"payout '{name}' exists ({payout.state}): {fix}")
    return payout


def _check_selection(
    cluster: Asker, name: str, result: PayoutResult, owners: Collection[str], currency: str | None
) -> None:
    """Raise ClusterError if an existing payout has payments that the user has not asked for."""
    fix = f"give --owed a new name, such as '{name}-2'"
    if currency and currency.upper() != result.totals.currency.upper():
        raise ClusterError(f"payout '{name}' exists and is in {result.totals.currency}: {fix}")
    if owners:
        selected = _ids(cluster, owners)
        if others := [payment.name for payment in result.payments if payment.owner not in selected]:
            raise ClusterError(f"payout '{name}' exists and pays {abridged(others)}: {fix}")


def _ids(cluster: Asker, typed: Collection[str]) -> set[str]:
    """Return the ids of the owners with these ids or names."""
    if not typed:
        return set()
    client = LedgerClient(cluster)
    for name in typed:
        if name.startswith(UNOWNED) and not client.money.all_balances(owner=name):
            raise ClusterError(f"the books have no balance of {name!r}")

    owners = client.owner.list_all()
    return {owner_id(owners, name) for name in typed}


def _plan(cluster: Asker, settings: PayoutSettings, typed: str | None, selected: Collection[str]) -> Plan:
    """Return a plan with an empty pool, which only gives the payout its currency and decimals."""
    balances = []
    for balance in LedgerClient(cluster).money.all_balances(owed=True):
        if selected and balance.owner not in selected:
            continue
        if exact(balance.owed) > 0:
            balances.append(balance)

    owed_in = {balance.currency for balance in balances}
    if typed is None and len(owed_in) > 1:
        how = worded("with --currency", page="in the list of payouts")
        raise ClusterError(f"money is owed in {' and '.join(sorted(owed_in))}: choose one {how}")
    currency, decimals = choose_currency(
        cluster, settings, next(iter(owed_in), None) if typed is None else typed
    )

    # Named owners also get what an earlier plan has credited below today's smallest unit.
    if selected:
        for balance in balances:
            if balance.currency == currency:
                decimals = max(decimals, decimals_of(balance.owed))
    return Plan(currency=currency, decimals=decimals, pool=to_money(0, decimals))


def _payments(
    cluster: Asker, plan: Plan, selected: Collection[str], *, back_pay: bool
) -> tuple[PayoutResult, list[Concern]]:
    """Return the payments to these owners, or else to all, and warnings about what is left out."""
    client = LedgerClient(cluster)
    back_pay_rows, notes = back_pay_as_owed(cluster, plan, selected, is_requested=back_pay)
    with_back_pay = {payee_of(row) for row in back_pay_rows}

    owed = dict.fromkeys(sorted(with_back_pay), 0)
    for balance in client.money.all_balances(owed=True):
        if balance.currency == plan.currency and (not selected or balance.owner in selected):
            owed[balance.owner] = rounded_down(exact(balance.owed), plan.decimals)

    # An account counts as changed since the same moment as in the latest period's payout.
    since = next((period.begins_at for period in client.period.all_periods() if period.payout), 0)
    owners = {owner.id: owner for owner in client.owner.list_all()}
    payees = {}
    without_account = {}
    for payee, units in owed.items():
        owner = owners.get(payee) or ListedOwner(id=payee, name=payee)
        amount = to_money(max(units, 0), plan.decimals)
        debt = to_money(max(-units, 0), plan.decimals)
        if owner.account or payee in with_back_pay:
            changed_at = owner.account_changed_at
            if changed_at is not None and changed_at < since:
                changed_at = None
            payees[payee] = Payee(payee, owner.name, owner.account, changed_at, amount, debt)
        elif units > 0:
            without_account[payee] = f"{owner_label(payee)} ({display(amount)})"

    warnings = [Concern(ConcernCode.EARLIER_PERIODS, text) for text in notes]
    if without_account:
        named = abridged(list(without_account.values()))
        fix = worded(
            "give each an account with `money account`, or use `money move`",
            page="an operator must give each an account",
        )
        text = f"without an account, and so not paid: {named}; {fix}"
        warnings.append(warning(ConcernCode.NO_ACCOUNT, text, without_account))

    # Without shares, the period's length has no effect.
    return compute(plan, 1, (), payees, back_pay_rows), warnings
