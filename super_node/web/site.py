"""Site: who may see what on the HTTP port, and which part of web/ answers.

With a users file, a certificate or Basic auth logs in a user of the client port, and each path needs the
right to a command of that port: see needed(). A user of the cluster is looked up once the node has caught up
with the log, at each request.
"""

from __future__ import annotations

import binascii
import hashlib
import ipaddress
import re
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote_to_bytes, urlsplit

from super_node.clients import cluster_commands  # noqa: F401  # has commands that needed() names
from super_node.clients.attribution import wrapped
from super_node.clients.request import Request
from super_node.commands import Error, RefusedError, Words
from super_node.database.report import Records
from super_node.ledger.arguments import follower_id
from super_node.ledger.enrollment import audit_commands, roster  # noqa: F401
from super_node.ledger.money import period_commands  # noqa: F401
from super_node.ledger.views import queries  # noqa: F401
from super_node.ledger.views.board import Board
from super_node.pay.plan import thresholds
from super_node.security.users import NO_AUTH, WRONG_PASS, User, Users, permitted
from super_node.settings import PayoutSettings, WebSettings, is_loopback
from super_node.status import NodeStatus
from super_node.status.meter import Meter
from super_node.web import api, for_people, public
from super_node.web.boards import Boards
from super_node.web.fleet_view import FleetView
from super_node.web.overview import Overview
from super_node.web.owners import PAGES as OWNER_PAGES
from super_node.web.owners import OwnerPages, is_for_owners
from super_node.web.pages import JSON, ONLY_READING, TEXT, Later, Page, answer, json_page, refusal

# Scripts, styles and pictures of our own, in files of their own; nothing from elsewhere, and no frames.
_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
)
_KINDS = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".json": JSON,
}
_HERE = Path(__file__).parent
_NOT_OURS = Page(421, TEXT, b"unknown host name: use a node's address, or set web.url to this address\n")
_LOG_IN = ("WWW-Authenticate", 'Basic realm="super node", charset="UTF-8"')
_ME = api.PATH + "me"
ANY_USER: Words = []
_WHOLE_FLEET = [b"FOLLOWER", b"LIST"]
_OF_OWNERS = ("/", api.PATH + "fleet")  # show an owner's login its own services, if it may run FLEET LIST
_SHOWN_AT = {"/": "/static/index.html", "/cluster": "/static/cluster.html"}
_SHOWN_AT |= dict.fromkeys(public.PAGE_PATHS, "/static/public.html")

Header = Callable[[bytes], str]


class Site:
    """Owned by the HTTP thread. status(): the newest published snapshot. secure: the HTTP ports speak TLS."""

    def __init__(
        self,
        status: Callable[[], NodeStatus],
        meter: Meter,
        users: Users,
        metrics: Callable[[], Page] | None = None,
        records: Records | None = None,
        *,
        secure: bool = False,
        web: WebSettings | None = None,
        payouts: PayoutSettings | None = None,
        submit: Callable[[Request], bool] = lambda _request: False,
        board: Callable[[], Board | None] = lambda: None,
    ) -> None:
        self._web = web or WebSettings()
        self._status = status
        self._users = users
        self._metrics = metrics
        self._boards = Boards(board)
        payouts = payouts or PayoutSettings()
        fleet = FleetView(self._boards, status, thresholds(payouts))
        self._api = api.Api(Overview(status, meter, secure=secure), fleet, records)
        self._owners = OwnerPages(submit, self._boards, records, payouts, lambda: status().cluster_name)
        self._public = public.PublicStatus(self._boards, status, records)
        self._files = _files()

    def answer(
        self, method: str, target: str, header: Header, address: str = "", certificate_user: str = ""
    ) -> Page | Later:
        """The answer to a request. header(name in small letters): its value, "" without it. address: the
        client's. certificate_user: whom its certificate names."""
        page = self._when_caught_up(method, target, header, address, certificate_user)
        if for_people.is_asked_by_person(target, header(b"accept")):
            needs_login = needed(target.partition("?")[0]) is not None
            return for_people.explained(page, self._files["/static/refused.html"], links=needs_login)
        return page

    def _when_caught_up(
        self, method: str, target: str, header: Header, address: str, certificate_user: str
    ) -> Page | Later:
        respond = partial(self._answer, method, target, header, address, certificate_user)
        authorization = header(b"authorization")
        name = credentials(authorization)[0] if authorization else certificate_user
        if not self._users.is_up_to_cluster(name) or needed(target.partition("?")[0]) is None:
            return respond()

        def caught_up(replies: list[Any]) -> Page | Later:
            if isinstance(replies[0], Error) and (authorization or not self._users.is_default_anyway(name)):
                return refusal(replies[0])
            return respond()

        return Later([[b"~VERSION"]], caught_up, lambda: refusal(api.LATE))

    def _answer(
        self, method: str, target: str, header: Header, address: str, certificate_user: str
    ) -> Page | Later:
        status, has_users = self._status(), bool(self._users.digest)
        path, _, query = target.partition("?")
        words = needed(path)
        if words is None:
            return self._page(method, path, query, header, None)
        if not has_users and not is_ours(header(b"host"), status, self._web.url):
            return _NOT_OURS
        user = self._admit(path, header(b"authorization"), address, certificate_user)
        if isinstance(user, Page):
            return user
        page = partial(self._page, method, path, query, header, user)
        return _for_owner(user, words, page) if user.owner and not is_for_owners(path) else page()

    def _page(self, method: str, path: str, query: str, header: Header, user: User | None) -> Page | Later:
        """Return the page for a client that may see it. user: None for a page that needs no login."""
        status, has_users = self._status(), bool(self._users.digest)
        logged_in = user not in (None, self._users.default)  # an open `default` accepts any password
        if method not in ("GET", "HEAD"):
            return ONLY_READING
        if path in public.PATHS and not self._web.public:
            return public.OFF
        if path == public.DATA_PATH:
            return self._public.answer(query)
        owner = user.owner if user else ""
        if path == "/" and owner:
            return Page(302, TEXT, b"", (("Location", f"/o/{owner}"),))
        if is_for_owners(path):
            return self._owners.answer(path, query, owner, self._files["/static/owner.html"])
        if path == _ME and user:
            return self._me(user)
        if path.startswith(api.PATH) and path not in self._files:
            return self._api.answer(
                path.removeprefix(api.PATH), query, addresses=has_users, logged_in=logged_in, owner=owner
            )
        if path == "/metrics" and self._metrics is not None:
            return self._boards.with_any_board(self._metrics)
        file = self._files.get(_shown_at(path))
        if file is None:
            return answer(path, status, time.monotonic())
        # A proxy that compresses a file puts W/ before its tag.
        kept = {tag.strip().removeprefix("W/") for tag in header(b"if-none-match").split(",")}
        return file._replace(code=304, body=b"") if kept & {"*", file.headers[0][1]} else file

    def _me(self, user: User) -> Page:
        whole_fleet = not isinstance(permitted(user, _WHOLE_FLEET), Error)
        shown = {"user": user.name, "owner": user.owner or None, "whole_fleet": whole_fleet}
        return json_page(shown | {"all_owners": whole_fleet and self._denial(user, OWNER_PAGES) is None})

    def _admit(self, path: str, authorization: str, address: str, certificate_user: str) -> User | Page:
        """Return the client's user if that user may see this path, and otherwise the refusal."""
        if authorization:
            user = self._users.login(*credentials(authorization), client=f"addr={address} http")
            if user is None:
                return refusal(WRONG_PASS, 401, _LOG_IN)
        else:
            user = self._users.at_first(certificate_user)
        if (found := self._denial(user, path)) is None:
            return user
        is_anonymous = not authorization and user is self._users.default
        return refusal(found, 401, _LOG_IN) if is_anonymous else refusal(found)

    def _denial(self, user: User, path: str) -> Error | None:
        """Return why a user may not see a path that needs a login."""
        if not user.logged_in:
            return NO_AUTH
        commands = [needed(path)]
        if user.owner and (path in _OF_OWNERS or is_for_owners(path)):
            commands = [[b"FLEET", b"LIST"]]
        elif is_for_owners(path):
            commands.append([b"PERIOD", b"SHARES", b"", b""])  # the figures from which the amounts follow
            if user is self._users.default:  # an open dashboard must not publish money and accounts
                commands.append([b"OWNER", b"LIST"])
        found = (permitted(user, words) for words in commands if words)
        return next((each for each in found if isinstance(each, Error)), None)


def _for_owner(user: User, words: Words, page: Callable[[], Page | Later]) -> Page | Later:
    """Return the page for an owner's login. Only the ledger knows which followers are that owner's."""
    if words[:2] == [b"FOLLOWER", b"INFO"]:
        return api.ask(lambda _info: _as_user(user, page()), wrapped(user, words, logged=False))
    return _as_user(user, page())


def _as_user(user: User, found: Page | Later) -> Page | Later:
    if isinstance(found, Later) and not found.writes:  # what the worker does itself has no user
        return found._replace(commands=[wrapped(user, each, logged=False) for each in found.commands])
    return found


def needed(path: str) -> Words | None:
    """The command that a user must be allowed to say to see this path; None: everybody may. ANY_USER:
    a login is enough.

    The dashboard's own files tell nothing that is not in the program."""
    if path.startswith(("/health/", "/static/")) or path in (api.PATH + "openapi.json", *public.PATHS):
        return None
    if path in ("/status", "/metrics"):
        return [b"INFO"]
    for owners in ("/f/", *(api.PATH + part for part in ("followers/", "records/", "turns/"))):
        if path.startswith(owners):
            return [b"FOLLOWER", b"INFO", unquote_to_bytes(path.removeprefix(owners))]
    if path == api.PATH + "audit":
        return [b"FLEET", b"AUDIT"]
    if path.startswith(api.PATH + "audit/"):
        return [b"FOLLOWER", b"AUDIT", unquote_to_bytes(path.removeprefix(api.PATH + "audit/"))]
    return ANY_USER if path == _ME else _WHOLE_FLEET


def credentials(authorization: str) -> tuple[str, str]:
    """Name and secret of Basic auth; two empty texts, which nobody has, for anything else."""
    scheme, _, encoded = authorization.partition(" ")
    try:
        data = binascii.a2b_base64(encoded.strip().encode(), strict_mode=True)
    except ValueError:
        data = b""
    name, _, secret = data.decode("utf-8", "surrogateescape").partition(":")
    return (name, secret) if scheme.lower() == "basic" else ("", "")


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


def _files() -> dict[str, Page]:
    """The files of the dashboard and the description of the API, by the path at which they are seen."""
    found = {api.PATH + "openapi.json": _file(_HERE / "openapi.json")}
    for path in sorted((_HERE / "static").iterdir()):
        found[f"/static/{path.name}"] = _file(path)
    return found


def _file(path: Path) -> Page:
    """The browser keeps it, and asks each time whether it is still the same."""
    body = path.read_bytes()
    tag = f'"{hashlib.sha256(body).hexdigest()[:16]}"'
    headers = [("ETag", tag), ("Cache-Control", "no-cache")]
    if path.suffix == ".html":
        headers += [("Content-Security-Policy", _POLICY), ("Referrer-Policy", "no-referrer")]
    return Page(200, _KINDS[path.suffix], body, tuple(headers))


def _shown_at(path: str) -> str:
    """Return the key of the file that is shown at this path, if there is one."""
    if not path.startswith("/f/"):
        return _SHOWN_AT.get(path, path)
    try:
        follower_id(unquote_to_bytes(path.removeprefix("/f/")))
    except RefusedError:
        return path
    return "/static/follower.html"
