"""The pub/sub commands. Each command's function takes the connection and the command's arguments.

As in a Redis Cluster, a message is sent to all nodes, but a count covers only the node that replies.
"""

from __future__ import annotations

from functools import partial

from super_node.clients.connection import Connection, Raw
from super_node.clients.mailbox import why_unfit
from super_node.clients.subscriptions import Sort
from super_node.commands import (
    ALL,
    ANY,
    CONNECTION,
    ONE,
    Arguments,
    Error,
    Reach,
    Reply,
    command,
    compile_glob,
)
from super_node.machine.users import CHANGED
from super_node.runtime.rules import Rules

PUBLISHING = (b"PUBLISH", b"SPUBLISH")

_NOT_YET = Error(
    "ERR the cluster cannot pass messages on yet: update the nodes that run a release before 0.7.0. Nothing "
    "was published"
)
_NOT_A_MEMBER = Error("CLUSTERDOWN this node is not a member of the cluster; nothing was published")

_pubsub = partial(command, kind=CONNECTION, group="pubsub")
_listen = partial(_pubsub, arity=(2, ANY), subscribed=True)
_stop = partial(_pubsub, arity=(1, ANY), reach=Reach.NOTHING, subscribed=True)

# --- Publishing ---


@_pubsub("PUBLISH channel message", arity=3, reach=Reach.MESSAGE, help="Publishes a message")
@_pubsub(
    "SPUBLISH shardchannel message",
    arity=3,
    keys=ONE,
    reach=Reach.MESSAGE,
    help="Publishes a message on a shard channel",
)
def _publish(connection: Connection, words: Arguments) -> Reply:
    if connection.user.revoked:  # the user may have changed while the message waited for room in the mailbox
        return CHANGED
    server, message = connection.server, (words[1], words[2], words[0].upper() == b"SPUBLISH")
    server.backend.mailbox.post(message)
    server.poller.wake()

    count, size = server.subscriptions.deliver(*message)
    server.meter.bytes_out += size
    return count


def why_not_published(connection: Connection, words: Arguments) -> Error | None:
    """Return the error if the message cannot be published, or else None.

    This is checked before MULTI queues a PUBLISH, so that a transaction never writes without its message."""
    backend = connection.server.backend
    if backend.known_rules() < Rules.PUBLISH_RELAY:
        return _NOT_YET
    return why_unfit(words[1], words[2]) or (None if backend.is_member() else _NOT_A_MEMBER)


# --- Subscribing ---


@_listen("SUBSCRIBE channel [channel ...]", reach=Reach.CHANNELS, help="Subscribes to channels")
@_listen("PSUBSCRIBE pattern [pattern ...]", reach=Reach.PATTERNS, help="Subscribes to channel patterns")
@_listen(
    "SSUBSCRIBE shardchannel [shardchannel ...]",
    keys=ALL,
    reach=Reach.CHANNELS,
    help="Subscribes to shard channels",
)
def _subscribe(connection: Connection, words: Arguments) -> Raw:
    sort = Sort(words[0].lower().removesuffix(b"subscribe"))
    return Raw(connection.server.subscriptions.subscribe(connection, words[1:], sort))


@_stop("UNSUBSCRIBE [channel ...]", help="Unsubscribes from channels")
@_stop("PUNSUBSCRIBE [pattern ...]", help="Unsubscribes from channel patterns")
@_stop("SUNSUBSCRIBE [shardchannel ...]", keys=ALL, help="Unsubscribes from shard channels")
def _unsubscribe(connection: Connection, words: Arguments) -> Raw:
    sort = Sort(words[0].lower().removesuffix(b"unsubscribe"))
    return Raw(connection.server.subscriptions.unsubscribe(connection, words[1:], sort))


# --- PUBSUB ---


def _asked_about(words: Arguments) -> Sort:
    return Sort.SHARD if words[1].upper().startswith(b"SHARD") else Sort.CHANNEL


@_pubsub("PUBSUB CHANNELS [pattern]", arity=(2, ANY), bulk=True, help="Lists this node's active channels")
@_pubsub(
    "PUBSUB SHARDCHANNELS [pattern]",
    arity=(2, ANY),
    bulk=True,
    help="Lists this node's active shard channels",
)
def _channels(connection: Connection, words: Arguments) -> Reply:
    if len(words) > 3:
        name = words[1].decode("ascii")
        return Error(f"ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP.")
    matches = compile_glob(words[2] if len(words) == 3 else b"*").matches
    return [name for name in connection.server.subscriptions.of(_asked_about(words)) if matches(name)]


@_pubsub("PUBSUB NUMSUB [channel ...]", arity=(2, ANY), help="Counts channel subscribers on this node")
@_pubsub(
    "PUBSUB SHARDNUMSUB [shardchannel ...]", arity=(2, ANY), help="Counts shard subscribers on this node"
)
def _count_subscribers(connection: Connection, words: Arguments) -> Reply:
    listeners = connection.server.subscriptions.of(_asked_about(words))
    return [each for name in words[2:] for each in (name, len(listeners.get(name, ())))]


@_pubsub("PUBSUB NUMPAT", arity=2, help="Counts the patterns that have subscribers on this node")
def _count_patterns(connection: Connection, _words: Arguments) -> Reply:
    return len(connection.server.subscriptions.patterns)
