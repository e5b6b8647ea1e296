"""The check types http and https: libcurl speaks TLS and HTTP over a connection from checks/dial.py.

Each request has a new handle, connection and TLS session, so that no earlier success hides a fault. This
module follows redirects itself, because libcurl would send most secret headers on to another host.

A stream has no end, so it is judged on what has arrived. A response that does not declare itself a stream
cannot be told from a slow page that will break off, and is read until the timeout.
"""

from __future__ import annotations

import asyncio
import base64
import json
import math
import re
import ssl
import string
import time
from contextlib import closing, suppress
from typing import NamedTuple
from urllib.parse import quote, unquote, unquote_to_bytes, urlsplit

import pycurl

from super_node.checks.content import MOST_BYTES, Body, judge
from super_node.checks.dial import Attempt, Line
from super_node.checks.names import ascii_host
from super_node.checks.result import ProbeError, Result
from super_node.checks.rounds import Setup
from super_node.checks.trust import bundle
from super_node.ledger.measurement.check_types import TYPES, Endpoint, Target
from super_node.ledger.measurement.findings import Fault, Saw
from super_node.runtime.program import VERSION

# Ends a stream that decodes to nothing. The count includes what waits in the socket's buffer.
MOST_WIRE_BYTES = 16 * MOST_BYTES
MOST_HEADER_LINES = 5000
LARGE_BODY = 32 * 1024  # bytes; a smaller body is judged at once
LARGE_DOWNLOAD = 64 * 1024  # bytes; a body with a smaller length must end in time
STREAM_S = 1.0  # how long a declared stream is still read, to see whether it breaks off
FIRST_WINDOW = 14_600  # bytes that TCP sends before it waits for an acknowledgment (RFC 6928)
# The same on every node. The first is offered in the handshake, and is the cheapest.
_KEY_EXCHANGES = "X25519:P-256:P-384:P-521:X448:ffdhe2048:ffdhe3072:ffdhe4096"
_REDIRECTS = (301, 302, 303, 307, 308)
_PLAIN = (b"", b"identity", b"none")  # values of Content-Encoding
_OTHER_NAME = 62  # X509_V_ERR_HOSTNAME_MISMATCH; libcurl compares the name itself
_NO_CLOSE_NOTIFY = re.compile("unexpected.*eof", re.IGNORECASE)  # libcurl has no error code for it
_LENGTH = re.compile(rb"content-length:\s*(\d{1,30})")
_STREAM_HEADER = re.compile(
    rb"icy-|content-type:\s*(audio/|video/|text/event-stream|multipart/x-mixed-replace"
    rb"|application/(ogg|x-ndjson|json-seq|stream\+json))"
)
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


Options = dict[int, object]  # of libcurl


class _Response(NamedTuple):
    status: int
    location: bytes | None
    content_type: bytes
    body: Body
    service_s: float
    days_left: int | None  # of the certificate
    is_open: bool  # the probe has stopped waiting for the rest


class _ReconnectError(ProbeError):
    """libcurl requires a second connection, because the service has refused the request over HTTP/2."""


class Probe:
    """See TypeProbe."""

    def __init__(self, setup: Setup) -> None:
        self._judging = asyncio.Lock()
        self._multi = pycurl.AsyncCurlMulti()
        self._multi.setopt(pycurl.M_PIPELINING, pycurl.PIPE_NOTHING)
        self._options: Options = {
            pycurl.PROTOCOLS: pycurl.PROTO_HTTP | pycurl.PROTO_HTTPS,
            pycurl.PROXY: "",
            pycurl.NOSIGNAL: 1,
            pycurl.FRESH_CONNECT: 1,
            pycurl.FORBID_REUSE: 1,
            pycurl.PATH_AS_IS: 1,
            pycurl.HTTP200ALIASES: ["ICE/1.0 200", "ICY 200"],  # the status lines of older radio servers
            pycurl.ACCEPT_ENCODING: "",  # all that libcurl can decode
            pycurl.USERAGENT: f"super-node/{VERSION} (check by node {setup.node})",
            pycurl.SOCKOPTFUNCTION: lambda *_: pycurl.SOCKOPT_ALREADY_CONNECTED,
            pycurl.NOPROGRESS: 0,
            pycurl.CAINFO: bundle(setup.ca),
            pycurl.CAPATH: None,
            pycurl.OPT_CERTINFO: 1,
            pycurl.SSL_SESSIONID_CACHE: 0,
            pycurl.SSL_EC_CURVES: _KEY_EXCHANGES,
        }

    async def run(self, check: Endpoint, target: Target, attempt: Attempt) -> Result:
        """The service's time is the sum over all requests. CERT applies to the check's own URL."""
        origin, method, body = target[:3], method_of(check), check.body
        service_s, days_left, passing_days = 0.0, None, []
        for hop in range(check.redirects + 1):
            request = _request(check, method, body, with_secrets=target[:3] == origin)
            try:
                response = await self._fetch(check, target, attempt, request)
            except _ReconnectError:
                request[pycurl.HTTP_VERSION] = pycurl.CURL_HTTP_VERSION_1_1
                response = await self._fetch(check, target, attempt, request)
            status, location = response.status, response.location
            service_s += response.service_s
            if hop == 0 and check.certificate_days is not None:
                days_left = response.days_left
            if response.days_left is not None:
                passing_days.append(response.days_left - (check.certificate_days or 0) * (hop == 0))
            if hop == check.redirects or status not in _REDIRECTS or not location:
                break
            target = _redirected(location)
            if (status == 303 and method != "HEAD") or (status in (301, 302) and method == "POST"):
                method, body = "GET", None
        result = Result(Saw.WRONG_STATUS, status)
        if _passes(check, status):
            result = await self._judge(check, response, attempt)
        if result.saw is Saw.STATUS and days_left is not None and days_left < (check.certificate_days or 0):
            result.saw, result.number = Saw.CERTIFICATE_ENDS, days_left
        result.service_s, result.certificate_days = service_s, min(passing_days, default=None)
        return result

    async def _judge(self, check: Endpoint, response: _Response, attempt: Attempt) -> Result:
        """Judge large bodies one at a time, and let the loop run in between.

        Several in a row would stall this process, and a stall excuses the timeouts of all running probes."""
        if len(response.body.data) >= LARGE_BODY:
            attempt.timeout.reschedule(None)  # the service has responded in time
            async with self._judging:
                await asyncio.sleep(0)
        result = judge(check, response.status, response.body, response.content_type)
        # The rest may still come. These misses are timeouts, which a stall of this node can excuse.
        if response.is_open and result.saw is Saw.NO_TEXT:
            raise ProbeError(Saw.STALLED, Fault.TCP)
        if response.is_open and (result.saw, result.number) == (Saw.WRONG_JSON, Fault.NOT_JSON):
            raise ProbeError(Saw.STALLED, Fault.INCOMPLETE)
        return result

    async def _fetch(self, check: Endpoint, target: Target, attempt: Attempt, request: Options) -> _Response:
        with await attempt.connect(target.host, target.port) as line, closing(pycurl.Curl()) as curl:
            exchange = _Exchange(curl, line, target, check)
            exchange.prepare(self._options | request)
            is_open = await exchange.perform(self._multi, attempt)
            return _Response(
                exchange.status(),
                curl.getinfo_raw(pycurl.REDIRECT_URL),
                curl.getinfo_raw(pycurl.CONTENT_TYPE) or b"",
                exchange.body,
                exchange.service_s(is_open),
                exchange.days_left() if target.scheme == "https" else None,
                is_open,
            )


def method_of(check: Endpoint) -> str:
    """Return the method of a check's first request."""
    return check.method or ("GET" if check.body is None else "POST")


def _passes(check: Endpoint, status: int) -> bool:
    return 200 <= status < 300 if check.status is None else status == check.status


def _request(check: Endpoint, method: str, body: str | None, *, with_secrets: bool) -> Options:
    """Return libcurl's options for a request's method, headers and body."""
    headers = list(check.headers) if with_secrets else []
    defaults = {"Expect": ""}  # an empty value removes libcurl's own header
    if with_secrets and check.credentials is not None:
        user, _, password = check.credentials.partition(":")
        defaults["Authorization"] = (
            "Basic " + base64.b64encode(unquote_to_bytes(f"{user}:{password}")).decode()
        )
    if body is not None and _is_json(body):
        defaults["Content-Type"] = "application/json"
    given = {name.lower() for name, _ in headers}
    headers += [each for each in defaults.items() if each[0].lower() not in given]
    options: Options = {pycurl.HTTPHEADER: [f"{name}: {it}".encode() for name, it in headers]}
    if method == "HEAD":
        return options | {pycurl.NOBODY: 1}
    if body is not None or method in ("POST", "PUT", "PATCH"):
        options[pycurl.COPYPOSTFIELDS] = (body or "").encode()
    return options | {pycurl.CUSTOMREQUEST: method}


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except (ValueError, RecursionError):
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
    raise ProbeError(Saw.GARBLED, Fault.REDIRECT)


class _Arrival(NamedTuple):
    """When a part of a response was read, how long it had waited in the kernel, and the bytes up to it."""

    read_at: float
    unread_s: float
    size: int


class _Exchange:
    """One request and its response."""

    def __init__(self, curl: pycurl.Curl, line: Line, target: Target, check: Endpoint) -> None:
        self._curl, self._line, self._target, self._check = curl, line, target, check
        self._timeout = asyncio.timeout(None)
        self._opens = self._header_lines = self._encodings = self._progress_calls = 0
        self._fault: Fault | None = None  # why a callback has ended the transfer
        self._is_framed = False  # the response tells where its body ends
        self._ends_at_close = False  # its headers are complete, and it does not
        self._read_at = 0.0  # when libcurl last worked on the transfer
        self._length: int | None = None
        self._is_interim = self._has_head = self._declares_stream = False
        self._first_byte_at = self._last_byte_at = 0.0
        self._size = 0  # of the body so far
        self._enough: _Arrival | None = None  # of the head, or of TEXT
        self._text = (check.text or "").encode()
        self._needs_document = bool(check.json or check.fresh)
        self.body = Body(keep=bool(self._text) or self._needs_document)

    def prepare(self, options: Options) -> None:
        """Set these options, and those that tie the handle to the connection."""
        scheme, host, port, path = self._target
        host = f"[{host}]" if ":" in host else host
        options |= {
            pycurl.URL: f"{scheme}://{host}:{port}{quote(path, safe=string.punctuation)}",
            # libcurl never dials this address. It only keeps libcurl from resolving the host.
            pycurl.CONNECT_TO: ["::127.0.0.1:"],
            pycurl.OPENSOCKETFUNCTION: self._on_open,
            pycurl.HEADERFUNCTION: self._on_header,
            pycurl.WRITEFUNCTION: self._on_body,
            pycurl.XFERINFOFUNCTION: self._on_progress,
        }
        for option, value in options.items():
            self._curl.setopt(option, value)

    async def perform(self, multi: pycurl.AsyncCurlMulti, attempt: Attempt) -> bool:
        """Run the transfer, and return whether the response is still open. Raises ProbeError."""
        attempt.if_late = Result(Saw.STALLED, Fault.NO_RESPONSE)
        attempt.timeout.reschedule(None)  # its expiry would discard what has arrived
        done = multi.add_handle(self._curl)
        try:
            async with self._timeout:
                self._timeout.reschedule(attempt.deadline)
                await done
        except TimeoutError:
            if not self._may_stay_open():
                raise self._unfinished(Saw.STALLED, Fault.NO_RESPONSE) from None
            return True
        except pycurl.error as error:
            if not self.body.full and not self._is_complete(error.args[1]):
                raise self._failure(error.args[0]) from None
        finally:
            if done.cancelled():
                with suppress(RuntimeError):  # the cancellation has removed the handle already
                    multi.remove_handle(self._curl)
        attempt.timeout.reschedule(attempt.deadline)
        return False

    def _is_stream(self) -> bool:
        """Whether the response declares itself a stream. Some radio servers give a huge length."""
        return self._declares_stream and (self._length is None or self._length > MOST_BYTES)

    def _may_stay_open(self) -> bool:
        """Whether the response is a stream, or a large download that is still arriving."""
        if not self._has_head or (self._check.redirects and self.status() in _REDIRECTS):
            return False
        if self._length is None or self._is_stream():
            return True
        halfway = (self._first_byte_at + time.monotonic()) / 2
        return self._length > LARGE_DOWNLOAD and self._last_byte_at > halfway

    def _is_complete(self, message: str) -> bool:
        """Whether the error only means that a body which ends at the close lacks TLS's close_notify.

        Browsers accept that, and so does curl with OpenSSL before 3.2."""
        return self._ends_at_close and self.status() >= 200 and bool(_NO_CLOSE_NOTIFY.search(message))

    def _on_open(self, *_: object) -> object:
        self._opens += 1
        return self._line if self._opens == 1 else pycurl.SOCKET_BAD

    def _on_header(self, line: bytes) -> int | None:
        """End the transfer at nested compression, which can take minutes of CPU time without any output."""
        self._header_lines += 1
        line = line.lower()
        if not self._has_head:
            self._read_head(line)
        if line.startswith((b"http/2", b"content-length:", b"transfer-encoding:")):
            self._is_framed = True
        elif line.startswith(b"content-encoding:"):
            self._encodings += sum(it.strip() not in _PLAIN for it in line[17:].split(b","))
        self._ends_at_close = line.isspace() and not self._is_framed
        if self._encodings > 1 or self._header_lines > MOST_HEADER_LINES:
            self._fault = Fault.ENCODING if self._encodings > 1 else Fault.HTTP
            return 0
        return None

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
            if not self._text:
                self._on_enough()

    def _on_body(self, piece: bytes) -> int | None:
        self._last_byte_at = time.monotonic()
        self._size += len(piece)
        reply = self.body.add(piece)
        if self._text and not self._enough and self._text in self.body.data[-len(piece) - len(self._text) :]:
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
        return _Arrival(self._last_byte_at, self._line.unread_s(self._last_byte_at), self._size)

    def _on_progress(self, *_: int) -> int:
        self._progress_calls += 1
        self._read_at = time.monotonic()
        if self._progress_calls % 16 == 0 and self._line.received() > MOST_WIRE_BYTES:
            self._fault = Fault.HTTP
        return int(self._fault is not None)

    def _failure(self, code: int) -> ProbeError:
        if self._opens > 1:
            return _ReconnectError(Saw.GARBLED, Fault.NO_RESPONSE)
        if code == pycurl.E_SSL_CACERT_BADFILE:
            note = "this node has no usable CA certificates; install the system's, or set checks.ca"
            return ProbeError(Saw.UNUSABLE, note=note)
        if code == pycurl.E_PEER_FAILED_VERIFICATION:
            verified = self._curl.getinfo(pycurl.SSL_VERIFYRESULT)
            return ProbeError(Saw.BAD_CERTIFICATE, verified if verified > 1 else _OTHER_NAME)
        return self._unfinished(Saw.GARBLED, self._fault or _FAULTS.get(code, Fault.HTTP))

    def _unfinished(self, saw: Saw, fault: Fault) -> ProbeError:
        """Return the result of a transfer that has failed or timed out, according to how far it got."""
        if (status := self.status()) >= 200:
            if not _passes(self._check, status) and not (self._check.redirects and status in _REDIRECTS):
                return ProbeError(Saw.WRONG_STATUS, status)
            return ProbeError(saw, Fault.INCOMPLETE if fault is Fault.NO_RESPONSE else fault)
        if self._target.scheme == "https" and not self._curl.getinfo(pycurl.APPCONNECT_TIME):
            return ProbeError(saw, Fault.TLS)
        return ProbeError(saw, fault)

    def status(self) -> int:
        """Return the response's status, or 0."""
        return int(self._curl.getinfo(pycurl.RESPONSE_CODE))

    def service_s(self, is_open: bool) -> float:
        """Return the time from the request to the end of the response, less the round trips that TCP needs.

        A stream, and a response that was not read to its end, count up to the part that the check needs.
        The first window takes one round trip, and each further round trip doubles the window."""
        info = self._curl.getinfo
        if is_open or self.body.full or self._is_stream():
            read_at, unread_s, size = self._enough or self._arrival()
            ended_s = info(pycurl.STARTTRANSFER_TIME) + read_at - self._first_byte_at
        else:
            unread_s, size = self._line.unread_s(self._read_at), info(pycurl.SIZE_DOWNLOAD_T)
            ended_s = info(pycurl.TOTAL_TIME)
        round_trips = max(math.ceil(math.log2((info(pycurl.HEADER_SIZE) + size) / FIRST_WINDOW + 1)), 1)
        took_s: float = ended_s - info(pycurl.PRETRANSFER_TIME)
        return max(took_s - unread_s - round_trips * self._line.round_trip_s, 0)

    def days_left(self) -> int:
        """Return the whole days for which the service's certificate remains valid."""
        fields = dict(self._curl.getinfo_raw(pycurl.INFO_CERTINFO)[0])
        return int((ssl.cert_time_to_seconds(fields[b"Expire date"].decode()) - time.time()) // 86_400)
