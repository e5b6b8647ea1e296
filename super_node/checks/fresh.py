"""The option FRESH: compares a service's number with the median of its peers.

A number such as a block height grows with time. So a probe is compared with the latest number of each peer
whose probe started no later, and was answered soon enough to stand for that moment. Peers on different hosts
are probed at the same moment (checks/moments.py), which keeps those numbers recent.
"""

from __future__ import annotations

import math
from bisect import bisect_left, insort
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from heapq import heappop, heappush
from itertools import count

from super_node.checks.jsonpath import compile_path
from super_node.checks.result import Number, Result
from super_node.ledger.measurement.check_types import TYPES, Endpoint
from super_node.ledger.measurement.findings import LARGEST_NUMBER, Saw

Peers = tuple[str, str, str]  # see Endpoint.peer_group


def peers_of(endpoint: Endpoint) -> Peers:
    """Return the group of a check that has FRESH."""
    method, request, path = endpoint.peer_group
    return method, request, path and _normalized(path)


@lru_cache(1024)
def _normalized(path: str) -> str:
    with suppress(ValueError):
        return str(compile_path(path))
    return path


@dataclass(slots=True)
class Comparison:
    """That of one probe. median: of the group, if the service is in its lower half."""

    peers: Peers
    name: str
    began: float
    median: Number | None = None

    def judge(self, result: Result, endpoint: Endpoint) -> None:
        """Change the result to a failure if its number is further behind than FRESH allows."""
        if self.median is None or result.value is None or endpoint.fresh is None:
            return
        if (lag := self.median - result.value) > endpoint.fresh[1]:
            is_http = TYPES[endpoint.target.scheme].module == "http"
            result.saw, largest = (Saw.STALE, 0xFFFF) if is_http else (Saw.BEHIND, LARGEST_NUMBER)
            result.number = min(math.ceil(lag), largest)


@dataclass(slots=True)
class _Group:
    latest: dict[str, tuple[int, Number]] = field(default_factory=dict)  # by service, with the interval
    ordered: list[Number] = field(default_factory=list)

    def set(self, name: str, interval: int, value: Number | None) -> None:
        if name in self.latest:
            del self.ordered[bisect_left(self.ordered, self.latest.pop(name)[1])]
        if value is not None:
            self.latest[name] = interval, value
            insort(self.ordered, value)

    def median_for(self, name: str) -> Number | None:
        """Return the low median, with this service's number as the lowest. So of two services, one that
        reports too much cannot fail the other."""
        own = self.latest.get(name)
        place = (len(self.ordered) - (own is not None)) // 2 - 1
        if place < 0:
            return None
        return self.ordered[place + (own is not None and own[1] <= self.ordered[place])]


class Freshness:
    """One number for each service in each group. Numbers and comparisons are applied in the order of time.

    prompt_s: a number that arrives within this time stands for the start of its probe."""

    def __init__(self) -> None:
        self.prompt_s = 0.0
        self._groups: dict[Peers, _Group] = {}
        self._numbers: list[tuple[float, int, Comparison, int, Number | None]] = []  # a heap
        self._comparisons: deque[Comparison] = deque()
        self._serial = count()

    def forget_before(self, interval: int) -> None:
        """Drop the numbers of services that have not been probed since, such as removed ones."""
        for group in self._groups.values():
            for name in [name for name, each in group.latest.items() if each[0] < interval]:
                group.set(name, interval, None)
        self._groups = {peers: group for peers, group in self._groups.items() if group.latest}

    def compare(self, name: str, endpoint: Endpoint, now: float) -> Comparison:
        """Return the comparison for a probe that starts now. Its median is final after prompt_s."""
        comparison = Comparison(peers_of(endpoint), name, now)
        self._fill(comparison)
        self._comparisons.append(comparison)
        return comparison

    def record(self, of: Comparison, interval: int, value: Number | None, now: float) -> None:
        """Record the number of a probe that ends now. None withdraws the service's earlier number."""
        heappush(self._numbers, (max(of.began, now - self.prompt_s), next(self._serial), of, interval, value))

    def advance(self, now: float) -> None:
        """Complete the comparisons that no further number can change."""
        while self._comparisons and self._comparisons[0].began <= now - self.prompt_s:
            self._apply_until(self._comparisons[0].began)
            self._fill(self._comparisons.popleft())
        self._apply_until(now - self.prompt_s)

    def _apply_until(self, moment: float) -> None:
        while self._numbers and self._numbers[0][0] <= moment:
            _, _, of, interval, value = heappop(self._numbers)
            self._groups.setdefault(of.peers, _Group()).set(of.name, interval, value)

    def _fill(self, comparison: Comparison) -> None:
        if group := self._groups.get(comparison.peers):
            comparison.median = group.median_for(comparison.name)
