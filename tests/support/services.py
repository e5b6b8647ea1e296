"""Services on loopback for the nodes to test."""

from __future__ import annotations

import socket
import socketserver
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from super_node.raft.security.certificates import Files

Answer = bytes | Callable[[socket.socket], object]


def page(body: bytes = b"all is well", status: int = 200, head: bytes = b"") -> bytes:
    """A whole answer. head: more of its lines."""
    return b"HTTP/1.1 %d X\r\n%sContent-Length: %d\r\n\r\n%s" % (status, head, len(body), body)


WELL = page()


def silence(sock: socket.socket) -> None:
    """Says nothing until the client goes."""
    sock.recv(1)


@dataclass
class Service:
    """answer: what follows a request. requests: one for each connection, empty if it has brought none."""

    answer: Answer
    port: int = 0
    requests: list[bytes] = field(default_factory=list)

    def url(self, scheme: str = "http", host: str = "127.0.0.1", path: str = "") -> str:
        return f"{scheme}://{host}:{self.port}{path}"


@contextmanager
def service(
    answer: Answer = WELL, tls: Files | ssl.SSLContext | None = None, host: str = "127.0.0.1"
) -> Iterator[Service]:
    """It listens on the host, and has a thread for each connection."""
    it, context = Service(answer), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    if isinstance(tls, ssl.SSLContext):
        context = tls
    elif tls is not None:
        context.load_cert_chain(tls.cert, tls.key)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.settimeout(30)
            with suppress(OSError), context.wrap_socket(self.request, True) if tls else self.request as sock:
                it.requests.append(sock.recv(65536))
                if isinstance(it.answer, bytes):
                    sock.sendall(it.answer)
                else:
                    it.answer(sock)

    class Server(socketserver.ThreadingTCPServer):
        daemon_threads, request_queue_size = True, 512

    with Server((host, 0), Handler) as server:
        it.port = server.server_address[1]
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield it
        finally:
            server.shutdown()
