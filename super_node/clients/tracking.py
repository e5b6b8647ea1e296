"""CLIENT TRACKING: lets a client with client-side caching connect, but keeps its cache empty.

A node tracks no keys. However, node-redis and redis-py fail to connect if CLIENT TRACKING is rejected. So the
node accepts the command, and from then on precedes the reply to each read with an invalidation of the keys in
that read. Both libraries put a placeholder into their cache before they send a read. They do not cache the
reply if an invalidation has removed the placeholder. Other libraries and older releases might cache the
reply, and serve it after the key has changed. The older node-redis 5 does that after a connection failure. So
the node accepts CLIENT TRACKING only from the libraries and releases in _LIBRARIES.

A program may also build its own cache on these libraries, for example with emitInvalidate in node-redis. Such
a cache has no placeholders, so an invalidation before the reply has no effect on it. A node cannot tell which
clients have such a cache, so it repeats every invalidation after the reply. It does so after each of
REPEAT_DELAYS_S, because an early repeat may arrive before the program has stored the value.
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

REPEAT_DELAYS_S = (0.001, 0.02, 1.0)  # the delay of each repeat, after the reply or the previous repeat
MAX_WAITING_BYTES = 64 * 1024 * 1024  # the limit for the pending repeats of all connections together
_ENTRY_BYTES = 160  # the memory that a repeat needs in addition to its message
# The minimum release of each library. tests/proof/libraries/test_client_caches.py tests each library.
_LIBRARIES = {b"node-redis": [6, 4], b"redis-py": [8, 2]}

_connection = partial(command, kind=CONNECTION, group="connection", nested=False)  # not allowed in MULTI


@_connection(
    "CLIENT TRACKING ON|OFF [OPTIN|OPTOUT]",
    arity=(3, ANY),
    help="Lets node-redis and redis-py run with client-side caching enabled; nothing is cached",
)
def _tracking(connection: Connection, arguments: Arguments) -> Reply:
    switch = arguments[2].upper()
    if switch not in (b"ON", b"OFF"):
        return SYNTAX_ERROR
    for option in arguments[3:]:
        if option.upper() not in (b"OPTIN", b"OPTOUT"):
            return _refusal(f"with '{shown(option)}'")

    if switch == b"ON" and connection.protocol == 2:
        return _refusal("in RESP2")
    if switch == b"ON" and not _is_supported_library(connection):
        return _refusal("but for node-redis from 6.4 and redis-py from 8.2 on")

    connection.tracking = switch == b"ON"
    return OK


def _is_supported_library(connection: Connection) -> bool:
    """Return whether the library and release that CLIENT SETINFO has reported are in _LIBRARIES.

    A framework that is built on a library reports a name such as "redis-py(framework)". The part in
    parentheses is ignored."""
    oldest = _LIBRARIES.get(connection.library.partition(b"(")[0])
    release = [int(number) for number in re.findall(rb"\d+", connection.library_version)]
    return oldest is not None and release >= oldest


def _refusal(condition: str) -> Error:
    return Error(
        f"ERR CLIENT TRACKING is refused {condition}: no keys are tracked, turn the client's cache off"
    )


@_connection("CLIENT CACHING YES|NO", arity=3, help="Accepted after CLIENT TRACKING ON; has no effect")
def _caching(connection: Connection, arguments: Arguments) -> Reply:
    if not connection.tracking:
        return Error("ERR CLIENT CACHING needs CLIENT TRACKING ON before it")
    choice = arguments[2].upper()
    return OK if choice in (b"YES", b"NO") else SYNTAX_ERROR


def keys_read(connection: Connection, description: Command, arguments: Arguments) -> Arguments:
    """Return the keys that the command will read. For EXEC, these are the keys of the queued reads."""
    if description.name == b"EXEC" and connection.queue is not None:
        return [key for queued in connection.queue.commands for key in _keys_read(lookup(queued), queued)]
    return _keys_read(description, arguments)


def _keys_read(description: Command | Error, arguments: Arguments) -> Arguments:
    return (
        description.keys_in(arguments)
        if isinstance(description, Command) and description.kind is READ
        else []
    )


def invalidate(connection: Connection, keys: Arguments) -> bytes:
    """Send the client an invalidation of these keys, and return the encoded message for Repeats.add."""
    message = encode_push([b"invalidate", [*keys]], 3)
    _push(connection, message)
    return message


def _push(connection: Connection, message: bytes) -> None:
    if connection.tracking and not connection.refused:  # refused: the client got a protocol error
        connection.send(message)
        connection.server.meter.bytes_out += len(message)


class Repeats:
    """The invalidations that wait to be sent again. Only the thread that runs the Raft loop may use this."""

    def __init__(self) -> None:
        self.size = 0  # the bytes that the pending repeats occupy
        # One queue for each delay. An item is the due time, the connection and the message.
        self._queues: list[deque[tuple[float, Connection, bytes]]] = [deque() for _ in REPEAT_DELAYS_S]

    def add(self, connection: Connection, message: bytes, now: float) -> None:
        """Schedule the repeats of an invalidation. Call this when the replies to its reads are sent."""
        if self.size > MAX_WAITING_BYTES:
            connection.drop(f"more than {MAX_WAITING_BYTES} bytes of invalidations wait: turn its cache off")
            return

        self.size += len(message) + _ENTRY_BYTES
        self._queues[0].append((now + REPEAT_DELAYS_S[0], connection, message))

    def send_due(self, now: float, until: float) -> None:
        """Send the repeats that are due. Stop when time.monotonic() reaches `until`."""
        for next_step, queue in enumerate(self._queues, 1):
            while queue and queue[0][0] <= now and monotonic() < until:
                _, connection, message = queue.popleft()
                _push(connection, message)
                if next_step < len(REPEAT_DELAYS_S):
                    self._queues[next_step].append((now + REPEAT_DELAYS_S[next_step], connection, message))
                else:
                    self.size -= len(message) + _ENTRY_BYTES
