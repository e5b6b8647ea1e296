"""A client that uses the pages as a browser does, and logins for a user of each role."""

from __future__ import annotations

import http.client
import io
import ssl
from contextlib import closing, nullcontext
from dataclasses import dataclass, field
from functools import partial
from html.parser import HTMLParser
from http.cookies import SimpleCookie
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from werkzeug.datastructures import FileStorage
from werkzeug.test import encode_multipart

from super_node.operations import people
from super_node.runtime.asking import BatchAsker
from super_node.settings import Settings
from tests.support.local_cluster import Result, run_program
from tests.support.waiting import eventually

BROWSER = {"Accept": "text/html,*/*;q=0.8", "Upgrade-Insecure-Requests": "1"}
_BOUNDARY = "form-7c1e4b9a0d52"  # the server compiles two patterns for each new one


@dataclass
class HtmlForm:
    """buttons: the attributes of each, by its text."""

    action: str
    values: dict[str, Any] = field(default_factory=dict)
    buttons: dict[str, dict[str, str]] = field(default_factory=dict)


class Document(HTMLParser):
    """A response. text: without markup. invalid: the names of the fields that are marked as refused."""

    def __init__(self, url: str, response: http.client.HTTPResponse) -> None:
        super().__init__()
        self.url, self.code, self.headers, self.body = url, response.status, response.headers, response.read()
        self.forms: list[HtmlForm] = []
        self.links: dict[str, str] = {}
        self.invalid: list[str] = []
        self._texts: list[str] = []
        self._open: dict[str, tuple[dict[str, str], int]] = {}
        if "html" in self.headers.get("Content-Type", ""):
            self.feed(self.body.decode())
        self.text = " ".join("".join(self._texts).split())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        given = {name: value or "" for name, value in attrs}
        self._texts.append(" " * (tag in ("td", "th", "dd", "small", "li")))
        self._open[tag] = given, len(self._texts)
        self.invalid += [given["name"]] if given.get("aria-invalid") == "true" else []
        if tag == "form":
            self.forms.append(HtmlForm(given.get("action", self.url)))
        elif tag == "input" and "name" in given:
            if given.get("type") not in ("checkbox", "radio", "file") or "checked" in given:
                self.forms[-1].values[given["name"]] = given.get("value", "")
        elif tag == "option" and "select" in self._open:
            name, values = self._open["select"][0]["name"], self.forms[-1].values
            if name not in values or "selected" in given:
                values[name] = given["value"]

    def handle_data(self, data: str) -> None:
        self._texts.append(data)

    def handle_endtag(self, tag: str) -> None:
        given, begin = self._open.get(tag, ({}, 0))
        text = "".join(self._texts[begin:]).strip() if tag in ("a", "button", "textarea") else ""
        label = given.get("aria-label") or " ".join(text.split())
        if tag == "a":
            self.links.setdefault(label, given["href"])
        elif tag == "button" and self.forms:
            self.forms[-1].buttons[label] = given
        elif tag == "textarea" and "name" in given:
            self.forms[-1].values[given["name"]] = text

    def form(self, button: str) -> HtmlForm:
        """Return what the first button sends whose text begins like this."""
        for form in self.forms:
            for text, its in form.buttons.items():
                if text.startswith(button):
                    pressed = {its["name"]: its.get("value", "")} if "name" in its else {}
                    return HtmlForm(its.get("formaction", form.action), form.values | pressed)
        raise AssertionError(f"no button {button!r} on {self.url} ({self.code}): {self.text}")


class Visitor:
    """Keeps cookies, follows redirects and waits for long work. Change `port` to use another node."""

    def __init__(self, port: int, ca: str | None = None) -> None:
        self.port, self.headers = port, dict(BROWSER)
        self._connect = (
            partial(http.client.HTTPSConnection, context=ssl.create_default_context(cafile=ca))
            if ca
            else http.client.HTTPConnection
        )
        self.cookies: dict[str, str] = {}
        self._kept: http.client.HTTPConnection | None = None

    def _connection(self) -> http.client.HTTPConnection:
        return self._connect("127.0.0.1", self.port, timeout=60)

    def keep_alive(self) -> http.client.HTTPConnection:
        """Use one connection from now on, which saves the TLS handshakes. The caller closes it."""
        self._kept = self._connection()
        return self._kept

    def request(self, method: str, url: str, values: dict[str, Any] | None = None) -> Document:
        """Send one request. A file is (name, content), and None leaves a field out."""
        url, body = urlsplit(url)._replace(scheme="", netloc="", fragment="").geturl(), None
        headers = self.headers | {"Cookie": "; ".join(map("=".join, self.cookies.items()))}
        if values is not None:
            files = {
                k: FileStorage(io.BytesIO(v[1]), v[0]) for k, v in values.items() if isinstance(v, tuple)
            }
            _, body = encode_multipart({k: v for k, v in values.items() if v is not None} | files, _BOUNDARY)
            headers["Content-Type"] = f"multipart/form-data; boundary={_BOUNDARY}"
        with nullcontext(self._kept) if self._kept else closing(self._connection()) as connection:
            connection.request(method, url, body, headers)
            page = Document(url, connection.getresponse())
        for line in page.headers.get_all("Set-Cookie", ()):
            self.cookies |= {name: each.value for name, each in SimpleCookie(line).items()}
        return page

    def get(self, url: str) -> Document:
        return self.follow(self.request("GET", url))

    def send(self, page: Document | str, button: str, /, **values: Any) -> Document:
        """Fill in the form that has this button, and send it."""
        form = (self.get(page) if isinstance(page, str) else page).form(button)
        return self.follow(self.request("POST", form.action, form.values | values))

    def log_in(self, link: str) -> None:
        """Open a login link, and press its button."""
        form = self.get(link).form("Log in")
        assert self.request("POST", form.action, form.values).code == 303

    def follow(self, page: Document) -> Document:
        def finished(url: str = page.url) -> Document | None:
            found = self.request("GET", url)
            return None if found.headers["Refresh"] == "1" else found

        if page.headers["Refresh"] == "1":
            page = eventually(finished, "the end of the job", 110)
        url = page.headers["Location"] or page.headers.get("Refresh", "").partition("url=")[2]
        return self.get(url) if url else page


class Network:
    """A cluster that serves pages. cluster, admin: may do everything. Only `admin` must reach a client port,
    because the port answers the commands about users."""

    def __init__(self, config: Path, settings: Settings, cluster: BatchAsker, admin: BatchAsker) -> None:
        self.config = config
        self.cluster = cluster
        self.admin = admin
        self.settings = settings
        self.ports = [member.http_port for member in self.settings.cluster.nodes]
        self.url = people.site_url(self.settings, self.settings.cluster.nodes[0])

    def run(self, *words: str | Path) -> Result:
        """Run a command line in this process. It connects to the client port."""
        return run_program("--config", self.config, *words)

    def link(self, role: str = "", *, user: str = "", owner: str = "") -> str:
        """Return a login link for an operator or a treasurer, named after the role, or for an owner."""
        if owner:
            user = people.add_owner(self.admin, owner)
        else:
            people.add_staff(self.admin, user or role, role)
        return people.make_link(self.admin, self.url, user or role)

    def visitor(self, role: str = "", *, user: str = "", owner: str = "") -> Visitor:
        """Return a client that is logged in; without arguments, an anonymous one."""
        visitor = Visitor(self.ports[0], self.settings.security.tls.ca)
        if role or owner:
            visitor.log_in(self.link(role, user=user, owner=owner))
        return visitor
