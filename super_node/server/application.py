"""The product's hooks in the Raft loop: the keys and the ledger, Redis clients, pub/sub and scoring.

The *worker* is the thread that runs the loop. raft/application/application.py describes when the worker calls
each hook. server/assembly.py has the product's ports and its other threads.

A *follower* here is a scored service, not a Raft follower. The *ledger* is the part of the replicated state
that has the followers, their points and their pay. Followers are scored in *intervals*, which the leader
opens and closes with internal commands, whose names begin with "~" (fleet/intervals.py).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Final, cast

from super_node.checks.rounds import Tester
from super_node.clients.mailbox import Mailbox
from super_node.clients.port import ClientPort
from super_node.clients.request import ClientRequest
from super_node.commands import PLAIN, READ, Arguments, Command, Error, RefusedError, lookup
from super_node.fleet.board import BoardScan
from super_node.fleet.config_files import ConfigFiles
from super_node.fleet.health_checks import HealthChecks
from super_node.fleet.intervals import IntervalKeeper
from super_node.fleet.messages import Configured, FindingsReport, TrialReply, TrialRequest
from super_node.fleet.projector_feed import ProjectorFeed
from super_node.fleet.summary import LedgerSummary
from super_node.fleet.trials import Trials
from super_node.machine.machine import Machine
from super_node.machine.prerelease_marks import refuse_state
from super_node.operations.settings import NodeSettings
from super_node.raft import status as raft_status
from super_node.raft.application.application import Application
from super_node.raft.application.request import NEVER, Request
from super_node.raft.peers.messages import ApplicationMessage, Pong
from super_node.raft.worker.access import NodeAccess
from super_node.security.users import Users
from super_node.server import raft_commands  # noqa: F401  # defines the RAFT commands
from super_node.server.key_reads import KeyReads
from super_node.server.mode import PRODUCT
from super_node.server.page_copier import PageCopier
from super_node.server.pong import FiguresPong
from super_node.server.relay import Delivered, Published, Relay
from super_node.server.snapshot_streams import SnapshotStreams
from super_node.settings import Settings
from super_node.status.meter import Meter
from super_node.status.node_status import NodeStatus, extended

MESSAGE_TYPES = (FiguresPong, Published, Delivered, FindingsReport, Configured, TrialRequest, TrialReply)

# The worker applies only a limited number of commands in one iteration of its loop. Scoring one follower
# counts as this many commands. One ~PIECE entry, which scores a part of an interval, then uses up the limit.
COMMANDS_PER_FOLLOWER: Final = 20

# The most events that one iteration publishes. A single entry can produce many events at once.
MAX_EVENTS_PER_ITERATION = 2000

# An idle leader without peers sends no heartbeats, but still wakes up at least once in this fraction of an
# interval (0.6 s of a minute). A late wake-up shows that the process was suspended: see stalled().
STALL_TOLERANCE_FRACTION = 0.01

Publish = Callable[[str, str], None]  # sends a payload to this node's subscribers of a channel


class ServerApplication(Application):
    """The product's implementation of the Raft library's Application interface.

    Only the worker may call a method, unless the method's docstring allows other threads. The constructor
    raises ValueError if the users file is invalid."""

    def __init__(self, raft: NodeAccess) -> None:
        if not isinstance(raft.settings, Settings):
            raise TypeError("without a machine, settings must be the result of super_node.load_settings()")
        raft.settings.cluster.require_all_ports()
        self.server_meter = Meter()
        super().__init__(self.server_meter)
        self.raft = raft
        self.settings = raft.settings  # as in config.yaml: see current_settings()
        self.mode = PRODUCT
        self.owns_process = True
        self.is_managed = self.settings.cluster.managed
        self.message_types = MESSAGE_TYPES
        self.stall_tolerance_ms = STALL_TOLERANCE_FRACTION * self.settings.rewards.interval_ms
        self.member = self.settings.member(raft.node_id)
        self.users = Users(self.settings.security.users_file)
        self.mailbox = Mailbox()
        self.client_port: ClientPort | None = None
        # The name of each node's location, by node id, as server/notifier.py has cached it on disk. A node
        # that restarts without a quorum cannot apply its log, so its ledger may lack these names.
        self.saved_sites: dict[int, str] = {}
        # Returns the commands that a new leader proposes first. They come from server/successor_watch.py.
        self.first_commands: Callable[[], list[Arguments]] = list
        # Returns the error for a command that pays, while the cluster may have a later history.
        self.why_not_paying: Callable[[], Error | None] = lambda: None
        self._ledger_fields: dict[str, object] = {}  # of the status; replaced as a whole, for other threads
        self._unpublished_events: deque[tuple[str, str]] = deque()  # each event's channel and payload

    def built(self) -> None:
        self.machine = cast(Machine, self.raft.machine)

    def attach(self, publish: Publish, tester: Tester | None) -> None:
        """Create the components that work on the machine. Call this after built().

        `tester` runs the health checks. If it is None, no service is probed."""
        raft = self.raft
        machine = self.machine
        self._publish = publish
        identity = raft.identity  # only a restore sets its cluster id
        restored_s = datetime.fromisoformat(identity.created_at).timestamp() if identity.cluster_id else 0
        self._settings = NodeSettings(self.settings, restored_at=int(restored_s) * 1000)
        self.users.follow(machine.users.lines)

        # Relay requires each run of the process to number its pub/sub stream from a distant position. 48 bits
        # of the random run id, shifted by 14, give a position below 2**62.
        first_position = int(raft.run_id[:12], 16) << 14
        self.relay = Relay(raft, self.mailbox, first_position)
        self.snapshot_streams = SnapshotStreams(raft.snapshots)
        self._key_reads = KeyReads(machine, raft)
        self._page_copier = PageCopier(machine)

        self.health_checks = HealthChecks(raft, machine, tester)
        self._config_files = ConfigFiles(self.settings, raft, machine)
        self.intervals = IntervalKeeper(self.settings, raft, machine, self.health_checks, self._config_files)
        self.feed = ProjectorFeed(raft.wake)
        self.board = BoardScan(machine)
        self._summary = LedgerSummary(machine)
        self._trials = Trials(raft, machine, tester, self.settings.rewards.interval_ms)

        executors = (raft, self.snapshot_streams, self.board, self._summary, self._trials)
        # The objects that execute commands, by class. A command's description names the class in `on`.
        self.executors: dict[type, object] = {type(executor): executor for executor in executors}

    # --- the state machine ----------------------------------------------------------------------------

    def new_machine(self) -> Machine:
        return Machine(self.settings.cluster.name)

    def load_machine(
        self, chunks: Iterable[bytes], source: str, on_progress: Callable[[int, int], None] | None
    ) -> Machine:
        return Machine.load(self.settings.cluster.name, refuse_state(chunks, source), on_progress)

    def after_apply(self, took_ms: float) -> int:  # noqa: ARG002
        """Queue the ledger's events for publishing, and activate changed users.

        Return the cost of the entry's work on followers, counted in ordinary commands."""
        machine = self.machine
        events = machine.ledger.events
        replay_index = self.raft.replay_index
        new_events = events.take()
        # The entries up to `replay_index` are being replayed after a restart, so their events are dropped.
        if machine.applied_index > replay_index:
            self._unpublished_events.extend(new_events)
        elif machine.applied_index == replay_index:
            # The log has now been replayed. An earlier run has already counted these entries in its metrics.
            events.forget_counts()

        if self.users.replicated is not machine.users.lines:  # a snapshot was installed
            self.users.follow(machine.users.lines)
        elif machine.users.changed:
            self.users.follow(machine.users.lines, machine.users.changed)
            machine.users.changed.clear()

        follower_count = events.worked_on
        events.worked_on = 0
        # The worker is about to fork a child that hashes the state. That counts as work on every follower.
        if machine.digest_due:
            follower_count += len(machine.ledger.followers.in_order)
        return follower_count * COMMANDS_PER_FOLLOWER

    # --- clients --------------------------------------------------------------------------------------

    def read_clients(self, events: list[tuple[int, int]]) -> list[Request]:
        return [] if self.client_port is None else self.client_port.receive(events)

    def disconnect_clients(self) -> None:
        if self.client_port is not None:
            self.client_port.close()

    def new_request(self, commands: list[list[bytes]], protocol: int) -> Request | None:
        if protocol not in (2, 3):  # RESP2 or RESP3
            return None
        writes = not all(_is_client_read(arguments) for arguments in commands)
        return ClientRequest(commands, writes, protocol)

    def read(self, request: Request, at_ms: int) -> None:
        assert isinstance(request, ClientRequest)
        self._key_reads.reply(request, at_ms)

    def execute(self, request: Request, now: float) -> None:
        assert isinstance(request, ClientRequest) and request.command is not None
        try:
            request.command.function(self.executors[request.command.on], request, now)
        except RefusedError as refused:
            request.fail(refused.error)

    def flush(self, now: float) -> float:
        """Publish events, continue the reads of expired keys, close idle backup streams, and relay pub/sub.

        Return the time at which there is more to send."""
        if self._unpublished_events:
            for _ in range(min(len(self._unpublished_events), MAX_EVENTS_PER_ITERATION)):
                self._publish(*self._unpublished_events.popleft())
        if self._key_reads.waiting:
            self._key_reads.flush()
        if self.snapshot_streams.open:
            self.snapshot_streams.expire(now)

        due_ms = NEVER
        if self.mailbox.outgoing or self.mailbox.delivered:
            self.relay.advance(now)
            due_ms = self.relay.next_deadline()
        return now if self._unpublished_events else due_ms

    # --- periodic work --------------------------------------------------------------------------------

    def leader_tick(self, now: float, at_ms: int) -> bool:
        """Open and close intervals, and pass the ledger's changed rows to the projector for MongoDB.

        Return False if this leader's earlier commands were not applied yet."""
        was_established = self.intervals.established
        # A leader whose state is disputed refuses reports, and must not pass that state to MongoDB.
        has_quorum = self.raft.has_quorum()
        if self.raft.lacks_space() or not has_quorum:
            self.intervals.excuse()
        if not self._may_propose():
            return was_established

        # Do not check _may_propose() again between advance() and serve(). advance() may propose a command in
        # every call, so the check could always fail, and MongoDB would never get a batch.
        self.intervals.advance(now, at_ms)
        projected_index = self.feed.serve(
            self.machine.ledger,
            self.machine.applied_index if has_quorum else None,
            self.raft.cluster_id,
            now,
        )
        # ~PROJECTED records that MongoDB has every change up to this log index.
        if projected_index is not None:
            self.raft.propose_internal([b"~PROJECTED", b"%d" % projected_index])
        return was_established

    def tick(self, now: float, at_ms: int) -> bool:
        """Probe the services, and continue the scans for the web pages. Return whether work remains."""
        # After personal data is erased, a new snapshot must replace the files that still contain the data.
        self.raft.erase_up_to(self.machine.ledger.erased_index)
        self._page_copier.advance(self.raft.forks())

        if not self.machine.is_below_floor:
            self.health_checks.advance(now, at_ms)
            self._config_files.compare(now)
        self._trials.advance(now)
        return self._summary.advance() | self.board.advance()  # `|` instead of `or`, so that both run

    def next_deadline(self, now: float, at_ms: int) -> float:
        due_ms = min(self.health_checks.next_deadline(), self._trials.next_deadline())
        if self.raft.leads and self._may_propose():
            return min(due_ms, self.intervals.next_due_ms(now, at_ms))
        return due_ms

    def _may_propose(self) -> bool:
        """Return whether this leader has free disk space, and has applied its previous command."""
        return self.intervals.established and not self.raft.lacks_space()

    # --- the cluster's events -------------------------------------------------------------------------

    def leader_elected(self, now: float, at_ms: int) -> None:
        """Announce the new leader to subscribers.

        If this node is the leader, also propose ~TERM, which records the reward policy and the members. It
        precedes every client's command in this term."""
        raft = self.raft
        if raft.leads:
            self.intervals.begin_leadership(now, at_ms, self.first_commands())
        self._publish("cluster", f"leader {raft.leader_id} term {raft.term}")

    def stepped_down(self) -> None:
        self.feed.reset()

    def members_changed(self) -> None:
        self.intervals.members_changed(self.raft.configuration.servers)

    def stalled(self) -> None:
        self.intervals.excuse()  # waive the penalties, because the followers may have been unable to report

    def on_peer_message(self, sender: int, message: ApplicationMessage | Pong, now: float) -> None:
        if isinstance(message, Pong):
            self.relay.request_confirmation(sender)
            self.server_meter.allow_for_distance(self.raft.timeouts.round_trip_ms)
        elif isinstance(message, Published):
            self.relay.on_published(sender, message)
        elif isinstance(message, Delivered):
            self.relay.on_delivered(sender, message, now)
        elif isinstance(message, FindingsReport):
            self.health_checks.on_findings(sender, message)
        elif isinstance(message, Configured):
            self._config_files.receive(sender, message)
        elif isinstance(message, TrialRequest | TrialReply):
            self._trials.receive(sender, message, now)

    def disconnected(self, peer: int) -> None:
        self.relay.disconnected(peer)
        self.health_checks.disconnected(peer)
        self._trials.disconnected(peer)

    # --- status ---------------------------------------------------------------------------------------

    def publish_ledger_fields(self) -> None:
        """Copy the ledger's part of the status for other threads, before the Raft publishes its part."""
        ledger = self.machine.ledger
        self._ledger_fields = {
            "sites": self.saved_sites | ledger.sites,
            "database_lag": ledger.outbox.lag(),
            "database_state": self.server_meter.database_state,
            "unmeasured": ledger.notices.lasting_unmeasured(),
            "excused_intervals": ledger.notices.excused,
            "restored_at_ms": ledger.lineage.restored_at,
        }

    def extend_status(self, status: raft_status.NodeStatus) -> NodeStatus:
        """Return the Raft's status with the product's fields. Any thread may call this.

        The key counts are current, because INFO must include every acknowledged SET."""
        if not self._ledger_fields:  # the machine is not loaded yet
            return extended(status)
        kv = self.machine.kv
        return extended(
            status,
            keys=len(kv.values),
            keys_with_expiry=len(kv.expiries),
            expired_keys=kv.expired,
            **self._ledger_fields,
        )

    def published_status(self) -> NodeStatus:
        """Return the status as the worker last published it: see NodeAccess.published. Any thread."""
        return self.extend_status(self.raft.published)

    # --- queries from the client port and the product's threads ---------------------------------------

    def status(self) -> NodeStatus:
        """Return the node's status. Any thread may call this."""
        return cast(NodeStatus, self.raft.node.status())  # see super_node/node.py

    def current_settings(self) -> Settings:
        """Return the settings from config.yaml, overridden by the cluster's shared settings.

        The result is the same object until a setting changes. Any thread may call this."""
        return self._settings.current(self.machine.ledger)

    def has_replayed_log(self) -> bool:
        """Return whether the state is as new as before the start. Until then, a setting may be outdated.

        That takes a leader, unless the snapshot covers the whole log. Any thread may call this."""
        return self.machine.applied_index >= min(self.raft.replay_index, self.raft.last_index)

    def rules_in_force(self) -> int:
        """Return the rules version that is in force after the last entry that this node has applied."""
        return self.machine.rules

    def is_member(self) -> bool:
        """Return whether this node is in its own latest configuration."""
        return self.raft.configuration.has(self.raft.node_id)


def _is_client_read(arguments: Arguments) -> bool:
    """Return whether the arguments are a read-only command that a client may send."""
    plain = PLAIN.get(arguments[0])  # a shortcut for common commands, which is faster than lookup()
    if plain is not None:
        is_write = plain[2]
        if is_write:  # nearly every forwarded command is a plain write
            return False

    command = lookup(arguments)
    return isinstance(command, Command) and command.kind is READ
