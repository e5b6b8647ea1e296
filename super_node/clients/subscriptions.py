"""The pub/sub subscriptions of this node's clients.

As in Redis, a sharded channel is separate from a plain channel of the same name, and no pattern matches it.
"""

from __future__ import annotations

from enum import Enum
from typing import Protocol

from super_node.clients.resp import encode_push
from super_node.commands import LONGEST_PATTERN, Glob, RefusedError, Reply, compile_glob
from super_node.security.permissions import User

MAX_SUBSCRIPTIONS = 10_000  # per connection
MAX_NAME_BYTES = LONGEST_PATTERN  # limits the name of a channel or a pattern, because names stay in memory
# These two limits apply to all patterns on the node together. They bound the cost of a PUBLISH, whose channel
# is compared with every pattern.
MAX_PATTERN_BYTES = 1024 * 1024
# A pattern's *effort* is the most times that matching examines each byte of a channel's name (commands.Glob).
# It is 0 for `news.*`, 1 for `*news*`, and 4 for `*n?ws*`.
MAX_PATTERN_EFFORT = 16_384


class SubscriptionKind(Enum):
    """A kind of subscription. Its value is the prefix of `subscribe` and `message`, as in `psubscribe`."""

    CHANNEL = b""
    PATTERN = b"p"
    SHARD = b"s"


class Listener(Protocol):
    """The parts of a Connection that subscriptions use. clients/connection.py documents them."""

    protocol: int
    user: User
    closing: bool
    refused: bool
    failure: str | None
    channels: set[bytes]
    patterns: set[bytes]
    shards: set[bytes]

    def send(self, data: bytes) -> None: ...

    def drop(self, reason: str) -> None: ...


class Subscriptions:
    """The subscribers of each channel, pattern and sharded channel. The client-handler thread owns them."""

    def __init__(self) -> None:
        self.channels: dict[bytes, set[Listener]] = {}
        self.patterns: dict[bytes, set[Listener]] = {}
        self.shards: dict[bytes, set[Listener]] = {}
        self._globs: dict[bytes, Glob] = {}  # the compiled form of each pattern
        self._pattern_bytes = 0
        self._pattern_effort = 0

    def may_have_subscriber(self, channel: bytes) -> bool:
        """Return whether a message on this channel may have a subscriber.

        Any thread may call this, but the result may then be slightly out of date."""
        return channel in self.channels or bool(self.patterns)

    def of(self, kind: SubscriptionKind) -> dict[bytes, set[Listener]]:
        """Return the subscribers of this kind, by channel or pattern."""
        return {
            SubscriptionKind.CHANNEL: self.channels,
            SubscriptionKind.PATTERN: self.patterns,
            SubscriptionKind.SHARD: self.shards,
        }[kind]

    def subscribe(self, connection: Listener, names: list[bytes], kind: SubscriptionKind) -> bytes:
        """Add subscriptions, and return the encoded confirmations.

        Raise RefusedError if that would exceed a limit. No subscription is added in that case."""
        existing = sum(len(_names_of(connection, any_kind)) for any_kind in SubscriptionKind)
        if existing + len(names) > MAX_SUBSCRIPTIONS:
            raise RefusedError(f"ERR a client may have at most {MAX_SUBSCRIPTIONS} subscriptions")
        if any(len(name) > MAX_NAME_BYTES for name in names):
            raise RefusedError(f"ERR a channel's name may have at most {MAX_NAME_BYTES} bytes")
        if kind is SubscriptionKind.PATTERN:
            self._add_patterns([name for name in dict.fromkeys(names) if name not in self._globs])

        subscribed = _names_of(connection, kind)
        listeners = self.of(kind)
        confirmations = []
        for name in names:
            subscribed.add(name)
            listeners.setdefault(name, set()).add(connection)
            confirmations.append(_confirm(connection, kind, b"subscribe", name))
        return b"".join(confirmations)

    def _add_patterns(self, patterns: list[bytes]) -> None:
        """Compile and store new patterns. Raise RefusedError, and store none, if they exceed a limit."""
        size = self._pattern_bytes + sum(map(len, patterns))
        effort = self._pattern_effort
        if size > MAX_PATTERN_BYTES:
            raise RefusedError(
                f"ERR the patterns on a node may have at most {MAX_PATTERN_BYTES} bytes in all: use SUBSCRIBE"
            )

        globs = {}
        for name in patterns:
            globs[name] = compile_glob(name)
            effort += globs[name].effort
            if effort > MAX_PATTERN_EFFORT:
                raise RefusedError("ERR this node has too many patterns with several *: use a single *")

        self._globs.update(globs)
        self._pattern_bytes = size
        self._pattern_effort = effort

    def unsubscribe(self, connection: Listener, names: list[bytes], kind: SubscriptionKind) -> bytes:
        """End the named subscriptions, or all of this kind if `names` is empty. Return the confirmations."""
        subscribed = _names_of(connection, kind)
        # If there is nothing to end, the client still gets one confirmation, whose name is null.
        wanted: list[bytes | None] = [*(names or sorted(subscribed))] or [None]

        confirmations = []
        for name in wanted:
            if name is not None and name in subscribed:
                subscribed.discard(name)
                self._forget(connection, name, kind)
            confirmations.append(_confirm(connection, kind, b"unsubscribe", name))
        return b"".join(confirmations)

    def remove(self, connection: Listener) -> None:
        """End all of a connection's subscriptions, without sending confirmations."""
        for kind in SubscriptionKind:
            subscribed = _names_of(connection, kind)
            for name in subscribed:
                self._forget(connection, name, kind)
            subscribed.clear()

    def subscribers(self) -> set[Listener]:
        """Return every connection that is subscribed to a plain channel or to a pattern."""
        connections: set[Listener] = set()
        return connections.union(*self.channels.values(), *self.patterns.values())

    def _forget(self, connection: Listener, name: bytes, kind: SubscriptionKind) -> None:
        listeners = self.of(kind)
        listeners[name].discard(connection)
        if not listeners[name]:
            del listeners[name]
            if kind is SubscriptionKind.PATTERN:
                self._pattern_bytes -= len(name)
                self._pattern_effort -= self._globs.pop(name).effort

    def deliver(self, channel: bytes, payload: bytes, sharded: bool = False) -> tuple[int, int]:
        """Send a message once for each subscription that matches the channel.

        Return the number of matching subscriptions and the number of bytes sent."""
        count = 0
        size = 0
        listeners = (self.shards if sharded else self.channels).get(channel)
        if listeners:
            count += len(listeners)
            size += _push(listeners, [b"smessage" if sharded else b"message", channel, payload])

        if not sharded:
            for pattern, glob in self._globs.items():
                if glob.matches(channel):
                    count += len(self.patterns[pattern])
                    size += _push(self.patterns[pattern], [b"pmessage", pattern, channel, payload])
        return count, size


def _names_of(connection: Listener, kind: SubscriptionKind) -> set[bytes]:
    if kind is SubscriptionKind.SHARD:
        return connection.shards
    return connection.patterns if kind is SubscriptionKind.PATTERN else connection.channels


def _confirm(connection: Listener, kind: SubscriptionKind, action: bytes, name: bytes | None) -> bytes:
    """Return a confirmation. As in Redis, its count covers either the sharded or the other subscriptions."""
    unsharded = len(connection.channels) + len(connection.patterns)
    count = len(connection.shards) if kind is SubscriptionKind.SHARD else unsharded
    return encode_push([kind.value + action, name, count], connection.protocol)


def _push(listeners: set[Listener], message: list[Reply]) -> int:
    """Send a message to the listeners, encoding it once for each RESP version. Return the bytes sent."""
    encoded: dict[int, bytes] = {}
    size = 0
    for connection in listeners:
        if connection.closing or connection.refused or connection.failure or connection.user.revoked:
            continue  # the connection is ending, but its subscriptions have not been removed yet
        data = encoded.get(connection.protocol)
        if data is None:
            data = encode_push(message, connection.protocol)
            encoded[connection.protocol] = data
        connection.send(data)
        size += len(data)
    return size
