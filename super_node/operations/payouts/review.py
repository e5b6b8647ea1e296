"""Reads a payout of money before and after it is made. Unlike `pay_period`, nothing here resumes a payout."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

import msgspec

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.journal import as_decimal, decimals_of, exact, is_zero
from super_node.ledger.money.journal_kinds import JournalEntryKind
from super_node.ledger.money.payments import Payment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutStatus
from super_node.ledger_client import LedgerClient
from super_node.operations.books import zone_of_books
from super_node.operations.forecast import Forecast, Scenario
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts import runs
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.lookups import frozen_plan, totals_of
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import PeriodPayout, noted_by, pay_period
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.work import payout_step
from super_node.pay.compute import PayoutResult
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import period_label
from super_node.settings import PayoutSettings


def unused_name(cluster: Asker, wanted: str) -> str:
    """Return a name for a new payout: the wanted one, or else NAME-2, NAME-3 and so on."""
    name = wanted
    number = 1
    while LedgerClient(cluster).reward.find_payout(name):
        number += 1
        name = f"{wanted}-{number}"
    return name


def owed_name(cluster: Asker, result: PayoutResult) -> str:
    """Return a name for a new payout of what is owed. The recipients read it on their bank statements.

    It has the period whose pay it makes up for. Without such a period, or with several, it has its day."""
    period_of = {payout.name: payout.period for payout in LedgerClient(cluster).reward.all_payouts()}
    periods = {row.period for row in result.back_pay}
    histories = PayHistories(cluster)
    for payment in result.payments:
        for credit in histories.of(payment.owner).credits:
            is_pay = credit.entry.kind == JournalEntryKind.EARNED
            is_owed = any(part.charge is None for part in credit.parts)
            if is_pay and is_owed and credit.transaction.currency == result.totals.currency:
                periods.add(period_of.get(credit.transaction.payout, ""))
        if len(periods) > 1:
            break

    period = periods.pop() if len(periods) == 1 else ""
    today = datetime.now(zone_of_books(cluster)).date()
    return unused_name(cluster, f"owed-{period or today}")


def preview_period(
    cluster: Asker,
    settings: PayoutSettings,
    period: ListedPeriod,
    pool: str | None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Return what a new payout of the period would pay, or its interrupted payout once that is finished.

    Raises the errors of pay_period."""
    existing = LedgerClient(cluster).reward.find_payout(period.payout) if period.payout else None
    if existing is None:
        name = unused_name(cluster, period.name)
        preview = pay_period(cluster, settings, name, period.name, pool=pool, dry_run=True, progress=progress)
        return preview._replace(noted=preview.noted + _out_of_order(cluster, preview, progress))

    settlement = Settlement(cluster, period, progress)
    plan = frozen_plan(existing)
    result = settlement.compute(plan)
    return PeriodPayout(
        name=existing.name,
        run=runs.DRY_RUN,
        period=period,
        plan=plan,
        result=result,
        noted=noted_by(settlement),
        unit=period.kind,
    )


def _out_of_order(cluster: Asker, preview: PeriodPayout, progress: Progress) -> list[Concern]:
    """Return a warning if a payout would take what the forecast has in another period."""
    period = preview.period
    result = preview.result
    has_balances = any(not is_zero(row.carried_in) or not is_zero(row.debt) for row in result.payments)
    if period.state != PeriodState.CLOSED or not (has_balances or result.back_pay):
        return []

    forecast = Forecast.for_review(cluster, period, preview.plan, progress)
    text = (
        "if you make this payout now, it takes the back pay and the balances that the list of payouts has in "
    )
    if forecast.is_passed_over(period):
        text += "a later period"
    elif earlier := forecast.unpaid_before(period, Scenario(plans={period.name: preview.plan})):
        text += f"{period_label(earlier[0].name)}, which has no payout yet"
    else:
        return []
    return [warning(ConcernCode.EARLIER_PERIODS, text)]


def is_in_force(payout: PayoutDescription) -> bool:
    """Return whether this is a complete payout of money that is not undone."""
    return payout.totals is not None and payout.undone is None


def require_in_force(payout: PayoutDescription) -> None:
    """Raise ClusterError unless a payout is in force."""
    if not is_in_force(payout):
        problem = "was undone" if payout.totals else "is not complete"
        raise ClusterError(f"payout '{payout.name}' {problem}")


def read_payout(
    cluster: Asker, settings: PayoutSettings, payout: PayoutDescription, progress: Progress = quiet
) -> PeriodPayout:
    """Return a payout that is in force, with its payments."""
    require_in_force(payout)
    if payout.period:
        return pay_period(cluster, settings, payout.name, progress=progress)
    return pay_owed(cluster, settings, payout.name, progress=progress)


class EarlierEarnings(NamedTuple):
    """What each owner has earned in an earlier period, and the amount of each owner in its payout."""

    period: str
    earned: dict[str, str]
    amounts: dict[str, str]

    @classmethod
    def of(cls, period: str, payments: Sequence[Payment]) -> EarlierEarnings:
        """Return the figures of a payout's payments."""
        earned = {payment.owner: payment.earned for payment in payments}
        amounts = {payment.owner: payment.amount for payment in payments}
        return cls(period, earned, amounts)


def read_earlier(
    cluster: Asker, period: ListedPeriod, currency: str, known: EarlierEarnings | None = None
) -> EarlierEarnings | None:
    """Return the earnings of the latest earlier period that was paid in this currency.

    known: earnings that need not be read again."""
    client = LedgerClient(cluster)
    for earlier in client.period.all_periods():
        if not earlier.payout or earlier.until > period.begins_at:
            continue
        payout = client.reward.find_payout(earlier.payout)
        if payout is None:
            continue
        totals = totals_of(payout)
        if totals and totals.currency == currency:
            if known and known.period == earlier.name:
                return known
            return EarlierEarnings.of(earlier.name, _payments_of(cluster, payout))
    return None


def _payments_of(cluster: Asker, payout: PayoutDescription) -> list[Payment]:
    payments: list[Payment] = []
    for number in reversed(range(payout.pages)):  # the payments are on the last pages
        page = LedgerClient(cluster).money.recorded_page(payout, number)
        if not page.payments:
            break
        payments += page.payments
    return payments


def difference(before: str, after: str) -> str:
    """Return after − before."""
    return as_decimal(exact(after) - exact(before), decimals_of(after))


class PayoutStep(StrEnum):
    """What a payout of money waits for. NOTHING is false."""

    NOTHING = ""
    FINISH = "finish"
    FINISH_UNDO = "finish undo"
    APPROVE = "approve"
    EXPORT = "export"
    CONFIRM = "confirm"


def next_step(payout: PayoutDescription, books: BookedPayout | None) -> PayoutStep:
    """Return what a payout of money waits for."""
    if not is_in_force(payout):
        if payout.state == PayoutStatus.INTERRUPTED:
            return PayoutStep.FINISH
        if payout.state == PayoutStatus.HALF_UNDONE:
            return PayoutStep.FINISH_UNDO
        return PayoutStep.NOTHING

    if books is None:
        return PayoutStep.NOTHING if payout.paid_at else PayoutStep.EXPORT
    step = payout_step(books.states, books.lacks_approval)
    return PayoutStep(step) if step else PayoutStep.NOTHING


def version_of(books: BookedPayout | None) -> str:
    """Return a hash that changes with a payout's accounts, its exports and the states of its payments."""
    hashed_fields = None
    if books:
        hashed_fields = (books.fingerprint, books.states, len(books.exports))
    return hashlib.sha256(msgspec.json.encode(hashed_fields)).hexdigest()
