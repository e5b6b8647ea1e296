"""`super-node replace --id N`: rebuilds a node whose data is damaged, lost or restored to an older state.

It runs on the node's machine, and lets the node receive all data from the other members:

1. Check that the node is stopped, and that the other members have a leader without it.
2. RAFT REMOVE: the cluster no longer relies on any vote or acknowledgement that the node may have lost.
3. Rename the old data directory. Nothing is deleted.
4. Create a new directory whose founding members are the other nodes, so the node can only join their cluster.
5. RAFT ADD … AUTO: the node receives the log, and votes once it has caught up.

Every step is idempotent, so an interrupted run can be repeated.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from super_node.cli.deployment import give_to_node, require_known_members, service_of, start_line
from super_node.cli.node import check_address
from super_node.cli.options import add_json, whole_number
from super_node.cli.output import ended_by_sigterm, failed, print_json, tell_step
from super_node.raft.cli.options import add_config
from super_node.raft.core.configuration import Server
from super_node.raft.peers.members import OUTDATED_DISK
from super_node.raft.settings import Member
from super_node.raft.settings.paths import check_data_dir
from super_node.raft.storage import confirmed, identity
from super_node.raft.storage.disk import Disk, ensure_directory
from super_node.raft.storage.errors import DirectoryLockedError, DiskFullError, StorageError
from super_node.raft.storage.identity import DirectoryLock
from super_node.raft.system.sockets import try_port
from super_node.raft.text.formatting import numbered
from super_node.remote.cluster import ClusterClient, UnavailableError
from super_node.remote.link import (
    REPLY_TIMEOUT_S,
    Link,
    LinkLost,
    client_address,
    error_text,
    fields,
    is_not_a_member,
    renew_expired_login,
)
from super_node.remote.reports import ask_cluster, ask_node
from super_node.runtime.asking import UPGRADE_NEEDED
from super_node.runtime.program import PROGRAM
from super_node.settings import SecuritySettings, Settings, load_settings

RETRY_S = 30.0  # for one change of the members, whatever happens to the leader meanwhile


class ReplaceError(Exception):
    """The node cannot be replaced now. Completed steps remain, and the command can be run again."""


class Replaced(msgspec.Struct, frozen=True):
    """The result. `old_data` is the renamed directory, if any; `start` is the node's start command."""

    id: int
    cluster: str
    directory: str
    old_data: str | None
    start: str


def replace(settings: Settings, node_id: int, config: Path, tell: Callable[[str], None]) -> Replaced:
    """Does the five steps, and calls tell(what was done) after each. Raises ReplaceError, ConfigError."""
    directory = settings.storage.node_dir(node_id).absolute()
    check_data_dir(settings, node_id)
    _check_stopped(settings, node_id, directory, config)
    others = _find_others(settings, node_id)
    tell(f"node {node_id} is stopped, and there is a quorum without it: {_named(others)}")

    change_membership(settings.security, others, "REMOVE", node_id)
    tell(f"node {node_id} is removed from the cluster")

    try:
        old_data = _set_aside(directory)
        tell(f"its old data is in {old_data}" if old_data else f"there is no old data in {directory}")
        make_directory(directory, settings.cluster.name, node_id, others)
        give_to_node(directory, settings)
        tell(f"its new data directory is {directory}")
    except DirectoryLockedError as error:
        raise ReplaceError(
            f"node {node_id} was started meanwhile: stop it, and run this command again"
        ) from error
    except (StorageError, DiskFullError, OSError) as error:
        raise ReplaceError(f"{error}. Fix that, and run this command again") from error

    add_member(settings, others, node_id)
    tell(f"node {node_id} is added to the cluster again: it votes once it has caught up")
    return Replaced(node_id, settings.cluster.name, str(directory), old_data, start_line(config, node_id))


# --- before anything changes


def _check_stopped(settings: Settings, node_id: int, directory: Path, config: Path) -> None:
    """Raises ReplaceError if the node is running, ConfigError if it belongs to another machine."""
    how = f", with `sudo systemctl stop {service}`" if (service := service_of(config, node_id)) else ""
    running = ReplaceError(f"node {node_id} is running: stop it first{how}")
    try:
        exists = Disk().exists(directory)
    except OSError as error:
        raise ReplaceError(f"{error}. Fix that, and run this command again") from error
    if exists:
        try:
            lock = DirectoryLock(directory)
            lock.release()
            give_to_node(lock.path, settings)
        except DirectoryLockedError as error:
            raise running from error
        except (StorageError, OSError) as error:
            raise ReplaceError(str(error)) from error
    if ask_node(settings.member(node_id, str(config)), settings.security).problem is None:
        raise running
    check_address(settings, node_id, str(config))
    there = f"run this on the machine of node {node_id}, in its folder"
    key = (settings.security.tls.key or "").replace("{id}", str(node_id))
    if key and not os.access(key, os.F_OK):  # with cluster.listen, its address fits any machine
        raise ReplaceError(f"{key} is not here: {there}")
    if any(config.parent.glob("machine-*/config.yaml")):
        raise ReplaceError(f"this is the folder where `init` ran: {there}")
    if not settings.cluster.managed and _is_operators(settings, node_id, config):
        raise ReplaceError(f"ca.key is here, and the node's address is not: {there}, without ca.key")


def _is_operators(settings: Settings, node_id: int, config: Path) -> bool:
    """Whether the CA's key is here, and neither the node's address nor its service."""
    ca = settings.security.tls.ca
    if not ca or not os.access(Path(ca).with_name("ca.key"), os.F_OK) or service_of(config, node_id):
        return False
    try:
        try_port(settings.member(node_id).host, 0)
    except OSError:
        return True
    return False


def _find_others(settings: Settings, node_id: int) -> tuple[Member, ...]:
    """All members but this node, the leader first. The cluster is asked for them, since config.yaml may be
    older. Raises ReplaceError unless they have a leader."""
    listed = tuple(member for member in settings.cluster.nodes if member.id != node_id)
    others = _members(settings, listed, node_id) if listed else ()
    if not others:
        raise ReplaceError(
            f"node {node_id} is the only one in cluster.nodes: no other node has a copy of its data. If the "
            f"cluster has other members, add one to that list; otherwise `{PROGRAM} restore` creates a new "
            "cluster from a backup"
        )
    cluster = ask_cluster(others, settings.security)
    if cluster.is_paused:
        raise ReplaceError(UPGRADE_NEEDED)
    set_back = [node.member for node in cluster.nodes if OUTDATED_DISK in node.info.get("refusal", "")]
    if cluster.leader is None and set_back:
        raise ReplaceError(
            f"there is no quorum without {_named(set_back)}, whose data was also restored to an older "
            f"state. To keep the later writes and payouts, give `{PROGRAM} restore` the data directory of a "
            "node that was not restored, or else a backup, as docs/operating/restore.md describes. "
            f"Alternatively, to discard them, stop all nodes, delete {confirmed.NAME} in each data "
            "directory, and start them"
        )
    if cluster.leader is None:
        raise ReplaceError(
            f"there is no quorum without node {node_id} (tried {_named(others)}): {cluster.problem}. Start "
            f"the nodes that are down. If too many are permanently lost, `{PROGRAM} restore` creates a new "
            "cluster from the data directory of a surviving node, or else from a backup"
        )
    me = settings.member(node_id)
    for other in others:
        if (other.host, other.raft_port) == (me.host, me.raft_port):
            raise ReplaceError(
                f"{me.host}:{me.raft_port} is the address of node {other.id}: correct the address of node "
                f"{node_id} in cluster.nodes"
            )
    return tuple(sorted(others, key=lambda other: other.id != cluster.leader))


def _members(settings: Settings, listed: tuple[Member, ...], node_id: int) -> tuple[Member, ...]:
    """All members but this node, asked of the listed one that knows the newest leader."""
    reports = ask_cluster(listed, settings.security).nodes
    for report in reports:
        name = report.info.get("cluster_name", settings.cluster.name)
        if name != settings.cluster.name:
            raise ReplaceError(
                f"node {report.member.id} belongs to cluster {name!r}, not {settings.cluster.name!r}"
            )
    known = [report for report in reports if report.problem is None]
    if not known:
        problems = "; ".join(f"node {report.member.id}: {report.problem}" for report in reports)
        raise ReplaceError(f"no other node in cluster.nodes responds: {problems}")
    best = max(known, key=lambda each: (bool(each.number("leader_id")), each.number("term") or 0))
    try:
        with Link(client_address(best.member), REPLY_TIMEOUT_S, settings.security) as link:
            members = read_members(link.ask("RAFT", "MEMBERS"))
    except (LinkLost, TypeError, KeyError, msgspec.ValidationError) as error:
        raise ReplaceError(f"node {best.member.id} did not return the list of members: {error}") from error
    return tuple(member for member in members if member.id != node_id)


def read_members(reply: Any) -> tuple[Member, ...]:
    """Return the members in a reply to RAFT MEMBERS."""
    names = [field.name for field in msgspec.structs.fields(Member) if field.required]
    listed = [{name: fields(each)[name] for name in names} for each in reply]
    return msgspec.convert(listed, tuple[Member, ...])


# --- the cluster's part


def add_member(settings: Settings, others: Sequence[Member], node_id: int) -> None:
    """Add the node as a learner. A managed cluster decides itself when it votes. Raises ReplaceError."""
    me = settings.member(node_id)
    arguments = [me.host, str(me.raft_port), str(me.client_port), str(me.http_port)]
    if not settings.cluster.managed:
        arguments.append("AUTO")
    change_membership(settings.security, others, "ADD", node_id, *arguments)


def change_membership(
    security: SecuritySettings, members: Sequence[Member], action: str, node_id: int, *arguments: str
) -> None:
    """Send RAFT ADD or RAFT REMOVE through any of the members. Raises ReplaceError."""
    command = ("RAFT", action, str(node_id))
    try:
        with ClusterClient(map(client_address, members), security, RETRY_S, wait_for_nodes=True) as cluster:
            error = error_text(cluster.reply_to(*command, *arguments))
    except UnavailableError as unavailable:
        raise ReplaceError(f"{' '.join(command)}: {unavailable}. Run this command again") from unavailable
    if error is not None and not (action == "REMOVE" and is_not_a_member(error, node_id)):
        replied = next(each for each in members if client_address(each) == cluster.address)
        raise ReplaceError(f"node {replied.id} returned an error for {' '.join(command)}: {error}")


# --- the disk's part


def _set_aside(directory: Path) -> str | None:
    """Renames the directory; its new name, None if it has no data. Raises StorageError, OSError."""
    names = {path.name for path in directory.iterdir()} if Disk().exists(directory) else set()
    if names <= {identity.NAME, identity.LOCK_NAME}:  # what this command makes has never held anything
        return None
    lock = DirectoryLock(directory)
    try:
        old_data = directory.with_name(f"{directory.name}.replaced-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}")
        directory.rename(old_data)
        Disk().fsync_dir(directory.parent)
    finally:
        lock.release()
    return str(old_data)


def make_directory(directory: Path, cluster: str, node_id: int, others: Sequence[Member]) -> None:
    """An empty directory whose founding members are `others`. Raises StorageError, DiskFullError."""
    ensure_directory(Disk(), directory)
    lock = DirectoryLock(directory)
    try:
        founding = [
            Server(each.id, each.host, each.raft_port, each.client_port, each.http_port) for each in others
        ]
        identity.new_identity(directory, cluster, node_id, founding=founding)
    finally:
        lock.release()


def _named(members: Sequence[Member]) -> str:
    return numbered("node", sorted(member.id for member in members))


# --- the command


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node replace`."""
    parser.description = (
        "Rebuild a node whose data is damaged, lost or restored to an older state. Stop the node, and "
        "run this command on its machine. The command removes the node from the cluster, renames its "
        "data directory, and adds the node again. If interrupted, it is safe to run again."
    )
    add_config(parser)
    parser.add_argument(
        "--id", dest="node_id", type=whole_number, required=True, metavar="N", help="id of the stopped node"
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Prints how to start the node; 0, or 1 with one line on standard error. Raises ConfigError."""
    settings = load_settings(options.config, find_files=True)
    settings.cluster.require_all_ports(str(options.config))
    require_known_members(settings, options.config)
    renew_expired_login(settings)
    settings.member(options.node_id, str(options.config))
    try:
        with ended_by_sigterm():
            replaced = replace(settings, options.node_id, options.config, tell_step)
    except ReplaceError as error:
        return failed("replace", error)
    if options.json:
        print_json(replaced)
        return 0
    print(f"Start it now, on this machine:\n  {replaced.start}")
    if replaced.old_data is not None:
        print(f"Once it is a voter (see `{PROGRAM} status`), you can remove {replaced.old_data}")
    return 0
