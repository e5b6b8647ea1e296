"""The replies that `status` reads. It must start quickly, so this module imports nothing of the ledger."""

from __future__ import annotations

from msgspec import Struct


class DownService(Struct, frozen=True, array_like=True, gc=False):
    """A service that is down. until: up to when its downtime is counted."""

    id: str
    name: str
    owner: str
    group: str
    since: int
    until: int


class FleetHealth(Struct, kw_only=True):
    """The reply to NOTICE HEALTH. Retired services are left out."""

    cursor: int = 0
    at: int = 0
    turn_ms: int = 0
    many_fail: bool = False  # penalties have been waived for several intervals in a row
    services: int = 0
    up: int = 0
    groups: dict[str, int] = {}  # the number of services that are not in maintenance
    down: list[DownService] = []

    def add(self, page: FleetHealth) -> None:
        """Add the next page."""
        self.cursor = page.cursor
        self.services += page.services
        self.up += page.up
        self.down += page.down
        for group, size in page.groups.items():
            self.groups[group] = self.groups.get(group, 0) + size


class _Named(Struct, frozen=True):
    name: str


class _PendingSum(Struct, frozen=True):
    currency: str
    pending: str


class WaitingMoney(Struct, frozen=True):
    """Some fields of the reply to NOTICE WORK: see work_replies.py."""

    running: str
    unpaid: list[_Named]
    interrupted: list[_Named]
    totals: list[_PendingSum]
