"""A payout from its review to its end. exports.py has its files, and books.py its single payments."""

from __future__ import annotations

from collections import Counter
from operator import attrgetter

from flask import abort, redirect, request, url_for
from werkzeug import Response
from wtforms import HiddenField

from super_node.ledger.money.journal import DUE, EXPORTED, PAID, RETURNED, exact
from super_node.operations.payouts import downloads, exports, runs
from super_node.operations.payouts import review as reviews
from super_node.operations.payouts.back_pay import waiting_back_pay
from super_node.operations.payouts.overview import read_overview
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.operations.requests import open_disputes
from super_node.pay.books import read_payments, read_payout_state
from super_node.pay.compute import PlanError
from super_node.pay.plan import in_words
from super_node.pay.reading import Payout, Period, find_payout, list_periods, totals_of
from super_node.runtime.asking import ClusterError
from super_node.runtime.wording import owner_label
from super_node.settings import ConfigError
from super_node.web.forms import Paged, done, sentence, show
from super_node.web.money_pages import (
    READ,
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
_MADE = "The payout is made. No money has been sent yet."
_EXISTS = "Nothing was added, because this payout already exists. Check that it pays what you intended."
_RECORD = ("PERIOD RECORD", "PERIOD COMMIT")

pages = Routes("payouts")


class MakeForm(Reviewed):
    """seen: the payout's name. amounts: the fingerprint of the reviewed result."""

    amounts = HiddenField()

    def offer(self, preview: PeriodPayout) -> None:
        """Make the form apply to this preview."""
        self.seen.data, self.amounts.data = preview.name, runs.fingerprint(preview.result)


@pages.get("/payouts", Needs(*READ), slow=True, menu="Payouts")
def index() -> Response:
    overview = read_overview(visit.cluster, visit.progress)
    rows: list[Period | Payout] = [*overview.payouts, *overview.unpaid_periods]
    paged = Paged(sorted(rows, key=lambda each: _FINISHED.get(each.state, 0)), _LISTED)
    payouts = []
    for each in (each for each in paged.rows if isinstance(each, Payout)):
        books = read_payout_state(visit.cluster, each.name) if reviews.is_in_force(each) else None
        payouts.append((each, totals_of(each), books, reviews.next_step(each, books)))
    return show(
        "money/index.html",
        paged=paged,
        periods=[each for each in paged.rows if isinstance(each, Period)],
        payouts=payouts,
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
    name = period.payout or reviews.unused_name(cluster, period.name)
    disputes = open_disputes(cluster, period.begins_at, period.until)
    is_risky = bool(disputes or runs.uploaded_files(cluster, runs.undone_payouts(cluster, period.name)))
    if form.confirms(name, is_risky=is_risky):
        with money_refusals(form):
            reviewed = form.amounts.data or ""
            pay_period(
                cluster, settings, name, period.name, pool=pool, reviewed=reviewed, progress=visit.progress
            )
            return done(_MADE, payout_url(name))
    if form.errors:  # the payout may have begun
        period = next(each for each in list_periods(cluster) if each.name == period_name)
    shown = _preview(form, period, pool) if period.state in ("running", "closed") else {}
    return show(
        "money/review.html",
        form=form,
        period=period,
        pool=pool,
        disputes=disputes,
        is_risky=is_risky,
        **shown,
    )


def _preview(form: MakeForm, period: Period, pool: str | None) -> dict[str, object]:
    try:
        preview = reviews.preview_period(visit.cluster, visit.settings.payouts, period, pool, visit.progress)
    except PlanError as error:
        return {"problem": sentence(error)}
    except ConfigError as error:
        return {"pool_problem": sentence(error.problem)} if error.key == "--pool" else {"lacks_plan": True}
    form.offer(preview)
    earlier = reviews.read_earlier(visit.cluster, period, preview.plan.currency)
    rows, before = preview.result.payments, earlier.earned if earlier else {}
    return {
        "preview": preview,
        "warnings": [*reviews.failed_accounts(visit.cluster, preview), *preview.warnings],
        "plan": in_words(preview.plan, preview.unit),
        "earlier": earlier,
        "absent": sorted(before.keys() - {each.owner for each in rows}),
        "paged": searched(
            sorted(rows, key=lambda it: -abs(exact(it.earned) - exact(before.get(it.owner, "0")))),
            attrgetter("owner"),
        ),
        "difference": reviews.difference,
        "name_of": owner_label,
    }


def _existing(known: Payout) -> Response:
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

    is_risky = bool(runs.uploaded_files(cluster, runs.undone_payouts(cluster, "")))
    if form.confirms(name, is_risky=is_risky):
        with money_refusals(form):
            pay(dry_run=False)
            return done(_MADE, payout_url(name))
    try:
        preview = pay(dry_run=True)
    except ConfigError as error:
        raise ClusterError(str(error)) from error
    form.offer(preview)
    return show(
        "money/owed.html",
        form=form,
        preview=preview,
        known=known,
        is_risky=is_risky,
        warnings=[*reviews.failed_accounts(cluster, preview), *preview.warnings],
        paged=searched(preview.result.payments, attrgetter("owner")),
    )


# --- A payout that is made


@pages.get("/payouts/payout", Needs(*READ), slow=True)
def payout() -> Response:
    known, form = named_payout(), Reviewed()
    if reviews.is_in_force(known):
        found, books = booked(known)
        form.seen.data = books.fingerprint
        return _show(known, found, form)
    has_books = known.totals and read_payout_state(visit.cluster, known.name)
    return show(
        "money/stopped.html",
        known=known,
        warnings=runs.uploaded_files(visit.cluster, [known]),
        paged=searched(
            read_payments(visit.cluster, "PAYOUT", known.name) if has_books else [], attrgetter("owner")
        ),
        name_of=owner_label,
    )


def _show(known: Payout, found: PeriodPayout, form: Reviewed) -> Response:
    order, step = {RETURNED: 0, DUE: 1, EXPORTED: 2}, reviews.next_step(known, found.books)
    period = found.period
    return show(
        "money/payout.html",
        form=form,
        known=known,
        payout=found,
        books=found.books,
        step=step,
        warnings=[*reviews.changes_since(visit.cluster, known, found), *found.warnings] if step else [],
        plan=in_words(found.plan, period.kind) if known.period and known.sha256 else "",
        disputes=open_disputes(visit.cluster, period.begins_at, period.until) if step else [],
        files=downloads.planned_files(found),
        paged=searched(sorted(found.payments, key=lambda it: order.get(it.state, 3)), attrgetter("owner")),
        name_of=owner_label,
    )


@pages.post("/payouts/payout", Needs(*READ, "MONEY APPROVE"), slow=True)
def approve() -> Response:
    known, form = named_payout(), Reviewed()
    found, books = booked(known)
    if form.confirms(books.fingerprint):
        with money_refusals(form):
            exports.approve(visit.cluster, found, visit.progress)
            return done("You have approved the payout.", payout_url(known.name))
    return _show(known, found, form)


@pages.form("/payouts/paid", Needs(*READ, "REWARD PAID"), slow=True)
def mark_paid() -> Response:
    known, form = named_payout(), Reviewed()
    found, books = booked(known)
    states = (EXPORTED, DUE) if books.marks_due else (EXPORTED,)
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
    warnings = runs.uploaded_files(visit.cluster, [known])
    is_paid = known.undone is None and bool(known.paid_at or (books and books.states[PAID]))
    if not is_paid and form.confirms(reviews.version_of(books), is_risky=bool(warnings)):
        with money_refusals(form):
            runs.undo(visit.cluster, known.name, progress=visit.progress)
            return done(f"Payout {known.name} is undone.", url_for("payouts.index"))
    return show("money/undo.html", form=form, known=known, warnings=warnings, is_paid=is_paid)
