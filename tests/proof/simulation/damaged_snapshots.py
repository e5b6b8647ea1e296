"""The newest snapshot of a running leader is damaged while a Raft follower needs it."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from tests.proof.simulation.faults import Scenario
from tests.proof.simulation.members import leaders
from tests.proof.simulation.process import SimulatedNode

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation

EVERY_MS = 100.0  # often, because a follower needs a snapshot only for a short time


def has_damaged_snapshots(seed: int, scenario: Scenario) -> bool:
    """Return whether the schedule draws this fault."""
    return scenario.snapshots is not None and seed % 4 > 0


class DamagedSnapshots:
    """The leader takes no further snapshot until it notices the damage (SimulatedNode.begin_snapshot).

    The follower therefore catches up only if the leader replaces the file, or loses its leadership."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.is_enabled = has_damaged_snapshots(simulation.seed, simulation.scenario)
        self._has_struck = False

    def strike(self, times: random.Random) -> None:
        """Try until one snapshot is damaged. A follower doubles its pause after each damaged file."""
        simulation = self._simulation
        if simulation.calm or self._has_struck:
            return
        simulation.at(simulation.now + times.expovariate(1 / EVERY_MS), lambda: self.strike(times))
        self.damage()

    def damage(self) -> None:
        """Flip a bit in the file or shrink the file, if a leader's log no longer reaches a follower's log."""
        simulation = self._simulation
        event = simulation.plan.next_event("s", {"damage_snapshot": 1.0})
        if event is None:
            return

        name, kind, rng = event
        for leader in leaders(simulation.nodes):
            if self._must_send_snapshot(leader) and not leader.disk.has_damaged_snapshot:
                self._has_struck = True
                told = leader.disk.damage_snapshot(rng)
                simulation.plan.record(name, simulation.now, kind, f"node {leader.node_id}: {told}")
                return

    def _must_send_snapshot(self, leader: SimulatedNode) -> bool:
        state = leader.running.state
        last_indexes = [self._simulation.nodes[peer].disk.synced_index() for peer in state.progress]
        return any(last_index + 1 < state.log.first_index for last_index in last_indexes)
