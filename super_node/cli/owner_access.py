"""`super-node owner-access NAME …`: creates one user for all of an owner's followers, and its access file."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from super_node.cli.follower_access import RequestedLogin, add_output_options, give_access
from super_node.follower.access_file import Access
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.operations.fleet.roster import read_roster
from super_node.operations.people import owner_rules
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import ClusterClient

_COMMAND = "owner-access"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node owner-access`."""
    parser.description = (
        "Create a user for each owner, and print their access file. The user has access to all services "
        "that the owner has at any time, and no others. The password is shown only once."
    )
    add_config(parser)
    parser.add_argument("names", nargs="*", metavar="NAME", help="names or ids of owners")
    parser.add_argument("--all", action="store_true", help="every owner who has no password yet")
    add_output_options(parser)


def run(options: argparse.Namespace) -> int:
    """Print or write each owner's access file. Raises ConfigError."""
    if options.all == bool(options.names):
        raise ConfigError("", "give either the names of owners or --all", _COMMAND)
    return give_access(_COMMAND, partial(_logins, options), options, skip_existing=options.all)


def _logins(options: argparse.Namespace, cluster: ClusterClient, shared: Access) -> Iterator[RequestedLogin]:
    """Raises ClusterError."""
    roster = read_roster(cluster)
    owners = roster.current_owners() if options.all else map(roster.owner, options.names)
    for owner in {owner.id: owner for owner in owners}.values():
        page = f"{shared.page.removesuffix('f/')}o/{owner.id}"
        access = replace(shared, user=OWNER_PREFIX + owner.id, owner=owner.name, page=page)
        yield RequestedLogin(owner.name, access, owner_rules(owner.id))
