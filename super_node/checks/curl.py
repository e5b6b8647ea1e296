"""Runs libcurl over connections from checks/dial.py, for the check types that use TLS or HTTP.

Each transfer has a new handle, connection and TLS session, so that no earlier success hides a fault.
"""

from __future__ import annotations

import asyncio
import base64
import math
import socket
import string
import time
from contextlib import suppress
from functools import lru_cache
from typing import Self
from urllib.parse import quote, unquote_to_bytes

import pycurl

from super_node.checks.certificates import Validity
from super_node.checks.content import MOST_BYTES
from super_node.checks.dial import Attempt, DialedConnection
from super_node.checks.guard import MOST_CACHED
from super_node.checks.multi import Multi
from super_node.checks.result import ExpiringCertificate, ProbeError, Result
from super_node.checks.rounds import Setup
from super_node.checks.trust import Trust, fingerprint
from super_node.ledger.measurement.check_types import TYPES, Endpoint, Target
from super_node.ledger.measurement.findings import CERTIFICATE_NOTICE_DAYS, PASSED, Fault, FindingCode
from super_node.raft.version import VERSION

# Ends a stream that decodes to nothing. The count includes what waits in the socket's buffer.
MOST_WIRE_BYTES = 16 * MOST_BYTES
MOST_HEADER_LINES = 5000
# libcurl takes long to describe certificates. Without CERT, their dates serve only the owner's notice, so
# after a distant expiry this many probes leave the dates unread. Every probe still verifies the certificates.
UNREAD_CHAINS = 9
# Automatic renewal begins when about a third of a certificate's lifetime is left, so it has failed at this
# share. If CERT fails the check even earlier, the notice still comes _LEAST_NOTICE of the lifetime before.
_RENEWAL_OVERDUE = 1 / 4
_LEAST_NOTICE = 1 / 16
_DAY_S = 86_400
# The same on every node. The first is offered in the handshake, and is the cheapest.
_KEY_EXCHANGES = "X25519:P-256:P-384:P-521:X448:ffdhe2048:ffdhe3072:ffdhe4096"
_OTHER_NAME = 62  # X509_V_ERR_HOSTNAME_MISMATCH; libcurl compares the name itself

Options = dict[int, object]  # of libcurl


class Client:
    """What all transfers share. judging: see content.take_turn. unread: see UNREAD_CHAINS."""

    def __init__(self, setup: Setup) -> None:
        self.judging = asyncio.Lock()
        self.unread: dict[object, int] = {}  # by the origins of the URL and of CONNECT
        self.trust = Trust(setup.ca)
        self.multi = Multi()
        self.options: Options = {
            # libcurl never dials this address. It only keeps libcurl from resolving the host.
            pycurl.CONNECT_TO: ["::127.0.0.1:"],
            pycurl.SOCKOPTFUNCTION: lambda *_: pycurl.SOCKOPT_ALREADY_CONNECTED,
            pycurl.PROXY: "",
            pycurl.NOSIGNAL: 1,
            pycurl.FRESH_CONNECT: 1,
            pycurl.FORBID_REUSE: 1,
            pycurl.PATH_AS_IS: 1,
            pycurl.USERAGENT: f"super-node/{VERSION} (check by node {setup.node})",
            pycurl.NOPROGRESS: 0,
            pycurl.CAINFO: self.trust.bundle,
            pycurl.CAPATH: None,
            pycurl.SSL_SESSIONID_CACHE: 0,
            pycurl.SSL_EC_CURVES: _KEY_EXCHANGES,
        }

    async def connect(self, check: Endpoint, target: Target, attempt: Attempt) -> DialedConnection:
        """Return a connection for a request. Raises ProbeError.

        libcurl can verify a public key before it sends secrets, but not a certificate's fingerprint. So the
        first probe of a PIN learns the key in a handshake of its own."""
        if check.pin and check.pin not in self.trust.pinned_keys and _is_own_tls(target, attempt):
            line = await attempt.connect(target.host, target.port)
            with Handshake(self, line, check, target, attempt) as handshake:
                await handshake.perform()
        return await attempt.connect(target.host, target.port)


def _is_own_tls(target: Target, attempt: Attempt) -> bool:
    """Whether PIN and INSECURE apply. After a redirect to another host, they do not."""
    return TYPES[target.scheme].tls and target.host == attempt.target.host


@lru_cache(MOST_CACHED)
def _url(protocol: str, target: Target) -> str:
    """Return the URL for libcurl. protocol: its scheme without TLS."""
    scheme = f"{protocol}s" if TYPES[target.scheme].tls else protocol
    host = f"[{target.host}]" if ":" in target.host else target.host
    return f"{scheme}://{host}:{target.port}{quote(target.path, safe=string.punctuation)}"


def header_lines(check: Endpoint, defaults: dict[str, str], *, with_secrets: bool = True) -> list[bytes]:
    """Return a request's headers. An empty default removes libcurl's own header."""
    headers = list(check.headers) if with_secrets else []
    if with_secrets and check.credentials is not None:
        user, _, password = check.credentials.partition(":")
        encoded = base64.b64encode(unquote_to_bytes(f"{user}:{password}")).decode()
        defaults = defaults | {"Authorization": f"Basic {encoded}"}
    given = {name.lower() for name, _ in headers}
    headers += [each for each in defaults.items() if each[0].lower() not in given]
    return [f"{name}: {value}".encode() for name, value in headers]


class CurlTransfer:
    """One exchange over a connection. As a context manager, it closes both. A check type subclasses it."""

    protocol = "http"  # libcurl's scheme without TLS

    def __init__(
        self, client: Client, line: DialedConnection, check: Endpoint, target: Target, attempt: Attempt
    ) -> None:
        self.client, self.line, self.check, self.target, self.attempt = client, line, check, target, attempt
        self.curl = pycurl.Curl()
        self.opens = 0  # connections that libcurl has asked for
        self.read_at = 0.0  # when libcurl last worked on the transfer
        self._has_tls = TYPES[target.scheme].tls
        self._verifies = not ((check.pin or check.insecure) and _is_own_tls(target, attempt))
        self._origins = target[:3], attempt.dialed[:3]
        self._reads_chain = self._has_tls and bool(
            check.pin or check.certificate_days or (self._verifies and self._is_chain_due())
        )
        self._header_lines = self._progress_calls = 0

    def _is_chain_due(self) -> bool:
        if left := self.client.unread.pop(self._origins, 0):
            self.client.unread[self._origins] = left - 1
        return not left

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is asyncio.CancelledError and self.in_handshake():
            self.attempt.if_late = Result(FindingCode.STALLED, Fault.TLS)
        self.stop()
        self.curl.close()
        with self.line, suppress(OSError):  # libcurl would keep its duplicate open until the service closes
            self.line.shutdown(socket.SHUT_RDWR)

    def start(self, options: Options) -> asyncio.Future[None]:
        """Start the transfer. The future raises pycurl.error or ProbeError."""
        self._configure(options)
        return self.client.multi.add(self.curl)

    def _configure(self, options: Options) -> None:
        """Set these options, and those that all transfers have."""
        options = self.client.options | options
        options |= {
            pycurl.URL: _url(self.protocol, self.target),
            pycurl.OPT_CERTINFO: self._reads_chain,
            pycurl.OPENSOCKETFUNCTION: self._on_open,
            pycurl.HEADERFUNCTION: self._on_header,
            pycurl.WRITEFUNCTION: self.on_body,
            pycurl.XFERINFOFUNCTION: self._on_progress,
        }
        if not self._verifies:
            options |= {pycurl.SSL_VERIFYPEER: 0, pycurl.SSL_VERIFYHOST: 0}
            if self.check.pin and pycurl.CONNECT_ONLY not in options:
                options[pycurl.PINNEDPUBLICKEY] = self.client.trust.pinned_keys[self.check.pin]
        for option, value in options.items():
            self.curl.setopt(option, value)

    def stop(self) -> None:
        """End the transfer, if it has not ended."""
        self.client.multi.remove(self.curl)

    def on_header(self, _line: bytes, /) -> int | None:
        """Take a header or trailer line in lower case. Return 0 to end the transfer."""
        return None

    def on_body(self, _piece: bytes, /) -> int | None:
        """Take a piece of the body. Return 0 to end the transfer."""
        return None

    def _on_open(self, *_: object) -> object:
        self.opens += 1
        return self.line if self.opens == 1 else pycurl.SOCKET_BAD

    def _on_header(self, line: bytes) -> int | None:
        self._header_lines += 1
        return 0 if self._header_lines > MOST_HEADER_LINES else self.on_header(line.lower())

    def _on_progress(self, *_: int) -> int:
        self._progress_calls += 1
        self.read_at = time.monotonic()
        return int(self._progress_calls % 16 == 0 and self.line.received() > MOST_WIRE_BYTES)

    def status(self) -> int:
        """Return the response's HTTP status, or 0."""
        return int(self.curl.getinfo(pycurl.RESPONSE_CODE))

    def in_handshake(self) -> bool:
        """Whether the TLS handshake has not succeeded."""
        return self._has_tls and not self.curl.getinfo(pycurl.APPCONNECT_TIME)

    def setup_failure(self, error: BaseException | None) -> ProbeError | None:
        """Return the result for libcurl's error if it has occurred before the request."""
        if isinstance(error, ProbeError):
            return error
        code = error.args[0] if error else None
        if code == pycurl.E_SSL_CACERT_BADFILE:
            note = "this node has no usable CA certificates; install the system's, or set checks.ca"
            return ProbeError(FindingCode.UNUSABLE, note=note)
        if code == pycurl.E_SSL_PINNEDPUBKEYNOTMATCH:
            return self._wrong_pin()
        if code == pycurl.E_PEER_FAILED_VERIFICATION:
            verified = self.curl.getinfo(pycurl.SSL_VERIFYRESULT)
            return ProbeError(FindingCode.BAD_CERTIFICATE, verified if verified > 1 else _OTHER_NAME)
        return ProbeError(FindingCode.GARBLED, Fault.TLS) if self.in_handshake() else None

    def _wrong_pin(self) -> ProbeError:
        chain = self.curl.getinfo_raw(pycurl.INFO_CERTINFO)
        note = f"the served certificate has the fingerprint {fingerprint(dict(chain[0]))}" if chain else ""
        return ProbeError(FindingCode.WRONG_PIN, note=note)

    def validity(self) -> Validity | None:
        """Return the dates of the first certificate to expire; None if they do not matter to the check.

        Raises ProbeError if the certificate does not match PIN."""
        if not self._reads_chain:
            return None
        chain = [dict(each) for each in self.curl.getinfo_raw(pycurl.INFO_CERTINFO)]
        if not self._verifies:
            if self.check.pin and not self.client.trust.matches(self.check.pin, chain[0]):
                raise self._wrong_pin()
            if self.check.certificate_days is None:
                return None
            del chain[1:]
        validity = self.client.trust.first_to_expire(chain)
        if self._verifies and validity.expires - time.time() > 2 * CERTIFICATE_NOTICE_DAYS * _DAY_S:
            if len(self.client.unread) >= MOST_CACHED:
                self.client.unread.clear()
            self.client.unread[self._origins] = UNREAD_CHAINS
        return validity


def judge_expiry(result: Result, check: Endpoint, validity: Validity | None) -> Result:
    """Apply CERT to a result, and return the result. validity: from CurlTransfer.validity."""
    if validity is None:
        return result

    days_left = math.floor((validity.expires - time.time()) / _DAY_S)
    if result.saw in PASSED and check.certificate_days and days_left < check.certificate_days:
        result.saw = FindingCode.CERTIFICATE_ENDS
        result.number = max(days_left, 0)
    note_expiry(result, check.dialed, validity, check.certificate_days or 0)
    return result


def note_expiry(result: Result, server: Target, validity: Validity, required_days: int = 0) -> None:
    """Add a certificate to the result if its owner should be notified. required_days: of CERT."""
    lifetime_s = validity.expires - validity.begins
    required_s = required_days * _DAY_S
    notice_s: float = CERTIFICATE_NOTICE_DAYS * _DAY_S
    if lifetime_s * _RENEWAL_OVERDUE < notice_s:
        notice_s = max(lifetime_s * _RENEWAL_OVERDUE - required_s, lifetime_s * _LEAST_NOTICE)

    fails_at = validity.expires - required_s
    if fails_at - time.time() < notice_s:
        result.expiring += (ExpiringCertificate(fails_at, server.host, server.port),)


class Handshake(CurlTransfer):
    """A TLS handshake without a request."""

    async def perform(self) -> Result:
        """The service's time excludes two round trips, which TLS 1.2 needs. Raises ProbeError."""
        try:
            await self.start({pycurl.CONNECT_ONLY: 1, pycurl.SSL_ENABLE_ALPN: self.offers_http})
        except pycurl.error as error:
            raise self.setup_failure(error) or ProbeError(FindingCode.GARBLED, Fault.TLS) from None
        took_s = self.curl.getinfo(pycurl.APPCONNECT_TIME) - self.line.round_trip_s
        result = Result(FindingCode.PASSED, service_s=self.line.service_s(took_s, self.read_at))
        return judge_expiry(result, self.check, self.validity())

    @property
    def offers_http(self) -> bool:
        """A server for another protocol may refuse a handshake that offers only HTTP (RFC 7301, 3.2)."""
        return TYPES[self.target.scheme].web
