"""Distinguishes a degraded link from a distant site, by comparing the current and the usual round trip."""

from __future__ import annotations

from math import inf
from statistics import median_high

from .pings import PingBoard

HOUR_MS = 3_600_000
REMEMBERED_HOURS = 24  # the usual round trip is the shortest one within this many hours
CURRENT_SAMPLES = 5  # the current round trip is the median of this many pings
# A link is degraded if its round trip exceeds the usual one times this factor, plus this margin. For a usual
# round trip of 40 ms, the limit is 160 ms.
DEGRADED_FACTOR = 1.5
DEGRADED_MARGIN_MS = 100


def is_degraded(current_ms: float, usual_ms: float) -> bool:
    """Return whether a round trip is much longer than usual."""
    return current_ms > DEGRADED_FACTOR * usual_ms + DEGRADED_MARGIN_MS


class LinkHistory:
    """The usual and the current round trip to each peer. Owned by the thread that runs the Raft loop.

    Both round trips are infinite for a peer that does not reply to pings."""

    def __init__(self, pings: PingBoard) -> None:
        self._pings = pings
        self._hosts: dict[int, str] = {}
        self._shortest_ms: dict[int, dict[int, float]] = {}  # by peer and hour

    def note(self, peer: int, host: str, now: float) -> None:
        """Record the peer's latest round trip. Reset the peer's history if its host has changed."""
        if self._hosts.get(peer) != host:
            self._hosts[peer] = host
            self._shortest_ms[peer] = {}

        by_hour = self._shortest_ms[peer]
        hour = int(now // HOUR_MS)
        by_hour[hour] = min(by_hour.get(hour, inf), self._pings.distance_ms(peer, 1))
        if len(by_hour) > REMEMBERED_HOURS:
            del by_hour[min(by_hour)]

    def usual_ms(self, peer: int) -> float:
        """Return the shortest round trip of the last REMEMBERED_HOURS hours that have a measurement."""
        if not self._pings.responded(peer):
            return inf
        return min(self._shortest_ms.get(peer, {}).values(), default=inf)

    def current_ms(self, peer: int) -> float:
        """Return the median of the latest round trips. Unlike the minimum, it reveals heavy packet loss."""
        return median_high(self._pings.latest_ms(peer, CURRENT_SAMPLES))
