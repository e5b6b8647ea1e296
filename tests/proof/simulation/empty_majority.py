"""A majority of the voters restarts with empty data directories, as if their volumes were not mounted."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from super_node.raft.core.state import Role
from tests.proof.simulation.checker import violated
from tests.proof.simulation.faults import Scenario
from tests.proof.simulation.hosts import Host
from tests.proof.simulation.stored import StoredDisk

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation

EVERY_MS = 1200.0
TIMEOUTS = (2, 4)  # the least and the most election timeouts until the volumes are back


def has_empty_majority(seed: int, scenario: Scenario) -> bool:
    """Return whether the schedule draws this fault. Its founders stay the voters, and one keeps its disk."""
    return seed % 10 in (0, 2, 5) and scenario.changes is None and len(scenario.configuration.voters) >= 3


class EmptyMajority:
    """The empty nodes believe that they found a cluster. No handshake tells them otherwise."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.is_enabled = has_empty_majority(simulation.seed, simulation.scenario)
        self._volumes: dict[int, tuple[StoredDisk, str]] = {}  # each missing disk and its identity, by node

    def strike(self, times: random.Random) -> None:
        """Restart a majority without its volumes, and schedule their return."""
        simulation = self._simulation
        if simulation.calm:
            return
        simulation.at(simulation.now + times.expovariate(1 / EVERY_MS), lambda: self.strike(times))
        event = simulation.plan.next_event("e", {"empty_majority": 1.0})
        if event is None or self._volumes:
            return

        name, kind, rng = event
        founding = simulation.scenario.configuration
        emptied = sorted(
            rng.sample(founding.voters, rng.randint(founding.quorum(), len(founding.voters) - 1))
        )
        if not simulation.members.may_be_emptied(emptied):
            return

        for node_id in emptied:
            host = simulation.hosts[node_id]
            disk = host.node.disk
            self._volumes[node_id] = disk, host.node.identity
            self._mount(host, disk.blank(), f"{node_id}.{name}", rng)
            simulation.checker.wiped[node_id] = disk.synced_index()

        lasts_ms = rng.uniform(*TIMEOUTS) * simulation.scenario.options.election_timeout_max_ms
        simulation.at(simulation.now + lasts_ms, self.return_volumes)
        simulation.plan.record(name, simulation.now, kind, f"nodes {emptied} for {lasts_ms:.0f} ms")

    def check(self) -> None:
        """No empty node leads, because that would begin a second history."""
        for node_id in self._volumes:
            if self._simulation.nodes[node_id].role is Role.LEADER:
                violated(f"the empty node {node_id} founds a second cluster; {self._simulation.describe()}")

    def return_volumes(self) -> None:
        """Restart the empty nodes, if there are any, with their own disks."""
        simulation = self._simulation
        for node_id, (disk, identity) in self._volumes.items():
            host = simulation.hosts[node_id]
            self._mount(host, disk, identity, host.turn_rng)
            del simulation.checker.wiped[node_id]
        self._volumes.clear()

    def _mount(self, host: Host, disk: StoredDisk, identity: str, rng: random.Random) -> None:
        simulation = self._simulation
        if host.up:
            host.crash_rng = rng
            simulation._crash(host)

        host.node.disk.platter.free = None  # the end of a full disk reaches only the disk that is mounted
        host.node.disk = disk
        host.node.identity = identity
        simulation.at(simulation.now + rng.uniform(0, 50), lambda: simulation._restart(host))
