"""A payout from its review to its end. exports.py has its files, and books.py its single payments."""

from __future__ import annotations

from functools import partial
from operator import attrgetter

from flask import abort, redirect, request, url_for
from werkzeug import Response
from wtforms import HiddenField

from super_node.ledger.money.journal import exact, sum_of
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutStatus
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts import approvals, changes, downloads, runs
from super_node.operations.payouts import review as reviews
from super_node.operations.payouts.back_pay import waiting_back_pay
from super_node.operations.payouts.concerns import of_undoing
from super_node.operations.payouts.expected_payout import as_expected
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payout_overview import open_steps, read_overview
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.operations.people import read_proposals
from super_node.pay.compute import PlanError
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import ClusterError
from super_node.runtime.titles import payout_phrase
from super_node.runtime.wording import owner_label
from super_node.web import work
from super_node.web.acknowledgements import acknowledge
from super_node.web.forms import Paged, done, refusals, sentence, show
from super_node.web.money_pages import (
    READ,
    PaidForm,
    Reviewed,
    booked,
    books_of,
    money_refusals,
    named_payout,
    payout_url,
    searched,
)
from super_node.web.payment_labels import PaymentStories
from super_node.web.payout_page import payout_page, sending_of, warning_rows
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_LISTED = 24  # periods and payouts on a page
# These states are listed last.
_FINISHED: dict[PayoutStatus | PeriodState, int] = {
    PayoutStatus.PAID: 1,
    PayoutStatus.UNDONE: 1,
    PayoutStatus.COMPLETE: 1,
    PeriodState.EXPIRED: 2,
}
_MADE = "The payout is made. No money has been sent yet."
_EXISTS = "Nothing was added, because this payout already exists. Check that it pays what you intended."
_RECORD = ("PERIOD RECORD", "PERIOD COMMIT")

pages = Routes("payouts")


class MakeForm(Reviewed):
    """seen: the payout's name. amounts: the fingerprint of the reviewed result."""

    amounts = HiddenField()

    def accepts(self, preview: PeriodPayout) -> bool:
        """Return whether the form was sent for this preview. If not, it is ready to be shown with it."""
        fingerprint = runs.fingerprint(preview.result)
        if self.amounts.data != fingerprint:
            self.seen.data = None
        self.amounts.data = fingerprint
        self.review = changes.review(visit.cluster, preview, visit.progress)
        return self.confirms(preview.name, self.review.concerns)


class ApprovalForm(Reviewed):
    """To approve is to consent, so this form has no box to tick."""

    needs_consent = False


@pages.get("/payouts", Needs(*READ), slow=True)
def index() -> Response:
    overview = read_overview(visit.cluster, visit.progress, with_left_due=False)
    rows: list[ListedPeriod | PayoutDescription] = [*overview.payouts, *overview.unpaid_periods]
    steps = open_steps(visit.cluster, overview.payouts)

    def rank(row: ListedPeriod | PayoutDescription) -> int:
        if isinstance(row, PayoutDescription) and row.state == PayoutStatus.TO_PAY and row.totals:
            return 0 if steps.get(row.name) else _FINISHED[PayoutStatus.PAID]  # it may have nothing to send
        return _FINISHED.get(row.state, 0)

    paged = Paged(sorted(rows, key=rank), _LISTED)

    periods = []
    payouts = []
    for row in paged.rows:
        if isinstance(row, ListedPeriod):
            periods.append(row)
        else:
            books = LedgerClient(visit.cluster).money.payout(row.name) if reviews.is_in_force(row) else None
            payouts.append((row, totals_of(row), books, reviews.next_step(row, books)))

    owed_by_currency: dict[str, list[str]] = {}
    for balance in overview.owed:
        if exact(balance.owed) > 0:
            owed_by_currency.setdefault(balance.currency, []).append(balance.owed)

    return show(
        "money/index.html",
        paged=paged,
        periods=periods,
        payouts=payouts,
        proposals=read_proposals(visit.cluster),
        back_pay=waiting_back_pay(visit.cluster, visit.progress),
        owed=owed_by_currency,
        sum_of=sum_of,
        stories=PaymentStories(visit.cluster),
        totals=work.period_totals(work.current_facts()),
    )


# --- Review and make


@pages.get("/payouts/periods/<period>", Needs(*READ), slow=True)
def review(period: str) -> Response:
    return _review(period)


@pages.post("/payouts/periods/<period>", Needs(*READ, "PERIOD START", "REWARD PAYOUT", *_RECORD), slow=True)
def make(period: str) -> Response:
    return _review(period)


def _review(period_name: str) -> Response:
    cluster = visit.cluster
    settings = visit.settings.payouts
    form = MakeForm()

    periods = LedgerClient(cluster).period.all_periods()
    period = next((period for period in periods if period.name == period_name), None)
    if period is None:
        abort(404, "no period with this name has begun")
    description = LedgerClient(cluster).reward.find_payout(period.payout) if period.payout else None
    if description and description.state != PayoutStatus.INTERRUPTED:
        return _existing(description)

    pool = request.args.get("pool", "").strip() or None
    page = partial(payout_page, form, period=period, known=description, pool=pool)
    if period.state not in (PeriodState.RUNNING, PeriodState.CLOSED):
        return page(None)
    try:
        preview = reviews.preview_period(cluster, settings, period, pool, visit.progress)
    except PlanError as error:
        return page(None, problem=sentence(error))
    except ConfigError as error:
        if error.key == "--pool":
            return page(None, pool_problem=sentence(error.problem))
        return page(None, lacks_plan=True)
    if preview.unnamed_pool and period.state == PeriodState.CLOSED:
        return page(None, unnamed_pool=preview.unnamed_pool)

    if period.state == PeriodState.RUNNING:
        preview = as_expected(cluster, preview, visit.progress)

    if form.accepts(preview):
        with money_refusals(form):
            reviewed = form.amounts.data
            pay_period(
                cluster,
                settings,
                preview.name,
                period.name,
                pool=pool,
                reviewed=reviewed,
                progress=visit.progress,
            )
            return _acknowledged(form, preview.name, _MADE)
    return page(preview)


def _acknowledged(form: Reviewed, name: str, message: str) -> Response:
    response = done(message, payout_url(name))
    acknowledge(response, name, form.concerns)
    return response


def _existing(description: PayoutDescription) -> Response:
    url = payout_url(description.name)
    return done(_EXISTS, url) if request.method == "POST" else redirect(url)


@pages.form("/payouts/owed", Needs(*READ, "MONEY OWED", *_RECORD), slow=True)
def owed() -> Response:
    """Parameters: `currency`, `owner`, `back_pay`, and the `name` of an interrupted payout."""
    cluster = visit.cluster
    form = MakeForm()
    chosen_name = form.seen.data or request.args.get("name")
    name = chosen_name or reviews.unused_name(cluster, "owed")
    description = LedgerClient(cluster).reward.find_payout(name)
    if description and description.state != PayoutStatus.INTERRUPTED:
        return _existing(description)

    def pay(*, dry_run: bool) -> PeriodPayout:
        return pay_owed(
            cluster,
            visit.settings.payouts,
            name,
            owners=request.args.getlist("owner"),
            currency=request.args.get("currency"),
            back_pay="back_pay" in request.args,
            dry_run=dry_run,
            reviewed=form.amounts.data or "",
            progress=visit.progress,
        )

    try:
        preview = pay(dry_run=True)
    except ConfigError as error:
        raise ClusterError(str(error)) from error
    if not chosen_name:
        name = reviews.owed_name(cluster, preview.result)
        preview = preview._replace(name=name)

    if form.accepts(preview):
        with money_refusals(form):
            pay(dry_run=False)
            return _acknowledged(form, name, _MADE)
    return payout_page(form, preview, period=preview.period, known=description)


# --- A payout that is made


@pages.get("/payouts/payout", Needs(*READ), slow=True)
def payout() -> Response:
    description = named_payout()
    if reviews.is_in_force(description):
        return _made(description)

    money = LedgerClient(visit.cluster).money
    books = money.payout(description.name) if description.totals else None
    warnings = [concern.text for concern in of_undoing(visit.cluster, [description])]
    payments = money.all_payments(payout=description.name) if books else []
    return show(
        "money/stopped.html",
        known=description,
        warnings=warnings,
        has_files=bool(books and books.exports),
        paged=searched(payments, attrgetter("owner")),
        name_of=owner_label,
        stories=PaymentStories(visit.cluster),
    )


@pages.post("/payouts/payout", Needs(*READ, "MONEY APPROVE"), slow=True)
def approve() -> Response:
    return _made(named_payout())


def _made(description: PayoutDescription) -> Response:
    form = ApprovalForm()
    payout, books = booked(description)
    step = reviews.next_step(description, books)
    token = downloads.token_to_approve(visit.cluster, visit.settings.payouts, payout)
    if step or not payout.payments:
        form.review = changes.review(visit.cluster, payout, visit.progress)
    shown = form.review.concerns if form.review else ()
    if form.confirms(approvals.version_of(payout, token), shown):
        with money_refusals(form):
            if token and "only_token" in request.form:
                approvals.approve_token(visit.cluster, books, token)
                return done("You have approved the token.", payout_url(description.name))
            waiting = approvals.approve(visit.cluster, payout, visit.progress, token)
            message = f"You have approved the payout. {sentence(waiting) if waiting else ''}"
            return _acknowledged(form, description.name, message.strip())
    return payout_page(
        form,
        payout,
        period=payout.period,
        known=description,
        books=books,
        step=step,
        sending=sending_of(payout, books, step, shown),
        token=token,
    )


@pages.form("/payouts/paid", Needs(*READ, "REWARD PAID"), slow=True)
def mark_paid() -> Response:
    description = named_payout()
    form = PaidForm()
    books = books_of(description)
    states = books.states_to_mark
    payments = LedgerClient(visit.cluster).money.all_payments(payout=description.name)
    covered = [payment.amount for payment in payments if payment.state in states]
    lacks_approval = books.lacks_approval and not books.exports
    if covered and not lacks_approval and form.confirms(reviews.version_of(books)):
        with refusals(form, form.paid_on if form.paid_on.data else None):
            runs.settle_payments(visit.cluster, description.name, visit.progress, form.paid_on.data)
            return done("The payments are marked as paid.", payout_url(description.name))
    return show(
        "money/paid.html",
        form=form,
        known=description,
        books=books,
        lacks_approval=lacks_approval,
        count=len(covered),
        total=sum_of(covered),
    )


@pages.form("/payouts/undo", Needs(*READ, "REWARD UNDO"), slow=True)
def undo() -> Response:
    description = named_payout()
    form = Reviewed()
    if description.state == PayoutStatus.UNDONE:
        return redirect(payout_url(description.name), 303)
    books = LedgerClient(visit.cluster).money.payout(description.name)
    is_paid = description.undone is None and bool(
        description.paid_at or (books and books.states[PaymentState.PAID])
    )
    if not is_paid and form.confirms(reviews.version_of(books), of_undoing(visit.cluster, [description])):
        with money_refusals(form):
            runs.undo(visit.cluster, description.name, progress=visit.progress)
            return done(sentence(f"{payout_phrase(description.name)} is undone"), url_for("payouts.index"))
    return show(
        "money/undo.html",
        form=form,
        warnings=warning_rows(form.concerns, None),
        known=description,
        is_paid=is_paid,
    )
