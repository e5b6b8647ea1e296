"""Serves the RaftClients of one node: turns their messages into requests, and their replies into messages.

This module has no sockets, so the simulation runs it too. client_port.py has the sockets.

A client's memory on the node is bounded. Its pending commands are limited in number and size. While it does
not read its replies, the node reads nothing more from it, and refuses its queries instead of running them.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec

from ..application.application import Application
from ..application.failures import BUSY, UNKNOWN_COMMAND, SessionRefused, decode_error
from ..application.replies import Error
from ..application.request import Request, Target
from ..calls.client_messages import (
    CONFIRM,
    PIECE,
    REPORT,
    SESSION_PREFIX,
    SNAPSHOT,
    Ask,
    ClientMessage,
    Goodbye,
    Lease,
    NodeReport,
    Refusal,
    Reply,
    ServerMessage,
    View,
    Write,
)
from ..calls.requests import (
    APPLY,
    PROTOCOL,
    QUERY,
    TARGETS,
    TYPED_PROTOCOL,
    WATCH,
    CommandWeight,
    MachineRequest,
)
from ..core.configuration import Configuration
from ..core.invariants import ProtocolViolation
from ..machine.upgrades import Upgrades
from ..machine.watches import Watches
from ..peers.frames import DECODE_ERRORS
from ..peers.messages import Forward, ForwardReply
from ..storage.errors import StorageError
from ..storage.snapshots import PIECE_BYTES, RawReader
from ..system.compiling import mypyc_attr
from ..values import plain
from ..values.codec import COMMAND, QUESTION, Codec
from ..values.replies import MAX_TEXT, escaped
from ..worker.access import NodeAccess
from ..worker.forwarded import MAX_REPLY_BYTES, OnceRequest, request_in
from .leases import QUARANTINE_MS, Leases

MAX_PENDING_BYTES: Final = 16 << 20  # of one client's commands without a reply, apart from its watches
MAX_WATCH_BYTES: Final = 32 << 20  # of its watches, which may wait for long: 20,000 with questions of 1 KB
REQUEST_COST: Final = 600  # about the memory of a pending request, apart from its commands
SMALL_REPLY_BYTES: Final = 256  # such a reply is hardly larger than a refusal

_ARGUMENTS: Final = {
    QUERY: 1,
    WATCH: 2,
    REPORT: 0,
    CONFIRM: 0,
    SNAPSHOT: 0,
    PIECE: 1,
    **dict.fromkeys(TARGETS, 1),
}


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not the simulation
class Link:
    """The connection to one client, as the service uses it."""

    def send(self, message: ServerMessage) -> None:
        """Queue a message. It is lost if the connection ends."""
        raise NotImplementedError

    def is_congested(self) -> bool:
        """Return whether the client has much to read before it receives a new message."""
        raise NotImplementedError


class Client:
    """What the node keeps for one connected client."""

    def __init__(self, link: Link, lease: Lease) -> None:
        self.link = link
        self.lease = lease
        self.resends_until = 0.0  # the latest deadline of its writes
        self.has_left = False  # it has said goodbye
        self.pending: dict[int, tuple[Request, int]] = {}  # by request id: the request and its cost in bytes
        self.pending_bytes = 0  # the sum of those costs
        self.watch_bytes = 0  # the watches' part of that sum
        self.snapshot: RawReader | None = None  # the file that it downloads


class _Asked(MachineRequest):
    """The command of an Ask."""

    def __init__(self, service: ClientService, client: Client, message: Ask, writes: bool) -> None:
        super().__init__([message.command], writes, service.command_weight)
        self._service = service
        self._client = client
        self._request_id = message.request_id
        self.max_reply_bytes = MAX_REPLY_BYTES

    def has_room(self) -> bool:
        return not self._client.link.is_congested()

    def end(self, encoded_replies: list[bytes]) -> None:
        if not self.done:
            self.done = True
            self.deliver(encoded_replies[0])

    def deliver(self, reply: bytes) -> None:
        error = self.failure
        if len(reply) > SMALL_REPLY_BYTES and not self.writes and not self.has_room():
            error = BUSY  # many watches may end at once
        self._service.reply(self._client, ForwardReply(self._request_id, [reply], error))


class ClientService:
    """The clients of one node. Owned by the thread that runs the Raft loop."""

    def __init__(
        self,
        raft: NodeAccess,
        application: Application,
        upgrades: Upgrades,
        codec: Codec,
        watches: Watches,
        command_weight: CommandWeight,
        report: Callable[[], NodeReport],
    ) -> None:
        self.clients: dict[Client, None] = {}
        self.command_weight = command_weight
        self._raft = raft
        self._application = application
        self._upgrades = upgrades
        self._codec = codec
        self._watches = watches
        self._report = report
        self._max_request_bytes = raft.settings.limits.max_request_bytes
        self._leases = Leases(f"{raft.node_id}.{raft.run_id[:20]}")
        self._view = View(0, ())  # as all clients have it
        self._viewed_configuration: Configuration | None = None

    # --- connections ----------------------------------------------------------------------------------

    def connect(self, link: Link) -> Client:
        """Begin to serve a client."""
        self.publish_view()
        client = Client(link, self._leases.lend(self._raft.clock.monotonic_ms()))
        self.clients[client] = None
        link.send(client.lease)
        link.send(self._view)
        return client

    def disconnect(self, client: Client) -> None:
        """Forget a client. Its writes that have arrived still take effect."""
        del self.clients[client]
        for request, _ in client.pending.values():
            if isinstance(request, _Asked) and request.commands[0][0] == WATCH:
                self._watches.discard(request)
            if not request.writes:
                request.done = True
        client.pending.clear()
        self._close_snapshot(client)

        now = self._raft.clock.monotonic_ms()
        free_ms = now if client.has_left else max(client.resends_until, now + QUARANTINE_MS)
        self._leases.take_back(client.lease, free_ms)

    def publish_view(self) -> None:
        """Send all clients a new View if the leadership, the ability to serve or the members have changed."""
        raft = self._raft
        leads_term = raft.term if raft.leads and raft.cluster_id else 0
        follows_term = raft.term if self._can_stand_in() and raft.cluster_id else 0
        has_same_terms = leads_term == self._view.leads_term and follows_term == self._view.follows_term
        if has_same_terms and raft.configuration is self._viewed_configuration:
            return

        self._viewed_configuration = raft.configuration
        self._view = View(leads_term, raft.configuration.servers, raft.cluster_id, follows_term)
        for client in self.clients:
            client.link.send(self._view)

    def _can_stand_in(self) -> bool:
        """Return whether this node is a Raft follower that can serve reads and relay writes."""
        raft = self._raft
        leader_id = raft.leader_id
        if leader_id is None or raft.leads:
            return False
        return raft.is_connected(leader_id) and not raft.published.obstacle and not raft.is_disputed

    # --- messages -------------------------------------------------------------------------------------

    def receive(self, client: Client, message: ClientMessage) -> Request | None:
        """Return the request for the Raft, or None if the message is handled already.

        Raise ProtocolViolation if no correct client sends it. The caller then disconnects the client."""
        if isinstance(message, Goodbye):
            client.has_left = True
            return None
        if message.request_id in client.pending:
            raise ProtocolViolation(f"request {message.request_id} is pending already")

        values = message.commands if isinstance(message, Write) else message.command
        cost = REQUEST_COST + sum([len(value) for value in values])
        is_watch = isinstance(message, Ask) and message.command[0] == WATCH
        if is_watch:
            room = MAX_WATCH_BYTES - client.watch_bytes
        else:
            room = MAX_PENDING_BYTES - (client.pending_bytes - client.watch_bytes)
        if cost > room:
            client.link.send(Refusal(message.request_id, str(BUSY)))
            return None

        deadline_ms = self._raft.clock.monotonic_ms() + message.timeout_ms
        request = self._write(client, message) if isinstance(message, Write) else self._ask(client, message)
        if request is None:
            return None
        if isinstance(message, Write):
            client.resends_until = max(client.resends_until, deadline_ms)
        request.own_deadline = deadline_ms
        client.pending[message.request_id] = (request, cost)
        client.pending_bytes += cost
        if is_watch:
            client.watch_bytes += cost
        return request

    def reply(self, client: Client, reply: ForwardReply) -> None:
        """Send the replies or the error with which a request has ended, unless its client is gone."""
        pending = client.pending.pop(reply.request_id, None)
        if pending is None:
            return
        request, cost = pending
        client.pending_bytes -= cost
        if request.commands[0][0] == WATCH:
            client.watch_bytes -= cost

        if reply.error is None:
            client.link.send(Reply(reply.request_id, reply.replies, self.command_weight.value))
            return
        is_session_refused = isinstance(decode_error(reply.error), SessionRefused)
        if is_session_refused and request.commands[0][1] == client.lease.session:  # `~ONCE session …`
            client.lease = self._leases.create()
            client.link.send(client.lease)
        client.link.send(Refusal(reply.request_id, str(reply.error)))

    def _write(self, client: Client, message: Write) -> Request | None:
        """Return the request for a Write, which is handled like the Forward of a Raft follower."""
        if not message.session.startswith(SESSION_PREFIX):
            raise ProtocolViolation("a client may use only a session that a node has lent to it")
        if not self._check(client, message.request_id, message.commands, COMMAND, message.is_typed):
            return None

        commands = [[APPLY, command] for command in message.commands]
        protocol = TYPED_PROTOCOL if message.is_typed else PROTOCOL
        forward = Forward(
            message.request_id, protocol, commands, message.session, message.number, message.received
        )
        send_reply = partial(self.reply, client)
        inner = request_in(forward, self._application, send_reply)
        if inner is None:
            raise ProtocolViolation("a write is too large for a log entry, or asks for a reply that it lacks")
        request = OnceRequest(forward, inner, send_reply)
        request.target = Target.LOG
        return request

    def _ask(self, client: Client, message: Ask) -> Request | None:
        name = message.command[0]
        if _ARGUMENTS.get(name) != len(message.command) - 1:
            raise ProtocolViolation(f"{name[:40]!r} is no command with {len(message.command) - 1} arguments")
        if name in (REPORT, PIECE):
            self._reply_at_once(client, message)
            return None
        if name in (QUERY, WATCH) and not self._check(
            client, message.request_id, [message.command[1]], QUESTION
        ):
            return None

        is_read = name in (QUERY, WATCH, CONFIRM)
        request = _Asked(self, client, message, not is_read)
        if not is_read:
            request.target = TARGETS.get(name, Target.NODE)
        return request

    def _check(
        self, client: Client, request_id: int, values: list[bytes], role: str, is_typed: bool = False
    ) -> bool:
        """Return whether the commands or the question are acceptable. If not, send a Refusal."""
        in_force = self._upgrades.for_next_entry() if role == COMMAND else None
        problems: dict[int, str] = {}
        for position, value in enumerate(values):
            if len(value) > self._max_request_bytes:
                problem = f"it exceeds the node's limits.max_request_bytes, {self._max_request_bytes}"
            else:
                problem = self._codec.problem_with(value, role, in_force, is_typed=is_typed)
            if problem:
                problems[position] = escaped(
                    f"node {self._raft.node_id} refuses the {role}: {problem[:MAX_TEXT]}"
                )

        if problems:
            client.link.send(Refusal(request_id, str(UNKNOWN_COMMAND), problems))
        return not problems

    # --- the operator's commands ----------------------------------------------------------------------

    def _reply_at_once(self, client: Client, message: Ask) -> None:
        """Execute REPORT or PIECE."""
        result: object
        if client.link.is_congested():
            result = BUSY
        elif message.command[0] == REPORT:
            self._raft.node.publish_status()
            result = msgspec.msgpack.encode(self._report())
        else:
            result = self._read_piece(client, message.command[1])

        if isinstance(result, Error):
            client.link.send(Refusal(message.request_id, str(result)))
        else:
            reply = plain.encode(result, "result")
            client.link.send(Reply(message.request_id, [reply], self.command_weight.value))

    def _read_piece(self, client: Client, encoded_offset: bytes) -> list[object] | Error:
        """Return the size of the client's snapshot and its bytes at the offset."""
        try:
            offset = msgspec.msgpack.decode(encoded_offset, type=int)
        except DECODE_ERRORS as error:
            raise ProtocolViolation(f"not an offset: {error}") from error

        try:
            newest = self._raft.snapshots.latest()
            if offset == 0 and newest is not None:
                self._close_snapshot(client)
                client.snapshot = self._raft.snapshots.reader(newest)
            if client.snapshot is None or not 0 <= offset <= client.snapshot.size():
                return Error(f"ERR node {self._raft.node_id} has no snapshot with the offset {offset}")
            return [client.snapshot.size(), client.snapshot.read_at(offset, PIECE_BYTES)]
        except StorageError as error:  # for example, no descriptor is free; the node itself can continue
            return Error(f"ERR {error}")

    def _close_snapshot(self, client: Client) -> None:
        if client.snapshot is not None:
            with suppress(StorageError):
                client.snapshot.close()
            client.snapshot = None
