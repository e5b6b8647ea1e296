"""A socket that speaks TLS, on which one thread may send while another receives."""

from __future__ import annotations

import errno
import socket
import ssl
import threading
import time
from contextlib import suppress
from typing import Any

from ..system.sockets import Buffer, receive, send

FIRST_BYTE = b"\x16"  # of every TLS connection
RECORD_BYTES = 17 * 1024  # the largest piece that TLS encrypts in one, with what it adds
_PIECE_BYTES = 48 * 1024  # what is encrypted at a time: sockets.py sends up to 64 KiB without a pause


class _Memory(threading.local):
    """Where a thread takes encrypted bytes to."""

    def __init__(self) -> None:
        self.buffer = Buffer(256 * 1024)


_memory = _Memory()


class TlsSocket:
    """A connected TCP socket that speaks TLS, with the methods of socket.socket that this program uses.

    One thread may send while another one receives, if the socket does not block. ssl.SSLSocket crashes
    CPython then (issue 151508), so all calls of OpenSSL work on memory and are made under a lock; the bytes
    go through the plain socket. The handshake is part of the first call that sends or receives. Errors of TLS
    are ssl.SSLError, an OSError: reason() says what is wrong.
    """

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, *, server: bool) -> None:
        self._sock = sock
        self._timeout = sock.gettimeout()  # None: blocks; 0: does not
        self._until = 0.0  # when the call under way has to end, if there is a timeout
        self._received, self._to_send = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._received, self._to_send, server_side=server)
        self._lock = threading.Lock()
        self._ready = False  # the handshake is done
        self._unread = False  # OpenSSL may have more to give without new bytes
        self._taken = 0  # encrypted bytes since the handshake, or since they gave any data
        self._encrypted = b""  # what the kernel has not taken yet
        self._encrypted_size = 0  # how many of the caller's bytes that is
        self.more = False  # whether the kernel may have more, after recv_into

    def handshake(self) -> None:
        """Take the handshake as far as it goes. BlockingIOError: the other side has to say something first.
        ssl.SSLError: it has failed, and the other side was told why."""
        with self._lock:
            self._begin()

    def names(self) -> tuple[str, ...]:
        """The URIs in the other side's certificate; none without a certificate. After the handshake."""
        with self._lock:
            certificate = self._tls.getpeercert() or {}
        found: tuple[tuple[str, str], ...] = certificate.get("subjectAltName", ())  # type: ignore[assignment]
        return tuple(name for kind, name in found if kind == "URI")

    def send(self, data: bytes | memoryview) -> int:
        """As socket.send: how many bytes it took. After BlockingIOError, which takes none, the next call must
        begin with the same bytes: they may be on their way already."""
        with self._lock:
            self._begin()
            if not self._encrypted_size:
                piece = data[:_PIECE_BYTES]
                self._tls.write(piece)
                self._encrypted_size = len(piece)
            self._push()
            size, self._encrypted_size = self._encrypted_size, 0
            return size

    def sendall(self, data: bytes) -> None:
        """As socket.sendall, of a blocking socket."""
        rest = memoryview(data)
        while rest:
            rest = rest[self.send(rest) :]

    def recv(self, most: int) -> bytes:
        """As socket.recv. What is left over is there for the next call, and epoll does not tell of it."""
        with self._lock:
            self._begin()
            while True:
                try:
                    data = self._tls.read(most)
                except ssl.SSLWantReadError:
                    if not self._fetch(RECORD_BYTES):
                        return b""
                except ssl.SSLZeroReturnError:
                    return b""
                else:
                    self._unread, self._taken = True, 0
                    return data

    def recv_into(self, buffer: memoryview, most: int = 0) -> int:
        """As socket.recv_into of a non-blocking socket, with a buffer of more than RECORD_BYTES.

        Takes `most` bytes (0: as many as there is room for) from the kernel and gives all that they hold,
        which may be more. So nothing is left over that epoll does not tell of. `more` says whether the kernel
        may have more.
        """
        self.more = True
        room = len(buffer) - RECORD_BYTES  # an earlier call may have left the beginning of a record
        with self._lock:
            self._begin()
            while True:
                size, ended = self._read(buffer) if self._unread else (0, False)
                if size or ended:
                    self._taken = 0
                    return size
                if not self._fetch(min(most, room) if most > 0 else room):
                    return 0

    def _read(self, buffer: memoryview) -> tuple[int, bool]:
        """All that can be decrypted: how many bytes, and whether the other side has ended the stream."""
        size = 0
        while size < len(buffer):
            try:
                count: int = self._tls.read(len(buffer) - size, buffer[size:])  # type: ignore[assignment]
            except ssl.SSLWantReadError:
                self._unread = False
                return size, False
            except ssl.SSLZeroReturnError:
                count = 0
            if not count:  # the other side has said that the stream ends, whatever it still sends
                self.more = True  # the end is still to be told
                return size, not size
            size += count
            if not self._received.pending and size < len(buffer):
                self._unread = False  # that was all; OpenSSL gives the interpreter's lock away to say so
                break
        return size, False

    def _begin(self) -> None:
        """Of each call: a timeout counts for all of it, however slowly bytes drip in; the handshake comes
        first."""
        if self._timeout:
            self._until = time.monotonic() + self._timeout
        if not self._ready:
            self._shake_hands()

    def _limit(self) -> None:
        if self._timeout:
            self._sock.settimeout(max(0.001, self._until - time.monotonic()))

    def _fetch(self, most: int) -> bool:
        """Take encrypted bytes from the kernel; False at the end of the stream. More than a record
        without any data ends the connection: the other side could ask for new keys without end, each of which
        costs 30 µs and perhaps an answer that waits here."""
        if self._ready and max(self._taken, self._to_send.pending) > RECORD_BYTES:
            raise ConnectionAbortedError(errno.ECONNABORTED, "the peer sends TLS records, but no data")
        if self._timeout == 0:
            buffer = _memory.buffer
            most = min(most, buffer.size)
            size = receive(self._sock, buffer, most)
            self._received.write(buffer.view[:size])
        else:
            self._limit()
            size = self._received.write(self._sock.recv(most))
        self._taken += size
        self.more = size == most
        self._unread = True
        return size > 0

    def _shake_hands(self) -> None:
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                self._push()
            except ssl.SSLError:
                with suppress(OSError):
                    self._push()  # the reason, for the other side
                raise
            else:
                self._push()
                self._ready = self._unread = True
                self._taken = 0
                return
            if not self._fetch(RECORD_BYTES):
                raise ConnectionResetError(errno.ECONNRESET, "closed in the TLS handshake")

    def _push(self) -> None:
        """Send what is encrypted. BlockingIOError: something is left."""
        self._encrypted += self._to_send.read()
        while self._encrypted:
            if self._timeout == 0:
                sent = send(self._sock, self._encrypted)
                if sent < len(self._encrypted):
                    self._encrypted = self._encrypted[sent:]
                    raise BlockingIOError(errno.EAGAIN, "the socket's send buffer is full")
            else:
                self._limit()
                sent = self._sock.send(self._encrypted)
            self._encrypted = self._encrypted[sent:]

    def shutdown(self, how: int) -> None:
        """As socket.shutdown; the other side hears that the stream ends here and was not cut off."""
        if how == socket.SHUT_WR:
            with self._lock, suppress(OSError):
                if self._ready:
                    with suppress(ssl.SSLError):
                        self._tls.unwrap()
                    self._push()
        self._sock.shutdown(how)

    # The rest is the plain socket's.

    def fileno(self) -> int:
        return self._sock.fileno()

    def setblocking(self, flag: bool) -> None:
        self.settimeout(None if flag else 0)

    def settimeout(self, seconds: float | None) -> None:
        self._timeout = seconds
        self._sock.settimeout(seconds)

    def getsockname(self) -> Any:
        return self._sock.getsockname()

    def close(self) -> None:
        self._sock.close()


def reason(error: OSError) -> str:
    """What is wrong, in one line without OpenSSL's own source files."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the certificate is refused: {error.verify_message}"
    if isinstance(error, ssl.SSLError) and error.reason:
        return error.reason.replace("_", " ").lower()
    return error.strerror or str(error)
