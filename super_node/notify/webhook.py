"""HTTP for notifications: posts to a plain webhook, and bounds the responses that apprise's services read."""

from __future__ import annotations

import base64
import io
import json
import os
import ssl
import string
import time
import urllib.request
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC
from email.utils import parsedate_to_datetime
from functools import cache
from typing import Any
from urllib.parse import quote, unquote_to_bytes, urlsplit

import requests
import urllib3
from requests.adapters import HTTPAdapter
from requests.utils import DEFAULT_CA_BUNDLE_PATH

BODY_S, BODY_BYTES = 5.0, 1 << 20  # the rest of a response's body is not read


def request_to(url: str) -> urllib.request.Request:
    """Return a POST whose path and query are as written. Raises ValueError if the URL has no valid host."""
    parts = urlsplit(url)
    if not parts.hostname or parts.port == 0 or any(map(str.isspace, parts.hostname)):
        raise ValueError("no host")
    host = f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname.encode("idna").decode()
    port = f":{parts.port}" if parts.port else ""
    target = parts.path + "?" * ("?" in url.partition("#")[0]) + parts.query
    # Only what a request line cannot carry is encoded: spaces, control characters and non-ASCII.
    target = quote(target if target.startswith("/") else f"/{target}", safe=string.punctuation)
    request = urllib.request.Request(f"{parts.scheme}://{host}{port}{target}", method="POST")
    if parts.username or parts.password:
        login = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
        request.add_header("Authorization", f"Basic {base64.b64encode(login).decode()}")
    return request


def post(url: str, fields: dict[str, Any], user_agent: str, timeout_s: float) -> WebhookOutcome:
    """Post JSON, without reading the response's body. Raises OSError or HTTPException."""
    request = request_to(url)
    request.add_header("Content-Type", "application/json")
    request.add_header("User-Agent", user_agent)
    opener = urllib.request.OpenerDirector()  # without the default handlers, which follow redirects
    opener.add_handler(urllib.request.ProxyHandler())
    opener.add_handler(
        urllib.request.HTTPSHandler(context=_tls())
        if request.type == "https"
        else urllib.request.HTTPHandler()
    )
    with opener.open(request, json.dumps(fields).encode(), timeout_s) as response:
        return WebhookOutcome(int(response.status), _retry_after_s(response.headers))


def _retry_after_s(headers: Any) -> float:
    """Return the wait that Retry-After asks for (RFC 9110, 10.2.3), or 0 if it is absent or invalid."""
    value = headers.get("Retry-After", "").strip()
    if value.isascii() and value.isdigit():
        return float(value)
    # The server's own Date makes the wait independent of how far its clock is off.
    until, now = _timestamp(value), _timestamp(headers.get("Date", "")) or time.time()
    return max(0.0, until - now)


def _timestamp(http_date: str) -> float:
    try:
        moment = parsedate_to_datetime(http_date)
        return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
    except ValueError, OverflowError:
        return 0.0


@cache
def _tls() -> ssl.SSLContext:
    """Trust the system's CAs, and the CAs that requests trusts for apprise's services."""
    context = ssl.create_default_context()
    bundle = os.getenv("REQUESTS_CA_BUNDLE") or os.getenv("CURL_CA_BUNDLE") or DEFAULT_CA_BUNDLE_PATH
    context.load_verify_locations(**{"capath" if os.path.isdir(bundle) else "cafile": bundle})  # noqa: PTH112
    return context


@dataclass
class WebhookOutcome:
    """The result of the latest HTTP request: its status and Retry-After, or the error that prevented one."""

    status: int = 0
    retry_after_s: float = 0.0
    error: OSError | None = None


_outcome: ContextVar[WebhookOutcome] = ContextVar("outcome")
_unbounded_send = HTTPAdapter.send


@contextmanager
def bounded_requests() -> Iterator[WebhookOutcome]:
    """Bound and observe this thread's use of requests.

    Apprise's services read a response to its end, which a stream never reaches, and return only true or
    false. They call requests directly and offer no hook, so the adapter's method is replaced.
    """
    HTTPAdapter.send = _bounded_send  # type: ignore[method-assign]
    token = _outcome.set(outcome := WebhookOutcome())
    try:
        yield outcome
    finally:
        _outcome.reset(token)


def _bounded_send(self: HTTPAdapter, *arguments: Any, **options: Any) -> requests.Response:
    outcome = _outcome.get(None)
    if outcome is None:
        return _unbounded_send(self, *arguments, **options)
    try:
        response = _unbounded_send(self, *arguments, **options)
    except OSError as error:
        outcome.status, outcome.error = 0, error
        raise
    outcome.status, outcome.error = response.status_code, None
    outcome.retry_after_s = _retry_after_s(response.headers)
    body, deadline = bytearray(), time.monotonic() + BODY_S
    with closing(response.raw) as raw, suppress(urllib3.exceptions.HTTPError):
        if raw.connection is not None and raw.connection.sock is not None:
            raw.connection.sock.settimeout(BODY_S)
        while len(body) < BODY_BYTES and time.monotonic() < deadline:
            if not (piece := raw.read1(1 << 16, decode_content=True)):
                break
            body += piece
    response.raw = io.BytesIO(body)
    return response
