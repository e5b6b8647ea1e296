"""A seeded cluster: one number decides every message's fate, every crash, every clock.

    Simulation(seed).run(steps)      faults for that many steps, then a majority is healed and must progress

Everything happens in simulated time on an agenda of events; a step is one event. The checker looks at every
single change inside every core (tests/proof/simulation/checker.py). The same seed always gives the same
schedule.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable
from functools import partial
from unittest.mock import patch

from super_node.fleet import calendar
from super_node.ledger.money import booking, period_commands
from super_node.ledger.money.period_commands import PlannedPeriod
from super_node.ledger.turns import interval_commands
from super_node.raft.core.configuration import encode_configuration
from super_node.raft.core.state import Role
from super_node.raft.storage.errors import StorageError
from super_node.raft.worker import link_history, pings, placement
from tests.proof.simulation import sites
from tests.proof.simulation.aftermath import Aftermath
from tests.proof.simulation.cashier import Cashier
from tests.proof.simulation.checker import Checker, violated
from tests.proof.simulation.cold_starts import ColdStarts
from tests.proof.simulation.damaged_snapshots import DamagedSnapshots
from tests.proof.simulation.empty_majority import EmptyMajority
from tests.proof.simulation.events import Plan
from tests.proof.simulation.fault_events import FaultEvents
from tests.proof.simulation.faults import Scenario, draw_checks, draw_distance, draw_read_race, draw_scenario
from tests.proof.simulation.hosts import Host
from tests.proof.simulation.machines import Machines
from tests.proof.simulation.members import Members, leaders
from tests.proof.simulation.network import Network
from tests.proof.simulation.process import SimulatedNode
from tests.proof.simulation.projector import Mongo
from tests.proof.simulation.races import Races
from tests.proof.simulation.revisions import Reviser
from tests.proof.simulation.services import Services, SimulatedTester
from tests.proof.simulation.shared_settings import Operator
from tests.proof.simulation.stored import StoredDisk
from tests.proof.simulation.workload import Workload
from tests.raft.core.streaming import Library
from tests.support.clock import START_MS
from tests.support.zones import short_days

TURNS_A_PIECE = (2, 3, 100)  # so that a few followers make intervals of several pieces
BOOKED_A_COMMAND = (1, 1000)  # entries, so that the leader has to continue the booking
FEW_PERIODS = 3  # are planned and kept, so that a schedule outlasts the plan and periods expire
SAVE_EVERY_MS = 80.0  # the mean time until the next node saves confirmed.json


def is_read_race(seed: int) -> bool:
    """Every fifth schedule is made for the races in which a stale read could be had."""
    return seed % 5 == 4


def is_for_checks(seed: int) -> bool:
    """Every tenth schedule is made for checks, weights and maintenance."""
    return seed % 10 == 7


def is_distant(seed: int) -> bool:
    """Every twentieth schedule has its nodes at distant sites."""
    return seed % 20 == 13


def scenario_of(seed: int) -> Scenario:
    """What the seed draws, before anything is left out."""
    if is_distant(seed):
        return draw_distance(random.Random(seed))
    draw = draw_read_race if is_read_race(seed) else draw_checks if is_for_checks(seed) else draw_scenario
    return draw(random.Random(seed))


class Surroundings:
    """A machine's clocks, its network and its checker, as its process sees them."""

    def __init__(self, simulation: Simulation, node_id: int) -> None:
        self.simulation, self.node_id = simulation, node_id
        self.send = simulation.network.send

    def monotonic_ms(self) -> float:
        host = self.simulation.hosts[self.node_id]
        return host.clock_start + self.simulation.now * host.rate

    def wall_ms(self) -> int:
        return self.simulation.hosts[self.node_id].wall_ms(self.simulation.now)

    def newest_rules(self, peer: int) -> int:
        """As the handshake has told, while there is a connection."""
        host = self.simulation.hosts.get(peer)
        parted = (peer, self.node_id) in self.simulation.network.blocked
        return host.node.newest_rules if host is not None and host.up and not parted else 0

    def wake(self) -> None:
        self.simulation.wake_for_clients(self.simulation.hosts[self.node_id])

    def tester(self) -> SimulatedTester:
        return SimulatedTester(self.simulation.services, self.simulation.nodes[self.node_id])


class Simulation(FaultEvents, Aftermath):
    """One schedule. Raises SafetyViolation, or whatever the core raises, at the step where it went wrong."""

    draw = staticmethod(scenario_of)

    def __init__(self, seed: int, plan: Plan | None = None) -> None:
        self.seed = seed
        self.plan = plan or Plan(seed)
        self.scenario = self.draw(seed)
        self.faults = self.scenario.faults
        self.now = 0.0
        self.steps = 0
        self.steps_at_once = 0
        self.sequence = 0
        self.agenda: list[tuple[float, int, Callable[[], None]]] = []
        self.hosts: dict[int, Host] = {}
        self.nodes: dict[int, SimulatedNode] = {}
        self.checker = self._new_checker()
        self.checker.records_identities = True
        self.checker.founding.add(encode_configuration(self.scenario.configuration))
        self.members = Members(self.nodes, self.checker, self.scenario.configuration)
        self.library = Library()
        self.refusals: list[StorageError] = []  # of damaged disks
        self.too_old = 0  # how often a node of the release before met rules that it does not know
        self.machines = Machines(self.scenario.service)
        self.workload = Workload(self, self.scenario, self.machines)
        self.machines.listener = self._published
        self.crowd_rng = self.plan.stream("crowd")
        self.mongo = (
            Mongo(self.plan.stream("mongodb"), self.machines.books) if self.scenario.mongodb else None
        )
        self.calm = False
        self.network = Network(
            self.plan,
            self.faults,
            self.scenario.sites,
            now=lambda: self.now,
            deliver_at=self._deliver_at,
            break_at=lambda at, link: self.at(at, lambda: self._break_link(link)),
        )
        self.races = Races(self)
        self.services = Services(self)
        self.operator = Operator(self)
        self.cashier = Cashier(self)
        self.cold_starts = ColdStarts(self)
        self.empty_majority = EmptyMajority(self)
        self.damaged_snapshots = DamagedSnapshots(self)
        changes = self.scenario.changes
        self.has_identities = self.empty_majority.is_enabled or (changes is not None and changes.identities)
        self.loses_disks = self.empty_majority.is_enabled or (changes is not None and changes.wipe > 0)
        self._populate()

    def _populate(self) -> None:
        """Start the nodes, and schedule the first action of each client and each series of faults."""
        configuration = self.scenario.configuration
        for node_id in (*configuration.voters, *configuration.learners, *self.scenario.spares):
            self._add_host(node_id)
        for host in self.hosts.values():
            self._start(host)
        for number in range(self.scenario.clients):
            self._begin(self._client, self.plan.stream(f"client {number}"), 0, 50)
        self._begin(self._fault, self.plan.schedule("f"), 100, 600)
        if self.scenario.changes is not None:
            self._begin(self._change_members, self.plan.schedule("c"), 100, 600)
        if self.cold_starts.faulty:
            self._begin(self.cold_starts.strike, self.plan.schedule("w"), 300, 1200)
        if self.empty_majority.is_enabled:
            self._begin(self.empty_majority.strike, self.plan.schedule("e"), 300, 1200)
        if self.damaged_snapshots.is_enabled:
            self._begin(self.damaged_snapshots.strike, self.plan.schedule("s"), 300, 600)
        self._begin(self._save_confirmed, self.plan.stream("meters"), 100, 300)
        if self.mongo is not None:
            self.machines.vouched_for = lambda: 0 if self.mongo is None else self.mongo.checkpoint
            self._begin(self._project, self.plan.stream("projectors"), 0, 50)
        if self.scenario.services:
            self._begin(self.services.administer, self.plan.stream("admin"), 150, 300)
            self._begin(self.services.manage, self.plan.stream("office"), 300, 600)
            self._begin(self.cashier.act, self.plan.stream("cashier"), 300, 600)
            self._begin(Reviser(self).act, self.plan.stream("reviser"), 300, 600)
            self._begin(self.operator.act, self.plan.stream("operator"), 0, 200)
            self._begin(self.services.strike, self.plan.schedule("t"), 100, 600)
        for host in self.hosts.values() if self.scenario.sites else ():
            self._begin(
                partial(self._ping, host), self.plan.stream(f"pings {host.node.node_id}"), 0, sites.PING_MS
            )
        if self.scenario.load_every_ms:
            self._begin(self._load, self.plan.stream("load"), 0, 50)

    def _begin(
        self, actor: Callable[[random.Random], None], rng: random.Random, low_ms: float, high_ms: float
    ) -> None:
        self.at(rng.uniform(low_ms, high_ms), lambda: actor(rng))

    def _new_checker(self) -> Checker:
        return Checker(self.nodes)

    def _new_node(self, node_id: int, disk: StoredDisk, identity: str) -> SimulatedNode:
        outside = Surroundings(self, node_id)
        return SimulatedNode(node_id, self.scenario, outside, disk, self.checker, self.machines, identity)

    def _add_host(self, node_id: int) -> None:
        scenario = self.scenario
        disk = StoredDisk(node_id, scenario.storage, self.library)
        identity = f"{node_id}.1" if self.has_identities else ""
        node = self._new_node(node_id, disk, identity)
        self.nodes[node_id] = node
        self.hosts[node_id] = Host(
            node,
            scenario.clock_rates[node_id],
            scenario.clock_starts[node_id],
            self.plan,
        )

    # --- the agenda -------------------------------------------------------------------------------------

    def at(self, when: float, action: Callable[[], None]) -> None:
        """Have something done at a time, ms."""
        self.sequence += 1
        heapq.heappush(self.agenda, (when, self.sequence, action))

    def step(self) -> None:
        """The next event."""
        before = self.now
        self.now, _, action = heapq.heappop(self.agenda)
        self.steps += 1
        self.steps_at_once = self.steps_at_once + 1 if self.now == before else 0
        if self.steps_at_once > 1000:
            violated(f"a node is busy without end: time stands still; {self.describe()}")
        action()
        self.empty_majority.check()
        if self.cold_starts.faulty:
            self.cold_starts.check()

    def run(self, steps: int) -> None:
        """`steps` events with faults, then healing; raises at the first thing that is not as it must be."""
        piece = TURNS_A_PIECE[self.seed % len(TURNS_A_PIECE)]
        # A follower yields the processor after each write, which is of no use to a simulated leader.
        with (
            patch.object(interval_commands, "PIECE", piece),
            patch.object(booking, "_WORK", self.plan.stream("booking").choice(BOOKED_A_COMMAND)),
            patch("os.sched_yield", lambda: None),
            patch.multiple(calendar, PLANNED=FEW_PERIODS, period_at=self._calendar()),
            patch.object(period_commands, "MAX_KEPT", FEW_PERIODS),
            patch.multiple(placement, SETTLE_MS=sites.SETTLE_MS, HOLD_MS=sites.HOLD_MS),
            patch.multiple(placement, BACKOFF_MS=sites.HOLD_MS / 2, MAX_BACKOFF_MS=sites.HOLD_MS),
            patch.object(pings, "DISTANCE_SAMPLES", sites.DISTANCE_SAMPLES),
            patch.multiple(link_history, HOUR_MS=sites.HOUR_MS, REMEMBERED_HOURS=sites.REMEMBERED_HOURS),
        ):
            for _ in range(steps):
                self.step()
            self.expect_progress()

    def _calendar(self) -> Callable[..., PlannedPeriod]:
        """Return the real calendar, whose day ends at midnight, or one whose days last a few intervals."""
        intervals = self.plan.stream("calendar").choice((0, 2.3, 4.1))
        length_ms = int(intervals * self.scenario.service.policy.interval_ms)
        return short_days(START_MS, length_ms) if length_ms else calendar.period_at

    def _ping(self, host: Host, rng: random.Random) -> None:
        self.at(self.now + sites.PING_MS / host.rate, lambda: self._ping(host, rng))
        if self.calm:  # a node whose clock is wrong does not lead
            host.synchronize_clock(self.now)
        if host.up and self.now >= host.paused_until:
            host.node.ping()
        measured = {each.running.state.options.round_trip_ms for each in self.nodes.values() if each.process}
        self.machines.books.verdicts.cases["pings with different timeouts in force"] += len(measured) > 1

    def _save_confirmed(self, rng: random.Random) -> None:
        self.at(self.now + rng.uniform(0, 2 * SAVE_EVERY_MS), lambda: self._save_confirmed(rng))
        self._save_confirmed_of(rng.choice(list(self.hosts.values())))

    # --- clients ----------------------------------------------------------------------------------------

    def _client(self, rng: random.Random) -> None:
        self.at(self.now + rng.expovariate(1 / self._client_every_ms()), lambda: self._client(rng))
        self.workload.act(rng)

    def _project(self, rng: random.Random) -> None:
        """One of the projectors that have something to do goes on."""
        self.at(self.now + rng.uniform(5, 40), lambda: self._project(rng))
        up = [host.node for host in self.hosts.values() if host.up]
        ready = [node for node in up if node.projector.busy or node.role is Role.LEADER]
        if ready:
            rng.choice(ready).projector.act()

    def any_node(self, rng: random.Random) -> SimulatedNode | None:
        """A node that a client can talk to: mostly a leader."""
        ready = [host.node for host in self.hosts.values() if host.up]
        leaders = [node for node in ready if node.role is Role.LEADER]
        to_leader = rng.random() < (0.3 if self.calm else 0.6)  # when calm, every node must answer soon
        return rng.choice(leaders if leaders and to_leader else ready) if ready else None

    def wake_for_clients(self, host: Host) -> None:
        """Something has come from another thread."""
        if host.turn_rng.random() < 0.8:  # else they wait for the turn that the next message brings
            self.wake(host)

    def _published(self, channel: str, payload: str) -> None:
        if channel == "turns":
            self.workload.crowd.hear(int(payload.split()[0]), self.crowd_rng)

    def _load(self, rng: random.Random) -> None:
        """A client that always has proposals in flight, so that a leader hardly ever owes a heartbeat."""
        self.at(self.now + rng.uniform(0.5, 1.0) * self.scenario.load_every_ms, lambda: self._load(rng))
        for host in self.hosts.values():
            if host.node.role is Role.LEADER and self._can_take_clients(host):
                self.workload.load(host.node)

    def _change_members(self, times: random.Random) -> None:
        changes = self.scenario.changes
        assert changes is not None
        self.at(self.now + times.expovariate(1 / changes.every_ms), lambda: self._change_members(times))
        event = self.plan.next_event("c", {"change": 1.0})
        ready = [node for node in leaders(self.nodes) if self._can_take_clients(self.hosts[node.node_id])]
        if event is None or not ready or self.calm:
            return
        name, kind, rng = event
        leader = rng.choice(ready)
        if told := self.members.change(rng, leader, changes):
            self.plan.record(name, self.now, kind, told)
            self.wake(self.hosts[leader.node_id])

    def _can_take_clients(self, host: Host) -> bool:
        return host.up and host.turn is None and self.now >= host.paused_until

    def describe(self) -> str:
        """The state of every node in one line each, for failure messages."""
        lines = [
            f"seed {self.seed}, step {self.steps}, {self.now:.0f} ms, blocked {sorted(self.network.blocked)}"
        ]
        for node_id, host in self.hosts.items():
            if not host.up:
                lines.append(f"{node_id}: down")
                continue
            state = host.node.running.state
            lines.append(
                f"{node_id} ({host.node.identity}): {state.role.value} of term {state.term}, "
                f"leader {state.leader_id}, "
                f"log {state.log.last_index}/{state.log.last_term}, commit {state.commit_index}, "
                f"applied {len(host.node.applied)}, reads {len(state.reads)}+{len(state.early_reads)}"
                f"+{len(state.follower_reads)} {dict(state.progress)}"
            )
        lines.append(f"configuration {self.members.committed()}")
        return "\n  ".join(lines)
