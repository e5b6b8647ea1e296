"""Transfers the leadership to the healthy node with the highest priority, then the shortest round trip.

The best node has the highest `priority`. Among equal priorities, the best node is the *nearest*: it has the
shortest round trip to a majority. A leader with a slow disk also yields to a node with a clearly faster disk.

Each node reports its own priority and round trip, which are its *standing*, in its replies to pings (pongs).
A leader never takes another node's priority from its own config.yaml. All leaders therefore rank the nodes
alike, even if their config.yaml files differ. These rules prevent the leadership from moving back and forth:

- A node of equal priority must be nearer than the leader by at least 20 ms and at least 20%.
- A link is *degraded* if its round trip is much longer than usual (raft/worker/link_history.py). A node with
  a degraded link does not take over from a leader with a normal link. A leader with a degraded link transfers
  leadership to a nearer node, regardless of priorities.
- A node must have been better, and healthy, for SETTLE_MS without interruption.
- After a transfer or an attempted transfer, the leadership stays for HOLD_MS. If all voters have the default
  priority 0, a leader that an operator has chosen by a transfer stays for its whole term.
- A node that has failed as the leader, or has failed to take over, is skipped for BACKOFF_MS. The backoff
  triples with each further failure, up to MAX_BACKOFF_MS. Every node counts the failures that it sees,
  because any node may be the next leader.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf

from ..application.meter import SLOW_S, RaftMeter
from ..core.state import CoreState, Role
from ..peers.messages import Standing
from ..status import normal_lag_entries
from .link_history import LinkHistory, is_degraded
from .pings import PingBoard

log = logging.getLogger(__name__)

SETTLE_MS = 20_000.0
HOLD_MS = 90_000.0
BACKOFF_MS = 60_000.0
MAX_BACKOFF_MS = 3_600_000.0
FORGET_MS = 86_400_000.0  # the backoff is reset after this long without a failure
# A nearer node must save both this many milliseconds and this fraction of the leader's round trip.
MARGIN_MS = 20
MARGIN_SHARE = 0.2


def is_better(other: Standing, own: Standing) -> bool:
    """Return whether the other node would be a better leader by enough to justify a transfer."""
    if other.degraded and not own.degraded:
        return False
    if other.priority != own.priority and not own.degraded:
        return other.priority > own.priority
    return own.majority_ms - other.majority_ms >= max(MARGIN_MS, MARGIN_SHARE * own.majority_ms)


def is_slower(fsync_ms: float, other_ms: float) -> bool:
    """Return whether an fsync time exceeds both SLOW_S (100 ms) and twice another disk's fsync time."""
    return fsync_ms > max(1000 * SLOW_S, 2 * other_ms)


class Placement:
    """Decides when the leader should transfer leadership to a better node.

    It is owned by the thread that runs the Raft loop. `priority` is this node's priority in config.yaml."""

    def __init__(self, state: CoreState, pings: PingBoard, meter: RaftMeter, priority: int) -> None:
        self._state = state
        self._pings = pings
        self._links = LinkHistory(pings)
        self._meter = meter
        self._priority = priority
        self._standings: dict[int, Standing | None] = {}  # from each peer's latest pong
        # The last known fsync time of each node, including this node. An idle node reports no fsync time.
        self._fsync_ms: dict[int, float] = {}
        self._better_since_ms: dict[int, float] = {}  # since when each peer has been a better leader
        self._held_until_ms = -inf  # check() starts no transfer before this time
        self._manual_term = 0  # the last term that a requested transfer gave to this node
        self._transferred_term = 0  # the last term that began with a transfer
        self._leader: int | None = None  # the last known leader
        self._target: int | None = None  # the target of this node's transfer, until the outcome is known
        self._failures: dict[int, tuple[float, float]] = {}  # by node: (time of last failure, backoff)

    def standing(self) -> Standing | None:
        """Return this node's standing, or None if it is no voter or does not reach a majority of voters."""
        if self._state.node_id not in self._state.configuration.voters:
            return None
        majority_ms = self._majority_round_trip_ms(self._pings.distance_ms)
        if majority_ms == inf:
            return None

        current_ms = self._majority_round_trip_ms(self._links.current_ms)
        usual_ms = self._majority_round_trip_ms(self._links.usual_ms)
        return Standing(self._priority, round(majority_ms), is_degraded(current_ms, usual_ms))

    def _majority_round_trip_ms(self, round_trip_ms: Callable[[int], float]) -> float:
        """Return the round trip within which this node reaches a majority of the voters."""
        configuration = self._state.configuration
        own_id = self._state.node_id
        # quorum_value finds the largest value that a majority reaches, so the round trips are negated.
        negated_ms = [0.0 if voter == own_id else -round_trip_ms(voter) for voter in configuration.voters]
        return -configuration.quorum_value(negated_ms)

    def hold(self, now: float) -> None:
        """Keep the leadership where it is for HOLD_MS."""
        self._held_until_ms = now + HOLD_MS

    def asked_to_lead(self, term: int, now: float, *, manual: bool) -> None:
        """Note that the leader is transferring the leadership to this node, which campaigns in `term`."""
        self.hold(now)
        self.note_transfer(term)
        if manual:
            self._manual_term = term

    def note_transfer(self, term: int) -> None:
        """Note that the election for `term` is a transfer, so the previous leader has not failed."""
        self._transferred_term = term

    def note_leader(self, now: float) -> None:
        """Note the current leader, and count the failures that the change of leader reveals.

        The target of this node's transfer has failed if a different node leads. The former leader has failed
        if it was replaced without a transfer, or if its disk is slow."""
        state = self._state
        former_leader = self._leader
        if state.leader_id is None:
            return

        if self._target is not None and self._target != state.leader_id:
            self._count_failure(self._target, now)
        self._leader = state.leader_id
        self._target = None

        if former_leader is None or former_leader in (state.leader_id, state.node_id):
            return
        if state.term != self._transferred_term or self._has_slow_disk(former_leader):
            self._count_failure(former_leader, now)

    def note(self, peer: int, standing: Standing | None, fsync_ms: float | None, now: float) -> None:
        """Record a peer's pong. `standing` is None if the peer is unfit to lead."""
        server = self._state.configuration.server(peer)
        if standing is not None and server is not None:
            self._links.note(peer, server.host, now)
            # Check the link from this side too. A peer that has restarted since its link degraded takes the
            # long round trip for its usual one, and so does not report the link as degraded.
            if is_degraded(self._links.current_ms(peer), self._links.usual_ms(peer)):
                standing = Standing(standing.priority, standing.majority_ms, degraded=True)
        self._standings[peer] = standing

        if fsync_ms is not None:
            self._fsync_ms[peer] = fsync_ms
        own_fsync_ms = self._meter.figures.fsync_p99_ms
        if own_fsync_ms is not None:
            self._fsync_ms[self._state.node_id] = own_fsync_ms

    def check(self, now: float) -> int | None:
        """Return the voter to which this node should transfer the leadership now, if any."""
        state = self._state
        if self._target is not None and state.role is Role.LEADER and state.transfer_target is None:
            self._count_failure(self._target, now)  # the transfer has timed out
            self._target = None

        better = self._better_voters()
        self._better_since_ms = {peer: self._better_since_ms.get(peer, now) for peer in better}
        if not better or now < self._held_until_ms or state.transfer_target is not None:
            return None

        ranked = sorted(better, key=lambda peer: (-better[peer].priority, better[peer].majority_ms, peer))
        best = None
        for peer in ranked:
            if self._is_caught_up(peer) and not self._is_in_backoff(peer, now):
                best = peer
                break
        if best is None or now - self._better_since_ms[best] < SETTLE_MS:
            return None

        if self._has_faster_disk(best):
            log.info("node %d has a faster disk", best)
        elif better[best].priority > self._priority:
            log.info("node %d has a higher priority (%d)", best, better[best].priority)
        else:
            log.info("node %d is nearer to a majority (%d ms)", best, better[best].majority_ms)
        self.hold(now)
        self._target = best
        return best

    def _better_voters(self) -> dict[int, Standing]:
        """Return the healthy voters that would be better leaders. The result is empty on a non-leader."""
        state = self._state
        own = self.standing() if state.role is Role.LEADER else None
        if own is None:
            return {}

        voters: dict[int, Standing] = {}
        for peer, standing in self._standings.items():
            if standing is None:
                continue
            if peer in state.configuration.voters:
                voters[peer] = standing

        has_priorities = any(voter.priority for voter in (own, *voters.values()))
        if state.term == self._manual_term and not has_priorities:
            return {}

        better: dict[int, Standing] = {}
        for peer, standing in voters.items():
            if not self._is_healthy(peer):
                continue
            if is_better(standing, own) or self._has_faster_disk(peer):
                better[peer] = standing
        return better

    def _is_healthy(self, peer: int) -> bool:
        """Return whether a peer syncs its log and replies to pings quickly enough to lead."""
        if not self._pings.responded(peer) or self._has_slow_disk(peer):
            return False

        _, round_trip_ms = self._pings.last_pong(peer)
        late_ms = round_trip_ms - self._pings.distance_ms(peer)  # the latest round trip minus the shortest
        # This node cannot read a pong during its own fsync, and that delay is not the peer's fault.
        own_delay_ms = 2 * self._fsync_ms.get(self._state.node_id, 0.0)
        return late_ms <= self._state.options.election_timeout_min_ms + own_delay_ms

    def _has_slow_disk(self, peer: int) -> bool:
        """Return whether the peer's disk is clearly slower than the fastest disk of a possible leader.

        Comparing the peer only with this node would not suffice. If a third node had a clearly faster disk,
        the peer would take the leadership only to pass it on to that node."""
        fastest_ms = self._fsync_ms.get(self._state.node_id, 0.0)
        for voter in self._state.configuration.voters:
            if self._standings.get(voter) is not None and self._pings.responded(voter):
                fastest_ms = min(fastest_ms, self._fsync_ms.get(voter, inf))
        return is_slower(self._fsync_ms.get(peer, 0.0), fastest_ms)

    def _has_faster_disk(self, peer: int) -> bool:
        """Return whether this node's disk is slow, and the peer's disk is clearly faster.

        For this node it uses the current metrics, not the remembered `_fsync_ms`. An idle leader has no
        current fsync time, so one slow fsync long ago causes no transfer."""
        return is_slower(self._meter.figures.fsync_p99_ms or 0.0, self._fsync_ms.get(peer, inf))

    def _is_caught_up(self, peer: int) -> bool:
        """Return whether the peer has nearly the whole log.

        A transfer pauses all writes until its target has the whole log."""
        state = self._state
        progress = state.progress[peer]
        missing = state.log.last_index - progress.match_index
        # While `probing`, the leader is still searching for the last entry that the peer's log shares.
        return not progress.probing and missing <= normal_lag_entries(state.options.round_trip_ms)

    def _count_failure(self, peer: int, now: float) -> None:
        failed_ms, backoff_ms = self._failures.get(peer, (-inf, 0.0))
        backoff_ms = BACKOFF_MS if now - failed_ms > FORGET_MS else min(3 * backoff_ms, MAX_BACKOFF_MS)
        self._failures[peer] = now, backoff_ms

    def _is_in_backoff(self, peer: int, now: float) -> bool:
        failed_ms, backoff_ms = self._failures.get(peer, (-inf, 0.0))
        return now < failed_ms + backoff_ms
