"""A simulated process: a real RaftNode, whose turns stop whenever they touch the disk or the network.

    RaftNode.iterate ──▶ Connections, StoppingStorage ──▶ pause("fsync") ──▶ the simulation, which lets other
                                                                        nodes run, or this one die

Each turn runs in a greenlet. So a crash may come between any two effects, in the order in which the loop
carries them out; what a turn still wants to do after its process has died, it is not allowed to.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, ClassVar, Protocol, cast

from greenlet import GreenletExit, getcurrent, greenlet
from msgspec.structs import asdict

from super_node import RaftNode
from super_node.checks.rounds import Tester
from super_node.fleet.projector_feed import ProjectorFeed
from super_node.ledger.events import Events
from super_node.machine.machine import Machine
from super_node.raft.application.application import Application
from super_node.raft.core.configuration import Configuration, encode_configuration
from super_node.raft.core.core import RaftCore
from super_node.raft.core.effects import AppendLog, HardState, LogOperation, ResetLog, TruncateLog
from super_node.raft.core.messages import Entry, EntryKind, InstallSnapshot, InstallSnapshotResponse
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import ApplicationMessage, Forward, NodeMessage, PeerMessage
from super_node.raft.settings import Member, RaftSettings, StorageSettings
from super_node.raft.storage.errors import DiskFullError
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.raft.version import OtherReleaseError
from super_node.raft.worker.applier import Applier
from super_node.raft.worker.loop import Loop
from super_node.raft.worker.snapshot_receiver import Incoming, SnapshotReceiver
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from super_node.settings import ClusterSettings, LimitSettings, PayoutSettings, RewardSettings, Settings
from tests.proof.simulation.stored import CLUSTER, StoredDisk
from tests.raft.core.disk import Snapshot
from tests.raft.core.node import Observer
from tests.support.loop import build_loop

if TYPE_CHECKING:
    from tests.proof.simulation.faults import Scenario

REPEAT_MS = 100.0
MAX_PENDING = 200
AWAY_BUDGET_S = 2
READS = frozenset({b"MGET", b"KEYS", b"REWARD", b"~VERSION"})  # what clients ask without writing
EVENTS = (  # after each of them the checker looks at the core
    "receive", "tick", "propose", "read", "disk_done", "suspect", "disconnected", "not_sent", "transfer",
    "change_configuration", "snapshot_installed", "take_effects",
)  # fmt: skip
NETWORK_STEPS = ("received", "message")  # only EVENTS change the core or the disk before them
OF_SNAPSHOTS = (InstallSnapshot, InstallSnapshotResponse)
Happenings = list[tuple[str, str]]


def _run_calls(call: Callable[[], None]) -> None:
    """Run one call after another, and switch to the parent with None after each."""
    while True:
        call()
        call = getcurrent().parent.switch(None)


class Turn:
    """A call in a greenlet. stops(step): whether the call waits before that step until it is resumed."""

    _unused: ClassVar[list[greenlet]] = []  # a new greenlet for each call would cost a tenth of a schedule

    def __init__(self, call: Callable[[], None], stops: Callable[[str], bool]) -> None:
        self._stops = stops
        self._call: Callable[[], None] | None = call  # until it has begun
        self._greenlet: greenlet | None = None  # while the call is under way
        self._ended = False

    def resume(self) -> bool:
        """Run the call until it stops. Returns whether it has ended, and raises what the call raises."""
        call, self._call = self._call, None
        if call is not None:
            self._greenlet = self._unused.pop() if self._unused else greenlet(_run_calls)
        running = self._greenlet
        if running is None:
            return True
        running.parent = getcurrent()
        if isinstance(running.switch(call), str):
            return False
        self._greenlet = None
        if not running.dead:
            self._unused.append(running)
        return True

    def pause(self, step: str) -> None:
        """Called inside before each step."""
        if getcurrent() is self._greenlet:
            if self._ended:
                raise GreenletExit
            if self._stops(step):
                self._greenlet.parent.switch(step)

    def end(self) -> None:
        """The process has died: no further step."""
        self._ended = True
        if self._greenlet and getcurrent() is not self._greenlet:
            self._greenlet.parent = getcurrent()
            self._greenlet.throw(GreenletExit)


class Outside(Protocol):
    """What a machine gives its process: clocks, a network and a checker."""

    def monotonic_ms(self) -> float: ...

    def wall_ms(self) -> int: ...

    def send(self, sender: int, receiver: int, message: PeerMessage) -> bool: ...

    def newest_rules(self, peer: int) -> int: ...

    def wake(self) -> None: ...

    def tester(self) -> Tester: ...


class Watcher(Protocol):
    """Who looks at the machines of all nodes."""

    def applied(self, node: SimulatedNode, machine: Machine, events: Happenings) -> None:
        """An entry was applied, all of it; the node's record has it. events: what happened in the ledger."""

    def dumped(self, node: SimulatedNode, machine: Machine, dump: bytes) -> None:
        """A snapshot is about to be taken."""

    def loaded(self, node: SimulatedNode, machine: Machine) -> None:
        """The machine is one from a snapshot now."""

    def published(self, node: SimulatedNode, channel: str, payload: str) -> None:
        """What subscribers at this node hear."""


class SimulatedNode:
    """A machine's disk, the process that runs on it (None while it is down), and what that has applied."""

    loading = False  # see Node

    def __init__(
        self,
        node_id: int,
        scenario: Scenario,
        outside: Outside,
        disk: StoredDisk,
        observer: Observer,
        watcher: Watcher,
        identity: str,
    ) -> None:
        self.node_id = node_id
        self.scenario = scenario
        self.options = scenario.options
        self.outside = outside
        self.disk = disk
        self.observer = observer
        self.watcher = watcher
        self.identity = identity
        self.founding = scenario.configuration
        self.settings = _settings(scenario)
        self.process: Loop | None = None
        self.projector: Any = None  # tests.proof.simulation.projector.Projector, if there is a MongoDB
        self.incarnation = 0
        # That the installed release can apply: with updates every other node begins as the release before.
        self.newest_rules = OLDEST_RUNNING if scenario.updates and node_id % 2 else NEWEST
        self.stepped_back = False  # it was once the newer release
        self._sees_events = False  # the checker looks after each of the core's EVENTS
        self.turns = 0
        self.longest_round_trip_ms = 0.0  # that its timeouts have ever allowed for
        self.passed_reads_in = -1  # the last turn in which reads were passed on to a leader
        self.turn: Turn | None = None
        self.applied: list[Entry] = []
        self.applied_configuration = b""  # of the newest CONFIGURATION entry applied
        self.connections = Connections(self)
        self.load_job: Callable[[], None] | None = None
        self.loaded: Snapshot | None = None
        self.child: Iterator[None] | None = None  # writes a snapshot
        self.compact_to = 0
        self.replaced_snapshots = 0  # because they were damaged

    @property
    def running(self) -> RaftCore:
        """The core of a process that must be up."""
        assert self.process is not None, f"node {self.node_id} is down"
        return self.process.core

    @property
    def core(self) -> RaftCore | None:
        """None while the process is down."""
        return None if self.process is None else self.process.core

    @property
    def role(self) -> Role | None:
        """None while the process is down."""
        return None if self.process is None else self.process.core.state.role

    @property
    def unfinished(self) -> bool:
        """Whether the last turn has left work for the next one."""
        return self.process is not None and self.process.unfinished

    # --- life -------------------------------------------------------------------------------------------

    def start(self, rng: random.Random) -> None:
        """Start the process on what the disk holds."""
        self.incarnation += 1
        self.disk.open()
        snapshot = self.disk.snapshot
        self.applied, self.applied_configuration = list(snapshot.applied), snapshot.configuration
        self.load_job = self.loaded = self.child = None
        self.compact_to = 0
        self.connections = Connections(self)
        process = self._build(rng)
        process.core.state.options = self.options
        process.core.state.log.cache_bytes = self.disk.options.cache_bytes
        process.machine.newest_rules = self.newest_rules
        self._refuse_unknown_rules(process.machine)
        process.parts.snapshot_receiver = SimulatedReceiver(self, process)
        process.parts.snapshot_sender.repeat_ms = REPEAT_MS
        # A child process cannot write to the simulated disk, so an erasure only seals the log.
        process.parts.snapshots._retry_at = math.inf
        if self.scenario.snapshots is not None:
            process.parts.snapshot_sender.chunk_bytes = self.scenario.snapshots.chunk_bytes
        self._watch(process)
        self.process = process
        self.observer.started(self)
        if snapshot.machine:
            self.watcher.loaded(self, process.machine)

    def _build(self, rng: random.Random) -> Loop:
        """Return a node of the whole product, on this disk and these connections."""
        node = RaftNode(self.node_id, settings=self.settings, clock=Clock(self), rng=rng)
        tester = self.outside.tester()
        process = build_loop(node, StoppingStorage(self), self.connections, self.founding)
        process.application.attach(self._published, tester)
        process.application.feed = SimulatedFeed(self.connections.wake)
        return process

    def crash(self, rng: random.Random, *, power_cut: bool) -> None:
        """The process dies, perhaps in the middle of a turn."""
        if self.turn is not None:
            self.turn.end()
        self.process = self.turn = None
        self.load_job = self.loaded = self.child = None
        self.disk.crash(rng, power_cut=power_cut)

    def _watch(self, process: Loop) -> None:
        self._watch_machine(process.machine)
        with suppress(AttributeError):  # compiled code takes no patches: pause() looks then
            for name in EVENTS:
                setattr(process.core, name, self._then_look(getattr(process.core, name)))
            self._sees_events = True

    def _then_look(self, event: Callable[..., Any]) -> Callable[..., Any]:
        def watched(*arguments: Any) -> Any:
            answer = event(*arguments)
            self.look()
            return answer

        return watched

    def _watch_machine(self, machine: Machine) -> None:
        machine.sessions._limits = self.scenario.service.limits
        machine.ledger.events = WatchedEvents(self._entry_applied)

    def look(self) -> None:
        """Something may have happened in the core, or to the snapshots."""
        if self.process is not None:
            self.disk.note_newest()
            self.observer.changed(self)

    def _published(self, channel: str, payload: str) -> None:
        self.watcher.published(self, channel, payload)

    def _entry_applied(self, events: Happenings) -> None:
        assert self.process is not None
        self.look()
        self._record_entry()
        self.watcher.applied(self, self.process.machine, events)

    def _record_entry(self) -> None:
        entry = self.disk.entry(len(self.applied) + 1)
        self.observer.applying(self, entry)
        self.applied.append(entry)
        if entry.kind == EntryKind.CONFIGURATION:
            self.applied_configuration = entry.data

    # --- turns ------------------------------------------------------------------------------------------

    def begin_turn(self, received: Sequence[tuple[int, PeerMessage]], stops: Callable[[str], bool]) -> Turn:
        """A turn that has not done anything yet."""
        process = self.process
        assert process is not None
        self.turns += 1
        leads = process.core.state.role is Role.LEADER  # the heartbeat thread only wakes the worker
        if not leads and process.clock.monotonic_ms() >= process.core.next_deadline_ms():
            process.posted.append(process.core.tick)  # as the election thread does
        self.connections.woken = False
        if self.node_id in self.scenario.service.pass_reads_on and self.turns % 2:
            # As if its disk were full. This turn must not keep house: it would see that there is space.
            process.router.must_forward_reads = True
            process.housekeeping.due_ms = float("inf")
        self.turn = Turn(partial(self._iterate, process, self._looking_between(received)), stops)
        return self.turn

    def _iterate(self, process: Loop, messages: Iterator[tuple[int, PeerMessage]]) -> None:
        process.node.iterate(messages)

    def _looking_between(
        self, received: Sequence[tuple[int, PeerMessage]]
    ) -> Iterator[tuple[int, PeerMessage]]:
        """In compiled code the checker would miss what a leader commits just before it is deposed. Messages
        about snapshots have effects outside the core."""
        for message in received:
            yield message
            if not self._sees_events or isinstance(message[1], OF_SNAPSHOTS):
                self.look()

    def end_turn(self) -> float:
        """The turn is over: how long the process sleeps if nothing arrives, ms by its own clock."""
        self.look()
        process, self.turn = self.process, None
        assert process is not None
        self.longest_round_trip_ms = max(self.longest_round_trip_ms, process.core.state.options.round_trip_ms)
        if process.housekeeping.due_ms == float("inf"):
            process.housekeeping.due_ms = 0.0
        if self.connections.woken:
            return 0.0
        # The election and the heartbeat thread wake the worker at the core's next deadline.
        until_deadline = process.core.next_deadline_ms() - process.clock.monotonic_ms()
        return min(process.wait_s() * 1000, max(until_deadline, 0.0))

    def pause(self, step: str) -> None:
        """The turn under way is about to do this."""
        if self.turn is not None:
            if not self._sees_events or step not in NETWORK_STEPS:
                self.look()
            self.turn.pause(step)

    def suspect(self, peer: int) -> None:
        """Nobody listens at the peer's address."""
        self.connections.refused.append(peer)

    def ping(self) -> None:
        """Do what the ping thread does in one pass."""
        process = self.process
        assert process is not None

        def send(member: int, _now: float) -> None:
            # All threads are one here, so a direct call would date the ping at the previous turn.
            process.node.send_ping_request(member)

        for member in process.node._peers():
            if (
                self.process is process
                and process.node.is_raft_leader(member)
                and process.parts.pings.silent(member)
            ):
                process.post(partial(process.core.suspect, member))
            if self.process is process:  # waking the worker runs a turn, in which the process may die
                process.post(partial(send, member))

    def save_confirmed(self) -> None:
        """Do what the meter thread does in one pass."""
        process = self.process
        assert process is not None
        confirmations = process.confirmations
        file = self.disk.running.confirmed
        cluster_id = process.parts.board.current.cluster_id
        file.save(confirmations.marks, cluster_id, confirmations.committed_index, self.disk.platter)

        if file.committed_index >= confirmations.committed_index:  # else the disk is full
            # The witness relies on what the node has applied, not on the index that the node has chosen.
            applied_index = process.housekeeping._last_run_index
            self.disk.confirmed_index = max(self.disk.confirmed_index, applied_index)

    def transfer(self, target: int | None) -> str | None:
        return self.running.transfer(target, self.outside.monotonic_ms())

    def change_configuration(self, configuration: Configuration) -> int | str:
        return self.running.change_configuration(configuration, self.outside.monotonic_ms())

    # --- snapshots --------------------------------------------------------------------------------------

    @property
    def wants_to_replace_snapshot(self) -> bool:
        """Whether the node has found its snapshot damaged, and would fork a child if it were allowed to."""
        assert self.process is not None
        snapshots = self.process.parts.snapshots
        return snapshots._is_damaged and snapshots._is_due(math.inf)

    def begin_snapshot(self) -> bool:
        """Fork a child that writes what is applied now, if that is news or replaces a damaged snapshot."""
        process = self.process
        assert process is not None
        if self.child is not None or process.parts.snapshot_receiver.loading or not self.applied:
            return False
        if process.machine.is_busy:
            return False
        last = self.applied[-1]
        if self.disk.has_damaged_snapshot:
            # A routine snapshot would hide a node that never notices the damage.
            if not self.wants_to_replace_snapshot:
                return False
        elif last.index <= self.disk.snapshot.index:
            return False
        configuration = self.applied_configuration or encode_configuration(self.founding)
        frozen = process.machine.freeze()
        dump = b"".join(frozen.dump())
        self.watcher.dumped(self, process.machine, dump)
        snapshot = Snapshot(last.index, last.term, configuration, tuple(self.applied), dump)
        self.observer.saving(self, snapshot)
        self.child = self.disk.take(snapshot)
        return True

    def advance_snapshot(self) -> bool:
        """The child's next step, or its parent's last. Returns whether it has ended."""
        assert self.child is not None
        try:
            next(self.child)
            return False
        except StopIteration, DiskFullError:
            self.child = None

        if self.wants_to_replace_snapshot and not self.disk.has_damaged_snapshot:
            assert self.process is not None
            self.process.parts.snapshots._is_damaged = False  # as Snapshots._adopt does
            self.replaced_snapshots += 1
        return True

    def compact(self) -> None:
        """Remove at most one file of the log (Snapshots._compact)."""
        assert self.process is not None
        pinned = self.process.parts.snapshot_sender.pinned_index()
        upto = min(self.compact_to, len(self.applied), self.disk.snapshot.index)
        if pinned is not None:
            upto = min(upto, pinned)
        if upto and not self.disk.compact_to(upto) and upto == self.compact_to:
            self.compact_to = 0

    def load_now(self) -> None:
        """The thread that loads what has arrived ends now."""
        job, self.load_job = self.load_job, None
        if job is not None:
            job()

    def load_machine(self, pieces: Iterable[bytes], source: str, on_progress: None) -> Machine:
        """The machine in a snapshot that has arrived."""
        data = list(pieces)
        self.loaded = self.disk.library.snapshot_of(data)
        self.observer.saving(self, self.loaded)
        self.disk.candidates[self.loaded.index] = self.loaded
        machine = self._read_machine(data)
        self._refuse_unknown_rules(machine)
        return machine

    def _read_machine(self, data: list[bytes]) -> Machine:
        return Machine.load(CLUSTER, data)

    def _refuse_unknown_rules(self, machine: Machine) -> None:
        """As the release that is installed here would, when it reads such a snapshot."""
        if machine.rules > self.newest_rules:
            raise OtherReleaseError(f"a state of version {machine.rules} of the rules")

    def install(self, machine: Machine, configuration: bytes) -> None:
        """The core says that the snapshot counts: the machine is what was loaded."""
        assert self.loaded is not None and self.process is not None
        snapshot, self.loaded = self.loaded, None
        self.disk.note_newest()
        self.observer.loading(self, snapshot)
        self.applied, self.applied_configuration = list(snapshot.applied), snapshot.configuration
        if configuration != snapshot.configuration:
            raise AssertionError(
                f"the snapshot's header has {configuration!r}, not {snapshot.configuration!r}"
            )
        self.process.parts.applier.install(machine, configuration)
        self._watch_machine(self.process.machine)
        self.watcher.loaded(self, self.process.machine)

    def abort_snapshot(self) -> int:
        """Forget a snapshot that comes in. Returns how much of it had come."""
        assert self.process is not None
        incoming = self.process.parts.snapshot_receiver.incoming
        self.process.parts.snapshot_receiver.drop()
        self.load_job = self.loaded = None
        return 0 if incoming is None else incoming.file.size


class SimulatedReceiver(SnapshotReceiver):
    """Its thread is a job that the simulation runs when it likes, and the node hears what is installed: see
    SimulatedNode.load_machine and install."""

    def __init__(self, node: SimulatedNode, process: Loop) -> None:
        application = cast(Application, node)
        applier = cast(Applier, node)
        super().__init__(process.core, application, applier, process.parts.storage, process.parts.network)
        self.node = node

    def _start_loading(self, incoming: Incoming) -> None:
        self.node.load_job = lambda: self._load(incoming)


class WatchedEvents(Events):
    """Calls `applied` with the events of every entry, when the application takes them."""

    def __init__(self, applied: Callable[[Happenings], None]) -> None:
        super().__init__()
        self._applied = applied

    def take(self) -> Happenings:
        events = super().take()
        self._applied(events)
        return events


class SimulatedFeed(ProjectorFeed):
    """The worker's side as it is; the projector asks at one time and takes at another, and never waits."""

    def ask(self) -> None:
        """A batch is wanted."""
        self._is_waiting, self._batch = True, None

    def take(self) -> object | None:
        """The batch, if the worker has given one since."""
        batch, self._batch = self._batch, None
        if batch is not None:
            self._is_waiting = False
        return batch


# --- what the node touches ------------------------------------------------------------------------------


class Clock:
    """The machine's clocks (raft.worker.clock.Clock)."""

    def __init__(self, node: SimulatedNode) -> None:
        self.node = node
        self.monotonic_ms, self.wall_ms = node.outside.monotonic_ms, node.outside.wall_ms

    def sleep(self, _seconds: float) -> None:
        self.node.pause("disk full")


class Connections:
    """One process' connections to the others (raft.worker.interfaces.Network)."""

    cluster_exists = other_identity_expected = reached = False
    outdated: frozenset[int] = frozenset()

    def __init__(self, node: SimulatedNode) -> None:
        self.node = node
        self.peers = self.poller = self
        self.lost: list[int] = []
        self.refused: list[int] = []
        self.receiving: set[int] = set()
        self.presented: dict[int, str] = {}  # the identities of the peers whose messages have arrived
        self.batches = False
        self.woken = False

    @property
    def broken(self) -> list[int]:
        """All that has arrived is taken in when the turn looks here."""
        self.node.pause("received")
        return self.lost

    @broken.setter
    def broken(self, peers: list[int]) -> None:
        self.lost = peers

    def send(self, peer: int, message: PeerMessage) -> bool:
        """Send it at once: a process may die between any two messages."""
        node = self.node
        node.pause("message")
        if isinstance(message, NodeMessage | ApplicationMessage):
            if isinstance(message, Forward) and any(words[0] in READS for words in message.commands):
                node.passed_reads_in = node.turns
        else:
            node.observer.sending(node, peer, message)
        return node.outside.send(node.node_id, peer, message)

    def wake(self) -> None:
        """See PeerNetwork."""
        self.woken = True
        self.node.outside.wake()

    def wait(self, timeout_s: float) -> list[tuple[int, int]]:
        """No socket is ever ready: clients submit their requests."""
        return []

    def presented_identities(self) -> dict[int, str]:
        """The first leader records the founders. The operator records later members (members.py), so that
        they stay unrecorded for longer."""
        return self.presented if self.node.running.state.is_founding() else {}

    def set_members(self, members: Mapping[int, object], cluster_id: str) -> None:
        """Everybody is connected with everybody."""

    def update_admission(self, leader_id: int | None, leaderless: bool, rules: int) -> None:
        """See Simulation._are_acquainted. Nobody is refused for its rules: it has to stop at the entry."""

    def flush(self) -> None:
        """Messages leave at once here, which is the harder case for safety."""

    def waiting_bytes(self, peer: int) -> int:
        """In every fourth turn, so many that a large page must wait."""
        return 0 if self.node.turns % 4 else 1 << 30

    def connected(self, peer: int) -> bool:
        return self.newest_rules(peer) > 0

    def newest_rules(self, peer: int) -> int:
        return self.node.outside.newest_rules(peer)


class StoppingStorage:
    """The node's data directory (raft.worker.interfaces.Storage): the process may die before each write."""

    def __init__(self, node: SimulatedNode) -> None:
        self.node = node
        self.identity = SimpleNamespace(identity=node.identity, cluster_id="")
        self.log = StoppingLog(node)

    @property
    def snapshots(self) -> SnapshotStore:
        return self.node.disk.running.snapshots

    @property
    def hard_state(self) -> HardState:
        return self.node.disk.hard_state

    def save_hard_state(self, state: HardState) -> None:
        self.node.pause("hard state")
        self.node.disk.write_hard_state(state)


class StoppingLog:
    """The log on the node's disk (raft.worker.interfaces.Log)."""

    def __init__(self, node: SimulatedNode) -> None:
        self.node = node
        self.store = node.disk.running.log
        self.term, self.entries = self.store.term, self.store.entries
        self.configurations, self.free_space = self.store.configurations, self.store.free_space
        self.seal = self.store.seal

    @property
    def first_index(self) -> int:
        return self.store.first_index

    @property
    def last_index(self) -> int:
        return self.store.last_index

    def append(self, entries: Sequence[Entry]) -> tuple[int, float]:
        platter = self.node.disk.platter
        platter.before_log_sync = lambda: self.node.pause("fsync")
        try:
            self._write("append", AppendLog(list(entries)))
        finally:
            platter.before_log_sync = None
        return 0, 0.0

    def truncate_suffix(self, from_index: int) -> None:
        self._write("truncate", TruncateLog(from_index))

    def reset(self, index: int, term: int) -> None:
        self._write("reset", ResetLog(index, term))

    def _write(self, step: str, operation: LogOperation) -> None:
        self.node.pause(step)
        self.node.observer.writing(self.node, operation)
        self.node.disk.write(operation)

    def check_alive(self) -> None:
        """There is no other thread."""


def _settings(scenario: Scenario) -> Settings:
    options, policy = scenario.options, scenario.service.policy
    priorities = scenario.sites.priorities if scenario.sites else dict.fromkeys(scenario.clock_rates, 0)
    members = [
        Member(id=n, host=f"host{n}", raft_port=1, client_port=2, http_port=3, priority=priority)
        for n, priority in priorities.items()
    ]
    return Settings(
        cluster=ClusterSettings(name=CLUSTER, nodes=tuple(members)),
        raft=RaftSettings(
            election_timeout_ms=(int(options.election_timeout_min_ms), int(options.election_timeout_max_ms)),
            heartbeat_interval_ms=int(options.heartbeat_interval_ms),
            lease_reads=options.lease_reads,
            digest_interval_s=0,
        ),
        rewards=RewardSettings(
            away_budget_s=AWAY_BUDGET_S, **{k: v for k, v in asdict(policy).items() if k != "outcomes"}
        ),
        payouts=PayoutSettings(period="day"),
        limits=LimitSettings(max_pending_requests=MAX_PENDING),
        storage=StorageSettings(snapshot_every_entries=1 << 40),  # the simulation says when
    )
