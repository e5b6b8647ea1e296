"""Passes peers' messages and connection events to the parts of a node that they concern."""

from __future__ import annotations

import logging

from ..core.messages import InstallSnapshot, InstallSnapshotResponse, Message, TimeoutNow
from ..peers.messages import ApplicationMessage, DigestReport, Forward, ForwardReply, PeerMessage, Ping, Pong
from ..status import is_recovering
from .clock import JUMP_MS
from .parts import OwningLoop, Parts

log = logging.getLogger(__name__)

# A digest is a hash of the replicated state, which the members compare. The latest digest is sent again with
# every fifth pong, in case it was lost.
DIGEST_EVERY_PINGS = 5


class Inbox:
    """Dispatches peer messages. Owned by the worker, the thread that runs the Raft loop.

    `now` is monotonic time in ms."""

    def __init__(self, loop: OwningLoop, parts: Parts) -> None:
        self._loop = loop
        self._parts = parts
        self._core = parts.core
        self._router = parts.router
        self._application = parts.application

    def receive(self, sender: int, message: PeerMessage, now: float) -> None:
        """Handle a message that Loop._receive passes on, which is never a Forward.

        Raise ProtocolViolation if the message is invalid."""
        assert not isinstance(message, Forward)
        if isinstance(message, ForwardReply):
            self._router.forwarding.on_reply(sender, message)
        elif isinstance(message, Ping):
            self._reply_to_ping(sender, message)
        elif isinstance(message, Pong):
            self._handle_pong(sender, message, now)
        elif isinstance(message, DigestReport):
            self._parts.digests.on_report(sender, message)
        elif isinstance(message, ApplicationMessage):
            self._application.on_peer_message(sender, message, now)
        else:
            self._receive_for_core(sender, message, now)

    def take_connection_events(self, now: float) -> bool:
        """Handle partly received messages and failed connections. Return whether any connection failed."""
        network = self._parts.network
        while network.receiving:  # the peers from which a part of a message has arrived
            if (peer := network.receiving.pop()) == self._core.state.leader_id:
                self._parts.pings.reset_missed(peer)  # the leader's pongs are queued behind its long message
                self._core.receiving(peer, now)
        if not (network.broken or network.refused):
            return False

        broken = network.broken  # the peers whose connection has ended
        refused = network.refused  # the peers at whose address no process listens
        network.broken = []
        network.refused = []

        for peer in broken:
            self._core.disconnected(peer, now)
            self._application.disconnected(peer)
            if peer == self._core.state.leader_id:
                self._router.forwarding.leader_lost(peer)
        for peer in refused:
            self._parts.pings.record_refusal(peer)
            self._core.suspect(peer, now)  # if that peer is the leader, the election starts early
        return True

    def transfer_leadership(self, now: float, target: int | None = None) -> None:
        """Start a leadership transfer, by default to the most up-to-date voter. Log why if that fails."""
        refusal = self._core.transfer(target, now)
        if refusal is not None:
            log.warning("leadership was not transferred: %s", refusal)

    def _receive_for_core(self, sender: int, message: Message, now: float) -> None:
        self._core.receive(sender, message, now)
        if isinstance(message, InstallSnapshot):
            self._parts.snapshot_receiver.on_chunk(sender, message, now)
        elif isinstance(message, InstallSnapshotResponse):
            self._parts.snapshot_sender.on_response(sender, message, now)
        elif isinstance(message, TimeoutNow):
            self._parts.placement.asked_to_lead(message.term + 1, now, manual=message.manual)

    def _reply_to_ping(self, sender: int, ping: Ping) -> None:
        parts = self._parts
        state = self._core.state
        # A node should not lead with a full disk, a wrong wall clock or many unapplied entries.
        is_unfit_to_lead = (
            state.log.is_nearly_full or parts.log_clock.error_ms != 0 or is_recovering(parts.board.current)
        )
        pong = Pong(
            ping.nonce,
            ping.sent_ms,
            figures=self._application.meter.figures,
            wall_ms=self._loop.clock.wall_ms(),
            identity=state.identity,
            # What this node has on disk. The peer remembers it, to detect a disk restored to an older state.
            confirmed=(parts.storage.hard_state.term, min(state.commit_index, state.durable_index)),
            moved_to=parts.own_membership.moved_to(),
            standing=None if is_unfit_to_lead else parts.placement.standing(),
            schema=self._application.schema,
        )
        parts.network.send(sender, pong)

        if ping.nonce % DIGEST_EVERY_PINGS == 0:
            parts.digests.send_latest(sender)

    def _handle_pong(self, sender: int, pong: Pong, now: float) -> None:
        self._parts.pings.record_pong(sender, pong.nonce, now, pong.figures, pong.wall_ms)
        self._loop.confirmations.note(pong.identity, pong.confirmed)
        self._router.membership.moved(pong.moved_to)
        self._adapt_to_round_trips()
        self._application.on_peer_message(sender, pong, now)

        # A standing describes how suitable the peer is as the leader. A peer with a wrong clock must not
        # lead, but may not know that its clock is wrong. So its standing is ignored if its clock is more than
        # JUMP_MS from this node's clock.
        clocks_disagree = pong.wall_ms != 0 and abs(pong.wall_ms - self._loop.clock.wall_ms()) > JUMP_MS
        self._parts.placement.note(
            sender, None if clocks_disagree else pong.standing, pong.figures.fsync_p99_ms, now
        )

        # A wrong clock takes precedence over the other reasons to move the leadership.
        better_leader = self._parts.clock_check.check(now) or self._parts.placement.check(now)
        if better_leader is not None:
            self.transfer_leadership(now, better_leader)

    def _adapt_to_round_trips(self) -> None:
        """Adapt timeouts and batching to the farthest member."""
        round_trip_ms = self._parts.pings.farthest_ms(
            self._core.state.configuration.peers(self._loop.node_id)
        )
        if round_trip_ms is not None:
            self._core.set_round_trip(round_trip_ms)
            # With distant members, messages wait for flush() so that they share packets. farthest_ms() has
            # rounded a round trip below 10 ms, as in a local network, down to 0.
            self._parts.network.batches = round_trip_ms > 0
