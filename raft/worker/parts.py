"""Builds the parts that the worker owns, on a data directory and a network that are already open."""

from __future__ import annotations

import random
import threading
from collections.abc import Callable
from typing import Protocol

from super_node.clients.mailbox import Mailbox
from super_node.raft.core.configuration import Configuration, encode_configuration
from super_node.raft.core.core import RaftCore
from super_node.raft.peers.confirmations import Confirmations
from super_node.raft.worker.clock import Clock, LogClock
from super_node.raft.worker.clock_check import ClockCheck
from super_node.raft.worker.digests import DigestComparison
from super_node.raft.worker.disk_trouble import FullDisk
from super_node.raft.worker.disk_writer import DiskWriter
from super_node.raft.worker.interfaces import Network, Storage
from super_node.raft.worker.member_clocks import MemberClocks
from super_node.raft.worker.own_membership import OwnMembership
from super_node.raft.worker.pings import PingBoard
from super_node.raft.worker.placement import Placement
from super_node.raft.worker.relay import Relay
from super_node.raft.worker.router import RequestRouter
from super_node.raft.worker.snapshot_receiver import SnapshotReceiver
from super_node.raft.worker.snapshot_sender import SnapshotSender
from super_node.raft.worker.snapshots import Snapshots
from super_node.raft.worker.startup import core_options, restore, warn_of_differences
from super_node.raft.worker.status_board import StatusBoard
from super_node.raft.worker.writes import Applier, Publish
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.status.meter import Meter


class OwningNode(Protocol):
    """What the parts need from their RaftNode."""

    node_id: int
    run_id: str
    settings: Settings
    clock: Clock
    rng: random.Random
    meter: Meter
    mailbox: Mailbox
    users: Users
    confirmations: Confirmations
    worker_ends: threading.Event

    def has_responded(self, raft_member: int) -> bool: ...


class Parts:
    """The core, the state machine, and the parts that connect them to clients, peers and the disk.

    founding: the configuration before the first log entry. publish(channel, payload): notifies this node's
    subscribers. while_full: see DiskWriter. Raises what `restore` raises.
    """

    def __init__(
        self,
        node: OwningNode,
        storage: Storage,
        network: Network,
        founding: Configuration,
        publish: Publish,
        while_full: Callable[[float, float], None],
    ) -> None:
        settings, meter = node.settings, node.meter
        machine, applied, snapshot_index = restore(storage.snapshots, settings.cluster.name, founding)
        core = _new_core(node, storage, applied, snapshot_index)
        state = core.state
        node.confirmations.own = state.term, state.log.last_index
        if not settings.cluster.managed:
            warn_of_differences(settings.cluster.nodes, state.configuration, node.node_id)
        self.core, self.machine, self.storage, self.network = core, machine, storage, network
        self.publish, self.rng = publish, node.rng
        self.own_membership = OwnMembership(state, network.peers, settings.member(node.node_id))
        self.own_membership.connect_members()
        network.keep_house(None, False, machine.rules)
        self.router = router = RequestRouter(
            core,
            machine,
            storage.snapshots,
            network,
            node.clock,
            max_pending=settings.limits.max_pending_requests,
            first_request_id=node.rng.getrandbits(48) << 14,  # never one of an earlier run
            origin=f"{node.node_id}.{node.run_id[:20]}",
            new_cluster_id=f"{node.rng.getrandbits(128):032x}",
            is_managed=settings.cluster.managed,
        )
        self.disk = DiskWriter(storage, node.clock, while_full, meter, node.worker_ends)
        self.full_disk = FullDisk(core, storage.log, router, meter)
        self.pings = PingBoard(meter)
        self.placement = Placement(state, self.pings, meter, settings.member(node.node_id).priority)
        self.relay = Relay(
            state, network, node.mailbox, int(node.run_id[:12], 16) << 14, node.clock.monotonic_ms
        )
        self.digests = DigestComparison(core, machine, network, interval_s=settings.raft.digest_interval_s)
        self.applier = Applier(
            core,
            machine,
            router.proposals,
            publish,
            silent_until=storage.log.last_index,
            configuration=encode_configuration(applied),
            digests=self.digests,
            users=node.users,
            clock=node.clock,
        )
        self._build_snapshots(settings)
        self.log_clock = LogClock(node.clock, meter, MemberClocks(state, self.pings))
        self.board = self._new_board(node)
        self.clock_check = ClockCheck(state, self.pings, self.log_clock, meter)

    def _build_snapshots(self, settings: Settings) -> None:
        storage = self.storage
        self.snapshot_sender = SnapshotSender(self.core.state, storage.snapshots, self.network)
        self.snapshot_receiver = SnapshotReceiver(
            self.core, self.machine, self.applier, storage, self.network
        )
        self.snapshots = Snapshots(
            self.machine,
            storage.snapshots,
            storage.log,
            self.applier,
            every_entries=settings.storage.snapshot_every_entries,
            sender=self.snapshot_sender,
        )
        self.router.takers[Snapshots] = self.snapshots.take

    def _new_board(self, node: OwningNode) -> StatusBoard:
        return StatusBoard(
            node.settings,
            node.run_id,
            self.core,
            self.machine,
            self.snapshots,
            self.digests,
            self.pings,
            self.log_clock,
            node.meter,
            self.router.requests,
            self.network,
            node.confirmations,
            has_responded=node.has_responded,
        )

    def close(self) -> None:
        """Release the files and child processes of backups and snapshots."""
        self.router.backups.close()
        self.snapshots.close()
        self.snapshot_sender.close()
        self.snapshot_receiver.close()


def _new_core(node: OwningNode, storage: Storage, applied: Configuration, snapshot_index: int) -> RaftCore:
    return RaftCore(
        node.node_id,
        applied,
        storage.log,
        hard_state=storage.hard_state,
        options=core_options(node.settings.raft),
        rng=node.rng,
        now=node.clock.monotonic_ms(),
        identity=storage.identity.identity,
        snapshot_index=snapshot_index,
        later_configurations=storage.log.configurations(),
    )
