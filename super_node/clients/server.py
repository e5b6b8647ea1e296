"""ClientServer: the client port, with its acceptor thread and its client-handler thread.

The worker in this diagram is the thread that runs the Raft loop.

acceptor thread ──new socket──▶ ClientPort, on the worker ──Request──▶ the Raft loop, which replies
                                     │ HELLO, INFO, SUBSCRIBE …
                                     ▼
publish(channel, payload) ────▶ Handler, the client-handler thread ◀──Mailbox──▶ the other nodes' messages
"""

from __future__ import annotations

import logging
import select
import socket
import threading
import time
from collections.abc import Callable

from super_node.clients import acl_commands, cluster_commands, command_docs, slow_log  # noqa: F401  # register commands
from super_node.clients.asker import UserAsker
from super_node.clients.connection import Backend, Connection, ServerState, close_gently
from super_node.clients.handler import Handler
from super_node.clients.handshakes import Handshakes
from super_node.clients.port import ClientPort
from super_node.raft.security.certificates import Certificates
from super_node.raft.system import ports
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.system.sockets import Poller, Stream, listen
from super_node.raft.text.formatting import shown_address
from super_node.security.permissions import User
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.status.meter import Meter

OnClient = Callable[[Stream, object], None]
OnFatal = Callable[[str, BaseException], None]

log = logging.getLogger(__name__)

_BACKLOG = 1024
# After accepting this many clients, the acceptor thread works on the TLS handshakes. When too many handshakes
# are pending, each new client evicts the oldest one. If the thread accepted a whole burst of clients at once,
# it would evict clients whose handshakes it had not even started.
_ACCEPTS_PER_ROUND = 32
_JOIN_S = 2.0  # how long close() waits for each thread to end
_FULL = b"-ERR max number of clients reached\r\n"


class ClientServer:
    """The server of the Redis protocol. Any thread may call its methods; only the worker uses `sockets`."""

    def __init__(
        self,
        backend: Backend,
        settings: Settings,
        poller: Poller,
        host: str,
        port: int,
        on_fatal: OnFatal,
        on_client: OnClient | None = None,
        users: Users | None = None,
        certificates: Certificates | None = None,
        meter: Meter | None = None,
    ) -> None:
        """Create the server. It does not listen until start() is called.

        - `poller` is the worker's poller.
        - A `port` of 0 selects any free port.
        - `on_fatal` is called with the thread's name and the exception if one of the two threads dies.
        - `on_client` is called with each new client's socket and address, and must pass them to serve(). By
          default, serve() is called directly.
        - Without `users`, every client may run every command.
        - Without `certificates`, the port does not use TLS.
        """
        self._state = ServerState(backend, settings, poller, users or Users(), meter or Meter())
        self._max_clients = settings.limits.max_clients
        self._quiet_log = QuietLog(log)
        self._host = host
        self._wanted_port = port
        self._on_fatal = on_fatal
        self._on_client = on_client or self.serve
        self._certificates = certificates
        self.handler = Handler(self._state)
        self.sockets = ClientPort(self._state, self.handler)
        self._listener: socket.socket | None = None
        self._running = False
        self._lock = threading.Lock()  # makes adding a client atomic with respect to finish()
        self._accepting = Poller()  # the acceptor thread's own poller
        self._threads = [
            threading.Thread(target=self._run, args=(name, body), name=name, daemon=True)
            for name, body in (("clients-acceptor", self._accept_all), ("client-handler", self.handler.run))
        ]

    @property
    def port(self) -> int:
        """The port on which the server listens, or 0 before start()."""
        return self._state.port

    @property
    def connected(self) -> int:
        """The number of connected clients."""
        return len(self._state.connections)

    def start(self) -> None:
        """Raise the process's limit of file descriptors, listen, and start the threads.

        Raise ListenError if the address is in use or does not belong to this host."""
        ports.raise_limit(self._max_clients)
        possible_clients = ports.most_clients(self._max_clients)
        if possible_clients < self._max_clients:
            log.warning("this node takes only %d clients: %s", possible_clients, self._how_to_take_more())

        self._listener = listen(self._host, self._wanted_port, "clients", _BACKLOG)
        self._listener.setblocking(False)
        self._state.host = self._host
        self._state.port = self._listener.getsockname()[1]

        self._running = True
        for thread in self._threads:
            thread.start()

    def finish(self, timeout_s: float) -> None:
        """Stop accepting clients and commands, and wait at most `timeout_s` for the connections to drain.

        The worker replies to the batches in progress and then closes each connection. Commands that the
        worker has not read yet are not executed."""
        with self._lock:
            self._running = False
        self._accepting.wake()
        self._state.stopping = True
        for connection in list(self._state.connections.values()):
            connection.poke()

        deadline = time.monotonic() + timeout_s
        while self.connected and time.monotonic() < deadline:
            time.sleep(0.005)

    def close(self) -> None:
        """Stop the threads and close every connection. The worker must have exited. This is idempotent."""
        self.finish(0.0)
        if self.connected:
            log.warning("%d clients cut off in mid-request", self.connected)
        self.sockets.close()

        self.handler.end()
        for thread in self._threads:
            if thread.is_alive():
                thread.join(_JOIN_S)
            if thread.is_alive():
                log.error("thread %s does not end", thread.name)
        self._accepting.close()

    def asker_for(self, user: User, address: str, retry_s: float = 0.0) -> UserAsker:
        """Return an in-process client that runs commands as a user whom the caller has authenticated.

        Close it after use. `address` is the user's address, for CLIENT LIST and ACL LOG. UserAsker explains
        `retry_s`."""
        return UserAsker(user, lambda sock: self.serve(sock, address, user), retry_s)

    def serve(self, sock: Stream, address: object, user: User | None = None) -> None:
        """Take over a connected socket as a client, unless there are too many clients. This does not block.

        If `user` is given, the client is already logged in as that user."""
        label = shown_address(address)
        with self._lock:
            full = self._room() <= 0
            if self._running and not full:
                self._state.meter.clients_accepted += 1
                connection = Connection(sock, label, self._state)
                connection.user = user or connection.user
                connection.is_page = user is not None  # only asker_for() passes a user
                self._state.connections[connection.number] = connection
                connection.poke()
                return

        if full:
            self._state.meter.clients_rejected += 1
            text = f"{label} refused: {self.connected} clients are connected; {self._how_to_take_more()}"
            self._quiet_log.warning("full", "client port", text)
            sock.setblocking(False)
            try:
                sock.send(_FULL)
            except OSError as error:
                log.debug("client %s: %s", label, error.strerror)
        close_gently(sock)

    def _room(self) -> int:
        """Return how many more clients can connect."""
        return ports.most_clients(self._max_clients) - self.connected

    def _how_to_take_more(self) -> str:
        if ports.most_clients(self._max_clients) == self._max_clients:
            return "raise limits.max_clients"
        return (
            f"the process may open {ports.limit()} files, and limits.max_clients ({self._max_clients}) needs "
            f"{ports.needed(self._max_clients)}: raise `ulimit -n`, or LimitNOFILE under systemd"
        )

    def _run(self, name: str, body: Callable[[], None]) -> None:
        try:
            body()
        except BaseException as error:
            log.exception("thread %s failed", name)
            self._on_fatal(name, error)

    def _accept_all(self) -> None:
        assert self._listener is not None  # start() has created it
        epoll = self._accepting.epoll
        with self._listener as listener:
            epoll.register(listener, select.EPOLLIN)
            handshakes = Handshakes(epoll, self._certificates, self._on_client, self._room, self._state.warn)
            while self._running:
                handshakes.advance(self._accepting.wait(handshakes.expire()))
                self._accept(listener, handshakes)
            handshakes.close()

    def _accept(self, listener: socket.socket, handshakes: Handshakes) -> None:
        for _ in range(_ACCEPTS_PER_ROUND):
            if not self._running:
                return
            accepted = ports.accept(listener, "client port", self._quiet_log)
            if accepted is None:
                return
            sock, address = accepted
            _tune(sock)
            handshakes.begin(sock, address)


def _tune(sock: socket.socket) -> None:
    if sock.family in (socket.AF_INET, socket.AF_INET6):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # detects clients that have vanished
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 300)  # seconds, as Redis' tcp-keepalive
