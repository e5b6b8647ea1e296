"""Finds out who a request is from, and begins and ends sessions.

A browser has one random token in a cookie: `USER:SECRET` during a session, otherwise only a secret. The
ledger has the hash of each session's token (machine/logins.py). The token is also the key that signs the
browser's CSRF tokens and messages, so the nodes need no shared key, and a backup contains none.
"""

from __future__ import annotations

import binascii
import re
import secrets
import time
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from flask import Flask, Request, Response, g, request
from flask.sessions import SecureCookieSession, SessionInterface, SessionMixin
from flask_wtf.csrf import generate_csrf, validate_csrf
from itsdangerous import BadData, URLSafeSerializer
from werkzeug import Response as BaseResponse
from wtforms import ValidationError

from super_node.commands import RefusedError
from super_node.ledger.enrollment.logins import TicketKind
from super_node.runtime.asking import TRY_AGAIN
from super_node.security.permissions import User
from super_node.security.rights import NAME, hash_of, mark_of
from super_node.security.users import WRONG_PASS
from super_node.status import why_no_quorum
from super_node.web.lanes import aside
from super_node.web.pages import PageError, refusal
from super_node.web.reader import client_for
from super_node.web.routes import WHOLE_FLEET, Route
from super_node.web.visit import ENVIRON_KEY, Visit, visit

_TOKEN = re.compile(rf"({NAME.pattern}:)?[0-9a-f]{{64}}")
_WANTED_S = 3600  # long enough to replace a link that has expired
_RETRY_S, _PAUSE_S = 5.0, 0.2


class Cookies(SessionInterface):
    """Flask's session, which holds only the CSRF secret and the messages for the next page."""

    def open_session(self, _app: Flask, request: Request) -> SecureCookieSession:
        its: Visit = request.environ[ENVIRON_KEY]
        token = request.cookies.get(cookie_options(its, "login")["key"], "")
        its.token = token if _TOKEN.fullmatch(token) else secrets.token_hex(32)
        content = {"csrf_token": hash_of(f"csrf {its.token}")}
        if messages := request.cookies.get(cookie_options(its, "messages")["key"]):
            with suppress(BadData):
                content["_flashes"] = URLSafeSerializer(its.token).loads(messages)
        return SecureCookieSession(content)

    def save_session(self, _app: Flask, session: SessionMixin, response: Response) -> None:
        login = cookie_options(visit, "login")
        messages = cookie_options(visit, "messages")
        is_used = (request.method == "POST" and response.status_code == 303) or "csrf_token" in g
        if is_used and request.cookies.get(login["key"]) != visit.token:
            response.set_cookie(value=visit.token, **login)
        if session.modified and session.get("_flashes"):
            response.set_cookie(
                value=URLSafeSerializer(visit.token).dumps(session["_flashes"][-3:]), **messages
            )
        elif session.modified:
            response.delete_cookie(**messages)


def cookie_options(its: Visit, name: str) -> dict[str, Any]:
    """Return a cookie's key and flags. Behind a proxy, only web.url says whether the browser uses HTTPS."""
    url, root = its.settings.web.url, its.site.root
    secure = url.lower().startswith("https:") if url else its.http.secure
    prefix = "" if not secure else "__Secure-" if root else "__Host-"
    key = f"{prefix}super-node-{name}"
    if port := re.search(r":([0-9]+)$", urlsplit(url or "").netloc):
        key += f".{port[1]}"  # all ports of a host share their cookies, but may serve different clusters
    return {"key": key, "path": root or "/", "secure": secure, "httponly": True, "samesite": "Lax"}


def remember_page(response: BaseResponse) -> None:
    """Keep the parameter `next` until this browser opens a mailed link. The mail does not carry it, because
    anybody can request that mail."""
    if "next" in request.args:
        response.set_cookie(value=visit.next_url, max_age=_WANTED_S, **cookie_options(visit, "next"))


def remembered_page() -> str:
    """Return the page that this browser asked for before it had to log in, or else the first page."""
    return visit.local_url(
        request.args.get("next") or request.cookies.get(cookie_options(visit, "next")["key"], "")
    )


def forget_page(response: BaseResponse) -> None:
    """Delete what `remember_page` has kept."""
    cookie = cookie_options(visit, "next")
    if cookie["key"] in request.cookies:
        response.delete_cookie(**cookie)


def csrf_token() -> str:
    """Return the token for the forms of this page."""
    return str(generate_csrf(visit.token))


def is_own_form() -> bool:
    """Whether the request comes from a form that one of our pages has given to this browser."""
    try:
        validate_csrf(request.form.get("csrf_token"), visit.token)
    except ValidationError:
        return False
    return request.headers.get("Sec-Fetch-Site", "none") in ("same-origin", "none")


def ask(*command: str) -> Any:
    """Send a command for logins or pushes, and repeat it during an election. Raises RefusedError."""
    deadline = time.monotonic() + _RETRY_S
    while True:
        try:
            return visit.site.reader.ask(*command)
        except RefusedError as refused:
            if not refused.error.startswith(TRY_AGAIN) or time.monotonic() > deadline:
                raise
        with aside():
            time.sleep(_PAUSE_S)


client = client_for(ask)


def identify(route: Route | None = None) -> None:
    """Set the visit's user from its session, or else from Basic authentication or a client certificate.

    A session needs a quorum. Without one, a route of the dashboard falls back on the other ways, and the
    cluster's own state does so without waiting for an election. Raises RefusedError or PageError."""
    users, authorization = visit.site.users, visit.http.headers.get("authorization")
    name = "" if visit.may_be_proxied else visit.http.certificate_user
    has_other = authorization or name or "basic" in request.args
    is_optional = (
        route
        and route.dashboard
        and not visit.must_log_in
        and (has_other or not route.needs.denial(users.default, request.view_args or {}))
    )
    is_urgent = route and route.needs is WHOLE_FLEET and why_no_quorum(visit.site.status())
    try:
        if not (is_optional and is_urgent) and (user := _session_user()):
            visit.user, visit.is_logged_in, visit.has_session = user, True, True
            return
    except RefusedError:
        if not is_optional:
            raise
    if authorization:
        if (user := with_password(*credentials(authorization))) is None:
            raise PageError(refusal(WRONG_PASS, 401))
        visit.user, visit.is_logged_in = user, not user.open
        return
    try:
        _catch_up(name)
    except RefusedError:
        if not users.may_fall_back_to_default(name):
            raise
    visit.user = users.initial_user(name)
    visit.is_logged_in = visit.user is not users.default


def _catch_up(name: str) -> None:
    if visit.site.users.may_be_replicated(name):
        visit.site.reader.ask("~VERSION")


def with_password(name: str, secret: str) -> User | None:
    """Return the user who accepts this password. Raises RefusedError."""
    _catch_up(name)
    return visit.site.users.login(name, secret, client=f"addr={visit.http.address} http")


def credentials(authorization: str) -> tuple[str, str]:
    """Return the name and secret of Basic authentication; for anything else, two empty texts."""
    scheme, _, encoded = authorization.partition(" ")
    try:
        data = binascii.a2b_base64(encoded.strip().encode(), strict_mode=True)
    except ValueError:
        data = b""
    name, _, secret = data.decode("utf-8", "surrogateescape").partition(":")
    return (name, secret) if scheme.lower() == "basic" else ("", "")


def _session_user() -> User | None:
    """The read is linearizable, so the node then also knows the latest users of the cluster."""
    name = visit.token.rpartition(":")[0]
    if not name:
        return None
    mark = client.login.ticket(name, TicketKind.SESSION, hash_of(visit.token))
    if not mark:
        return None
    user = visit.site.users.named(name, for_pages=True)
    if user is not None and user.active and mark == mark_of(user.acl).hex():
        return user
    _forget_session()  # the users file has changed, which the ledger cannot know
    return None


def _token_from(name: str, link: str) -> str:
    """The token follows from the link and the browser's former token, so a double click logs in once."""
    return f"{name}:{hash_of(f'{visit.token} {link}')}"


def is_valid_link(name: str, link: str) -> bool:
    """Whether a link is unspent, or was just spent by this browser. Raises RefusedError."""
    if client.login.ticket(name, TicketKind.LINK, hash_of(link)) is not None:
        return True
    return client.login.ticket(name, TicketKind.SESSION, hash_of(_token_from(name, link))) is not None


def begin(user: User, link: str = "") -> bool:
    """Log the browser in. Return False if the link is not valid. Raises RefusedError."""
    token = _token_from(user.name, link or secrets.token_hex(32))
    link_hash = hash_of(link) if link else None
    if not client.login.log_in(user.name, hash_of(token), mark_of(user.acl).hex(), link_hash):
        return False
    _forget_session()
    visit.token = token
    return True


def end() -> None:
    """Log the browser out, on every node. Raises RefusedError."""
    _forget_session()
    visit.token = secrets.token_hex(32)


def _forget_session() -> None:
    name = visit.token.rpartition(":")[0]
    key = hash_of(visit.token)
    # An invented cookie must not cause a log entry.
    if name and client.login.ticket(name, TicketKind.SESSION, key):
        client.login.log_out(name, key)
