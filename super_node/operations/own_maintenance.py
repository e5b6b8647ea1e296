"""The maintenance that an owner announces for one service. All functions raise ClusterError."""

from __future__ import annotations

from datetime import datetime, timedelta, tzinfo
from typing import NamedTuple

from super_node.ledger.measurement.away import MAX_ANNOUNCED, spent_s
from super_node.ledger.measurement.uptime_replies import MaintenanceSpan
from super_node.ledger.times import YEAR_S
from super_node.ledger.views.follower_replies import FollowerDetails
from super_node.ledger_client import LedgerClient
from super_node.raft.text.formatting import short_duration
from super_node.runtime.asking import TRY_AGAIN, Asker, ClusterError, NoPermissionError

_MINUTE_MS = 60_000


class BeginError(ClusterError):
    """A window cannot begin at this time."""


class AllowanceError(ClusterError):
    """A window is more than an owner may plan without the operator."""


class MaintenanceAllowance(NamedTuple):
    """What is left in a month or a year. when: such as "this month" or "in February 2028"."""

    when: str
    left_s: int


def allowance_at(service: FollowerDetails, at_ms: int, now: int, zone: tzinfo) -> MaintenanceAllowance:
    """Return the allowance of the month or year of a moment that is not past."""
    rules = service.away_rules
    if rules is None:
        return MaintenanceAllowance("", 0)

    local = datetime.fromtimestamp(at_ms // 1000, zone)
    if rules.away_budget_per == "month":
        first = datetime(local.year, local.month, 1, tzinfo=zone)
        following = (first + timedelta(days=31)).replace(day=1)
        name = f"{first:%B %Y}"
    else:
        first = datetime(local.year, 1, 1, tzinfo=zone)
        following = first.replace(year=first.year + 1)
        name = f"{first:%Y}"

    begin, end = (1000 * int(day.timestamp()) for day in (first, following))
    if begin <= now:
        return MaintenanceAllowance(f"this {rules.away_budget_per}", service.away_left_s or 0)
    turn_ms = service.policy.interval_ms * service.policy.turn_every
    left_s = rules.away_budget_s - spent_s(service.away, turn_ms, begin, end)
    return MaintenanceAllowance(f"in {name}", max(0, left_s))


def local_ms(local: datetime, zone: tzinfo) -> int:
    """Return the first moment at which the zone's clocks show this time. Raises BeginError."""
    first, second = (local.replace(tzinfo=zone, fold=fold).timestamp() for fold in (0, 1))
    if first > second:
        raise BeginError("the clocks skip this time when they go forward: choose an earlier or later time")
    return round(1000 * first)


def announce(
    cluster: Asker,
    follower: str,
    begins_at: int | None,
    seconds: int,
    reason: str,
    *,
    now: int,
    notice_s: int,
    left_s: int,
) -> None:
    """Announce a window; by default as early as rewards.away_notice_s allows. A retry changes nothing.

    left_s: of the allowance at the window's start. It only explains a refusal."""
    earliest = now + 1000 * notice_s
    begin = str(begins_at)
    if begins_at is None or earliest - _MINUTE_MS < begins_at <= earliest:
        begins_at = earliest
        begin = f"+{notice_s}"
    if not earliest <= begins_at <= now + 1000 * YEAR_S:
        first = f"{short_duration(notice_s)} from now" if notice_s else "now"
        raise BeginError(f"choose a time between {first} and a year ahead")

    client = LedgerClient(cluster)
    try:
        client.follower.away(follower, begin, seconds, reason)
    except ClusterError as error:
        if isinstance(error, NoPermissionError) or str(error).startswith(TRY_AGAIN):
            raise
        wanted = MaintenanceSpan(begins_at=begins_at, until=begins_at + 1000 * seconds, reason=reason)
        _explain(client.follower.info(follower).away, wanted, left_s)


def _explain(windows: list[MaintenanceSpan], wanted: MaintenanceSpan, left_s: int) -> None:
    """Raise why a window was refused, unless it exists. The ledger's errors name commands and Unix times."""
    for window in windows:
        apart_ms = max(abs(window.begins_at - wanted.begins_at), abs(window.until - wanted.until))
        if window.reason == wanted.reason and apart_ms < _MINUTE_MS / 2:
            return
        if window.begins_at < wanted.until and wanted.begins_at < window.until:
            raise BeginError(
                "this overlaps other maintenance: end or cancel that first, or choose another time"
            )

    seconds = (wanted.until - wanted.begins_at) // 1000
    problem = f"{short_duration(seconds)} is more than the allowance has left"
    if seconds <= left_s:
        problem += (
            f" at that time, or the service has reached its limit of {MAX_ANNOUNCED} maintenance windows"
        )
    raise AllowanceError(problem)


def end(cluster: Asker, follower: str, begins_at: int) -> None:
    """End or cancel the window that begins at this moment, unless it is over."""
    try:
        if _has_window(cluster, follower, begins_at):
            LedgerClient(cluster).follower.back(follower, begins_at)
    except ClusterError:
        if _has_window(cluster, follower, begins_at):  # otherwise a retry found it gone
            raise


def _has_window(cluster: Asker, follower: str, begins_at: int) -> bool:
    return any(window.begins_at == begins_at for window in LedgerClient(cluster).follower.info(follower).away)
