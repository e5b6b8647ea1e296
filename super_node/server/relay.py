"""Sends the pub/sub messages of this node's clients directly to all other members, bypassing the Raft log.

These messages share a connection with Raft's messages, so flow control limits how many are in flight. A
member confirms the messages that it has delivered to its subscribers. This node stops sending to a member
once the unconfirmed messages fill WINDOW. While a member's window is full, new messages stay in the mailbox
(clients/mailbox.py). Once the mailbox is full too, publishers wait.

This node waits only a limited time for a confirmation. The limit is PATIENCE_MS plus four round trips, or the
longest election timeout if that is longer. After that, sending to the other members resumes, and the slow
member misses every message until its window has room again.
A member that is not connected loses messages too. No message is sent twice.

All sizes here are *weights*. A message's weight is its length in bytes plus a constant overhead.
"""

from __future__ import annotations

import logging
from collections import deque
from dataclasses import dataclass

from super_node.clients.mailbox import Mailbox, Parcel, publish_error, weight
from super_node.raft.application.request import NEVER
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.peers.messages import ApplicationMessage
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.worker.access import NodeAccess

WINDOW = 256 * 1024  # the weight of the unconfirmed messages at which sending to a member pauses
PARCEL = 32 * 1024  # a batch (a *parcel*) takes messages until its weight reaches or exceeds this limit
PATIENCE_MS = 1000.0

# The limit for received messages that are not delivered yet. The senders' windows keep the weight far below
# this limit, unless connections break repeatedly.
MAX_INCOMING = 32 * 1024 * 1024


class Published(ApplicationMessage, frozen=True, tag="pu"):
    """A batch of messages that the sender's clients have published."""

    position: int  # the end of this batch in the sender's stream; the receiver returns it in Delivered
    messages: list[tuple[bytes, bytes, bool]]  # channel, payload, and whether the channel is sharded


class Delivered(ApplicationMessage, frozen=True, tag="pud", gc=False):
    """The reply to Published. It confirms that all messages up to `position` have reached the subscribers."""

    position: int


@dataclass(slots=True)
class _Window:
    """The flow control state for one member. A position in the stream grows by the weight of each message."""

    sent: int  # the position up to which messages have been sent
    confirmed: int  # the position up to which the member has confirmed them
    # When the wait for a confirmation began. That is the time of the latest confirmation, or of the first
    # send after everything was confirmed.
    since_ms: float = 0.0

    @property
    def full(self) -> bool:
        return self.sent - self.confirmed >= WINDOW


class Relay:
    """Exchanges published messages with the other members. Only the thread of the Raft loop may use it.

    The stream to each member starts at `first_position`. It must be far from the positions that this node
    used before a restart. Otherwise a late confirmation of an old message could pass for a new one."""

    def __init__(self, raft: NodeAccess, mailbox: Mailbox, first_position: int) -> None:
        self._raft = raft
        self._mailbox = mailbox
        self._first_position = first_position
        self._monotonic_ms = raft.clock.monotonic_ms
        self._windows: dict[int, _Window] = {}
        self._incoming_weight = 0  # the total weight of the received parcels that are not delivered yet
        # A node that has just started is still connecting, so it waits for unconnected peers until this time.
        self._connected_by_ms = raft.now + PATIENCE_MS
        self._quiet_log = QuietLog(logging.getLogger(__name__))

    def advance(self, now: float) -> None:
        """Confirm the parcels that have been delivered, and send outgoing messages as the windows allow."""
        mailbox = self._mailbox
        while mailbox.delivered:
            parcel = mailbox.delivered.popleft()
            self._incoming_weight -= parcel.weight
            self._raft.send(parcel.sender, Delivered(parcel.position))

        for _ in range(WINDOW // PARCEL):  # send at most one window's worth in one call
            if self.next_deadline() > now:
                return
            self._send_parcel()

    def next_deadline(self) -> float:
        """Return when the next messages will be sent, unless a confirmation allows sending them sooner."""
        if not self._mailbox.outgoing:
            return NEVER

        due_ms = 0.0
        options = self._raft.timeouts
        patience_ms = max(PATIENCE_MS + 4 * options.round_trip_ms, options.election_timeout_max_ms)

        for peer in self._raft.peers:
            if not self._raft.is_connected(peer):
                due_ms = max(due_ms, self._connected_by_ms)
            elif (window := self._window(peer)).full:
                due_ms = max(due_ms, window.since_ms + patience_ms)
        return due_ms

    def _send_parcel(self) -> None:
        """Send the next batch of messages to every peer. A peer that cannot receive the batch loses it."""
        messages, size = self._mailbox.take(PARCEL)
        for peer in self._raft.peers:
            window = self._window(peer)
            has_room = self._raft.is_connected(peer) and not window.full
            if has_room and self._raft.send(peer, Published(window.sent + size, messages)):
                if window.sent == window.confirmed:
                    # Read the clock, because the iteration's `now` was taken before the log's fsync.
                    window.since_ms = self._monotonic_ms()
                window.sent += size
            else:
                self._mailbox.lost += len(messages)
                reason = (
                    "does not accept them in time" if self._raft.is_connected(peer) else "is not connected"
                )
                self._quiet_log.warning("lost", f"node {peer}", f"misses published messages: it {reason}")

    def _window(self, peer: int) -> _Window:
        if peer not in self._windows:
            self._windows[peer] = _Window(self._first_position, self._first_position)
        return self._windows[peer]

    def on_delivered(self, sender: int, message: Delivered, now: float) -> None:
        """Record a member's confirmation, which frees room in its window."""
        window = self._windows.get(sender)
        if window is not None and window.confirmed < message.position <= window.sent:
            window.confirmed = message.position
            window.since_ms = now

    def disconnected(self, peer: int) -> None:
        """Free the peer's window, because the peer will not confirm the messages that were in flight."""
        if (window := self._windows.get(peer)) is not None:
            window.confirmed = window.sent

    def request_confirmation(self, peer: int) -> None:
        """Send an empty Published if the peer has unconfirmed messages, so that it confirms them again.

        Its earlier confirmation may have been lost while it was still connecting to this node. Call this
        after each reply to a ping, which shows that the peer can send now."""
        window = self._windows.get(peer)
        if window is not None and window.confirmed < window.sent and self._raft.is_connected(peer):
            self._raft.send(peer, Published(window.sent, []))

    def on_published(self, sender: int, message: Published) -> None:
        """Pass another node's messages to the client-handler thread, which delivers them to subscribers.

        If any message is invalid, raise ProtocolViolation and pass none of them."""
        for channel, payload, _ in message.messages:
            if (error := publish_error(channel, payload)) is not None:
                raise ProtocolViolation(f"it passes on what no client may publish ({error})")

        if self._incoming_weight >= MAX_INCOMING:
            self._mailbox.lost += len(message.messages)
            self._quiet_log.warning(
                "behind", f"node {sender}", "its published messages are lost: too many are queued"
            )
            return

        # An empty batch has the weight of one empty message, so that it counts towards MAX_INCOMING too.
        size = max(sum(map(weight, message.messages)), weight((b"", b"", False)))
        self._incoming_weight += size
        self._mailbox.incoming.append(Parcel(sender, message.position, size, deque(message.messages)))
        self._mailbox.work.set()
