"""An owner's balance, payments, yearly statement and account.

An owner's login has no permission for the books, so the node reads them, and only that owner's part."""

from __future__ import annotations

from datetime import datetime

import wtforms
from flask import request, url_for
from werkzeug import Response

from super_node.ledger.arguments import MAX_NAME_BYTES
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.enrollment.request_commands import MAX_NOTE_BYTES
from super_node.ledger.enrollment.requests import RequestKind
from super_node.ledger_client import LedgerClient
from super_node.operations import requests
from super_node.operations.yearly_statement import read_year
from super_node.web.earnings import has_statements
from super_node.web.forms import Form, Paged, done, one_line, refusals, show
from super_node.web.owners import is_id
from super_node.web.pages import NOT_FOUND, PageError, number
from super_node.web.payment_labels import PaymentStories
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

BOOKS = Needs("MONEY ENTRIES", "OWNER LIST", owner=["FLEET LIST", "OWNER LIST"])

pages = Routes("own_money")


class AccountForm(Form):
    """Proposes an account."""

    account = wtforms.StringField(
        "New account",
        description="An IBAN, an Ethereum address, or the email address of a PayPal account. "
        "For any other account, write other: and its details.",
        **one_line(MAX_NAME_BYTES, required=True),
    )
    holder = wtforms.StringField(
        "Account holder",
        description="The name that the bank has for the account. Leave it empty if that is your name.",
        **one_line(MAX_NAME_BYTES),
    )
    note = wtforms.TextAreaField("Note for the operator (optional)", **one_line(MAX_NOTE_BYTES))


@pages.get("/owners/<owner>/payments", BOOKS)
def payments(owner: str) -> Response:
    client = LedgerClient(visit.site.reader)
    money = client.money
    details = _find(owner)
    stories = PaymentStories(visit.site.reader)
    return show(
        "own/payments.html",
        owner=details,
        balances=money.all_balances(owner=owner),
        payments=Paged(money.all_payments(owner=owner)[::-1]),
        waiting=requests.open_requests(visit.cluster, owner, RequestKind.ACCOUNT),
        periods={
            payout.name: payout.period for payout in client.reward.all_payouts() if has_statements(payout)
        },
        stories=stories,
        amounts=visit.site.owners.amounts(owner, stories.of(owner)),
    )


@pages.get("/owners/<owner>/year", BOOKS)
def year(owner: str) -> Response:
    details = _find(owner)
    now = datetime.now(visit.zone)
    wanted = number(request.args.to_dict(), "year", now.year, 1970, now.year)
    years = read_year(visit.site.reader, owner, wanted, visit.zone)
    return show("own/year.html", owner=details, year=wanted, now=now, currencies=years)


@pages.form(
    "/owners/<owner>/account", Needs("REQUEST ACCOUNT", "OWNER SET", owner=["REQUEST ACCOUNT", "OWNER LIST"])
)
def account(owner: str) -> Response:
    details = _find(owner)
    form = AccountForm(holder=details.holder)
    if form.validate_on_submit():
        with refusals(form, form.account):
            LedgerClient(visit.cluster).request.account(visit.key, owner, **form.data)
            message = "Your proposal was sent. The account changes when an operator accepts it."
            return done(message, url_for("requests.one", request_id=visit.key))
    waiting = requests.open_requests(visit.cluster, owner, RequestKind.ACCOUNT)
    return show("own/account.html", owner=details, form=form, waiting=waiting)


def _find(owner: str) -> ListedOwner:
    if not is_id(owner) or not (details := visit.site.owners.by_id(owner)):
        raise PageError(NOT_FOUND)
    return details
