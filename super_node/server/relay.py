"""Sends the messages that clients publish directly to all other members, without the log or the leader.

These messages share a connection with Raft's, so only a few may be in flight. A member confirms what it has
delivered to its subscribers, and is sent at most WINDOW beyond that. While a member's window is full,
messages stay in the mailbox. Once the mailbox is full too, publishers wait.

A member that confirms nothing is waited for only PATIENCE_MS plus four round trips, or the longest election
timeout if that is more. It then loses the messages that exceed its window, as does a member that is not
connected. Nothing is sent twice.

Sizes are weights: see clients/mailbox.py.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from super_node.clients.mailbox import Mailbox, Parcel, weight, why_unfit
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.core.state import CoreState
from super_node.raft.peers.messages import ApplicationMessage
from super_node.raft.request import NEVER
from super_node.raft.worker.interfaces import Network
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.rules import Rules

WINDOW = 256 * 1024
PARCEL = 32 * 1024  # of one Published; the message that exceeds it is the last one
PATIENCE_MS = 1000.0
MAX_INCOMING = 32 * 1024 * 1024  # windows keep it far below this, unless connections break again and again


class Published(ApplicationMessage, frozen=True, tag="pu"):
    """What the sender's clients have published. A node from before rules version 7 would disconnect."""

    position: int  # for Delivered to name
    messages: list[tuple[bytes, bytes, bool]]  # channel, payload, and whether the channel is sharded


class Delivered(ApplicationMessage, frozen=True, tag="pud", gc=False):
    """The response to Published: the sender's subscribers have got everything up to this position."""

    position: int


@dataclass(slots=True)
class _Window:
    """What one member has been sent. A position grows by the weight of each message."""

    sent: int
    confirmed: int
    since_ms: float = (
        0.0  # when the member last confirmed, or was sent more after it had confirmed everything
    )

    @property
    def full(self) -> bool:
        return self.sent - self.confirmed >= WINDOW


class Relay:
    """Owned by the worker. first_position must be far from an earlier run's, which may yet be confirmed."""

    def __init__(
        self,
        state: CoreState,
        network: Network,
        mailbox: Mailbox,
        first_position: int,
        monotonic_ms: Callable[[], float],
    ) -> None:
        self._state = state
        self._network = network
        self._mailbox = mailbox
        self._first_position = first_position
        self._monotonic_ms = monotonic_ms
        self._windows: dict[int, _Window] = {}
        self._incoming = 0  # the weight of the parcels that the handler has
        self._connected_by_ms = state.now + PATIENCE_MS  # a node that has just started still dials
        self._quiet_log = QuietLog(logging.getLogger(__name__))

    def advance(self, now: float) -> None:
        """Confirm what the handler has delivered, and send what it has posted, as far as there is room."""
        mailbox = self._mailbox
        while mailbox.delivered:
            parcel = mailbox.delivered.popleft()
            self._incoming -= parcel.weight
            self._network.send(parcel.sender, Delivered(parcel.position))
        for _ in range(WINDOW // PARCEL):
            if self.next_deadline() > now:
                return
            self._send_parcel()

    def next_deadline(self) -> float:
        """Return when the next messages are sent, unless a confirmation allows that sooner."""
        if not self._mailbox.outgoing:
            return NEVER
        due = 0.0
        options = self._state.options
        patience_ms = max(PATIENCE_MS + 4 * options.round_trip_ms, options.election_timeout_max_ms)
        for peer in self._state.configuration.peers(self._state.node_id):
            if not self._reaches(peer):
                due = max(due, self._connected_by_ms)
            elif (window := self._window(peer)).full:
                due = max(due, window.since_ms + patience_ms)
        return due

    def _send_parcel(self) -> None:
        messages, size = self._mailbox.take(PARCEL)
        for peer in self._state.configuration.peers(self._state.node_id):
            window = self._window(peer)
            has_room = self._reaches(peer) and not window.full
            if has_room and self._network.send(peer, Published(window.sent + size, messages)):
                if window.sent == window.confirmed:
                    window.since_ms = self._monotonic_ms()  # the iteration's time is from before its fsync
                window.sent += size
            else:
                self._mailbox.lost += len(messages)
                why = "does not accept them in time" if self._reaches(peer) else "is not connected"
                self._quiet_log.warning("lost", f"node {peer}", f"misses published messages: it {why}")

    def _reaches(self, peer: int) -> bool:
        """A node that has connected since the message was taken may run a release that cannot read it."""
        return self._network.connected(peer) and self._network.newest_rules(peer) >= Rules.PUBLISH_RELAY

    def _window(self, peer: int) -> _Window:
        if peer not in self._windows:
            self._windows[peer] = _Window(self._first_position, self._first_position)
        return self._windows[peer]

    def on_delivered(self, sender: int, message: Delivered, now: float) -> None:
        """Make room in the member's window."""
        window = self._windows.get(sender)
        if window is not None and window.confirmed < message.position <= window.sent:
            window.confirmed = message.position
            window.since_ms = now

    def disconnected(self, peer: int) -> None:
        """The peer will not confirm the messages that were in flight, so its window is free again."""
        if (window := self._windows.get(peer)) is not None:
            window.confirmed = window.sent

    def ask_again(self, peer: int) -> None:
        """After a pong, ask for a confirmation, which may have been lost while the member was dialing."""
        window = self._windows.get(peer)
        if window is not None and window.confirmed < window.sent and self._reaches(peer):
            self._network.send(peer, Published(window.sent, []))

    def on_published(self, sender: int, message: Published) -> None:
        """Pass another node's messages to the handler. Raises ProtocolViolation, and then passes none."""
        for channel, payload, _ in message.messages:
            if (error := why_unfit(channel, payload)) is not None:
                raise ProtocolViolation(f"it passes on what no client may publish ({error})")
        if self._incoming >= MAX_INCOMING:
            self._mailbox.lost += len(message.messages)
            self._quiet_log.warning(
                "behind", f"node {sender}", "its published messages are lost: too many are queued"
            )
            return
        size = max(sum(map(weight, message.messages)), weight((b"", b"", False)))
        self._incoming += size
        self._mailbox.incoming.append(Parcel(sender, message.position, size, deque(message.messages)))
        self._mailbox.work.set()
