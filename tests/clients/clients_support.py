"""The client port without Raft: a server, the real state machine behind it, and clients."""

from __future__ import annotations

import queue
import socket
import threading
import time
from typing import Any

import redis

from super_node.clients.mailbox import Mailbox
from super_node.clients.server import ClientServer
from super_node.commands import LEADER, NODE, Arguments, Command, Error, lookup
from super_node.machine.machine import Machine
from super_node.raft.application.failures import BUSY
from super_node.raft.application.request import Request
from super_node.raft.security.certificates import Certificates
from super_node.raft.settings import Member
from super_node.raft.system.sockets import Poller, Stream
from super_node.runtime.rules import NEWEST
from super_node.security.users import Users
from super_node.settings import CheckSettings, LimitSettings, Settings
from super_node.status import NodeStatus
from tests.support.clock import START_MS

DEADLINE_S = 20.0


def make_status(**changes: object) -> NodeStatus:
    """A three-node cluster as its leader, node 1, sees it."""
    fields: dict[str, object] = {
        "node_id": 1,
        "cluster_name": "test",
        "run_id": "ab" * 20,
        "started_monotonic_s": time.monotonic(),
        "role": "leader",
        "term": 7,
        "leader_id": 1,
        "voted_for": 1,
        "commit_index": 41,
        "applied_index": 40,
        "last_log_index": 42,
        "first_log_index": 1,
        "members": tuple(
            Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=7200 + n, http_port=7300 + n)
            for n in (1, 2, 3)
        ),
        "voters": (1, 2, 3),
        "match": ((2, 41), (3, 40)),
    }
    fields.update(changes)
    return NodeStatus(**fields)  # type: ignore[arg-type]


class Backend:
    """A thread that applies at once what the log would get, one entry a request.

    full: it takes no request. gate: cleared, it answers none. fail: answers the next request instead
    of carrying it out. batches: the sizes of the requests taken. logged: the commands applied.
    """

    def __init__(self) -> None:
        self.machine = Machine("test")
        self._replica = Machine("test")  # applies the same without wanting replies
        self.now_ms = START_MS
        self.current = make_status()
        self.mailbox = Mailbox()  # nobody empties it
        self.rules = NEWEST
        self.member = True
        self.full = False
        self.gate = threading.Event()
        self.gate.set()
        self.fail: Error | None = None
        self.batches: list[int] = []
        self.logged: list[Arguments] = []
        self._queue: queue.SimpleQueue[Request | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    @property
    def values(self) -> dict[bytes, bytes]:
        return self.machine.kv.values

    def submit(self, request: Request) -> bool:
        if self.full:
            return False
        self.batches.append(len(request.commands))
        self._queue.put(request)
        return True

    def status(self) -> NodeStatus:
        return self.current

    def why_not_paying(self) -> None:
        return None

    def rules_in_force(self) -> int:
        return self.rules

    def is_member(self) -> bool:
        return self.member

    def stop(self) -> None:
        self.gate.set()
        self._queue.put(None)
        self._thread.join(DEADLINE_S)
        assert not self._thread.is_alive()
        assert self.machine.digest() == self._replica.digest()

    def _run(self) -> None:
        while (request := self._queue.get()) is not None:
            self.gate.wait()
            self.answer(request)

    def answer(self, request: Request) -> None:
        """On its own thread."""
        commands = request.commands
        first = lookup(commands[0])
        failure, self.fail = self.fail, None
        if isinstance(first, Command) and first.kind in (LEADER, NODE):
            failure = Error("CLUSTERDOWN no node is here")
        if failure is not None:
            request.fail(failure)
        elif request.writes:
            request.reply(self.apply(commands))
        else:
            request.reply([self.machine.read(words, self.now_ms) for words in commands])

    def apply(self, commands: list[Arguments]) -> list[Any]:
        """One entry of the log. For tests: only while no request is under way."""
        self.logged += commands
        entry = self.machine.applied_index + 1, 1, self.now_ms, commands
        self._replica.apply_commands(*entry, want_replies=False)
        return self.machine.apply_commands(*entry)


class Wire:
    """A raw client socket with deadlines."""

    def __init__(self, sock: Stream) -> None:
        self.sock = sock
        sock.settimeout(DEADLINE_S)

    def send(self, data: bytes) -> None:
        self.sock.sendall(data)

    def expect(self, data: bytes) -> None:
        """Exactly these bytes come next."""
        got = bytearray()
        while len(got) < len(data):
            piece = self.sock.recv(len(data) - len(got))
            if not piece:
                break
            got += piece
        assert bytes(got) == data

    def talk(self, *exchanges: tuple[str, bytes]) -> None:
        """Sends inline commands one by one; each must be answered to the byte."""
        for said, answer in exchanges:
            self.send(said.encode() + b"\r\n")
            self.expect(answer)

    def ping(self) -> None:
        """The server serves this client."""
        self.talk(("PING", b"+PONG\r\n"))

    def until_closed(self) -> bytes:
        """All that comes until the server closes."""
        got = b""
        while piece := self.sock.recv(65536):
            got += piece
        return got

    def line(self) -> bytes:
        got = b""
        while not got.endswith(b"\r\n"):
            piece = self.sock.recv(1)
            assert piece, f"closed after {got!r}"
            got += piece
        return got


def resp(*words: bytes) -> bytes:
    """One request as an array of bulk strings."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


class Harness:
    """A server on a free port, its backend, and clients that are closed in the end."""

    def __init__(
        self, users: Users | None = None, certificates: Certificates | None = None, **limits: int
    ) -> None:
        self.backend = Backend()
        self.fatal: list[tuple[str, BaseException]] = []
        self._poller = Poller()
        self._serves = True
        settings = Settings(
            limits=LimitSettings(**limits), checks=CheckSettings(networks=("public", "127.0.0.1"))
        )
        self.server = ClientServer(
            *(self.backend, settings, self._poller, "127.0.0.1", 0),
            on_fatal=lambda name, error: self.fatal.append((name, error)),
            users=users,
            certificates=certificates,
        )
        self.server.start()
        self._clients: list[socket.socket | redis.Redis] = []
        self._worker = threading.Thread(target=self._serve, daemon=True)
        self._worker.start()

    def _serve(self) -> None:
        """What a node's worker does for the client port."""
        while self._serves:
            for request in self.server.sockets.receive(self._poller.wait(0.02)):
                if not self.backend.submit(request):
                    request.fail(BUSY)

    def stop(self, timeout_s: float = 5.0) -> None:
        """As a node stops its client port."""
        self.server.finish(timeout_s)
        self._serves = False
        self._poller.wake()
        self._worker.join(DEADLINE_S)
        self.server.close()

    def connect(self) -> Wire:
        sock = socket.create_connection(("127.0.0.1", self.server.port), timeout=DEADLINE_S)
        self._clients.append(sock)
        return Wire(sock)

    def pair(self) -> Wire:
        """A client over a socket pair that the server adopts."""
        ours, theirs = socket.socketpair()
        self._clients.append(ours)
        self.server.serve(theirs, ("pair", 1))
        return Wire(ours)

    def redis(self, **options: Any) -> redis.Redis:
        """A client of redis-py."""
        client = redis.Redis(port=self.server.port, socket_timeout=DEADLINE_S, **options)
        self._clients.append(client)
        return client

    def close(self) -> None:
        self.stop()
        self._poller.close()
        self.backend.stop()
        for client in self._clients:
            client.close()
        assert not self.fatal
