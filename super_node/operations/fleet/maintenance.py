"""Maintenance for many followers at once: windows that are announced ahead, and excuses for past downtime.

Times and durations are arguments of FLEET ANNOUNCE and FLEET EXCUSE, such as Unix milliseconds, "+2h" or
"30m". All functions raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Sequence
from zoneinfo import ZoneInfo

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.interruptions import whole_outages
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.money.correction_replies import ExcuseProgress
from super_node.ledger.views.board import BoardRow
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.wide_outages import TOGETHER_MS
from super_node.raft.text.formatting import counted, short_duration
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import abridged


def announce_window(
    cluster: Asker,
    window_id: str,
    begin: str,
    length: str,
    reason: str,
    *,
    follower: str | None = None,
    group: str | None = None,
    weekly: ZoneInfo | None = None,
) -> None:
    """Announce a window for a follower, a group, or else all. weekly: the zone in which it repeats."""
    follower, group = _scope(cluster, follower, group)
    zone = weekly.key if weekly else None
    LedgerClient(cluster).fleet.announce(
        window_id, begin, length, reason, follower=follower, group=group, weekly=zone
    )


def has_window(cluster: Asker, window_id: str) -> bool:
    """Return whether a current or future window has this id."""
    return any(window.id == window_id for window in LedgerClient(cluster).fleet.windows())


def excuse_downtime(
    cluster: Asker,
    excuse_id: str,
    begin: str,
    until: str,
    reason: str,
    *,
    follower: str | None = None,
    group: str | None = None,
    progress: Progress = quiet,
) -> ExcuseProgress:
    """Turn past downtime into maintenance, for a follower (name or id), a group, or else all followers.

    Each id applies once, so calling this again finishes an interrupted excuse."""
    follower, group = _scope(cluster, follower, group)
    fleet = LedgerClient(cluster).fleet
    while True:
        excuse = fleet.excuse(excuse_id, begin, until, reason, follower=follower, group=group)
        if excuse.done >= excuse.total:
            return excuse
        progress("excusing downtime", excuse.done, excuse.total)


def services_of(roster: Roster, follower: str | None, group: str | None) -> list[str]:
    """Return the ids of the services that an excuse would cover. The cluster's members earn no money."""
    if follower is None:
        return [service.id for service in roster.select(group=group, retired=True)]
    return [] if follower.startswith(MEMBER_PREFIX) else [roster.follower(follower).id]


def outage_end(rows: Sequence[BoardRow], began_at: int) -> int | None:
    """Return the end of the outages that began together at this moment, or LAST_MS if one of them lasts.

    Return None if there is no such outage, as after an excuse."""
    earliest = began_at if len(rows) > 1 else 0  # among several, a service that was down before is left out
    spans = []
    for row in rows:
        for begin, end in whole_outages(row.follower, row.timesheet):
            if earliest <= begin <= began_at + TOGETHER_MS and began_at < (end or LAST_MS):
                spans.append((begin, end or LAST_MS))

    until = None
    for begin, end in sorted(spans):
        if until and begin > until:  # all had recovered
            break
        until = max(until or 0, end)
    return until


def lasting_outages(roster: Roster, follower: str | None, group: str | None, until_ms: int) -> str:
    """Say which services of an excuse were down at its end and still are; "" if there are none."""
    names = []
    for service_id in services_of(roster, follower, group):
        service = roster.followers[service_id]
        is_down = service.health == ServiceHealth.DOWN and not service.retired
        if is_down and (service.health_since or 0) <= until_ms:
            names.append(service.name)
    return still_down(names) if names else ""


def still_down(names: Sequence[str]) -> str:
    """Say that an excuse does not cover the rest of these services' outages."""
    verb = "is" if len(names) == 1 else "are"
    return (
        f"{abridged(names)} {verb} still down. The rest of the outage counts as downtime, and can reduce "
        "pay: excuse it when it is over."
    )


def window_warnings(
    roster: Roster, follower: str | None, group: str | None, seconds: int, *, weekly: bool = False
) -> list[str]:
    """Return what a future window covers, and why it may pay for services that do not work."""
    services = [roster.follower(follower)] if follower else roster.select(group=group)
    names = abridged([service.name for service in services]) if follower or group else "the whole fleet"
    length = short_duration(seconds) + (" in every week" if weekly else "")
    warnings = [
        f"{counted(len(services), 'service')} will not be measured for {length}: {names}. In that time, an "
        "outage is not noticed, and no service can make up for earlier downtime. Owners get no mail about it"
    ]
    if down := [service.name for service in services if service.health == ServiceHealth.DOWN]:
        warnings.append(
            "these services are down now, and can be paid for that time even if they stay down: "
            f"{abridged(down)}"
        )
    return warnings


def _scope(cluster: Asker, follower: str | None, group: str | None) -> tuple[str | None, str | None]:
    """Return the follower's id, and the group as the cluster spells it. A group takes precedence."""
    if group is not None:
        return None, read_roster(cluster).group(group)
    if follower is None or follower.startswith(MEMBER_PREFIX):  # the roster has no members
        return follower, None
    return read_roster(cluster).follower(follower).id, None
