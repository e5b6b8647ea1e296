"""The clients' sockets, as the worker serves them between two turns: bytes in, requests out.

A connection has one batch of commands under way at a time, which clients/dispatch.py runs as its user.

epoll is edge-triggered: an event only sets Connection.waiting, and input is read when the connection is free.
"""

from __future__ import annotations

import logging
import select
import socket
from contextlib import suppress
from time import monotonic
from typing import Final

from super_node.clients import logins, tracking
from super_node.clients.bulk_queue import BulkQueue
from super_node.clients.connection import (
    LARGE_ANSWERS,
    STRANGER_S,
    STRANGER_WORD_BYTES,
    STRANGER_WORDS,
    Connection,
    ServerState,
)
from super_node.clients.dispatch import Dispatcher
from super_node.clients.handler import Handler
from super_node.clients.resp import encode_reply
from super_node.commands import Arguments, Error
from super_node.raft.request import Request
from super_node.runtime.sockets import Buffer, receive_bytes

log = logging.getLogger(__name__)

READ_BYTES: Final = 65536
MAX_BATCH_COMMANDS: Final = 1024
SERVE_S: Final = 0.004  # between two turns: heartbeats must not wait for a crowd
_EVENTS: Final = select.EPOLLIN | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
_HANGUP: Final = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
_TLS: Final = 0x16  # begins whatever is TLS, and no command


class ClientPort:
    """Owned by the worker. Other threads call Connection.poke() to have a connection served."""

    def __init__(self, server: ServerState, handler: Handler) -> None:
        self._server = server
        self._handler = handler
        self._by_fd: dict[int, Connection] = {}
        self._buffer = Buffer(READ_BYTES)
        # When to close the refused and those who have not logged in: time.monotonic(), the earliest first.
        self._until: dict[Connection, float] = {}
        self._repeats = tracking.Repeats()
        self._bulk = BulkQueue(server.poller.wake)
        self._dispatcher = Dispatcher(server, handler, self._repeats, self._bulk)

    def receive(self, events: list[tuple[int, int]]) -> list[Request]:
        """Serves the connections of which the poller tells, and the poked ones, for SERVE_S at most. Returns
        what they ask of the worker. A fault in serving one connection ends that connection and no other."""
        ready = self._server.ready
        for fd, mask in events:
            connection = self._by_fd.get(fd)
            if connection is not None:
                connection.waiting = True
                if mask & _HANGUP:
                    connection.hangup = True
                if not connection.poked:
                    connection.poked = True
                    ready.append(connection)
        if self._until:
            self._close_late()
        if self._repeats.size:
            now = monotonic()
            self._repeats.send_due(now, until=now + SERVE_S)
        requests: list[Request] = []
        until = 0.0
        for _ in range(len(ready)):
            now = monotonic()
            if not until:
                until = now + SERVE_S
            elif now >= until:
                self._server.poller.wake()
                break
            connection = ready.popleft()
            connection.poked = False
            try:
                request = self._serve(connection, now)
            except Exception:
                log.exception("%r: closed after an error", connection)
                self._close(connection)
            else:
                if request is not None:
                    requests.append(request)
        if self._bulk.waiting:
            requests += self._bulk.take()
        return requests

    def close(self) -> None:
        """Closes every connection, whatever it has under way."""
        for connection in list(self._server.connections.values()):
            self._close(connection)

    def _serve(self, connection: Connection, now: float) -> Request | None:
        """Sends what waits. If the connection is free then, takes its next batch."""
        if connection.closed:
            return None
        if not connection.registered or not connection.user.logged_in:  # nor is one that was revoked
            self._watch(connection)
        if connection.output:
            connection.flush()
        if connection.failure is not None:
            self._server.warn("dropped", connection.address, f"dropped: {connection.failure}")
            self._close(connection)
        elif connection.busy or connection.output:
            pass  # its answer, or room in its socket, brings it back
        elif connection.closing or self._server.stopping:
            self._close(connection)
        elif connection.awaited:
            return logins.look_up_certificate(connection)
        elif commands := connection.backlog or self._read(connection):
            connection.last_s = now
            return self._dispatcher.run_as_user(connection, commands)
        elif connection.parser.error is not None:
            self._refuse(connection)
        elif connection.waiting or connection.parser.ready:
            connection.poke()
        return None

    def _read(self, connection: Connection) -> list[Arguments]:
        """The next commands: more at a time while answers are small, fewer where values are large. Output is
        held back only between batches, so a client that does not read costs the answers of one batch."""
        connection.caught_up = None  # a failure counted for the commands that were read before
        parser, data = connection.parser, b""
        if connection.waiting and not parser.ready and (parser.error is None or connection.refused):
            try:
                data = receive_bytes(connection.sock, self._buffer)
            except BlockingIOError:
                connection.waiting = False
                return []
            except OSError as error:
                log.debug("%r: reading failed: %s", connection, error.strerror)
            if (
                data
                and data[0] == _TLS
                and connection.tls is None
                and not parser.buffered
                and not parser.error
            ):
                text = "speaks TLS, this port does not: set security.client_tls"
                self._server.warn("tls", connection.address, text)
                data = b""
            if not data:
                self._close(connection)
                return []
            self._server.meter.bytes_in += len(data)
            # Less than asked for: the kernel has no more, and epoll will tell of what comes later.
            more = len(data) == READ_BYTES if connection.tls is None else connection.tls.more
            connection.waiting = connection.hangup or more
        if not connection.user.logged_in:
            return _take_from_stranger(connection, data)
        limit, size = connection.batch_limit, connection.answered_bytes
        if size > LARGE_ANSWERS:
            connection.answered_bytes = 0
            limit = max(1, connection.batch_size * LARGE_ANSWERS // size)
        commands = parser.take(data, limit)
        connection.batch_size = len(commands)
        connection.batch_limit = min(limit * 2, MAX_BATCH_COMMANDS) if len(commands) == limit else limit
        return commands

    # --- the beginning and the end of a connection ---

    def _watch(self, connection: Connection) -> None:
        """Registers a new connection. One that has no user, or has lost it, gets STRANGER_S to live."""
        if not connection.registered:
            fd = connection.sock.fileno()
            self._server.poller.epoll.register(fd, _EVENTS)
            self._by_fd[fd] = connection
            connection.registered = connection.waiting = True
        if connection.user.revoked and not connection.closing:
            log.warning("%r: closed: the rights of user %s have changed", connection, connection.user.name)
            self._handler.unsubscribe(connection)
            connection.closing = True
            self._close_soon(connection)  # should it not read its last answers
        elif not connection.user.logged_in and connection not in self._until:
            self._close_soon(connection)

    def _refuse(self, connection: Connection) -> None:
        """Tells a client what is wrong with its input. The parser drops what still comes, until the client
        closes or STRANGER_S are over: closed at once, it would see a broken pipe instead of the reason."""
        if not connection.refused:
            connection.refused = True
            self._close_soon(connection)
            self._handler.unsubscribe(connection)
            connection.send(encode_reply(Error(f"ERR {connection.parser.error}"), connection.protocol))
        if not connection.output:
            with suppress(OSError):
                connection.sock.shutdown(socket.SHUT_WR)
            if connection.waiting:
                connection.poke()

    def _close_soon(self, connection: Connection) -> None:
        self._until.pop(connection, None)
        self._until[connection] = monotonic() + STRANGER_S

    def _close_late(self) -> None:
        now = monotonic()
        while self._until:
            connection = next(iter(self._until))
            if self._until[connection] > now:
                return
            del self._until[connection]
            if connection.refused or not connection.user.logged_in:
                self._close(connection)

    def _close(self, connection: Connection) -> None:
        if connection.closed:
            return
        self._until.pop(connection, None)
        if connection.registered:
            fd = connection.sock.fileno()
            del self._by_fd[fd]
            self._server.poller.epoll.unregister(fd)
        connection.close()
        self._handler.unsubscribe(connection)
        del self._server.connections[connection.number]


def _take_from_stranger(connection: Connection, data: bytes) -> list[Arguments]:
    """The next command alone: what follows AUTH may be longer. So its answer is all that a client costs which
    does not read."""
    commands = connection.parser.take(data, 1, STRANGER_WORDS * STRANGER_WORD_BYTES)
    for words in commands:
        if len(words) > STRANGER_WORDS or max(map(len, words)) > STRANGER_WORD_BYTES:
            connection.parser.fail("too long a request before AUTH")
            return []
    return commands
