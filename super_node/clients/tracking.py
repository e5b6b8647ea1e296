"""CLIENT TRACKING: lets a client with client-side caching connect, but keeps its cache empty.

A node tracks no keys. However, node-redis and redis-py fail to connect if CLIENT TRACKING is rejected. So the
node replies OK, and invalidates each key that the client reads before it sends the read's reply. Both
libraries put a placeholder into their cache before they send a read. They do not cache the reply if an
invalidation has removed the placeholder. Other libraries may cache the reply anyway, and so does node-redis 5
after a connection failure. So only the libraries in _LIBRARIES get OK.

A program may also build its own cache on these libraries, for example with emitInvalidate in node-redis. Such
a cache stores a value only when the reply arrives, and a node cannot detect it from the commands. So the node
repeats each invalidation after the reply. It does so several times, because an invalidation that the client
reads together with the reply finds no cached value yet.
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
    """Return whether the library and release that CLIENT SETINFO has reported are in _LIBRARIES.

    A framework that is built on a library appends its own name in parentheses, which is ignored."""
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
    """Return the keys that the command will read. For EXEC, these are the keys of the queued reads."""
    if found.name == b"EXEC" and connection.queue is not None:
        return [key for queued in connection.queue.commands for key in _keys_read(lookup(queued), queued)]
    return _keys_read(found, words)


def _keys_read(found: Command | Error, words: Arguments) -> Arguments:
    return found.keys_in(words) if isinstance(found, Command) and found.kind is READ else []


def invalidate(connection: Connection, keys: Arguments) -> bytes:
    """Send the client an invalidation of these keys, and return the encoded message."""
    message = encode_push([b"invalidate", [*keys]], 3)
    _push(connection, message)
    return message


def _push(connection: Connection, message: bytes) -> None:
    if connection.tracking and not connection.refused:
        connection.send(message)
        connection.server.meter.bytes_out += len(message)


class Repeats:
    """The invalidations that wait to be sent again. Only the thread that runs the Raft loop may use this."""

    def __init__(self) -> None:
        self.size = 0
        self._queues: list[deque[tuple[float, Connection, bytes]]] = [deque() for _ in AGAIN_S]

    def add(self, connection: Connection, message: bytes, now: float) -> None:
        """Schedule the repeats of an invalidation. Call this when the replies to its reads are sent."""
        if self.size > MAX_WAITING_BYTES:
            connection.drop(f"more than {MAX_WAITING_BYTES} bytes of invalidations wait: turn its cache off")
            return

        self.size += len(message) + _ENTRY_BYTES
        self._queues[0].append((now + AGAIN_S[0], connection, message))

    def send_due(self, now: float, until: float) -> None:
        """Send the repeats that are due. Stop when time.monotonic() reaches `until`."""
        for step, queue in enumerate(self._queues, 1):
            while queue and queue[0][0] <= now and monotonic() < until:
                _, connection, message = queue.popleft()
                _push(connection, message)
                if step < len(AGAIN_S):
                    self._queues[step].append((now + AGAIN_S[step], connection, message))
                else:
                    self.size -= len(message) + _ENTRY_BYTES
