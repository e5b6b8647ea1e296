"""Checks RaftNode's arguments, and opens its data directory and its network as the settings describe them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from threading import current_thread

from ..core.state import CoreState
from ..peers.confirmations import Confirmations
from ..peers.handshake import Address, Hello
from ..peers.members import peer_addresses
from ..peers.network import PeerNetwork
from ..security.certificates import Certificates
from ..settings import Settings
from ..settings.modes import Mode
from ..storage.confirmed import ConfirmedFile
from ..storage.disk import Disk
from ..storage.diverged import NAME as DIVERGED_NAME
from ..storage.diverged import mark_diverged, refuse_if_diverged
from ..storage.errors import DivergedError
from ..storage.identity import Identity
from ..storage.node_storage import NodeStorage
from ..system.hosts import is_patched_by_gevent, is_uwsgi_parent
from ..worker.loop import Loop
from ..worker.startup import founding_configuration, servers_of

OnFatal = Callable[[str, BaseException], None]


def check_arguments(node_id: object, machine: object, on_leadership: object, application: object) -> None:
    """Raise TypeError if an argument of RaftNode has the wrong type, is missing or excludes another."""
    if not isinstance(node_id, int):
        raise TypeError(f"node_id must be an int, got {node_id!r}")
    if on_leadership is not None and machine is None:
        raise TypeError("on_leadership requires a machine: RaftNode(…, machine=…)")
    if machine is not None and application is not None:
        raise TypeError("pass either a machine or an application, not both")
    if machine is None and application is None:
        raise TypeError(
            f"node {node_id} has nothing to replicate: pass your StateMachine as RaftNode({node_id}, "
            f"machine=…), or an application, as super_node.RaftNode({node_id}) does to run the super node "
            "program"
        )


def open_node(
    loop: Loop, disk: Disk, on_fatal: OnFatal, opened: ExitStack
) -> tuple[PeerNetwork, ConfirmedFile]:
    """Open the data directory, create the network, and build the loop on both. `opened` closes them."""
    _check_host(loop.node_id)
    application = loop.application
    certificates = application.services.prepare()
    storage = _open_storage(loop.settings, loop.node_id, disk, application.mode)
    opened.callback(storage.close)
    confirmed = storage.confirmed
    loop.confirmations = Confirmations(
        storage.identity.identity, confirmed.marks, syncs=loop.settings.storage.fsync
    )
    network = _new_network(loop, storage.identity, certificates, on_fatal)
    opened.callback(network.close)

    loop.build(storage, network, founding_configuration(storage.identity))
    opened.callback(loop.parts.close)
    network.peers.announce_rules(loop.machine.newest_rules)
    if confirmed.is_disputed:
        loop.parts.digests.resume_dispute()
        loop.node.publish_status()

    state = loop.core.state
    # After a restart, the core may not know yet that the entry with the cluster's id is committed.
    # confirmed.json only ever gets a committed id, so a matching id can be used in handshakes now.
    if confirmed.cluster_id == state.configuration.cluster_id:
        network.peers.set_members(peer_addresses(state), confirmed.cluster_id)

    application.services.open(network, opened)
    return network, confirmed


def _check_host(node_id: int) -> None:
    """Raise RuntimeError if a node's threads cannot run in this process."""
    fix = "Run the node in a process of its own, as `super-raft serve` does, and use a RaftClient here"
    if is_patched_by_gevent():
        raise RuntimeError(f"node {node_id} needs real threads, but gevent has patched this process. {fix}")
    if is_uwsgi_parent():
        raise RuntimeError(f"the threads of node {node_id} would hang the workers that uWSGI forks. {fix}")


def _open_storage(settings: Settings, node_id: int, disk: Disk, mode: Mode) -> NodeStorage:
    """Open the node's data directory, or create it.

    Raise StorageError if it is unusable, and IdentityError if it belongs to another node or cluster."""
    return NodeStorage.open(
        settings.storage.node_dir(node_id),
        mode.prefix + settings.cluster.name,
        node_id,
        founding=servers_of(settings.cluster.nodes),
        fsync=settings.storage.fsync,
        segment_bytes=settings.storage.segment_bytes,
        disk=disk,
        mode=mode,
    )


def check_may_take_part(settings: Settings, state: CoreState, network: PeerNetwork) -> None:
    """Raise DivergedError if this node would harm the cluster. Call it before the network starts.

    A node that has moved looks like a copy, except that its original has stopped. The node therefore dials
    the address that the log records for it. It does not listen yet, so it cannot reach itself."""
    directory = settings.storage.node_dir(state.node_id)
    refuse_if_diverged(directory)

    server = state.configuration.server(state.node_id)
    if server is None or server.identity != state.identity:
        return  # the cluster does not know this data directory yet, so a copy of it can do no harm
    if network.peers.runs_at((server.host, server.raft_port), state.configuration.cluster_id):
        error = DivergedError(
            f"this data directory is a copy: node {server.id} is running at {server.host}:{server.raft_port} "
            "with the same data. To move that node, stop it, and then copy its directory again. To create a "
            "second cluster, restore a backup"
        )
        mark_diverged(directory, error)
        raise error


def _new_network(
    loop: Loop, identity: Identity, certificates: Certificates | None, on_fatal: OnFatal
) -> PeerNetwork:
    """Return the node's network. It neither listens nor connects until its start() is called."""
    mode = loop.application.mode
    cluster = loop.settings.cluster
    member = loop.settings.member(loop.node_id)
    # A restored node is a second cluster on purpose, so the old cluster's nodes must not stop it.
    is_lone_founder = [founder.id for founder in identity.founding] == [member.id] and not identity.cluster_id
    return PeerNetwork(
        loop.node_id,
        identity.cluster,
        {},  # the members' addresses, which are set once the log has been read
        member.host,
        member.raft_port,
        on_fatal,
        run_id=loop.run_id,
        identity=identity.identity,  # the random id of this node's data directory
        # identity.json has a cluster id only if the directory was restored from a backup.
        restored=bool(identity.cluster_id),
        on_second_cluster=partial(_stop_second_cluster, mode, on_fatal) if is_lone_founder else None,
        on_superseded=partial(_stop_superseded, loop, on_fatal),
        listen_on=cluster.listen or member.host,
        certificates=certificates,
        listed={listed.id: (listed.host, listed.raft_port) for listed in cluster.nodes},
        confirmations=loop.confirmations,
        message_types=loop.application.message_types,
        mode=mode,
        on_client=loop.node.handle_client if loop.application.serves_raft_clients else None,
    )


def _stop_second_cluster(mode: Mode, on_fatal: OnFatal, hello: Hello) -> None:
    """Stop a node that has founded a cluster instead of joining one, because it lists only itself."""
    fix = mode.replace.replace("{id}", str(hello.to_id))
    error = DivergedError(
        f"node {hello.to_id} has founded a cluster alone, but it belongs to the cluster of node "
        f"{hello.from_id} at {hello.host}:{hello.raft_port}, which lacks every write that this node has "
        f"accepted. List all members in its cluster.nodes, and then {fix}"
    )
    on_fatal(current_thread().name, error)


def _stop_superseded(loop: Loop, on_fatal: OnFatal, peer_id: int, address: Address) -> None:
    """Stop a node whose cluster was given up. With other such nodes, it could otherwise serve old values."""
    server = loop.core.state.configuration.server(peer_id)
    if server is None or not server.identity or (server.host, server.raft_port) != address:
        return  # no member is known to have run there, so that machine may only rehearse a restore

    host, port = address
    error = DivergedError(
        f"the cluster of node {loop.node_id} has been replaced by a restored one, whose node {peer_id} runs "
        f"at {host}:{port}. To join that cluster, give this node its directory from the restore, or remove "
        "it there and add it with an empty one. If the restore was a mistake, stop the restored nodes, and "
        f"delete {DIVERGED_NAME} in the old nodes' directories"
    )
    on_fatal(current_thread().name, error)
