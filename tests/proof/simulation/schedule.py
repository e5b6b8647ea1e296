"""One schedule as a value: a seed, and which of its fault events happen. It runs, and is told in words."""

from __future__ import annotations

import gc
import re
import traceback
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pprint import pformat

from super_node.raft.storage.errors import DamageError
from super_node.runtime.rules import NEWEST
from tests.proof.simulation.adapter.simulation import AdapterSimulation
from tests.proof.simulation.checker import SafetyViolation
from tests.proof.simulation.events import Event, Plan
from tests.proof.simulation.simulation import Simulation

STEPS = 2000


@dataclass(frozen=True, slots=True)
class Schedule:
    """What decides everything that happens. steps: with faults, before a majority is healed. only: the names
    of the fault events that happen, None for all. adapter: the nodes replicate a user's StateMachine."""

    seed: int
    steps: int = STEPS
    only: tuple[str, ...] | None = None
    adapter: bool = False

    @property
    def simulation(self) -> type[Simulation]:
        """The class that runs it."""
        return AdapterSimulation if self.adapter else Simulation


@dataclass(frozen=True, slots=True)
class Failure:
    """What went wrong, and when. signature: the same for two failures of the same kind."""

    step: int
    at_ms: float
    exception: str
    reason: str
    signature: str

    def __str__(self) -> str:
        return f"step {self.step}, {self.at_ms:.0f} ms: {self.exception}: {self.reason}"


@dataclass(frozen=True, slots=True)
class Outcome:
    """A run that is over. figures: what happened in it, by name; they add up over runs."""

    steps: int
    failure: Failure | None
    events: tuple[Event, ...]
    figures: Counter[str] = field(default_factory=Counter)
    trace: str = ""


def execute(schedule: Schedule, build: Callable[[int, Plan], Simulation] | None = None) -> Outcome:
    """Run it to its end or its failure. build: instead of Simulation."""
    simulation: Simulation | None = None
    gc.disable()  # little becomes garbage before the schedule ends
    try:
        simulation = (build or schedule.simulation)(schedule.seed, Plan(schedule.seed, schedule.only))
        simulation.run(schedule.steps)
    except Exception as error:  # noqa: BLE001 - whatever it is, it is a finding
        step, at_ms = (simulation.steps, simulation.now) if simulation else (0, 0.0)
        failure = Failure(step, at_ms, type(error).__name__, str(error), signature_of(error))
        return Outcome(step, failure, *_told(simulation), traceback.format_exc())
    finally:
        gc.enable()
    return Outcome(simulation.steps, None, *_told(simulation))


def _told(simulation: Simulation | None) -> tuple[tuple[Event, ...], Counter[str]]:
    if simulation is None:
        return (), Counter()
    return tuple(simulation.plan.happened), figures_of(simulation)


def figures_of(simulation: Simulation) -> Counter[str]:
    """How much of what matters has happened: a run without elections proves nothing."""
    checker, workload = simulation.checker, simulation.workload
    books, disks = simulation.machines.books, [node.disk for node in simulation.nodes.values()]
    figures = Counter(
        {
            "terms": max(checker.leaders, default=0),
            "leaders": len(checker.leaders),
            "commits": len(checker.committed),
            "writes acknowledged": workload.writes_acknowledged,
            "reads answered": workload.reads_answered,
            "reads refused": workload.reads_refused,
            "restarts": sum(max(node.incarnation - 1, 0) for node in simulation.nodes.values()),
            "snapshots installed": simulation.installs,
            "changes committed": len(checker.configurations),
            "disks lost": simulation.members.wipes,
            "torn tails": sum(disk.torn_tails for disk in disks),
            "disk errors": sum(disk.platter.failures for disk in disks),
            "damaged disks refused": len(simulation.refusals),
            # All other damage raises a subclass, which names a file.
            "shortened logs refused": sum(type(error) is DamageError for error in simulation.refusals),
            "damaged snapshots replaced": sum(node.replaced_snapshots for node in simulation.nodes.values()),
            "commands under ONCE": len(simulation.machines.model.numbers),
            "reports acknowledged": len(books.acknowledged),
            "intervals": len(books.opened),
            "turns judged": len(books.outcomes),
            "turns answered": sum(outcome == "hit" for outcome in books.outcomes.values()),
            "nodes too old for the rules": simulation.too_old,
            "updates that raised the rules": simulation.scenario.updates
            and simulation.machines.rules == NEWEST,
            "schedules with steady load": bool(simulation.scenario.load_every_ms),
            "pieces of intervals": books.pieces,
            "bans": books.bans,
            "schedules with checks in force": bool(books.terms.latest),
            "maintenances over the budget": books.terms.over_budget,
            "maintenances ended early": books.terms.ended_early,
            "retransmissions": simulation.network.retransmissions,
            "claims": len(books.claims),
            "simulated seconds": round(simulation.now / 1000),
        }
    )
    figures.update(books.verdicts.cases)
    if isinstance(simulation, AdapterSimulation):
        figures = figures + simulation.cases  # the sum omits the product's figures, which are 0
    figures.update(f"fault: {event.kind}" for event in simulation.plan.happened)
    return figures


def signature_of(error: BaseException) -> str:
    """The exception's type and the words of its first line, without whatever differs from run to run. What is
    no violation of a property is told apart by the function that raised it."""
    line = (str(error).splitlines() or [""])[0]
    words = re.split(r"[(\[{;:]", line, maxsplit=1)[0]
    words = re.sub(r"\d+(\.\d+)*|b?'[^']*'|\bNone\b", "#", words).strip()
    where = ""
    if not isinstance(error, SafetyViolation):
        frames = traceback.extract_tb(error.__traceback__)
        where = f" in {frames[-1].name}" if frames else ""
    return f"{type(error).__name__}: {words}{where}"


# --- in words -------------------------------------------------------------------------------------------


def command_of(schedule: Schedule) -> str:
    """What repeats it exactly."""
    command = f"python -m tests.proof.simulation --seed {schedule.seed}"
    if schedule.adapter:
        command += " --adapter"
    if schedule.steps != STEPS:
        command += f" --steps {schedule.steps}"
    if schedule.only is not None:
        command += f" --only {','.join(schedule.only) or 'none'}"
    return command


def describe(schedule: Schedule, events: tuple[Event, ...]) -> str:
    """The cluster, what may go wrong in it all the time, and the single faults, one line each."""
    scenario = schedule.simulation.draw(schedule.seed)
    lines = [pformat(scenario, width=110, compact=True), f"{len(events)} fault events"]
    lines.extend(f"  {event.at_ms:9.1f} ms  {event.name:18} {event.told}" for event in events)
    return "\n".join(lines)
