"""`super-raft members [add ID HOST:PORT | remove ID | transfer [ID]]`: lists or changes the members."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from concurrent.futures import Future

import msgspec

from ..client.handle import RaftClient
from ..settings import ClusterSettings, Settings, load_settings
from ..settings.conflicts import check_cluster
from ..settings.keys import RaftMember
from ..state_machine import IndeterminateError, NotAppliedError
from ..text.formatting import capitalized, shown_address
from .options import Address, add_config, add_json, add_timeout, parse_address, parse_node_id
from .output import CommandFailedError, command_line, print_json, print_table
from .survey import Survey, survey_cluster

TIMEOUT_S = 10.0


class MemberRow(msgspec.Struct):
    """One member in the list."""

    id: int
    address: str
    voter: bool  # false for a learner, which is still catching up
    leader: bool


class Change(msgspec.Struct):
    """The output after a change."""

    action: str
    node: int | None  # for a transfer, the new leader; None if that is not known yet
    message: str  # what has happened, and the next step


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the actions. Without an action, the command lists the members."""
    parser.description = "List the members, or make one change."
    actions = parser.add_subparsers(dest="action", metavar="[ACTION]")

    def add_action(name: str, text: str) -> argparse.ArgumentParser:
        action = actions.add_parser(name, help=text, description=f"{capitalized(text)}.")
        add_timeout(action, TIMEOUT_S, "the change")
        add_config(action)
        add_json(action)
        return action

    add = add_action("add", "add a node, which votes once it has caught up")
    add.add_argument("node_id", type=parse_node_id, metavar="ID", help="the new node's id")
    add.add_argument("address", type=_member_address, metavar="HOST:PORT", help="its host and raft_port")
    remove = add_action("remove", "remove a node")
    remove.add_argument("node_id", type=parse_node_id, metavar="ID", help="the member's id")
    transfer = add_action("transfer", "transfer the leadership")
    text = "the next leader (default: the most up-to-date other voter)"
    transfer.add_argument("node_id", type=parse_node_id, nargs="?", metavar="ID", help=text)


def _member_address(text: str) -> Address:
    address = parse_address(text)
    member = RaftMember(id=1, host=address.host, raft_port=address.port)
    for conflict in check_cluster(Settings(cluster=ClusterSettings(nodes=(member,))), ()):
        raise argparse.ArgumentTypeError(f"the host {conflict.problem}")
    return address


def run(options: argparse.Namespace) -> int:
    """Run the chosen action, and return the exit code."""
    settings = load_settings(options.config, find_files=True)
    if options.action is None:
        _list(survey_cluster(settings), options)
        return 0

    action = {"add": _add, "remove": _remove, "transfer": _transfer}[options.action]
    change = action(settings, options)
    if options.json:
        print_json(change)
    else:
        print(change.message)
    return 0


def _list(survey: Survey, options: argparse.Namespace) -> None:
    """Print the members. Without a working majority, print what is known, and then fail."""
    status = survey.newest
    if status is None:
        raise CommandFailedError(f"no node is reachable{survey.describe_failures()}")

    members = []
    for member in status.members:
        address = shown_address((member.host, member.raft_port))
        members.append(
            MemberRow(member.id, address, member.id in status.voters, member.id == survey.leader_id())
        )

    if options.json:
        print_json({"members": members})
    else:
        print_table([("NODE", "ADDRESS", "ROLE"), *((row.id, row.address, _role(row)) for row in members)])

    if not survey.serving():
        raise CommandFailedError(
            f"the cluster has no working majority, so this list from node {status.node_id} may be outdated: "
            f"see {command_line(options, 'status')}"
        )


def _role(member: MemberRow) -> str:
    if member.leader:
        return "leader"
    return "voter" if member.voter else "learner"


def _add(settings: Settings, options: argparse.Namespace) -> Change:
    node_id = options.node_id
    host, port = options.address
    before = survey_cluster(settings).newest
    _call(settings, options, lambda client: client.add_member(node_id, host, port, timeout=options.timeout))

    if before is not None and node_id in before.voters:
        remove = command_line(options, "members", "remove", str(node_id))
        message = f"Node {node_id} was a voter already. To replace its data directory, first run {remove}."
        return Change("add", node_id, message)

    steps = [
        f'List all members in every config.yaml, with {{id: {node_id}, host: "{host}", raft_port: {port}}}.'
    ]
    if settings.security.tls.cert:
        steps.append(f"If it has no certificate, run `super-raft certs node {node_id}` with that file.")
    steps.append("Start it with an empty data directory.")
    steps.append(f"Wait until {command_line(options, 'members')} shows it as a voter.")
    lines = [f"Node {node_id} is a member. Next:", *(f"  {n}. {step}" for n, step in enumerate(steps, 1))]
    return Change("add", node_id, "\n".join(lines))


def _remove(settings: Settings, options: argparse.Namespace) -> Change:
    node_id = options.node_id
    _call(settings, options, lambda client: client.remove_member(node_id, timeout=options.timeout))
    message = (
        f"Node {node_id} is no longer a member. Stop it, and remove it from cluster.nodes in every "
        "config.yaml.\nTo replace it instead, stop it, move its data directory away, and run "
        f"{command_line(options, 'members', 'add', str(node_id), 'HOST:PORT')}."
    )
    return Change("remove", node_id, message)


def _transfer(settings: Settings, options: argparse.Namespace) -> Change:
    _call(
        settings, options, lambda client: client.transfer_leadership(options.node_id, timeout=options.timeout)
    )
    leader_id = options.node_id or survey_cluster(settings).leader_id()
    if leader_id is None:
        return Change("transfer", None, f"The leadership has moved: see {command_line(options, 'status')}.")
    return Change("transfer", leader_id, f"Node {leader_id} is the leader.")


def _call(
    settings: Settings, options: argparse.Namespace, call: Callable[[RaftClient], Future[None]]
) -> None:
    """Make the call with a new client, and wait for its result."""
    try:
        with RaftClient(settings=settings) as client:
            call(client).result()
    except NotAppliedError as error:
        raise CommandFailedError(f"nothing has changed: {error}") from error
    except IndeterminateError as error:
        raise CommandFailedError(
            f"the change may still take effect: {error}. Check with {command_line(options, 'members')}"
        ) from error
