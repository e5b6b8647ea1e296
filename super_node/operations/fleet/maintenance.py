"""Maintenance for many followers at once: windows that are announced ahead, and excuses for past downtime.

Times and durations are arguments of FLEET ANNOUNCE and FLEET EXCUSE, such as Unix milliseconds, "+2h" or
"30m". All functions raise ClusterError.
"""

from __future__ import annotations

from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.payouts.money_list import some
from super_node.runtime.asking import Asker, fields
from super_node.runtime.formatting import counted, duration
from super_node.runtime.progress import Progress, quiet


class ExcuseResult(NamedTuple):
    """A complete correction of past downtime."""

    from_ms: int
    until_ms: int
    followers: int  # that had downtime in the window
    excused_ms: int
    incomplete: int  # followers whose outages in the window the ledger may no longer have
    repeated: bool  # it was complete before this call


def list_windows(cluster: Asker) -> list[dict[str, Any]]:
    """Return the current and future windows, with the fields of FLEET WINDOWS."""
    return [fields(each) for each in cluster.ask("FLEET", "WINDOWS")]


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
    repeat = ["WEEKLY", weekly.key] if weekly else []
    cluster.ask(
        "FLEET", "ANNOUNCE", window_id, begin, length, reason, *_scope(cluster, follower, group), *repeat
    )


def cancel_window(cluster: Asker, window_id: str) -> None:
    """End a window now, and cancel its repetitions."""
    cluster.ask("FLEET", "CANCEL", window_id)


def excuse_downtime(
    cluster: Asker,
    correction_id: str,
    begin: str,
    until: str,
    reason: str,
    *,
    follower: str | None = None,
    group: str | None = None,
    progress: Progress = quiet,
) -> ExcuseResult:
    """Turn past downtime into maintenance, for a follower (name or id), a group, or else all followers.

    Each id applies once, so calling this again finishes an interrupted correction."""
    words = ["FLEET", "EXCUSE", correction_id, begin, until, reason, *_scope(cluster, follower, group)]
    while (state := fields(cluster.ask(*words)))["done"] < state["total"]:
        progress("excusing downtime", state["done"], state["total"])
    return ExcuseResult(
        state["from"],
        state["until"],
        state["followers"],
        state["excused_ms"],
        state["incomplete"],
        bool(state["repeated"]),
    )


def services_of(roster: Roster, follower: str | None, group: str | None) -> list[str]:
    """Return the ids of the services that an excuse would cover. The cluster's members earn no money."""
    if follower is None:
        return [each.id for each in roster.select(group=group, retired=True)]
    return [] if follower.startswith(MEMBER_PREFIX) else [roster.follower(follower).id]


def window_warnings(
    roster: Roster, follower: str | None, group: str | None, seconds: int, *, weekly: bool = False
) -> list[str]:
    """Return what a future window covers, and why it may pay for services that do not work."""
    services = [roster.follower(follower)] if follower else roster.select(group=group)
    names = some([each.name for each in services]) if follower or group else "the whole fleet"
    length = duration(str(seconds)) + (" in every week" if weekly else "")
    warnings = [
        f"{counted(len(services), 'service')} will not be measured for {length}: {names}. In that time, an "
        "outage is not noticed, and no service can make up for earlier downtime. Owners get no mail about it"
    ]
    if down := [each.name for each in services if each.health == "down"]:
        warnings.append(
            f"these services are down now, and can be paid for that time even if they stay down: {some(down)}"
        )
    return warnings


def _scope(cluster: Asker, follower: str | None, group: str | None) -> list[str]:
    if group is not None:
        return ["GROUP", read_roster(cluster).group(group)]
    if follower is None:
        return []
    is_member = follower.startswith(MEMBER_PREFIX)  # the roster has no members
    return ["FOLLOWER", follower if is_member else read_roster(cluster).follower(follower).id]
