"""Services that the simulated nodes test, the admin who sets their terms, and the nodes' checkers with their
faults. What must come of it is in tests/proof/simulation/verdicts.py."""

from __future__ import annotations

import random
from collections import deque
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from super_node.checks.rounds import Round
from super_node.ledger.measurement.findings import (
    MOVED,
    NOT_DIALED,
    NOT_MOVED,
    REFERENCE_ANSWERED,
    FindingCode,
    join_skipped,
    pack,
)
from tests.proof.simulation.checker import violated
from tests.proof.simulation.office import typed
from tests.proof.simulation.process import SimulatedNode
from tests.proof.simulation.roster import Standing
from tests.proof.simulation.terms import Agreed
from tests.proof.simulation.verdicts import DOWN, FLAKY, FORBIDDEN, NEAR, SILENT, SLOW, UNHEARD, UP, truth

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation

STEADY = "s0"  # up unless the fleet is dark, and never away
URLS = (UP, UP, DOWN, DOWN, SILENT, SLOW, FLAKY, FLAKY, f"{NEAR}1", f"{NEAR}2", FORBIDDEN)
FAULTS = {  # weights; "dark" is the one fault of the services: none of them answers
    "praises": 1.0, "blames": 1.0, "cut_off": 1.0, "late": 1.0, "dies": 0.5, "pongs": 0.3, "undialable": 0.6,
    "dark": 0.3,
}  # fmt: skip
WRONGLY_SEEN = {
    "praises": FindingCode.STATUS, "blames": FindingCode.WRONG_STATUS,
    "cut_off": FindingCode.NO_ROUTE, "pongs": FindingCode.PONG,
    "undialable": FindingCode.UNDIALABLE,
}  # fmt: skip


class Services:
    """s0 and so on have no program of their own; the crowd's followers get checks too, and go on reporting.

    faults: by node, what is wrong with its checker and until when."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation, self.books = simulation, simulation.machines.books
        self.interval_ms = simulation.scenario.service.policy.interval_ms
        self.names = [f"s{number}" for number in range(simulation.scenario.services)]
        self.faults: dict[int, tuple[str, float]] = {}
        self._numbers = count()
        self.has_reference = simulation.plan.stream("reference").random() < 0.5

    def is_dark(self, number: int) -> bool:
        """Whether the whole fleet is down in an interval. The first node that probes in it decides that."""
        return self.books.verdicts.dark.setdefault(number, "dark" in map(self.fault_of, self.faults))

    def fault_of(self, node_id: int) -> str:
        """One of FAULTS, or ""."""
        kind, until = self.faults.get(node_id, ("", 0.0))
        return kind if self.simulation.now < until and not self.simulation.calm else ""

    def strike(self, times: random.Random) -> None:
        """One more fault of a checker. Several nodes may be cut off together."""
        simulation = self.simulation
        if simulation.calm:
            return
        simulation.at(simulation.now + times.expovariate(1 / self.interval_ms), partial(self.strike, times))
        if event := simulation.plan.next_event("t", FAULTS):
            name, kind, rng = event
            voters, lasts_ms = simulation.members.committed().voters, rng.uniform(1, 3) * self.interval_ms
            nodes = rng.sample(voters, rng.randint(1, len(voters)) if kind == "cut_off" else 1)
            self.faults |= dict.fromkeys(nodes, (kind, simulation.now + lasts_ms))
            told = f"of node {', '.join(map(str, nodes))} for {lasts_ms:.0f} ms"
            simulation.plan.record(name, simulation.now, f"checker {kind}", told)

    def sound(self) -> list[str]:
        """Those that are up and have announced nothing."""
        latest = self.books.terms.latest
        terms = {name: latest.get(name, Agreed()) for name in self.names}
        return [name for name, its in terms.items() if name == STEADY or (its.url == UP and not its.away)]

    # --- the admin --------------------------------------------------------------------------------------

    def administer(self, rng: random.Random) -> None:
        """Name the services until the ledger has them, also before the rules allow it; then change terms."""
        simulation = self.simulation
        new = [name for name in self.names if name not in self.books.terms.latest]
        pause_ms = rng.uniform(20, 100) if new else rng.uniform(0.2, 1) * self.interval_ms
        simulation.at(simulation.now + pause_ms, partial(self.administer, rng))
        lines = [f"CHECK {name} {UP if name == STEADY else rng.choice(URLS)}" for name in new]
        if simulation.calm:  # the log's time may stand still for hours, and a ban with it
            at_ms = simulation.machines.model.at_ms
            sound = {name: self.books.roster.standings.get(name, Standing()) for name in self.sound()}
            lines += [f"CHECK {name} {UP}" for name, its in sound.items() if its.gone]
            lines += [f"PARDON {name} healed" for name, its in sound.items() if its.must_wait(at_ms)]
        elif not new:
            lines += [self._change(rng) for _ in range(rng.randint(1, 3))]
            lines += self._come_or_go(rng) if rng.random() < 0.6 else []
            lines += lines[-1:] * (rng.random() < 0.3)  # typed twice
        node = simulation.any_node(rng)
        if node is not None and lines:
            commands = [[b"FOLLOWER", *line.encode().split()] for line in lines]
            simulation.workload.ask(node, commands, True, lambda _replies: None, lambda: None)

    def manage(self, rng: random.Random) -> None:
        """Import, correct and announce as named users. After the faults, end all windows."""
        simulation, books = self.simulation, self.books
        simulation.at(simulation.now + rng.uniform(0.3, 1.2) * self.interval_ms, partial(self.manage, rng))
        names = sorted(
            name for name in books.roster.standings if name != STEADY and not name.startswith("node-")
        )
        node, at_ms, commands = simulation.any_node(rng), simulation.machines.model.at_ms, []
        if simulation.calm:
            lasting = [name for name, (_, span) in books.terms.windows.items() if span[1] > at_ms]
            commands = [[b"FLEET", b"CANCEL", name] for name in lasting]
        elif names:
            commands = typed(rng, names, URLS, at_ms, next(self._numbers))
        if node is not None and commands:
            simulation.workload.ask(node, commands, True, lambda _replies: None, lambda: None)

    def _come_or_go(self, rng: random.Random) -> list[str]:
        """Retire a follower or reverse that, repair a banned one, or send its owner's LEAVE or JOIN."""
        standings = self.books.roster.standings
        names = sorted(name for name in standings if name != STEADY and not name.startswith("node-"))
        gone = [name for name in names if standings[name].gone]
        banned = [name for name in names if standings[name].is_banned]
        if banned and rng.random() < 0.5:
            line = rng.choice(("LEAVE {}", "LEAVE {}", "JOIN {} 1.0", "RETIRE {}", *[f"CHECK {{}} {UP}"] * 2))
            return [line.format(rng.choice(banned))]
        if gone and rng.random() < 0.8:
            line = rng.choice(("PARDON {} again", "JOIN {} 1.0", f"CHECK {{}} {rng.choice(URLS)}"))
            return [line.format(rng.choice(gone))]
        return [f"{rng.choice(('RETIRE', 'LEAVE'))} {rng.choice(names)}"] if rng.random() < 0.4 else []

    def _change(self, rng: random.Random) -> str:
        latest, kind = self.books.terms.latest, rng.random()
        known = sorted(self.books.sums.keys() - {STEADY})
        away = [name for name in known if name in latest and latest[name].away]
        passed = [name for name in self.names if name != STEADY and name in self.books.verdicts.passed]
        if kind < 0.05 and passed:  # an owner tries to hide an outage behind an address that is not dialed
            return f"CHECK {rng.choice(passed)} {FORBIDDEN}"
        if kind < 0.25:
            return f"WEIGHT {rng.choice((STEADY, *known))} {rng.choice((1, 2, 7))}"
        if kind < 0.55:
            name = rng.choice([name for name in known if not name.startswith("node-")])
            return f"CHECK {name} {'OFF' if rng.random() < 0.2 else rng.choice(URLS)}"
        if kind < 0.8 or not away:
            name = rng.choice(away if away and rng.random() < 0.5 else known)
            return f"AWAY {name} {rng.choice(('now', 'now', '+1'))} {rng.choice((1, 1, 2))} repairs"
        name = rng.choice(away)
        return f"BACK {name} {rng.choice(('', rng.choice(latest[name].away)[0]))}"


class SimulatedTester:
    """The checker of one run of a node (checks.rounds.Tester). It tells its findings in two parts."""

    def __init__(self, services: Services, node: SimulatedNode) -> None:
        self.found: deque[tuple[int, dict[str, bytes]]] = deque()
        self._services, self._node, self._incarnation = services, node, node.incarnation
        self._rng = services.simulation.plan.stream(f"tester {node.node_id}.{node.incarnation}")
        self._begun = 0

    def begin(self, tests: Round) -> None:
        """See Tester."""
        services, node_id, rng = self._services, self._node.node_id, self._rng
        if tests.interval <= self._begun:
            violated(f"{node_id} tests interval {tests.interval} after interval {self._begun}")
        self._begun, opened = tests.interval, services.books.terms.opened[tests.interval]
        fault, findings = services.fault_of(node_id), []
        if not tests.checks:
            return
        dark = services.is_dark(tests.interval)
        # As in the product, a round without a seed has only the findings that version 8 knows.
        online = services.has_reference and bool(tests.seed) and fault != "cut_off"
        for name, check in tests.checks.items():
            if check.url != opened.tested(name):
                violated(f"{node_id} tests {name} in {tests.interval} by other terms than {opened.of(name)}")
            saw = WRONGLY_SEEN.get(fault) or truth(check.url, node_id, tests.interval, dark=dark)
            saw = FindingCode.FORBIDDEN if saw == FindingCode.UNDIALABLE and not tests.seed else saw
            number = REFERENCE_ANSWERED * online if saw in UNHEARD else 200
            if saw in NOT_DIALED:
                number = NOT_MOVED if fault == "undialable" else MOVED
            elif saw == FindingCode.STATUS and check.url == FLAKY:
                saw, number = FindingCode.PARTLY_PASSED, join_skipped(FindingCode.UNUSABLE, [2])
            findings.append((name, pack(saw, number, tests.passed_ms, rng.randrange(60_000))))
        first = rng.randint(1, len(findings))
        for part in filter(None, (findings[:first], [] if fault == "dies" else findings[first:])):
            share = rng.uniform(0.7, 2.0) if fault == "late" else rng.uniform(0, 0.3)
            at = services.simulation.now + share * tests.length_ms
            services.simulation.at(at, partial(self._tell, tests.interval, dict(part)))

    def _tell(self, number: int, findings: dict[str, bytes]) -> None:
        node, verdicts = self._node, self._services.books.verdicts
        if node.process is None or node.incarnation != self._incarnation:
            return
        for name, finding in findings.items():
            verdicts.found[number, node.node_id, name].add(finding)
        verdicts.cases["findings for a past interval"] += len(findings) * (number < self._begun)
        self.found.append((number, findings))
        node.connections.wake()
