"""The books: balances, bonuses and deductions, single payments, and the bank's reply."""

from __future__ import annotations

from collections import Counter
from datetime import date
from enum import StrEnum
from functools import partial
from operator import attrgetter
from typing import assert_never

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import FileField, HiddenField, RadioField, SelectChoice, SelectField, StringField
from wtforms.validators import DataRequired, InputRequired, Regexp

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.field_types import MAX_LONG
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import undo_key
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger_client import LedgerClient
from super_node.operations import books
from super_node.operations.balance_lines import balance_lines
from super_node.operations.payouts import downloads
from super_node.operations.reconcile import PaymentChange, Reconciliation, reconcile
from super_node.operations.undo_entries import can_be_undone, entry_with_serial, undo_entry, undo_warnings
from super_node.pay.bank_archives import MAX_BYTES_IN_NODE
from super_node.pay.bank_reports import BankReplyError
from super_node.pay.currency_units import display
from super_node.pay.history_texts import adjustment_title
from super_node.raft.text.formatting import counted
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
    sentence,
    show,
    uploaded,
)
from super_node.web.money_pages import READ, PaidForm, money_refusals, payout_url, searched
from super_node.web.owners import is_id
from super_node.web.pages import number
from super_node.web.payment_labels import STATE_LABELS, PaymentStories
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

MAX_SHOWN = 500  # suggested owners, and rows of each table in the preview of a bank's reply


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
    client = LedgerClient(visit.cluster)
    balances = client.money.all_balances(owner=owner)
    if not balances and not (is_id(owner) and visit.site.owners.by_id(owner)):
        abort(404, "there is no such owner")

    journal = client.money.all_entries(owner)
    rows = balance_lines(journal)
    keys = {row.transaction.key for row in rows}
    by_hand = [row.transaction.serial for row in rows if can_be_undone(row.transaction)]
    return show(
        "money/entries.html",
        undoable={serial for serial in by_hand if undo_key(serial) not in keys},
        owner=owner,
        name=owner_label(owner),
        balances=balances,
        paged=Paged(rows[::-1]),
        adjustment_title=adjustment_title,
        state_after={state.entry_kind: label for state, label in STATE_LABELS.items()},
    )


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
    cluster = visit.cluster
    settings = visit.settings.payouts

    owners = LedgerClient(cluster).owner.list_all()
    names = _unique_names(owners)
    form = AdjustForm(owner=names.get(request.args.get("owner", "")), currency=request.args.get("currency"))
    form.currency.choices = []
    with refusals(form, form.currency):
        default, _ = books.choose_currency(cluster, settings, None)
        others = [currency for currency in LedgerClient(cluster).money.currencies() if currency != default]
        form.currency.choices = [SelectChoice(currency, currency) for currency in (default, *others)]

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
                return done(
                    f"{owner_label(owner)} gets {what} of {amount} with the next payout.", _back_url(owner)
                )
    return show(
        "money/adjust.html",
        form=form,
        back=_back_url(request.args.get("owner")),
        names=sorted(names.values())[:MAX_SHOWN],
    )


def _back_url(owner: str | None) -> str:
    if period := request.args.get("period"):
        return url_for("payouts.review", period=period, pool=request.args.get("pool"))
    return url_for("books.entries", owner=owner) if owner else url_for("books.balances")


@pages.post("/payouts/adjust/undo", Needs(*READ, "MONEY JOURNAL", "MONEY ENTRIES", "MONEY ADJUST"), slow=True)
def undo() -> Response:
    """Parameters: the `serial` of a bonus, a deduction or a move, and `period` and `pool` as for `adjust`."""
    transaction = entry_with_serial(visit.cluster, number(request.args, "serial", MAX_LONG, 1, MAX_LONG))
    if transaction is None:
        abort(404, "there is no such bonus, deduction or move")

    entry = transaction.entries[-1]
    subject = f"{display(entry.signed_amount, transaction.currency)} for {owner_label(entry.owner)}"
    back = _back_url(entry.owner)
    if "confirmed" not in request.form and (warnings := undo_warnings(visit.cluster, transaction)):
        return show("money/undo_entry.html", subject=subject, warnings=warnings, back=back)

    warnings = undo_entry(visit.cluster, transaction)
    return done(" ".join([f"The {subject} are undone.", *map(sentence, warnings)]), back)


def _unique_names(owners: list[ListedOwner]) -> dict[str, str]:
    """Return each owner's name by id, or the id if the name also means another owner."""
    uses: Counter[str] = Counter()
    for owner in owners:
        uses.update({owner.name.casefold(), owner.id.casefold()})
    return {owner.id: owner.name if uses[owner.name.casefold()] == 1 else owner.id for owner in owners}


class _PaymentChoice(StrEnum):
    """What a user can report about a payment."""

    PAID = "paid"
    RETURNED = "returned"
    PENDING = "pending"
    ALL_PENDING = "all pending"


class PaymentForm(PaidForm):
    """What became of one payment."""

    outcome = RadioField("What has happened?", [InputRequired("Choose what has happened.")])
    reason = StringField(
        "Reason",
        description="Required for a return or an undo. The owner's statement shows it.",
        **one_line(MAX_REASON_BYTES),
    )


@pages.form("/payouts/payment", Needs(*READ, "MONEY CONFIRM", "MONEY RETURN"), slow=True)
def payment() -> Response:
    payments = LedgerClient(visit.cluster).money.find([request.args.get("id", "")])
    if not payments:
        abort(404, "there is no such payment")
    payment = payments[0]

    form = PaymentForm(outcome=request.args.get("outcome"))
    form.outcome.choices = [SelectChoice(choice.value, label) for choice, label in _outcomes(payment).items()]
    if form.confirms(f"{payment.state} {payment.at} {payment.account} {payment.overpaid}"):
        outcome = _PaymentChoice(form.outcome.data)
        is_expected = outcome == _PaymentChoice.PAID and payment.state.is_open
        if not form.reason.data and not is_expected:
            refuse(form, form.reason, "Enter a reason.")
        elif form.paid_on.data and outcome != _PaymentChoice.PAID:
            refuse(form, form.paid_on, "Leave the date empty, unless you mark the payment as paid.")
        else:
            with refusals(form, form.paid_on if form.paid_on.data else None):
                message = _change(payment, outcome, form.reason.data or "", form.paid_on.data)
                return done(message, payout_url(payment.payout))

    return show(
        "money/payment.html",
        form=form,
        payment=payment,
        name=owner_label(payment.owner),
        stories=PaymentStories(visit.cluster),
    )


def _outcomes(payment: ListedPayment) -> dict[_PaymentChoice, str]:
    lacks_approval = False
    if payment.state == PaymentState.DUE:
        payout = LedgerClient(visit.cluster).money.payout(payment.payout)
        lacks_approval = payout is not None and payout.lacks_approval

    choices = {}
    if payment.state != PaymentState.PAID and not lacks_approval:
        choices[_PaymentChoice.PAID] = "Paid: the owner has the money"
    if books.can_reopen(payment):
        choices[_PaymentChoice.PENDING] = "Undo: it was marked as paid by mistake"
        if payment.action == JournalAction.SETTLE:
            choices[_PaymentChoice.ALL_PENDING] = _undo_all_label(payment)
    if payment.overpaid:
        choices[_PaymentChoice.RETURNED] = "Returned: one overpayment came back, and the payment stays paid"
    elif not payment.state.is_owed_again:
        choices[_PaymentChoice.RETURNED] = "Returned: the money came back, or will not be sent"

    if payment.state == PaymentState.PAID:
        choices[_PaymentChoice.PAID] = "Still paid: the owner has the money, whatever the bank has reported"
    elif payment.state == PaymentState.RETURNED:
        choices[_PaymentChoice.RETURNED] = "Still returned: the bank's reports about it are settled"
    return choices


def _undo_all_label(payment: ListedPayment) -> str:
    if payment.file:
        return "Undo all in its file: that file was not executed"
    return "Undo all that were sent the same way: they were marked as paid by mistake"


def _change(payment: ListedPayment, outcome: _PaymentChoice, reason: str, paid_on: date | None) -> str:
    """Record the outcome, and return the message for the user."""
    match outcome:
        case _PaymentChoice.PENDING | _PaymentChoice.ALL_PENDING:
            whole_file = outcome == _PaymentChoice.ALL_PENDING
            reopened = books.reopen(
                visit.cluster, payment.id, reason, whole_file=whole_file, progress=visit.progress
            )
            return f"Pending again: {counted(len(reopened), 'payment')}."
        case _PaymentChoice.PAID:
            books.settle(visit.cluster, payment.id, is_paid=True, reason=reason or None, paid_on=paid_on)
            surplus = PaymentStories(visit.cluster).surplus_warnings(payment.owner).values()
            return " ".join(
                [f"The payment to {owner_label(payment.owner)} is marked as paid.", *map(sentence, surplus)]
            )
        case _PaymentChoice.RETURNED:
            after, _ = books.settle(visit.cluster, payment.id, is_paid=False, reason=reason)
            if after.state == PaymentState.PAID:
                return "The overpayment is returned. The payment stays paid."
            story = PaymentStories(visit.cluster).of_return(after)
            return f"The payment to {owner_label(payment.owner)} is marked as returned. {story}".strip()
        case _:
            assert_never(outcome)


class BankForm(Form):
    """The first step sends `file`. The second sends it back as `carried`, with the preview's fingerprint."""

    file = FileField(
        "File from the bank",
        description="A statement (camt.052, 053 or 054) or a status report (pain.002), as XML or in a zip.",
    )
    carried = CarriedFile()
    seen = HiddenField()


@pages.form("/payouts/bank", Needs(*READ, "MONEY BANK"), slow=True, upload=True)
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
    read = partial(reconcile, visit.cluster, content, most_bytes=MAX_BYTES_IN_NODE, progress=visit.progress)
    if form.carried.data:
        with refusals(form):
            recorded = read(reviewed=form.seen.data or "")
            return done(f"The bank's reply is recorded: {_summary(recorded)}.", url_for("payouts.index"))

    preview = read(dry_run=True)
    form.carried.put(name, content)
    form.seen.data = preview.fingerprint
    paid_last = sorted(_final_changes(preview), key=lambda change: change.kind == JournalEntryKind.PAID)
    return show(
        "money/bank.html",
        form=form,
        name=name,
        found=preview,
        changes=paid_last,
        most=MAX_SHOWN,
        name_of=owner_label,
        state_labels=STATE_LABELS,
        stories=PaymentStories(visit.cluster),
    )


def _final_changes(reconciliation: Reconciliation) -> list[PaymentChange]:
    """Return the last change of each payment."""
    by_payment = {change.id: change for change in reconciliation.changes}
    return list(by_payment.values())


def _summary(reconciliation: Reconciliation) -> str:
    changes = _final_changes(reconciliation)
    parts = []
    if changes:
        debits = [change for change in changes if change.action == JournalAction.DEBIT]
        parts.append(f"{counted(len(debits), 'payment')} paid, {len(changes) - len(debits):,} returned")
    if reconciliation.unmatched:
        parts.append(f"{counted(len(reconciliation.unmatched), 'line')} not matched")
    return ", ".join(parts) or "no payment has changed"
