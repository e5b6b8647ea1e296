"""The simulation with nodes that replicate a user's StateMachine.

The faults, disks, network and Raft checker are those of the product's schedules. The nodes (replicas.py) and
their callers (callers.py) differ, and the operator and the races use the public methods of RaftNode. There
are also RaftClients (raft_clients.py). In every third schedule, the nodes restart with a newer machine.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from super_node.raft.calls.client_messages import SESSION_PREFIX
from super_node.raft.client import dispatcher
from super_node.raft.client_service import clients
from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.peers.messages import DigestReport, Forward, PeerMessage
from super_node.raft.storage.errors import OutdatedMachineError
from super_node.raft.version import OtherReleaseError
from super_node.raft.worker import digests, forwarded, router
from tests.proof.simulation.adapter.callers import (
    ADD,
    PROPOSE,
    REMOVE,
    RESULT,
    SIGNAL,
    TRANSFER,
    Call,
    Callers,
)
from tests.proof.simulation.adapter.raft_clients import Clients, SimulatedClient
from tests.proof.simulation.adapter.replicas import AdapterNode, Replicas
from tests.proof.simulation.adapter.streams import LONGEST_STALL_MS
from tests.proof.simulation.checker import violated
from tests.proof.simulation.disk_faults import Damage
from tests.proof.simulation.faults import Scenario, ServicePlan, draw_read_race, draw_scenario, policy_of
from tests.proof.simulation.hosts import Host
from tests.proof.simulation.members import Members, leaders
from tests.proof.simulation.network import Link
from tests.proof.simulation.races import Races
from tests.proof.simulation.simulation import Simulation, Surroundings, is_read_race
from tests.proof.simulation.stored import StoredDisk
from tests.raft.core.node import Node

STOP_WEIGHT = 0.15  # among the faults
UPGRADE_WEIGHT = 1.5
CLIENT_CUT_WEIGHT = 0.5
STEPS_FACTOR = 1.5  # the events of the RaftClients must not leave fewer steps for the faults
PING_MS = 250.0  # only in schedules with an upgrade, since a pong tells the leader a member's version
QUARANTINE_MS = 100.0  # so that a killed client's sessions are lent again within a schedule
FEW_PENDING_BYTES = 3 * clients.REQUEST_COST + 300  # in half of the schedules, so that nodes refuse copies
PAGE_BYTES = 2  # so that the results of most batches with several commands take several pages
SILENT_MS = 300.0  # so that a client leaves a stalled stream within the timeouts of its calls
FOR_GOOD_MS = 1e9
SIGNAL_DELAY_MS = 100.0  # for the nodes' watches to begin waiting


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
    nodes: dict[int, AdapterNode]

    def _populate(self) -> None:
        self.cases: Counter[str] = Counter()
        self._controls: set[tuple[int, int]] = set()  # the delivered ones: the sender and the request id
        self._has_upgrade = self.seed % 3 == 1
        self._healthy: set[int] = set()  # after the faults
        self.replicas = Replicas(self.cases, self.nodes)
        self.clients = Clients(self)
        self.workload = Callers(self)
        self.members = CallingMembers(self)
        self.races = CallingRaces(self)
        self.cold_starts.faulty = []  # their checks need the product's machine
        super()._populate()
        self.at(0.0, self.clients.start)
        if self._has_upgrade:
            self.at(PING_MS, self._ping_from_leaders)

    def _new_node(self, node_id: int, disk: StoredDisk, identity: str) -> AdapterNode:
        outside = Surroundings(self, node_id)
        node = AdapterNode(node_id, self.scenario, outside, disk, self.checker, self.replicas, identity)
        node.has_newer_code = self._has_upgrade and node_id % 2 == 0
        return node

    def run(self, steps: int) -> None:
        pending_bytes = FEW_PENDING_BYTES if self.seed % 2 else clients.MAX_PENDING_BYTES
        # The pause between two digests depends on the real time that they take.
        with (
            patch.object(digests, "COST_FACTOR", 0),
            patch.multiple(clients, QUARANTINE_MS=QUARANTINE_MS, MAX_PENDING_BYTES=pending_bytes),
            patch.object(forwarded, "PAGE_BYTES", PAGE_BYTES),
            patch.object(router, "SMALL_PAGE_BYTES", PAGE_BYTES),
            patch.object(dispatcher, "SILENT_MS", SILENT_MS),
        ):
            super().run(int(steps * STEPS_FACTOR))

    def step(self) -> None:
        super().step()
        self.workload.read_futures()
        self.workload.check_deadlines_of_clients()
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
        elif isinstance(message, Forward):
            is_relayed = message.session.startswith(SESSION_PREFIX)
            self.cases["writes relayed for clients"] += is_relayed
            self.cases["pages fetched by Raft followers"] += bool(message.received) and not is_relayed
        super()._deliver(link, message)

    def _fault_weights(self) -> dict[str, float]:
        upgrade_weight = UPGRADE_WEIGHT if self._has_upgrade and self._older_hosts() else 0.0
        own_weights = {"stop": STOP_WEIGHT, "update": upgrade_weight, "client_cut": CLIENT_CUT_WEIGHT}
        return super()._fault_weights() | own_weights

    def _fault_client_cut(self, rng: random.Random) -> str:
        """A resident loses its route to the leader, and only to the leader."""
        client = rng.choice(self.clients.residents)
        until_ms = self.now + rng.uniform(0, LONGEST_STALL_MS)
        is_silent = rng.random() < 0.5
        node_ids = [node.node_id for node in leaders(self.nodes)]
        for node_id in node_ids:
            client.cut(node_id, until_ms, is_silent=is_silent)
        return f"{client.name} from {node_ids}" if node_ids else ""

    def _fault_stop(self, rng: random.Random) -> str:
        """The worker ends in order, as in RaftNode.stop(), so every future must end."""
        host = self._any_host(rng)
        node = host.node
        if node.process is None or host.turn is not None:
            return ""
        node.process.application.calls.close("has stopped")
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
        self._healthy = super()._draw_healthy()
        if self.workload.may_still_remove():
            self._healthy = set(self.hosts) - self.members.refused - self.members.damaged
        return self._healthy

    # --- upgrades -------------------------------------------------------------------------------------

    def _ping_from_leaders(self) -> None:
        self.at(self.now + PING_MS, self._ping_from_leaders)
        for node in leaders(self.nodes):
            if self._can_take_clients(self.hosts[node.node_id]):
                node.ping()

    def _older_hosts(self) -> list[Host]:
        return [host for host in self.hosts.values() if not host.node.has_newer_code]

    def _fault_update(self, rng: random.Random) -> str:
        """A node restarts with the newer machine."""
        older = self._older_hosts()
        if not older:
            return ""
        host = rng.choice(older)
        self._install_newer_code(host, rng)
        return f"node {host.node.node_id}"

    def _install_newer_code(self, host: Host, rng: random.Random) -> None:
        host.node.has_newer_code = True
        if host.up:
            host.crash_rng = rng
            self._crash(host)

    def _guard(self, host: Host, action: Callable[[Host], None]) -> bool:
        def act(host: Host) -> None:
            try:
                action(host)
            except OutdatedMachineError as error:
                raise OtherReleaseError(str(error)) from error  # leads to _update()

        return super()._guard(host, act)

    def _update(self, host: Host, error: OtherReleaseError) -> None:
        """The node has stopped at an upgrade that it lacks. That is right only if it was no member then."""
        if self.scenario.changes is None or host.node.has_newer_code:
            violated(f"upgrade() runs although member {host.node.node_id} cannot follow: {error}")
        self.cases["nodes too old for the upgrade"] += 1
        host.node.has_newer_code = True
        host.crash_rng = host.turn_rng
        self._crash(host)

    # --- after the faults -----------------------------------------------------------------------------

    def expect_progress(self) -> None:
        self.cases["upgrades during the faults"] += self.replicas.has_upgraded
        if self._has_upgrade:
            for host in self._older_hosts():
                self._install_newer_code(host, host.turn_rng)
        super().expect_progress()

    def _check_machines(self) -> None:
        limit_ms = self._patience_ms() + 2 * LONGEST_STALL_MS
        self._expect_clients_and_watches(limit_ms)
        if self._has_upgrade:
            self._until(self._is_upgraded_if_possible, limit_ms, "upgrade")
        self.workload.check_history()

    def _healthy_members(self) -> list[AdapterNode]:
        configuration = self.members.committed()
        members = [self.nodes[node_id] for node_id in sorted(self._healthy) if configuration.has(node_id)]
        return [node for node in members if not self.members.is_lost(node.node_id, configuration)]

    def _is_upgraded_if_possible(self) -> bool:
        members = self._healthy_members()
        if len(members) < len(self.members.committed().servers):
            return True
        return all(node.registers.upgrades for node in members)

    def _expect_clients_and_watches(self, limit_ms: float) -> None:
        """Each resident writes and reads SIGNAL. That ends the watches for it, on clients and on nodes.

        The last resident has to do without its route to the leader, if there is a Raft follower."""
        workload = self.workload
        for node in self._healthy_members():
            # A node that was just added may not know that yet, and then refuses calls.
            if node.is_running and node.running.state.configuration.has(node.node_id):
                workload.await_signal(node)
        self._ping_silent_leaders()
        self._run_for(SIGNAL_DELAY_MS)

        members = self._healthy_members()
        leader = next((node for node in leaders(self.nodes) if node in members), None)
        if leader is not None and len(members) > 1:
            self.cases["clients cut off from the leader for good"] += 1
            self.clients.residents[-1].cut(leader.node_id, FOR_GOOD_MS, is_silent=self.seed % 4 < 2)

        served: set[SimulatedClient] = set()

        def write(client: SimulatedClient) -> None:
            workload.propose(client, SIGNAL, "incr", 1, go_on)

        def go_on(call: Call) -> None:
            if call.outcome != RESULT:
                write(call.caller)
            elif call.method == PROPOSE:
                workload.query(call.caller, SIGNAL, go_on)
            else:
                served.add(call.caller)

        for client in self.clients.residents:
            write(client)
        self._until(lambda: len(served) == len(self.clients.residents), limit_ms, "result for a client")
        self._until(self._have_watches_fired, limit_ms, "end of a watch whose value has changed")

    def _ping_silent_leaders(self) -> None:
        """A Raft follower whose pings were lost serves no client until it gets a pong."""
        self.at(self.now + PING_MS, self._ping_silent_leaders)
        for node in self._healthy_members():
            if node.process is not None and self._can_take_clients(self.hosts[node.node_id]):
                leader_id = node.running.state.leader_id
                if leader_id is not None and node.process.parts.pings.silent(leader_id):
                    node.ping()

    def _have_watches_fired(self) -> bool:
        callers = [*self.clients.residents, *self._healthy_members()]
        return all(call.outcome == RESULT for call in self.workload.signal_watches if call.caller in callers)

    def _expect_peace(self) -> None:
        """Check nothing more: the product's schedules test this part of the core."""


class CallingMembers(Members):
    """The operator, who adds, removes and transfers by calls on any node or on a client."""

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
        simulation = self._simulation
        uses_client = self._rng.random() < 0.3
        caller = simulation.clients.residents[0] if uses_client else simulation.any_node(self._rng)
        if caller is None:
            return ""
        simulation.workload.call(caller, method, arguments)
        return f"{caller.name}: {method} {arguments[0]}"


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
