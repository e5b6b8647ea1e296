"""Moves the leadership to the best site: the highest `priority`, then the shortest round trip to a majority.

Each node reports its own Standing in its pongs. All leaders therefore rank the nodes alike, even if their
config.yaml files differ. Three rules prevent flapping:

- A nearer node must be nearer by a margin.
- A node must have been better, and reachable, for SETTLE_MS without interruption.
- After a transfer, or an attempt, the leadership stays for HOLD_MS. This also protects a RAFT TRANSFER.
"""

from __future__ import annotations

import logging
from math import inf

from raft.core.state import CoreState, Role
from raft.peers.messages import Standing
from raft.worker.pings import PingBoard
from status import entries_under_way

log = logging.getLogger(__name__)

SETTLE_MS = 20_000.0
HOLD_MS = 90_000.0
MARGIN_MS, MARGIN_SHARE = 20, 0.2  # both are required


def is_better(other: Standing, own: Standing) -> bool:
    """Return whether the other node would be a better leader by enough to justify a transfer."""
    if other.priority != own.priority:
        return other.priority > own.priority
    return own.majority_ms - other.majority_ms >= max(MARGIN_MS, MARGIN_SHARE * own.majority_ms)


class Placement:
    """Owned by the worker. priority: this node's, from its config.yaml."""

    def __init__(self, state: CoreState, pings: PingBoard, priority: int) -> None:
        self._state = state
        self._pings = pings
        self._priority = priority
        self._standings: dict[int, Standing | None] = {}
        self._better_since_ms: dict[int, float] = {}
        self._held_until_ms = -inf

    def standing(self) -> Standing | None:
        """Return this node's standing, or None if it does not reach a majority of the voters."""
        state = self._state
        voters = state.configuration.voters
        if state.node_id not in voters:
            return None
        # quorum_value finds the largest value that a majority reaches, so the distances are negated.
        nearness = [0.0 if voter == state.node_id else -self._pings.distance_ms(voter) for voter in voters]
        majority_ms = -state.configuration.quorum_value(nearness)
        return None if majority_ms == inf else Standing(self._priority, round(majority_ms))

    def hold(self, now: float) -> None:
        """Keep the leadership where it is for HOLD_MS."""
        self._held_until_ms = now + HOLD_MS

    def note(self, peer: int, standing: Standing | None) -> None:
        """Record the standing in a peer's pong. None: the peer is unfit to lead, or runs an older release."""
        self._standings[peer] = standing

    def check(self, now: float) -> int | None:
        """Return the voter to which this node should transfer the leadership now, if any."""
        better = self._better_voters()
        self._better_since_ms = {peer: self._better_since_ms.get(peer, now) for peer in better}
        if not better or now < self._held_until_ms or self._state.transfer_target is not None:
            return None
        ranked = sorted(better, key=lambda peer: (-better[peer].priority, better[peer].majority_ms, peer))
        best = next(filter(self._has_the_log, ranked), None)
        if best is None or now - self._better_since_ms[best] < SETTLE_MS:
            return None
        if better[best].priority > self._priority:
            log.info("node %d has a higher priority (%d)", best, better[best].priority)
        else:
            log.info("node %d is nearer to a majority (%d ms)", best, better[best].majority_ms)
        self.hold(now)
        return best

    def _better_voters(self) -> dict[int, Standing]:
        state = self._state
        own = self.standing() if state.role is Role.LEADER else None
        if own is None:
            return {}
        return {
            peer: standing
            for peer, standing in self._standings.items()
            if standing is not None
            and peer in state.configuration.voters
            and self._pings.responded(peer)
            and is_better(standing, own)
        }

    def _has_the_log(self, peer: int) -> bool:
        """Writes pause until the target of a transfer has the whole log."""
        state, progress = self._state, self._state.progress[peer]
        missing = state.log.last_index - progress.match_index
        return not progress.probing and missing <= entries_under_way(state.options.round_trip_ms)
