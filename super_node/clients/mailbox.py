"""Clients' published messages on their way between the client-handler thread, which takes them from
publishers and gives them to subscribers, and the worker, which exchanges them with the other nodes
(server/relay.py)."""

from __future__ import annotations

import threading
from collections import deque
from typing import NamedTuple, TypeAlias

from super_node.clients.subscriptions import MAX_NAME_BYTES
from super_node.commands import Error, shown
from super_node.ledger.events import is_own_channel

MAX_PAYLOAD_BYTES = 1024 * 1024  # a heartbeat may have to wait behind one message
MAX_OUTGOING = 256 * 1024  # weight; beyond it publishers wait
_LEAST_WEIGHT = 256

Message: TypeAlias = tuple[bytes, bytes, bool]  # channel, payload, whether the channel is a sharded one


def weight(message: Message) -> int:
    """Its bytes, and some more for the work that even an empty one makes."""
    return len(message[0]) + len(message[1]) + _LEAST_WEIGHT


def why_unfit(channel: bytes, payload: bytes) -> Error | None:
    """Why nobody may publish this; None if it is fine."""
    if is_own_channel(channel):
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
    """Messages of another node. position: what that node is told once they are delivered."""

    sender: int
    position: int
    weight: int
    messages: deque[Message]


class Mailbox:
    """One thread appends to each queue and the other takes from it, so they need no lock.

    outgoing: for the other nodes. incoming: from them. delivered: those that the handler is done with.
    work: wakes the handler. lost: how often a message could not be passed on to a member.
    """

    def __init__(self) -> None:
        self.outgoing: deque[Message] = deque()
        self.incoming: deque[Parcel] = deque()
        self.delivered: deque[Parcel] = deque()
        self.work = threading.Event()
        self.lost = 0
        self._posted = 0  # the weight of all outgoing messages ever; the handler's
        self._taken = 0  # the worker's

    @property
    def full(self) -> bool:
        """Whether publishers have to wait."""
        return self._posted - self._taken >= MAX_OUTGOING

    def post(self, message: Message) -> None:
        """Handler: one more for the other nodes."""
        self._posted += weight(message)
        self.outgoing.append(message)

    def take(self, enough: int) -> tuple[list[Message], int]:
        """Worker: the next outgoing messages until they weigh enough, and their weight."""
        messages, total = [], 0
        while self.outgoing and total < enough:
            messages.append(self.outgoing.popleft())
            total += weight(messages[-1])
        self._taken += total
        if self._posted - self._taken + total >= MAX_OUTGOING:  # it was full, so publishers may wait
            self.work.set()
        return messages, total
