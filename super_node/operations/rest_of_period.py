"""The shares of the running period or of a coming one at its end, if no service has further downtime.

forecast.py prices them.
"""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.terms import Away, Terms
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.money.corrections import PayTerms
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.policy import Policy
from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import NoPermissionError

Fleet = Mapping[str, PayTerms]

# A user may lack the permission to read the policy. The forecast then adds time, but no points.
_UNKNOWN_POLICY = Policy(
    interval_ms=60_000,
    reward=0,
    penalty=0,
    ban_threshold=1,
    ban_cooldown_s=0,
    max_spam=1,
    follower_version="1",
)


class FurtherTime(NamedTuple):
    """A service's time that is not counted yet. It is up in the part that is not maintenance."""

    length_ms: int
    maintenance_ms: int = 0


class RestOfPeriod(NamedTuple):
    """What lies ahead of a period at the moment `at`. windows: the operator's maintenance."""

    period: ListedPeriod
    at: int
    policy: Policy
    fleet: Fleet
    windows: Sequence[ListedWindow] = ()

    def completed(self, so_far: Sequence[Share]) -> list[Share]:
        """Return the shares at the period's end, without further downtime."""
        shares = _continued(so_far, self.fleet, self.times_left(so_far), self.policy)
        return [_after_penalties(share) for share in shares]

    def times_left(self, so_far: Iterable[Share]) -> dict[str, FurtherTime]:
        """Return the time that each service has left.

        The ledger counts a service's time at its turns, so the shares lag behind the clock. Without that lag,
        equal services would get different amounts, and a rate would never be expected in full."""
        counted_ms = Counter[str]()
        for share in so_far:
            counted_ms[share.follower] += share.enrolled_ms
        longest_ms = max(counted_ms.values(), default=0)

        turn_ms = self.policy.interval_ms * self.policy.turn_every
        counted_until = self.period.begins_at + longest_ms
        if self.at - counted_until >= 2 * turn_ms:  # no service has been enrolled since the period began
            counted_until = self.at
        left_ms = max(0, self.period.until - counted_until)

        maintenance_ms = self._maintenance_ms()
        times = {}
        for service in self.fleet:
            lag_ms = longest_ms - counted_ms[service]
            length_ms = left_ms + lag_ms if lag_ms < turn_ms else left_ms
            times[service] = FurtherTime(length_ms, min(length_ms, maintenance_ms.get(service, 0)))
        return times

    def _maintenance_ms(self) -> dict[str, int]:
        """Return how much of the remaining time each service spends in the windows, which may overlap."""
        if not self.windows:
            return {}

        until = self.period.until
        by_scope: dict[tuple[str, str], list[Away]] = defaultdict(list)
        for window in self.windows:
            by_scope[window.follower or "", window.group or ""] += _occurrences(window, until)

        @cache
        def planned_ms(service: str, group: str) -> int:
            scopes = {("", ""), ("", group), (service, "")}
            away = [occurrence for scope in scopes for occurrence in by_scope.get(scope, ())]
            return max(0, until - self.at) - outside_maintenance_ms(self.at, until, away)

        return {
            service: planned_ms(service if (service, "") in by_scope else "", terms.group)
            for service, terms in self.fleet.items()
        }


def read_rest(
    client: LedgerClient, period: ListedPeriod, so_far: Sequence[Share], fleet: Fleet | None = None
) -> RestOfPeriod:
    """Read what the forecast needs besides the shares. Raises ClusterError."""
    at_ms = round(1000 * time.time())
    policy = _UNKNOWN_POLICY
    windows: Sequence[ListedWindow] = ()
    with suppress(NoPermissionError):
        now = client.period.preview([], [], [])
        at_ms = now.at
        policy = now.policy
        windows = now.windows

    if fleet is None:
        try:
            fleet = fleet_of(service for page in client.fleet.list_pages() for service in page.followers)
        except NoPermissionError:
            fleet = _fleet_in(so_far)
    return RestOfPeriod(period, at_ms, policy, fleet, windows)


def fleet_of(services: Iterable[ListedFollower]) -> dict[str, PayTerms]:
    """Return what each service is paid by from now on."""
    return {
        service.id: PayTerms(service.weight, service.group, service.owner, not service.retired)
        for service in services
    }


def _fleet_in(shares: Sequence[Share]) -> dict[str, PayTerms]:
    """Estimate the terms for a user who may only read shares. A service's latest owner comes first."""
    fleet: dict[str, PayTerms] = {}
    for share in shares:
        if share.enrolled_ms and share.follower not in fleet:
            mean_weight = round(share.weight_ms / share.enrolled_ms)
            fleet[share.follower] = PayTerms(mean_weight, share.group, share.owner, True)
    return fleet


def _occurrences(window: ListedWindow, until: int) -> Iterator[Away]:
    begins_at = window.next or window.begins_at
    for start in range(begins_at, until, 7 * DAY_MS) if window.weekly else [begins_at]:
        yield Away(start, start + 1000 * window.seconds, window.reason)


def _after_penalties(share: Share) -> Share:
    """Further rewards first make up for points that are below zero."""
    if share.payable_points <= max(0, share.points):
        return share
    return replace(share, payable_points=max(0, share.points))


def _continued(
    so_far: Iterable[Share], fleet: Fleet, times: Mapping[str, FurtherTime], policy: Policy
) -> list[Share]:
    """Return the shares after each enrolled service has had its further time."""
    shares = {(share.follower, share.owner): share for share in so_far}
    for service, terms in fleet.items():
        if terms.enrolled:
            past = shares.get((service, terms.owner))
            future = _future_share(service, terms, times[service], policy)
            shares[service, terms.owner] = _extended(past, future) if past else future
    return list(shares.values())


def _future_share(service: str, terms: PayTerms, further: FurtherTime, policy: Policy) -> Share:
    up_ms = further.length_ms - further.maintenance_ms
    turn_ms = policy.interval_ms * policy.turn_every
    points = _weighted(terms.weight, policy.reward) * up_ms // turn_ms
    return Share(
        follower=service,
        owner=terms.owner,
        group=terms.group,
        weight_ms=terms.weight * further.length_ms,
        up_ms=up_ms,
        down_ms=0,
        maintenance_ms=further.maintenance_ms,
        unmeasured_ms=0,
        points=points,
        payable_points=max(0, points),
    )


@lru_cache(maxsize=256)  # a large fleet has few different weights
def _weighted(weight: int, reward: int) -> int:
    return Terms("", weight=weight).points(reward)


def _extended(past: Share, future: Share) -> Share:
    """Return a share with the figures of further time added. Its last group counts for all of its time."""
    return replace(
        past,
        group=future.group,
        weight_ms=past.weight_ms + future.weight_ms,
        up_ms=past.up_ms + future.up_ms,
        maintenance_ms=past.maintenance_ms + future.maintenance_ms,
        points=past.points + future.points,
        payable_points=past.payable_points + future.payable_points,
    )
