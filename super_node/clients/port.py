"""Reads from the clients' sockets, and turns their input into requests.

The worker, which is the thread that runs the Raft loop, calls this module between two iterations of that
loop. A *batch* is a run of commands from one connection that are replied to together. A connection has at
most one batch in progress, which clients/dispatch.py runs as the connection's user.

epoll is edge-triggered, so it does not repeat an event. An event therefore sets Connection.may_have_input,
and the input is read once the connection has no batch in progress. Any thread can also *poke* a connection,
which queues it for the worker without an epoll event.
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
    GRACE_S,
    PRE_AUTH_ARGUMENT_BYTES,
    PRE_AUTH_ARGUMENTS,
    TARGET_REPLY_BYTES,
    Connection,
    ServerState,
)
from super_node.clients.dispatch import Dispatcher
from super_node.clients.handler import Handler
from super_node.clients.resp import encode_reply
from super_node.commands import Arguments, Error
from super_node.raft.application.request import Request
from super_node.raft.system.sockets import Buffer, receive_bytes

log = logging.getLogger(__name__)

READ_BYTES: Final = 65536
MAX_BATCH_COMMANDS: Final = 1024
# The time budget for each of the two steps of receive(), so that clients cannot delay heartbeats.
SERVE_S: Final = 0.004
_EVENTS: Final = select.EPOLLIN | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
_HANGUP: Final = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
_TLS_HANDSHAKE: Final = 0x16  # the first byte of every TLS connection; no command begins with it


class ClientPort:
    """The clients' sockets. Only the worker may use this class; other threads call Connection.poke()."""

    def __init__(self, server: ServerState, handler: Handler) -> None:
        self._server = server
        self._handler = handler
        self._by_fd: dict[int, Connection] = {}
        self._buffer = Buffer(READ_BYTES)
        # When to close each connection that has had a protocol error or is not logged in. The values are in
        # time.monotonic(), and the earliest comes first.
        self._close_at: dict[Connection, float] = {}
        # The cache invalidations of CLIENT TRACKING that must be sent to their clients again.
        self._repeated_invalidations = tracking.Repeats()
        # The requests with bulk commands, which can work through many keys or rows, such as KEYS in MULTI.
        # These requests go into the Raft log one at a time.
        self._bulk_queue = BulkQueue(server.poller.wake)
        self._dispatcher = Dispatcher(server, handler, self._repeated_invalidations, self._bulk_queue)

    def receive(self, events: list[tuple[int, int]]) -> list[Request]:
        """Serve the connections that have an event or were poked, and return their requests.

        First spend up to SERVE_S on repeating the invalidations of CLIENT TRACKING (clients/tracking.py).
        Then spend up to another SERVE_S on the connections, and leave the remaining connections for the next
        call. An exception while serving a connection closes only that connection."""
        ready = self._server.ready
        for fd, mask in events:
            connection = self._by_fd.get(fd)
            if connection is not None:
                connection.may_have_input = True
                if mask & _HANGUP:
                    connection.hangup = True
                if not connection.poked:
                    connection.poked = True
                    ready.append(connection)

        if self._close_at:
            self._close_overdue()
        if self._repeated_invalidations.size:
            now = monotonic()
            self._repeated_invalidations.send_due(now, until=now + SERVE_S)

        requests: list[Request] = []
        deadline = 0.0
        for _ in range(len(ready)):
            now = monotonic()
            if not deadline:
                deadline = now + SERVE_S
            elif now >= deadline:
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

        if self._bulk_queue.waiting:
            requests += self._bulk_queue.take()
        return requests

    def close(self) -> None:
        """Close every connection, even if it has a batch in progress."""
        for connection in list(self._server.connections.values()):
            self._close(connection)

    def _serve(self, connection: Connection, now: float) -> Request | None:
        """Send the connection's buffered output. If the connection is then idle, begin its next batch."""
        if connection.closed:
            return None

        if not connection.registered:
            self._register(connection)
        if not connection.user.logged_in:  # also true once the connection's user has been changed or deleted
            self._enforce_login(connection)
        if connection.output:
            connection.flush()

        if connection.failure is not None:
            self._server.warn("dropped", connection.address, f"dropped: {connection.failure}")
            self._close(connection)
        elif connection.busy or connection.output:
            pass  # the connection is served again when its batch ends or its socket becomes writable
        elif connection.closing or self._server.stopping:
            self._close(connection)
        elif connection.pending_certificate_user:  # the user in the TLS certificate must be looked up first
            return logins.look_up_certificate(connection)
        elif commands := connection.backlog or self._read(connection):
            connection.last_s = now
            return self._dispatcher.run_as_user(connection, commands)
        elif connection.parser.error is not None:
            self._refuse(connection)
        elif connection.may_have_input or connection.parser.ready:
            connection.poke()
        return None

    def _read(self, connection: Connection) -> list[Arguments]:
        """Read from the socket if necessary, and return the commands for the next batch.

        The node may have to buffer a whole batch's replies, because it can pause a client only between
        batches. So the number of commands in a batch adapts. The limit doubles after each full batch, up to
        MAX_BATCH_COMMANDS. If the last batch's replies exceeded TARGET_REPLY_BYTES, the next batch is smaller
        in proportion: after 100 commands with twice that many bytes of replies, the limit is 50."""
        # Some commands wait until this node has applied all committed entries (clients/catching_up.py).
        # Forget the outcome of the last such wait, so that the node tries again for the new commands.
        connection.caught_up = None

        parser = connection.parser
        data = b""
        # After a protocol error, reading pauses until _refuse() has sent the error to the client.
        if connection.may_have_input and not parser.ready and (parser.error is None or connection.refused):
            try:
                data = receive_bytes(connection.sock, self._buffer)
            except BlockingIOError:
                connection.may_have_input = False
                return []
            except OSError as error:  # `data` stays empty, so the connection is closed below
                log.debug("%r: reading failed: %s", connection, error.strerror)

            # Detect a client that begins a TLS handshake although this connection does not use TLS. The byte
            # means that only at the start of a command, and not in the input after a protocol error.
            if (
                data
                and data[0] == _TLS_HANDSHAKE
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
            # If the read did not fill the buffer, the kernel has no more input, and epoll will report any
            # later input. With TLS, the size of the decrypted data does not show this, so the TLS layer is
            # asked.
            has_more = len(data) == READ_BYTES if connection.tls is None else connection.tls.more
            # After a hangup, no further event comes. Reading must continue until it finds the end of input.
            connection.may_have_input = connection.hangup or has_more

        if not connection.user.logged_in:
            return _take_before_login(connection, data)

        limit = connection.batch_limit
        reply_bytes = connection.reply_bytes
        if reply_bytes > TARGET_REPLY_BYTES:
            connection.reply_bytes = 0
            limit = max(1, connection.batch_size * TARGET_REPLY_BYTES // reply_bytes)

        commands = parser.take(data, limit)
        connection.batch_size = len(commands)
        connection.batch_limit = min(limit * 2, MAX_BATCH_COMMANDS) if len(commands) == limit else limit
        return commands

    # --- Opening and closing connections ---

    def _register(self, connection: Connection) -> None:
        """Register a new connection with epoll."""
        fd = connection.sock.fileno()
        self._server.poller.epoll.register(fd, _EVENTS)
        self._by_fd[fd] = connection
        connection.registered = True
        connection.may_have_input = True

    def _enforce_login(self, connection: Connection) -> None:
        """Give a client that is not logged in GRACE_S to log in.

        If the client's user was revoked, which means changed or deleted, begin to close the connection."""
        if connection.user.revoked and not connection.closing:
            log.warning("%r: closed: the rights of user %s have changed", connection, connection.user.name)
            self._handler.unsubscribe(connection)
            connection.closing = True
            self._start_grace_period(connection)  # in case the client never reads its last replies
        elif not connection.user.logged_in and connection not in self._close_at:
            self._start_grace_period(connection)

    def _refuse(self, connection: Connection) -> None:
        """Send the parser's protocol error to the client, and shut down the sending side of the socket.

        The parser discards further input until the client disconnects or GRACE_S has passed. If the socket
        were closed at once, the client would see a broken pipe instead of the error."""
        if not connection.refused:
            connection.refused = True
            self._start_grace_period(connection)
            self._handler.unsubscribe(connection)
            connection.send(encode_reply(Error(f"ERR {connection.parser.error}"), connection.protocol))

        if not connection.output:
            with suppress(OSError):
                connection.sock.shutdown(socket.SHUT_WR)
            if connection.may_have_input:
                connection.poke()

    def _start_grace_period(self, connection: Connection) -> None:
        self._close_at.pop(connection, None)  # reinserting keeps the dict in the order of the deadlines
        self._close_at[connection] = monotonic() + GRACE_S

    def _close_overdue(self) -> None:
        now = monotonic()
        while self._close_at:
            connection = next(iter(self._close_at))
            if self._close_at[connection] > now:
                return
            del self._close_at[connection]
            # A client that has logged in meanwhile stays connected, unless it has had a protocol error.
            if connection.refused or not connection.user.logged_in:
                self._close(connection)

    def _close(self, connection: Connection) -> None:
        if connection.closed:
            return

        self._close_at.pop(connection, None)
        if connection.registered:
            fd = connection.sock.fileno()
            del self._by_fd[fd]
            self._server.poller.epoll.unregister(fd)
        connection.close()
        self._handler.unsubscribe(connection)
        del self._server.connections[connection.number]


def _take_before_login(connection: Connection, data: bytes) -> list[Arguments]:
    """Return at most one command from a client that has not logged in, within the PRE_AUTH limits.

    Commands are parsed one at a time for two reasons. A large command that is pipelined after AUTH is parsed
    only after the login, when these limits no longer apply. And the node buffers at most one reply for a
    client that has not logged in."""
    commands = connection.parser.take(data, 1, PRE_AUTH_ARGUMENTS * PRE_AUTH_ARGUMENT_BYTES)
    for arguments in commands:
        if len(arguments) > PRE_AUTH_ARGUMENTS or max(map(len, arguments)) > PRE_AUTH_ARGUMENT_BYTES:
            connection.parser.fail("too long a request before AUTH")
            return []
    return commands
