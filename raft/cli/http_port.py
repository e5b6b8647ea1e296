"""The HTTP port of `super-raft serve`, with the metrics and the health checks.

Each connection has a thread and serves one request, so a stalled client delays no other. No page waits for
the node. The port stays open until the process exits.
"""

from __future__ import annotations

import logging
import select
import socket
import threading
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from prometheus_client import CONTENT_TYPE_LATEST, REGISTRY, generate_latest

from ..metrics import RaftCollector
from ..node import RaftNode
from ..status import NodeState, Obstacle, describe_unready
from ..system import ports
from ..system.quiet_log import QuietLog
from ..system.sockets import listen

log = logging.getLogger(__name__)

IDLE_S = 10.0  # a connection is closed if its client sends or receives nothing for this long
_BACKLOG = 128
_TEXT = "text/plain; charset=utf-8"


class HttpPort:
    """Serves the node's pages from now on. The constructor raises ListenError."""

    def __init__(self, node: RaftNode, host: str, port: int) -> None:
        self._node = node
        self._listener = listen(host, port, "--http", _BACKLOG)
        self._listener.setblocking(False)
        self._lock = threading.Lock()  # for `_connections`, and so that a closed socket is never shut down
        self._connections: list[socket.socket] = []  # the oldest first
        self._quiet_log = QuietLog(log)
        # The default registry also has the process' metrics, and those of the user's module.
        REGISTRY.register(RaftCollector(node))
        threading.Thread(target=self._accept_all, name="http-accept", daemon=True).start()

    def _accept_all(self) -> None:
        poll = select.poll()
        poll.register(self._listener, select.POLLIN)
        while poll.poll():
            if accepted := ports.accept(self._listener, "--http", self._quiet_log):
                self._begin(*accepted)

    def _begin(self, connection: socket.socket, address: tuple[str, int]) -> None:
        """Start the connection's thread. Evict the oldest connection if the node needs its descriptors."""
        with self._lock:
            self._connections.append(connection)
            if len(self._connections) > ports.share():
                with suppress(OSError):
                    self._connections.pop(0).shutdown(socket.SHUT_RDWR)

        try:
            threading.Thread(target=self._serve, args=(connection, address), name="http", daemon=True).start()
        except RuntimeError as error:  # the limit of threads is reached
            self._quiet_log.warning("thread", "--http", f"cannot serve a connection: {error}")
            self._close(connection)

    def _serve(self, connection: socket.socket, address: tuple[str, int]) -> None:
        try:
            with suppress(OSError):  # the client has disconnected
                _Handler(self._node, connection, address)
        except Exception:  # as from a collector in the user's module, which must not stop the node
            log.exception("an HTTP request has failed")
        finally:
            self._close(connection)

    def _close(self, connection: socket.socket) -> None:
        with self._lock:
            if connection in self._connections:
                self._connections.remove(connection)
            connection.close()


class _Handler(BaseHTTPRequestHandler):
    """Its constructor reads one request, and replies."""

    timeout = IDLE_S

    def __init__(self, node: RaftNode, connection: socket.socket, address: tuple[str, int]) -> None:
        self._node = node
        super().__init__(connection, address, None)  # type: ignore[arg-type]  # it never uses its server

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        status = self._node.status()
        reason = describe_unready(status)
        is_live = status.state != NodeState.FAILED and status.obstacle != Obstacle.HUNG

        if path == "/metrics":
            self._reply(HTTPStatus.OK, generate_latest(), CONTENT_TYPE_LATEST)
        elif path not in ("/health/live", "/health/ready"):
            self._reply(HTTPStatus.NOT_FOUND, b"the paths are /metrics, /health/live and /health/ready\n")
        elif path == "/health/live" and is_live:
            self._reply(HTTPStatus.OK, b"live\n")
        elif reason is None:
            self._reply(HTTPStatus.OK, b"ready\n")
        else:
            self._reply(HTTPStatus.SERVICE_UNAVAILABLE, f"node {status.node_id} {reason}\n".encode())

    def do_HEAD(self) -> None:
        self.do_GET()

    def _reply(self, code: HTTPStatus, body: bytes, content_type: str = _TEXT) -> None:
        self.send_response(code)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, text: str, *arguments: object) -> None:
        log.debug(text, *arguments)
