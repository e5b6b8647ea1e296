"""The sockets of a node's RaftClients. The worker, the thread that runs the Raft loop, reads and writes them.

A client connects to the raft port. After its handshake, RaftNode.handle_client passes its socket to adopt().
"""

from __future__ import annotations

import logging
import select
import threading
from contextlib import suppress
from typing import Final

from ..application.request import Request
from ..calls.channel import READ_BYTES, Channel, frame_of
from ..calls.client_messages import Refusal, ServerMessage, decode_client_message
from ..core.invariants import ProtocolViolation
from ..peers.frames import DECODE_ERRORS, FrameError, MessageError
from ..system import ports
from ..system.compiling import mypyc_attr
from ..system.quiet_log import QuietLog
from ..system.sockets import Buffer, Poller, Stream
from ..worker.clock import Clock
from ..worker.steps import STEP_MS
from .clients import Client, ClientService, Link

log = logging.getLogger(__name__)

MAX_CLIENTS: Final = 10_000
CONGESTED_BYTES: Final = 1 << 20  # a client with this much unsent output is congested
# At this total of the clients' calls and unread replies, all clients count as congested. Unless the next
# flush brings the total below KEPT_TOTAL_BYTES, the node disconnects the clients that take the most.
MAX_TOTAL_BYTES: Final = 256 << 20
KEPT_TOTAL_BYTES: Final = 192 << 20
_MEMORY_CHECK_MS: Final = 50.0


class _Connection(Link):
    """One client's socket."""

    client: Client

    def __init__(self, port: ClientPort, channel: Channel, address: object) -> None:
        self.channel = channel
        self.address = address
        self._port = port

    def send(self, message: ServerMessage) -> None:
        self._port.total_bytes += self.channel.send(message)
        self._port.unflushed.add(self)

    def is_congested(self) -> bool:
        return len(self.channel.outbox) >= CONGESTED_BYTES or self._port.total_bytes >= MAX_TOTAL_BYTES

    def memory_bytes(self) -> int:
        return self.channel.buffered_bytes + self.client.pending_bytes


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not the simulation
class ClientPort:
    """The connections of all clients. Only the worker may use it, but any thread may call adopt()."""

    def __init__(self, service: ClientService, poller: Poller, clock: Clock) -> None:
        self.unflushed: set[_Connection] = set()  # the connections with new output, or room for it
        self.total_bytes = 0  # the clients' memory at the last check, plus the output since
        self._service = service
        self._poller = poller
        self._clock = clock
        self._buffer = Buffer(READ_BYTES)
        self._problems = QuietLog(log)
        self._connections: dict[int, _Connection] = {}  # by descriptor
        self._memory_check_ms = 0.0
        self._lock = threading.Lock()  # for `_arrived` and `_is_closed`
        self._arrived: list[tuple[Stream, object]] = []
        self._is_closed = False

    def adopt(self, sock: Stream, address: object) -> None:
        """Pass a client's socket to the worker, or refuse the client if there are too many. Any thread."""
        limit = ports.most_clients(MAX_CLIENTS)
        with self._lock:
            has_room = len(self._connections) + len(self._arrived) < limit
            if has_room and not self._is_closed:
                self._arrived.append((sock, address))
                self._poller.wake()
                return

        problem = "it has stopped: see its log"
        if not has_room:
            fix = "raise its limit of open files (ulimit -n)" if limit < MAX_CLIENTS else "close some of them"
            problem = f"it has {limit} clients already: {fix}"
            self._problems.warning("too many", f"this node has refused the client at {address}", problem)
        with suppress(OSError):
            sock.send(frame_of(Refusal(0, f"CLUSTERDOWN {problem}")))
        sock.close()

    def read(self, events: list[tuple[int, int]]) -> list[Request]:
        """Handle the poller's events, and return the clients' new requests."""
        requests: list[Request] = []
        if self._connections:
            until_ms = self._clock.monotonic_ms() + STEP_MS
            for fd, mask in events:
                connection = self._connections.get(fd)
                if connection is None:
                    continue
                self.unflushed.add(connection)
                if mask & ~select.EPOLLOUT:
                    self._receive(connection, requests)
                    if self._clock.monotonic_ms() > until_ms:
                        break  # the poller reports the other sockets again

        if self._arrived:
            for sock, address in self._take_arrived():
                connection = _Connection(self, Channel(sock, self._poller.epoll), address)
                connection.client = self._service.connect(connection)
                self._connections[connection.channel.fd] = connection
        return requests

    def flush(self, now: float) -> None:
        """Send the queued output, and enforce the limit for the clients' memory."""
        while self.unflushed:
            connection = self.unflushed.pop()
            try:
                connection.channel.flush(CONGESTED_BYTES)
            except OSError:
                self._disconnect(connection)

        if now >= self._memory_check_ms or self.total_bytes >= MAX_TOTAL_BYTES:
            self._memory_check_ms = now + _MEMORY_CHECK_MS
            self._limit_memory()

    def close(self) -> None:
        """Send the last replies, as far as the sockets accept them, and close all connections. Idempotent."""
        with self._lock:
            self._is_closed = True
        for sock, _ in self._take_arrived():
            sock.close()
        for connection in list(self._connections.values()):
            with suppress(OSError, ValueError):  # ValueError: the poller is closed
                connection.channel.flush()
            self._disconnect(connection)

    def _take_arrived(self) -> list[tuple[Stream, object]]:
        with self._lock:
            arrived = self._arrived
            self._arrived = []
        return arrived

    def _receive(self, connection: _Connection, requests: list[Request]) -> None:
        """Read a client's messages, and add their requests to the list."""
        try:
            payloads = connection.channel.read(self._buffer)
            messages = [decode_client_message(payload) for payload in payloads]
        except OSError:
            self._disconnect(connection)
            return
        except (FrameError, MessageError, *DECODE_ERRORS) as error:
            self._expel(connection, "invalid", f"it has sent invalid data: {error}")
            return

        try:
            for message in messages:
                request = self._service.receive(connection.client, message)
                if request is not None:
                    requests.append(request)
        except ProtocolViolation as violation:
            self._expel(connection, "invalid", f"it has sent an invalid message: {violation}")

    def _limit_memory(self) -> None:
        self.total_bytes = sum([connection.memory_bytes() for connection in self._connections.values()])
        while self.total_bytes > KEPT_TOTAL_BYTES:
            largest = max(self._connections.values(), key=_Connection.memory_bytes)
            self.total_bytes -= largest.memory_bytes()
            problem = f"the clients' calls and unread replies exceed {KEPT_TOTAL_BYTES >> 20} MiB"
            self._expel(largest, "memory", problem)

    def _expel(self, connection: _Connection, cause: str, problem: str) -> None:
        self._problems.warning(cause, f"disconnected the client at {connection.address}", problem)
        self._disconnect(connection)

    def _disconnect(self, connection: _Connection) -> None:
        del self._connections[connection.channel.fd]
        self.unflushed.discard(connection)
        self._service.disconnect(connection.client)
        connection.channel.close()
