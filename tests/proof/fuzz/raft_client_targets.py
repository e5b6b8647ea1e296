"""What a RaftClient sends to a node, and what a node sends to a RaftClient.

A *script* is a msgpack list of events. Each event is `[connection, action]`, and the action's type decides:

    list     a message, which is sent in a valid frame
    bytes    raw bytes for the node; for the client, a message in these bytes
    None     the connection ends, and a new one opens
    int      this many milliseconds pass
    str      only for the client: its user calls the method with this name

The node has a clock, a disk and a peer network in memory, so it dials no address that an input names.
"""

from __future__ import annotations

import logging
import random
import socket
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import msgspec

from super_node.raft import RaftNode, Settings, StateMachine, load_settings
from super_node.raft.application.failures import BUSY, INDETERMINATE, NO_SPACE, NOT_LEADER, UNKNOWN_COMMAND
from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.calls.calls import Calls
from super_node.raft.calls.channel import frame_of
from super_node.raft.calls.client_messages import (
    CONFIRM,
    PIECE,
    REPORT,
    SNAPSHOT,
    Ask,
    Goodbye,
    Lease,
    Refusal,
    Reply,
    View,
    Write,
    decode_client_message,
    decode_server_message,
)
from super_node.raft.calls.requests import ADD, QUERY, REMOVE, TRANSFER, WATCH, fingerprint_of
from super_node.raft.client.dispatcher import Dispatcher
from super_node.raft.client_service.client_port import ClientPort
from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.peers.frames import DECODE_ERRORS, FrameDecoder
from super_node.raft.settings import LimitSettings
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.raft.system.sockets import Poller
from super_node.raft.values import plain
from super_node.raft.values.codec import COMMAND, Codec
from super_node.raft.values.replies import (
    FAILED,
    encode_declared_error,
    encode_exception,
    encode_lost_result,
    encode_reply,
)
from super_node.raft.worker import jobs
from super_node.raft.worker.child import ChildResult, Outcome
from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS
from super_node.raft.worker.startup import servers_of
from tests.proof.fuzz.target import FuzzFailure, Target, check
from tests.raft.adapter.support import Notes
from tests.raft.storage.memory_disk import MemoryDisk
from tests.raft.worker.runtime_support import FakeClock, FakeNetwork
from tests.support.loop import build_loop

CONNECTIONS = 3
MAX_EVENTS = 60
MAX_PAUSE_MS = 100_000
TIMEOUT_MS = 5000  # of the calls in the seeds, and of the client's calls
SESSION = b"~cfuzz"

Script = list[tuple[int, Any]]
_decode_script = msgspec.msgpack.Decoder(Script).decode


@dataclass
class Deposit:
    amount: Decimal
    labels: tuple[str, ...] = ()


@dataclass
class Note:
    content: Any


class OverdrawnError(Exception):
    pass


class Account(StateMachine[Deposit | Note, int | None, list[Deposit | Note]], errors=(OverdrawnError,)):
    """A typed machine that keeps its commands, like Notes."""

    def __init__(self) -> None:
        self.commands: list[Deposit | Note] = []

    def apply(self, command: Deposit | Note) -> int:
        if isinstance(command, Deposit) and command.amount < 0:
            raise OverdrawnError(command.amount)
        self.commands.append(command)
        return len(self.commands)

    def query(self, question: int | None) -> list[Deposit | Note]:
        return self.commands[:question]

    def snapshot(self) -> list[Deposit | Note]:
        return self.commands

    def restore(self, state: list[Deposit | Note]) -> None:
        self.commands = state


@cache
def _codec(is_typed: bool) -> Codec:
    return Codec(Account if is_typed else Notes)


@cache
def _settings() -> Settings:
    nodes = [{"id": 1, "host": "127.0.0.1", "raft_port": 1}]
    limits = {"max_request_bytes": 2048, "max_pending_requests": 20}
    storage = {"data_dir": "/nonexistent"}  # the node never opens it
    sections = {"cluster": {"name": "fuzz", "nodes": nodes}, "limits": limits, "storage": storage}
    return load_settings(sections, {})


def _is_typed(data: bytes) -> bool:
    """Return whether the input's first byte selects the typed machine."""
    return data[:1] == b"t"


def _script_in(data: bytes) -> Script:
    try:
        return _decode_script(data[1:])[:MAX_EVENTS]
    except DECODE_ERRORS as error:
        raise NoScriptError from error


class NoScriptError(Exception):
    """The input is no list of events."""


def _command(value: object, *, is_typed: bool) -> bytes:
    return _codec(is_typed).encode_call(value, COMMAND, plain.NO_LIMIT)


def _encoded(value: object) -> bytes:
    return plain.encode(value, "seed")


@contextmanager
def _without_logging() -> Iterator[None]:
    logging.disable()
    try:
        yield
    finally:
        logging.disable(logging.NOTSET)


# --- a node -----------------------------------------------------------------------------------------------


class Connection:
    """The client's end of a socket pair. It checks that the node replies at most once to each request."""

    def __init__(self, port: ClientPort) -> None:
        self.sock, theirs = socket.socketpair()
        self.sock.setblocking(False)
        port.adopt(theirs, "the fuzzer")
        self.received: list[Any] = []
        self._requests: Counter[int] = Counter()  # by id, how many have no reply
        self._has_sent_bytes = False  # the requests are unknown
        self._decoder = FrameDecoder()

    def send(self, action: object) -> None:
        if isinstance(action, bytes):
            self._has_sent_bytes = True
            data = action
        else:
            data = frame_of(action)
            with suppress(*DECODE_ERRORS):
                message = decode_client_message(msgspec.msgpack.encode(action))
                if not isinstance(message, Goodbye):
                    self._requests[message.request_id] += 1
        with suppress(ConnectionError):
            self.sock.sendall(data)

    def read(self) -> None:
        with suppress(BlockingIOError, ConnectionError):
            while data := self.sock.recv(1 << 16):
                for _, payload in self._decoder.feed(data):
                    self._take(decode_server_message(payload))

    def _take(self, message: object) -> None:
        self.received.append(message)
        if isinstance(message, Reply | Refusal) and not self._has_sent_bytes:
            check(self._requests[message.request_id] > 0, f"a reply without a request: {message}")
            self._requests[message.request_id] -= 1


def _write_at_once(machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> Any:
    """Stand in for take_snapshot, so that an input always has the same effect."""
    with patch.object(jobs, "MAX_SLEEP_S", 0):
        jobs.write_snapshot(machine, store.for_job(), configuration)
    outcome = Outcome(ChildResult.DONE, "", 0.0)
    return SimpleNamespace(poll=lambda: outcome, cancel=lambda: outcome)


class Node:
    """The leader of a cluster of one, with a real ClientPort. This thread runs its loop."""

    def __init__(self, stack: ExitStack, *, is_typed: bool) -> None:
        self._stack = stack
        self._is_typed = is_typed
        self._clock = FakeClock()
        settings = _settings()
        machine = Account() if is_typed else Notes()
        node = RaftNode(1, settings=settings, clock=self._clock, rng=random.Random(1), machine=machine)

        servers = servers_of(settings.cluster.nodes)
        storage = NodeStorage.open(
            Path("/data"), "fuzz", 1, founding=servers, segment_bytes=4096, prepare_ahead=False,
            disk=MemoryDisk(sector=4096),
        )  # fmt: skip
        stack.callback(storage.close)
        self._loop = build_loop(node, storage, FakeNetwork([]), Configuration((1,), servers=servers))
        stack.callback(self._loop.parts.close)
        self._loop.parts.snapshots.fork = _write_at_once

        self._adapter: Any = self._loop.application
        self._poller = Poller()
        stack.callback(self._poller.close)
        self._port = ClientPort(self._adapter.clients, self._poller, self._clock)
        stack.callback(self._port.close)
        self._adapter.lifecycle.client_port = self._port
        self.run(1000)  # the election

    def connect(self) -> Connection:
        connection = Connection(self._port)
        self._stack.callback(connection.sock.close)
        self.run(0)
        return connection

    def run(self, after_ms: float) -> None:
        """Let time pass, and run the loop until it has nothing urgent to do."""
        self._clock.now += after_ms
        self._iterate()
        while self._loop.unfinished or self._loop.parts.snapshots.running:
            self._clock.now += HOUSEKEEPING_MS
            self._iterate()

    def _iterate(self) -> None:
        self._loop.node.iterate([], self._adapter.read_clients(self._poller.wait(0)))

    def check_health(self, connections: list[Connection]) -> None:
        """Check that the node forgets these clients, can save its state, and serves the next client."""
        self.run(HOUSEKEEPING_MS)
        for connection in connections:
            connection.read()
            connection.sock.close()
        self.run(HOUSEKEEPING_MS)
        self.run(HOUSEKEEPING_MS)  # a socket's end is read after its last bytes
        report = self._adapter.report()
        check((report.clients, report.watches) == (0, 0), "the node keeps something of a closed connection")

        frozen = self._loop.machine.freeze()
        self._adapter.load_machine(frozen.dump(), "the fuzzer", None).restore_loaded()

        client = self.connect()
        value = Note("last") if self._is_typed else "last"
        client.send(Write(1, b"~c of no input", 1, [_command(value, is_typed=self._is_typed)], TIMEOUT_MS))
        self.run(HOUSEKEEPING_MS)
        self.run(HOUSEKEEPING_MS)
        client.read()
        check(isinstance(client.received[-1], Reply), f"the next client gets {client.received[-1]}")


def messages(data: bytes) -> None:
    """No script of clients harms the node."""
    script = _script_in(data)
    with ExitStack() as stack:
        node = Node(stack, is_typed=_is_typed(data))
        connections: dict[int, Connection] = {}
        for number, action in script:
            number %= CONNECTIONS
            if number not in connections:
                connections[number] = node.connect()

            if action is None:
                connections.pop(number).sock.close()  # without reading its replies
            elif isinstance(action, int):
                node.run(action % MAX_PAUSE_MS)
            else:
                connections[number].send(action)
        node.check_health(list(connections.values()))


def stream(data: bytes) -> None:
    """No bytes of a client harm the node, even if they arrive in two parts."""
    with ExitStack() as stack:
        node = Node(stack, is_typed=_is_typed(data))
        connection = node.connect()
        middle = len(data) // 2 + 1
        connection.send(data[1:middle])
        node.run(1)
        connection.send(data[middle:])
        node.check_health([connection])


def _client_scripts(*, is_typed: bool) -> Iterator[Script]:
    values: list[object] = ["a", {"b": [1.5, 2**70]}, [[[[None]]]]]
    if is_typed:
        values = [Deposit(Decimal("1.10"), ("a",)), Note({"b": [Deposit(Decimal(2))]}), Deposit(Decimal(-1))]
    commands = [_command(value, is_typed=is_typed) for value in values]
    first = Write(1, SESSION, 1, commands[:1], TIMEOUT_MS)
    second = Write(2, SESSION, 2, commands, TIMEOUT_MS)
    query = Ask(3, [QUERY, _encoded(None)], TIMEOUT_MS)
    empty = _codec(is_typed).encode_result([], plain.NO_LIMIT)
    watch = Ask(4, [WATCH, _encoded(None), fingerprint_of(empty)], TIMEOUT_MS)

    yield [(0, first), (0, 10), (0, second), (0, query), (0, 10), (0, Goodbye())]
    yield [(0, second), (0, None), (1, second), (1, 10), (1, first), (2, 70_000), (0, query)]
    for received in (0, 2, 3):
        yield [(0, second), (0, 10), (0, msgspec.structs.replace(second, received=received)), (0, 10)]
    yield [(0, watch), (1, watch), (0, 10), (1, None), (2, first), (2, 10), (0, watch), (0, 10)]
    yield [(0, watch), (0, 10), (0, TIMEOUT_MS), (0, watch), (0, 10), (0, frame_of(query))]
    yield [(0, Ask(5, [REPORT], 0)), (0, Ask(6, [CONFIRM], TIMEOUT_MS)), (0, 10)]
    yield [(0, second), (0, Ask(7, [SNAPSHOT], 1)), (0, 10), (0, 10), (0, Ask(8, [PIECE, _encoded(0)], 0))]

    member = _encoded({"id": 2, "host": "127.0.0.1", "raft_port": 2})
    changes = [[ADD, member], [TRANSFER, _encoded(None)], [REMOVE, _encoded(2)], [REMOVE, _encoded(1)]]
    script: Script = []
    for request_id, command in enumerate(changes):
        script += [(0, Ask(request_id, command, TIMEOUT_MS)), (0, 10)]
    yield script


def _message_seeds() -> Iterator[bytes]:
    for prefix in (b"p", b"t"):
        for script in _client_scripts(is_typed=_is_typed(prefix)):
            yield prefix + msgspec.msgpack.encode(script)


def _stream_seeds() -> Iterator[bytes]:
    for prefix in (b"p", b"t"):
        for script in _client_scripts(is_typed=_is_typed(prefix)):
            frames = [frame_of(action) for _, action in script if isinstance(action, msgspec.Struct)]
            yield prefix + b"".join(frames)


# --- a client ---------------------------------------------------------------------------------------------


class Client:
    """A Dispatcher and its Calls, with a connection to each of some nodes."""

    def __init__(self, *, is_typed: bool) -> None:
        self.futures: list[Future[Any]] = []
        self._is_typed = is_typed
        self._clock = FakeClock()
        self._submitted: list[Any] = []
        limits = LimitSettings()
        self._calls = Calls(
            "the client", _codec(is_typed), limits, self._clock, self._submit, lambda: None, is_local=False
        )
        self._calls.open()
        self._dispatcher = Dispatcher(self._send, self._calls.command_weight)
        for node_id in range(CONNECTIONS):
            self._dispatcher.connected(node_id)

    def call(self, method: str) -> None:
        timeout_s = TIMEOUT_MS / 1000
        if method == "query":
            self.futures.append(self._calls.query(None, timeout_s))
        elif method == "watch":
            self.futures.append(self._calls.watch(None, [], timeout_s))
        elif method == "remove_member":
            self.futures.append(self._calls.ask_leader(REMOVE, 2, timeout_s))
        else:
            self.futures.append(self._calls.propose(Note(1) if self._is_typed else 1, timeout_s))

    def receive(self, node_id: int, payload: bytes) -> None:
        """Handle a message as raft/client/connections.py does."""
        try:
            self._dispatcher.receive(node_id, decode_server_message(payload), self._clock.now)
        except (ProtocolViolation, *DECODE_ERRORS):
            self.reconnect(node_id)

    def reconnect(self, node_id: int) -> None:
        self._dispatcher.disconnected(node_id)
        self._dispatcher.connected(node_id)

    def run(self, after_ms: float) -> None:
        self._clock.now += after_ms
        while self._submitted:
            self._dispatcher.submit(self._submitted.pop(0))
        self._dispatcher.advance(self._clock.now)
        self._dispatcher.members()

    def _submit(self, call: Any) -> bool:
        self._submitted.append(call)
        return True

    def _send(self, _node_id: int, message: object) -> None:
        try:
            frame_of(message)
        except Exception as error:
            raise FuzzFailure(f"the client cannot encode {message}") from error


def replies(data: bytes) -> None:
    """No script of nodes stops the client's thread, or keeps a future from ending by its timeout."""
    client = Client(is_typed=_is_typed(data))
    for number, action in _script_in(data):
        node_id = number % CONNECTIONS
        if action is None:
            client.reconnect(node_id)
        elif isinstance(action, str):
            client.call(action)
        elif isinstance(action, int):
            client.run(action % MAX_PAUSE_MS)
        else:
            client.receive(node_id, action if isinstance(action, bytes) else msgspec.msgpack.encode(action))
        client.run(0)

    client.run(TIMEOUT_MS + HOUSEKEEPING_MS)
    check(all(future.done() for future in client.futures), "a future outlasts its timeout")


def _node_scripts(*, is_typed: bool) -> Iterator[Script]:
    codec = _codec(is_typed)
    empty = codec.encode_result([], plain.NO_LIMIT)
    changed = codec.encode_result([Deposit(Decimal(1))] if is_typed else [{"a": 1}], plain.NO_LIMIT)
    overdrawn = OverdrawnError("a")
    failures = [
        encode_declared_error(overdrawn, codec.encode_error(overdrawn)),
        encode_exception(KeyError("a")),
        encode_lost_result("a"),
        encode_reply(NOT_LEADER),
        b"",  # these two cannot be decoded
        FAILED + _encoded([]),
    ]
    members = (Server(1, "127.0.0.1", 1, 0, 0),)
    begin: Script = [(0, Lease(SESSION, 0)), (0, View(1, members, "a"))]
    failover: Script = [(1, Lease(SESSION + b"1", 1 << 40)), (1, View(2, members, "a"))]

    batch: Script = [(0, "propose"), (0, "propose"), (0, "propose"), (0, Reply(1, [changed], 1))]
    yield [*begin, *batch, (0, Reply(2, [empty, failures[0]], 7))]
    for last_page in ([changed], [empty, changed]):
        yield [*begin, *batch, (0, Reply(2, [empty], 7)), (0, Reply(3, last_page, 7))]
    follower: Script = [(2, Lease(SESSION + b"2", 0)), (2, View(0, members, "a", 1))]
    yield [*begin, *follower, (0, "propose"), (0, 1500), (2, Reply(2, [empty], 1)), (0, Reply(1, [empty], 1))]
    yield [*follower, (0, 1500), (0, "remove_member"), (2, Reply(1, [empty], 1)), (0, 50), (2, None)]
    yield [*begin, (0, "watch"), (0, Reply(1, [empty], 1)), *failover, (1, Reply(3, [changed], 1))]
    yield [*begin, (0, "propose"), (0, None), *failover, (1, Refusal(2, "SESSION ERR expired"))]
    yield [*begin, (0, Lease(SESSION, 2**64 - 1)), (0, "propose")]
    yield [*begin, (0, "remove_member"), (0, None), (1, Refusal(0, "BUSY too many clients"))]
    for failure in failures:
        yield [*begin, (0, "query"), (0, "propose"), (0, Reply(1, [failure], 1)), (0, Reply(2, [failure], 1))]
    for method in ("propose", "query", "remove_member"):
        for error in (BUSY, INDETERMINATE, NO_SPACE):
            yield [*begin, (0, method), (0, Refusal(1, str(error))), (0, 50), (0, Reply(2, [empty], 1))]
        yield [*begin, (0, method), (0, Refusal(1, str(UNKNOWN_COMMAND), {0: "a new field"})), (0, 50)]


def _reply_seeds() -> Iterator[bytes]:
    for prefix in (b"p", b"t"):
        for script in _node_scripts(is_typed=_is_typed(prefix)):
            yield prefix + msgspec.msgpack.encode(script)


TARGETS = (
    Target(
        "raft-client-messages", messages, (NoScriptError,), _message_seeds, packed=True, packed_from=1,
        suite_inputs=200, around=_without_logging,
    ),
    Target("raft-client-stream", stream, (), _stream_seeds, suite_inputs=80, around=_without_logging),
    Target("raft-client-replies", replies, (NoScriptError,), _reply_seeds, packed=True, packed_from=1),
)  # fmt: skip
