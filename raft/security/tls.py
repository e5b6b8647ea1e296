"""TLS on a node's three ports: the certificate and the CAs that it trusts, and sockets that speak TLS.

A certificate says in a URI what it is for: `super-node://CLUSTER/node/N` speaks for node N alone,
`super-node://CLUSTER/client/NAME` logs user NAME in on the client port and is refused on the raft port.
"""

from __future__ import annotations

import errno
import logging
import re
import socket
import ssl
import threading
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, unquote

from super_node.runtime.program import PROGRAM

from ..settings import TlsSettings
from ..system.sockets import Buffer, receive, send
from .certificate_fields import CertificateFields, parse_certificate
from .pem import UnfitFileError, first_in_der, for_openssl

FIRST_BYTE = b"\x16"  # of every TLS connection
RECORD_BYTES = 17 * 1024  # the largest piece that TLS encrypts in one, with what it adds
_PIECE_BYTES = 48 * 1024  # what is encrypted at a time: sockets.py sends up to 64 KiB without a pause
_NAME = re.compile(r"super-node://([^/]*)/(node|client)/([^/]*)")
_NOT_NOW = (9, 10)  # OpenSSL's codes for a certificate that is not valid yet, or any more

log = logging.getLogger(__name__)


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

    def user(self, cluster: str) -> str:
        """Whom the other side's certificate logs in; "": nobody. After the handshake."""
        begin = client_name(cluster, "")
        return next((unquote(name[len(begin) :]) for name in self.names() if name.startswith(begin)), "")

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


# --- What a node trusts, and who it says it is ---


def node_name(cluster: str, node_id: int) -> str:
    """The name in the certificate of a node."""
    return f"super-node://{quote(cluster, safe='')}/node/{node_id}"


def client_name(cluster: str, user: str) -> str:
    """The name in the certificate of a client."""
    return f"super-node://{quote(cluster, safe='')}/client/{quote(user, safe='')}"


class Holder(NamedTuple):
    """Whom a certificate is for. kind: "node" or "client"; name: the node's id, or the user."""

    cluster: str
    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name} of cluster {self.cluster!r}"

    @property
    def fix(self) -> str:
        """How it gets a new certificate."""
        return (
            f"on the machine that has ca.key, move {self.kind}-{self.name}.* away, run `{PROGRAM} certs "
            f"{self.kind} {self.name}`, and copy the new files over the old ones"
        )


def holders(certificate: CertificateFields) -> list[Holder]:
    """Whom the certificate names; nobody if it was not made for super node."""
    return [
        Holder(*map(unquote, name.groups())) for uri in certificate.uris if (name := _NAME.fullmatch(uri))
    ]


class OutOfDateError(OSError):
    """A node's certificate has expired, or is not valid yet."""


def out_of_date(certificate: CertificateFields) -> str | None:
    """When the certificate is valid, in words, unless that is now."""
    if certificate.not_before <= datetime.now(UTC) <= certificate.not_after:
        return None
    return f"is valid from {certificate.not_before} until {certificate.not_after}, not now"


class Files(NamedTuple):
    """Where a node's certificate, its key and the CAs are, all in PEM. Two CAs may stand in one file: so a CA
    can be changed."""

    cert: Path
    key: Path
    ca: Path

    def stamp(self) -> tuple[tuple[int, int, int], ...]:
        """Differs once a file was written, replaced or removed."""
        return tuple(map(stamp, self))


def stamp(path: Path) -> tuple[int, int, int]:
    """Differs once the file was written, replaced or removed."""
    try:
        found = path.stat()
    except OSError:
        return 0, 0, 0
    return found.st_mtime_ns, found.st_ino, found.st_size


class Contexts(NamedTuple):
    """What the files gave, for each use: peers as they dial and are dialed; clients and browsers, which may
    show a certificate or none; browsers that are not asked for one."""

    dial: ssl.SSLContext
    peers: ssl.SSLContext
    clients: ssl.SSLContext
    anybody: ssl.SSLContext
    expires: datetime


class Certificates:
    """A node's TLS on all ports. `current` is replaced when the files have changed; a context in use never
    changes. Any thread reads `current`; one thread calls refresh(). migrating: a client without TLS is
    served as well. holder: whom the certificate has to be for."""

    def __init__(self, files: Files, *, migrating: bool = False, holder: Holder | None = None) -> None:
        """Raises OSError: a file cannot be used, and why."""
        self.files = files
        self._holder = holder
        self._seen = files.stamp()
        self.migrating = migrating
        self.current = load(files, holder)

    @property
    def expires_s(self) -> float:
        """When the certificate ends, in seconds since the epoch."""
        return self.current.expires.timestamp()

    def refresh(self) -> None:
        """Take the files anew if they have changed. Files that cannot be used leave everything as it is."""
        stamp = self.files.stamp()
        if stamp == self._seen:
            return
        self._seen = stamp
        try:
            self.current = load(self.files, self._holder)
        except OSError as error:
            log.error("the changed certificate is rejected, and the previous one remains in use: %s", error)
        else:
            log.info("the changed certificate is in use, and is valid until %s", self.current.expires)


def files_of(settings: TlsSettings, node_id: int) -> Files:
    """Return the files that `security.tls` names for this node."""
    names = (settings.cert or "", settings.key or "", settings.ca or "")
    return Files(*(Path(name.replace("{id}", str(node_id))) for name in names))


def certificates_of(settings: TlsSettings, node_id: int, cluster: str | None = None) -> Certificates | None:
    """What `security.tls` names for this node of the cluster; None: it has no TLS. Raises as load()."""
    if settings.cert is None:
        return None
    files = files_of(settings, node_id)
    holder = None if cluster is None else Holder(cluster, "node", str(node_id))
    try:
        return Certificates(files, migrating=settings.migrating, holder=holder)
    except OSError as error:
        raise type(error)(f"security.tls: {error}") from error


def load(files: Files, holder: Holder | None = None) -> Contexts:
    """holder: whom the certificate has to be for. Raises OSError: a file cannot be used, and why;
    UnfitFileError unless it is missing or the clock may be wrong."""
    certificate = parse_certificate(first_in_der(files.cert))
    if problem := out_of_date(certificate):
        raise OutOfDateError(f"{files.cert} {problem}: {holder.fix if holder else 'make a new certificate'}")
    cert, key, ca = map(for_openssl, files, ("certificate", "key", "certificate"), strict=True)

    def context(server: bool, oldest: ssl.TLSVersion, verify: ssl.VerifyMode) -> ssl.SSLContext:
        made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
        made.minimum_version = oldest
        made.check_hostname = False  # a node is known by its name, not by its address
        made.verify_mode = verify
        made.options |= ssl.OP_NO_RENEGOTIATION
        try:
            made.load_cert_chain(cert, key, password="")  # or OpenSSL asks at the terminal
        except ssl.SSLError as error:
            raise UnfitFileError(f"{files.key} is not the key of {files.cert}: {reason(error)}") from None
        try:
            made.load_verify_locations(ca)
        except ssl.SSLError as error:
            raise UnfitFileError(f"{files.ca} is damaged; copy it again: {reason(error)}") from None
        if server:
            made.num_tickets = 0  # nobody here resumes a session
        return made

    newest, usual = ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2
    contexts = Contexts(
        dial=context(False, newest, ssl.CERT_REQUIRED),
        peers=context(True, newest, ssl.CERT_REQUIRED),
        clients=context(True, usual, ssl.CERT_OPTIONAL),
        anybody=context(True, usual, ssl.CERT_NONE),
        expires=certificate.not_after,
    )
    # A node without peers may show its clients a certificate from elsewhere, which names nobody.
    if holder is not None and (named := holders(certificate)):
        if holder not in named:
            setting = "security.tls.cert" if named[0].cluster == holder.cluster else "cluster.name"
            raise UnfitFileError(
                f"{files.cert} is for {named[0]}, but this is {holder}. If {setting} is right: {holder.fix}"
            )
        _check_signature(contexts, files, holder)
    return contexts


def _check_signature(contexts: Contexts, files: Files, holder: Holder) -> None:
    """The node dials itself, in memory: so OpenSSL judges its certificate as it will for the peers."""
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    dialer = contexts.dial.wrap_bio(back, there)
    dialed = contexts.peers.wrap_bio(there, back, server_side=True)
    try:
        for side in (dialer, dialed, dialer):
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError as error:
        if error.verify_code in _NOT_NOW:
            raise OSError(f"{files.ca}: {error.verify_message}: set the clock, or change the CA") from None
        raise UnfitFileError(
            f"{files.cert} is not signed by a CA in {files.ca} ({error.verify_message}): one of the files "
            f"belongs to another cluster. If {files.ca} is right: {holder.fix}"
        ) from None
