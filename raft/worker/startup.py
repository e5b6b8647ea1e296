"""Reads the state that a node starts with: its founding members and its newest snapshot."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable

from super_node.raft.application import Application, ReplicatedMachine
from super_node.raft.core.configuration import (
    Configuration,
    ConfigurationFormatError,
    Server,
    decode_configuration,
)
from super_node.raft.core.state import CoreOptions
from super_node.raft.modes import PRODUCT, Mode
from super_node.raft.storage.errors import IdentityError, SnapshotFormatError, StorageError
from super_node.raft.storage.identity import Identity
from super_node.raft.storage.snapshots import SnapshotInfo, SnapshotStore
from super_node.runtime.rules import OtherReleaseError
from super_node.settings import Member, RaftSettings

log = logging.getLogger(__name__)

TELL_EVERY_S = 2.0  # of the progress of a long load

LEAVE_OUT_MS = 10.0  # raft/core/replication.py


def core_options(raft: RaftSettings, cache_bytes: int) -> CoreOptions:
    """The `raft` section as the core wants it."""
    low, high = raft.election_timeout_ms
    return CoreOptions(
        election_timeout_min_ms=low,
        election_timeout_max_ms=high,
        heartbeat_interval_ms=raft.heartbeat_interval_ms,
        leave_out_ms=LEAVE_OUT_MS,
        lease_reads=raft.lease_reads,
        cache_bytes=cache_bytes,
    )


def servers_of(members: Iterable[Member]) -> tuple[Server, ...]:
    """config.yaml's members as the core knows them, ascending ids."""
    servers = (
        Server(each.id, each.host, each.raft_port, each.client_port, each.http_port) for each in members
    )
    return tuple(sorted(servers, key=lambda server: server.id))


def founding_configuration(identity: Identity) -> Configuration:
    """The configuration before the log's first entry: all founding members vote.

    config.yaml names them once, for a new directory; from then on the log decides who is a member (thesis
    4.1). If every node took its configuration from its config.yaml at each start, an edit on one of them
    would be a change of membership that the others do not know of: two majorities that do not overlap.

    Raises IdentityError if the directory was made without founding members.
    """
    servers = identity.founding_servers()
    if not servers:
        raise IdentityError("identity.json names no founding members: no leader could ever be elected")
    return Configuration(
        voters=tuple(server.id for server in servers), servers=servers, cluster_id=identity.cluster_id
    )


def warn_of_differences(
    listed: Iterable[Member], configuration: Configuration, node_id: int, mode: Mode = PRODUCT
) -> None:
    """config.yaml's members are used once: say so where they are not those of the log (any more)."""
    differs = difference(servers_of(listed), configuration, mode)
    if differs is not None:
        log.warning("%s", differs)
    if not configuration.has(node_id):
        log.warning("node %d is not a member according to its log: it waits for %s", node_id, mode.add)


def difference(listed: Iterable[Server], configuration: Configuration, mode: Mode = PRODUCT) -> str | None:
    """How config.yaml's members (listed) differ from the configuration in force, in one line that says what
    counts; None if they do not. Identities and who votes are the log's alone and are not compared."""
    ours = {server.id: _address(server) for server in listed}
    theirs: dict[int, str | None] = dict.fromkeys((*configuration.voters, *configuration.learners))
    theirs |= {server.id: _address(server) for server in configuration.servers if server.id in theirs}
    details = [f"node {n} at {ours[n]} is only in config.yaml" for n in sorted(ours.keys() - theirs.keys())]
    details += [f"node {n} is only in the log" for n in sorted(theirs.keys() - ours.keys())]
    for n in sorted(ours.keys() & theirs.keys()):
        if theirs[n] is not None and ours[n] != theirs[n]:
            details.append(f"node {n} is at {ours[n]} in config.yaml, at {theirs[n]} in the log")
    if not details:
        return None
    if ours.keys() == theirs.keys():
        return f"{'; '.join(details)}: nodes dial both, and the leader records where each one is found"
    return (
        f"config.yaml lists {_ids(ours)}, the cluster's log has {_ids(theirs)} ({'; '.join(details)}): "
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
    """(machine, configuration, snapshot_index) of the newest snapshot; before the first one an empty
    machine, the founding configuration and 0. The log holds what comes after. Raises as load_snapshot."""
    info = snapshots.latest()
    if info is None:
        return application.new_machine(), founding, 0
    machine, configuration = load_snapshot(snapshots, info, application)
    return machine, configuration, info.index


def load_snapshot(
    store: SnapshotStore, info: SnapshotInfo, application: Application
) -> tuple[ReplicatedMachine, Configuration]:
    """The machine and the configuration in this snapshot. Tells of its progress in the log when it takes
    long. Raises StorageError or OtherReleaseError, naming the file."""
    started = time.monotonic()
    log.info("loading the snapshot of entry %d: %.1f MB", info.index, info.bytes / 1e6)
    try:
        configuration = decode_configuration(info.configuration)
        machine = application.load_machine(store.open_chunks(info), str(info.path), _teller(info.index))
    except (SnapshotFormatError, ConfigurationFormatError) as error:
        kind = OtherReleaseError if isinstance(error, OtherReleaseError) else StorageError
        raise kind(f"{info.path}: {error}") from error
    if (machine.applied_index, machine.applied_term) != (info.index, info.term):
        raise StorageError(
            f"{info.path}: its header says entry {info.index}, term {info.term}, its content "
            f"entry {machine.applied_index}, term {machine.applied_term}"
        )
    took_s = time.monotonic() - started
    log.info("loaded the snapshot of entry %d: %s in %.1f s", info.index, machine.summary(), took_s)
    return machine, configuration


def _teller(index: int) -> Callable[[int, int], None]:
    told = time.monotonic()

    def tell(done: int, total: int) -> None:
        nonlocal told
        now = time.monotonic()
        if now - told >= TELL_EVERY_S:
            told = now
            log.info("loading the snapshot of entry %d: %d of %d rows", index, done, total)

    return tell
