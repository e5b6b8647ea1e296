"""`super-node login-link`: prints a link that logs a person in to the pages once."""

from __future__ import annotations

import argparse
import os
import sys

from super_node.cli.options import Between, add_json, command_line
from super_node.cli.output import failed, print_json
from super_node.ledger.enrollment.login_replies import LoginState
from super_node.ledger.enrollment.logins import LINK_S, MAX_LINK_S, LoginRole
from super_node.operations import people
from super_node.operations.fleet.roster import read_roster
from super_node.operations.settings import in_force
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import short_duration
from super_node.remote.cluster import connect
from super_node.remote.link import client_address, client_settings
from super_node.runtime.asking import Asker, ClusterError
from super_node.settings import Settings
from super_node.settings.shared import keys_in

_COMMAND = "login-link"
_RETRY_S = 10.0


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node login-link`."""
    parser.description = (
        "Print a link that logs a user or an owner in to the pages once. On a cluster without a users file, "
        "an unknown USER is created as an operator."
    )
    add_config(parser)
    who = parser.add_mutually_exclusive_group(required=True)
    who.add_argument("user", nargs="?", metavar="USER", help="the user's name")
    who.add_argument("--owner", help="the name or id of an owner, whose user is created if necessary")
    roles = [str(role) for role in people.STAFF_RULES]
    role = parser.add_mutually_exclusive_group()
    role.add_argument("--role", choices=roles, help="create USER with this role")
    role.add_argument("--new-role", choices=roles, help="change the role of USER, whose sessions then end")
    parser.add_argument("--email", metavar="ADDRESS", help="let USER request further links by mail")
    parser.add_argument(
        "--valid",
        type=Between(1, MAX_LINK_S, "s"),
        default=LINK_S,
        metavar="DURATION",
        help="how long the link is valid, up to 24h (default: 10m)",
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Print the link. Raises ConfigError."""
    if options.owner is not None and (options.role or options.new_role or options.email):
        problem = "--role, --new-role and --email are for USER; an owner's address is in the fleet"
        raise ConfigError("", problem, _COMMAND)
    settings = client_settings(options.config)
    nodes = settings.cluster.nodes
    try:
        with connect(settings, _RETRY_S) as cluster:
            settings = in_force(cluster, settings, keys_in(os.environ))
            user = _user(cluster, settings, options)
            node = next((each for each in nodes if client_address(each) == cluster.address), nodes[0])
            url = people.make_link(cluster, people.site_url(settings, node), user, options.valid)
    except ClusterError as error:
        return failed(_COMMAND, error)
    if options.json:
        print_json({"user": user, "url": url, "valid_s": options.valid})
    else:
        print(url)
        valid = short_duration(options.valid)
        print(f"This link logs {user} in once, within {valid}.", file=sys.stderr)
    return 0


def _is_revoked(cluster: Asker, user: str) -> bool:
    staff = people.read_people(cluster).persons
    return any(person.user == user and person.state == LoginState.REVOKED for person in staff)


def _user(cluster: Asker, settings: Settings, options: argparse.Namespace) -> str:
    if options.owner is not None:
        return people.add_owner(cluster, read_roster(cluster).owner(options.owner).id)

    user = str(options.user)
    if options.new_role:
        people.change_role(cluster, user, options.new_role)

    role = options.role
    if role and _is_revoked(cluster, user):
        fix = command_line(options.config, "cli", "LOGIN", "RESTORE", user)
        raise ClusterError(f"the access of {user} was revoked: restore it first, with `{fix}`")
    if not role and not people.has_user(cluster, user):
        if settings.security.users_file or settings.security.login.user:
            raise ClusterError(f"there is no user {user}: add --role to create one, or use --owner")
        role = LoginRole.OPERATOR
        print(
            f"Creating the operator {user}, who may change everything. For an owner, use --owner.",
            file=sys.stderr,
        )
    if role or options.email:
        people.add_staff(cluster, user, role, options.email)
    return user
