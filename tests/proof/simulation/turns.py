"""How a host of the simulation lives: it starts, takes its turns, carries out their effects, and crashes."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial

from super_node.fleet.messages import FindingsReport
from super_node.raft.peers.messages import PeerMessage, Pong
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.version import OtherReleaseError
from super_node.raft.worker.disk_trouble import CHECK_MS
from super_node.raft.worker.disk_writer import RETRY_S
from super_node.runtime.rules import NEWEST
from tests.proof.simulation import disk_faults
from tests.proof.simulation.checker import Checker, violated
from tests.proof.simulation.faults import Faults, Scenario
from tests.proof.simulation.hosts import Host, Refused
from tests.proof.simulation.members import Members
from tests.proof.simulation.network import Link, Network
from tests.proof.simulation.process import SimulatedNode
from tests.proof.simulation.projector import Mongo, Projector
from tests.proof.simulation.workload import Workload
from tests.raft.storage.memory_disk import PowerLoss


class Turns:
    """A part of Simulation, which has what is declared here."""

    now: float
    calm: bool
    loses_disks: bool  # a node may return with another identity
    scenario: Scenario
    faults: Faults
    hosts: dict[int, Host]
    nodes: dict[int, SimulatedNode]
    checker: Checker
    members: Members
    network: Network
    workload: Workload
    refusals: list[StorageError]
    too_old: int
    mongo: Mongo | None
    at: Callable[[float, Callable[[], None]], None]

    def _start(self, host: Host) -> None:
        host.crash_in = None
        if self._guard(host, self._open) and host.up:
            self._run_turn(host)

    def _open(self, host: Host) -> None:
        """Start the process. A storage that is damaged is refused, or loses what nobody needs."""
        node, disk = host.node, host.node.disk
        seed = random.Random(host.rng.random())
        was_damaged = disk.damaged
        try:
            node.start(seed)
        except StorageError as error:
            if disk.platter.free is not None and disk.platter.copies_on_write and not was_damaged:
                self._crash(host)  # what was found cannot be written again: it waits for space
                return
            if disk.platter.injected or not was_damaged:
                raise
            self.refusals.append(error)
            raise Refused from error
        except DiskFullError:
            if disk.platter.free is None:
                raise
            self._crash(host)  # there is not even space for a new data directory
            return
        self.members.damaged.discard(node.node_id)
        if self.mongo is not None:
            node.projector = Projector(node, self.mongo)

    def _guard(self, host: Host, action: Callable[[Host], None]) -> bool:
        """Do what writes to the node's disk. False: its process did not survive."""
        try:
            action(host)
        except PowerLoss:
            self._crash(host)
        except Refused:
            self._replace(host)
        except OtherReleaseError as error:
            self._update(host, error)
        except StorageError:
            if not host.node.disk.platter.injected:
                raise
            host.crash_rng = host.turn_rng
            self._crash(host)
        else:
            return True
        return False

    def _deliver_at(self, at: float, link: Link, message: PeerMessage) -> None:
        if not self.loses_disks:
            self.at(at, lambda: self._deliver(link, message))
            return
        # A connection knows both ends' identities, and ends with either process.
        sender, receiver = (self.nodes[node_id] for node_id in link)
        identities = sender.identity, receiver.identity

        def deliver() -> None:
            if (sender.identity, receiver.identity) == identities and self._are_acquainted(sender, receiver):
                self._deliver(link, message)

        self.at(at, deliver)

    def _are_acquainted(self, sender: SimulatedNode, receiver: SimulatedNode) -> bool:
        """Neither has recorded another identity for the other, as the handshake would find out. A node
        without a leader believes the other, and goes on believing its leader: its record may be from before
        the other was removed and added."""
        for each, other in ((sender, receiver), (receiver, sender)):
            state = None if each.core is None else each.running.state
            if state is None or state.leader_id in (None, other.node_id):
                continue
            if self.members.is_lost(other.node_id, state.configuration):
                return False
        return True

    def _deliver(self, link: Link, message: PeerMessage) -> None:
        sender, receiver = link
        host = self.hosts[receiver]
        if host.up and (link not in self.network.blocked or not self.faults.ordered):
            books = self.workload.machines.books
            if isinstance(message, Pong):
                books.verdicts.ponged.add((receiver, sender))
            elif isinstance(message, FindingsReport) and not books.terms.in_force:
                violated(f"{sender} tells its findings before all nodes can read them")
            host.node.connections.presented[sender] = self.nodes[sender].identity
            host.inbox.append((sender, message))
            self.wake(host)

    def _break_link(self, link: Link) -> None:
        self.network.broken.discard(link)
        host = self.hosts[link[0]]
        if host.up:
            host.node.connections.lost.append(link[1])
            self.wake(host)

    def wake(self, host: Host) -> None:
        """Let the node run, unless it is down, paused, or in the middle of its effects."""
        if host.turn is not None or not host.up:
            return
        if self.now < host.paused_until:
            self._wake_at(host, host.paused_until)
        elif host.turn_rng.random() < self.faults.interleave:
            # More arrives before it gets the processor.
            self._wake_at(host, self.now + host.turn_rng.uniform(0, 5))
        else:
            self._run_turn(host)

    def _wake_at(self, host: Host, when: float) -> None:
        if when >= host.wake_at:
            return
        host.wake_at = when
        incarnation = host.node.incarnation

        def wake() -> None:
            if host.wake_at == when:
                host.wake_at = float("inf")
            elif self.calm:
                return  # an earlier wake-up has replaced this one, and progress must not depend on it
            if host.node.incarnation == incarnation and host.up and host.turn is None:
                if self.now < host.paused_until:
                    self._wake_at(host, host.paused_until)
                else:
                    self._run_turn(host)

        self.at(when, wake)

    def _run_turn(self, host: Host) -> None:
        self._guard(host, self._turn)

    def _turn(self, host: Host) -> None:
        """One turn of the node, with everything that has arrived."""
        received, host.inbox = host.inbox, []
        host.turn = host.node.begin_turn(received, partial(self._stops, host))
        self._carry_on(host)

    def _go_on(self, host: Host) -> None:
        self._guard(host, self._carry_on)

    def _carry_on(self, host: Host) -> None:
        """Carry out effects until one takes time, the node crashes, or all are done."""
        assert host.turn is not None
        if not host.turn.resume():
            if host.crash_in is not None and host.crash_in < 0:
                self._crash(host)
            return
        host.turn = None
        sleep_ms = host.node.end_turn()
        self.checker.settled(host.node, goes_on=host.node.unfinished and not sleep_ms)
        if self.scenario.snapshots is not None:
            self._maintain_snapshots(host)
        if host.inbox or host.node.connections.lost:
            sleep_ms = 0.0
        self._wake_at(host, self.now + sleep_ms / host.rate + 1e-6)

    def _stops(self, host: Host, step: str) -> bool:
        """Whether the node crashes before this step of its turn, or the step takes time."""
        if host.crash_in is not None:
            host.crash_in -= 1
            if host.crash_in < 0:
                return True
        rng, delay = host.turn_rng, 0.0
        if step == "fsync":
            delay = rng.uniform(*self.faults.fsync_ms)
            if not self.calm and self.faults.disk_hang and rng.random() < self.faults.disk_hang:
                delay = disk_faults.stall_ms(rng)
                self._watch_disk(host, until=self.now + delay)
        elif step == "disk full":
            delay = RETRY_S * 1000
        elif step == "received" and host.stall_ms:
            delay, host.stall_ms = host.stall_ms, 0.0
        elif self.faults.interleave and rng.random() < self.faults.interleave:
            delay = rng.uniform(0, 2)
        if delay <= 0.15:
            return False
        self._resume_at(host, self.now + delay)
        return True

    def _resume_at(self, host: Host, when: float) -> None:
        self._then(host, when, self._go_on)

    def _then(self, host: Host, when: float, go_on: Callable[[Host], None]) -> None:
        """The turn goes on at a later time, if the process lives."""
        incarnation = host.node.incarnation

        def resume() -> None:
            if host.node.incarnation == incarnation and host.up:
                if self.now < host.paused_until:
                    self._then(host, host.paused_until, go_on)
                else:
                    go_on(host)

        self.at(when, resume)

    def _watch_disk(self, host: Host, until: float) -> None:
        """The disk-watch thread acts for the worker, which waits for the disk until then."""

        def act(host: Host) -> None:
            loop = host.node.process
            if loop is not None and loop.is_overdue():
                loop.act_while_blocked()

        def check(host: Host) -> None:
            if self.now < until:
                self._guard(host, act)
                self._watch_disk(host, until)

        self._then(host, self.now + CHECK_MS, check)

    def _save_confirmed_of(self, host: Host) -> None:
        """The meter thread saves confirmed.json. It waits for the worker, because a Disk takes all greenlets
        for one thread."""
        if host.up and host.turn is None and self.now >= host.paused_until:
            self._guard(host, lambda host: host.node.save_confirmed())

    def _maintain_snapshots(self, host: Host) -> None:
        """Between turns: take a snapshot, compact the log, begin to load what arrived."""
        plan, node, rng = self.scenario.snapshots, host.node, host.snapshot_rng
        assert plan is not None
        if self.calm and self.scenario.load_every_ms and node.process is not None:
            # Under steady load the state grows faster than a few bytes for each round trip can carry it.
            node.process.parts.snapshot_sender.chunk_bytes = max(plan.chunk_bytes, 1000)
        before = node.disk.snapshot.index
        if node.child is None:
            is_due = len(node.applied) - before >= host.next_snapshot or node.wants_to_replace_snapshot
            if is_due and node.begin_snapshot():
                host.next_snapshot = rng.randint(*plan.every)
                host.snapshot_step_at = self.now
        elif self.now >= (host.snapshot_step_at or 0.0):
            host.snapshot_step_at = self.now + rng.choice((0.0, 0.0, 5.0))
            if node.advance_snapshot() and rng.random() < plan.compact:
                newest = node.disk.snapshot.index
                node.compact_to = rng.choice((before, newest, newest, newest - 1))
        if node.compact_to:
            node.compact()
        if node.load_job is not None and not host.loading:
            host.loading = True
            self._finish_loading_at(host, self.now + rng.uniform(*plan.load_ms))

    def _finish_loading_at(self, host: Host, when: float) -> None:
        incarnation = host.node.incarnation

        def finish() -> None:
            if host.node.incarnation != incarnation or not host.up:
                return
            if host.turn is not None or self.now < host.paused_until:
                self._finish_loading_at(host, max(self.now + 1, host.paused_until))
                return
            host.loading = False
            host.node.load_now()
            self.wake(host)

        self.at(when, finish)

    # --- its end, and what comes after it ---------------------------------------------------------------

    def _crash(self, host: Host) -> None:
        rng = host.crash_rng
        host.turn = None
        host.inbox.clear()
        host.wake_at = float("inf")
        host.loading = False
        host.stall_ms = 0.0
        self.workload.forget(host.node)
        host.node.crash(rng, power_cut=rng.random() < self.faults.power_cut)
        down = rng.expovariate(1 / self.faults.down_ms)
        self.at(self.now + down, lambda: self._restart(host))

    def _replace(self, host: Host) -> None:
        """The storage was refused: its operator replaces the disk, or the node stays away for good."""
        node = host.node
        node.crash(host.turn_rng, power_cut=False)
        self.members.damaged.discard(node.node_id)
        if self.scenario.changes is not None and self.members.may_be_wiped(node.node_id) and node.identity:
            self._wipe(host)
        else:
            self.members.refused.add(node.node_id)
            self.checker.out_of_use.add(node.node_id)

    def _update(self, host: Host, error: OtherReleaseError) -> None:
        """The node does not know the rules: its operator reads the log, and does what it says."""
        node = host.node
        if self.scenario.changes is None and not node.stepped_back:  # else it may have come too late
            violated(f"the rules were raised without {node.node_id}: {error}")
        self.too_old += 1
        node.newest_rules, host.crash_rng = NEWEST, host.turn_rng
        self._crash(host)

    def _wipe(self, host: Host) -> None:
        """A replacement comes after long enough for a leader without it to have noticed."""
        self.members.wipe(host.node)
        host.down_until = self.now + 5 * self.scenario.options.election_timeout_max_ms
        self.at(host.down_until, lambda: self._restart(host))

    def _restart(self, host: Host) -> None:
        if not host.up and self.now >= host.down_until and host.node.node_id not in self.members.refused:
            self._start(host)
