"""Parts constructs and connects the Raft loop's components, such as the core, the router and the applier.

The parts are owned by the worker, the one thread that runs the Raft loop.
"""

from __future__ import annotations

import random
import threading
from collections.abc import Callable
from typing import Protocol

from ..application.application import Application
from ..core.configuration import Configuration, encode_configuration
from ..core.core import RaftCore
from ..peers.confirmations import Confirmations
from ..settings import Settings
from .applier import Applier
from .clock import Clock, LogClock
from .clock_check import ClockCheck
from .digests import DigestComparison
from .disk_trouble import FullDisk
from .disk_writer import DiskWriter
from .interfaces import Network, Storage
from .member_clocks import MemberClocks
from .membership import Membership
from .node_methods import NodeMethods
from .own_membership import OwnMembership
from .pings import PingBoard
from .placement import Placement
from .requests import Requests
from .router import RequestRouter
from .snapshot_receiver import SnapshotReceiver
from .snapshot_sender import SnapshotSender
from .snapshots import Snapshots
from .startup import core_options, restore, warn_of_differences
from .status_board import StatusBoard
from .versions import Versions


class OwningLoop(Protocol):
    """The attributes of the Loop that the parts use."""

    node: NodeMethods
    node_id: int
    run_id: str
    settings: Settings
    clock: Clock
    rng: random.Random
    confirmations: Confirmations
    worker_ends: threading.Event


class Parts:
    """The core, the state machine, and the parts that connect them to clients, peers and the disk.

    `founding` is the configuration before the first log entry. `while_full` is called repeatedly while a
    write waits for disk space. The constructor loads the newest snapshot, and raises StorageError or
    OtherReleaseError if that fails.
    """

    def __init__(
        self,
        loop: OwningLoop,
        application: Application,
        storage: Storage,
        network: Network,
        founding: Configuration,
        while_full: Callable[[float, float], None],
    ) -> None:
        settings = loop.settings
        member = settings.member(loop.node_id)
        meter = application.meter
        self.application = application
        self.storage = storage
        self.network = network
        self.rng = loop.rng

        machine, applied_configuration, snapshot_index = restore(
            storage.snapshots, self.application, founding
        )
        self.machine = machine
        self.core = _new_core(
            loop, storage, applied_configuration, snapshot_index, application.log_cache_bytes
        )
        state = self.core.state
        # Handshakes compare these values with what the peers remember of this node. Lower values here mean
        # that the disk was restored to an older state.
        loop.confirmations.own = state.term, state.log.last_index
        if not application.is_managed:  # the operator maintains the list of members in config.yaml
            warn_of_differences(settings.cluster.nodes, state.configuration, loop.node_id, application.mode)

        self.own_membership = OwnMembership(state, network.peers, member, application.mode)
        self.own_membership.connect_members()
        self.versions = Versions(state, machine, network)
        network.update_admission(None, False, self.versions.required())  # no leader yet; admit only members
        self.router = self._new_router(loop)
        self.disk = DiskWriter(storage, loop.clock, while_full, meter, loop.worker_ends)
        self.full_disk = FullDisk(self.core, storage.log, self.router, meter)

        self.pings = PingBoard(meter)
        self.placement = Placement(state, self.pings, meter, member.priority)
        self.log_clock = LogClock(loop.clock, meter, MemberClocks(state, self.pings))
        self.clock_check = ClockCheck(state, self.pings, self.log_clock, meter)

        self._build_machine_parts(loop, applied_configuration)
        self.board = self._new_board(loop)

    def _new_router(self, loop: OwningLoop) -> RequestRouter:
        # A random start, so that no earlier run has used the ids. It is below 2**62, so the ids fit 64 bits.
        first_request_id = loop.rng.getrandbits(48) << 14
        new_cluster_id = f"{loop.rng.getrandbits(128):032x}"
        limit = loop.settings.limits.max_pending_requests
        requests = Requests(self.core.state, self.machine, self.versions, self.network.poller, limit)
        membership = Membership(
            self.core,
            self.network.peers,
            requests,
            new_cluster_id,
            is_managed=self.application.is_managed,
            mode=self.application.mode,
        )

        return RequestRouter(
            self.core,
            self.machine,
            self.application,
            requests,
            membership,
            self.network,
            loop.clock,
            first_request_id=first_request_id,
            origin=f"{loop.node_id}.{loop.run_id[:20]}",  # unique, because `run_id` is random at each start
        )

    def _build_machine_parts(self, loop: OwningLoop, applied_configuration: Configuration) -> None:
        """Build the parts that apply entries, compare hashes of the state, and take and send snapshots."""
        storage = self.storage
        self.digests = DigestComparison(
            self.core,
            self.machine,
            self.network,
            interval_s=loop.settings.raft.digest_interval_s,
            mode=self.application.mode,
        )
        self.applier = Applier(
            self.core,
            self.machine,
            self.application,
            self.router.proposals,
            self.digests,
            loop.clock,
            encode_configuration(applied_configuration),
            replay_index=storage.log.last_index,
        )
        self.snapshot_sender = SnapshotSender(self.core.state, storage.snapshots, self.network)
        self.snapshot_receiver = SnapshotReceiver(
            self.core, self.application, self.applier, storage, self.network
        )
        self.snapshots = Snapshots(
            self.machine,
            storage.snapshots,
            storage.log,
            self.applier,
            every_entries=loop.settings.storage.snapshot_every_entries,
            sender=self.snapshot_sender,
        )

    def _new_board(self, loop: OwningLoop) -> StatusBoard:
        return StatusBoard(
            loop.settings,
            loop.run_id,
            self.core,
            self.machine,
            self.application,
            self.snapshots,
            self.snapshot_receiver,
            self.full_disk,
            self.digests,
            self.pings,
            self.log_clock,
            self.router.requests,
            self.network,
            loop.confirmations,
            has_responded=loop.node.has_responded,
        )

    def close(self) -> None:
        """Release the files, jobs and tasks of snapshots and digests."""
        self.machine.cancel_work()
        self.digests.close()
        self.snapshots.close()
        self.snapshot_sender.close()
        self.snapshot_receiver.close()


def _new_core(
    loop: OwningLoop,
    storage: Storage,
    applied_configuration: Configuration,
    snapshot_index: int,
    cache_bytes: int,
) -> RaftCore:
    return RaftCore(
        loop.node_id,
        applied_configuration,
        storage.log,
        hard_state=storage.hard_state,
        options=core_options(loop.settings.raft, cache_bytes),
        rng=loop.rng,
        now=loop.clock.monotonic_ms(),
        identity=storage.identity.identity,
        snapshot_index=snapshot_index,
        later_configurations=storage.log.configurations(),
    )
