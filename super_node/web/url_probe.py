"""Requests a public URL of the cluster as a job does, without exhausting the certificate authority.

A TLS handshake makes Caddy request a missing certificate, and waits while Caddy tries. Caddy's own backoff
begins anew with each such handshake, and Let's Encrypt allows five failed validations an hour for a name. So
failed handshakes are repeated ever more rarely. All other faults are retested at once.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import NamedTuple
from urllib.parse import urlsplit

from super_node.runtime.backoff import Backoff

TIMEOUT_S = 10  # as in the printed cron line
ROUND_S = 60  # the handshakes of a round wait for the same request to the authority
FIRST_PAUSE_S = 60
LONGEST_PAUSE_S = 40 * 60
_RENEWAL_BEGINS = 2 / 3  # of a certificate's lifetime
_CLOSED = (ssl.SSLEOFError, ssl.SSLZeroReturnError, ConnectionError)


class UrlFault(NamedTuple):
    """Why a push would fail. is_stranger: a server that is not this cluster has answered. is_handshake: the
    proxy may lack a certificate, so the probe backs off."""

    text: str
    is_stranger: bool = False
    is_handshake: bool = False


class _HandshakeError(Exception):
    """The TLS handshake has failed, or was left out because earlier handshakes have failed."""


class UrlProbe:
    """Owned by one thread. validity: of the latest certificate that was accepted, in epoch seconds."""

    def __init__(self, url: str, clock: Callable[[], float] = time.monotonic) -> None:
        self.url = url
        self.validity: tuple[int, int] | None = None
        self.backoff = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S, round_s=ROUND_S, clock=clock)
        self._certified_address = ""  # that has served this certificate, and has been reachable ever since
        self._failed_addresses: set[str] = set()
        self._handshake_fault = ""

    def fault(self, path: str, expected: bytes, tls: Callable[[], ssl.SSLContext]) -> UrlFault | None:
        """Return why a request for this path fails. Like the cron line, it follows no redirect."""
        try:
            url = urlsplit(self.url)
            with closing(
                HTTPSConnection(url.netloc, timeout=TIMEOUT_S, context=tls())
                if url.scheme == "https"
                else HTTPConnection(url.netloc, timeout=TIMEOUT_S)
            ) as connection:
                if url.scheme == "https":
                    connection.sock = self._connect(connection.host, connection.port, tls())
                connection.request("GET", url.path + path, headers={"User-Agent": "super-node"})
                with connection.getresponse() as response:
                    if response.status != 200:
                        return UrlFault(f"HTTP status {response.status}")
                    is_ours = response.read(len(expected) + 1) == expected
        except _HandshakeError:
            return UrlFault(self._handshake_fault, is_handshake=True)
        except ssl.SSLCertVerificationError as error:
            return UrlFault(f"its certificate is not accepted: {error.verify_message}", is_stranger=True)
        except OSError as error:
            return UrlFault(_reason(error))
        except (HTTPException, ValueError) as error:
            return UrlFault(f"{error!r:.200}")
        return None if is_ours else UrlFault("the response is not from this cluster", is_stranger=True)

    def _connect(self, host: str, port: int, context: ssl.SSLContext) -> ssl.SSLSocket:
        """Open a TCP connection even during a pause. It shows that the proxy has stopped or has moved."""
        try:
            plain = socket.create_connection((host, port), TIMEOUT_S)
        except OSError as error:
            self._certified_address = ""
            if isinstance(error, ConnectionRefusedError):
                self._end_backoff()
            raise

        with plain:
            address = plain.getpeername()[0]
            if self.backoff.wait_s and address in self._failed_addresses:
                raise _HandshakeError
            try:
                secure = context.wrap_socket(plain, server_hostname=host)
            except OSError as error:
                if not self._may_lack_certificate(address, error):
                    raise
                self._note_failed_handshake(address, error)
                raise _HandshakeError from None

        self._end_backoff()
        self._certified_address = address
        self.validity = _validity_of(secure)
        return secure

    def _may_lack_certificate(self, address: str, error: OSError) -> bool:
        """Caddy then hangs or sends an alert. A load balancer without a backend closes the connection."""
        if isinstance(error, (ssl.SSLCertVerificationError, *_CLOSED)):
            return False
        if self.validity is None or address != self._certified_address:
            return True
        begins_s, ends_s = self.validity
        return time.time() >= begins_s + (ends_s - begins_s) * _RENEWAL_BEGINS

    def _note_failed_handshake(self, address: str, error: OSError) -> None:
        if address not in self._failed_addresses:  # another machine has its own account at the authority
            self._failed_addresses.add(address)
            self.backoff.reset()
        # An immediate alert usually means that the proxy does not know the name yet.
        self.backoff.failed(is_costly=isinstance(error, TimeoutError))
        self._handshake_fault = _reason(error)

    def _end_backoff(self) -> None:
        self._failed_addresses.clear()
        self.backoff.reset()


def _reason(error: OSError) -> str:
    return error.strerror or str(error) or type(error).__name__


def _validity_of(connection: ssl.SSLSocket) -> tuple[int, int]:
    certificate = connection.getpeercert() or {}
    begins = ssl.cert_time_to_seconds(str(certificate.get("notBefore")))
    ends = ssl.cert_time_to_seconds(str(certificate.get("notAfter")))
    return begins, ends
