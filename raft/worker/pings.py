"""Which members answer pings, and how far away they are."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from math import inf

from super_node.raft.meter import Histogram, RaftMeter
from super_node.raft.status import Heard
from super_node.runtime.figures import Figures

REMEMBERED_PINGS = 32  # per peer; an answer to an older ping comes too late to count
MISSED_PINGS = 2  # unanswered in a row before a member counts as silent
# The shortest of several round trips is the distance: the others include queues, pauses and retransmissions.
TIMEOUT_SAMPLES = 3  # timeouts must follow a longer route quickly
DISTANCE_SAMPLES = 30  # the leadership must not move because a node is busy
STEP_MS = 10  # timeouts follow round trips in such steps, so that a local network leaves them as configured
LONGEST_ROUND_TRIP_MS = 1000  # that timeouts follow
_UNKNOWN = Figures()


@dataclass(slots=True)
class PeerPings:
    """One peer's. Times are monotonic ms."""

    nonce: int = 0
    unanswered: int = 0
    sent_ms: dict[int, float] = field(default_factory=dict)  # by nonce, the latest few
    answered_ping_sent_ms: float = float("-inf")  # when the latest answered ping had been sent
    round_trip_ms: float | None = None
    clock_ms: float | None = None  # the peer's wall clock, less our monotonic one
    samples_ms: deque[float] = field(default_factory=deque)  # round trips that do not overlap, newest last
    sampled_ms: float = float("-inf")  # when the newest of them ended


class PingBoard:
    """Owned by the worker; silent() and responded() read single values and may be called by any thread.

    heard: what each peer's last answer has told."""

    def __init__(self, meter: RaftMeter | None = None) -> None:
        self._round_trips = (meter or RaftMeter()).round_trips
        self.heard: tuple[Heard, ...] = ()
        self._peers: dict[int, PeerPings] = {}

    def sent(self, peer: int, now: float) -> int:
        """A ping leaves now. Returns its nonce."""
        pings = self._peers.setdefault(peer, PeerPings())
        pings.nonce += 1
        pings.unanswered += 1
        pings.sent_ms[pings.nonce] = now
        pings.sent_ms.pop(pings.nonce - REMEMBERED_PINGS, None)
        return pings.nonce

    def answered(
        self,
        peer: int,
        nonce: int,
        now: float,
        figures: Figures = _UNKNOWN,
        wall_ms: int = 0,
    ) -> None:
        """A pong came. One that answers no remembered ping changes nothing. wall_ms: what the peer's wall
        clock said; 0: unknown."""
        pings = self._peers.get(peer)
        sent_ms = pings.sent_ms.pop(nonce, None) if pings is not None else None
        if pings is None or sent_ms is None:
            return
        pings.unanswered = min(pings.unanswered, pings.nonce - nonce)
        pings.answered_ping_sent_ms = max(pings.answered_ping_sent_ms, sent_ms)
        pings.round_trip_ms = now - sent_ms
        pings.clock_ms = wall_ms + pings.round_trip_ms / 2 - now if wall_ms else None
        if sent_ms >= pings.sampled_ms:  # one pause delays many pongs, but must count as one sample
            pings.sampled_ms = now
            pings.samples_ms.append(now - sent_ms)
            if len(pings.samples_ms) > DISTANCE_SAMPLES:
                pings.samples_ms.popleft()
        if peer not in self._round_trips:
            self._round_trips[peer] = Histogram(0.0001, 16)
        self._round_trips[peer].add(pings.round_trip_ms / 1000)
        others = [heard for heard in self.heard if heard.peer != peer]
        self.heard = (*others, Heard(peer, pings.round_trip_ms, time.monotonic(), figures))

    def refused(self, peer: int) -> None:
        """Nobody listens at the peer's address: it is dead, and silent without waiting for more pings."""
        pings = self._peers.get(peer)
        if pings is not None:
            pings.unanswered = max(pings.unanswered, MISSED_PINGS + 1)

    def forgive(self, peer: int) -> None:
        """The peer has just been heard of as the leader: what it missed before counts no longer."""
        pings = self._peers.get(peer)
        if pings is not None:
            pings.unanswered = 0

    def silent(self, peer: int) -> bool:
        """Whether the last pings to this peer stayed unanswered."""
        pings = self._peers.get(peer)
        return pings is not None and pings.unanswered > MISSED_PINGS

    def responded(self, peer: int) -> bool:
        """Whether this peer answered one of the latest pings."""
        pings = self._peers.get(peer)
        return pings is not None and pings.round_trip_ms is not None and pings.unanswered <= MISSED_PINGS

    def distance_ms(self, peer: int, samples: int = DISTANCE_SAMPLES) -> float:
        """Return the shortest of the latest round trips to a peer, or infinity if it does not answer."""
        return min(self.latest_ms(peer, samples))

    def latest_ms(self, peer: int, samples: int) -> list[float]:
        """Return the latest round trips to a peer, or only infinity if it does not answer."""
        return list(self._peers[peer].samples_ms)[-samples:] if self.responded(peer) else [inf]

    def farthest_ms(self, peers: Iterable[int]) -> float | None:
        """Return the round trip that the timeouts must allow for, or None if no peer answers."""
        distances = [self.distance_ms(peer, TIMEOUT_SAMPLES) for peer in peers if self.responded(peer)]
        return min(max(distances) // STEP_MS * STEP_MS, LONGEST_ROUND_TRIP_MS) if distances else None

    def answered_since(self, since_ms: float) -> set[int]:
        """Peers that answered a ping which was sent at or after since_ms."""
        return {peer for peer, pings in self._peers.items() if pings.answered_ping_sent_ms >= since_ms}

    def last_answered(self, peer: int) -> tuple[float, float]:
        """When the latest ping that this peer answered had been sent, and the latest round trip."""
        pings = self._peers.get(peer) or PeerPings()
        return pings.answered_ping_sent_ms, pings.round_trip_ms or 0.0

    @property
    def peers(self) -> list[int]:
        """All that were ever pinged."""
        return list(self._peers)

    def clocks(self, peers: Container[int]) -> dict[int, float]:
        """The wall clocks of those peers that answer, less this node's monotonic one."""
        return {
            peer: pings.clock_ms
            for peer, pings in self._peers.items()
            if pings.clock_ms is not None and peer in peers and self.responded(peer)
        }

    def all_answered(self, peers: Iterable[int]) -> bool:
        """Whether those peers that answer have answered the last ping, too."""
        return not any(self._peers[peer].unanswered for peer in peers if self.responded(peer))
