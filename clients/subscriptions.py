"""Who listens to what on this node."""

from __future__ import annotations

from typing import Protocol

from clients.resp import encode_push
from commands import LONGEST_PATTERN, Matcher, RefusedError, Reply, glob_matcher
from security.users import User

MAX_SUBSCRIPTIONS = 10_000  # of one connection
_MAX_NAME_BYTES = LONGEST_PATTERN  # of a channel or pattern: they are kept


class Listener(Protocol):
    """A connection: clients/connection.py says what each of these is."""

    protocol: int
    user: User
    closing: bool
    refused: bool
    channels: set[bytes]
    patterns: set[bytes]

    def send(self, data: bytes) -> None: ...

    def drop(self, why: str) -> None: ...


class Subscriptions:
    """Channels and patterns with their subscribers. Owned by the handler thread."""

    def __init__(self) -> None:
        self._channels: dict[bytes, set[Listener]] = {}
        self._patterns: dict[bytes, tuple[Matcher, set[Listener]]] = {}

    def wants(self, channel: bytes) -> bool:
        """Whether a message on this channel may have a listener. Any thread: it may be a moment old."""
        return channel in self._channels or bool(self._patterns)

    def subscribe(self, connection: Listener, names: list[bytes], pattern: bool) -> bytes:
        """Adds channels (or patterns): the confirmations, encoded. Raises RefusedError: nothing was done."""
        held = len(connection.channels) + len(connection.patterns)
        if held + len(names) > MAX_SUBSCRIPTIONS:
            raise RefusedError(f"ERR a client may have at most {MAX_SUBSCRIPTIONS} subscriptions")
        if any(len(name) > _MAX_NAME_BYTES for name in names):
            raise RefusedError(f"ERR a channel's name may have at most {_MAX_NAME_BYTES} bytes")
        confirmations = []
        for name in names:
            if pattern:
                connection.patterns.add(name)
                if name not in self._patterns:
                    self._patterns[name] = (glob_matcher(name), set())
                self._patterns[name][1].add(connection)
            else:
                connection.channels.add(name)
                self._channels.setdefault(name, set()).add(connection)
            confirmations.append(_confirm(connection, b"psubscribe" if pattern else b"subscribe", name))
        return b"".join(confirmations)

    def unsubscribe(self, connection: Listener, names: list[bytes], pattern: bool) -> bytes:
        """Removes channels (or patterns), all when none is named: the confirmations, encoded."""
        word = b"punsubscribe" if pattern else b"unsubscribe"
        held = connection.patterns if pattern else connection.channels
        wanted: list[bytes | None] = [*(names or sorted(held))] or [None]
        confirmations = []
        for name in wanted:
            if name is not None and name in held:
                held.discard(name)
                self._forget(connection, name, pattern)
            confirmations.append(_confirm(connection, word, name))
        return b"".join(confirmations)

    def remove(self, connection: Listener) -> None:
        """Ends all of a connection's subscriptions, without a word to it."""
        for name in connection.channels:
            self._forget(connection, name, pattern=False)
        for name in connection.patterns:
            self._forget(connection, name, pattern=True)
        connection.channels.clear()
        connection.patterns.clear()

    def subscribers(self) -> set[Listener]:
        """Every connection that listens to anything."""
        found: set[Listener] = set()
        return found.union(*self._channels.values(), *(members for _, members in self._patterns.values()))

    def _forget(self, connection: Listener, name: bytes, pattern: bool) -> None:
        members = self._patterns[name][1] if pattern else self._channels[name]
        members.discard(connection)
        if not members:
            if pattern:
                del self._patterns[name]
            else:
                del self._channels[name]

    def deliver(self, channel: bytes, payload: bytes) -> int:
        """Sends a message to all subscribers of the channel, once for each subscription that matches. Returns
        how many bytes that were."""
        size = 0
        listeners = self._channels.get(channel)
        if listeners:
            size += _push(listeners, [b"message", channel, payload])
        for pattern, (matches, members) in self._patterns.items():
            if matches(channel):
                size += _push(members, [b"pmessage", pattern, channel, payload])
        return size


def _confirm(connection: Listener, word: bytes, name: bytes | None) -> bytes:
    count = len(connection.channels) + len(connection.patterns)
    return encode_push([word, name, count], connection.protocol)


def _push(listeners: set[Listener], message: list[Reply]) -> int:
    encoded: dict[int, bytes] = {}
    size = 0
    for connection in listeners:
        if connection.closing or connection.refused or connection.user.revoked:
            continue  # the handler has yet to end its subscriptions
        data = encoded.get(connection.protocol)
        if data is None:
            data = encoded[connection.protocol] = encode_push(message, connection.protocol)
        connection.send(data)
        size += len(data)
    return size
