"""`visit`: the current request's user, and the way to the cluster as that user."""

from __future__ import annotations

import hashlib
import re
import secrets
from functools import cached_property
from typing import Any, cast
from urllib.parse import quote
from zoneinfo import ZoneInfo

import msgspec
from flask import request
from werkzeug.local import LocalProxy

from super_node.clients.asker import UserAsker
from super_node.clients.attribution import wrapped
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.runtime.zones import zone_named
from super_node.security.permissions import User
from super_node.web.jobs import PageJob
from super_node.web.pages import HttpRequest
from super_node.web.proxy import is_forwarded, may_relay
from super_node.web.site import Site

ENVIRON_KEY = "super_node.visit"
RETRY_S = 15.0  # longer than an election
_LOCAL = re.compile(r"/(?![/\\])[!-~]*")  # browsers read //host and /\host as another site
_FOR_PROGRAMS = ("/api/", "/health/", "/static/", "/push/", "/status", "/metrics")


class Visit:
    """One request. is_logged_in: the user has proved who they are, which `default` and a user with `nopass`
    have not. token: the browser's cookie (web/sessions.py). has_session: the token is what logged them in."""

    def __init__(self, site: Site, http: HttpRequest, job: PageJob) -> None:
        self.site, self.settings, self.http, self.job = site, site.settings, http, job
        self.user = site.users.unauthenticated
        self.is_logged_in = self.has_session = False
        self.token = ""
        self._may_relay: dict[str | None, bool] = {}  # by each web.url that this request has seen
        self.listed_owners: list[ListedOwner] | None = None  # see web/wording.py

    @cached_property
    def cluster(self) -> UserAsker:
        """Runs commands as the user. It repeats them after a change of leader, so they must be idempotent."""
        return self.site.asker_for(self.user, self.http.address, RETRY_S)

    def read(self, *command: str) -> Any:
        """Return the reply to a read that the route's permission covers. The ledger restricts an owner's
        login to its own followers. Raises RefusedError."""
        words = [each.encode() for each in command]
        return self.site.reader.ask(*(wrapped(self.user, words, logged=False) if self.user.owner else words))

    def progress(self, step: str, done: int, total: int) -> None:
        """A Progress (runtime/progress.py) for the page that the browser shows during long work."""
        self.job.progress = step, done, total

    @cached_property
    def zone(self) -> ZoneInfo:
        """The time zone of the pay periods."""
        return zone_named(self.settings.payouts.timezone)

    @property
    def is_person(self) -> bool:
        """Whether a browser opens a page. Some HTTP libraries accept HTML too, so the path counts."""
        return "text/html" in self.http.headers.get("accept", "") and not request.path.startswith(
            _FOR_PROGRAMS
        )

    @property
    def may_be_proxied(self) -> bool:
        """Whether the client may be a proxy's visitor: see web/proxy.py. Each use reads web.url again."""
        site = self.site
        # The saved URL comes first, because it is dropped once the ledger has a URL that is as new.
        urls = site.saved_web_url(), site.current_settings().web.url, site.own_settings.web.url
        for url in urls:
            if url not in self._may_relay:
                self._may_relay[url] = may_relay(url, site.status().members, self.http.address)
        return is_forwarded(self.http) or any(self._may_relay.values())

    @property
    def must_log_in(self) -> bool:
        """Whether the dashboard requires a login whatever the user `default` may do."""
        return not self.is_logged_in and self.may_be_proxied

    @property
    def url(self) -> str:
        """This page's path and query, as the browser has them."""
        query = self.http.target.partition("?")[2]
        return self.site.root + quote(request.path, safe="/%:@") + (query and f"?{query}")

    @property
    def next_url(self) -> str:
        """The parameter `next` if it is one of our pages, and otherwise the first page."""
        return self.local_url(request.args.get("next", ""))

    def local_url(self, wanted: str) -> str:
        """Return a URL if it is one of our pages, and otherwise the first page."""
        home = f"{self.site.root}/"
        return wanted if wanted.startswith(home) and _LOCAL.fullmatch(wanted) else home

    def name_of(self, user: User) -> str:
        """Return what to call a user. Raises RefusedError."""
        owner = self.site.owners.by_id(user.owner) if user.owner else None
        return owner.name if owner else user.name

    @cached_property
    def form_id(self) -> str:
        """Identifies the forms of this page. A refused form keeps it, because its outcome may be unknown."""
        return request.form.get("form_id", "")[:32] or secrets.token_hex(16)

    @cached_property
    def key(self) -> str:
        """The idempotency key of the submitted form: the same only for the same form with the same values."""
        values = sorted(each for each in request.form.items(multi=True) if each[0] != "csrf_token")
        hashed = hashlib.sha256(
            msgspec.json.encode([self.user.name, self.form_id, request.full_path, values])
        )
        for file in request.files.values():
            file.seek(0)
            hashed.update(file.read())
            file.seek(0)
        return hashed.hexdigest()[:32]

    @property
    def short_key(self) -> str:
        """The id of a window, excuse or correction that the submitted form makes."""
        return f"web-{self.key[:12]}"

    def close(self) -> None:
        """Close the connection to the cluster, if there is one, and free the body.

        A template's context refers to the request in a cycle, which lasts until a garbage collection."""
        self.http = self.http._replace(body=b"")
        self.listed_owners = None
        if "cluster" in vars(self):
            self.cluster.close()


visit = cast("Visit", LocalProxy(lambda: request.environ[ENVIRON_KEY]))
