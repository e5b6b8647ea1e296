"""Health, outages, maintenance and pushes as replies have them. Times are in ms since the epoch."""

from __future__ import annotations

import msgspec
from msgspec import UNSET, UnsetType

from super_node.ledger.field_types import OpenEnum


class ServiceHealth(OpenEnum):
    """A follower's health. The order is that of the numbers which a Timesheet stores."""

    UNKNOWN = "unknown"
    UP = "up"
    DOWN = "down"
    MAINTENANCE = "maintenance"


class PushState(OpenEnum):
    """The state of a job that sends push reports."""

    ON_TIME = "on_time"
    OVERDUE = "overdue"
    WAITING = "waiting"
    INTERRUPTED = "interrupted"
    NO_TOKEN = "no_token"
    BLOCKED = "blocked"  # by an outage of the ingress; replies have INTERRUPTED instead
    FAILED = "failed"  # by the job's own report; replies have OVERDUE instead


class PushStatus(msgspec.Struct, frozen=True, gc=False):
    """The field `push` of FOLLOWER INFO."""

    state: PushState
    every_s: int
    grace_s: int
    issued_at: int | None
    pushed_at: int | None


class OutageSpan(msgspec.Struct, frozen=True, gc=False):
    """An outage. until: None while it lasts."""

    begins_at: int = msgspec.field(name="from")
    until: int | None
    code: str
    reason: str


class MaintenanceSpan(msgspec.Struct, frozen=True, gc=False):
    """A follower's own maintenance, or one occurrence of an admin's window."""

    begins_at: int = msgspec.field(name="from")
    until: int
    reason: str


class ListedWindow(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """A row of FLEET WINDOWS. The audit trail has the same fields, except for `next`."""

    id: str
    group: str | None
    begins_at: int = msgspec.field(name="from")
    seconds: int
    weekly: str | None  # the time zone in which it repeats
    reason: str
    follower: str | UnsetType = UNSET
    next: int | UnsetType | None = UNSET  # when the current or the next occurrence begins
