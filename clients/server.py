"""ClientServer: the client port. One acceptor thread, and one handler thread that serves all connections.

acceptor ──new socket──▶ handler ──Request──▶ Backend (the worker), which answers it
                            ▲
publish(channel, payload) ──┘

Two handlers made 7 % less SETs a second and 9 % less GETs (50 clients, compiled): the worker waited for the
interpreter's lock behind both.
"""

from __future__ import annotations

import logging
import select
import socket
import threading
import time
from collections.abc import Callable

import clients.acl_commands  # its commands
import clients.cluster_commands  # likewise
import clients.slow_log  # noqa: F401  # likewise
from clients.connection import Backend, ServerState, close_gently, shown_address
from clients.handler import Handler, OnFatal
from clients.handshakes import Handshakes
from meter import Meter
from security import ports
from security.quiet_log import QuietLog
from security.tls import Certificates
from security.users import Users
from settings import Settings
from sockets import Stream, listen

OnClient = Callable[[Stream, object], None]

log = logging.getLogger(__name__)

_BACKLOG = 1024
_ACCEPTED_A_TURN = 32  # then the handshakes under way go on: so a crowd does not push itself out
_JOIN_GRACE_S = 2.0
_FULL = b"-ERR max number of clients reached\r\n"


class ClientServer:
    """Speaks RESP with clients on behalf of a Backend. Every public method may be called by any thread."""

    def __init__(
        self,
        backend: Backend,
        settings: Settings,
        host: str,
        port: int,
        on_fatal: OnFatal,
        on_client: OnClient | None = None,
        users: Users | None = None,
        certificates: Certificates | None = None,
        meter: Meter | None = None,
    ) -> None:
        """port 0: any free port, see `port`. on_fatal(thread name, exception): a thread here died.
        on_client(socket, address): gets each client that has connected, and gives it to serve(); None: serve
        does. users: who may say what; None: everything. certificates: for TLS, None is without."""
        self._state = ServerState(backend, settings, users, meter)
        self._max_clients = settings.limits.max_clients
        self._quiet_log = QuietLog(log)
        self._host = host
        self._wanted_port = port
        self._on_fatal = on_fatal
        self._on_client = on_client or self.serve
        self._certificates = certificates
        self._handler = Handler("clients-1", self._state, on_fatal)
        self._listener: socket.socket | None = None
        self._running = False
        self._lock = threading.Lock()  # start, stop, and taking one more client
        self._wake_read, self._wake_write = socket.socketpair()
        self._acceptor = threading.Thread(target=self._run_acceptor, name="clients-acceptor", daemon=True)

    @property
    def port(self) -> int:
        """The port that is listened on; 0 before start()."""
        return self._state.port

    @property
    def connected(self) -> int:
        """How many clients are connected."""
        return len(self._state.connections)

    def start(self) -> None:
        """Raises the process's limit of descriptors, listens and starts the threads. Raises ListenError when
        the address is taken or is not ours."""
        ports.raise_limit(self._max_clients)
        most = ports.most_clients(self._max_clients)
        if most < self._max_clients:
            log.warning("this node takes only %d clients: %s", most, self._how_to_take_more())
        self._listener = listen(self._host, self._wanted_port, "clients", _BACKLOG)
        self._listener.setblocking(False)
        self._state.host, self._state.port = self._host, self._listener.getsockname()[1]
        self._handler.start()
        self._running = True
        self._acceptor.start()

    def stop(self, timeout_s: float = 5.0) -> None:
        """Accepts no more, answers what is under way, closes every connection, within about `timeout_s`.

        The backend must still be answering. Requests not read yet are not executed. Twice is harmless.
        """
        with self._lock:
            was_running, self._running = self._running, False
        if not was_running:
            return
        deadline = time.monotonic() + timeout_s
        self._wake_write.send(b"x")
        self._acceptor.join(timeout_s + _JOIN_GRACE_S)
        self._handler.stop(deadline)
        ended = self._handler.join(timeout_s + _JOIN_GRACE_S)
        self._wake_read.close()
        self._wake_write.close()
        if not ended or self._acceptor.is_alive():
            log.error("a thread of the client server does not end")

    def serve(self, sock: Stream, address: object) -> None:
        """Takes over a connected socket as one more client; refuses one too many. Returns at once."""
        shown = shown_address(address)
        with self._lock:
            full = self._room() <= 0
            if self._running and not full:
                self._state.meter.clients_accepted += 1
                self._handler.adopt(sock, shown, next(self._state.numbers))
                return
        if full:
            self._state.meter.clients_rejected += 1
            text = f"{shown} refused: {self.connected} clients are connected; {self._how_to_take_more()}"
            self._quiet_log.warning("full", "client port", text)
            sock.setblocking(False)
            try:
                sock.send(_FULL)
            except OSError as error:
                log.debug("client %s: %s", shown, error.strerror)
        close_gently(sock)

    def publish(self, channel: str, payload: str) -> None:
        """Sends a message to every subscriber of the channel on this node. Returns at once."""
        name = channel.encode()
        if self._handler.subscriptions.wants(name):  # hardly ever: a close publishes 10,000 outcomes
            self._handler.publish(name, payload.encode())

    def _room(self) -> int:
        return ports.most_clients(self._max_clients) - self.connected

    def _how_to_take_more(self) -> str:
        if ports.most_clients(self._max_clients) == self._max_clients:
            return "raise limits.max_clients"
        return (
            f"the process may open {ports.limit()} files, and limits.max_clients ({self._max_clients}) needs "
            f"{ports.needed(self._max_clients)}: raise `ulimit -n`, or LimitNOFILE under systemd"
        )

    def _run_acceptor(self) -> None:
        assert self._listener is not None  # start() made it
        try:
            with self._listener as listener, select.epoll() as epoll:
                epoll.register(listener, select.EPOLLIN)
                epoll.register(self._wake_read, select.EPOLLIN)
                handshakes = Handshakes(
                    epoll, self._certificates, self._on_client, self._room, self._state.warn
                )
                while self._running:
                    handshakes.advance(epoll.poll(handshakes.expire()))
                    self._accept(listener, handshakes)
                handshakes.close()
        except BaseException as error:
            log.exception("thread clients-acceptor failed")
            self._on_fatal("clients-acceptor", error)

    def _accept(self, listener: socket.socket, handshakes: Handshakes) -> None:
        for _ in range(_ACCEPTED_A_TURN):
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
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # finds clients that vanished
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 300)
