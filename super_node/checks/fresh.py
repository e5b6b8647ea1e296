"""The option FRESH: compares a service's number with the median of its peers.

A number such as a block height grows with time. So a probe is compared with the latest number of each peer
whose probe started no later, and was answered soon enough to stand for that moment. Peers on different hosts
are probed at the same moment (checks/moments.py), which keeps those numbers recent.

Peers on one host are probed one after another, so most of their numbers can be too old to show a lag. The
group's rate of growth therefore gives an estimate of each service's lag. A service that seems stale is a
*suspect*: it is probed after the rest of its batch, and is also compared with the peers that were probed just
before it, its *witnesses*. The estimate alone fails no service, because a number can stall or jump.
"""

from __future__ import annotations

import math
from bisect import bisect_left, insort
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from heapq import heappop, heappush
from itertools import count, islice
from statistics import median_low
from typing import NamedTuple

from super_node.checks.jsonpath import compile_path
from super_node.checks.result import Number, Result
from super_node.ledger.measurement.check_types import TYPES, Endpoint
from super_node.ledger.measurement.findings import LARGEST_NUMBER, FindingCode

Peers = tuple[str, str, str]  # see Endpoint.peer_group
WITNESSES = 3  # all of them must be ahead of a suspect
_CANDIDATES = 30  # the latest numbers, among which witnesses are sought
_LARGEST = 10**100  # in an estimate, so that no float overflows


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
    """That of one probe. allowed: the lag that FRESH allows.

    median: what the group has reached at least, if the service is in its lower half."""

    peers: Peers
    name: str
    began: float
    allowed: int
    median: Number | None = None

    def judge(self, result: Result, endpoint: Endpoint) -> None:
        """Change the result to a failure if its number is further behind than FRESH allows."""
        if self.median is None or result.value is None:
            return
        if (lag := self.median - result.value) > self.allowed:
            is_http = TYPES[endpoint.target.scheme].module == "http"
            result.saw = FindingCode.STALE if is_http else FindingCode.BEHIND
            largest = 0xFFFF if is_http else LARGEST_NUMBER
            result.number = min(math.ceil(lag), largest)


class _Reading(NamedTuple):
    """A service's number at a moment. rate: its growth per second since the service's previous number."""

    interval: int
    value: Number
    moment: float
    rate: float | None


def _rough(value: Number) -> float:
    return float(min(max(value, -_LARGEST), _LARGEST))


@dataclass(slots=True)
class _Group:
    latest: dict[str, _Reading] = field(default_factory=dict)  # by service, oldest first
    ordered: list[Number] = field(default_factory=list)
    lags: dict[str, int] = field(default_factory=dict)  # estimated; negative for a service that is ahead
    changes: int = 0  # since that estimate

    def drop(self, name: str) -> _Reading | None:
        if before := self.latest.pop(name, None):
            del self.ordered[bisect_left(self.ordered, before.value)]
        return before

    def set(self, name: str, interval: int, value: Number | None, moment: float) -> None:
        before, rate = self.drop(name), None
        self.changes += 1
        if value is not None:
            if before and moment > before.moment:
                rate = _rough(value - before.value) / (moment - before.moment)
            self.latest[name] = _Reading(interval, value, moment, rate)
            insort(self.ordered, value)

    def estimate_lags(self) -> None:
        """Compare the numbers as if they were from one moment, once half of them are new."""
        if not self.latest or 2 * self.changes < len(self.latest):
            return
        rate = median_low([each.rate for each in self.latest.values() if each.rate is not None] or [0.0])
        levels = {name: _rough(each.value) - rate * each.moment for name, each in self.latest.items()}
        median = median_low(levels.values())
        self.lags = {name: round(median - level) for name, level in levels.items()}
        self.changes = 0

    def suspects(self, name: str, allowed: int) -> bool:
        return self.lags.get(name, 0) > allowed

    def witnessed(self, allowed: int) -> Number | None:
        """Return the number that all witnesses have reached, less what each is ahead of the median."""
        numbers = (
            reading.value + min(self.lags[name], 0)
            for name, reading in islice(reversed(self.latest.items()), _CANDIDATES)
            if abs(self.lags.get(name, math.inf)) <= allowed
        )
        found = list(islice(numbers, WITNESSES))
        return min(found) if len(found) == WITNESSES else None

    def median_for(self, name: str) -> Number | None:
        """Return the low median, with this service's number as the lowest. So of two services, one that
        reports too much cannot fail the other."""
        own = self.latest.get(name)
        place = (len(self.ordered) - (own is not None)) // 2 - 1
        if place < 0:
            return None
        return self.ordered[place + (own is not None and own.value <= self.ordered[place])]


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
            for name in [name for name, each in group.latest.items() if each.interval < interval]:
                group.drop(name)
        self._groups = {peers: group for peers, group in self._groups.items() if group.latest}

    def is_suspect(self, name: str, endpoint: Endpoint) -> bool:
        """Whether the service's latest number seems to be further behind than FRESH allows."""
        if endpoint.fresh is None or (group := self._groups.get(peers_of(endpoint))) is None:
            return False
        group.estimate_lags()
        return group.suspects(name, endpoint.fresh[1])

    def compare(self, name: str, endpoint: Endpoint, now: float) -> Comparison:
        """Return the comparison for a probe that starts now. Its median is final after prompt_s."""
        assert endpoint.fresh is not None
        comparison = Comparison(peers_of(endpoint), name, now, endpoint.fresh[1])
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
            at, _, of, interval, value = heappop(self._numbers)
            self._groups.setdefault(of.peers, _Group()).set(of.name, interval, value, at)

    def _fill(self, comparison: Comparison) -> None:
        if group := self._groups.get(comparison.peers):
            comparison.median = group.median_for(comparison.name)
            if comparison.median is not None and group.suspects(comparison.name, comparison.allowed):
                witnessed = group.witnessed(comparison.allowed)
                if witnessed is not None:
                    comparison.median = max(comparison.median, witnessed)
