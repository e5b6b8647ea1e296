"""Power cuts of the whole cluster, after which a minority of the clocks is wrong by months."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from tests.proof.simulation.checker import violated

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation

DAY_MS = 86_400_000  # more than the other faults of clocks add up to
OUTAGE_MS = 1_200_000  # a large jump for log time. It happens once, so that the clients' sessions outlast it
EVERY_MS = 1200.0


def has_cold_starts(seed: int) -> bool:
    """A quarter of the schedules may have them, also some that are made for checks and pay periods."""
    return seed % 5 == 1 or seed % 20 == 17


class ColdStarts:
    """The same minority of the voters has the faulty clocks throughout, so the members must not change."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        voters, rng = simulation.scenario.configuration.voters, simulation.plan.stream("faulty clocks")
        is_enabled = has_cold_starts(simulation.seed) and simulation.scenario.changes is None
        self.faulty = rng.sample(voters, len(voters) // 2) if is_enabled else []
        self._outages_ms = rng.sample((0, OUTAGE_MS), 2)

    def strike(self, times: random.Random) -> None:
        """Cut the power, perhaps for long, and draw the faulty clocks again."""
        simulation = self._simulation
        if simulation.calm:
            return
        simulation.at(simulation.now + times.expovariate(1 / EVERY_MS), lambda: self.strike(times))
        event = simulation.plan.next_event("w", {"cold_start": 1.0})
        if event is None or not simulation.machines.model.at_ms:
            return
        name, kind, rng = event
        outage_ms = self._outages_ms.pop() if self._outages_ms else 0
        wrong_ms = rng.choice((70 * DAY_MS, 70 * DAY_MS, -70 * DAY_MS))
        for node_id, host in simulation.hosts.items():
            host.epoch_ms += outage_ms
            host.wrong_ms = wrong_ms * (node_id in self.faulty)
            if host.up:
                host.crash_rng = rng
                simulation._crash(host)
        clocks = f"the clocks of {self.faulty} are off by {wrong_ms // DAY_MS} days"
        simulation.plan.record(name, simulation.now, kind, f"all nodes for {outage_ms} ms; {clocks}")

    def check(self) -> None:
        """Log time never follows the faulty clocks."""
        if self._ahead_ms() > DAY_MS:
            violated(f"log time has followed a wrong clock; {self._simulation.describe()}")

    def correct_clocks(self) -> None:
        """The operator corrects all clocks. Their small jumps can also add up to a disagreement."""
        for host in self._simulation.hosts.values():
            host.wrong_ms = 0
            host.synchronize_clock(self._simulation.now)

    def has_caught_up(self) -> bool:
        """Whether log time includes the time without power."""
        return self._ahead_ms() > -OUTAGE_MS / 2

    def _ahead_ms(self) -> float:
        simulation = self._simulation
        return simulation.machines.model.at_ms - simulation.hosts[self.faulty[0]].epoch_ms - simulation.now
