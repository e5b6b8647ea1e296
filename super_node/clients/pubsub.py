"""The pub/sub commands. Each command's function takes the connection and the command's arguments.

As in a Redis Cluster, a message reaches the subscribers on all nodes. However, the counts that PUBLISH and
PUBSUB return include only the subscribers on the node that replies.
"""

from __future__ import annotations

from functools import partial

from super_node.clients.connection import Connection, Raw
from super_node.clients.mailbox import publish_error
from super_node.clients.subscriptions import SubscriptionKind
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

PUBLISHING = (b"PUBLISH", b"SPUBLISH")

_NOT_A_MEMBER = Error("CLUSTERDOWN this node is not a member of the cluster; nothing was published")

_pubsub = partial(command, kind=CONNECTION, group="pubsub")
# `subscribed` allows a command while a RESP2 client is subscribed. `reach` says what the user's ACL rules
# must permit besides the command, such as its channels (commands.py).
_subscribing = partial(_pubsub, arity=(2, ANY), subscribed=True)
_unsubscribing = partial(_pubsub, arity=(1, ANY), reach=Reach.NOTHING, subscribed=True)

# --- Publishing ---


@_pubsub("PUBLISH channel message", arity=3, reach=Reach.MESSAGE, help="Publishes a message")
@_pubsub(
    "SPUBLISH shardchannel message",
    arity=3,
    keys=ONE,
    reach=Reach.MESSAGE,
    help="Publishes a message on a shard channel",
)
def _publish(connection: Connection, arguments: Arguments) -> Reply:
    # The command may have waited for room in the mailbox, which is the queue of messages for the other nodes.
    # In that time, the user may have been deleted or have lost the permission to publish.
    if connection.user.revoked:
        return CHANGED

    name, channel, payload = arguments
    is_sharded = name.upper() == b"SPUBLISH"
    message = (channel, payload, is_sharded)
    server = connection.server
    server.backend.mailbox.post(message)
    server.poller.wake()

    count, size = server.subscriptions.deliver(*message)
    server.meter.bytes_out += size
    return count


def why_not_published(connection: Connection, arguments: Arguments) -> Error | None:
    """Return the error if the message cannot be published, or else None.

    This is checked before MULTI queues a PUBLISH, so that the error aborts the transaction. Otherwise the
    transaction's writes would be executed without its message."""
    _, channel, payload = arguments
    if error := publish_error(channel, payload):
        return error
    return None if connection.server.backend.is_member() else _NOT_A_MEMBER


# --- Subscribing ---


@_subscribing("SUBSCRIBE channel [channel ...]", reach=Reach.CHANNELS, help="Subscribes to channels")
@_subscribing("PSUBSCRIBE pattern [pattern ...]", reach=Reach.PATTERNS, help="Subscribes to channel patterns")
@_subscribing(
    "SSUBSCRIBE shardchannel [shardchannel ...]",
    keys=ALL,
    reach=Reach.CHANNELS,
    help="Subscribes to shard channels",
)
def _subscribe(connection: Connection, arguments: Arguments) -> Raw:
    kind = SubscriptionKind(arguments[0].lower().removesuffix(b"subscribe"))
    return Raw(connection.server.subscriptions.subscribe(connection, arguments[1:], kind))


@_unsubscribing("UNSUBSCRIBE [channel ...]", help="Unsubscribes from channels")
@_unsubscribing("PUNSUBSCRIBE [pattern ...]", help="Unsubscribes from channel patterns")
@_unsubscribing("SUNSUBSCRIBE [shardchannel ...]", keys=ALL, help="Unsubscribes from shard channels")
def _unsubscribe(connection: Connection, arguments: Arguments) -> Raw:
    kind = SubscriptionKind(arguments[0].lower().removesuffix(b"unsubscribe"))
    return Raw(connection.server.subscriptions.unsubscribe(connection, arguments[1:], kind))


# --- PUBSUB ---


def _kind_of_subcommand(arguments: Arguments) -> SubscriptionKind:
    subcommand = arguments[1].upper()
    return SubscriptionKind.SHARD if subcommand.startswith(b"SHARD") else SubscriptionKind.CHANNEL


@_pubsub("PUBSUB CHANNELS [pattern]", arity=(2, ANY), bulk=True, help="Lists this node's active channels")
@_pubsub(
    "PUBSUB SHARDCHANNELS [pattern]",
    arity=(2, ANY),
    bulk=True,
    help="Lists this node's active shard channels",
)
def _channels(connection: Connection, arguments: Arguments) -> Reply:
    if len(arguments) > 3:
        name = arguments[1].decode("ascii")
        return Error(f"ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP.")

    pattern = arguments[2] if len(arguments) == 3 else b"*"
    matches = compile_glob(pattern).matches
    channels = connection.server.subscriptions.of(_kind_of_subcommand(arguments))
    return [channel for channel in channels if matches(channel)]


@_pubsub("PUBSUB NUMSUB [channel ...]", arity=(2, ANY), help="Counts channel subscribers on this node")
@_pubsub(
    "PUBSUB SHARDNUMSUB [shardchannel ...]", arity=(2, ANY), help="Counts shard subscribers on this node"
)
def _count_subscribers(connection: Connection, arguments: Arguments) -> Reply:
    listeners = connection.server.subscriptions.of(_kind_of_subcommand(arguments))
    reply: list[Reply] = []
    for channel in arguments[2:]:
        reply += [channel, len(listeners.get(channel, ()))]
    return reply


@_pubsub("PUBSUB NUMPAT", arity=2, help="Counts the patterns that have subscribers on this node")
def _count_patterns(connection: Connection, _arguments: Arguments) -> Reply:
    return len(connection.server.subscriptions.patterns)
