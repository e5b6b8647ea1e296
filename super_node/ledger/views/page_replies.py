"""The replies to ~FOLLOWERS and ~CLAIMS, which the HTTP API returns unchanged."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.ledger.enrollment.followers import FollowerState
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.runtime.rules import Rules


class FollowerSummary(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """A row of ~FOLLOWERS."""

    id: str
    state: FollowerState
    balance: int
    misses_in_row: int
    health: Annotated[ServiceHealth | None, Rules.UPTIME] = None
    health_since: Annotated[int, Rules.UPTIME] = 0
    retired: Annotated[bool, Rules.UPTIME] = False
    up_s: Annotated[float, Rules.UPTIME] = 0
    down_s: Annotated[float, Rules.UPTIME] = 0
    maintenance_s: Annotated[float, Rules.UPTIME] = 0
    unmeasured_s: Annotated[float, Rules.UPTIME] = 0
    uptime_percent: Annotated[float | None, Rules.UPTIME] = None
    unmeasured_percent: Annotated[float | None, Rules.UPTIME] = None


class FollowerSummaries(msgspec.Struct):
    """A page of ~FOLLOWERS. cursor: where the next page begins; None on the last page."""

    cursor: str | None
    followers: list[FollowerSummary]


class ClaimSummary(msgspec.Struct, gc=False, kw_only=True):
    """A row of ~CLAIMS. state: None if the ledger does not track the claim's payment."""

    id: str
    follower: str
    amount: int
    at: int
    balance: int
    state: Annotated[str | None, Rules.PERIODS] = None
    paid_at: Annotated[int | None, Rules.PERIODS] = None


class ClaimSummaries(msgspec.Struct):
    """A page of ~CLAIMS, newest first. before: selects the next page; None on the last page."""

    before: int | None
    claims: list[ClaimSummary]
