"""What an owner does for one service: plan maintenance, dispute an outage, and propose a URL."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence

import wtforms
from flask import request, url_for
from werkzeug import Response
from wtforms.validators import InputRequired, NumberRange, Optional
from wtforms.widgets import HiddenInput

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.enrollment.request_commands import MAX_NOTE_BYTES
from super_node.ledger.enrollment.requests import RequestKind
from super_node.ledger.measurement.check_parser import MAX_URL_BYTES
from super_node.ledger.measurement.evidence_replies import ListedOutage, ProbedTurn
from super_node.ledger.measurement.interruptions import joined
from super_node.ledger.times import YEAR_S
from super_node.ledger.views.follower_replies import FollowerDetails
from super_node.ledger_client import LedgerClient
from super_node.operations import own_maintenance, requests
from super_node.web.evidence import evidence
from super_node.web.forms import Form, done, one_line, refusals, refuse, sentence, show
from super_node.web.outage_rows import OutageRow, disputes_of, outages_of
from super_node.web.owners import is_id
from super_node.web.pages import NOT_FOUND, PageError, number
from super_node.web.reader import client_for
from super_node.web.routes import Needs, Routes
from super_node.web.service_data import tenure_of_owner
from super_node.web.service_page import outlook_of
from super_node.web.visit import visit

_AWAY = "FOLLOWER INFO", "FOLLOWER AWAY", "FOLLOWER BACK"
_DISPUTE = "FOLLOWER INFO", "FOLLOWER OUTAGES", "REQUEST LIST", "REQUEST DISPUTE"
_URL = "FOLLOWER INFO", "REQUEST LIST", "REQUEST URL"

pages = Routes("own_service")


class MaintenanceForm(Form):
    """Plans a window. A program may send `minutes` instead of `end`."""

    refused_start: int | None = None  # of a window that exceeds the allowance

    begin = wtforms.DateTimeLocalField(
        "Start", [Optional()], description="Leave it empty to start as soon as possible."
    )
    end = wtforms.DateTimeLocalField("End", [Optional()])
    minutes = wtforms.IntegerField("Duration in minutes", [Optional(), NumberRange(1, YEAR_S // 60)])
    reason = wtforms.StringField("Reason", **one_line(MAX_REASON_BYTES, required=True))


class DisputeForm(Form):
    """Disputes one outage."""

    begins_at = wtforms.IntegerField(validators=[InputRequired()], widget=HiddenInput())
    until = wtforms.IntegerField(validators=[InputRequired()], widget=HiddenInput())
    note = wtforms.TextAreaField(
        "Why should this outage be excused?", **one_line(MAX_NOTE_BYTES, required=True)
    )


class UrlForm(Form):
    """Proposes a URL."""

    url = wtforms.StringField(
        "New URL", description="Such as https://example.org/health.", **one_line(MAX_URL_BYTES, required=True)
    )
    note = wtforms.TextAreaField("Note for the operator (optional)", **one_line(MAX_NOTE_BYTES))


@pages.form("/f/<follower>/maintenance", Needs(*_AWAY, owner=_AWAY))
def maintenance(follower: str) -> Response:
    service = _service(follower)
    form = MaintenanceForm()
    now = round(1000 * time.time())
    if form.validate_on_submit() and service.away_rules and not service.retired:
        _plan(form, service, now, service.away_rules.away_notice_s)
        if not form.errors:
            return done("The maintenance is planned.", url_for("own_service.maintenance", follower=follower))

    begins_at = form.refused_start or now
    allowance = own_maintenance.allowance_at(service, begins_at, now, visit.zone)
    outlook = None
    if form.refused_start:
        period = visit.site.boards.recent().period
        outlook = outlook_of(service) if period and begins_at < period.until else None
    return show(
        "own/maintenance.html", service=service, form=form, now=now, allowance=allowance, outlook=outlook
    )


def _plan(form: MaintenanceForm, service: FollowerDetails, now: int, notice_s: int) -> None:
    """Announce the form's window, or show at a field why it is refused."""
    begins_at = _moment(form, form.begin)
    until = _moment(form, form.end)
    if form.errors:
        return

    start = max(begins_at or 0, now + 1000 * notice_s)
    if form.minutes.data:
        seconds = 60 * form.minutes.data
    elif until and until > start:
        seconds = math.ceil((until - start) / 1000)
    else:
        refuse(form, form.end, "Enter an end that is in the future, and after the start.")
        return

    length = form.minutes if form.minutes.data else form.end
    left_s = own_maintenance.allowance_at(service, min(start, now + 1000 * YEAR_S), now, visit.zone).left_s
    with refusals(form, length):
        try:
            own_maintenance.announce(
                visit.cluster,
                service.id,
                begins_at,
                seconds,
                form.data["reason"],
                now=now,
                notice_s=notice_s,
                left_s=left_s,
            )
        except own_maintenance.BeginError as error:
            refuse(form, form.begin, sentence(error))
        except own_maintenance.AllowanceError as error:
            form.refused_start = start
            refuse(form, length, sentence(error))


def _moment(form: MaintenanceForm, field: wtforms.DateTimeLocalField) -> int | None:
    with refusals(form, field):
        if field.data:
            return own_maintenance.local_ms(field.data, visit.zone)
    return None


@pages.post("/f/<follower>/maintenance/end", Needs(*_AWAY, owner=_AWAY))
def end_maintenance(follower: str) -> Response:
    own_maintenance.end(visit.cluster, follower, number(request.form.to_dict(), "from", 0))
    message = (
        "The maintenance is called off. If it was in progress, it ends with the current round of checks."
    )
    return done(message, url_for("own_service.maintenance", follower=follower))


@pages.get("/f/<follower>/outages", Needs(*_DISPUTE, owner=_DISPUTE))
def outages(follower: str) -> Response:
    service = _service(follower)
    rows = [_as_row(follower, parts) for parts in _outages(service)]
    return show("own/outages.html", service=service, outages=rows, disputes=disputes_of(service.owner))


@pages.form("/f/<follower>/dispute", Needs(*_DISPUTE, owner=_DISPUTE))
def dispute(follower: str) -> Response:
    """The parameter `from` is a moment of the outage. With `rest`, the dispute begins at that moment."""
    service = _service(follower)
    at_ms = number(request.args.to_dict(), "from", 0)
    for parts in _outages(service):
        if parts[0].begins_at <= at_ms < parts[-1].until:
            outage = _as_row(follower, parts, at_ms if "rest" in request.args else 0)
            probes = [probe for part in parts for probe in part.probes if probe.opened_at >= outage.begins_at]
            return _dispute(follower, service.name or follower, outage, probes)
    return _dispute(follower, service.name or follower, None)


@pages.form("/owners/<owner>/dispute/<service>", Needs(*_DISPUTE, owner=_DISPUTE))
def dispute_former(owner: str, service: str) -> Response:
    """Dispute an outage from before a transfer. A former owner may not read the service itself."""
    if not is_id(owner):
        raise PageError(NOT_FOUND)
    at_ms = number(request.args.to_dict(), "from", 0)
    since = at_ms if "rest" in request.args else 0
    tenure = tenure_of_owner(owner, service)
    spans = tuple((max(begin, since), end) for begin, end in tenure.spans if since < end)

    board = visit.site.boards.recent()
    row = next((row for row in board.rows if row.id == service), None)
    for outage in outages_of(row, spans, board.at) if row else ():
        if outage.begins_at <= at_ms < outage.seen_until:
            return _dispute(service, service, outage)
    return _dispute(service, service, None)


def _dispute(follower: str, name: str, outage: OutageRow | None, kept: Sequence[ProbedTurn] = ()) -> Response:
    """The form keeps the end that the owner has seen. kept: the ledger's probes of the outage."""
    form = DisputeForm(begins_at=outage.begins_at, until=outage.seen_until) if outage else DisputeForm()
    if form.validate_on_submit():
        with refusals(form):
            LedgerClient(visit.cluster).request.dispute(visit.key, follower, **form.data)
            return done(
                "Your dispute was sent to the operator.", url_for("requests.one", request_id=visit.key)
            )
    probes = evidence(follower, outage.begins_at, outage.seen_until, kept) if outage else []
    return show("own/dispute.html", follower=follower, name=name, outage=outage, probes=probes, form=form)


@pages.form("/f/<follower>/url", Needs(*_URL, owner=_URL))
def url(follower: str) -> Response:
    service = _service(follower)
    form = UrlForm()
    networks = visit.settings.checks.networks
    if form.validate_on_submit():
        with refusals(form, form.url):
            requests.propose_url(visit.cluster, visit.key, follower, networks=networks, **form.data)
            message = "Your proposal was sent. The URL changes when an operator accepts it."
            return done(message, url_for("requests.one", request_id=visit.key))
    waiting = requests.open_requests(visit.cluster, service.owner or "", RequestKind.URL, follower)
    return show("own/url.html", service=service, form=form, waiting=waiting)


def _outages(service: FollowerDetails) -> list[list[ListedOutage]]:
    """Return the parts of each outage that can be disputed, newest first. A dispute covers all parts."""
    newest_first = LedgerClient(visit.cluster).follower.outages(service.id)
    return joined(reversed(newest_first), set(service.interruptions or ()))[::-1]


def _as_row(follower: str, parts: Sequence[ListedOutage], since: int = 0) -> OutageRow:
    row = OutageRow.of(follower, parts, parts[-1].until, since)
    return row._replace(until=None) if parts[-1].ongoing else row


def _service(follower: str) -> FollowerDetails:
    return client_for(visit.read).pages.follower(follower)
