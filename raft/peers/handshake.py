"""The handshake of a peer connection: who is there, and is it one of us.

The dialer sends Hello; the accepting side answers Welcome, or Refused with the reason, and closes. Until then
it reads not one byte beyond the hello and no hello above MAX_HELLO_BYTES. From then on the connection is
one-way: only the dialer sends. All of it runs in helper threads with blocking sockets and one deadline for
the whole exchange, so that a silent or slow stranger costs a helper thread for DEADLINE_S seconds and nothing
else. raft/peers/members.py decides who is let in; both sides check the other.

With `security.tls` all of it goes through TLS: the certificate says which node the other side speaks for.
"""

from __future__ import annotations

import logging
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple, TypeVar

import msgspec

from super_node.raft.modes import configured_name
from super_node.raft.peers.frames import (
    DECODE_ERRORS,
    MAX_HELLO_BYTES,
    BadVersionError,
    FrameDecoder,
    FrameError,
    FrameType,
    encode_frame,
)
from super_node.runtime.rules import FIRST
from super_node.runtime.sockets import Stream
from super_node.security.tls import FIRST_BYTE, Certificates, TlsSocket, node_name, reason

PROTOCOL_VERSION = 2  # what the messages mean; WIRE_VERSION in frames.py is how they are framed
DEADLINE_S = 2.0

# A connection whose bytes nobody acknowledges for so long is dead: dial again instead of waiting for TCP's
# doubling retransmission timer, which after a network partition may sleep long after the network has healed.
USER_TIMEOUT_MS = 2000
_KEEPALIVE = ((socket.TCP_KEEPIDLE, 2), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 3))  # seconds, count

Address = tuple[str, int]  # a host and a raft port
Mark = tuple[int, int]  # a term and a log index
NOTHING: Mark = (0, 0)


class PeerAddress(NamedTuple):
    """Where a peer's raft port is. identity: the name of its data directory as this node's configuration has
    recorded it; "": not recorded, any will do."""

    host: str
    raft_port: int
    identity: str = ""


class Hello(msgspec.Struct, frozen=True):
    """The dialer's introduction. run_id is new with every start of its process.

    identity: the name of its data directory. cluster_id: the cluster's random name, "" while it knows none.
    host, raft_port: where it listens itself. to_identity: the identity that it has recorded for the node it
    dials, "" for none: so a node that has lost its disk is told in both directions. newest_rules: that it can
    apply (runtime/rules.py). confirmed: what to_identity has confirmed to it (raft/peers/confirmations.py).
    dialed: the address at which it has reached the other node.
    """

    cluster: str
    protocol: int
    from_id: int
    to_id: int
    run_id: str
    identity: str = ""
    cluster_id: str = ""
    host: str = ""
    raft_port: int = 0
    to_identity: str = ""
    newest_rules: int = FIRST
    confirmed: Mark = NOTHING
    dialed: Address = ("", 0)


class Welcome(msgspec.Struct, frozen=True):
    """The accepting side's: come in. The fields say of it what those of Hello say of the dialer."""

    node_id: int
    run_id: str
    identity: str = ""
    cluster_id: str = ""
    newest_rules: int = FIRST
    confirmed: Mark = NOTHING


class _Protocol(msgspec.Struct, frozen=True):
    """What every version's hello has: it is read first, the rest may mean something else in another one."""

    protocol: int


class Refused(msgspec.Struct, frozen=True):
    """The accepting side's: no. cause is one stable word, reason is for people."""

    cause: str
    reason: str


class HandshakeError(Exception):
    """The handshake failed. cause is one stable word (for rate-limited logs), the text is for people.

    peer_id: who the other side says it is, None if it has not said.
    """

    def __init__(self, cause: str, reason: str, peer_id: int | None = None) -> None:
        super().__init__(reason)
        self.cause = cause
        self.peer_id = peer_id

    @property
    def level(self) -> int:
        """How loudly to log it: a lost data directory or an old release stays so until an operator acts."""
        return logging.ERROR if self.cause in ("identity", "rules") else logging.WARNING


class RefusedByPeerError(HandshakeError):
    """The other side refused this node and said why."""


class NoTlsError(HandshakeError):
    """The other side has ended the TLS handshake without a word, as one does that runs without TLS."""


def wrap_outgoing(sock: socket.socket, certificates: Certificates | None) -> Stream:
    """Make a freshly connected socket a peer's socket. Dialer threads."""
    _tune(sock)
    return sock if certificates is None else TlsSocket(sock, certificates.current.dial, server=False)


def wrap_incoming(
    sock: socket.socket, certificates: Certificates | None, deadline_s: float = DEADLINE_S
) -> Stream:
    """Make a freshly accepted socket a peer's socket: one that speaks TLS if the dialer does. Raises
    HandshakeError if this node does not. Handshake threads."""
    _tune(sock)
    sock.settimeout(deadline_s)
    with _as_handshake_error():
        if sock.recv(1, socket.MSG_PEEK) != FIRST_BYTE:
            return sock
    if certificates is None:
        text = "the dialer uses TLS, but this node does not: set security.tls in its config.yaml"
        raise HandshakeError("tls", text)
    return TlsSocket(sock, certificates.current.peers, server=True)


def check_dialer(sock: Stream, hello: Hello, certificates: Certificates | None) -> None:
    """Whether the one who said hello may speak for node from_id. Raises HandshakeError."""
    if isinstance(sock, TlsSocket):
        _check_certificate(sock, hello.cluster, hello.from_id)
    elif certificates is not None and not certificates.migrating:
        text = f"node {hello.from_id} connects without TLS, which this cluster requires: set security.tls"
        raise HandshakeError("plain", f"{text} in its config.yaml", hello.from_id)


def _check_certificate(sock: TlsSocket, cluster: str, node_id: int) -> None:
    wanted = node_name(configured_name(cluster), node_id)
    names = sock.names()
    if wanted not in names:
        text = f"the certificate is for {' and '.join(names)[:300] or 'nobody'}, not for {wanted[:300]}"
        raise HandshakeError("certificate", f"{text}: give each node its own certificate", node_id)


def _tune(sock: socket.socket) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE:
        sock.setsockopt(socket.IPPROTO_TCP, option, value)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, USER_TIMEOUT_MS)


def introduce(sock: Stream, hello: Hello, deadline_s: float = DEADLINE_S) -> Welcome:
    """The dialing side: send hello on a connected blocking socket and wait for the answer. With TLS nobody
    hears the hello but the node it is for.

    deadline_s bounds the whole exchange. Raises RefusedByPeerError, HandshakeError, OSError. The caller
    closes the socket on any of them.
    """
    until = time.monotonic() + deadline_s
    with _as_handshake_error():
        sock.settimeout(deadline_s)
        if isinstance(sock, TlsSocket):
            _begin_tls(sock)
            _check_certificate(sock, hello.cluster, hello.to_id)
        _send(sock, FrameType.HELLO, hello)
        frame_type, payload = _read_frame(sock, until)
    if frame_type is FrameType.REFUSED:
        refused = _decode(payload, Refused)
        raise RefusedByPeerError(refused.cause[:40], f"the peer refuses this node: {refused.reason[:400]}")
    if frame_type is not FrameType.WELCOME:
        raise HandshakeError("garbage", f"the peer answers hello with a {frame_type.name} frame")
    welcome = _decode(payload, Welcome)
    if welcome.node_id != hello.to_id:
        raise HandshakeError("target", f"node {welcome.node_id} responded instead of node {hello.to_id}")
    return welcome


def _begin_tls(sock: TlsSocket) -> None:
    try:
        sock.handshake()
    except ConnectionError:
        text = "the peer closed the connection in the TLS handshake: if it runs without TLS, set security.tls"
        raise NoTlsError("tls", f"{text} in its config.yaml") from None


def receive(sock: Stream, admit: Callable[[Hello], Welcome], deadline_s: float = DEADLINE_S) -> Hello:
    """The accepting side: read the hello from a blocking socket, verify it and answer it.

    admit gives the answer, or raises HandshakeError. That is raised here too, after telling the other side
    why, if it is one that would understand; also OSError. The caller then closes the socket.
    """
    until = time.monotonic() + deadline_s
    try:
        with _as_handshake_error():
            frame_type, payload = _read_frame(sock, until)
        if frame_type is not FrameType.HELLO:
            raise HandshakeError("garbage", f"the first frame is a {frame_type.name} frame, not a hello")
        hello = _decode_hello(payload)
        welcome = admit(hello)
    except HandshakeError as failure:
        if failure.cause not in ("garbage", "silence", "closed", "tls"):  # a stranger; TLS has told why
            why = str(failure).encode()[:600].decode(errors="ignore")
            _send(sock, FrameType.REFUSED, Refused(failure.cause, why))
        raise
    sock.settimeout(max(0.001, until - time.monotonic()))
    _send(sock, FrameType.WELCOME, welcome)
    return hello


def _decode_hello(payload: bytes) -> Hello:
    theirs = _decode(payload, _Protocol).protocol
    if theirs != PROTOCOL_VERSION:
        text = f"the dialer speaks protocol version {theirs}, the node it dialed speaks {PROTOCOL_VERSION}"
        raise HandshakeError("version", f"{text}: run the same release on both")
    return _decode(payload, Hello)


def _send(sock: Stream, frame_type: FrameType, content: Hello | Welcome | Refused) -> None:
    """The send buffer is fresh and empty, so this neither blocks nor sends a part."""
    sock.sendall(encode_frame(frame_type, msgspec.msgpack.encode(content), MAX_HELLO_BYTES))


def _read_frame(sock: Stream, until: float) -> tuple[FrameType, bytes]:
    """Exactly one frame of at most MAX_HELLO_BYTES of payload, by the time until (monotonic seconds)."""
    decoder = FrameDecoder(MAX_HELLO_BYTES)
    while True:
        left_s = until - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        sock.settimeout(left_s)
        data = sock.recv(decoder.missing_bytes)
        if not data:
            raise HandshakeError("closed", "the peer closed the connection in the handshake")
        frames = decoder.feed(data)
        if frames:
            return frames[0]


_T = TypeVar("_T")


def _decode(payload: bytes, kind: type[_T]) -> _T:
    try:
        return msgspec.msgpack.decode(payload, type=kind)
    except DECODE_ERRORS as error:
        raise HandshakeError("garbage", f"not a {kind.__name__}: {error}") from error


@contextmanager
def _as_handshake_error() -> Iterator[None]:
    try:
        yield
    except TimeoutError:
        raise HandshakeError("silence", "the peer did not finish the handshake in time") from None
    except ssl.SSLError as error:
        raise HandshakeError("tls", f"TLS fails: {reason(error)}") from error
    except FrameError as error:
        cause = "version" if isinstance(error, BadVersionError) else "garbage"
        raise HandshakeError(cause, str(error)) from error
