"""What the state machine's tests talk to: a machine fed as a leader would, and a real redis-server."""

from __future__ import annotations

from typing import Any

import redis

from super_node.commands import Error, Reply
from super_node.machine.machine import Machine
from tests.support.clock import START_MS
from tests.support.waiting import eventually

# What libraries give for each argument that a Script `takes`. Times are long, so that no clock decides.
SCRIPT_ARGUMENTS: dict[str, list[str | int]] = {
    "token": [3, "other"], "old": [3, "other"], "new": ["new"], "ms": [3_000_000, 0], "seconds": [2000],
    "amount": [1, 2, 3, -1], "number": [4, 3, 0], "limit": [5, 3, 1, 0, "Infinity", "1e+21"], "database": [0],
    "replace": [0, 1], "renew": [0, 1, "false", "true"], "doubling": ["true", "false"],
}  # fmt: skip


class Driver:
    """Feeds one command per entry to a machine, as a leader would."""

    def __init__(self) -> None:
        self.machine = Machine("test")
        self.now_ms = START_MS

    def __call__(self, *words: str | bytes | int) -> Reply:
        (reply,) = self.batch([as_bytes(word) for word in words])
        return reply

    def batch(self, *commands: list[bytes]) -> list[Reply]:
        return self.machine.apply_commands(self.machine.applied_index + 1, 1, self.now_ms, list(commands))


def as_bytes(word: str | bytes | int) -> bytes:
    return word if isinstance(word, bytes) else str(word).encode()


class RealRedis:
    """One connection to a redis-server; replies in the project's own types."""

    def __init__(self, port: int) -> None:
        self.port = port
        connect_to: Any = redis.Connection  # redis-py leaves its connections untyped
        self._connection = connect_to(port=port, protocol=2)
        self._connection.connect()

    def __call__(self, *words: str | bytes | int) -> Reply:
        self._connection.send_command(*words)
        try:
            reply: Reply = self._connection.read_response(disable_decoding=True)
        except redis.ResponseError as error:
            text = str(error)
            return Error(text if text.startswith("ERR ") else f"ERR {text}")
        return reply

    def close(self) -> None:
        self._connection.disconnect()


def connect(port: int) -> RealRedis:
    """Once the server has started."""
    return eventually(lambda: RealRedis(port), "redis-server", 15)
