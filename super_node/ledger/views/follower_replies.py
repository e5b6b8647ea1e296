"""The replies to FOLLOWER INFO, FOLLOWER LIST and ~FOLLOWER. Times are in ms since the epoch."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from msgspec import UNSET, UnsetType

from super_node.ledger.enrollment.followers import FollowerKind, FollowerState, PastOutcome
from super_node.ledger.enrollment.terms import AwayRules
from super_node.ledger.measurement.check_replies import CheckReply
from super_node.ledger.measurement.evidence_replies import NodeFinding
from super_node.ledger.measurement.uptime_replies import (
    MaintenanceSpan,
    OutageSpan,
    PushStatus,
    ServiceHealth,
)
from super_node.ledger.points.policy import Policy
from super_node.runtime.rules import Rules


class FollowerNames(msgspec.Struct, frozen=True, array_like=True):
    """A page of FOLLOWER LIST. As with SCAN, the cursor is a bulk string, and is 0 on the last page."""

    raw_cursor: Any  # bytes; str once a client has decoded it
    names: list[str]

    @property
    def cursor(self) -> int | None:
        """Where the next page begins; None on the last page."""
        return int(self.raw_cursor) or None


class LastMiss(msgspec.Struct, frozen=True, gc=False):
    """A follower's latest missed turn."""

    interval: int
    at: int
    why: str


class FormerOwnerTotals(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """What a former owner's time has added to a follower's totals."""

    owner: str
    until: int
    up_s: int
    down_s: int
    maintenance_s: int
    unmeasured_s: int
    points: int


class FollowerStatus(msgspec.Struct, kw_only=True):
    """What FOLLOWER INFO and ~FOLLOWER share. A field keeps its position when a subclass narrows its type."""

    # The fields of FollowerRow
    id: str
    kind: FollowerKind
    address: str = ""  # the pages hide it from anonymous visitors
    state: FollowerState
    balance: int
    earned: int
    penalties: int
    claimed: int
    adjusted: int
    misses_in_row: int
    spam: int
    banned_until: int | None
    ban_reason: str | None
    pardon_reason: str | None
    joined_at: int
    updated_at: int
    applied_index: int

    misses_to_ban: int  # how many further misses in a row cause a ban
    turn: int | None  # the open interval, if it waits for the follower's report
    next_turn: int | None
    outcomes: list[PastOutcome] | UnsetType = UNSET
    policy: Policy

    check: Annotated[CheckReply | None, Rules.HEALTH_CHECKS] = None
    weight: Annotated[int | None, Rules.HEALTH_CHECKS] = None
    away: Annotated[list[MaintenanceSpan], Rules.HEALTH_CHECKS] = []
    away_left_s: Annotated[int | None, Rules.HEALTH_CHECKS] = None
    why: Annotated[str | None, Rules.HEALTH_CHECKS] = None  # explains the latest turn
    seen: Annotated[list[NodeFinding], Rules.HEALTH_CHECKS] = []
    last_miss: Annotated[LastMiss | None, Rules.HEALTH_CHECKS] = None

    health: Annotated[ServiceHealth | None, Rules.UPTIME] = None
    health_since: Annotated[int, Rules.UPTIME] = 0
    retired: Annotated[bool, Rules.UPTIME] = False
    up_s: Annotated[float, Rules.UPTIME] = 0
    down_s: Annotated[float, Rules.UPTIME] = 0
    maintenance_s: Annotated[float, Rules.UPTIME] = 0
    unmeasured_s: Annotated[float, Rules.UPTIME] = 0
    uptime_percent: Annotated[float | str | None, Rules.UPTIME] = None
    unmeasured_percent: Annotated[float | str | None, Rules.UPTIME] = None
    counted_until: Annotated[int, Rules.UPTIME] = 0
    outages: Annotated[list[OutageSpan], Rules.UPTIME] = []  # newest first

    name: Annotated[str, Rules.OWNERS] = ""
    group: Annotated[str, Rules.OWNERS] = ""
    owner: Annotated[str | None, Rules.OWNERS] = None
    removed: Annotated[bool, Rules.OWNERS] = False
    windows: Annotated[list[MaintenanceSpan], Rules.OWNERS] = []  # that admins have announced
    former_owners: Annotated[list[FormerOwnerTotals], Rules.OWNERS] = []

    push: Annotated[PushStatus | None, Rules.PUSHES] = None


class FollowerInfo(FollowerStatus, kw_only=True):
    """The reply to FOLLOWER INFO. RESP2 has no floats, so seconds are whole and percentages are text."""

    id: str = msgspec.field(name="node")
    outcomes: list[PastOutcome] = []
    up_s: Annotated[int, Rules.UPTIME] = 0
    down_s: Annotated[int, Rules.UPTIME] = 0
    maintenance_s: Annotated[int, Rules.UPTIME] = 0
    unmeasured_s: Annotated[int, Rules.UPTIME] = 0
    uptime_percent: Annotated[str | None, Rules.UPTIME] = None
    unmeasured_percent: Annotated[str | None, Rules.UPTIME] = None


class ExplainedTurn(msgspec.Struct, kw_only=True):
    """A turn with each node's finding. balance: after the turn."""

    interval: int
    outcome: str
    delta: int
    balance: int = 0
    closed_at: int
    excuse: str | None = None
    why: str | None = None
    seen: list[NodeFinding] = []
    opened_at: int | None = None

    @property
    def at(self) -> int:
        """When the turn opened, if that is known; otherwise when it closed."""
        return self.opened_at or self.closed_at


class PeriodUptime(msgspec.Struct, frozen=True, gc=False):
    """A service's uptime in the running pay period."""

    name: str
    uptime_percent: float | None
    unmeasured_percent: float | None


class RecentUptime(msgspec.Struct, frozen=True, gc=False):
    """A service's uptime in the last few days."""

    days: int
    uptime_percent: float | None
    unmeasured_percent: float | None


class DayUptime(msgspec.Struct, frozen=True, gc=False):
    """A service's uptime and response time on one day (UTC)."""

    day: int
    uptime_percent: float | None = None
    mean_ms: int | None = None


class ResponseTiming(msgspec.Struct, frozen=True, gc=False):
    """The response times of some consecutive turns."""

    at: int
    turns: int
    missed: int
    mean_ms: int | None
    longest_ms: int | None


class FollowerDetails(FollowerStatus, kw_only=True):
    """The reply to ~FOLLOWER, which is /api/v1/followers/NAME. It has `history` instead of `outcomes`."""

    uptime_percent: Annotated[float | None, Rules.UPTIME] = None
    unmeasured_percent: Annotated[float | None, Rules.UPTIME] = None
    next_turn_at: int | None = None
    departed: Annotated[bool, Rules.HEALTH_CHECKS] = False
    away_rules: Annotated[AwayRules | None, Rules.HEALTH_CHECKS] = None
    was_away: Annotated[list[MaintenanceSpan], Rules.HEALTH_CHECKS] = []  # in the last 24 hours
    owner_name: Annotated[str, Rules.REQUESTS] = ""
    paid_for_time: Annotated[bool, Rules.REQUESTS] = False
    period: PeriodUptime | UnsetType = UNSET
    interruptions: list[tuple[int, int]] | UnsetType = UNSET
    days: list[DayUptime] | UnsetType = UNSET
    recent_uptime: list[RecentUptime] | UnsetType = UNSET
    history: list[ExplainedTurn] = []
    response_times: list[ResponseTiming] = []
