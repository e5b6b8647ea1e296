"""Keeps the probes of one host apart, so that they do not exceed its rate limit.

A host is an address, whatever the name and the port. The gap between its probes follows from the number of
its checks alone. No response changes the gap, so an owner gains nothing by answering 429.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from functools import lru_cache

from super_node.checks.rounds import Round
from super_node.ledger.enrollment.terms import MAX_CHECKS
from super_node.ledger.measurement.check_parser import MAX_ENDPOINTS
from super_node.ledger.measurement.check_types import Check, Endpoint, Target

PEAK = 2  # a crowded host gets at most this multiple of its average rate
GAP_S = 1.0  # between two services, if the host has few checks
STEP_S = 0.25  # between two checks of one service, at most
TRIAL_STEP_S = 0.125  # with more, the most trials of one host would not start within their limit
BUNCH_S = 0.1  # ticks cannot keep a shorter gap exactly, so the probes of this span may start together


def longest_gap_s(length_s: float) -> float:
    """Return the gap of a host with few checks."""
    return min(GAP_S, length_s / 60)


def name_of(endpoint: Endpoint) -> str:
    """Return the name or address that is dialed."""
    return dialed_target(endpoint.probed_url, endpoint.connect).host


@lru_cache(MAX_CHECKS * MAX_ENDPOINTS)
def dialed_target(url: str, connect: str | None) -> Target:
    """Return Endpoint.dialed, which every turn needs several times."""
    return Endpoint(url, connect=connect).dialed


def _count_names(checks: Mapping[str, Check]) -> Counter[str]:
    return Counter(name_of(each) for check in checks.values() for each in check.endpoints)


class Hosts:
    """Which host each check dials, and when each host was last probed."""

    def __init__(self) -> None:
        self._addresses: dict[str, tuple[int, str]] = {}  # by name: the interval of its last use, its address
        self._hosts: dict[str, str] = {}  # by name; fixed for a round, because the gaps depend on it
        self._gaps_s: dict[str, float] = {}
        self._probed: dict[str, float] = {}
        self._tried_until: dict[str, float] = {}
        self._interval = 0

    def begin(self, tests: Round) -> None:
        """Compute the gaps for a round."""
        self._interval, length_s = tests.interval, tests.length_ms / 1000
        oldest = tests.interval - 2 * tests.turn_every
        self._addresses = {name: each for name, each in self._addresses.items() if each[0] >= oldest}
        own, upcoming = _count_names(tests.checks), _count_names(tests.upcoming)
        before, self._hosts = self._hosts, {name: self._host(name) for name in own.keys() | upcoming.keys()}
        for name, host in self._hosts.items():
            if (probed := self._probed.get(before.get(name, host))) is not None:
                self._probed[host] = max(probed, self._probed.get(host, probed))
        counts = Counter(map(self._hosts.__getitem__, own.elements()))
        counts |= Counter(map(self._hosts.__getitem__, upcoming.elements()))
        longest_s = longest_gap_s(length_s)
        self._gaps_s = {host: min(longest_s, length_s / PEAK / count) for host, count in counts.items()}

    def _host(self, name: str) -> str:
        """Until a probe has resolved them, the names of one domain are assumed to share a host."""
        if name in self._addresses:
            return self._addresses[name][1]
        return name if name[-1].isdigit() else ".".join(name.rstrip(".").split(".")[-2:])

    def of(self, endpoint: Endpoint) -> str:
        """Return the host of a check."""
        name = name_of(endpoint)
        return self._hosts.get(name) or self._host(name)

    def learn(self, endpoint: Endpoint, address: str) -> None:
        """Record the address of a check's name, for the next rounds."""
        self._addresses[name_of(endpoint)] = self._interval, address

    def gap_s(self, host: str) -> float:
        """Return the time between the probes of two services."""
        return self._gaps_s.get(host, GAP_S)

    def free_at(self, host: str) -> float:
        """Return the time before which admit() refuses another service."""
        return self._probed.get(host, -math.inf) + self.gap_s(host)

    def admit(self, host: str, now: float, most_s: float = GAP_S) -> bool:
        """Return whether a probe may start now, and if so record it. most_s: limits the gap."""
        gap_s = min(self.gap_s(host), most_s)
        free = self._probed.get(host, -math.inf) + gap_s
        if now < free or now < self._tried_until.get(host, now):
            return False
        self._probed[host] = max(free, now - max(BUNCH_S - gap_s, 0))
        return True

    def admit_trial(self, host: str, now: float, length_s: float) -> bool:
        """Like admit(), which must be asked first. A trial delays a scheduled probe only briefly, so that no
        number of trials leaves a turn unmeasured."""
        gap_s = min(self.gap_s(host), longest_gap_s(length_s), TRIAL_STEP_S)
        if now < self._tried_until.get(host, now):
            return False
        # A crowded host may have no pause between its scheduled probes.
        if self.gap_s(host) >= STEP_S and now < self._probed.get(host, -math.inf) + gap_s:
            return False
        self._tried_until[host] = now + gap_s
        return True

    def forget_idle(self, now: float) -> None:
        """Drop the times that no longer delay a probe."""
        self._probed = {host: at for host, at in self._probed.items() if at > now - GAP_S}
        self._tried_until = {host: at for host, at in self._tried_until.items() if at > now}
