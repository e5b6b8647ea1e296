"""The queues that carry published messages between two threads.

The client-handler thread receives messages from publishers and delivers them to subscribers. The worker,
which runs the Raft loop, exchanges the messages with the other nodes (server/relay.py).
"""

from __future__ import annotations

import threading
from collections import deque
from typing import NamedTuple, TypeAlias

from super_node.clients.subscriptions import MAX_NAME_BYTES
from super_node.commands import Error, shown
from super_node.ledger.events import is_own_channel

# Messages share the connections between nodes with Raft, so a very large message would delay a heartbeat.
MAX_PAYLOAD_BYTES = 1024 * 1024
MAX_OUTGOING = 256 * 1024  # publishers wait once the outgoing messages have this total weight()
_MESSAGE_OVERHEAD = 256

Message: TypeAlias = tuple[bytes, bytes, bool]  # the channel, the payload, and whether the channel is sharded


def weight(message: Message) -> int:
    """Return the message's size in bytes, plus a constant for the work that even an empty message causes."""
    return len(message[0]) + len(message[1]) + _MESSAGE_OVERHEAD


def publish_error(channel: bytes, payload: bytes) -> Error | None:
    """Return the error if no client may publish this message, or None if the message is allowed."""
    if is_own_channel(channel):  # a channel on which the nodes publish the cluster's own events
        return Error(
            f"ERR only the cluster itself publishes on '{shown(channel)}': take another channel than turns, "
            "cluster and rewards:*"
        )
    if len(channel) > MAX_NAME_BYTES:
        return Error(f"ERR a channel's name may have at most {MAX_NAME_BYTES} bytes")
    if len(payload) > MAX_PAYLOAD_BYTES:
        return Error(
            f"ERR a message may have at most {MAX_PAYLOAD_BYTES} bytes: store it, and publish its key"
        )
    return None


class Parcel(NamedTuple):
    """A group of messages from another node."""

    sender: int  # the node's id
    position: int  # is sent back to the sender as an acknowledgement once the messages are delivered
    weight: int  # the total weight() of the messages
    messages: deque[Message]


class Mailbox:
    """The queues between the client-handler thread and the worker.

    For each queue, one thread appends and the other thread removes, so the queues need no lock.
    """

    def __init__(self) -> None:
        self.outgoing: deque[Message] = deque()  # messages for the other nodes
        self.incoming: deque[Parcel] = deque()  # messages from the other nodes
        self.delivered: deque[Parcel] = deque()  # incoming parcels that the handler has delivered
        self.work = threading.Event()  # wakes the client-handler thread
        self.lost = 0  # how often a message could not be sent to a member
        self._posted = 0  # the total weight ever added to `outgoing`; only the handler writes it
        self._taken = 0  # the total weight ever removed from `outgoing`; only the worker writes it

    @property
    def full(self) -> bool:
        """Whether publishers have to wait."""
        return self._posted - self._taken >= MAX_OUTGOING

    def post(self, message: Message) -> None:
        """Queue a message for the other nodes. Only the client-handler thread may call this."""
        self._posted += weight(message)
        self.outgoing.append(message)

    def take(self, enough: int) -> tuple[list[Message], int]:
        """Remove outgoing messages until their weight reaches `enough`. Return the messages and their weight.

        Only the worker may call this."""
        messages = []
        total = 0
        while self.outgoing and total < enough:
            messages.append(self.outgoing.popleft())
            total += weight(messages[-1])

        self._taken += total
        # If the mailbox was full before this call, publishers may be waiting for room. Wake their thread.
        if self._posted - self._taken + total >= MAX_OUTGOING:
            self.work.set()
        return messages, total
