"""A payout from its review to its end. exports.py has its files, and books.py its single payments."""

from __future__ import annotations

from collections import Counter
from functools import partial
from operator import attrgetter

from flask import abort, redirect, request, url_for
from werkzeug import Response
from wtforms import HiddenField

from super_node.ledger.money.journal import exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import Payment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts import approvals, downloads, runs
from super_node.operations.payouts import review as reviews
from super_node.operations.payouts.back_pay import waiting_back_pay
from super_node.operations.payouts.concerns import concerns, of_undoing
from super_node.operations.payouts.lookups import find_payout, list_periods, read_owners, totals_of
from super_node.operations.payouts.old_books import read_payments, read_payout_state
from super_node.operations.payouts.overview import read_overview
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.operations.people import read_proposals
from super_node.pay.compute import PlanError
from super_node.pay.plan import in_words
from super_node.runtime.asking import ClusterError
from super_node.runtime.wording import owner_label
from super_node.settings import ConfigError
from super_node.web.forms import Paged, done, refuse, sentence, show
from super_node.web.money_pages import (
    READ,
    STALE,
    Reviewed,
    booked,
    money_refusals,
    named_payout,
    payout_url,
    searched,
)
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_LISTED = 24  # periods and payouts on a page
_FINISHED = {"paid": 1, "undone": 1, "complete": 1, "expired": 2}  # these states are listed last
_URGENT: dict[str, int] = {
    PaymentState.RETURNED: 0,
    PaymentState.DUE: 1,
    PaymentState.EXPORTED: 2,
}  # payments in these states are listed first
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
        return self.confirms(preview.name, concerns(visit.cluster, preview, visit.progress))


class ApprovalForm(Reviewed):
    """To approve is to consent, so this form has no box to tick."""

    needs_consent = False


@pages.get("/payouts", Needs(*READ), slow=True, menu="Payouts")
def index() -> Response:
    overview = read_overview(visit.cluster, visit.progress)
    rows: list[ListedPeriod | PayoutDescription] = [*overview.payouts, *overview.unpaid_periods]
    paged = Paged(sorted(rows, key=lambda each: _FINISHED.get(each.state, 0)), _LISTED)
    payouts = []
    for each in (each for each in paged.rows if isinstance(each, PayoutDescription)):
        books = read_payout_state(visit.cluster, each.name) if reviews.is_in_force(each) else None
        payouts.append((each, totals_of(each), books, reviews.next_step(each, books)))
    return show(
        "money/index.html",
        paged=paged,
        periods=[each for each in paged.rows if isinstance(each, ListedPeriod)],
        payouts=payouts,
        proposals=read_proposals(visit.cluster),
        back_pay=waiting_back_pay(visit.cluster, visit.progress),
        owed=Counter(each.currency for each in overview.owed if exact(each.owed) > 0),
    )


# --- Review and make


@pages.get("/payouts/periods/<period>", Needs(*READ), slow=True)
def review(period: str) -> Response:
    return _review(period)


@pages.post("/payouts/periods/<period>", Needs(*READ, "PERIOD START", "REWARD PAYOUT", *_RECORD), slow=True)
def make(period: str) -> Response:
    return _review(period)


def _review(period_name: str) -> Response:
    cluster, settings, form = visit.cluster, visit.settings.payouts, MakeForm()
    period = next((each for each in list_periods(cluster) if each.name == period_name), None)
    if period is None:
        abort(404, "no period with this name has begun")
    known = find_payout(cluster, period.payout) if period.payout else None
    if known and known.state != "broken off":
        return _existing(known)
    pool = request.args.get("pool", "").strip() or None
    page = partial(_page, form, period=period, known=known, pool=pool)
    if period.state not in ("running", "closed"):
        return page(None)
    try:
        preview = reviews.preview_period(cluster, settings, period, pool, visit.progress)
    except PlanError as error:
        return page(None, problem=sentence(error))
    except ConfigError as error:
        if error.key == "--pool":
            return page(None, pool_problem=sentence(error.problem))
        return page(None, lacks_plan=True)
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
            return done(_MADE, payout_url(preview.name))
    return page(preview)


def _page(form: Reviewed, found: PeriodPayout | None, **more: object) -> Response:
    """Return the page that the maker and the approver share. found: None if there are no amounts."""
    if found is None:
        if form.is_submitted():
            refuse(form, None, STALE)
        return show("money/payout.html", form=form, **more)
    earlier = reviews.read_earlier(visit.cluster, found.period, found.plan.currency)
    before = earlier.earned if earlier else {}
    payments = {each.owner: each for each in found.payments}

    def urgency(row: Payment) -> tuple[int, int]:
        state = payments[row.owner].state if row.owner in payments else ""
        change = abs(exact(row.earned) - exact(before.get(row.owner, "0")))
        return _URGENT.get(state, len(_URGENT)), -change

    has_plan = found.period.name and (found.recorded is None or found.recorded.sha256)
    return show(
        "money/payout.html",
        form=form,
        payout=found,
        plan=in_words(found.plan, found.unit or found.period.kind) if has_plan else "",
        earlier=earlier,
        absent=sorted(before.keys() - {each.owner for each in found.result.payments}),
        paged=searched(sorted(found.listed.payments, key=urgency), attrgetter("owner")),
        payments=payments,
        holders=found.holders if found.books else {it.id: it.holder for it in read_owners(visit.cluster)},
        difference=reviews.difference,
        name_of=owner_label,
        **more,
    )


def _existing(known: PayoutDescription) -> Response:
    url = payout_url(known.name)
    return done(_EXISTS, url) if request.method == "POST" else redirect(url)


@pages.form("/payouts/owed", Needs(*READ, "MONEY OWED", *_RECORD), slow=True)
def owed() -> Response:
    """Parameters: `currency`, `owner`, `back_pay`, and the `name` of an interrupted payout."""
    cluster, form = visit.cluster, MakeForm()
    name = form.seen.data or request.args.get("name") or reviews.owed_name(cluster)
    known = find_payout(cluster, name)
    if known and known.state != "broken off":
        return _existing(known)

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
    if form.accepts(preview):
        with money_refusals(form):
            pay(dry_run=False)
            return done(_MADE, payout_url(name))
    return _page(form, preview, period=preview.period, known=known)


# --- A payout that is made


@pages.get("/payouts/payout", Needs(*READ), slow=True)
def payout() -> Response:
    known = named_payout()
    if reviews.is_in_force(known):
        return _made(known)
    has_books = known.totals and read_payout_state(visit.cluster, known.name)
    return show(
        "money/stopped.html",
        known=known,
        warnings=[each.text for each in of_undoing(visit.cluster, [known])],
        paged=searched(
            read_payments(visit.cluster, "PAYOUT", known.name) if has_books else [], attrgetter("owner")
        ),
        name_of=owner_label,
    )


@pages.post("/payouts/payout", Needs(*READ, "MONEY APPROVE"), slow=True)
def approve() -> Response:
    return _made(named_payout())


def _made(known: PayoutDescription) -> Response:
    form = ApprovalForm()
    found, books = booked(known)
    step = reviews.next_step(known, books)
    token = downloads.token_to_approve(visit.cluster, visit.settings.payouts, found)
    shown = concerns(visit.cluster, found, visit.progress) if step or not found.payments else ()
    if form.confirms(approvals.version_of(found, token), shown):
        with money_refusals(form):
            if token and "only_token" in request.form:
                approvals.approve_token(visit.cluster, books, token)
                return done("You have approved the token.", payout_url(known.name))
            waiting = approvals.approve(visit.cluster, found, visit.progress, token)
            message = f"You have approved the payout. {sentence(waiting) if waiting else ''}"
            return done(message.strip(), payout_url(known.name))
    files = downloads.planned_files(found)
    return _page(
        form, found, period=found.period, known=known, books=books, step=step, files=files, token=token
    )


@pages.form("/payouts/paid", Needs(*READ, "REWARD PAID"), slow=True)
def mark_paid() -> Response:
    known, form = named_payout(), Reviewed()
    found, books = booked(known)
    states = (PaymentState.EXPORTED, PaymentState.DUE) if books.marks_due else (PaymentState.EXPORTED,)
    covered = [each.amount for each in found.payments if each.state in states]
    lacks_approval = books.lacks_approval and not books.exports
    if covered and not lacks_approval and form.confirms(reviews.version_of(books)):
        with money_refusals(form):
            runs.settle_payments(visit.cluster, known.name, visit.progress)
            return done("The payments are marked as paid.", payout_url(known.name))
    return show(
        "money/paid.html",
        form=form,
        known=known,
        books=books,
        lacks_approval=lacks_approval,
        count=len(covered),
        total=reviews.total(covered),
    )


@pages.form("/payouts/undo", Needs(*READ, "REWARD UNDO"), slow=True)
def undo() -> Response:
    known, form = named_payout(), Reviewed()
    if known.state == "undone":
        return redirect(payout_url(known.name), 303)
    books = read_payout_state(visit.cluster, known.name)
    is_paid = known.undone is None and bool(known.paid_at or (books and books.states[PaymentState.PAID]))
    if not is_paid and form.confirms(reviews.version_of(books), of_undoing(visit.cluster, [known])):
        with money_refusals(form):
            runs.undo(visit.cluster, known.name, progress=visit.progress)
            return done(f"Payout {known.name} is cancelled.", url_for("payouts.index"))
    return show("money/undo.html", form=form, known=known, is_paid=is_paid)
