"""One thread per peer that keeps the outgoing connection to it alive."""

from __future__ import annotations

import contextlib
import errno
import logging
import random
import socket
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from super_node.raft.peers.handshake import Address, HandshakeError, NoTlsError, Welcome, wrap_outgoing
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.rules import FIRST
from super_node.runtime.sockets import Stream
from super_node.security.tls import Certificates

CONNECT_TIMEOUT_S = 1.0  # one SYN: the second would leave after 1 s, and a new dial does as well
STABLE_S = 1.0  # a connection that lived so long was a success

_logger = logging.getLogger(__name__)


class DialBackoff:
    """Jittered exponential pauses: the n-th is between half of first_s * 2**n and all of it, at most
    last_s."""

    def __init__(self, rng: random.Random, first_s: float = 0.02, last_s: float = 1.0) -> None:
        self._rng = rng
        self._first_s = first_s
        self._last_s = last_s
        self._next_s = first_s

    def next_s(self) -> float:
        """The next pause in seconds."""
        pause_s = self._next_s
        self._next_s = min(self._last_s, pause_s * 2)
        return pause_s * self._rng.uniform(0.5, 1.0)

    def reset(self) -> None:
        """Start again with the shortest pause."""
        self._next_s = self._first_s


class Dialer:
    """Dials one peer whenever there is no connection to it, and hands finished connections to the worker.

    start, stop, broken and hurry may be called by any thread; none of them blocks. A failed dial is followed
    by a pause (DialBackoff); a connection that breaks is dialed again at once if it had lived for STABLE_S,
    else after the next pause, so that a peer that accepts and drops is not dialed in a hot loop.

    addresses: where the peer may be, tried in this order; any thread may replace them. address: the one at
    which it was reached last, which is tried before the others.

    The dialer's thread calls greet(socket, address) for the handshake; it raises HandshakeError if either
    side refuses the other.
    """

    def __init__(
        self,
        peer_id: int,
        addresses: tuple[Address, ...],
        greet: Callable[[Stream, Address], Welcome],
        handover: Handover,
        quiet_log: QuietLog,
        on_fatal: Callable[[str, BaseException], None],
        certificates: Certificates | None,
    ) -> None:
        self.peer_id = peer_id
        self.addresses = addresses
        self.address = self._dialed = addresses[0]
        self._greet = greet
        self._handover = handover
        self._quiet_log = quiet_log
        self._on_fatal = on_fatal
        self._certificates = certificates
        self._backoff = DialBackoff(random.Random())
        self._condition = threading.Condition()
        self._connected = False
        self._stopped = False
        self._hurried = False
        self._pause_s = 0.0
        self._socket: socket.socket | None = None  # the one being dialed
        self._thread = threading.Thread(target=self._run, name=f"raft-dial-{self.peer_id}", daemon=True)

    def start(self) -> None:
        """Begin to dial."""
        self._thread.start()

    def stop(self) -> None:
        """Dial no more; breaks off a dial under way. Connections handed over are the worker's to close."""
        with self._condition:
            self._stopped = True
            self._condition.notify_all()
            if self._socket is not None:
                shut_down(self._socket)

    def join(self, timeout_s: float) -> bool:
        """Wait for the thread to end after stop; False if it has not within timeout_s seconds."""
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    def broken(self, lived_s: float) -> None:
        """The connection handed over last is gone after lived_s seconds: dial again."""
        with self._condition:
            if lived_s >= STABLE_S:
                self._backoff.reset()
                self._pause_s = 0.0
            else:
                self._pause_s = self._backoff.next_s()
            self._connected = False
            self._condition.notify_all()

    def hurry(self) -> None:
        """The peer shows signs of life (it has dialed in): end a pause now, or leave out the next one."""
        with self._condition:
            self._hurried = True
            self._condition.notify_all()

    def _run(self) -> None:
        try:
            while self._wait():
                connection = self._dial()
                with self._condition:
                    if connection is None:
                        self._pause_s = self._backoff.next_s()
                    else:
                        self._connected = True  # before the worker can say that it is broken
                if connection is not None:
                    self._handover.put(self.peer_id, connection)
        except Exception as error:  # noqa: BLE001  a node without a dialer is a zombie: let it stop
            self._on_fatal(self._thread.name, error)

    def _wait(self) -> bool:
        """Until a dial is due: True; or until stop: False."""
        with self._condition:
            self._condition.wait_for(lambda: self._stopped or not self._connected)
            self._condition.wait_for(lambda: self._stopped or self._hurried, timeout=self._pause_s)
            self._hurried = False
            return not self._stopped

    def _dial(self) -> Outgoing | None:
        """One attempt at each address: the connection, ready for the worker, or None."""
        for address in dict.fromkeys((self.address, *self.addresses)):
            connection = self._dial_at(address)
            if connection is not None:
                self.address = address
                return connection
        return None

    def _dial_at(self, where: Address) -> Outgoing | None:
        """The connection, or None (the reason is logged)."""
        host, port = self._dialed = where
        who = f"node {self.peer_id} at {host}:{port}"
        try:
            candidates = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            for number, (family, kind, protocol, _, address) in enumerate(candidates, start=1):
                try:
                    return self._reach(partial(socket.socket, family, kind, protocol), address)
                except OSError:
                    if number == len(candidates):
                        raise
        except HandshakeError as failure:
            self._quiet_log.write(failure.level, failure.cause, who, str(failure))
        except OSError as error:
            if error.errno == errno.ECONNREFUSED and where == self.address:
                self._handover.put_refused(self.peer_id)
            if not self._stopped:
                cause = errno.errorcode.get(error.errno or 0, type(error).__name__)
                self._quiet_log.warning(cause, who, f"no connection: {error.strerror or error}")
        except (ValueError, OverflowError) as error:  # no such host name or port can exist: not a fault here
            self._quiet_log.warning(
                "address", f"node {self.peer_id} at {host!r}:{port}", f"bad address: {error}"
            )
        return None

    def _reach(self, new_socket: Callable[[], socket.socket], address: Any) -> Outgoing:
        """With TLS if this node has it; without if the peer has none yet and the cluster is migrating."""
        certificates = self._certificates
        try:
            return self._connect(new_socket(), address, certificates)
        except NoTlsError:
            if certificates is None or not certificates.migrating:
                raise
        connection = self._connect(new_socket(), address, None)
        text = "connected without TLS, which security.tls.migrating allows"
        self._quiet_log.warning("plain", f"node {self.peer_id}", text)
        return connection

    def _connect(self, sock: socket.socket, address: Any, certificates: Certificates | None) -> Outgoing:
        """Connect and shake hands; closes the socket on any failure (HandshakeError, OSError)."""
        try:
            with self._condition:
                if self._stopped:
                    raise ConnectionAbortedError("stopped")
                self._socket = sock
            sock.settimeout(CONNECT_TIMEOUT_S)
            sock.connect(address)
            peer = wrap_outgoing(sock, certificates)
            welcome = self._greet(peer, self._dialed)
            peer.setblocking(False)
        except BaseException:
            sock.close()
            raise
        finally:
            with self._condition:
                self._socket = None
        _logger.info("node %d: connected (run %s)", self.peer_id, welcome.run_id[:40])
        return Outgoing(self, welcome.run_id, peer, welcome.identity, welcome.cluster_id)


def shut_down(sock: socket.socket) -> None:
    """Make a thread that waits for the socket go on; that thread closes it."""
    with contextlib.suppress(OSError):
        sock.shutdown(socket.SHUT_RDWR)


class IncomingConnection(NamedTuple):
    """A connection that peer_id dialed and that passed the handshake; run_id names the peer's process,
    identity its data directory, cluster_id its cluster ("" while it knows none), newest_rules what it can
    apply."""

    peer_id: int
    run_id: str
    sock: Stream
    identity: str = ""
    cluster_id: str = ""
    newest_rules: int = FIRST


class Outgoing(NamedTuple):
    """A connection that this node dialed; dialer wants to be told when it breaks. run_id, identity and
    cluster_id are the peer's."""

    dialer: Dialer
    run_id: str
    sock: Stream
    identity: str = ""
    cluster_id: str = ""


@dataclass(slots=True)
class News:
    """What the other threads have handed to the worker since its last take, by peer.

    review: the members have changed, look at every connection that there was before the new ones."""

    review: bool = False
    incoming: dict[int, IncomingConnection] = field(default_factory=dict)
    outgoing: dict[int, Outgoing] = field(default_factory=dict)
    refused: set[int] = field(default_factory=set)


class Handover:
    """Any thread puts, the worker takes. At most one waiting connection per peer and direction: a newer one
    closes the older. After close everything put is closed at once."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._lock = threading.Lock()
        self._news = News()
        self._closed = False
        self.empty = True  # read without the lock: the worker asks in every turn

    def put(self, peer_id: int, connection: IncomingConnection | Outgoing) -> None:
        """A peer has dialed in, or a dialer has reached its peer."""
        with self._adding() as news:
            waiting: dict[int, Any] = (
                news.incoming if isinstance(connection, IncomingConnection) else news.outgoing
            )
            stale = connection if self._closed else waiting.get(peer_id)
            if not self._closed:
                waiting[peer_id] = connection
        if stale is not None:
            stale.sock.close()
        if isinstance(stale, Outgoing):  # a replaced dialer may finish after its successor, which must redial
            stale.dialer.broken(0.0)

    def put_refused(self, peer_id: int) -> None:
        """Nobody listens at the peer's address (ECONNREFUSED)."""
        with self._adding() as news:
            news.refused.add(peer_id)

    def review(self) -> None:
        """The members have changed: connections of who is none any more, or somebody else, have to go."""
        with self._adding() as news:
            news.review = True

    @contextlib.contextmanager
    def _adding(self) -> Iterator[News]:
        with self._lock:
            yield self._news
            self.empty = False
        self._wake()

    def take(self) -> News:
        """All that came since the last call. Worker only."""
        with self._lock:
            news, self._news, self.empty = self._news, News(), True
        return news

    def close(self) -> None:
        """Close what nobody took, and from now on whatever is put."""
        with self._lock:
            self._closed = True
        news = self.take()
        stale: list[IncomingConnection | Outgoing] = [*news.incoming.values(), *news.outgoing.values()]
        for each in stale:
            each.sock.close()
