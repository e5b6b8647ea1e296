"""`super-node fleet list`: the followers with their health, its reason, their uptime and their owner."""

from __future__ import annotations

import argparse
from collections import Counter
from typing import Any

from super_node.cli.options import add_json
from super_node.cli.output import print_json, print_table, progress_bar
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.followers import FollowerState
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.operations.fleet.roster import RETRY_S, Roster, read_roster
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import utc_minute

_HEAD = ("name", "id", "owner", "group", "weight", "state", "health", "since", "uptime", "reason")


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet list`."""
    parser.description = (
        "List the services with their owner, health, failure reason and uptime since enrollment. "
        "An owner's login lists only that owner's services."
    )
    parser.add_argument("--down", action="store_true", help="list only the services that are down")
    parser.add_argument("--owner", metavar="NAME", help="list only this owner's services (name or id)")
    parser.add_argument("--group", metavar="NAME", help="list only this group")
    parser.add_argument("--retired", action="store_true", help="include retired services")
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Print the list. Raises ClusterError and ConfigError."""
    with connect(client_settings(options.config), RETRY_S) as cluster, progress_bar() as (stage, advance):
        stage("reading the fleet", None)
        roster = read_roster(cluster, advance)
    print_list(roster, options)
    return 0


def print_list(roster: Roster, options: argparse.Namespace) -> None:
    """Print the followers that the options select. Raises NotFoundError."""
    followers = roster.select(
        owner=options.owner, group=options.group, down=options.down, retired=options.retired
    )
    if options.json:
        print_json({"followers": [_as_json(roster, each) for each in followers]})
        return
    print_table(_HEAD, [_as_cells(roster, each) for each in followers], right=("weight", "uptime"))
    healths = Counter(each.health for each in followers).most_common()
    print(counted(len(followers), "follower"), *(f"{count:,} {name}" for name, count in healths), sep=", ")


def _as_json(roster: Roster, follower: ListedFollower) -> dict[str, Any]:
    owner = roster.owner_of(follower)
    return {
        "id": follower.id,
        "name": follower.name,
        "owner": owner and owner.name,
        "owner_id": owner and owner.id,
        "group": follower.group or None,
        "url": follower.url or None,
        "urls": follower.urls,
        "weight": follower.weight,
        "state": follower.state,
        "retired": follower.retired,
        "removed": follower.removed,
        "health": follower.health,
        "health_since": follower.health_since,
        "why": follower.why,
        "uptime_percent": follower.uptime_percent,
    }


def _state_cell(follower: ListedFollower) -> str:
    if follower.retired:
        return "retired"
    if follower.removed:
        return "removed"
    return "" if follower.state == FollowerState.ACTIVE else follower.state


def _as_cells(roster: Roster, follower: ListedFollower) -> tuple[str, ...]:
    owner = roster.owner_of(follower)
    since = ""
    if follower.health_since and follower.health != ServiceHealth.UP:
        since = utc_minute(follower.health_since)

    return (
        follower.name,
        "" if follower.id == follower.name else follower.id,
        owner.name if owner else "",
        follower.group,
        f"{follower.weight:,}",
        _state_cell(follower),
        follower.health,
        since,
        "" if follower.uptime_percent is None else f"{follower.uptime_percent:.2f} %",
        follower.why or "",
    )
