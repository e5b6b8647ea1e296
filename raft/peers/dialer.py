"""The dialers, which keep one outgoing connection to each peer open, each in its own thread.

The Handover passes new connections, both dialed and accepted, to the worker, the one thread that runs the
Raft loop.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import random
import socket
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from ..security.certificates import Certificates
from ..system.hosts import sleep_in_child
from ..system.quiet_log import QuietLog
from ..system.sockets import Stream, new_socket
from ..version import FIRST_RULES
from .handshake import Address, HandshakeError, Welcome, connect_with_fallback, wrap_outgoing

# The timeout leaves time for only one SYN. TCP would retransmit the SYN after 1 s, and a new dial works just
# as well.
CONNECT_TIMEOUT_S = 1.0
STABLE_S = 1.0  # A connection that has lasted this long resets the backoff.

_logger = logging.getLogger(__name__)


class DialBackoff:
    """Exponential backoff with jitter.

    The n-th pause, counted from 0, is between 50% and 100% of min(first_s * 2**n, last_s)."""

    def __init__(self, rng: random.Random, first_s: float = 0.02, last_s: float = 1.0) -> None:
        self._rng = rng
        self._first_s = first_s
        self._last_s = last_s
        self._next_s = first_s

    def next_s(self) -> float:
        """Return the next pause in seconds."""
        pause_s = self._next_s
        self._next_s = min(self._last_s, pause_s * 2)
        return pause_s * self._rng.uniform(0.5, 1.0)

    def reset(self) -> None:
        """Start again with the shortest pause."""
        self._next_s = self._first_s


class Dialer:
    """A thread that dials one peer whenever there is no connection, and passes the connection to the worker.

    After a failed dial, the thread pauses (DialBackoff). If a connection breaks after at least STABLE_S, the
    thread redials at once. If it breaks sooner, the thread pauses first, so that a peer that accepts and then
    drops each connection is not dialed in a busy loop.

    The thread calls greet(socket, address) for the handshake. That callback raises HandshakeError if either
    side refuses the other. If the thread fails unexpectedly, it calls on_fatal(thread_name, error).

    Any thread may call start(), stop(), broken() and skip_pause(). None of these methods blocks.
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
        # The peer's possible addresses, in the order in which they are tried. Any thread may replace them.
        self.addresses = addresses
        self.address = addresses[0]  # the address that worked last, which is tried before all others
        self._current_address = addresses[0]  # the address of the dial in progress
        self._greet = greet
        self._handover = handover
        self._quiet_log = quiet_log
        self._on_fatal = on_fatal
        self._certificates = certificates
        self._backoff = DialBackoff(random.Random())

        self._condition = threading.Condition()
        self._connected = False
        self._stopped = False
        self._skips_pause = False
        self._pause_s = 0.0
        self._socket: socket.socket | None = None  # the socket of the dial in progress
        self._thread = threading.Thread(target=self._run, name=f"raft-dial-{self.peer_id}", daemon=True)

    def start(self) -> None:
        """Start dialing."""
        self._thread.start()

    def stop(self) -> None:
        """Stop dialing, and abort a dial in progress. The worker closes the connections that it was given."""
        with self._condition:
            self._stopped = True
            self._condition.notify_all()
            if self._socket is not None:
                shut_down(self._socket)

    def join(self, timeout_s: float | None) -> bool:
        """Wait for the thread to end after stop(). Return False if it is still running after `timeout_s`."""
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    def broken(self, lived_s: float) -> None:
        """Dial again, because the latest connection has ended after `lived_s` seconds."""
        with self._condition:
            if lived_s >= STABLE_S:
                self._backoff.reset()
                self._pause_s = 0.0
            else:
                self._pause_s = self._backoff.next_s()
            self._connected = False
            self._condition.notify_all()

    def skip_pause(self) -> None:
        """End the current pause, or skip the next pause, because the peer has shown that it is up."""
        with self._condition:
            self._skips_pause = True
            self._condition.notify_all()

    def _run(self) -> None:
        pid = os.getpid()
        try:
            while self._wait_until_due():
                if os.getpid() != pid:
                    sleep_in_child()
                connection = self._dial()
                with self._condition:
                    if connection is None:
                        self._pause_s = self._backoff.next_s()
                    else:
                        # Set this before the handover, after which the worker may call broken().
                        self._connected = True
                if connection is not None:
                    self._handover.put(self.peer_id, connection)
        except Exception as error:  # noqa: BLE001  A node that has lost a dialer must stop.
            self._on_fatal(self._thread.name, error)

    def _wait_until_due(self) -> bool:
        """Wait until a dial is due, and return True. Return False once the dialer is stopped."""
        with self._condition:
            self._condition.wait_for(lambda: self._stopped or not self._connected)
            self._condition.wait_for(lambda: self._stopped or self._skips_pause, timeout=self._pause_s)
            self._skips_pause = False
            return not self._stopped

    def _dial(self) -> Outgoing | None:
        """Try each address once. Return the first connection that succeeds, or None."""
        for address in dict.fromkeys((self.address, *self.addresses)):
            connection = self._dial_at(address)
            if connection is not None:
                self.address = address
                return connection
        return None

    def _dial_at(self, peer_address: Address) -> Outgoing | None:
        """Dial one address, and return the connection. On failure, log a warning and return None."""
        self._current_address = peer_address
        host, port = peer_address
        peer_name = f"node {self.peer_id} at {host}:{port}"

        try:
            candidates = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            for number, (family, kind, protocol, _, socket_address) in enumerate(candidates, start=1):
                try:
                    return self._dial_socket(partial(new_socket, family, kind, protocol), socket_address)
                except OSError:
                    if number == len(candidates):
                        raise
        except HandshakeError as failure:
            self._quiet_log.write(failure.level, failure.cause, peer_name, str(failure))
        except OSError as error:
            if error.errno == errno.ECONNREFUSED and peer_address == self.address:
                # A refusal at the address that worked last suggests that the peer's process is dead.
                self._handover.put_refused(self.peer_id)
            if not self._stopped:
                cause = errno.errorcode.get(error.errno or 0, type(error).__name__)
                self._quiet_log.warning(cause, peer_name, f"no connection: {error.strerror or error}")
        except (ValueError, OverflowError) as error:  # The host name or the port is invalid. That is no bug.
            self._quiet_log.warning(
                "address", f"node {self.peer_id} at {host!r}:{port}", f"bad address: {error}"
            )
        return None

    def _dial_socket(self, open_socket: Callable[[], socket.socket], address: Any) -> Outgoing:
        return connect_with_fallback(
            lambda certificates: self._connect(open_socket(), address, certificates), self._certificates
        )

    def _connect(self, sock: socket.socket, address: Any, certificates: Certificates | None) -> Outgoing:
        """Connect and run the handshake. Raise HandshakeError or OSError. Close the socket on any failure."""
        try:
            with self._condition:
                if self._stopped:
                    raise ConnectionAbortedError("stopped")
                self._socket = sock
            sock.settimeout(CONNECT_TIMEOUT_S)
            sock.connect(address)
            stream = wrap_outgoing(sock, certificates)
            welcome = self._greet(stream, self._current_address)
            stream.setblocking(False)
        except BaseException:
            sock.close()
            raise
        finally:
            with self._condition:
                self._socket = None

        _logger.info("node %d: connected (run %s)", self.peer_id, welcome.run_id[:40])
        if certificates is not self._certificates:
            text = "connected without TLS, which security.tls.migrating allows"
            self._quiet_log.warning("plain", f"node {self.peer_id}", text)
        return Outgoing(self, welcome.run_id, stream, welcome.identity, welcome.cluster_id)


def shut_down(sock: socket.socket) -> None:
    """Shut a socket down to wake the thread that is blocked on it. That thread then closes the socket."""
    with contextlib.suppress(OSError):
        sock.shutdown(socket.SHUT_RDWR)


class IncomingConnection(NamedTuple):
    """A connection that a peer has dialed, and that has passed the handshake."""

    peer_id: int
    run_id: str  # identifies the peer's process
    sock: Stream
    identity: str = ""  # the random id of the peer's data directory
    cluster_id: str = ""  # the peer's cluster id, or "" if the peer has none yet
    # The newest version of the state machine's behavior that the peer supports (worker/versions.py).
    newest_rules: int = FIRST_RULES


class Outgoing(NamedTuple):
    """A connection that this node has dialed. IncomingConnection describes the fields about the peer."""

    dialer: Dialer  # The worker calls dialer.broken() when the connection ends.
    run_id: str
    sock: Stream
    identity: str = ""
    cluster_id: str = ""


@dataclass(slots=True)
class ConnectionEvents:
    """Everything that other threads have passed to the worker since its last Handover.take()."""

    # Whether the members have changed. If so, the worker rechecks its connections before it adopts new ones.
    review: bool = False
    incoming: dict[int, IncomingConnection] = field(default_factory=dict)  # by peer id
    outgoing: dict[int, Outgoing] = field(default_factory=dict)  # by peer id
    refused: set[int] = field(default_factory=set)  # the peers whose address has refused a connection


class Handover:
    """The mailbox through which any thread passes connections to the worker thread.

    At most one connection waits per peer and direction. A newer connection replaces and closes the older one.
    After close(), every connection that is put is closed at once."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._lock = threading.Lock()
        self._events = ConnectionEvents()
        self._closed = False
        self.empty = True  # The worker reads this flag in every pass of its loop, without the lock.

    def put(self, peer_id: int, connection: IncomingConnection | Outgoing) -> None:
        """Pass a new incoming or outgoing connection to the worker."""
        with self._adding() as events:
            waiting: dict[int, Any] = (
                events.incoming if isinstance(connection, IncomingConnection) else events.outgoing
            )
            stale = connection if self._closed else waiting.get(peer_id)
            if not self._closed:
                waiting[peer_id] = connection

        if stale is not None:
            stale.sock.close()
        # When a peer's dialer is replaced, the old dialer can deliver its connection last, and so displace
        # the new dialer's connection. The new dialer must then redial.
        if isinstance(stale, Outgoing):
            stale.dialer.broken(0.0)

    def put_refused(self, peer_id: int) -> None:
        """Notify the worker that no process listens at the peer's address (ECONNREFUSED)."""
        with self._adding() as events:
            events.refused.add(peer_id)

    def review(self) -> None:
        """Ask the worker to recheck all connections, because the members or their identities have changed."""
        with self._adding() as events:
            events.review = True

    @contextlib.contextmanager
    def _adding(self) -> Iterator[ConnectionEvents]:
        """Yield the pending events under the lock, and then wake the worker."""
        with self._lock:
            yield self._events
            self.empty = False
        self._wake()

    def take(self) -> ConnectionEvents:
        """Return and clear all events since the last call. Only the worker may call this method."""
        with self._lock:
            events = self._events
            self._events = ConnectionEvents()
            self.empty = True
        return events

    def close(self) -> None:
        """Close the waiting connections, and every connection that is put later."""
        with self._lock:
            self._closed = True

        events = self.take()
        stale: list[IncomingConnection | Outgoing] = [*events.incoming.values(), *events.outgoing.values()]
        for connection in stale:
            connection.sock.close()
