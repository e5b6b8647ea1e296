"""`super-node audit [NAME]`: who changed what, and when."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

from super_node.cli.options import Between, add_config, add_json
from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.ledger.enrollment.audit import MAX_AUDIT_ENTRIES
from super_node.operations.fleet.roster import RETRY_S, NotFoundError, Roster, read_roster
from super_node.remote.cluster import ClusterClient, ClusterError, UnavailableError, connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import OldRulesError
from super_node.runtime.formatting import counted, utc_minute

_HEAD = ("time", "user", "action", "about", "old", "new")
_SHOWN = 100  # entries in the table, unless --count says otherwise
_TIMES = ("from", "until")

Entry = dict[str, Any]


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node audit`."""
    parser.description = (
        "Show who changed what, oldest first. An owner's login sees the entries about that owner and their "
        "followers."
    )
    add_config(parser)
    parser.add_argument("name", nargs="?", metavar="NAME", help="only this follower or owner (name or id)")
    parser.add_argument("--owner", metavar="NAME", help="only this owner and their followers")
    parser.add_argument(
        "--count",
        type=Between(1, 2 * MAX_AUDIT_ENTRIES),
        metavar="N",
        help=f"only the last N entries (default: {_SHOWN}; with --json, all)",
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Print the entries. Raises ConfigError."""
    most = options.count or (None if options.json else _SHOWN)
    try:
        with connect(client_settings(options.config), RETRY_S) as cluster, progress_bar() as (stage, _):
            stage("reading the audit trail", None)
            roster = _roster(cluster)
            newest_first = _entries(cluster, *_command(roster, options))
            entries = list(islice(newest_first, most))[::-1]
            has_more = next(newest_first, None) is not None
    except ClusterError as error:
        return failed("audit", error)
    if options.json:
        print_json({"entries": entries})
        return 0
    print_table(_HEAD, [_cells(roster or Roster(), each) for each in entries])
    more = "; --count N shows earlier ones" if has_more else ""
    print(f"{counted(len(entries), 'change')}{more}")
    return 0


def _roster(cluster: ClusterClient) -> Roster | None:
    """Return None for a user who may not list the fleet, such as a follower's own."""
    try:
        return read_roster(cluster)
    except (OldRulesError, UnavailableError):
        raise
    except ClusterError:
        return None


def _command(roster: Roster | None, options: argparse.Namespace) -> tuple[list[str], list[str]]:
    """Return the command's words before and after the serial number. Raises NotFoundError."""
    name = options.name
    if name is None:
        owner = [] if options.owner is None else [roster.owner(options.owner).id if roster else options.owner]
        return ["FLEET", "AUDIT"], owner
    if roster is None or name.startswith("node-"):
        return ["FOLLOWER", "AUDIT", name], []
    try:
        return ["FOLLOWER", "AUDIT", roster.follower(name).id], []
    except NotFoundError:
        with suppress(NotFoundError):
            return ["FLEET", "AUDIT"], [roster.owner(name).id]
        raise


def _entries(cluster: ClusterClient, head: list[str], tail: list[str]) -> Iterator[Entry]:
    """Yield the entries, newest first."""
    page: dict[str, Any] = {"before": 0}
    while page["before"] is not None:
        page = json.loads(cluster.ask(*head, str(page["before"]), *tail))
        yield from page["entries"]
    if page["dropped"]:
        earlier = counted(page["dropped"], "earlier change")
        print(f"The ledger no longer keeps {earlier}: see MongoDB's collection audit.", file=sys.stderr)


def _cells(roster: Roster, entry: Entry) -> tuple[str, ...]:
    follower, owner = roster.followers.get(entry["follower"]), roster.owners.get(entry["owner"])
    about = follower.name if follower else entry["follower"] or (owner.name if owner else entry["owner"])
    old, new = entry["old"], entry["new"]
    if entry["action"] == "owner":
        old, new = (roster.owners[each].name if each in roster.owners else each for each in (old, new))
    return utc_minute(entry["at"]), entry["user"], entry["action"], about or "", _text(old), _text(new)


def _text(value: Any) -> str:
    if isinstance(value, dict):
        shown = {name: utc_minute(each) if name in _TIMES else _text(each) for name, each in value.items()}
        return ", ".join(f"{name}: {each}" for name, each in shown.items() if each)
    if isinstance(value, list):
        return " ".join(map(_text, value))
    return "" if value is None else str(value)
