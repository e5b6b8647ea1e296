"""What the HTTP port answers, as a function of the node's published status. Pure: no socket, no clock.

/status         JSON: this node as its worker last saw it
/health/live    200 while the process works; a monitor that gets nothing, or 503, starts it again
/health/ready   200 while this node knows of a leader (as the leader: has a quorum), may vote and has applied
                its log, and is not blocked by its disk; else 503 with the reason
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

import msgspec

from super_node.commands import RefusedError
from super_node.status import NodeStatus, why_not_ready

JSON = "application/json"
HTML = "text/html; charset=utf-8"
TEXT = "text/plain; charset=utf-8"
PATHS = ("/", "/status", "/health/live", "/health/ready", "/metrics", "/api/v1/openapi.json")
MAX_NUMBER = 2**62
MAX_BODY_BYTES, MAX_UPLOAD_BYTES = 64 << 10, 32 << 20  # of a request; of one to a route that takes files
# Scripts, styles and pictures of our own, in files of their own; nothing from elsewhere, and no frames.
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
)
_CODES = {
    "CLUSTERDOWN": 503,
    "BUSY": 503,
    "NODATABASE": 503,
    "INDETERMINATE": 503,
    "NOFOLLOWER": 404,
    "NOPERM": 403,
    "NOAUTH": 401,
}


class HttpRequest(NamedTuple):
    """One request. headers: by their names in lower case. body: None asks whether a large body is welcome,
    which status 100 confirms. certificate_user: the user that the client's certificate names."""

    method: str
    target: str
    headers: dict[str, str]
    body: bytes | None = b""
    address: str = ""
    certificate_user: str = ""
    secure: bool = False


class Page(NamedTuple):
    """One answer. headers: beside content type and length."""

    code: int
    kind: str
    body: bytes
    headers: tuple[tuple[str, str], ...] = ()


def json_page(shown: object, code: int = 200, *headers: tuple[str, str]) -> Page:
    """The value as JSON."""
    return Page(code, JSON, msgspec.json.encode(shown) + b"\n", headers)


def refusal(error: str, code: int = 0, *headers: tuple[str, str]) -> Page:
    """An error of the client port as a page. code: 0 is the one that suits the error."""
    code = code or _CODES.get(error.partition(" ")[0], 400)
    if code == 503:
        headers = (*headers, ("Retry-After", "1"))
    return json_page({"error": str(error)}, code, *headers)


def number(given: dict[str, str], name: str, default: int, low: int = 0, high: int = MAX_NUMBER) -> int:
    """Return a parameter that is a whole number. Raises RefusedError."""
    text = given.get(name)
    if text is None:
        return default
    if not (text.isascii() and text.isdigit() and len(text) < 20 and low <= int(text) <= high):
        raise RefusedError(f"ERR {name} must be a whole number from {low} to {high}")
    return int(text)


def page_number(query: str) -> int:
    """Return the parameter `page` of a query, by default 1. Raises RefusedError."""
    return number(dict(parse_qsl(query, keep_blank_values=True)), "page", 1, 1)


NOT_FOUND = Page(404, TEXT, f"not found; the paths are {', '.join(PATHS)}\n".encode())
INTERNAL_ERROR = Page(500, TEXT, b"internal error: see this node's log\n")


class PageError(Exception):
    """Ends a request with this page."""

    def __init__(self, page: Page) -> None:
        super().__init__(page.code)
        self.page = page


class Later(NamedTuple):
    """An answer that another thread is making. late(): called every patience_s; a page that it returns is
    sent instead."""

    result: Future[Page]
    patience_s: float
    late: Callable[[], Page | None]


def answer(path: str, status: NodeStatus, now_monotonic_s: float) -> Page:
    """The page at this path."""
    if path == "/status":
        return json_page(fields(status, now_monotonic_s))
    if path == "/health/live":
        return Page(200, TEXT, b"live\n")
    if path == "/health/ready":
        reason = why_not_ready(status)
        return Page(200, TEXT, b"ready\n") if reason is None else Page(503, TEXT, f"{reason}\n".encode())
    return NOT_FOUND


def fields(status: NodeStatus, now_monotonic_s: float) -> dict[str, Any]:
    """The status as JSON has it: the fields of NodeStatus, `match` as an object, uptime, readiness."""
    shown: dict[str, Any] = msgspec.structs.asdict(status)
    del shown["started_monotonic_s"]
    return {
        **shown,
        "match": {str(peer): index for peer, index in status.match},
        "clocks_ahead_s": {str(node): seconds for node, seconds in status.clocks_ahead_s},
        "heard": {
            str(each.peer): {
                "seconds_ago": round(now_monotonic_s - each.heard_monotonic_s, 3),
                "round_trip_ms": round(each.round_trip_ms, 3),
                **msgspec.structs.asdict(each.figures),
            }
            for each in status.heard
        },
        "uptime_s": status.uptime_s(now_monotonic_s),
        "ready": why_not_ready(status) is None,
    }
