"""Publishes a node's status, as an immutable NodeStatus that is replaced when one of its values changes."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable

from ..application.application import Application
from ..application.replicated import ReplicatedMachine
from ..core.configuration import Configuration
from ..core.core import RaftCore
from ..core.reconfiguration import is_promotion_due
from ..core.state import NEVER, CoreOptions, CoreState, Role
from ..peers.confirmations import Confirmations
from ..peers.members import OUTDATED_DISK
from ..settings import Member, Settings
from ..settings.modes import how_to_replace
from ..status import NodeStatus, Obstacle, Timing, describe_wait, normal_lag_entries, status_before_start
from .clock import LogClock
from .digests import DigestComparison
from .disk_trouble import FullDisk
from .interfaces import Network
from .pings import PingBoard
from .requests import Requests
from .snapshot_receiver import SnapshotReceiver
from .snapshots import Snapshots

_logger = logging.getLogger(__name__)

MAX_BUSY_MS = 2500.0  # of long work, for a node that is ready: half of a call's default timeout
STRANDED_TIMEOUTS = 5  # after this many election timeouts, the lack of a leader is no ordinary election


class StatusBoard:
    """Holds the latest NodeStatus. Owned by the thread that runs the Raft loop.

    Any thread may read `current`. `has_responded(peer)` returns whether the peer replies to pings."""

    def __init__(
        self,
        settings: Settings,
        run_id: str,
        core: RaftCore,
        machine: ReplicatedMachine,
        application: Application,
        snapshots: Snapshots,
        snapshot_receiver: SnapshotReceiver,
        full_disk: FullDisk,
        digests: DigestComparison,
        pings: PingBoard,
        log_clock: LogClock,
        requests: Requests,
        network: Network,
        confirmations: Confirmations,
        *,
        has_responded: Callable[[int], bool],
    ) -> None:
        self._settings = settings
        self._priority = settings.member(core.state.node_id).priority
        self._run_id = run_id
        self._started_s = time.monotonic()
        self._state = core.state
        self._machine = machine
        self._snapshots = snapshots
        self._snapshot_receiver = snapshot_receiver
        self._full_disk = full_disk
        self._digests = digests
        self._pings = pings
        self._log_clock = log_clock
        self._application = application
        self._meter = application.meter
        self._requests = requests
        self._network = network
        self._confirmations = confirmations
        self._has_responded = has_responded
        self._inputs: object = None  # the values from which `current` was built
        self._leader: int | None = None  # the last known leader
        self._logged_founders: tuple[int, ...] = ()  # the missing founders in the latest warning
        self._stranded_ms = core.state.now  # since when _is_stranded() holds; NEVER once that is logged
        self._free_ms = core.state.now  # when the machine was last seen without long work
        self._members: tuple[Configuration, tuple[Member, ...]] | None = None  # the cache of _members_of
        self.leader_commit = 0  # the highest commit index that a leader has sent to this node
        self.current: NodeStatus = status_before_start(settings, core.state.node_id, run_id)

    def publish(self) -> None:
        """Replace `current` if any of its values has changed."""
        state = self._state
        configuration = state.configuration

        # Compute the values that are not plain attributes.
        silent = tuple(peer for peer in configuration.peers(state.node_id) if not self._has_responded(peer))
        has_quorum = state.role is not Role.LEADER or state.leader_is_alive()
        pending = self._requests.pending()
        match = tuple((peer, progress.match_index) for peer, progress in state.progress.items())
        refusal = self._refusal()
        obstacle = self._obstacle()
        missing_founders = self._missing_founders()
        outdated = self._requests.versions.outdated_members()
        clocks = self._log_clock.ahead_s()

        self._explain_wait(missing_founders)

        # Stop if nothing has changed since the last call.
        inputs = (
            state.role,
            state.term,
            state.leader_id,
            state.voted_for,
            state.commit_index,
            state.log.first_index,
            state.log.last_index,
            state.options.round_trip_ms,
            configuration,
            self._machine.applied_index,
            self._machine.advice,
            self._snapshots.index,
            self._snapshots.running,
            self._digests.agreed_index,
            self._digests.is_disputed,
            self._meter.figures,
            self._pings.heard,
            self._log_clock.held,
            silent,
            has_quorum,
            pending,
            match,
            refusal,
            obstacle,
            missing_founders,
            outdated,
            clocks,
        )
        if inputs == self._inputs:
            return

        # Log a new refusal, and count a new leader.
        is_first_status = self._inputs is None
        if refusal and (is_first_status or refusal != self.current.refusal):
            _logger.error("node %d: %s", state.node_id, refusal)
        self._inputs = inputs
        if state.leader_id not in (None, self._leader):
            self._leader = state.leader_id
            self._meter.leader_changes += 1

        # Build the status, and publish it with a single assignment.
        self.current = NodeStatus(
            node_id=state.node_id,
            cluster_name=self._settings.cluster.name,
            cluster_id=state.committed_configuration.cluster_id,
            run_id=self._run_id,
            started_monotonic_s=self._started_s,
            role=_role_of(state),
            term=state.term,
            leader_id=state.leader_id,
            voted_for=state.voted_for,
            has_quorum=has_quorum,
            commit_index=state.commit_index,
            applied_index=self._machine.applied_index,
            last_log_index=state.log.last_index,
            first_log_index=state.log.first_index,
            snapshot_index=self._snapshots.index,
            snapshotting=self._snapshots.running,
            refusal=refusal,
            advice=self._machine.advice,
            members=self._members_of(configuration),
            voters=configuration.voters,
            learners=configuration.learners,
            waiting=_waiting_learners(configuration, silent) if self._application.is_managed else (),
            missing_founders=missing_founders,
            outdated=outdated,
            silent=silent,
            match=match,
            last_digest_index=self._digests.agreed_index,
            disputed=self._digests.is_disputed,
            obstacle=obstacle,
            rules=self._machine.rules,
            newest_rules=self._machine.newest_rules,
            pending_requests=pending,
            log_time_ms=self._machine.at_ms,
            log_time_held=self._log_clock.held,
            clocks_ahead_s=clocks,
            priority=self._priority,
            timing=_timing_of(state.options),
            figures=self._meter.figures,
            heard=tuple(heard for heard in self._pings.heard if configuration.has(heard.peer)),
        )

    def _obstacle(self) -> str:
        """Return the value of an Obstacle, or "". Loop.obstacle() has those of a blocked worker."""
        state = self._state
        if not self._machine.is_busy:
            self._free_ms = state.now
        if state.log.is_nearly_full or self._full_disk.blocked:
            return Obstacle.DISK_FULL.value
        if state.now - self._free_ms > MAX_BUSY_MS:
            return Obstacle.BUSY.value

        leader_id = state.leader_id
        if leader_id is None:
            return ""
        if leader_id != state.node_id and (not state.leader_is_alive() or self._pings.silent(leader_id)):
            return Obstacle.LEADER_SILENT.value
        return Obstacle.BEHIND.value if self._is_behind() else ""

    def _is_behind(self) -> bool:
        """Return whether this node must catch up before it serves calls."""
        if self._snapshot_receiver.incoming is not None:
            return True
        if self._requests.behind or self._machine.is_below_floor or not self._requests.is_member():
            return True
        lag = max(self.leader_commit, self._state.log.last_index) - self._machine.applied_index
        return lag > normal_lag_entries(self._state.options.round_trip_ms)

    def _missing_founders(self) -> tuple[int, ...]:
        """Return the nodes whose absence keeps a new cluster from electing its first leader."""
        state = self._state
        if not state.awaits_founders():
            return ()
        peers = state.configuration.peers(state.node_id)
        return tuple(peer for peer in peers if not self._network.connected(peer))

    def _explain_wait(self, missing_founders: tuple[int, ...]) -> None:
        """Log once why a node with a new data directory finds no leader."""
        state = self._state
        # Before its first election timeout, a new node may still learn that it joins an existing cluster.
        if state.role is Role.PRE_CANDIDATE and missing_founders not in ((), self._logged_founders):
            self._logged_founders = missing_founders
            _logger.warning("node %d %s", state.node_id, describe_wait(missing_founders))

        if not self._is_stranded():
            self._stranded_ms = state.now
        elif state.now - self._stranded_ms >= STRANDED_TIMEOUTS * state.options.election_timeout_max_ms:
            self._stranded_ms = NEVER
            _logger.warning(
                "node %d cannot vote: its data directory is new, but the cluster is not. If most nodes have "
                "lost their data for good, stop all nodes, and %s",
                state.node_id, self._application.mode.lost_majority,
            )  # fmt: skip

    def _is_stranded(self) -> bool:
        """Return whether this empty node reaches a majority of an existing cluster, but no leader."""
        state = self._state
        if state.leader_id is not None or not (state.founded and state.is_founding()):
            return False
        connected = filter(self._network.connected, state.configuration.voters)
        return state.configuration.has_quorum((state.node_id, *connected))

    def _refusal(self) -> str:
        """Return why the other nodes permanently reject this node, and the fix. Normally return "".

        Peers reject a node whose data directory is not the one that their log records for its id. That
        rejection is no longer reported once this node's log records its current directory."""
        state = self._state
        mode = self._application.mode
        if self._confirmations.is_outdated:  # the peers have seen a later state than this disk has
            return f"refused by the others, it {OUTDATED_DISK}: {how_to_replace(mode, state.node_id)}"

        # Peers report that this node is no member, although its own log still lists it.
        if (
            self._application.is_managed
            and self._network.peers.not_member_according_to
            and _is_recorded(state)
        ):
            return f"it was replaced or removed while it was unreachable: {mode.rejoin}"

        # The peers expect another data directory under this node's id.
        if not self._network.peers.other_identity_expected or _is_recorded(state):
            return ""
        return f"refused by the others, its data directory is new: {how_to_replace(mode, state.node_id)}"

    def _members_of(self, configuration: Configuration) -> tuple[Member, ...]:
        """Return the members with their addresses. Use config.yaml until the configuration has addresses."""
        if not configuration.servers:
            return self._settings.cluster.nodes

        if self._members is None or self._members[0] is not configuration:
            members = tuple(
                Member(
                    id=server.id,
                    host=server.host,
                    raft_port=server.raft_port,
                    client_port=server.client_port,
                    http_port=server.http_port,
                )
                for server in configuration.servers
            )
            self._members = (configuration, members)
        return self._members[1]


def _is_recorded(state: CoreState) -> bool:
    """Return whether this node's log records the node as a member with its current data directory."""
    return state.configuration.identity_of(state.node_id) == state.identity


def _waiting_learners(configuration: Configuration, silent: tuple[int, ...]) -> tuple[int, ...]:
    """Return the reachable learners if too few of them exist for a promotion, and otherwise nothing.

    Learners are promoted only to reach an odd number of voters. With 3 voters, for example, a single learner
    waits for a second one. The result therefore has at most one learner."""
    learners = tuple(learner for learner in configuration.learners if learner not in silent)
    return () if is_promotion_due(len(configuration.voters), len(learners)) else learners


def _timing_of(options: CoreOptions) -> Timing:
    return Timing(
        round_trip_ms=int(options.round_trip_ms),
        election_timeout_ms=(int(options.election_timeout_min_ms), int(options.election_timeout_max_ms)),
        heartbeat_interval_ms=int(options.heartbeat_interval_ms),
        request_deadline_ms=int(options.request_deadline_ms),
    )


def _role_of(state: CoreState) -> str:
    """Return the role for NodeStatus. A follower without a vote is either "learner" or "removed"."""
    configuration = state.configuration
    if state.role is not Role.FOLLOWER or state.node_id in configuration.voters:
        return state.role.value
    return "learner" if state.node_id in configuration.learners else "removed"
