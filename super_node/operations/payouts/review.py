"""Reads a payout of money before and after it is made. Unlike `pay_period`, nothing here resumes a payout."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from itertools import chain, count
from typing import NamedTuple

import msgspec

from super_node.ledger.money.journal import DUE, EXPORTED, RETURNED, as_decimal, decimals_of, exact
from super_node.operations.payouts import exports, money_list, runs
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.pay.books import PayoutState, read_payments
from super_node.pay.reading import (
    Payout,
    Period,
    find_payout,
    frozen_plan,
    list_payouts,
    list_periods,
    read_page,
    totals_of,
)
from super_node.pay.settlement import Settlement
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.settings import PayoutSettings


def unused_name(cluster: Asker, wanted: str) -> str:
    """Return a name for a new payout: the wanted one, or else NAME-2, NAME-3 and so on."""
    names = chain([wanted], (f"{wanted}-{number}" for number in count(2)))
    return next(each for each in names if find_payout(cluster, each) is None)


def owed_name(cluster: Asker) -> str:
    """Return a name for a new payout of what is owed."""
    return unused_name(cluster, "-".join(["owed", *(each.name for each in list_periods(cluster)[:1])]))


def preview_period(
    cluster: Asker, settings: PayoutSettings, period: Period, pool: str | None, progress: Progress = quiet
) -> PeriodPayout:
    """Return what a new payout of the period would pay, or its interrupted payout once that is finished.

    Raises the errors of pay_period."""
    if period.payout and (known := find_payout(cluster, period.payout)):
        settlement, plan = Settlement(cluster, period, progress), frozen_plan(known)
        result = settlement.compute(plan)
        warnings = [*money_list.warnings(period, plan, result), *settlement.warnings]
        warnings += runs.uploaded_files(cluster, runs.undone_payouts(cluster, period.name))
        return PeriodPayout(known.name, runs.DRY_RUN, period, plan, result, warnings, period.kind)
    name = unused_name(cluster, period.name)
    return pay_period(cluster, settings, name, period.name, pool=pool, dry_run=True, progress=progress)


def is_in_force(payout: Payout) -> bool:
    """Return whether this is a complete payout of money that is not undone."""
    return payout.totals is not None and payout.undone is None


def read_payout(
    cluster: Asker, settings: PayoutSettings, known: Payout, progress: Progress = quiet
) -> PeriodPayout:
    """Return a payout that is in force, with its payments and warnings."""
    if not is_in_force(known):
        raise ClusterError(f"payout '{known.name}' {'was undone' if known.totals else 'is not complete'}")
    return (pay_period if known.period else pay_owed)(cluster, settings, known.name, progress=progress)


class Earlier(NamedTuple):
    """What each owner has earned in an earlier period."""

    period: str
    earned: dict[str, str]


def read_earlier(cluster: Asker, period: Period, currency: str) -> Earlier | None:
    """Return the earnings of the latest earlier period that was paid in this currency."""
    for each in list_periods(cluster):
        payout = find_payout(cluster, each.payout) if each.payout and each.until <= period.begins_at else None
        if payout and (totals := totals_of(payout)) and totals.currency == currency:
            earned: dict[str, str] = {}
            for number in reversed(range(payout.pages)):  # the payments are on the last pages
                if not (rows := read_page(cluster, payout, number).payments):
                    break
                earned |= {row.owner: row.earned for row in rows}
            return Earlier(each.name, earned)
    return None


def total(amounts: Sequence[str]) -> str:
    """Return the exact sum."""
    return as_decimal(sum(map(exact, amounts)), max(map(decimals_of, amounts), default=0))


def difference(before: str, after: str) -> str:
    """Return after − before."""
    return as_decimal(exact(after) - exact(before), decimals_of(after))


def next_step(payout: Payout, books: PayoutState | None) -> str:
    """Return what a payout of money waits for: finish, finish undo, approve, export or confirm; else ""."""
    if not is_in_force(payout):
        return {"broken off": "finish", "half undone": "finish undo"}.get(payout.state, "")
    if books is None:
        return "" if payout.paid_at else "export"
    if books.states[DUE]:
        return "approve" if books.lacks_approval else "export"
    return "confirm" if books.states[EXPORTED] else ""


def version_of(books: PayoutState | None) -> str:
    """Return a hash that changes with a payout's accounts, its exports and the states of its payments."""
    seen = books and (books.fingerprint, books.states, len(books.exports))
    return hashlib.sha256(msgspec.json.encode(seen)).hexdigest()


def changes_since(cluster: Asker, known: Payout, payout: PeriodPayout) -> list[str]:
    """Return warnings about what has changed since a payout was made, while it can still be corrected."""
    due = {each.owner for each in payout.payments if each.state == DUE}
    warnings = [*exports.overdrawn(cluster, payout, due)] if due else []
    is_unsent = len(due) == len(payout.payments) and payout.books and not payout.books.is_imported
    if is_unsent and known.begun_at and (payout.period.corrected_at or 0) >= known.begun_at:
        warnings.append(
            "downtime in this period was excused after the payout was made. If no money is sent yet, undo "
            "the payout and make it again. Otherwise the next payout has the back pay, which can reduce "
            "its pool"
        )
    return warnings


def failed_accounts(cluster: Asker, preview: PeriodPayout) -> list[str]:
    """Return a warning if the payout pays to accounts from which the owners' latest payments came back."""
    waiting = {
        each.owner: each for each in preview.result.payments if exact(each.amount) and exact(each.carried_in)
    }
    failed = []
    for payout in filter(is_in_force, list_payouts(cluster)):
        for each in read_payments(cluster, "PAYOUT", payout.name) if waiting else ():
            row = waiting.pop(each.owner, None)
            if row and each.file and (each.state, each.account) == (RETURNED, row.account):
                failed.append(f"{row.name} ({each.reason})")
        if payout.period:  # it has paid all that came back before
            break
    warning = f"the last payment came back, but the account is still the same: {money_list.some(failed)}"
    return [warning] * bool(failed)
