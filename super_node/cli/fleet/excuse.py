"""`super-node fleet excuse ID`: turns the downtime in a past window into maintenance."""

from __future__ import annotations

import argparse
from contextlib import suppress
from datetime import UTC, datetime

from super_node.cli.fleet.effects import add_dry_run, print_outcome
from super_node.cli.fleet.moments import EXAMPLES, add_timezone, moment, resolved, zone_for
from super_node.cli.options import add_json
from super_node.cli.output import failed, print_json, step_bar
from super_node.ledger.measurement.uptime import MAX_OUTAGES
from super_node.operations.corrections import preview_excuse
from super_node.operations.fleet.maintenance import excuse_downtime, lasting_outages
from super_node.operations.fleet.roster import RETRY_S, Roster, read_roster
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import counted, short_duration
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import ClusterError
from super_node.runtime.formatting import printable, utc_minute


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet excuse`."""
    parser.description = (
        "Turn the downtime in a past window into maintenance. `fleet withdraw` undoes that until its "
        "payout. Points do not change. Each ID applies once, so you can safely repeat the command."
    )
    parser.add_argument("excuse", metavar="ID", help="a name for this correction, such as a ticket number")
    parser.add_argument(
        "--from", dest="begin", required=True, metavar="TIME", help=f"{EXAMPLES}, or '2h ago'"
    )
    parser.add_argument(
        "--until", required=True, metavar="TIME", help="the end, in the same formats as --from"
    )
    parser.add_argument("--reason", required=True, metavar="TEXT", help="the reason, which owners can see")
    scope = parser.add_mutually_exclusive_group(required=True)
    scope.add_argument("--follower", metavar="NAME", help="one service (name or id)")
    scope.add_argument("--group", metavar="NAME", help="the services that were in this group at that time")
    scope.add_argument("--all", action="store_true", help="all services except the cluster's own nodes")
    add_dry_run(parser)
    add_timezone(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Excuse the downtime, and print what it has changed. Raises ClusterError and ConfigError."""
    zone = zone_for(options, options.begin, options.until)
    now = datetime.now(UTC)
    begin = moment("--from", options.begin, zone, now)
    until = moment("--until", options.until, zone, now)
    if options.dry_run:
        return _dry_run(options, resolved("--from", begin, now), resolved("--until", until, now))
    with connect(client_settings(options.config), RETRY_S) as cluster, step_bar() as bar:
        excuse = excuse_downtime(
            cluster,
            options.excuse,
            begin,
            until,
            options.reason,
            follower=options.follower,
            group=options.group,
            progress=bar,
        )
        still_down = ""
        if not options.json:
            with suppress(ClusterError):  # the excuse is made, and needs no permission to list the fleet
                still_down = _still_down(options, read_roster(cluster), excuse.until)

    seconds = excuse.excused_ms / 1000
    incomplete = excuse.incomplete
    window = f"from {utc_minute(excuse.begins_at)} until {utc_minute(excuse.until)}"
    if options.json:
        result = {"id": options.excuse, "from": excuse.begins_at, "until": excuse.until}
        print_json({**result, "followers": excuse.followers, "incomplete": incomplete, "excused_s": seconds})
    elif excuse.followers:
        print(f"The downtime {window} now counts as maintenance:")
        print(f"{short_duration(seconds)} in total, across {counted(excuse.followers, 'follower')}.")
    else:
        print(f"There is no downtime {window}, so no uptime has changed.")
    if excuse.repeated and not options.json:
        print(f"The correction {options.excuse} was already complete, so this run changed nothing.")
    if still_down:
        print(still_down)
    if incomplete:
        return failed(
            "fleet excuse",
            f"{counted(incomplete, 'follower')} may have more downtime in that window than was excused: "
            f"the ledger keeps at most {MAX_OUTAGES} outages per follower",
        )
    return 0


def _dry_run(options: argparse.Namespace, begin_ms: int, until_ms: int) -> int:
    if begin_ms >= until_ms:
        raise ConfigError("--until", "must be later than --from", "fleet excuse")
    with connect(client_settings(options.config), RETRY_S) as cluster, step_bar() as bar:
        end = None if options.until == "now" else until_ms
        roster = read_roster(cluster)
        outlook = preview_excuse(
            cluster,
            roster,
            begin_ms,
            end,
            follower=options.follower,
            group=options.group,
            progress=bar,
        )
    if not options.json and (still_down := _still_down(options, roster, until_ms)):
        print(still_down, end="\n\n")
    print_outcome(options, options.excuse, outlook)
    return 0


def _still_down(options: argparse.Namespace, roster: Roster, until_ms: int) -> str:
    return printable(lasting_outages(roster, options.follower, options.group, until_ms))
