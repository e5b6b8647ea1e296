"""SUBSCRIBE and its kin. Each function takes the connection and the command's words."""

from __future__ import annotations

from functools import partial

from clients.connection import Connection, Raw
from commands import ANY, CONNECTION, Reach, Words, command

_pubsub = partial(command, kind=CONNECTION, group="pubsub", subscribed=True)


@_pubsub("SUBSCRIBE channel [channel ...]", words=(2, ANY), reach=Reach.CHANNELS, help="Listens to channels")
@_pubsub(
    "PSUBSCRIBE pattern [pattern ...]",
    words=(2, ANY),
    reach=Reach.PATTERNS,
    help="Listens to channels that match patterns",
)
def _subscribe(connection: Connection, words: Words) -> Raw:
    pattern = words[0][:1] in b"Pp"
    return Raw(connection.server.subscriptions.subscribe(connection, words[1:], pattern))


@_pubsub("UNSUBSCRIBE [channel ...]", words=(1, ANY), help="Stops listening to channels")
@_pubsub("PUNSUBSCRIBE [pattern ...]", words=(1, ANY), help="Stops listening to patterns")
def _unsubscribe(connection: Connection, words: Words) -> Raw:
    pattern = words[0][:1] in b"Pp"
    return Raw(connection.server.subscriptions.unsubscribe(connection, words[1:], pattern))
