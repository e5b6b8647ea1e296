"""`super-node audit [NAME]`: who changed what, and when."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

from super_node.cli.options import Between, add_json
from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.ledger.enrollment.audit import MAX_AUDIT_ENTRIES
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import AuditTrailPage, ListedAuditEntry
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import RETRY_S, NotFoundError, Roster, read_roster
from super_node.raft.cli.options import add_config
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import ClusterClient, ClusterError, UnavailableError, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import utc_minute

_HEAD = ("time", "user", "action", "about", "old", "new")
_SHOWN = 100  # entries in the table, unless --count says otherwise
_TIMES = ("from", "until")


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node audit`."""
    parser.description = (
        "Show who changed what, oldest first. An owner's login sees the entries about that owner and their "
        "services."
    )
    add_config(parser)
    parser.add_argument("name", nargs="?", metavar="NAME", help="only this service or owner (name or id)")
    parser.add_argument("--owner", metavar="NAME", help="only this owner and their services")
    parser.add_argument(
        "--count",
        type=Between(1, 2 * MAX_AUDIT_ENTRIES),
        metavar="N",
        help=f"only the last N entries (default: {_SHOWN}; with --json, all)",
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Print the entries. Raises ConfigError."""
    limit = options.count or (None if options.json else _SHOWN)
    try:
        with connect(client_settings(options.config), RETRY_S) as cluster, progress_bar() as (stage, _):
            stage("reading the audit trail", None)
            roster = _roster(cluster)
            newest_first = _entries(_pages(cluster, roster, options))
            entries = list(islice(newest_first, limit))[::-1]
            has_more = next(newest_first, None) is not None
    except ClusterError as error:
        return failed("audit", error)
    if options.json:
        print_json({"entries": entries})
        return 0
    print_table(_HEAD, [_cells(roster or Roster(), entry) for entry in entries])
    more = "; --count N shows earlier ones" if has_more else ""
    print(f"{counted(len(entries), 'change')}{more}")
    return 0


def _roster(cluster: ClusterClient) -> Roster | None:
    """Return None for a user who may not list the fleet, such as a follower's own."""
    try:
        return read_roster(cluster)
    except UnavailableError:
        raise
    except ClusterError:
        return None


def _pages(
    cluster: ClusterClient, roster: Roster | None, options: argparse.Namespace
) -> Iterator[AuditTrailPage]:
    """Return the pages of the entries that the options select. Raises NotFoundError."""
    client = LedgerClient(cluster)
    name = options.name
    if name is None:
        owner = options.owner
        if owner is not None and roster:
            owner = roster.owner(owner).id
        return client.fleet.audit_pages(owner)

    if roster is None or name.startswith("node-"):
        return client.follower.audit_pages(name)
    try:
        return client.follower.audit_pages(roster.follower(name).id)
    except NotFoundError:
        with suppress(NotFoundError):
            return client.fleet.audit_pages(roster.owner(name).id)
        raise


def _entries(pages: Iterator[AuditTrailPage]) -> Iterator[ListedAuditEntry]:
    """Yield the entries, newest first."""
    dropped = 0
    for page in pages:
        yield from page.entries
        dropped = page.dropped

    if dropped:
        earlier = counted(dropped, "earlier change")
        print(f"The ledger no longer keeps {earlier}: see MongoDB's collection audit.", file=sys.stderr)


def _cells(roster: Roster, entry: ListedAuditEntry) -> tuple[str, ...]:
    if entry.follower in roster.followers:
        about = roster.followers[entry.follower].name
    else:
        about = entry.follower or _owner_name(roster, entry.owner)

    if entry.action == AuditAction.OWNER:
        old = _owner_name(roster, entry.old)
        new = _owner_name(roster, entry.new)
    else:
        old = _text(entry.old)
        new = _text(entry.new)
    return utc_minute(entry.at), entry.user, entry.action, about, old, new


def _owner_name(roster: Roster, owner_id: str | None) -> str:
    if owner_id in roster.owners:
        return roster.owners[owner_id].name
    return owner_id or ""


def _text(value: Any) -> str:
    if isinstance(value, dict):
        shown = {name: utc_minute(each) if name in _TIMES else _text(each) for name, each in value.items()}
        return ", ".join(f"{name}: {each}" for name, each in shown.items() if each)
    if isinstance(value, list):
        return " ".join(map(_text, value))
    return "" if value is None else str(value)
