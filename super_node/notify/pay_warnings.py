"""Warns an owner once in a period, before downtime takes a service below a step of the pay plan."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import msgspec

from super_node.ledger.notification.pay_warning_replies import DowntimePage
from super_node.notify.marks import Marks
from super_node.pay.allowance import allowance_of
from super_node.runtime.asking import NoPermissionError, OldRulesError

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
        cursor = 0
        with suppress(OldRulesError, NoPermissionError):
            while True:
                reply: Any = self._marks.read(object, "DOWNTIME", str(cursor))
                page = msgspec.json.decode(reply, type=DowntimePage)
                if arguments := [*_warnings(page)]:
                    self._marks.read(int, "WARN", page.period, *arguments)
                if not (cursor := page.cursor):
                    return


def _warnings(page: DowntimePage) -> Iterator[str]:
    """Yield the arguments of NOTICE WARN for the services that have used half of their allowance, or that
    could use all of it before the next check."""
    unobserved_ms = page.turn_ms + 1000 * EVERY_S
    for share, left_ms, planned_ms in page.services:
        threshold = allowance_of(page.plan, share, left_ms, planned_ms).threshold if page.plan else None
        if threshold and share.down_ms and threshold.spare_ms <= max(share.down_ms, unobserved_ms):
            yield from (share.follower, str(threshold.spare_ms), threshold.uptime_percent)
