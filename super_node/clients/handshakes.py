"""Runs the TLS handshakes of new clients.

A handshake needs little CPU time, but a client can make it last as long as the client likes. So the acceptor
thread advances all handshakes without blocking. The worker, which is the thread that runs the Raft loop,
receives only clients whose handshake is complete.
"""

from __future__ import annotations

import select
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from super_node.clients.connection import close_gently
from super_node.raft.security.certificates import Certificates
from super_node.raft.security.tls import FIRST_BYTE, TlsSocket, reason
from super_node.raft.system import ports
from super_node.raft.system.sockets import Stream
from super_node.raft.text.formatting import shown_address

DEADLINE_S = 10.0
# The limit on concurrent handshakes is the number of clients that the port can still take, but at least this
# many. If the process has few file descriptors, this floor is lowered to ports.share().
MIN_HANDSHAKES = 100
_NEW_PER_ROUND = 32  # the most handshakes that one call of advance() starts
_SPEAK_TLS = b"-ERR this port speaks TLS: use redis-cli --tls\r\n"


@dataclass(slots=True)
class _Client:
    sock: socket.socket
    address: object
    deadline_s: float  # in time.monotonic()
    tls: TlsSocket | None = None  # None until the handshake has started


class Handshakes:
    """The TLS handshakes in progress. Only the acceptor thread may use this class."""

    def __init__(
        self,
        epoll: select.epoll,
        certificates: Certificates | None,
        on_client: Callable[[Stream, object], None],
        room: Callable[[], int],
        warn: Callable[[str, str, str], None],
    ) -> None:
        self._epoll = epoll
        self._certificates = certificates  # None without TLS; a client is then ready as soon as it connects
        self._on_client = on_client  # is called with the socket and the address of each client that is ready
        self._room = room  # returns how many more clients the port can take
        self._warn = warn  # logs a rate-limited warning; takes the rate limit's key, the address and the text
        self._clients: dict[int, _Client] = {}  # by file descriptor, in the order of their deadlines

    def begin(self, sock: socket.socket, address: object) -> None:
        """Take over a newly connected client. If too many handshakes are in progress, drop the oldest one."""
        if self._certificates is None:
            self._on_client(sock, address)
            return

        if len(self._clients) >= max(min(MIN_HANDSHAKES, ports.share()), self._room()):
            text = "broken off, to make room: too many TLS handshakes are under way"
            self._drop(next(iter(self._clients.values())), text)

        sock.setblocking(False)
        self._clients[sock.fileno()] = _Client(sock, address, time.monotonic() + DEADLINE_S)
        self._epoll.register(sock, select.EPOLLIN)

    def advance(self, events: list[tuple[int, int]]) -> None:
        """Advance the handshakes that have an epoll event.

        Handshakes that have already started come first, and only a few new handshakes are started. In a burst
        of connections, some clients then finish early instead of all clients finishing late."""
        clients = [self._clients[fd] for fd, _ in events if fd in self._clients]
        new = [client for client in clients if client.tls is None]

        # These clients must wait for a later call. That is not their fault, so their deadline starts again.
        for client in new[_NEW_PER_ROUND:]:
            fd = client.sock.fileno()
            client.deadline_s = time.monotonic() + DEADLINE_S
            self._clients[fd] = self._clients.pop(fd)  # move the client to the end of the order

        started = [client for client in clients if client.tls is not None]
        for client in started + new[:_NEW_PER_ROUND]:
            self._advance(client)

    def _advance(self, client: _Client) -> None:
        assert self._certificates is not None  # without certificates, begin() keeps no client
        try:
            if client.tls is None:
                first_byte = client.sock.recv(1, socket.MSG_PEEK)
                if first_byte != FIRST_BYTE:
                    self._handle_plaintext(client, first_byte, self._certificates.migrating)
                    return
                client.tls = TlsSocket(client.sock, self._certificates.current.clients, server=True)
            client.tls.handshake()
        except BlockingIOError:
            return
        except ConnectionError:
            self._drop(client, None)
        except OSError as error:
            self._drop(client, f"the TLS handshake has failed: {reason(error)}")
        else:
            self._hand_over(client, client.tls)

    def expire(self) -> float:
        """Close the handshakes that are overdue. Return the seconds to the next deadline, or -1 if none."""
        now = time.monotonic()
        for client in tuple(self._clients.values()):
            if client.deadline_s > now:
                return client.deadline_s - now
            self._drop(client, f"has not finished the TLS handshake in {DEADLINE_S:g} s")
        return -1.0

    def close(self) -> None:
        """Abort all handshakes."""
        for client in self._clients.values():
            client.sock.close()
        self._clients.clear()

    def _handle_plaintext(self, client: _Client, first_byte: bytes, migrating: bool) -> None:
        """Serve or reject a client that does not use TLS. `first_byte` is empty if it has disconnected.

        `migrating` is the setting security.tls.migrating, which admits such clients during a move to TLS."""
        if not first_byte:
            self._drop(client, None)
        elif migrating:
            text = "is served without TLS, which security.tls.migrating allows"
            self._warn("plain", shown_address(client.address), text)
            self._hand_over(client, client.sock)
        else:
            with suppress(OSError):
                client.sock.send(_SPEAK_TLS)
            self._drop(client, "refused: it speaks without TLS")

    def _hand_over(self, client: _Client, sock: Stream) -> None:
        self._forget(client)
        self._on_client(sock, client.address)

    def _drop(self, client: _Client, problem: str | None) -> None:
        """Close the client's socket, and log the problem.

        `problem` is None if the client has disconnected. That is normal: this project's command-line tool
        connects to several nodes, and keeps only the connection to the nearest node."""
        self._forget(client)
        close_gently(client.sock)
        if problem is not None:
            self._warn(problem, shown_address(client.address), problem)

    def _forget(self, client: _Client) -> None:
        self._epoll.unregister(client.sock)
        del self._clients[client.sock.fileno()]
