"""CLIENT TRACKING: a client with a cache of its own works, and its cache stays empty.

A node tracks no keys. node-redis and redis-py do not connect if the command is refused, so they get OK, and
each key that they read is invalidated before the answer. Both note a read in their cache before they send it,
and keep no answer whose note an invalidation has removed. Other libraries may keep it, and node-redis 5 does
after a connection has failed: only what _LIBRARIES names gets OK.

A program may use these libraries for a cache of its own making, with node-redis' emitInvalidate, and stores a
value only when it has it. A node cannot tell that from what it is sent. So it repeats each invalidation
behind the answer: several times, since one that the client reads together with the answer finds nothing yet.
"""

from __future__ import annotations

import re
from collections import deque
from functools import partial
from time import monotonic

from super_node.clients.connection import Connection
from super_node.clients.resp import encode_push
from super_node.commands import (
    ANY,
    CONNECTION,
    OK,
    READ,
    Arguments,
    Command,
    Error,
    Reply,
    command,
    lookup,
    shown,
)
from super_node.machine.arguments import SYNTAX_ERROR

AGAIN_S = (0.001, 0.02, 1.0)  # from the answer to the first repeat, and from each repeat to the next
MAX_WAITING_BYTES = 64 * 1024 * 1024  # of the repeats of all connections
_ENTRY_BYTES = 160  # that a repeat takes besides its message
# From which release on. tests/proof/libraries/test_client_caches.py shows it for the newest.
_LIBRARIES = {b"node-redis": [6, 4], b"redis-py": [8, 2]}

_connection = partial(command, kind=CONNECTION, group="connection", nested=False)


@_connection(
    "CLIENT TRACKING ON|OFF [OPTIN|OPTOUT]",
    arity=(3, ANY),
    help="Lets node-redis and redis-py run with client-side caching enabled; nothing is cached",
)
def _tracking(connection: Connection, words: Arguments) -> Reply:
    switch = words[2].upper()
    if switch not in (b"ON", b"OFF"):
        return SYNTAX_ERROR
    for option in words[3:]:
        if option.upper() not in (b"OPTIN", b"OPTOUT"):
            return _refusal(f"with '{shown(option)}'")
    if switch == b"ON" and connection.protocol == 2:
        return _refusal("in RESP2")
    if switch == b"ON" and not _keeps_nothing(connection):
        return _refusal("but for node-redis from 6.4 and redis-py from 8.2 on")
    connection.tracking = switch == b"ON"
    return OK


def _keeps_nothing(connection: Connection) -> bool:
    """By what CLIENT SETINFO has said. What builds on a library adds its own name in brackets."""
    oldest = _LIBRARIES.get(connection.library.partition(b"(")[0])
    release = [int(number) for number in re.findall(rb"\d+", connection.library_version)]
    return oldest is not None and release >= oldest


def _refusal(when: str) -> Error:
    return Error(f"ERR CLIENT TRACKING is refused {when}: no keys are tracked, turn the client's cache off")


@_connection("CLIENT CACHING YES|NO", arity=3, help="Accepted after CLIENT TRACKING ON; has no effect")
def _caching(connection: Connection, words: Arguments) -> Reply:
    if not connection.tracking:
        return Error("ERR CLIENT CACHING needs CLIENT TRACKING ON before it")
    return OK if words[2].upper() in (b"YES", b"NO") else SYNTAX_ERROR


def keys_read(connection: Connection, found: Command, words: Arguments) -> Arguments:
    """The keys that a command reads which is about to be carried out."""
    if found.name == b"EXEC" and connection.queue is not None:
        return [key for queued in connection.queue.commands for key in _keys_read(lookup(queued), queued)]
    return _keys_read(found, words)


def _keys_read(found: Command | Error, words: Arguments) -> Arguments:
    return found.keys_in(words) if isinstance(found, Command) and found.kind is READ else []


def invalidate(connection: Connection, keys: Arguments) -> bytes:
    """Tells the client to keep none of these keys. Returns the message."""
    message = encode_push([b"invalidate", [*keys]], 3)
    _push(connection, message)
    return message


def _push(connection: Connection, message: bytes) -> None:
    if connection.tracking and not connection.refused:
        connection.send(message)
        connection.server.meter.bytes_out += len(message)


class Repeats:
    """Invalidations that are to be sent again. Owned by the worker. size: the bytes that they take."""

    def __init__(self) -> None:
        self.size = 0
        self._queues: list[deque[tuple[float, Connection, bytes]]] = [deque() for _ in AGAIN_S]

    def add(self, connection: Connection, message: bytes, now: float) -> None:
        """The reads that this message is about are being answered."""
        if self.size > MAX_WAITING_BYTES:
            connection.drop(f"more than {MAX_WAITING_BYTES} bytes of invalidations wait: turn its cache off")
            return
        self.size += len(message) + _ENTRY_BYTES
        self._queues[0].append((now + AGAIN_S[0], connection, message))

    def send_due(self, now: float, until: float) -> None:
        """Sends those whose time has come, until time.monotonic() has reached `until`."""
        for step, queue in enumerate(self._queues, 1):
            while queue and queue[0][0] <= now and monotonic() < until:
                _, connection, message = queue.popleft()
                _push(connection, message)
                if step < len(AGAIN_S):
                    self._queues[step].append((now + AGAIN_S[step], connection, message))
                else:
                    self.size -= len(message) + _ENTRY_BYTES
