"""Reads the state that a node starts with: its newest snapshot, and the members that founded the cluster."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable

from ..application.application import Application
from ..application.replicated import ReplicatedMachine
from ..core.configuration import Configuration, ConfigurationFormatError, Server, decode_configuration
from ..core.state import CoreOptions
from ..settings import Member, RaftSettings
from ..settings.modes import LIBRARY, Mode
from ..storage.errors import IdentityError, SnapshotFormatError, StorageError
from ..storage.identity import Identity
from ..storage.snapshots import SnapshotInfo, SnapshotStore
from ..version import OtherReleaseError

log = logging.getLogger(__name__)

PROGRESS_INTERVAL_S = 2.0  # how often the progress of a long snapshot load is logged

# A commit needs only the quickest majority. The leader may leave the other peers out of its broadcasts for
# this long, and then sends them the entries together. See raft/core/replication.py.
LEAVE_OUT_MS = 10.0


def core_options(raft: RaftSettings, cache_bytes: int) -> CoreOptions:
    """Return the core's options for the `raft` section of config.yaml."""
    min_timeout_ms, max_timeout_ms = raft.election_timeout_ms
    return CoreOptions(
        election_timeout_min_ms=min_timeout_ms,
        election_timeout_max_ms=max_timeout_ms,
        heartbeat_interval_ms=raft.heartbeat_interval_ms,
        leave_out_ms=LEAVE_OUT_MS,
        lease_reads=raft.lease_reads,
        cache_bytes=cache_bytes,
    )


def servers_of(members: Iterable[Member]) -> tuple[Server, ...]:
    """Return the members from config.yaml as the core's Server objects, sorted by id."""
    servers = (
        Server(member.id, member.host, member.raft_port, member.client_port, member.http_port)
        for member in members
    )
    return tuple(sorted(servers, key=lambda server: server.id))


def founding_configuration(identity: Identity) -> Configuration:
    """Return the configuration before the log's first entry, in which all founding members vote.

    `identity` is the content of identity.json. The founding members are copied into it from config.yaml once,
    when the data directory is created. From then on the log determines the membership (thesis 4.1). If a node
    read the members from config.yaml at each start, an edit on one node would change the membership without
    the other nodes' knowledge. That could create two majorities that do not overlap.

    Raise IdentityError if the directory was created without founding members.
    """
    servers = identity.founding_servers()
    if not servers:
        raise IdentityError("identity.json names no founding members: no leader could ever be elected")
    return Configuration(
        voters=tuple(server.id for server in servers), servers=servers, cluster_id=identity.cluster_id
    )


def warn_of_differences(
    listed: Iterable[Member], configuration: Configuration, node_id: int, mode: Mode = LIBRARY
) -> None:
    """Log a warning if the members in config.yaml differ from the log's, or if this node is not a member."""
    description = describe_difference(servers_of(listed), configuration, mode)
    if description is not None:
        log.warning("%s", description)
    if not configuration.has(node_id):
        log.warning("node %d is not a member according to its log: it waits for %s", node_id, mode.add)


def describe_difference(
    listed: Iterable[Server], configuration: Configuration, mode: Mode = LIBRARY
) -> str | None:
    """Describe how the members in config.yaml (`listed`) differ from the configuration in force.

    Return one line that also says which source takes precedence, or None if there is no difference. Only the
    log records the ids of data directories and the voting rights, so they are not compared."""
    in_file = {server.id: _address(server) for server in listed}
    in_log: dict[int, str | None] = dict.fromkeys((*configuration.voters, *configuration.learners))
    in_log |= {server.id: _address(server) for server in configuration.servers if server.id in in_log}

    only_in_file = sorted(in_file.keys() - in_log.keys())
    only_in_log = sorted(in_log.keys() - in_file.keys())
    details = [f"node {node} at {in_file[node]} is only in config.yaml" for node in only_in_file]
    details += [f"node {node} is only in the log" for node in only_in_log]
    for node in sorted(in_file.keys() & in_log.keys()):
        if in_log[node] is None:  # the log has no address to compare
            continue
        if in_file[node] != in_log[node]:
            details.append(f"node {node} is at {in_file[node]} in config.yaml, at {in_log[node]} in the log")

    if not details:
        return None
    if in_file.keys() == in_log.keys():
        return f"{'; '.join(details)}: this node dials the address in config.yaml, so correct it if it is old"
    return (
        f"config.yaml lists {_ids(in_file)}, the cluster's log has {_ids(in_log)} ({'; '.join(details)}): "
        f"the log decides; change members with {mode.add} / {mode.remove}"
    )


def _address(server: Server) -> str:
    if not server.client_port:
        return f"{server.host} port {server.raft_port}"
    return f"{server.host} ports {server.raft_port}, {server.client_port}, {server.http_port}"


def _ids(nodes: Iterable[int]) -> str:
    return ", ".join(str(node) for node in sorted(nodes))


def restore(
    snapshots: SnapshotStore, application: Application, founding: Configuration
) -> tuple[ReplicatedMachine, Configuration, int]:
    """Return the state machine, the configuration and the log index of the newest snapshot.

    Without a snapshot, return an empty state machine, the founding configuration and 0. The log has the
    entries after that index. This raises the same errors as load_snapshot."""
    info = snapshots.latest()
    if info is None:
        return application.new_machine(), founding, 0
    machine, configuration = load_snapshot(snapshots, info, application)
    return machine, configuration, info.index


def load_snapshot(
    store: SnapshotStore, info: SnapshotInfo, application: Application
) -> tuple[ReplicatedMachine, Configuration]:
    """Return the machine and the configuration in this snapshot, and log the progress of a long load.

    If the snapshot cannot be loaded, raise an error with the file's name. That is OtherReleaseError if the
    snapshot needs another release of this program, and otherwise StorageError."""
    started = time.monotonic()
    log.info("loading the snapshot of entry %d: %.1f MB", info.index, info.bytes / 1e6)
    try:
        configuration = decode_configuration(info.configuration)
        machine = application.load_machine(
            store.open_chunks(info), str(info.path), _progress_logger(info.index)
        )
    except (SnapshotFormatError, ConfigurationFormatError) as error:
        error_type = OtherReleaseError if isinstance(error, OtherReleaseError) else StorageError
        raise error_type(f"{info.path}: {error}") from error

    if (machine.applied_index, machine.applied_term) != (info.index, info.term):
        raise StorageError(
            f"{info.path}: its header says entry {info.index}, term {info.term}, its content "
            f"entry {machine.applied_index}, term {machine.applied_term}"
        )

    took_s = time.monotonic() - started
    log.info("loaded the snapshot of entry %d: %s in %.1f s", info.index, machine.summary(), took_s)
    return machine, configuration


def _progress_logger(index: int) -> Callable[[int, int], None]:
    """Return a callback that logs the progress of a load, at most once in PROGRESS_INTERVAL_S."""
    logged_s = time.monotonic()

    def log_progress(done: int, total: int) -> None:
        nonlocal logged_s
        now = time.monotonic()
        if now - logged_s >= PROGRESS_INTERVAL_S:
            logged_s = now
            log.info("loading the snapshot of entry %d: %d of %d rows", index, done, total)

    return log_progress
