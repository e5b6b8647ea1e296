"""Assembles the page of a payout, which is the same from its review to its confirmation."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from operator import attrgetter
from typing import NamedTuple

from flask import request
from werkzeug import Response

from super_node.ledger.money.book_replies import BookedPayout, ListedPayment
from super_node.ledger.money.journal import is_zero, sum_of
from super_node.ledger.money.payment_states import OPEN_STATES
from super_node.ledger.money.payments import Payment
from super_node.ledger.money.periods import PeriodState
from super_node.operations.payouts import review as reviews
from super_node.operations.payouts.concern import Concern, by_code, by_summary, summary_of
from super_node.operations.payouts.downloads import PlannedFile, plan_sending
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.period_totals import earned_in, from_earlier_budgets, left_by_rounding
from super_node.operations.payouts.review import PayoutStep
from super_node.pay.plan import in_words
from super_node.runtime.wording import owner_label
from super_node.web.acknowledgements import unacknowledged
from super_node.web.file_form import FileForm, file_form
from super_node.web.forms import refuse, show
from super_node.web.money_pages import STALE, Reviewed, searched
from super_node.web.payment_labels import LAST_RANK, RANKS, PaymentStories
from super_node.web.visit import visit
from super_node.web.wording import listed_owners

_WARNINGS_OF_A_KIND = 10  # so that many of one kind hide no other kind
_FOLDED_WARNINGS = 25  # below one row


class WarningRow(NamedTuple):
    """One concern, or the summary of several. amount: what is at stake; "" if that is not known.

    folded: the largest of the summarized concerns. more: how many concerns of its kind are left out."""

    concern: Concern
    amount: str
    folded: Sequence[Concern] = ()
    more: int = 0


def warning_rows(concerns: Sequence[Concern], payout: PeriodPayout | None) -> list[WarningRow]:
    """Return the concerns that require consent and then the others, each with the largest amount first."""
    payments = payout.result.payments if payout and concerns else ()
    amounts = {payment.owner: payment.carried if payment.held else payment.amount for payment in payments}

    def at_stake(concern: Concern) -> list[str]:
        if concern.is_about_whole_pay:
            return [amounts[owner] for owner in concern.owners if owner in amounts]
        return [concern.amount] if concern.amount else []

    def size(group: Sequence[Concern]) -> float:
        return sum(float(amount) for concern in group for amount in at_stake(concern))

    def row_of(group: Sequence[Concern]) -> WarningRow:
        parts = [amount for concern in group for amount in at_stake(concern)]
        total = sum_of(parts) if parts else ""
        if len(group) == 1:
            return WarningRow(group[0], total)

        summary = summary_of(group)
        details = [concern for concern in group if concern.text != summary.text]
        details.sort(key=lambda concern: size([concern]), reverse=True)
        return WarningRow(summary, total, details[:_FOLDED_WARNINGS], len(details[_FOLDED_WARNINGS:]))

    rows: list[WarningRow] = []
    for of_kind in by_code(concerns).values():
        groups = sorted(by_summary(of_kind), key=size, reverse=True)
        rows += map(row_of, groups[:_WARNINGS_OF_A_KIND])
        without_row = sum(map(len, groups[_WARNINGS_OF_A_KIND:]))
        rows[-1] = rows[-1]._replace(more=rows[-1].more + without_row)
    return sorted(rows, key=lambda row: (not row.concern.needs_consent, -float(row.amount or 0)))


class Sending(NamedTuple):
    """How a payout that is made gets to its owners. next_file: the file to download now, with its `form`."""

    files: list[PlannedFile]
    by_hand: list[ListedPayment]
    unpayable: list[ListedPayment]
    next_file: PlannedFile | None
    form: FileForm | None


def sending_of(
    payout: PeriodPayout, books: BookedPayout, step: PayoutStep, concerns: Sequence[Concern]
) -> Sending:
    """Return what remains to be sent."""
    files, by_hand, unpayable = plan_sending(visit.cluster, books, payout.payments)

    next_file = None
    if step == PayoutStep.EXPORT:
        next_file = next((file for file in files if file.awaits_download), None)

    form = None
    if next_file and request.method != "POST":  # otherwise it would take the values of the approval's form
        form = file_form(payout, books, next_file.format)
        form.confirms(reviews.version_of(books), unacknowledged(payout.name, concerns))
    return Sending(files, by_hand, unpayable, next_file, form)


def _pending_part(payout: PeriodPayout) -> str:
    """Return the sum of the open payments if only some are open; otherwise ""."""
    amounts = [payment.amount for payment in payout.payments if payment.state in OPEN_STATES]
    return sum_of(amounts) if 0 < len(amounts) < len(payout.payments) else ""


def payout_page(form: Reviewed, payout: PeriodPayout | None, **more: object) -> Response:
    """Return the page that the maker and the approver share. payout: None if there are no amounts."""
    if payout is None:
        if form.is_submitted():
            refuse(form, None, STALE)
        return show("money/payout.html", form=form, **more)

    previous = form.review.previous if form.review else None
    earlier = reviews.read_earlier(visit.cluster, payout.period, payout.plan.currency, previous)
    is_running = payout.period.state == PeriodState.RUNNING  # its page has only what is earned
    shown_amount = attrgetter("earned" if is_running else "amount")
    amounts_before = {}
    if earlier:
        amounts_before = earlier.earned if is_running else earlier.amounts
    payments = {payment.owner: payment for payment in payout.payments}

    def urgency(row: Payment) -> tuple[int, Decimal]:
        payment = payments.get(row.owner)
        rank = RANKS.get(payment.state, LAST_RANK) if payment else LAST_RANK
        change = abs(Decimal(shown_amount(row)) - Decimal(amounts_before.get(row.owner, 0)))
        return rank, -change

    paged = searched(sorted(payout.listed.payments, key=urgency), attrgetter("owner"))
    plan = ""
    if payout.period.name and (payout.recorded is None or payout.recorded.sha256):
        plan = in_words(payout.plan, payout.unit or payout.period.kind, is_partial=payout.period.is_partial)
    holders = payout.holders if payout.books else {owner.id: owner.holder for owner in listed_owners()}

    return show(
        "money/payout.html",
        form=form,
        payout=payout,
        plan=plan,
        warnings=warning_rows(form.concerns, payout),
        by_summary=by_summary,
        expected=earned_in(payout.result) if is_running else "",
        from_earlier_budgets=from_earlier_budgets(payout.result),
        left_by_rounding=left_by_rounding(payout.result),
        earlier=earlier,
        pending=_pending_part(payout),
        amounts_before=amounts_before,
        total_before=sum_of(amounts_before.values()),
        shown_amount=shown_amount,
        paid_owners=sum(not is_zero(row.amount) for row in payout.result.payments),
        absent=sorted(amounts_before.keys() - {row.owner for row in payout.result.payments}),
        paged=paged,
        payments=payments,
        redirected=payout.redirected,
        holders=holders,
        difference=reviews.difference,
        name_of=owner_label,
        stories=PaymentStories(visit.cluster),
        **more,
    )
