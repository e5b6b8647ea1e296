"""The check types http and https.

This module follows redirects itself, because libcurl would send most secret headers on to another host, and
would follow a redirect that takes a secret URL or a body out of TLS.

A stream has no end, so it is judged on what has arrived. A response that does not declare itself a stream
cannot be told from a slow page that will break off, and is read until the timeout.
"""

from __future__ import annotations

import asyncio
import json
import re
import string
import time
from typing import NamedTuple
from urllib.parse import quote, unquote, urlsplit

import pycurl

from super_node.checks.certificates import Validity
from super_node.checks.content import MOST_BYTES, Body, judge, take_turn
from super_node.checks.curl import Client, CurlTransfer, Options, header_lines, judge_expiry, note_expiry
from super_node.checks.dial import Attempt, DialedConnection
from super_node.checks.host_names import ascii_host
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_options import MAX_REDIRECTS
from super_node.ledger.measurement.check_types import TYPES, Endpoint, Target
from super_node.ledger.measurement.descriptions import REDIRECT_STATUSES, REFUSING_STATUSES
from super_node.ledger.measurement.findings import LEAVES_TLS, WITHHELD, Fault, FindingCode

LARGE_DOWNLOAD = 64 * 1024  # bytes; a body with a smaller length must end in time
STREAM_S = 1.0  # how long a declared stream is still read, to see whether it breaks off
_PLAIN = (b"", b"identity", b"none")  # values of Content-Encoding
_NO_CLOSE_NOTIFY = re.compile("unexpected.*eof", re.IGNORECASE)  # libcurl has no error code for it
_LENGTH = re.compile(rb"content-length:\s*(\d{1,30})")
_STREAM_HEADER = re.compile(
    rb"icy-|content-type:\s*(audio/|video/|text/event-stream|multipart/x-mixed-replace"
    rb"|application/(ogg|x-ndjson|json-seq|stream\+json))"
)
_RELEVANT_LINES = (b"http/", b"ice/", b"icy", b"content-", b"transfer-encoding:", b"\r", b"\n")
_INTERIM = re.compile(rb"http/\S+ 1")
_FAULTS = {
    pycurl.E_GOT_NOTHING: Fault.NO_RESPONSE,
    pycurl.E_SEND_ERROR: Fault.NO_RESPONSE,
    pycurl.E_RECV_ERROR: Fault.NO_RESPONSE,
    pycurl.E_COULDNT_CONNECT: Fault.NO_RESPONSE,
    92: Fault.NO_RESPONSE,  # CURLE_HTTP2_STREAM, for which pycurl has no name
    pycurl.E_PARTIAL_FILE: Fault.INCOMPLETE,
    pycurl.E_BAD_CONTENT_ENCODING: Fault.ENCODING,
}


_OPTIONS: Options = {
    pycurl.HTTP200ALIASES: ["ICE/1.0 200", "ICY 200"],  # the status lines of older radio servers
    pycurl.ACCEPT_ENCODING: "",  # all that libcurl can decode
}


class _Response(NamedTuple):
    status: int
    location: bytes | None
    content_type: bytes
    body: Body
    service_s: float
    validity: Validity | None  # of the certificate
    is_open: bool  # the probe has stopped waiting for the rest


class _ReconnectError(ProbeError):
    """libcurl requires a second connection, because the service has refused the request over HTTP/2."""


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe. The service's time is the sum over all requests. CERT applies to the first."""
    origin, method, body = target[:3], check.http_method, check.body
    most_redirects = _most_redirects(check)
    shared = _OPTIONS | _cookie_jar() if most_redirects else _OPTIONS
    service_s = 0.0
    validities: list[tuple[Target, Validity | None]] = []
    cause = 0  # a flag that explains a wrong status
    for hop in range(most_redirects + 1):
        is_origin = target[:3] == origin
        request = shared | _request(check, method, body, with_secrets=is_origin)
        try:
            response = await _fetch(check, target, attempt, client, request)
        except _ReconnectError:
            request[pycurl.HTTP_VERSION] = pycurl.CURL_HTTP_VERSION_1_1
            response = await _fetch(check, target, attempt, client, request)
        status, location = response.status, response.location
        service_s += response.service_s
        validities.append((target, response.validity))

        if status in REFUSING_STATUSES and not is_origin and (check.headers or check.credentials):
            cause = WITHHELD
        if status not in REDIRECT_STATUSES or not location or hop == most_redirects:
            break

        had_tls = TYPES[target.scheme].tls
        target = _redirected(location)
        if (status == 303 and method != "HEAD") or (status in (301, 302) and method == "POST"):
            method, body = "GET", None
        if had_tls and not TYPES[target.scheme].tls:
            # The new URL may repeat any part of the check's URL, in any encoding.
            if check.secret_url or "?" in check.url or body:
                cause = LEAVES_TLS
                break
            if check.has_secrets:
                shared = _OPTIONS | _cookie_jar()  # a cookie may stand for the password
        if check.follows_own_redirects and target.host != attempt.target.host:
            break

    result = Result(FindingCode.WRONG_STATUS, cause | status)
    if check.accepts(status):
        await take_turn(response.body, attempt, client.judging)
        result = _judge(check, response, attempt)
    result.service_s = service_s

    (_, own_validity), *redirected = validities
    judge_expiry(result, check, own_validity)
    for server, validity in redirected:
        # With CERT, the URL's own certificate would otherwise count twice, with two dates.
        if validity is not None and validity != own_validity:
            note_expiry(result, server, validity)
    return result


def _most_redirects(check: Endpoint) -> int:
    return MAX_REDIRECTS if check.follows_own_redirects else check.redirects


def _cookie_jar() -> Options:
    """Return the options with which the requests of one probe share their cookies."""
    jar = pycurl.CurlShare()
    jar.setopt(pycurl.SH_SHARE, pycurl.LOCK_DATA_COOKIE)
    return {pycurl.SHARE: jar, pycurl.COOKIEFILE: ""}


def _judge(check: Endpoint, response: _Response, attempt: Attempt) -> Result:
    result = judge(check, response.status, response.body, response.content_type, attempt.asked_at)
    # The rest may still come, so these misses are timeouts.
    if response.is_open and result.saw is FindingCode.NO_TEXT:
        raise ProbeError(FindingCode.STALLED, Fault.TCP)
    if (
        response.is_open
        and result.saw in (FindingCode.WRONG_JSON, FindingCode.UNMET)
        and result.number == Fault.NOT_JSON
    ):
        raise ProbeError(FindingCode.STALLED, Fault.INCOMPLETE)
    return result


async def _fetch(
    check: Endpoint, target: Target, attempt: Attempt, client: Client, request: Options
) -> _Response:
    if attempt.timeout.when() is None:  # the previous request has suspended it
        attempt.timeout.reschedule(attempt.deadline)
    with _Exchange(client, await client.connect(check, target, attempt), check, target, attempt) as exchange:
        is_open = await exchange.perform(request)
        return _Response(
            exchange.status(),
            exchange.curl.getinfo_raw(pycurl.REDIRECT_URL),
            exchange.curl.getinfo_raw(pycurl.CONTENT_TYPE) or b"",
            exchange.body,
            exchange.service_s(is_open),
            exchange.validity(),
            is_open,
        )


def _request(check: Endpoint, method: str, body: str | None, *, with_secrets: bool) -> Options:
    """Return libcurl's options for a request's method, headers and body."""
    defaults = {"Expect": ""}
    if body is not None and _is_json(body):
        defaults["Content-Type"] = "application/json"
    options: Options = {pycurl.HTTPHEADER: header_lines(check, defaults, with_secrets=with_secrets)}
    if method == "HEAD":
        return options | {pycurl.NOBODY: 1}
    if body is not None or method in ("POST", "PUT", "PATCH"):
        options[pycurl.COPYPOSTFIELDS] = (body or "").encode()
    return options | {pycurl.CUSTOMREQUEST: method}


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True


def _redirected(location: bytes) -> Target:
    """Return the target of a redirect, without credentials. Raises ProbeError."""
    try:
        url = urlsplit(quote(location, safe=string.punctuation))
        if url.scheme in ("http", "https"):
            path = (url.path or "/") + (f"?{url.query}" if url.query else "")
            host = ascii_host(unquote(url.hostname or ""))
            return Target(url.scheme, host, url.port or TYPES[url.scheme].port or 0, path)
    except ValueError:
        pass
    raise ProbeError(FindingCode.GARBLED, Fault.REDIRECT)


class _Arrival(NamedTuple):
    """When a part of a response was read, how long it had waited in the kernel, and the bytes up to it."""

    read_at: float
    unread_s: float
    size: int


class _Exchange(CurlTransfer):
    """One request and its response."""

    def __init__(
        self, client: Client, line: DialedConnection, check: Endpoint, target: Target, attempt: Attempt
    ) -> None:
        super().__init__(client, line, check, target, attempt)
        self._timeout = asyncio.timeout(None)
        self._encodings = 0
        self._is_framed = False  # the response tells where its body ends
        self._ends_at_close = False  # its headers are complete, and it does not
        self._length: int | None = None
        self._is_interim = self._has_head = self._declares_stream = False
        self._first_byte_at = self._last_byte_at = 0.0
        self._size = 0  # of the body so far
        self._enough: _Arrival | None = None  # of the head, or of TEXT
        self._texts = [each.encode() for each in check.texts]  # that have not arrived
        self._needs_document = bool(check.json or check.fresh or check.age)
        self.body = Body(keep=bool(self._texts) or self._needs_document)

    async def perform(self, request: Options) -> bool:
        """Run the transfer, and return whether the response is still open. Raises ProbeError."""
        attempt = self.attempt
        attempt.if_late = Result(FindingCode.STALLED, Fault.NO_RESPONSE)
        attempt.timeout.reschedule(None)  # its expiry would discard what has arrived
        done = self.start(request)
        try:
            async with self._timeout:
                self._timeout.reschedule(attempt.deadline)
                await done
        except TimeoutError:
            if not self._may_stay_open():
                raise self._unfinished(FindingCode.STALLED, Fault.NO_RESPONSE) from None
            return True
        except pycurl.error as error:
            if not self.body.full and not self._is_complete(error.args[1]):
                raise self._failure(error) from None
        finally:
            self.stop()
        return False

    def _is_stream(self) -> bool:
        """Whether the response declares itself a stream. Some radio servers give a huge length."""
        return self._declares_stream and (self._length is None or self._length > MOST_BYTES)

    def _may_stay_open(self) -> bool:
        """Whether the response is a stream, or a large download that is still arriving."""
        if not self._has_head or (_most_redirects(self.check) and self.status() in REDIRECT_STATUSES):
            return False
        if self._length is None or self._is_stream():
            return True
        halfway = (self._first_byte_at + time.monotonic()) / 2
        return self._length > LARGE_DOWNLOAD and self._last_byte_at > halfway

    def _is_complete(self, message: str) -> bool:
        """Whether the error only means that a body which ends at the close lacks TLS's close_notify.

        Browsers accept that, and so does curl with OpenSSL before 3.2."""
        return self._ends_at_close and self.status() >= 200 and bool(_NO_CLOSE_NOTIFY.search(message))

    def on_header(self, line: bytes) -> int | None:
        """End the transfer at nested compression, which can take minutes of CPU time without any output."""
        if not line.startswith(_RELEVANT_LINES):
            return None
        if not self._has_head:
            self._read_head(line)
        if line.startswith((b"http/2", b"content-length:", b"transfer-encoding:")):
            self._is_framed = True
        elif line.startswith(b"content-encoding:"):
            self._encodings += sum(it.strip() not in _PLAIN for it in line[17:].split(b","))
        self._ends_at_close = line.isspace() and not self._is_framed
        return 0 if self._encodings > 1 else None

    def _read_head(self, line: bytes) -> None:
        """Note what a line in lower case says about the end of the body."""
        self._last_byte_at = time.monotonic()
        self._first_byte_at = self._first_byte_at or self._last_byte_at
        if line.startswith(b"http/"):
            self._is_interim, self._length = bool(_INTERIM.match(line)), None
        elif length := _LENGTH.match(line):
            self._length = int(length[1])
        elif _STREAM_HEADER.match(line):
            self._declares_stream = True
        elif line.isspace() and not self._is_interim:
            self._has_head = True
            if not self._texts:
                self._on_enough()

    def on_body(self, piece: bytes) -> int | None:
        self._last_byte_at = time.monotonic()
        self._size += len(piece)
        reply = self.body.add(piece)
        if self._texts:
            self._texts = [it for it in self._texts if it not in self.body.data[-len(piece) - len(it) :]]
            if not self._texts:
                self._on_enough()
        return reply

    def _on_enough(self) -> None:
        """Note that the head and TEXT have arrived, and stop reading a declared stream soon."""
        if self._needs_document:
            return
        self._enough = self._arrival()
        if self._is_stream() and not self._timeout.expired():
            soon = asyncio.get_running_loop().time() + STREAM_S
            self._timeout.reschedule(min(soon, self._timeout.when() or soon))

    def _arrival(self) -> _Arrival:
        return _Arrival(self._last_byte_at, self.line.unread_s(self._last_byte_at), self._size)

    def _failure(self, error: pycurl.error) -> ProbeError:
        if self.opens > 1:
            return _ReconnectError(FindingCode.GARBLED, Fault.NO_RESPONSE)
        fault = Fault.ENCODING if self._encodings > 1 else _FAULTS.get(error.args[0], Fault.HTTP)
        return self.setup_failure(error) or self._unfinished(FindingCode.GARBLED, fault)

    def _unfinished(self, saw: FindingCode, fault: Fault) -> ProbeError:
        """Return the result of a transfer that has failed or timed out, according to how far it got."""
        if (status := self.status()) >= 200:
            if not self.check.accepts(status) and not (
                _most_redirects(self.check) and status in REDIRECT_STATUSES
            ):
                return ProbeError(FindingCode.WRONG_STATUS, status)
            return ProbeError(saw, Fault.INCOMPLETE if fault is Fault.NO_RESPONSE else fault)
        return ProbeError(saw, Fault.TLS if self.in_handshake() else fault)

    def service_s(self, is_open: bool) -> float:
        """Return the time from the request to the end of the response, less the round trips that TCP needs.

        A stream, and a response that was not read to its end, count up to the part that the check needs."""
        info = self.curl.getinfo
        if is_open or self.body.full or self._is_stream():
            read_at, unread_s, size = self._enough or self._arrival()
            ended_s = info(pycurl.STARTTRANSFER_TIME) + read_at - self._first_byte_at
        else:
            unread_s, size = self.line.unread_s(self.read_at), info(pycurl.SIZE_DOWNLOAD_T)
            ended_s = info(pycurl.TOTAL_TIME)
        took_s: float = ended_s - info(pycurl.PRETRANSFER_TIME)
        return max(took_s - unread_s - self.line.transit_s(info(pycurl.HEADER_SIZE) + size), 0)
