"""The handshake on a connection between two nodes, in which each side identifies itself to the other.

1. The *dialer*, the node that has opened the connection, sends Hello. The accepting side reads no byte beyond
   that frame, and rejects a payload that is longer than MAX_HELLO_BYTES.
2. The accepting side replies with Welcome. Or it replies with Refused, which has the reason, and closes the
   connection.
3. From then on the connection is one-way: only the dialer sends.

Each side checks the other, and raft/peers/members.py decides which nodes are admitted.

The handshake runs in a helper thread, on a blocking socket, with one deadline for the whole exchange.
A silent or slow stranger therefore costs only one helper thread for DEADLINE_S seconds.

With `security.tls`, the whole connection uses TLS, and each side's certificate proves its node id.

A RaftClient begins with the same handshake, but with CLIENT_PROTOCOL and without a node id. Both sides then
send the messages of raft/calls/client_messages.py. Such a connection never carries a message of the Raft.
"""

from __future__ import annotations

import logging
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import msgspec

from ..security.certificates import Certificates, holders, node_name
from ..security.tls import FIRST_BYTE, TlsSocket, reason
from ..settings.modes import configured_name
from ..system.sockets import Stream
from ..version import FIRST_RULES
from .frames import (
    DECODE_ERRORS,
    MAX_HELLO_BYTES,
    BadVersionError,
    FrameDecoder,
    FrameError,
    FrameType,
    encode_frame,
)

PROTOCOL_VERSION = 2  # the version of the messages' meaning. WIRE_VERSION in frames.py covers their framing.
CLIENT_PROTOCOL = 101  # the same for the messages between a RaftClient and a node
DEADLINE_S = 2.0

# A connection is closed and redialed if its data stays unacknowledged for this long. TCP alone doubles its
# retransmission timer, so after a network partition it could stay silent long after the network has healed.
USER_TIMEOUT_MS = 2000
# TCP probes a connection after 2 s of silence, and then once a second, up to 3 times.
_KEEPALIVE = ((socket.TCP_KEEPIDLE, 2), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 3))

_OWN_CERTIFICATE = "give each node its own certificate"
_CORRECT_SETTINGS = "correct cluster.name or cluster.nodes in the client's settings"
CERTIFY_CLIENT = "run `super-raft certs client NAME`, and give the client the settings that it prints"

Address = tuple[str, int]  # a host and a raft port
# A term and a log index that a node has confirmed to be on its disk. If the node later has a lower term or a
# shorter log, its disk was restored to an older state (raft/peers/confirmations.py).
Mark = tuple[int, int]
NO_MARK: Mark = (0, 0)


class PeerAddress(NamedTuple):
    """The address of a peer's raft port, and the identity that the peer must present."""

    host: str
    raft_port: int
    # The random id of the peer's data directory, as recorded in this node's Raft configuration. If it is
    # "", any identity is accepted.
    identity: str = ""


class Hello(msgspec.Struct, frozen=True):
    """The first message on a connection, in which the dialer identifies itself."""

    cluster: str  # the cluster's name
    protocol: int  # the dialer's PROTOCOL_VERSION, or CLIENT_PROTOCOL
    from_id: int
    to_id: int
    run_id: str  # identifies the dialer's process, and changes with every start
    identity: str = ""  # the random id of the dialer's data directory
    cluster_id: str = ""  # the cluster's random id, or "" if the dialer has none yet
    host: str = ""  # `host` and `raft_port` are the dialer's own listening address.
    raft_port: int = 0
    # The identity that the dialer has recorded for the accepting node, or "". With this field, a node that
    # has lost its disk detects the loss when it is dialed, and not only when its own dial is refused.
    to_identity: str = ""
    # A *rules version* numbers the state machine's behavior (worker/versions.py). This is the newest version
    # that the dialer supports.
    newest_rules: int = FIRST_RULES
    confirmed: Mark = NO_MARK  # the mark that the dialer has recorded for `to_identity`
    dialed: Address = ("", 0)  # the address at which the dialer has reached the accepting node

    @property
    def is_client(self) -> bool:
        """Whether the dialer is a RaftClient."""
        return self.protocol == CLIENT_PROTOCOL


class Welcome(msgspec.Struct, frozen=True):
    """The reply that admits the dialer. Its fields mirror those of Hello, for the accepting node."""

    node_id: int
    run_id: str
    identity: str = ""
    cluster_id: str = ""
    newest_rules: int = FIRST_RULES
    confirmed: Mark = NO_MARK  # the mark that the accepting node has recorded for the dialer


class _Protocol(msgspec.Struct, frozen=True):
    """The one field that Hello has in every protocol version.

    It is decoded first, because another version may define the other fields differently."""

    protocol: int


class Refused(msgspec.Struct, frozen=True):
    """The reply that refuses the dialer."""

    cause: str  # a stable one-word code
    reason: str  # the explanation for the operator


class HandshakeError(Exception):
    """The handshake has failed. The exception's message is the explanation for the operator."""

    def __init__(self, cause: str, reason: str, peer_id: int | None = None) -> None:
        super().__init__(reason)
        self.cause = cause  # a stable one-word code, by which log lines are rate-limited
        self.peer_id = peer_id  # the node id that the other side claims, or None if it has sent none

    @property
    def level(self) -> int:
        """The log level, which is ERROR for the two causes that need an operator.

        "identity" means a lost data directory, and "rules" means a release that is too old."""
        return logging.ERROR if self.cause in ("identity", "rules") else logging.WARNING


class RefusedByPeerError(HandshakeError):
    """The other side has refused this node, and has sent its reason."""


class NoTlsError(HandshakeError):
    """The other side has closed the connection during the TLS handshake, as a node without TLS does."""


def wrap_outgoing(sock: socket.socket, certificates: Certificates | None) -> Stream:
    """Configure a newly connected socket, and wrap it in TLS if this node has certificates.

    The dialer threads call this function."""
    _set_socket_options(sock)
    return sock if certificates is None else TlsSocket(sock, certificates.current.dial, server=False)


def connect_with_fallback[T](
    connect: Callable[[Certificates | None], T], certificates: Certificates | None
) -> T:
    """Return connect(certificates). If the peer has no TLS yet during a migration, connect without TLS."""
    try:
        return connect(certificates)
    except NoTlsError:
        if certificates is None or not certificates.migrating:
            raise
    return connect(None)


def wrap_incoming(
    sock: socket.socket, certificates: Certificates | None, deadline_s: float = DEADLINE_S
) -> Stream:
    """Configure a newly accepted socket, and wrap it in TLS if the dialer begins a TLS handshake.

    Raise HandshakeError if the dialer uses TLS and this node does not. The handshake threads call this
    function."""
    _set_socket_options(sock)
    sock.settimeout(deadline_s)

    with _as_handshake_error():
        if sock.recv(1, socket.MSG_PEEK) != FIRST_BYTE:
            return sock

    if certificates is None:
        text = "the dialer uses TLS, but this node does not: set security.tls in its config.yaml"
        raise HandshakeError("tls", text)
    return TlsSocket(sock, certificates.current.peers, server=True)


def check_dialer(sock: Stream, hello: Hello, certificates: Certificates | None) -> None:
    """Raise HandshakeError unless the dialer may act as the node `hello.from_id`.

    A TLS dialer needs that node's certificate. A dialer without TLS is accepted only if this node has no TLS,
    or is migrating to TLS."""
    if isinstance(sock, TlsSocket):
        _check_certificate(sock, hello.cluster, hello.from_id, _OWN_CERTIFICATE)
    elif certificates is not None and not certificates.migrating:
        text = f"node {hello.from_id} connects without TLS, which this cluster requires: set security.tls"
        raise HandshakeError("plain", f"{text} in its config.yaml", hello.from_id)


def admit_client(
    sock: Stream, hello: Hello, own: Hello, certificates: Certificates | None, *, serves_clients: bool
) -> Welcome:
    """Return the Welcome for a RaftClient, or raise HandshakeError. `own` describes this node.

    If this node has TLS, the client needs the certificate of a client or of a node of this cluster."""
    if not serves_clients:
        text = f"node {own.from_id} has no StateMachine, and a RaftClient would bypass its users' permissions"
        raise HandshakeError("client", f"{text}: connect to its client_port with a Redis client")

    cluster = configured_name(own.cluster)
    if isinstance(sock, TlsSocket):
        if not any(holder.cluster == cluster for holder in holders(sock.names())):
            raise HandshakeError("certificate", f"the certificate is not for {cluster!r}: {CERTIFY_CLIENT}")
    elif certificates is not None and not certificates.migrating:
        raise HandshakeError("plain", f"this cluster requires TLS: {CERTIFY_CLIENT}")

    if (hello.cluster, hello.to_id) != (own.cluster, own.from_id):
        text = (
            f"the client expects node {hello.to_id} of cluster {configured_name(hello.cluster)[:100]!r}, but "
            f"this is node {own.from_id} of {cluster!r}"
        )
        raise HandshakeError("target", f"{text}: {_CORRECT_SETTINGS}")
    return Welcome(own.from_id, own.run_id)


def _check_certificate(sock: TlsSocket, cluster: str, node_id: int, fix: str) -> None:
    expected_name = node_name(configured_name(cluster), node_id)
    names = sock.names()
    if expected_name not in names:
        text = (
            f"the certificate is for {' and '.join(names)[:300] or 'nobody'}, not for {expected_name[:300]}"
        )
        raise HandshakeError("certificate", f"{text}: {fix}", node_id)


def _set_socket_options(sock: socket.socket) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE:
        sock.setsockopt(socket.IPPROTO_TCP, option, value)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, USER_TIMEOUT_MS)


def introduce(sock: Stream, hello: Hello, deadline_s: float = DEADLINE_S) -> Welcome:
    """Run the dialer's side of the handshake on a connected, blocking socket. Return the peer's Welcome.

    With TLS, the peer's certificate is checked before `hello` is sent, so only the intended node receives it.
    `deadline_s` limits the whole exchange.

    Raise RefusedByPeerError, HandshakeError or OSError. The caller must then close the socket.
    """
    deadline = time.monotonic() + deadline_s
    with _as_handshake_error():
        sock.settimeout(deadline_s)
        if isinstance(sock, TlsSocket):
            _begin_tls(sock)
            fix = _CORRECT_SETTINGS if hello.is_client else _OWN_CERTIFICATE
            _check_certificate(sock, hello.cluster, hello.to_id, fix)
        _send(sock, FrameType.HELLO, hello)
        frame_type, payload = _read_frame(sock, deadline)

    if frame_type is FrameType.REFUSED:
        refused = _decode(payload, Refused)
        text = "it refuses this client" if hello.is_client else "the peer refuses this node"
        raise RefusedByPeerError(refused.cause[:40], f"{text}: {refused.reason[:400]}")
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
    """Run the accepting side of the handshake on a blocking socket. Return the dialer's Hello.

    admit(hello) returns the Welcome to send, or raises HandshakeError to refuse the dialer. This function
    sends the reason for a refusal to the dialer, if the dialer would understand it.

    Raise HandshakeError or OSError. The caller must then close the socket.
    """
    deadline = time.monotonic() + deadline_s
    try:
        with _as_handshake_error():
            frame_type, payload = _read_frame(sock, deadline)
        if frame_type is not FrameType.HELLO:
            raise HandshakeError("garbage", f"the first frame is a {frame_type.name} frame, not a hello")
        hello = _decode_hello(payload)
        welcome = admit(hello)
    except HandshakeError as failure:
        # These causes get no reply. The dialer is gone, silent or not a node, or TLS has reported the error.
        if failure.cause not in ("garbage", "silence", "closed", "tls"):
            explanation = str(failure).encode()[:600].decode(errors="ignore")
            _send(sock, FrameType.REFUSED, Refused(failure.cause, explanation))
        raise

    sock.settimeout(max(0.001, deadline - time.monotonic()))
    _send(sock, FrameType.WELCOME, welcome)
    return hello


def _decode_hello(payload: bytes) -> Hello:
    version = _decode(payload, _Protocol).protocol
    if version not in (PROTOCOL_VERSION, CLIENT_PROTOCOL):
        text = f"the dialer speaks protocol version {version}, the node it dialed speaks {PROTOCOL_VERSION}"
        raise HandshakeError("version", f"{text}: run the same release on both")
    return _decode(payload, Hello)


def _send(sock: Stream, frame_type: FrameType, content: Hello | Welcome | Refused) -> None:
    """Send one frame. The new socket's send buffer is empty, so the whole frame fits without blocking."""
    sock.sendall(encode_frame(frame_type, msgspec.msgpack.encode(content), MAX_HELLO_BYTES))


def _read_frame(sock: Stream, deadline: float) -> tuple[FrameType, bytes]:
    """Read exactly one frame, whose payload may have up to MAX_HELLO_BYTES.

    Raise TimeoutError at `deadline`, a monotonic time in seconds."""
    decoder = FrameDecoder(MAX_HELLO_BYTES)
    while True:
        remaining_s = deadline - time.monotonic()
        if remaining_s <= 0:
            raise TimeoutError

        sock.settimeout(remaining_s)
        data = sock.recv(decoder.missing_bytes)
        if not data:
            raise HandshakeError("closed", "the peer closed the connection in the handshake")

        frames = decoder.feed(data)
        if frames:
            return frames[0]


def _decode[T](payload: bytes, message_type: type[T]) -> T:
    try:
        return msgspec.msgpack.decode(payload, type=message_type)
    except DECODE_ERRORS as error:
        raise HandshakeError("garbage", f"not a {message_type.__name__}: {error}") from error


@contextmanager
def _as_handshake_error() -> Iterator[None]:
    """Convert a timeout, a TLS error or an invalid frame into a HandshakeError."""
    try:
        yield
    except TimeoutError:
        raise HandshakeError("silence", "the peer did not finish the handshake in time") from None
    except ssl.SSLError as error:
        raise HandshakeError("tls", f"TLS fails: {reason(error)}") from error
    except FrameError as error:
        cause = "version" if isinstance(error, BadVersionError) else "garbage"
        raise HandshakeError(cause, str(error)) from error
