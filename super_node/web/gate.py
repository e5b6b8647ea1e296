"""What every request passes before its view: login, permission, CSRF, limits and repeated forms."""

from __future__ import annotations

import ipaddress
import re
import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit
from weakref import WeakValueDictionary

import msgspec
from flask import Response, make_response, request, session, url_for

from super_node.commands import RefusedError
from super_node.ledger.enrollment.logins import TicketKind
from super_node.ledger_client.follower import info_command
from super_node.raft.settings.conflicts import is_loopback
from super_node.runtime.wording import on_page
from super_node.security.permissions import NO_AUTH
from super_node.security.rights import hash_of
from super_node.status import NodeStatus
from super_node.web import sessions
from super_node.web.forms import done
from super_node.web.lanes import aside
from super_node.web.pages import MAX_BODY_BYTES, MAX_UPLOAD_BYTES, TEXT, Page, PageError, refusal
from super_node.web.routes import PUBLIC, Route
from super_node.web.service_data import read_tenure
from super_node.web.visit import visit
from super_node.web.wording import page_words

FORMS_A_MINUTE = 300  # of each user, on each node
_NOT_OURS = Page(421, TEXT, b"unknown host name: use a node's address, or set web.url to this address\n")
_FOREIGN = (
    "ERR this form has expired, or came from another site: allow cookies, reload the page and try again"
)
_BEHIND_PROXY = (
    "NOAUTH Authentication required. These pages are served through a proxy (web.url), so log in with a link "
    "or a password: the user `default` and client certificates do not apply"
)
_running: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()  # forms, by their keys


def admit(route: Route, arguments: Mapping[str, Any]) -> None:
    """Raise PageError or RefusedError unless the client may use the route."""
    site, headers = visit.site, visit.http.headers
    if route.needs is PUBLIC:
        return
    urls = site.settings.web.url, site.own_settings.web.url
    if not site.users.digest and not any(is_ours(headers.get("host", ""), site.status(), it) for it in urls):
        raise PageError(_NOT_OURS)
    sessions.identify(route)
    if visit.must_log_in:
        visit.user = visit.site.users.unauthenticated
        raise RefusedError(_BEHIND_PROXY)
    if not visit.is_logged_in and not route.dashboard:
        raise RefusedError(NO_AUTH)
    if denial := route.needs.denial(visit.user, arguments):
        raise PageError(refusal(denial, 0 if visit.is_logged_in or "authorization" in headers else 401))
    if visit.user.owner and "follower" in arguments:  # only the ledger knows whose follower this is
        _require_own(route, arguments["follower"])


def _require_own(route: Route, follower: str) -> None:
    """Refuse another owner's service. Old mails link to its pages, so a former owner is led to its card."""
    try:
        visit.read(*info_command(follower))
    except RefusedError as refused:
        is_page = request.method == "GET" and route.rule.startswith("/f/")
        if not (is_page and refused.error.startswith("NOPERM") and _was_own(follower)):
            raise
        card = url_for("owners.page", typed=visit.user.owner, _anchor=f"service-{follower}")
        raise PageError(Page(303, TEXT, b"", (("Location", card),))) from None


def _was_own(follower: str) -> bool:
    try:
        return bool(read_tenure(follower).spans)
    except RefusedError:
        return False


def run(route: Route, arguments: Mapping[str, Any]) -> Any:
    """Return the response of the route's view, if the request passes all checks."""
    must_recheck = route.needs is not PUBLIC and request.method != "POST" and not visit.may_be_proxied
    admit(route, arguments)
    response = _respond(route, arguments)
    if must_recheck and visit.may_be_proxied:
        # The view has waited for this node to catch up with the log, which has brought web.url.
        admit(route, arguments)
    return response


def _respond(route: Route, arguments: Mapping[str, Any]) -> Any:
    if visit.http.body is None:
        return judge_large_body(route.upload and request.method == "POST")
    if request.method == "POST" and route.csrf and not sessions.is_own_form():
        return refusal(_FOREIGN)
    if route.needs is PUBLIC or route.dashboard:
        return route.view(**arguments)
    lane = visit.site.lanes.slow() if route.slow else visit.site.lanes.pages
    visit.job.user = visit.user.name if visit.is_person else ""
    if request.method != "POST":
        visit.job.again = visit.url
        with aside(), lane, on_page(page_words()):
            return route.view(**arguments)
    visit.site.limit.spend(("form", visit.user.name), FORMS_A_MINUTE)
    lock = _running.setdefault(visit.key, threading.Lock())
    with aside(), lock, lane, on_page(page_words()):
        return _once(route, arguments)


def judge_large_body(is_upload: bool) -> Page:
    """Return status 100 if the server may read the rest of the body."""
    if is_upload and int(visit.http.headers.get("content-length", 0)) <= MAX_UPLOAD_BYTES:
        return Page(100, TEXT, b"")
    limit = f"{MAX_UPLOAD_BYTES >> 20} MiB" if is_upload else f"{MAX_BODY_BYTES >> 10} KiB"
    return refusal(f"ERR the request is larger than {limit}, so nothing was changed", 413)


def _once(route: Route, arguments: Mapping[str, Any]) -> Any:
    """Run a form's view, unless that form has already ended in a redirect on any node.

    A node can fail between the change and this record. So the view's commands are idempotent as well."""
    user = visit.user.name
    key = hash_of(visit.key)
    if outcome := sessions.client.login.ticket(user, TicketKind.FORM, key):
        return done(*msgspec.json.decode(outcome))
    if outcome is not None:  # OWNER ERASE has removed its message
        return done("This form was already sent.", visit.next_url)
    response: Response = make_response(route.view(**arguments))
    visit.site.work.expire()
    if response.status_code == 303 and (messages := session.get("_flashes")):
        outcome = msgspec.json.encode([messages[-1][1], response.location]).decode()
        with suppress(RefusedError):
            sessions.client.login.complete_form(user, key, outcome)
    return response


def is_ours(host: str, status: NodeStatus, url: str | None) -> bool:
    """Whether the Host of a request means this cluster. Otherwise a page from elsewhere, whose name was made
    to lead here (DNS rebinding), could read everything as if it came from this node. No browser leaves Host
    out, but old monitors do. `url` is the setting web.url."""
    if not host:
        return True
    name = re.sub(r":[0-9]*\Z", "", host).strip("[]").lower()
    try:
        ipaddress.ip_address(name)
    except ValueError:
        known = [urlsplit(url or "").hostname, *(member.host.lower() for member in status.members)]
        return is_loopback(name) or name in known
    return True
