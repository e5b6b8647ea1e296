"""The reply to NOTICE DOWNTIME, and the arguments of NOTICE WARN."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Plan


class ServiceDowntime(NamedTuple):
    """A service's figures so far, and what remains of the running period."""

    share: Share
    left_ms: int  # still to be measured
    planned_ms: int  # of maintenance


class DowntimePage(msgspec.Struct):
    """The reply to NOTICE DOWNTIME. cursor: 0 on the last page."""

    cursor: int = 0
    period: str = ""
    plan: Plan | None = None
    turn_ms: int = 0
    services: list[ServiceDowntime] = []


class PayWarning(NamedTuple):
    """After spare_ms more downtime, a service falls below the plan's step at uptime_percent."""

    follower: str
    spare_ms: int
    uptime_percent: str
