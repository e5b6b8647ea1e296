"""Detects that this node's wall clock disagrees with the other members' clocks.

The leader stamps its clock into the log entries (raft/worker/clock.py), and any node may become the leader. A
node with a wrong clock therefore raises an alert. If that node is the leader, it also transfers leadership to
a member whose clock is correct.
"""

from __future__ import annotations

import logging

from ..application.meter import CLOCK, RaftMeter
from ..application.request import NEVER
from ..core.state import CoreState, Role
from .clock import LogClock
from .pings import PingBoard

log = logging.getLogger(__name__)

# This node's clock must seem wrong for this long before the node acts. The peers' clocks are known from their
# pongs (replies to pings). If all clocks are set at once, this node's clock seems wrong until new pongs
# arrive.
CONFIRM_MS = 500
# The minimum time between two transfers by this node. Without it, nodes that each consider their own clock
# wrong could pass the leadership around without a pause.
TRANSFER_AGAIN_MS = 60_000


class ClockCheck:
    """Compares the clocks after each pong. Owned by the thread that runs the Raft loop."""

    def __init__(self, state: CoreState, pings: PingBoard, log_clock: LogClock, meter: RaftMeter) -> None:
        self._state = state
        self._pings = pings
        self._log_clock = log_clock
        self._meter = meter
        self._is_wrong = False
        self._wrong_since_ms = NEVER
        self._next_transfer_ms = 0.0

    def check(self, now: float) -> int | None:
        """Return the member to which this node should transfer leadership now, if any."""
        peers = self._state.configuration.peers(self._state.node_id)
        # None if this node's clock is correct. Otherwise the id of a peer whose clock is correct.
        correct_peer = self._log_clock.compare(self._pings.clocks(peers))
        if correct_peer is None:
            if self._is_wrong:
                log.info("this node's clock agrees with the others' again")
            self._is_wrong = False
            self._wrong_since_ms = NEVER
            return None

        if not self._pings.all_replied(peers):
            # Some peer's clock is known only from an older pong, and may have been set since.
            return None
        self._wrong_since_ms = min(self._wrong_since_ms, now)
        if now - self._wrong_since_ms < CONFIRM_MS:
            return None

        if not self._is_wrong:
            self._is_wrong = True
            self._alert(self._log_clock.error_ms)

        if self._state.role is not Role.LEADER or now < self._next_transfer_ms:
            return None
        self._next_transfer_ms = now + TRANSFER_AGAIN_MS
        return correct_peer

    def _alert(self, error_ms: float) -> None:
        direction = "ahead of" if error_ms > 0 else "behind"
        text = f"this node's clock is {abs(error_ms) / 1000:.1f} s {direction} the others': it does not lead"
        self._meter.alert(CLOCK, f"{text}; set it right, with NTP for instance", logging.ERROR, log)
