"""Receives push reports, and lets an operator create and revoke their tokens."""

from __future__ import annotations

import json
import re
from contextlib import suppress

from flask import request, url_for
from werkzeug import Response
from wtforms import HiddenField, StringField

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.measurement.pushes import EVERY_S, LONGEST_S
from super_node.ledger_client import LedgerClient
from super_node.operations import pushes
from super_node.security.rights import hash_of
from super_node.web import sessions
from super_node.web.forms import Form, done, refusals, refuse, show
from super_node.web.ingress_watch import TEST_PATH
from super_node.web.pages import TEXT, Page, refusal
from super_node.web.routes import PUBLIC, Needs, Routes
from super_node.web.visit import visit

FAILURES_A_MINUTE = 120  # of each token, on each node; all of them are logged
_LONGEST_HOST = 260  # a domain name and a port
_NEEDS = Needs("FOLLOWER PUSH", "FOLLOWER INFO")
_DOWN = ("down", "fail", "failed", "error")
_PREVIEW = re.compile(  # in the User-Agent of a chat's link preview
    r"Slackbot-LinkExpanding|TelegramBot \(like|WhatsApp/|facebookexternalhit/|Discordbot/2|SkypeUriPreview"
)

pages = Routes("push")


@pages.form("/push/<token>", PUBLIC, csrf=False)
def receive(token: str) -> Page:
    if _PREVIEW.search(request.headers.get("User-Agent", "")):
        return refusal("NOPERM a link preview does not count as a push", 403)
    if _reports_failure():
        _receive_failure(hash_of(token))
    else:
        visit.site.pushes.receive(hash_of(token), sessions.ask, *_host())
    return Page(200, TEXT, b"OK\n")


def _host() -> list[str]:
    """Return the argument from which the ledger learns whether the job uses a former web.url."""
    return [visit.http.headers.get("host", "")[:_LONGEST_HOST]]


def _reports_failure() -> bool:
    statuses = request.values.getlist("status")
    with suppress(ValueError, RecursionError):  # `curl -d` sends JSON without saying so
        body = json.loads(visit.http.body or b"")
        if isinstance(body, dict):
            statuses.append(str(body.get("status")))
    return any(each.strip().lower() in _DOWN for each in statuses)


def _receive_failure(key: str) -> None:
    client = LedgerClient(sessions)
    client.pages.spacing(key)  # an unknown token must cost only a read
    visit.site.limit.spend(("push", key), FAILURES_A_MINUTE)
    client.pages.push_down(key, *_host())


@pages.get(TEST_PATH, PUBLIC, csrf=False)
def test() -> Page:
    sessions.ask("DBSIZE")  # like a push, a read requires a quorum
    return Page(200, TEXT, visit.site.status().cluster_id.encode())


class ScheduleForm(Form):
    """issued_at: of the token that the page described. Reloading must not replace a token that is in use."""

    issued_at = HiddenField()
    every = StringField("Period", description="How often the job runs, such as 1m, 5m or 1h.")
    grace = StringField(
        "Grace time",
        description="Optional: how late a push may be. At first a tenth of the period, and at least 1m.",
    )

    def seconds(self, field: StringField) -> int | None:
        """Return a field's duration; None if it is empty or refused."""
        typed = (field.data or "").strip()
        try:
            return arguments.duration(typed.encode(), field.name, 1, LONGEST_S) if typed else None
        except RefusedError:
            refuse(self, field, "Enter a duration from 1s to 24h, such as 5m.")
            return None


@pages.form("/services/<follower>/push", _NEEDS)
def edit(follower: str) -> Response:
    service = pushes.read_service(visit.cluster, follower)
    issued = None
    form = ScheduleForm(
        every=pushes.as_typed(service.push.every_s if service.push else EVERY_S),
        grace=pushes.as_typed(service.push.grace_s) if service.push else "",
    )
    issued_at = str(service.push and service.push.issued_at)
    if form.validate_on_submit():
        schedule = form.seconds(form.every), form.seconds(form.grace)
        if form.issued_at.data != issued_at:
            refuse(form, None, "The token has changed since you opened this form, so nothing was done.")
        if not form.errors:
            with refusals(form):
                if request.form.get("action") == "schedule":
                    pushes.reschedule(visit.cluster, follower, *schedule)
                    is_same = _schedule(pushes.read_service(visit.cluster, follower)) == _schedule(service)
                    message = "Nothing has changed." if is_same else "The schedule is saved."
                    return done(message, url_for("push.edit", follower=follower))
                issued = pushes.issue(visit.cluster, visit.settings, follower, *schedule)
                service = pushes.read_service(visit.cluster, follower)
    form.issued_at.data = issued_at

    warning = ""
    if service.excuse:
        warning = pushes.EXCUSE_SETUP
    elif service.has_check:
        warning = pushes.CHECK_DECIDES
    return show(
        "push.html",
        form=form,
        follower=follower,
        service=service,
        issued=issued,
        warning=warning,
        describe_status=pushes.describe_status,
    )


def _schedule(service: pushes.PushService) -> tuple[int, int] | None:
    return (service.push.every_s, service.push.grace_s) if service.push else None


@pages.post("/services/<follower>/push/revoke", _NEEDS)
def revoke(follower: str) -> Response:
    had_token = pushes.read_service(visit.cluster, follower).push is not None
    LedgerClient(visit.cluster).follower.push_off(follower)
    return done(
        "The token is revoked." if had_token else "The service has no token.",
        url_for("push.edit", follower=follower),
    )
