"""Distinguishes the visitors of a reverse proxy from the programs that talk to a node directly.

The proxy often runs on the node's machine, so the peer's address says nothing. A visitor cannot remove a
header that the proxy adds, but can choose the Host that a proxy passes on.
"""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import urlsplit

from super_node.raft.settings import Member
from super_node.web.pages import HttpRequest

_HEADERS = frozenset(
    ("forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip")
)


def is_forwarded(http: HttpRequest) -> bool:
    """Return whether a proxy has added a header. A client certificate is then the proxy's own."""
    return not _HEADERS.isdisjoint(http.headers)


def is_proxied(http: HttpRequest, web_url: str | None, members: Iterable[Member]) -> bool:
    """Return whether a request has come through a reverse proxy."""
    if is_forwarded(http):
        return True
    host = _without_default_port(http.headers.get("host", ""))
    public_host = _without_default_port(urlsplit(web_url or "").netloc)
    is_node = any(public_host.endswith(f":{member.http_port}") for member in members)
    if not host or not public_host or is_node:
        return False
    # With `proxy_pass` alone, nginx adds no header and replaces the Host.
    is_plain_nginx = http.version == "1.0" and http.headers.get("connection") == "close"
    return host == public_host or is_plain_nginx


def _without_default_port(host: str) -> str:
    return host.lower().removesuffix(":80").removesuffix(":443")
