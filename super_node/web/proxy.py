"""Decides whether a request may come from a visitor of a reverse proxy.

Such a visitor needs a link or a password. The visitor is not the user `default`, and a client certificate may
be the proxy's own. A proxy can send exactly what a direct client sends, from the same address. So if web.url
names a proxy, this rule applies to every request, unless that proxy is known not to run.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable
from urllib.parse import urlsplit

from super_node.raft.settings import Member
from super_node.raft.settings.conflicts import is_loopback
from super_node.web.pages import HttpRequest

_HEADERS = frozenset(
    ("forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip")
)
_DEFAULT_PORTS = {"http": 80, "https": 443}
_CONNECT_S = 1.0
_NOBODY_LISTENS = (errno.ECONNREFUSED, errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)  # the last two: no IPv6


def is_forwarded(http: HttpRequest) -> bool:
    """Return whether a proxy has declared itself with a header. A visitor cannot remove that header."""
    return not _HEADERS.isdisjoint(http.headers)


def may_relay(web_url: str | None, members: Iterable[Member], client_address: str) -> bool:
    """Return whether a proxy at web.url may have relayed a request from this address."""
    if not web_url:
        return False

    url = urlsplit(web_url)
    host = url.hostname or ""
    try:
        port = url.port or _DEFAULT_PORTS[url.scheme]
    except ValueError:  # above 65535
        return True

    node_hosts = [member.host.lower() for member in members if member.http_port == port]
    if host in node_hosts or (node_hosts and is_loopback(host)):
        return False
    # Only on this machine does a refusal prove that no proxy runs. Elsewhere, a firewall may be the cause.
    return not (is_loopback(host) and is_loopback(client_address) and _is_closed(host, port))


def _is_closed(host: str, port: int) -> bool:
    """Return whether nothing listens at any address of a host right now."""
    try:
        socket.create_connection((host, port), _CONNECT_S, all_errors=True).close()
    except ExceptionGroup as group:
        return all(isinstance(each, OSError) and each.errno in _NOBODY_LISTENS for each in group.exceptions)
    except OSError:  # the name does not resolve
        return False
    return False
