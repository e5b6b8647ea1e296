"""Decides whether a request may come from a visitor of a reverse proxy.

Such a visitor needs a link or a password. The visitor is not the user `default`, and a client certificate may
be the proxy's own. A proxy can send exactly what a direct client sends, from the same address. So if web.url
names a proxy, this rule applies to every request.
"""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import urlsplit

from super_node.raft.settings import Member
from super_node.raft.settings.conflicts import is_loopback
from super_node.web.pages import HttpRequest

_HEADERS = frozenset(
    ("forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip")
)
_DEFAULT_PORTS = {"http": 80, "https": 443}


def is_forwarded(http: HttpRequest) -> bool:
    """Return whether a proxy has declared itself with a header. A visitor cannot remove that header."""
    return not _HEADERS.isdisjoint(http.headers)


def names_a_proxy(web_url: str | None, members: Iterable[Member]) -> bool:
    """Return whether web.url is set to anything but a node's own HTTP port."""
    if not web_url:
        return False

    url = urlsplit(web_url)
    host = url.hostname or ""
    try:
        port = url.port or _DEFAULT_PORTS.get(url.scheme)
    except ValueError:  # above 65535
        return True

    node_hosts = [member.host.lower() for member in members if member.http_port == port]
    return not (host in node_hosts or (node_hosts and is_loopback(host)))
