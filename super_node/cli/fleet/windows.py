"""`super-node fleet window [ID]`: announces, cancels and lists maintenance windows for many followers."""

from __future__ import annotations

import argparse
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from super_node.cli.fleet.moments import EXAMPLES, add_timezone, moment, zone_for
from super_node.cli.options import add_json
from super_node.cli.output import print_json, print_table
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.maintenance import announce_window
from super_node.operations.fleet.roster import RETRY_S
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import counted, short_duration
from super_node.remote.cluster import ClusterClient, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import utc_minute

_HEAD = ("id", "for", "next", "length", "repeats", "reason")


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet window`."""
    parser.description = (
        "Announce a maintenance window for a service, a group or all, once or weekly, or cancel one. It "
        "does not count against the owners' budgets. Without ID, list the current and future windows."
    )
    parser.add_argument("window", nargs="?", metavar="ID", help="a name for the window")
    parser.add_argument("--from", dest="begin", metavar="TIME", help=f"{EXAMPLES}, +2h, or 'sunday 04:00'")
    parser.add_argument("--for", dest="length", metavar="DURATION", help="the length, such as 30m or 2h")
    parser.add_argument("--reason", metavar="TEXT", help="the reason, which owners can see")
    parser.add_argument("--weekly", action="store_true", help="repeat at the same local time in --timezone")
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("--follower", metavar="NAME", help="one service (name or id)")
    scope.add_argument("--group", metavar="NAME", help="the services of this group")
    scope.add_argument("--all", action="store_true", help="all services except the cluster's own nodes")
    scope.add_argument("--cancel", action="store_true", help="end the window now, and cancel its repetitions")
    add_timezone(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Make the change, if any, and print all windows. Raises ClusterError and ConfigError."""
    if options.window is not None and options.begin and not options.cancel:
        options.timezone = zone_for(options, options.begin, is_needed=options.weekly)
    _check(options)
    with connect(client_settings(options.config), RETRY_S) as cluster:
        if options.cancel:
            LedgerClient(cluster).fleet.cancel(options.window)
        elif options.window is not None:
            _announce(cluster, options)
        windows = LedgerClient(cluster).fleet.windows()
    if options.json:
        print_json({"windows": windows})
    else:
        if options.window is not None:
            print(f"The window {options.window} is {'canceled' if options.cancel else 'announced'}.")
        print_table(_HEAD, [_cells(window) for window in windows])
        print(counted(len(windows), "window"))
    return 0


def _check(options: argparse.Namespace) -> None:
    given = {"--from": options.begin, "--for": options.length, "--reason": options.reason}
    given |= {"--group or --all": options.group or options.all or options.follower}
    if options.window is None:
        missing = ["an ID"] if options.cancel or any(given.values()) else []
    else:
        given |= {"--timezone, which --weekly requires": options.timezone} if options.weekly else {}
        missing = [] if options.cancel else [name for name, value in given.items() if not value]
    if missing:
        raise ConfigError("", f"add {', and '.join(missing)}", "fleet window")


def _announce(cluster: ClusterClient, options: argparse.Namespace) -> None:
    begin = moment("--from", options.begin, options.timezone, datetime.now(UTC))
    weekly = options.timezone if options.weekly else None
    announce_window(
        cluster,
        options.window,
        begin,
        options.length,
        options.reason,
        follower=options.follower,
        group=options.group,
        weekly=weekly,
    )


def _cells(window: ListedWindow) -> tuple[str, ...]:
    repeats = ""
    if window.weekly:
        first = datetime.fromtimestamp(window.begins_at / 1000, ZoneInfo(window.weekly))
        repeats = f"{first:%A %H:%M} {window.weekly}"

    return (
        window.id,
        window.follower or window.group or "all",
        utc_minute(window.next or None),
        short_duration(window.seconds),
        repeats,
        window.reason,
    )
