"""A socket that speaks the Redis protocol to a node, with or without TLS.

hiredis encodes and parses. Importing redis-py would take longer than most commands run.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import hiredis

from super_node.security.unverified import unverified_context
from super_node.settings import SecuritySettings

Address = tuple[str, int]

_CHUNK_BYTES = 1 << 16
# Keepalive probes notice a dead node behind a silent subscription. Not every system has the last three.
_TCP_OPTIONS = {"TCP_NODELAY": 1, "TCP_KEEPIDLE": 30, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}


class ClosedError(ConnectionError):
    """The node has closed the connection."""


class RespConnection:
    """Connects at once, and never again. All methods but close() raise OSError, such as TimeoutError.

    With `text`, strings in replies are decoded."""

    def __init__(
        self, address: Address, timeout_s: float, tls: ssl.SSLContext | None, *, text: bool = False
    ) -> None:
        self._reader = hiredis.Reader(encoding="utf-8" if text else None, errors="replace")
        self._socket = _dial(address, timeout_s)
        if tls is not None:
            with self._socket as plain:
                self._socket = tls.wrap_socket(plain, server_hostname=address[0])

    def close(self) -> None:
        """Close the socket. Idempotent."""
        self._socket.close()

    def send(self, commands: Iterable[Sequence[str | bytes]], timeout_s: float) -> None:
        """Send the commands. The timeout applies to each wait, so a slow network can take a large batch."""
        self._socket.settimeout(timeout_s)
        unsent = memoryview(b"".join(map(_packed, commands)))
        while unsent:
            unsent = unsent[self._socket.send(unsent[:_CHUNK_BYTES]) :]

    def receive(self, timeout_s: float) -> Any:
        """Return the next reply or message. An error reply is returned as a hiredis.ReplyError."""
        try:
            while (reply := self._reader.gets()) is False:
                self._socket.settimeout(timeout_s)
                if not (data := self._socket.recv(_CHUNK_BYTES)):
                    raise ClosedError("closed the connection")
                self._reader.feed(data)
        # TypeError: a list as the key of a map. MemoryError: an array of an absurd length.
        except (hiredis.ProtocolError, TypeError, MemoryError) as error:
            raise ConnectionError(f"sent an invalid reply: {error}") from error
        return reply

    def poll(self, timeout_s: float) -> list[Any]:
        """Return a list with the next reply or message, or an empty list after the timeout."""
        try:
            return [self.receive(timeout_s)]
        except BlockingIOError, ssl.SSLWantReadError:  # the timeout is 0
            return []
        except TimeoutError as error:
            if error.errno is not None:  # the keepalive probes have failed
                raise
            return []


def _packed(words: Sequence[str | bytes]) -> bytes:
    """An argument from the command line can contain surrogates, which hiredis cannot encode."""
    encoded: Any = tuple(each.encode(errors="replace") if isinstance(each, str) else each for each in words)
    return bytes(hiredis.pack_command(encoded))


def _dial(address: Address, timeout_s: float) -> socket.socket:
    try:
        sock = socket.create_connection(address, timeout_s)
    except UnicodeError as error:
        raise OSError(f"the host name is invalid: {error}") from error
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _TCP_OPTIONS.items():
        if hasattr(socket, name):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
    return sock


def tls_context(options: Mapping[str, Any]) -> ssl.SSLContext | None:
    """Return the context for the result of `login_options`, or None without TLS. Raises OSError."""
    if "ssl" not in options:
        return None
    context = ssl.create_default_context(cafile=options["ssl_ca_certs"])
    if "ssl_certfile" in options:
        context.load_cert_chain(options["ssl_certfile"], options["ssl_keyfile"], password="")
    return context


def client_files(security: SecuritySettings) -> dict[str, Path]:
    """The files that a client needs for TLS, by redis-py's names for them."""
    if not (security.client_tls and security.tls.ca):
        return {}
    files = {"ssl_ca_certs": Path(security.tls.ca)}
    if security.login.user is not None and security.login.secret is None:
        certificate = files["ssl_ca_certs"].with_name(f"client-{security.login.user}.pem")
        files |= {"ssl_certfile": certificate, "ssl_keyfile": certificate.with_suffix(".key")}
    return files


def shown_at(address: tuple[str, int], timeout_s: float) -> bytes:
    """The certificate of the server there, in DER and not checked; empty if it speaks no TLS."""
    context = unverified_context()
    try:
        with _dial(address, timeout_s) as sock, context.wrap_socket(sock) as tls:
            return tls.getpeercert(binary_form=True) or b""
    except OSError:
        return b""
