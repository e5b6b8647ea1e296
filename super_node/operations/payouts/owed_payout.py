"""Pays what the books owe, without a period: returned payments, bonuses, small balances and back pay."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.journal import decimals_of, exact, is_zero, rounded_down
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.books import choose_currency, owner_id
from super_node.operations.payouts import money_list, payment_files, runs
from super_node.operations.payouts.back_pay import back_pay_as_owed
from super_node.operations.payouts.concern import Code, Concern, warning
from super_node.operations.payouts.lookups import find_payout, frozen_plan, list_periods, read_owners
from super_node.operations.payouts.old_books import read_balances
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest
from super_node.operations.payouts.period_payout import PeriodPayout, record_result, with_books
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import Payee, Result, compute, payee_of
from super_node.pay.money import display, to_money
from super_node.pay.plan import Plan
from super_node.pay.record import sha256_of
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label, worded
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
    reviewed: str | None = None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Preview, make or resume a payout of the whole balances, whatever the plan's minimum.

    owners: ids or names; by default all. currency: may be omitted if money is owed in only one. back_pay:
    also pay what the next period's payout would. For the other arguments and the errors, see pay_period."""
    known = _existing(cluster, name, mark_paid=mark_paid)
    if known and known.complete_at:
        payout = runs.settle_payments(cluster, name, progress) if mark_paid else known
        run, plan, warnings = runs.standing(payout), frozen_plan(payout), list[Concern]()
    else:
        wanted = _ids(cluster, owners)
        plan = frozen_plan(known) if known else _plan(cluster, settings, currency, wanted)
        payment_files.check(files, settings, plan)
        result, warnings = _payments(cluster, plan, wanted, back_pay=back_pay)
        if dry_run:
            return PeriodPayout(name, runs.DRY_RUN, _NO_PERIOD, plan, result, warnings)
        runs.check_reviewed(result, reviewed)
        if not (result.payments or known):
            problem = f"nothing in {plan.currency} can be paid" + worded(": see `money balances`", page="")
            raise ClusterError("; ".join([problem, *(each.text for each in warnings)]))
        payout, run = runs.start(cluster, "MONEY", "OWED", name, msgspec.json.encode(plan).decode())
        if payout.period or not payout.pays_money:
            raise ClusterError(f"another run has just taken the name '{name}': see `payouts`")
        if result.back_pay:  # only from now on can no other payout take it
            result = _payments(cluster, plan, wanted, back_pay=back_pay)[0]
            runs.check_reviewed(result, reviewed)
        payout = record_result(cluster, name, sha256_of(msgspec.json.encode(result)), result, progress)
    result = Settlement(cluster, _NO_PERIOD, progress).recorded(payout)
    if known and files.names:
        _check_selection(cluster, name, result, owners, currency)
    run = run._replace(to_pay=run.state != "paid", repeated=run.repeated and not mark_paid)
    is_checked = is_zero(result.totals.back_pay)  # the ledger has checked all else against the balances
    return with_books(
        cluster, PeriodPayout(name, run, _NO_PERIOD, plan, result, warnings, "", payout, is_checked)
    )


def _existing(cluster: Asker, name: str, *, mark_paid: bool) -> PayoutDescription | None:
    """Return the payout with this name. Raises ClusterError if it cannot be used."""
    known = find_payout(cluster, name)
    if mark_paid:
        runs.check_exists(known, name)
    if known and (known.period or not known.pays_money or known.undone is not None):
        raise ClusterError(
            f"payout '{name}' exists ({known.state}): "
            + worded(f"give --owed a new name, such as '{name}-2'", page="review the amounts again")
        )
    return known


def _check_selection(
    cluster: Asker, name: str, result: Result, owners: Collection[str], currency: str | None
) -> None:
    """Raise ClusterError if an existing payout has payments that the user has not asked for."""
    fix = f"give --owed a new name, such as '{name}-2'"
    if currency and currency.upper() != result.totals.currency.upper():
        raise ClusterError(f"payout '{name}' exists and is in {result.totals.currency}: {fix}")
    if owners:
        wanted = _ids(cluster, owners)
        if others := [each.name for each in result.payments if each.owner not in wanted]:
            raise ClusterError(f"payout '{name}' exists and pays {money_list.some(others)}: {fix}")


def _ids(cluster: Asker, typed: Collection[str]) -> set[str]:
    owners = read_owners(cluster) if typed else []
    return {owner_id(owners, each) for each in typed}


def _plan(cluster: Asker, settings: PayoutSettings, typed: str | None, wanted: Collection[str]) -> Plan:
    """Named owners also get what an earlier plan has credited below today's smallest unit."""
    balances = (each for each in read_balances(cluster, "OWED") if each.owner in wanted or not wanted)
    owed = [each for each in balances if exact(each.owed) > 0]
    owed_in = {each.currency for each in owed}
    if typed is None and len(owed_in) > 1:
        raise ClusterError(
            f"money is owed in {' and '.join(sorted(owed_in))}: choose one "
            + worded("with --currency", page="in the list of payouts")
        )
    currency, decimals = choose_currency(cluster, settings, typed or next(iter(owed_in), None))
    decimals = max(
        [decimals, *(decimals_of(each.owed) for each in owed if wanted and each.currency == currency)]
    )
    return Plan(currency=currency, decimals=decimals, pool=to_money(0, decimals))


def _payments(
    cluster: Asker, plan: Plan, wanted: Collection[str], *, back_pay: bool
) -> tuple[Result, list[Concern]]:
    """Return the payments to these owners, or else to all, and warnings about what is left out."""
    rows, notes = back_pay_as_owed(cluster, plan, wanted, is_requested=back_pay)
    with_back_pay = {payee_of(each) for each in rows}
    owed = dict.fromkeys(sorted(with_back_pay), 0)
    for balance in read_balances(cluster, "OWED"):
        if balance.currency == plan.currency and (balance.owner in wanted or not wanted):
            owed[balance.owner] = rounded_down(exact(balance.owed), plan.decimals)
    since = next((each.begins_at for each in list_periods(cluster) if each.payout), 0)  # as in that payout
    owners, payees, stuck = {each.id: each for each in read_owners(cluster)}, {}, {}
    for payee, units in owed.items():
        owner = owners.get(payee) or ListedOwner(id=payee, name=payee)
        amount, debt = to_money(max(units, 0), plan.decimals), to_money(max(-units, 0), plan.decimals)
        if owner.account or payee in with_back_pay:
            changed_at = owner.account_changed_at if (owner.account_changed_at or 0) >= since else None
            payees[payee] = Payee(payee, owner.name, owner.account, changed_at, amount, debt)
        elif units > 0:
            stuck[payee] = f"{owner_label(payee)} ({display(amount)})"
    advice = worded("give each an account, or use `money move`", page="an operator must give each an account")
    warnings = [Concern(Code.EARLIER_PERIODS, text) for text in notes]
    if stuck:
        text = f"without an account, and so not paid: {money_list.some([*stuck.values()])}; {advice}"
        warnings.append(warning(Code.NO_ACCOUNT, text, stuck))
    return compute(plan, 1, (), payees, rows), warnings
