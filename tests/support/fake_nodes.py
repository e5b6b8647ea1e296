"""A small cluster that speaks RESP2, for the command line's tests: it scripts answers, nothing more."""

from __future__ import annotations

import json
import selectors
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import hiredis


class FakeError(str):
    """An error answer."""


class Encoded(bytes):
    """An answer as it goes out."""


def encode(value: Any) -> bytes:
    if isinstance(value, Encoded):
        return value
    if value is None:
        return b"$-1\r\n"
    if isinstance(value, FakeError):
        return f"-{value}\r\n".encode()
    if isinstance(value, int):
        return f":{value}\r\n".encode()
    if isinstance(value, str):
        data = value.encode()
        return b"$%d\r\n%b\r\n" % (len(data), data)
    return b"*%d\r\n" % len(value) + b"".join(map(encode, value))


class FakeCluster:
    """What the nodes share: followers, the open interval, reports. `script` may answer before it does."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.nodes: list[FakeNode] = []
        self.joined_at: dict[str, int] = {}
        self.left: list[str] = []
        self.reports: list[tuple[str, int]] = []  # accepted, once each
        self.received: list[tuple[str, ...]] = []  # every command, in order
        self.interval = 0
        self.opened_at = 0
        self.clock = 1000
        self.turn_every = 1
        self.wait_ms = 50  # what JOIN and REPORT tell, until the next interval opens
        self.script: Callable[[FakeNode, tuple[str, ...]], Any] = lambda node, words: ...

    def add_node(self) -> FakeNode:
        node = FakeNode(self, len(self.nodes) + 1)
        self.nodes.append(node)
        return node

    def config(self, directory: Path) -> Path:
        """A settings' file that lists the nodes."""
        nodes = [
            {
                "id": n,
                "host": "127.0.0.1",
                "raft_port": n,
                "client_port": node.address[1],
                "http_port": 100 + n,
            }
            for n, node in enumerate(self.nodes, 1)
        ]
        path = directory / "config.yaml"
        path.write_text(json.dumps({"cluster": {"nodes": nodes}}))  # JSON is YAML
        return path

    def open(self) -> int:
        """Opens the next interval."""
        with self.lock:
            self.interval += 1
            self.clock += 10
            self.opened_at = self.clock
        return self.interval

    def answer(self, node: FakeNode, words: tuple[str, ...]) -> Any:
        with self.lock:
            self.received.append(words)
            scripted = self.script(node, words)
            if scripted is not ...:
                return scripted
            self.clock += 1
            match words:
                case ("FOLLOWER", "JOIN", name, version, *_):
                    if version != "1.0":
                        return FakeError("VERSION 1.0 is wanted")
                    self.joined_at.setdefault(name, self.clock)
                    return self._next_turn(name)
                case ("FOLLOWER", "REPORT", name, number, _):
                    return self._report(name, int(number))
                case ("FOLLOWER", "LEAVE", name):
                    self.left.append(name)
                    return "OK"
            return FakeError(f"ERR unknown command {words[0]}")

    def _report(self, name: str, number: int) -> Any:
        if name not in self.joined_at:
            return FakeError("NOFOLLOWER who?")
        if (name, number) not in self.reports:
            if number != self.interval or not self._waits_for(name):
                return FakeError(f"NOTURN {name} has no turn in interval {number}")
            self.reports.append((name, number))
        return self._next_turn(name)

    def _next_turn(self, name: str) -> str:
        if self._waits_for(name):
            return f"OK {self.interval} 0"
        soon = range(self.interval + 1, self.interval + 1 + self.turn_every)
        return f"OK {next(number for number in soon if self.has_turn(name, number))} {self.wait_ms}"

    def has_turn(self, name: str, number: int) -> bool:
        return (number + [*self.joined_at].index(name)) % self.turn_every == 0

    def _waits_for(self, name: str) -> bool:
        """Whether the open interval still wants this follower's answer."""
        if not self.interval or (name, self.interval) in self.reports:
            return False
        return self.joined_at[name] <= self.opened_at and self.has_turn(name, self.interval)

    def close(self) -> None:
        for node in self.nodes:
            node.kill()


@contextmanager
def fake_cluster(nodes: int) -> Iterator[FakeCluster]:
    """A cluster of so many nodes, all of them gone at the end."""
    made = FakeCluster()
    for _ in range(nodes):
        made.add_node()
    try:
        yield made
    finally:
        made.close()


class FakeNode:
    """One listening socket and the thread that serves all its connections."""

    def __init__(self, cluster: FakeCluster, node_id: int) -> None:
        self.cluster = cluster
        self.node_id = node_id
        self.info: str | None = None  # the text of RAFT INFO
        self.silent = False  # takes requests and does not answer
        self._commands: dict[socket.socket, list[tuple[str, ...]]] = {}
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address: tuple[str, int] = self._listener.getsockname()[:2]
        self._subscribers: set[socket.socket] = set()
        self._stop = threading.Event()
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._listener, selectors.EVENT_READ, None)
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def kill(self) -> None:
        """The node is gone: listener and connections closed."""
        self._stop.set()
        self._thread.join(5)

    def die_after_this(self) -> None:
        """For scripts (they run in the node's thread): the node is gone once the script raised an OSError."""
        self._stop.set()

    @property
    def conversations(self) -> list[list[tuple[str, ...]]]:
        """The commands that each connection has sent."""
        return list(self._commands.values())

    @property
    def subscribers(self) -> int:
        return len(self._subscribers)

    def _run(self) -> None:
        while not self._stop.is_set():
            for key, _ in self._selector.select(0.02):
                if key.data is None:
                    connection, _ = self._listener.accept()
                    self._selector.register(
                        connection, selectors.EVENT_READ, hiredis.Reader(encoding="utf-8")
                    )
                else:
                    self._serve(key.fileobj, key.data)
        for key in list(self._selector.get_map().values()):
            key.fileobj.close()  # type: ignore[union-attr]
        self._subscribers.clear()

    def _serve(self, connection: Any, reader: Any) -> None:
        try:
            data = connection.recv(65536)
        except OSError:
            data = b""
        if not data:
            self._selector.unregister(connection)
            self._subscribers.discard(connection)
            connection.close()
            return
        reader.feed(data)
        while (words := reader.gets()) is not False:
            self._commands.setdefault(connection, []).append(tuple(words))
            if self.silent:
                continue
            try:
                connection.sendall(self._answer(connection, tuple(words)))
            except OSError:
                return  # the script lets the node die before it answers, or the client is gone

    def _answer(self, connection: socket.socket, words: tuple[str, ...]) -> bytes:
        if words[0] == "SUBSCRIBE":
            self._subscribers.add(connection)
            return b"".join(encode(["subscribe", name, n + 1]) for n, name in enumerate(words[1:]))
        if words[0] in ("CLIENT", "PING"):
            return b"+OK\r\n"
        if words[:2] == ("RAFT", "INFO") and self.info is not None:
            return encode(self.info)
        return encode(self.cluster.answer(self, words))
