"""Opens a node's data directory, and creates its network, as the settings describe them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from threading import current_thread

from super_node.settings import Settings

from .core.state import CoreState
from .modes import Mode, mode_of
from .peers.handshake import Hello
from .peers.messages import ApplicationMessage
from .peers.network import PeerNetwork
from .security.certificates import Certificates
from .storage.disk import Disk
from .storage.diverged import mark_diverged, refuse_if_diverged
from .storage.errors import DivergedError
from .storage.identity import Identity
from .storage.node_storage import NodeStorage
from .worker.parts import OwningNode
from .worker.startup import servers_of


def check_arguments(node_id: object, settings: object) -> None:
    """Raise TypeError if an argument of RaftNode has the wrong type."""
    if not isinstance(node_id, int):
        raise TypeError(f"node_id must be an int, got {node_id!r}")
    if settings is not None and not isinstance(settings, Settings):
        raise TypeError(f"settings must be the result of load_settings(), got {settings!r}")


def open_storage(settings: Settings, node_id: int, disk: Disk, mode: Mode) -> NodeStorage:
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


def new_network(
    node: OwningNode,
    identity: Identity,
    certificates: Certificates | None,
    message_types: tuple[type[ApplicationMessage], ...],
    on_fatal: Callable[[str, BaseException], None],
) -> PeerNetwork:
    """Return the node's network. It neither listens nor connects until its start() is called."""
    cluster = node.settings.cluster
    member = node.settings.member(node.node_id)
    # A restored node is a second cluster on purpose, so the old cluster's nodes must not stop it.
    is_lone_founder = [founder.id for founder in identity.founding] == [member.id] and not identity.cluster_id
    return PeerNetwork(
        node.node_id,
        identity.cluster,
        {},  # the members' addresses, which are set once the log has been read
        member.host,
        member.raft_port,
        on_fatal,
        run_id=node.run_id,
        identity=identity.identity,  # the random id of this node's data directory
        # identity.json has a cluster id only if the directory was restored from a backup.
        restored=bool(identity.cluster_id),
        on_second_cluster=partial(_stop_second_cluster, on_fatal) if is_lone_founder else None,
        listen_on=cluster.listen or member.host,
        certificates=certificates,
        listed={listed.id: (listed.host, listed.raft_port) for listed in cluster.nodes},
        confirmations=node.confirmations,
        message_types=message_types,
    )


def _stop_second_cluster(on_fatal: Callable[[str, BaseException], None], hello: Hello) -> None:
    """Stop a node that has founded a cluster instead of joining one, because it lists only itself."""
    fix = mode_of(hello.cluster).replace.replace("{id}", str(hello.to_id))
    error = DivergedError(
        f"node {hello.to_id} has founded a cluster alone, but it belongs to the cluster of node "
        f"{hello.from_id} at {hello.host}:{hello.raft_port}, which lacks every write that this node has "
        f"accepted. List all members in its cluster.nodes, and then {fix}"
    )
    on_fatal(current_thread().name, error)
