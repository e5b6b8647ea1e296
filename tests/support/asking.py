"""Questions to nodes over raw connections: many at once, replies as they came, errors with their codes."""

from __future__ import annotations

import selectors
import socket
import time
from collections.abc import Sequence
from typing import Any

import hiredis

LIMIT_S = 1.2 + 1.0  # two election timeouts of at most 600 ms, and slack for a busy machine
REFUSED = {"CLUSTERDOWN", "INDETERMINATE"}
Arguments = Sequence[str | int]
_pack: Any = hiredis.pack_command  # its stub knows only commands of one word


def pack(*commands: Arguments) -> bytes:
    """Commands as RESP requests."""
    return b"".join(_pack(tuple(map(str, words))) for words in commands)


def word(reply: Any) -> str:
    """The code of an error reply, or `ok` for any other."""
    return str(reply).split(" ", 1)[0] if isinstance(reply, hiredis.ReplyError) else "ok"


def connect(port: int, timeout_s: float = 10.0) -> socket.socket:
    """A raw connection to a node."""
    return socket.create_connection(("127.0.0.1", port), timeout_s)


def read_replies(sock: socket.socket, count: int, timeout_s: float = 10.0) -> list[Any]:
    """That many replies. TimeoutError, ConnectionError."""
    reader = hiredis.Reader()
    replies: list[Any] = []
    sock.settimeout(timeout_s)
    while len(replies) < count:
        data = sock.recv(65536)
        if not data:
            raise ConnectionError(f"closed after {len(replies)} of {count} replies: {replies!r:.500}")
        reader.feed(data)
        while (reply := reader.gets()) is not False:
            replies.append(reply)
    return replies


def ask_all(asked: Sequence[tuple[int, Arguments]], timeout_s: float) -> list[tuple[Any, float]]:
    """Send each command to its port on a connection of its own, all at once: (reply, seconds) each.

    AssertionError naming the commands that had no answer after timeout_s.
    """
    answers: dict[int, tuple[Any, float]] = {}
    with selectors.DefaultSelector() as selector:
        socks = [connect(port) for port, _ in asked]
        try:
            started = time.monotonic()
            for number, (sock, (_, words)) in enumerate(zip(socks, asked, strict=True)):
                sock.sendall(pack(words))
                selector.register(sock, selectors.EVENT_READ, (number, hiredis.Reader()))
            while len(answers) < len(asked) and (left := started + timeout_s - time.monotonic()) > 0:
                for key, _ in selector.select(left):
                    number, reader = key.data
                    reader.feed(key.fileobj.recv(65536))  # type: ignore[union-attr]
                    if (reply := reader.gets()) is not False:
                        answers[number] = (reply, time.monotonic() - started)
                        selector.unregister(key.fileobj)
        finally:
            for sock in socks:
                sock.close()
    silent = [asked[n] for n in range(len(asked)) if n not in answers]
    assert not silent, f"no answer within {timeout_s} s to {str(silent)[:500]}"
    return [answers[n] for n in range(len(asked))]
