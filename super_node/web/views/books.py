"""The books: balances, bonuses and deductions, single payments, and the bank's reply."""

from __future__ import annotations

from collections import Counter
from functools import partial
from operator import attrgetter

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import FileField, HiddenField, RadioField, SelectChoice, SelectField, StringField
from wtforms.validators import DataRequired, InputRequired, Regexp

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState
from super_node.operations import books
from super_node.operations.payouts import downloads
from super_node.operations.payouts.lookups import read_owners
from super_node.operations.payouts.old_books import (
    find_payments,
    read_currencies,
    read_entries,
    read_payout_state,
)
from super_node.operations.reconcile import reconcile
from super_node.pay.bank_archives import MOST_BYTES_IN_NODE
from super_node.pay.bank_replies import BankReplyError
from super_node.pay.money import display
from super_node.runtime.formatting import counted
from super_node.runtime.wording import owner_label
from super_node.web.forms import (
    CarriedFile,
    Form,
    Paged,
    done,
    download,
    one_line,
    refusals,
    refuse,
    show,
    uploaded,
)
from super_node.web.money_pages import (
    READ,
    Reviewed,
    money_refusals,
    payout_url,
    searched,
)
from super_node.web.pages import number
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

MOST_SHOWN = 500  # suggested owners, and rows of each table in the preview of a bank's reply
_ALL_PENDING = "all pending"

pages = Routes("books")


@pages.get("/payouts/balances", Needs(*READ, "MONEY JOURNAL"), slow=True)
def balances() -> Response:
    year = number(request.args, "year", 0, 1970, 9000) if request.args.get("year") else None
    totals = books.read_totals(visit.cluster, None, year, visit.progress)
    if "xlsx" in request.args:
        return download(*downloads.balances_file(totals, year))
    return show(
        "money/balances.html",
        year=year,
        columns=books.amount_columns(year),
        paged=searched(totals, attrgetter("owner")),
        name_of=owner_label,
    )


@pages.get("/payouts/entries", Needs(*READ, "MONEY ENTRIES"), slow=True)
def entries() -> Response:
    owner = request.args.get("owner") or abort(404, "choose an owner in the list of balances")
    found = [(it, entry) for it, entry in read_entries(visit.cluster, owner) if entry.debit != entry.credit]
    return show("money/entries.html", owner=owner, name=owner_label(owner), paged=Paged(found[::-1]))


class AdjustForm(Form):
    """A bonus or a deduction."""

    owner = StringField("Owner", [DataRequired("Enter the owner's name.")])
    amount = StringField(
        "Amount",
        [DataRequired("Enter an amount."), Regexp(".*[1-9]", message="Enter a number other than zero.")],
        description="Such as 25 for a bonus, or -12.50 for a deduction.",
    )
    currency = SelectField("Currency")
    reason = StringField(
        "Reason", description="The owner's statement shows it.", **one_line(MAX_REASON_BYTES, required=True)
    )


@pages.form("/payouts/adjust", Needs(*READ, "MONEY ADJUST"), slow=True)
def adjust() -> Response:
    """Parameters: `owner`, `currency`, and the `period` and `pool` of the review to return to."""
    cluster, settings, period = visit.cluster, visit.settings.payouts, request.args.get("period")
    back = (
        url_for("payouts.review", period=period, pool=request.args.get("pool"))
        if period
        else url_for("books.balances")
    )
    owners = read_owners(cluster)
    alike = Counter(text for each in owners for text in {each.name.casefold(), each.id.casefold()})
    names = {it.id: it.name if it.name and alike[it.name.casefold()] == 1 else it.id for it in owners}
    form = AdjustForm(owner=names.get(request.args.get("owner", "")), currency=request.args.get("currency"))
    form.currency.choices = []
    with refusals(form, form.currency):
        usual = books.choose_currency(cluster, settings, None)[0]
        form.currency.choices = [SelectChoice(each, each) for each in {usual: 0} | read_currencies(cluster)]
    if form.validate_on_submit():
        typed = form.data
        with refusals(form, form.owner):
            owner = books.owner_id(owners, typed["owner"].strip())
            with money_refusals(form, {"AMOUNT": form.amount}):
                posted = books.adjust(
                    cluster, settings, owner, typed["amount"], typed["currency"], typed["reason"], visit.key
                )
                what = "a deduction" if posted.amount.startswith("-") else "a bonus"
                amount = display(posted.amount.lstrip("-"), posted.currency)
                return done(f"{owner_label(owner)} gets {what} of {amount} with the next payout.", back)
    return show("money/adjust.html", form=form, back=back, names=sorted(names.values())[:MOST_SHOWN])


class PaymentForm(Reviewed):
    """What became of one payment."""

    outcome = RadioField("What has happened?", [InputRequired("Choose what has happened.")])
    reason = StringField(
        "Reason",
        description="Required for a return or a correction. The owner's statement shows it.",
        **one_line(MAX_REASON_BYTES),
    )


@pages.form("/payouts/payment", Needs(*READ, "MONEY CONFIRM", "MONEY RETURN"), slow=True)
def payment() -> Response:
    found = next(iter(find_payments(visit.cluster, [request.args.get("id", "")])), None)
    if found is None:
        abort(404, "there is no such payment")
    form = PaymentForm()
    form.outcome.choices = [SelectChoice(*each) for each in _outcomes(found).items()]
    if form.confirms(f"{found.state} {found.at} {found.account} {found.overpaid}"):
        if not form.reason.data and not (
            form.outcome.data == PaymentState.PAID and found.state in OPEN_STATES
        ):
            refuse(form, form.reason, "Enter a reason.")
        else:
            with refusals(form):
                return done(
                    _change(found, form.outcome.data, form.reason.data or ""), payout_url(found.payout)
                )
    return show("money/payment.html", form=form, payment=found, name=owner_label(found.owner))


def _outcomes(found: ListedPayment) -> dict[str, str]:
    state = read_payout_state(visit.cluster, found.payout) if found.state == PaymentState.DUE else None
    choices: dict[str, str] = {}
    if found.state != PaymentState.PAID and not (state and state.lacks_approval):
        choices[PaymentState.PAID] = "Paid: the owner has the money"
    if books.can_reopen(found):
        choices[BookAccount.PENDING] = "Pending: it was marked as paid by mistake"
        if found.action == JournalAction.SETTLE:
            choices[_ALL_PENDING] = "All pending: the whole payout was marked as paid by mistake"
    if found.overpaid:
        choices[PaymentState.RETURNED] = "Returned: one overpayment came back, and the payment stays paid"
    elif found.state not in (PaymentState.RETURNED, PaymentState.CANCELLED):
        choices[PaymentState.RETURNED] = "Returned: the money came back, or will not be sent"
    return choices


def _change(found: ListedPayment, outcome: str, reason: str) -> str:
    """Record the outcome, and return the message for the user."""
    if outcome in (BookAccount.PENDING, _ALL_PENDING):
        reopened = books.reopen(
            visit.cluster, found.id, reason, whole_payout=outcome == _ALL_PENDING, progress=visit.progress
        )
        return f"Put {counted(len(reopened), 'payment')} back to pending."
    after, _ = books.settle(
        visit.cluster, found.id, is_paid=outcome == PaymentState.PAID, reason=reason or None
    )
    if outcome == PaymentState.RETURNED and after.state == PaymentState.PAID:
        return "The overpayment is returned. The payment stays paid."
    state = "paid" if outcome == PaymentState.PAID else "returned, and is owed again"
    return f"The payment to {owner_label(found.owner)} is marked as {state}."


class BankForm(Form):
    """The first step sends `file`. The second sends it back as `carried`, with the preview's fingerprint."""

    file = FileField(
        "File from the bank",
        description="A statement (camt.052, 053 or 054) or a status report (pain.002), as XML or in a zip.",
    )
    carried = CarriedFile()
    seen = HiddenField()


@pages.form("/payouts/bank", Needs(*READ, "MONEY RECONCILE"), slow=True, upload=True)
def bank() -> Response:
    form = BankForm()
    if form.validate_on_submit():
        with refusals(form, form.file):
            name, content = form.carried.get() if form.carried.data else uploaded(form.file)
            try:
                return _reconcile(form, name, content)
            except BankReplyError as error:
                refuse(form, form.file, f"{name} {error}.")
    form.carried.data = ""
    return show("money/bank.html", form=form)


def _reconcile(form: BankForm, name: str, content: bytes) -> Response:
    read = partial(reconcile, visit.cluster, content, most_bytes=MOST_BYTES_IN_NODE, progress=visit.progress)
    if form.carried.data:
        with refusals(form):
            found = read(reviewed=form.seen.data or "")
            states = Counter(
                {
                    it.id: PaymentState.PAID if it.action == JournalAction.DEBIT else PaymentState.RETURNED
                    for it in found.changes
                }.values()
            )
            paid = counted(states[PaymentState.PAID], "payment")
            recorded = f"{paid} paid, {states[PaymentState.RETURNED]:,} returned"
            return done(
                f"The bank's reply is recorded: {recorded if states else 'nothing was new'}.",
                url_for("payouts.index"),
            )
    found = read(dry_run=True)
    form.carried.put(name, content)
    form.seen.data = found.fingerprint
    changes = sorted(
        {each.id: each for each in found.changes}.values(), key=lambda each: each.kind == PaymentState.PAID
    )
    return show(
        "money/bank.html",
        form=form,
        name=name,
        found=found,
        changes=changes,
        most=MOST_SHOWN,
        name_of=owner_label,
    )
