"""Nodes at distant sites: the delay of each link, and which leader the nodes must choose."""

from __future__ import annotations

import math
import random
from collections.abc import Collection
from dataclasses import dataclass

Link = tuple[int, int]  # (from, to)
FARTHEST_MS = 400.0  # a round trip
RETRANSMIT_MS = 200.0  # Linux's shortest retransmission timeout, which it adds to the round trip
PING_MS = 300.0
# The product waits for 20 s and 90 s, and keeps 30 samples. A schedule would take ten times as long.
SETTLE_MS, HOLD_MS, DISTANCE_SAMPLES = 1500.0, 3000.0, 4
# The product treats a longer route as degraded for a day. The simulation shortens that day to 6 s.
HOUR_MS, REMEMBERED_HOURS = 1000, 6
MARGIN_MS, MARGIN_SHARE = 20, 0.2  # by which a node must be nearer to a majority to take the lead
NOISE_MS, NOISE_SHARE = 10, 0.2  # of a measured round trip: fsyncs, jitter and clock rates


@dataclass(frozen=True, slots=True)
class Sites:
    """delays_ms: one way, at the start. jitter: the most that a message takes longer, as a share of its
    delay. loss: the share of messages that TCP sends again."""

    delays_ms: dict[Link, float]
    jitter: float
    loss: float
    priorities: dict[int, int]


def draw_delays(rng: random.Random, nodes: Collection[int]) -> dict[Link, float]:
    """Place the nodes on a map. The two directions of a link take different routes."""
    widest_ms = rng.choice((100.0, 250.0, FARTHEST_MS, FARTHEST_MS))
    places = {node: (rng.random(), rng.random()) for node in nodes}
    delays = {}
    for a, b in ((a, b) for a in nodes for b in nodes if a < b):
        round_trip_ms, share = (
            1 + (widest_ms - 1) * min(1, math.dist(places[a], places[b])),
            rng.uniform(0.3, 0.7),
        )
        delays[a, b], delays[b, a] = round_trip_ms * share, round_trip_ms * (1 - share)
    return delays


def draw_sites(rng: random.Random, nodes: Collection[int]) -> Sites:
    """Return sites, of which every second set has priorities."""
    choices = rng.choice(((0,), (-1, 0, 0, 5)))
    return Sites(
        draw_delays(rng, nodes),
        jitter=rng.choice((0.0, 0.1)),
        loss=rng.choice((0.0, 0.015, 0.05)),
        priorities={node: rng.choice(choices) for node in nodes},
    )


def majority_ms(delays_ms: dict[Link, float], node: int, reachable: Collection[int], voters: int) -> float:
    """Return the round trip in which a node reaches a majority of so many voters, itself included."""
    trips = sorted(delays_ms[node, n] + delays_ms[n, node] if n != node else 0.0 for n in reachable)
    return trips[voters // 2]


def must_lead(other: tuple[int, float], leader: tuple[int, float]) -> bool:
    """Whether a node is better than the leader whatever they measure. Each has a priority and majority_ms."""
    if other[0] != leader[0]:
        return other[0] > leader[0]
    return leader[1] - (other[1] * (1 + NOISE_SHARE) + NOISE_MS) >= max(MARGIN_MS, MARGIN_SHARE * leader[1])


def may_lead(other: tuple[int, float], leader: tuple[int, float]) -> bool:
    """Whether a node is better than the leader at all."""
    return (other[0], -other[1]) > (leader[0], -leader[1])
