"""Warns an owner once in a period, before downtime takes a service below a step of the pay plan."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from super_node.ledger.notification.pay_warning_replies import DowntimePage, PayWarning
from super_node.notify.marks import Marks
from super_node.pay.allowance import allowance_of
from super_node.runtime.asking import NoPermissionError

EVERY_S = 60


class PayWarnings:
    """Turns each warning into a notice, which is then delivered like any other."""

    def __init__(self, marks: Marks) -> None:
        self._marks = marks
        self._due_at = -float("inf")

    def check(self, now: float) -> None:
        """Examine the services with recent downtime, if that is due. Raises ClusterError or LeaseLost."""
        if now < self._due_at:
            return
        self._due_at = now + EVERY_S

        with suppress(NoPermissionError):
            for page in self._marks.with_lease.downtime_pages():
                if warnings := list(_warnings(page)):
                    self._marks.with_lease.warn(page.period, warnings)


def _warnings(page: DowntimePage) -> Iterator[PayWarning]:
    """Yield a warning for each service that has used half of its allowance, or that could use all of it
    before the next check."""
    if page.plan is None:
        return
    unobserved_ms = page.turn_ms + 1000 * EVERY_S
    for service in page.services:
        share = service.share
        threshold = allowance_of(page.plan, share, service.left_ms, service.planned_ms).threshold
        if threshold and share.down_ms and threshold.spare_ms <= max(share.down_ms, unobserved_ms):
            yield PayWarning(share.follower, threshold.spare_ms, threshold.uptime_percent)
