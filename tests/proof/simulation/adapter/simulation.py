"""The simulation with nodes that replicate a user's StateMachine.

The faults, disks, network and Raft checker are those of the product's schedules. The nodes (replicas.py) and
the clients (callers.py) differ, and the operator and the races use the public methods of RaftNode.
"""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.peers.messages import DigestReport, Forward, PeerMessage
from super_node.raft.worker import digests
from tests.proof.simulation.adapter.callers import ADD, REMOVE, RESULT, TRANSFER, Call, Callers
from tests.proof.simulation.adapter.replicas import AdapterNode, Replicas
from tests.proof.simulation.disk_faults import Damage
from tests.proof.simulation.faults import Scenario, ServicePlan, draw_read_race, draw_scenario, policy_of
from tests.proof.simulation.hosts import Host
from tests.proof.simulation.members import Members
from tests.proof.simulation.network import Link
from tests.proof.simulation.races import Races
from tests.proof.simulation.simulation import Simulation, Surroundings, is_read_race
from tests.proof.simulation.stored import StoredDisk
from tests.raft.core.node import Node

STOP_WEIGHT = 0.15  # among the faults


def adapter_scenario_of(seed: int) -> Scenario:
    """Return a scenario like the product's, without what only the product has."""
    draw = draw_read_race if is_read_race(seed) else draw_scenario
    scenario = draw(random.Random(f"adapter {seed}"))
    founding = scenario.configuration
    servers = tuple(Server(server.id, server.host, server.raft_port, 0, 0) for server in founding.servers)
    return replace(
        scenario,
        configuration=Configuration(founding.voters, founding.learners, servers),
        service=ServicePlan(policy_of(5000), scenario.service.limits),  # no interval is expected to close
        services=0,
        mongodb=False,
        updates=False,
    )


class AdapterSimulation(Simulation):
    """One schedule. `cases` counts what has happened in it."""

    draw = staticmethod(adapter_scenario_of)
    workload: Callers

    def _populate(self) -> None:
        self.cases: Counter[str] = Counter()
        self._controls: set[tuple[int, int]] = set()  # the delivered ones: the sender and the request id
        self.replicas = Replicas(self.cases)
        self.workload = Callers(self)
        self.members = CallingMembers(self)
        self.races = CallingRaces(self)
        self.cold_starts.faulty = []  # they test log time, which a user's machine never sees
        super()._populate()

    def _new_node(self, node_id: int, disk: StoredDisk, identity: str) -> AdapterNode:
        outside = Surroundings(self, node_id)
        return AdapterNode(node_id, self.scenario, outside, disk, self.checker, self.replicas, identity)

    def run(self, steps: int) -> None:
        # The pause between two digests depends on the real time that they take.
        with patch.object(digests, "COST_FACTOR", 0):
            super().run(steps)

    def step(self) -> None:
        super().step()
        self.workload.read_futures()
        for host in self.hosts.values():
            if host.up and host.turn is None:
                self.workload.check_deadlines(host.node)

    def _deliver(self, link: Link, message: PeerMessage) -> None:
        if isinstance(message, DigestReport):
            self.replicas.reported(link[0], message)
        elif isinstance(message, Forward) and not message.session:
            # A control request has no session, and relies on TCP not to duplicate it.
            control = (link[0], message.request_id)
            if control in self._controls:
                return
            self._controls.add(control)
        super()._deliver(link, message)

    def _fault_weights(self) -> dict[str, float]:
        return {**super()._fault_weights(), "stop": STOP_WEIGHT}

    def _fault_stop(self, rng: random.Random) -> str:
        """The worker ends in order, as in RaftNode.stop(), so every future must end."""
        host = self._any_host(rng)
        node = host.node
        if node.process is None or host.turn is not None:
            return ""
        node.process.fail_all_requests()
        self.workload.read_futures()
        self.workload.check_stopped(node)
        node.check_notices(leads=False)

        host.crash_rng = rng
        self._crash(host)
        return f"node {node.node_id}"

    # A late removal can make any voter indispensable, so no disk is lost and no node stays cut off before it.

    def _fault_wipe(self, rng: random.Random) -> str:
        return "" if self.workload.may_still_remove() else super()._fault_wipe(rng)

    def _damage(self, rng: random.Random, damage: Damage) -> str:
        return "" if self.workload.may_still_remove() else super()._damage(rng, damage)

    def _draw_healthy(self) -> set[int]:
        healthy = super()._draw_healthy()
        if self.workload.may_still_remove():
            return set(self.hosts) - self.members.refused - self.members.damaged
        return healthy

    def _check_machines(self) -> None:
        self.workload.check_history()

    def _expect_peace(self) -> None:
        """Check nothing more: the product's schedules test this part of the core."""


class CallingMembers(Members):
    """The operator, who adds, removes and transfers by calls on any node."""

    def __init__(self, simulation: AdapterSimulation) -> None:
        super().__init__(simulation.nodes, simulation.checker, simulation.scenario.configuration)
        self._simulation = simulation
        self._rng = simulation.plan.stream("operator's node")

    def _order(self, leader: Node, wanted: Configuration) -> str:
        current = leader.running.state.configuration
        for node_id in self.nodes:
            if wanted.has(node_id) and not current.has(node_id):
                return self._call(ADD, node_id, f"host{node_id}", 1)
            if current.has(node_id) and not wanted.has(node_id):
                return self._call(REMOVE, node_id)
        return super()._order(leader, wanted)  # identities and promotions have no method

    def _transfer(self, leader: Node, target: int | None) -> str:
        return self._call(TRANSFER, target)

    def _call(self, method: str, *arguments: object) -> str:
        node = self._simulation.any_node(self._rng)
        if node is None:
            return ""
        self._simulation.workload.call(node, method, arguments)
        return f"node {node.node_id}: {method} {arguments[0]}"


class CallingRaces(Races):
    """The races for a stale read, with propose() and query()."""

    workload: Callers

    def _write(self, host: Host) -> None:
        node = host.node
        if node.node_id not in self.writing and host.up:
            self.writing.add(node.node_id)
            self.workload.propose(node, "race", "incr", 1, partial(self._write_ended, host))

    def _write_ended(self, host: Host, call: Call) -> None:
        self.writing.discard(host.node.node_id)
        if call.outcome == RESULT:
            self._acknowledged(host)

    def _read(self, host: Host) -> None:
        if self.workload.has_room(host.node):
            self.workload.query(host.node, "race")
