"""The list of disputes and proposals, and the decision on one. The ledger shows an owner only its own."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import flask
import wtforms
from flask import url_for
from werkzeug import Response

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.enrollment.request_commands import excuse_id
from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.measurement.check_types import Check
from super_node.ledger_client import LedgerClient
from super_node.operations import requests
from super_node.operations.fleet.maintenance import still_down
from super_node.operations.fleet.undialable import address_problems
from super_node.operations.request_costs import account_effect, dispute_costs
from super_node.runtime.asking import ClusterError
from super_node.web.dispute_gains import PATIENCE_S, gain_in_words
from super_node.web.evidence import evidence
from super_node.web.forms import Form, done, one_line, refusals, refuse, show
from super_node.web.owners import OWNERS
from super_node.web.pages import PageError, number, refusal
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

OPEN_A_PAGE, CLOSED_A_PAGE = 10, 25  # the cost of each open dispute is a computation over the whole fleet
READ = Needs("REQUEST LIST", "PERIOD SHARES", "MONEY BALANCES", owner=["REQUEST LIST"])

pages = Routes("requests")


class Decision(Form):
    """Accepts or rejects a request."""

    reason = wtforms.TextAreaField(
        "Reason", description="The owner reads it. A rejection requires one.", **one_line(MAX_REASON_BYTES)
    )


@pages.get("/requests", READ)
def index() -> Response:
    query = flask.request.args.to_dict()
    waiting = requests.read_requests(
        visit.cluster, is_open=True, cursor=number(query, "open", 0), limit=OPEN_A_PAGE
    )
    closed = requests.read_requests(
        visit.cluster, is_open=False, cursor=number(query, "closed", 0), limit=CLOSED_A_PAGE
    )
    return show("requests/index.html", waiting=waiting, closed=closed, effects=_effects(waiting.requests))


@pages.get("/requests/<request_id>", READ)
def one(request_id: str) -> Response:
    return _page(request_id, Decision())


@pages.post("/requests/<request_id>/decide", Needs(*READ.commands, "REQUEST ACCEPT", "REQUEST REJECT"))
def decide(request_id: str) -> Response:
    form = Decision()
    accept = flask.request.form.get("decision") == "accept"
    if form.validate() and not (accept or form.reason.data):
        refuse(form, form.reason, "Tell the owner why you reject the request.")
    if not form.errors:
        with refusals(form):
            reason = form.reason.data or ""
            if accept:
                requests.accept(visit.cluster, request_id, reason, visit.settings.checks.networks)
                accepted = requests.find_request(visit.cluster, request_id)
                rest = _still_down(accepted) if accepted else ""
                return done(f"The request is accepted. {rest}".strip(), url_for("requests.index"))
            LedgerClient(visit.cluster).request.reject(request_id, reason)
            return done("The request is rejected.", url_for("requests.index"))
    return _page(request_id, form)


@pages.post("/requests/<request_id>/withdraw", Needs("REQUEST ACCEPT", owner=["REQUEST WITHDRAW"]))
def withdraw(request_id: str) -> Response:
    form = Decision()
    with refusals(form):
        LedgerClient(visit.cluster).request.withdraw(request_id)
    if form.errors:
        return _page(request_id, form)
    return done("The request is undone.", url_for("requests.index"))


def _page(request_id: str, form: Decision) -> Response:
    request = requests.find_request(visit.cluster, request_id)
    if request is None:
        raise PageError(refusal("ERR there is no such request, or it is no longer kept", 404))
    probes = (
        evidence(request.follower, request.begins_at, request.until, request.probes)
        if request.kind == RequestKind.DISPUTE
        else []
    )
    warnings = []
    if request.kind == RequestKind.URL and request.state == RequestState.OPEN and not visit.user.owner:
        problems = address_problems({request.name: Check(request.value)}, visit.settings.checks.networks)
        warnings = [refusal for _, refusal in problems.refusals.get(request.name, ())] + problems.warnings
    return show(
        "requests/one.html",
        still_down=_still_down(request) if request.state == RequestState.OPEN else "",
        asked=request,
        gain=_gain(request),
        form=form,
        probes=probes,
        warnings=warnings,
        effects=_effects([request]),
        excuse_id=excuse_id(request),
    )


def _gain(request: ListedRequest) -> str:
    """Say what an accepted dispute means in money."""
    is_accepted = request.kind == RequestKind.DISPUTE and request.state == RequestState.ACCEPTED
    if is_accepted and OWNERS.denial(visit.user, {}) is None:
        with suppress(PageError):
            if earnings := visit.site.owners.recent_earnings(PATIENCE_S):
                return gain_in_words(request, earnings)
    return ""


def _still_down(request: ListedRequest) -> str:
    """Tell the staff if a disputed outage goes on, because a dispute ends when it is sent."""
    if request.kind != RequestKind.DISPUTE or visit.user.owner:
        return ""
    with suppress(ClusterError):  # the user may not read the service's outages
        latest = LedgerClient(visit.cluster).follower.outages(request.follower)[:1]
        if any(outage.ongoing and outage.begins_at <= request.until for outage in latest):
            return still_down([request.name])
    return ""


def _effects(shown: Sequence[ListedRequest]) -> dict[str, Any]:
    """Return what each open request means in money. An owner must not cause work on the whole fleet."""
    waiting = [
        request
        for request in shown
        if request.state == RequestState.OPEN and not request.obstacle and not visit.user.owner
    ]
    effects: dict[str, Any] = {
        request.id: account_effect(visit.cluster, request.owner)
        for request in waiting
        if request.kind == RequestKind.ACCOUNT
    }
    if disputes := [request for request in waiting if request.kind == RequestKind.DISPUTE]:
        with visit.site.lanes.slow():
            effects |= dispute_costs(visit.cluster, disputes, visit.progress)
    return effects
