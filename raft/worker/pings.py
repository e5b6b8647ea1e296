"""Tracks which members reply to pings, their round-trip times and their wall clocks. A reply is a *pong*."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from math import inf

from ..application.meter import Histogram, RaftMeter
from ..status import Figures, Heard

REMEMBERED_PINGS = 32  # per peer; a pong for an older ping is ignored
MISSED_PINGS = 2  # a peer is *silent* after more than this many consecutive pings without a pong

# A peer's *distance* is the shortest of its latest round trips, because the longer round trips include
# queueing, pauses and retransmissions. The election and request timeouts use the last TIMEOUT_SAMPLES round
# trips. The choice of the best leader (raft/worker/placement.py) uses the last DISTANCE_SAMPLES.
TIMEOUT_SAMPLES = 3  # few, because the timeouts must adapt quickly to a longer route
DISTANCE_SAMPLES = 30  # many, because the leadership must not move only because a node is busy

# The timeouts grow with the round trip, rounded down to a multiple of STEP_MS. A local network's round trip
# becomes 0, which leaves the timeouts as configured.
STEP_MS = 10
MAX_ROUND_TRIP_MS = 1000  # the longest round trip that the timeouts adapt to
_NO_METRICS = Figures()


@dataclass(slots=True)
class PeerPings:
    """The pings sent to one peer. Times are monotonic ms."""

    nonce: int = 0  # the number of the latest ping
    missed: int = 0  # consecutive pings without a pong
    sent_ms: dict[int, float] = field(default_factory=dict)  # the send times of recent pings, by nonce
    replied_ping_sent_ms: float = float("-inf")  # the send time of the latest ping that got a pong
    round_trip_ms: float | None = None  # the latest round trip
    clock_ms: float | None = None  # the peer's wall clock minus this node's monotonic clock
    samples_ms: deque[float] = field(default_factory=deque)  # round trips that do not overlap, newest last
    sampled_ms: float = float("-inf")  # the time at which the newest sample ended


class PingBoard:
    """The pings and pongs of all peers.

    Owned by the thread that runs the Raft loop. Any thread may call silent() and responded(), which only read
    single values."""

    def __init__(self, meter: RaftMeter | None = None) -> None:
        self._round_trips = (meter or RaftMeter()).round_trips
        self.heard: tuple[Heard, ...] = ()  # the metrics from each peer's latest pong
        self._peers: dict[int, PeerPings] = {}

    def record_ping(self, peer: int, now: float) -> int:
        """Record that a ping is sent now, and return its nonce."""
        pings = self._peers.setdefault(peer, PeerPings())
        pings.nonce += 1
        pings.missed += 1  # a ping counts as missed until its pong arrives
        pings.sent_ms[pings.nonce] = now
        pings.sent_ms.pop(pings.nonce - REMEMBERED_PINGS, None)
        return pings.nonce

    def record_pong(
        self,
        peer: int,
        nonce: int,
        now: float,
        figures: Figures = _NO_METRICS,
        wall_ms: int = 0,
    ) -> None:
        """Record a pong. `wall_ms` is the peer's wall clock, or 0 if unknown.

        A pong whose nonce matches no remembered ping is ignored."""
        pings = self._peers.get(peer)
        sent_ms = pings.sent_ms.pop(nonce, None) if pings is not None else None
        if pings is None or sent_ms is None:
            return

        pings.missed = min(pings.missed, pings.nonce - nonce)  # only the pings after this one are missing
        pings.replied_ping_sent_ms = max(pings.replied_ping_sent_ms, sent_ms)
        pings.round_trip_ms = now - sent_ms
        # The peer is assumed to have read its clock half a round trip ago.
        pings.clock_ms = wall_ms + pings.round_trip_ms / 2 - now if wall_ms else None

        # One stall of either process delays many pongs, but must count as one sample. So a ping counts only
        # if it was sent after the previous sample ended.
        if sent_ms >= pings.sampled_ms:
            pings.sampled_ms = now
            pings.samples_ms.append(now - sent_ms)
            if len(pings.samples_ms) > DISTANCE_SAMPLES:
                pings.samples_ms.popleft()

        if peer not in self._round_trips:
            self._round_trips[peer] = Histogram(0.0001, 16)  # buckets from 0.1 ms to 3.3 s
        self._round_trips[peer].add(pings.round_trip_ms / 1000)

        others = [heard for heard in self.heard if heard.peer != peer]
        self.heard = (*others, Heard(peer, pings.round_trip_ms, time.monotonic(), figures))

    def record_refusal(self, peer: int) -> None:
        """Mark the peer as silent at once, because nothing listens at its address."""
        pings = self._peers.get(peer)
        if pings is not None:
            pings.missed = max(pings.missed, MISSED_PINGS + 1)

    def reset_missed(self, peer: int) -> None:
        """Forget the pings that the peer has missed, because it has just been active as the leader."""
        pings = self._peers.get(peer)
        if pings is not None:
            pings.missed = 0

    def silent(self, peer: int) -> bool:
        """Return whether the peer has missed more than MISSED_PINGS consecutive pings."""
        pings = self._peers.get(peer)
        return pings is not None and pings.missed > MISSED_PINGS

    def responded(self, peer: int) -> bool:
        """Return whether the peer has replied to one of the latest pings."""
        pings = self._peers.get(peer)
        return pings is not None and pings.round_trip_ms is not None and pings.missed <= MISSED_PINGS

    def distance_ms(self, peer: int, samples: int = DISTANCE_SAMPLES) -> float:
        """Return the shortest of the latest round trips to a peer, or infinity if it does not reply."""
        return min(self.latest_ms(peer, samples))

    def latest_ms(self, peer: int, samples: int) -> list[float]:
        """Return the latest round trips to a peer, or `[inf]` if it does not reply."""
        return list(self._peers[peer].samples_ms)[-samples:] if self.responded(peer) else [inf]

    def farthest_ms(self, peers: Iterable[int]) -> float | None:
        """Return the round trip that the timeouts must allow for, or None if no peer replies."""
        distances = [self.distance_ms(peer, TIMEOUT_SAMPLES) for peer in peers if self.responded(peer)]
        if not distances:
            return None
        return min(max(distances) // STEP_MS * STEP_MS, MAX_ROUND_TRIP_MS)

    def last_pong(self, peer: int) -> tuple[float, float]:
        """Return the send time of the latest ping that got a pong, and the latest round trip."""
        pings = self._peers.get(peer) or PeerPings()
        return pings.replied_ping_sent_ms, pings.round_trip_ms or 0.0

    @property
    def peers(self) -> list[int]:
        """All peers that this node has ever pinged."""
        return list(self._peers)

    def clocks(self, peers: Container[int]) -> dict[int, float]:
        """Return the clock offset of each of `peers` that replies to pings.

        An offset is the peer's wall clock minus this node's monotonic clock."""
        offsets: dict[int, float] = {}
        for peer, pings in self._peers.items():
            if pings.clock_ms is not None and peer in peers and self.responded(peer):
                offsets[peer] = pings.clock_ms
        return offsets

    def all_replied(self, peers: Iterable[int]) -> bool:
        """Return whether every responsive peer has replied to the most recent ping."""
        return not any(self._peers[peer].missed for peer in peers if self.responded(peer))
