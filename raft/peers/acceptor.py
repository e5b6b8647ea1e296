"""The listener on the raft port. One thread accepts, and a short-lived thread runs each handshake.

The node or RaftClient that connects is the *dialer*. After the handshake, its connection is passed to the
worker, the one thread that runs the Raft loop.
"""

from __future__ import annotations

import logging
import select
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable

from ..security.certificates import Certificates
from ..system import ports
from ..system.quiet_log import QuietLog
from ..system.sockets import Stream
from .dialer import Handover, IncomingConnection, shut_down
from .handshake import (
    DEADLINE_S,
    HandshakeError,
    Hello,
    Welcome,
    admit_client,
    check_dialer,
    receive,
    wrap_incoming,
)

MAX_HANDSHAKES = 32

OnClient = Callable[[Stream, object], None]

_logger = logging.getLogger(__name__)


class Acceptor:
    """The listener that accepts connections, and passes those of verified peers to the worker thread.

    At most `max_handshakes` handshakes run at a time. To make room for another, the acceptor aborts the
    oldest handshake of the host with the most handshakes. A host that opens many connections and sends
    nothing therefore displaces its own handshakes, and cannot keep peers out.

    The handshake threads call two callbacks. admit(hello, source_host) decides whether to accept a dialer,
    as handshake.receive() describes. on_peer(peer_id) is called after each successful handshake.
    on_fatal(thread_name, error) is called if one of the threads fails unexpectedly. The node must then stop.

    `own` describes this node to a RaftClient, whose connection is passed to on_client(socket, host). Without
    that callback, clients are refused.

    Any thread may call start() and stop().
    """

    def __init__(
        self,
        listener: socket.socket,
        own: Hello,
        admit: Callable[[Hello, str], Welcome],
        on_peer: Callable[[int], None],
        handover: Handover,
        quiet_log: QuietLog,
        on_fatal: Callable[[str, BaseException], None],
        max_handshakes: int = MAX_HANDSHAKES,
        deadline_s: float = DEADLINE_S,
        certificates: Certificates | None = None,
        on_client: OnClient | None = None,
    ) -> None:
        self._listener = listener
        self._own = own
        self._on_client = on_client
        self._admit = admit
        self._on_peer = on_peer
        self._handover = handover
        self._quiet_log = quiet_log
        self._on_fatal = on_fatal
        self._max_handshakes = max_handshakes
        self._deadline_s = deadline_s
        self._certificates = certificates

        self._lock = threading.Lock()
        # The socket and the source host of each running handshake, oldest first.
        self._handshakes: dict[threading.Thread, tuple[socket.socket, str]] = {}
        self._aborted: set[threading.Thread] = set()  # the aborted handshakes whose threads have not ended
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="raft-accept", daemon=True)
        self._handshake_count = 0  # a counter for the threads' names

    def start(self) -> None:
        """Start accepting connections."""
        self._thread.start()

    def stop(self, timeout_s: float) -> bool:
        """Close the listener, abort the running handshakes, and wait up to `timeout_s` for each thread.

        Return False if a thread is still running."""
        self._stopping.set()
        shut_down(self._listener)  # close() alone would not interrupt poll().
        self._thread.join(timeout_s)
        self._listener.close()

        with self._lock:
            running = dict(self._handshakes)
        for sock, _ in running.values():
            shut_down(sock)
        for thread in running:
            thread.join(timeout_s)
        return not any(thread.is_alive() for thread in (self._thread, *running))

    def _run(self) -> None:
        try:
            self._listener.setblocking(False)
            arrivals = select.poll()
            arrivals.register(self._listener, select.POLLIN)
            while not self._stopping.is_set():
                arrivals.poll()
                try:
                    accepted = ports.accept(self._listener, "raft port", self._quiet_log)
                except OSError:
                    if self._stopping.is_set():
                        return
                    raise
                if accepted is not None:
                    sock, (host, _) = accepted
                    self._start_handshake(sock, host)
        except Exception as error:  # noqa: BLE001  A node that no peer can reach must stop.
            self._on_fatal(self._thread.name, error)

    def _start_handshake(self, sock: socket.socket, host: str) -> None:
        """Start the handshake thread for a new connection. At the limit, abort another handshake first."""
        self._handshake_count += 1
        thread = threading.Thread(
            target=self._run_handshake,
            args=(sock, host),
            name=f"raft-handshake-{self._handshake_count}",
            daemon=True,
        )

        # ports.share() is the number of file descriptors that the handshakes may use. It is halved because
        # up to twice the limit can be open, including the aborted handshakes.
        limit = min(self._max_handshakes, ports.share() // 2)
        with self._lock:
            self._make_room(limit)
            # An aborted thread normally ends at once. In case such threads stall, refuse new connections
            # once the running and the aborted handshakes together reach twice the limit.
            has_room = len(self._handshakes) < 2 * limit and not self._stopping.is_set()
            if has_room:
                self._handshakes[thread] = sock, host

        if has_room:
            thread.start()
        else:
            sock.close()

    def _make_room(self, limit: int) -> None:
        """Abort one handshake if `limit` handshakes are running. The caller holds the lock."""
        running_hosts = {
            thread: host for thread, (_, host) in self._handshakes.items() if thread not in self._aborted
        }
        if len(running_hosts) < limit:
            return

        busiest_host = Counter(running_hosts.values()).most_common(1)[0][0]
        oldest = next(thread for thread, host in running_hosts.items() if host == busiest_host)
        self._aborted.add(oldest)
        shut_down(self._handshakes[oldest][0])
        text = f"closed to make room: {limit} handshakes are in progress"
        self._quiet_log.warning("too many", busiest_host, text)

    def _run_handshake(self, sock: socket.socket, host: str) -> None:
        """Run one handshake, and pass the connection to the worker. This is a handshake thread's body."""
        thread = threading.current_thread()
        try:
            try:
                deadline = time.monotonic() + self._deadline_s
                stream = wrap_incoming(sock, self._certificates, self._deadline_s)
                remaining_s = max(0.001, deadline - time.monotonic())
                hello = receive(stream, lambda hello: self._authorize(stream, hello, host), remaining_s)
                stream.setblocking(False)
            finally:
                with self._lock:
                    del self._handshakes[thread]
                    self._aborted.discard(thread)

            if hello.is_client:
                assert self._on_client is not None  # _authorize has checked
                self._on_client(stream, host)
                return

            _logger.info("node %d: has dialed in from %s (run %s)", hello.from_id, host, hello.run_id[:40])
            connection = IncomingConnection(
                hello.from_id, hello.run_id, stream, hello.identity, hello.cluster_id, hello.newest_rules
            )
            self._handover.put(hello.from_id, connection)
            self._on_peer(hello.from_id)
        except HandshakeError as failure:
            sock.close()
            if not self._stopping.is_set():
                source = host if failure.peer_id is None else f"{host} (node {failure.peer_id})"
                self._quiet_log.write(
                    failure.level, failure.cause, source, f"refused on the raft port: {failure}"
                )
        except OSError as error:
            sock.close()
            if not self._stopping.is_set():
                self._quiet_log.warning("broken", host, f"lost in the handshake: {error}")
        except Exception as error:  # noqa: BLE001  This is a bug in this program, not the peer's fault.
            sock.close()
            self._on_fatal(thread.name, error)

    def _authorize(self, stream: Stream, hello: Hello, host: str) -> Welcome:
        """Authenticate and admit the dialer. Return the reply to its hello, or raise HandshakeError."""
        if hello.is_client:
            serves_clients = self._on_client is not None
            return admit_client(stream, hello, self._own, self._certificates, serves_clients=serves_clients)

        check_dialer(stream, hello, self._certificates)
        welcome = self._admit(hello, host)
        if self._certificates is not None and isinstance(stream, socket.socket):
            text = "has dialed in without TLS, which security.tls.migrating allows"
            self._quiet_log.warning("plain", f"node {hello.from_id}", text)
        return welcome
