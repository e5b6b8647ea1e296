"""Plain commands need no plan, and get none: the same bytes have the same result with one and without."""

from __future__ import annotations

import contextlib
import random
import socket
from collections import deque

import pytest

from super_node.clients.connection import Connection, ServerState
from super_node.clients.handler import Handler
from super_node.clients.port import ClientPort
from super_node.commands import Error
from super_node.raft.application.failures import BUSY
from super_node.raft.application.request import Request
from super_node.raft.system.sockets import Poller
from super_node.security.users import Users
from super_node.settings import LimitSettings, Settings
from super_node.status.meter import Meter
from tests.clients.clients_support import Backend, make_status, resp
from tests.support.examples import examples

LIMIT = 1024


class Side:
    """A port and its handler, turned by hand, one client of it, and what that client has heard."""

    def __init__(self, *, plans_all: bool) -> None:
        self.backend = Backend()
        self.backend.current = make_status(started_monotonic_s=0.0)
        self.waiting: deque[Request] = deque()
        settings = Settings(limits=LimitSettings(max_request_bytes=LIMIT))
        self.server = ServerState(self.backend, settings, Poller(), Users(), Meter())
        if plans_all:
            self.server.users.default.plain = {}
        self.handler = Handler(self.server)
        self.port = ClientPort(self.server, self.handler)
        self.client, theirs = socket.socketpair()
        self.client.setblocking(False)
        self.connection = self.server.connections[1] = Connection(theirs, "client", self.server)
        self.connection.poke()
        self.heard = b""
        self.turns()

    def turns(self) -> None:
        """Turn until there is nothing more to do, then hear what was answered."""
        while True:
            for request in self.port.receive(self.server.poller.wait(0)):
                request.fail(BUSY) if self.backend.full else self.waiting.append(request)
            self.handler.work()
            if not self.server.ready:
                break
        with contextlib.suppress(BlockingIOError, ConnectionResetError):
            while piece := self.client.recv(65536):
                self.heard += piece

    def send(self, data: bytes) -> None:
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self.client.sendall(data)
        self.turns()

    def answer(self, failure: str | None = None) -> None:
        while self.waiting:
            self.backend.fail = None if failure is None else Error(failure)
            self.backend.answer(self.waiting.popleft())
            self.turns()

    def seen(self) -> tuple[object, ...]:
        """All that may not depend on the way."""
        connection = self.connection
        session = (
            *(connection.closed, connection.closing, connection.busy, connection.protocol, connection.name),
            *(connection.channels, connection.patterns, connection.watched, connection.queue is None),
            *(connection.last_command.upper(), connection.parser.buffered, str(connection.parser.error)),
            *(connection.batch_limit, connection.reply_bytes, connection.backlog),
        )
        return self.heard, session, self.backend.logged, self.server.meter.commands

    def close(self) -> None:
        self.port.close()
        self.server.poller.close()
        self.client.close()
        self.backend.stop()


WORDS = [b"a", b"b", b"k", b"", b"\r\n", b"1", b"-1", b"x" * 40, b"\x00\xff", b"$1\r\na", b"*2", b"PX", b"NX"]
NAMES = [
    *b"GET get Get SET set SeT INCR DEL EXISTS MGET MSET APPEND KEYS SCAN DBSIZE ONCE PING ECHO".split(),
    *b"NOSUCH COMMAND ~TERM RAFT TTL APPEND STRLEN FOLLOWER SELECT GETEX INCRBY FLUSHALL".split(),
    b"",
]
PLAIN = ((b"GET", b"a"), (b"set", b"a", b"1"), (b"INCR", b"a"), (b"APPEND", b"k", b"x"), (b"MGET", b"k"))
STATEFUL = [
    said.encode().split()
    for said in (
        *("MULTI", "EXEC", "DISCARD", "WATCH a", "UNWATCH", "HELLO 3", "HELLO 2", "RESET", "SUBSCRIBE turns"),
        *("UNSUBSCRIBE", "PSUBSCRIBE *", "PUNSUBSCRIBE", "CLIENT ID", "CLIENT SETNAME me", "QUIT", "AUTH x"),
    )
]


def a_request(rng: random.Random) -> bytes:
    kind = rng.random()
    if kind < 0.07:
        return resp(*rng.choice(STATEFUL if rng.random() < 0.2 else STATEFUL[:-2]))
    if kind < 0.12:
        return resp(b"RESET")  # else most of a client's life would be spent subscribed
    if kind > 0.5 and kind < 0.9:
        return resp(*rng.choice(PLAIN))
    words = [rng.choice(NAMES), *(rng.choice(WORDS) for _ in range(rng.choice((0, 1, 1, 1, 2, 2, 2, 3, 4))))]
    if kind < 0.16:
        return b" ".join(words) + rng.choice((b"\r\n", b"\n"))
    if kind < 0.18:
        words[-1] = b"v" * rng.randint(LIMIT - 40, LIMIT + 1)
    data = resp(*words)
    if kind > 0.97:  # not as a library writes it
        at = rng.randrange(len(data))
        data = data[:at] + rng.choice((b"", b"0", b"\r", b"*", b"$", b"-")) + data[at + rng.randint(0, 1) :]
    return data


def pieces(rng: random.Random, most: int) -> list[bytes]:
    """What one client sends: mostly one request at a time, some together, some in parts."""
    made = []
    for _ in range(rng.randint(1, most)):
        data = b"".join(a_request(rng) for _ in range(rng.choice((1, 1, 1, 1, 2, 5))))
        if rng.random() < 0.15 and len(data) > 1:
            at = rng.randrange(1, len(data))
            made += [data[:at], data[at:]]
        else:
            made.append(data)
    return made


def run(seed: int, most: int = 12) -> int:
    """One client's life, both ways: `most` things to say at most. Returns how many pieces it sent."""
    rng = random.Random(seed)
    short, long = Side(plans_all=False), Side(plans_all=True)
    sent = pieces(rng, most)
    try:
        for data in sent:
            event, failure = rng.random(), None
            full = event < 0.05
            if 0.05 < event < 0.1:
                failure = "CLUSTERDOWN no leader"
            later, news = rng.random() < 0.15, rng.random() < 0.1
            for side in (short, long):
                side.backend.full = full
                side.send(data)
                if news:
                    side.handler.publish("turns", "7 8")
                    side.turns()
                if not later:
                    side.answer(failure)
            assert short.seen() == long.seen(), (seed, data)
        for side in (short, long):
            side.client.shutdown(socket.SHUT_WR)
            side.turns()
            side.answer()
        assert short.seen() == long.seen(), seed
        assert short.connection.closed
        assert short.backend.machine.digest() == long.backend.machine.digest()
    finally:
        short.close()
        long.close()
    return len(sent)


@pytest.mark.slow
@pytest.mark.parametrize("block", range(examples(20)))
def test_both_ways_answer_alike(block: int, caplog: pytest.LogCaptureFixture) -> None:
    for seed in range(block * 60, block * 60 + 60):
        run(seed)
    assert "closed after an error" not in caplog.text
