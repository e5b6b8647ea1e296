"""`super-node fleet excuse ID`: turns the downtime in a past window into maintenance."""

from __future__ import annotations

import argparse
from datetime import UTC, datetime

from super_node.cli.fleet.moments import EXAMPLES, add_timezone, moment
from super_node.cli.options import add_json
from super_node.cli.output import DoneSoFar, failed, print_json, progress_bar
from super_node.ledger.measurement.uptime import MAX_OUTAGES
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.remote.cluster import ClusterClient, connect
from super_node.remote.link import client_settings, fields
from super_node.runtime.formatting import counted, duration, utc_minute


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet excuse`."""
    parser.description = (
        "Turn the downtime in a past window into maintenance, on record. Points do not change. A correction "
        "cannot be undone. Each ID applies once, so you can repeat the command after an interruption."
    )
    parser.add_argument(
        "correction", metavar="ID", help="a name for this correction, such as a ticket number"
    )
    parser.add_argument(
        "--from", dest="begin", required=True, metavar="TIME", help=f"{EXAMPLES}, or '2h ago'"
    )
    parser.add_argument("--until", required=True, metavar="TIME", help="the end, written like --from")
    parser.add_argument("--reason", required=True, metavar="TEXT", help="why; the owners see it")
    scope = parser.add_mutually_exclusive_group(required=True)
    scope.add_argument("--follower", metavar="NAME", help="one follower (name or id)")
    scope.add_argument("--group", metavar="NAME", help="the followers that are in this group now")
    scope.add_argument("--all", action="store_true", help="all followers except the cluster's own nodes")
    add_timezone(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Make the correction, and print what it has changed. Raises ClusterError and ConfigError."""
    now = datetime.now(UTC)
    begin = moment("--from", options.begin, options.timezone, now)
    until = moment("--until", options.until, options.timezone, now)
    with connect(client_settings(options.config), RETRY_S) as cluster, progress_bar() as (stage, advance):
        words = [
            "FLEET",
            "EXCUSE",
            options.correction,
            begin,
            until,
            options.reason,
            *_scope(cluster, options),
        ]
        state, show = fields(cluster.ask(*words)), DoneSoFar(advance)
        stage("excusing downtime", state["total"])
        while state["done"] < state["total"]:
            show(state["done"], state["total"])
            state = fields(cluster.ask(*words))
    seconds, incomplete = state["excused_ms"] / 1000, state["incomplete"]
    window = f"from {utc_minute(state['from'])} until {utc_minute(state['until'])}"
    if options.json:
        result = {name: state[name] for name in ("from", "until", "followers", "incomplete")}
        print_json({"id": options.correction, **result, "excused_s": seconds})
    elif state["followers"]:
        print(f"The downtime {window} now counts as maintenance:")
        print(f"{duration(str(seconds))} in all, of {counted(state['followers'], 'follower')}.")
    else:
        print(f"There is no downtime {window}, so no uptime has changed.")
    if state["repeated"] and not options.json:
        print(f"The correction {options.correction} was already complete, so this run has changed nothing.")
    if incomplete:
        return failed(
            "fleet excuse",
            f"{counted(incomplete, 'follower')} may have more downtime in that window than was excused: "
            f"the ledger keeps at most {MAX_OUTAGES} outages of each",
        )
    return 0


def _scope(cluster: ClusterClient, options: argparse.Namespace) -> list[str]:
    if options.all:
        return []
    if options.group is not None:
        return ["GROUP", read_roster(cluster).group(options.group)]
    is_member = options.follower.startswith("node-")
    return ["FOLLOWER", options.follower if is_member else read_roster(cluster).follower(options.follower).id]
