"""Reads a payout of money before and after it is made. Unlike `pay_period`, nothing here resumes a payout."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from itertools import chain, count
from typing import NamedTuple

import msgspec

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts import runs
from super_node.operations.payouts.lookups import find_payout, frozen_plan, list_periods, read_page, totals_of
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import PeriodPayout, noted_by, pay_period
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.work import payout_step
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded
from super_node.settings import PayoutSettings


def unused_name(cluster: Asker, wanted: str) -> str:
    """Return a name for a new payout: the wanted one, or else NAME-2, NAME-3 and so on."""
    names = chain([wanted], (f"{wanted}-{number}" for number in count(2)))
    return next(each for each in names if find_payout(cluster, each) is None)


def owed_name(cluster: Asker) -> str:
    """Return a name for a new payout of what is owed."""
    return unused_name(cluster, "-".join(["owed", *(each.name for each in list_periods(cluster)[:1])]))


def preview_period(
    cluster: Asker,
    settings: PayoutSettings,
    period: ListedPeriod,
    pool: str | None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Return what a new payout of the period would pay, or its interrupted payout once that is finished.

    Raises the errors of pay_period."""
    if period.payout and (known := find_payout(cluster, period.payout)):
        settlement, plan = Settlement(cluster, period, progress), frozen_plan(known)
        result = settlement.compute(plan)
        return PeriodPayout(known.name, runs.DRY_RUN, period, plan, result, noted_by(settlement), period.kind)
    name = unused_name(cluster, period.name)
    return pay_period(cluster, settings, name, period.name, pool=pool, dry_run=True, progress=progress)


def is_in_force(payout: PayoutDescription) -> bool:
    """Return whether this is a complete payout of money that is not undone."""
    return payout.totals is not None and payout.undone is None


def read_payout(
    cluster: Asker, settings: PayoutSettings, known: PayoutDescription, progress: Progress = quiet
) -> PeriodPayout:
    """Return a payout that is in force, with its payments."""
    if not is_in_force(known):
        undone = worded("was undone", page="was cancelled")
        raise ClusterError(f"payout '{known.name}' {undone if known.totals else 'is not complete'}")
    return (pay_period if known.period else pay_owed)(cluster, settings, known.name, progress=progress)


class Earlier(NamedTuple):
    """What each owner has earned in an earlier period."""

    period: str
    earned: dict[str, str]


def read_earlier(cluster: Asker, period: ListedPeriod, currency: str) -> Earlier | None:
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


def next_step(payout: PayoutDescription, books: BookedPayout | None) -> str:
    """Return what a payout of money waits for: finish, finish undo, approve, export or confirm; else ""."""
    if not is_in_force(payout):
        return {"broken off": "finish", "half undone": "finish undo"}.get(payout.state, "")
    if books is None:
        return "" if payout.paid_at else "export"
    return payout_step(books.states, books.lacks_approval) or ""


def version_of(books: BookedPayout | None) -> str:
    """Return a hash that changes with a payout's accounts, its exports and the states of its payments."""
    seen = books and (books.fingerprint, books.states, len(books.exports))
    return hashlib.sha256(msgspec.json.encode(seen)).hexdigest()
