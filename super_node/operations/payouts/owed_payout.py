"""Pays what the books owe, without a period: returned payments, bonuses, and small balances."""

from __future__ import annotations

from collections.abc import Collection, Sequence

import msgspec

from super_node.ledger.money.journal import decimals_of, exact, rounded_down
from super_node.operations.books import choose_currency, owner_id
from super_node.operations.payouts import money_list, payment_files, runs
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest
from super_node.operations.payouts.period_payout import PeriodPayout, record_result, with_books
from super_node.pay.books import Balance, read_balances
from super_node.pay.compute import Payee, Result, compute
from super_node.pay.money import display, to_money
from super_node.pay.plan import Plan
from super_node.pay.reading import Owner, Period, find_payout, frozen_plan, list_periods, read_owners
from super_node.pay.record import sha256_of
from super_node.pay.settlement import Settlement
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label, worded
from super_node.settings import PayoutSettings

_NO_PERIOD = Period.unknown("", None)


def pay_owed(
    cluster: Asker,
    settings: PayoutSettings,
    name: str,
    *,
    owners: Collection[str] = (),
    currency: str | None = None,
    files: FileRequest = NO_FILES,
    dry_run: bool = False,
    mark_paid: bool = False,
    reviewed: str | None = None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Preview, make or resume a payout of the whole balances, whatever the plan's minimum.

    owners: ids or names; by default all. currency: may be omitted if money is owed in only one. For the other
    arguments and the errors, see pay_period."""
    known = find_payout(cluster, name)
    if mark_paid:
        runs.check_exists(known, name)
    if known and (known.period or not known.pays_money or known.undone is not None):
        raise ClusterError(
            f"payout '{name}' exists ({known.state}): "
            + worded(f"give --owed a new name, such as '{name}-2'", page="review the amounts again")
        )
    if known and known.complete_at:
        payout = runs.settle_payments(cluster, name, progress) if mark_paid else known
        run, plan, warnings = runs.standing(payout), frozen_plan(payout), list[str]()
    else:
        all_owners = read_owners(cluster)
        balances = _owed_to(cluster, {owner_id(all_owners, each) for each in owners})
        plan = (
            frozen_plan(known) if known else _plan(cluster, settings, currency, balances, named=bool(owners))
        )
        payment_files.check(files, settings, plan)
        result, warnings = _payments(cluster, plan, all_owners, balances)
        warnings += runs.uploaded_files(cluster, runs.undone_payouts(cluster, ""))
        if dry_run:
            return PeriodPayout(name, runs.DRY_RUN, _NO_PERIOD, plan, result, warnings)
        runs.check_reviewed(result, reviewed)
        if not (result.payments or known):
            problem = f"nothing in {plan.currency} can be paid" + worded(": see `money balances`", page="")
            raise ClusterError("; ".join([problem, *warnings]))
        payout, run = runs.start(cluster, "MONEY", "OWED", name, msgspec.json.encode(plan).decode())
        if payout.period or not payout.pays_money:
            raise ClusterError(f"another run has just taken the name '{name}': see `payouts`")
        payout = record_result(cluster, name, sha256_of(msgspec.json.encode(result)), result, progress)
    result = Settlement(cluster, _NO_PERIOD, progress).recorded(payout)
    if known and files.names:
        _check_selection(cluster, name, result, owners, currency)
    run = run._replace(to_pay=run.state != "paid", repeated=run.repeated and not mark_paid)
    warnings = [*money_list.warnings(_NO_PERIOD, plan, result), *warnings]
    # The ledger has checked all that can be wrong: no payment is more than a balance.
    return with_books(
        cluster, PeriodPayout(name, run, _NO_PERIOD, plan, result, warnings, "", payout, is_checked=True)
    )


def _check_selection(
    cluster: Asker, name: str, result: Result, owners: Collection[str], currency: str | None
) -> None:
    """Raise ClusterError if an existing payout has payments that the user has not asked for."""
    fix = f"give --owed a new name, such as '{name}-2'"
    if currency and currency.upper() != result.totals.currency.upper():
        raise ClusterError(f"payout '{name}' exists and is in {result.totals.currency}: {fix}")
    if owners:
        all_owners = read_owners(cluster)
        wanted = {owner_id(all_owners, each) for each in owners}
        if others := [each.name for each in result.payments if each.owner not in wanted]:
            raise ClusterError(f"payout '{name}' exists and pays {money_list.some(others)}: {fix}")


def _owed_to(cluster: Asker, wanted: Collection[str]) -> list[Balance]:
    """Return the positive balances of these owners, or of all owners if none is given."""
    positive = (each for each in read_balances(cluster, "OWED") if exact(each.owed) > 0)
    return [each for each in positive if each.owner in wanted or not wanted]


def _plan(
    cluster: Asker, settings: PayoutSettings, typed: str | None, owed: Sequence[Balance], *, named: bool
) -> Plan:
    """Named owners also get what an earlier plan has credited below today's smallest unit."""
    owed_in = {each.currency for each in owed}
    if typed is None and len(owed_in) > 1:
        raise ClusterError(
            f"money is owed in {' and '.join(sorted(owed_in))}: choose one "
            + worded("with --currency", page="in the list of payouts")
        )
    currency, decimals = choose_currency(cluster, settings, typed or next(iter(owed_in), None))
    decimals = max(
        [decimals, *(decimals_of(each.owed) for each in owed if named and each.currency == currency)]
    )
    return Plan(currency=currency, decimals=decimals, pool=to_money(0, decimals))


def _payments(
    cluster: Asker, plan: Plan, all_owners: Collection[Owner], owed: Sequence[Balance]
) -> tuple[Result, list[str]]:
    """Return the payments, and a warning about the balances that have no account to go to."""
    since = next((each.begins_at for each in list_periods(cluster) if each.payout), 0)  # as in that payout
    owners, payees, stuck = {each.id: each for each in all_owners}, {}, []
    for balance in owed:
        units = rounded_down(exact(balance.owed), plan.decimals)
        if balance.currency != plan.currency or not units:
            continue
        amount, owner = to_money(units, plan.decimals), owners.get(balance.owner)
        if owner and owner.account:
            changed_at = owner.account_changed_at if (owner.account_changed_at or 0) >= since else None
            payees[owner.id] = Payee(owner.id, owner.name, owner.account, changed_at, amount)
        else:
            stuck.append(f"{owner_label(balance.owner)} ({display(amount)})")
    advice = worded("give each an account, or use `money move`", page="an operator must give each an account")
    warnings = [f"without an account, and so not paid: {money_list.some(stuck)}; {advice}"] * bool(stuck)
    return compute(plan, 1, (), payees), warnings
