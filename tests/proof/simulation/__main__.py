"""Simulated schedules of faults: many on all cores, or one that is looked at.

python -m tests.proof.simulation --seeds 20000 [--first N] [--jobs N]     many; failures are shrunk
python -m tests.proof.simulation --seed 17 [--only f5-crash,...]          one, with its timeline

For every five schedules of the product, one runs a user's StateMachine. With --adapter, all of them do.
"""

from __future__ import annotations

import argparse
import logging
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.proof.simulation.events import Plan, split_name
from tests.proof.simulation.runner import Report, run_seeds
from tests.proof.simulation.schedule import STEPS, Schedule, command_of, describe, execute
from tests.proof.simulation.shrink import shrink
from tests.proof.simulation.simulation import Simulation
from tests.proof.simulation.timeline import RecordedAdapterSimulation, RecordedSimulation

LAST_LINES = 60  # of a timeline that are printed
ADAPTER_EVERY = 5  # seeds of the product


def parser() -> argparse.ArgumentParser:
    """The command line."""
    made = argparse.ArgumentParser(
        prog="python -m tests.proof.simulation",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    made.add_argument("--first", type=int, default=0, help="first seed")
    made.add_argument("--seeds", type=int, default=1000, help="how many seeds")
    made.add_argument("--steps", type=int, default=STEPS, help="steps with faults per seed")
    made.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes, one per core")
    made.add_argument("--failures", type=int, default=5, help="stop after so many failures")
    made.add_argument(
        "--shrink", type=float, default=60.0, metavar="SECONDS", help="of processor time; 0: not"
    )
    made.add_argument("--adapter", action="store_true", help="only schedules with a user's StateMachine")
    made.add_argument("--seed", type=int, help="one schedule, with its timeline")
    made.add_argument(
        "--only", type=_events, metavar="EVENTS", help="of --seed: no other fault events; or none"
    )
    return made


def _events(text: str) -> tuple[str, ...]:
    names = () if text == "none" else tuple(text.split(","))
    try:
        for name in names:
            split_name(name)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return names


def main(arguments: Sequence[str] | None = None) -> int:
    """Exit 1 if a schedule failed."""
    options = parser().parse_args(arguments)
    if options.seed is not None:
        return look_at(Schedule(options.seed, options.steps, options.only, options.adapter))
    seeds = range(options.first, options.first + options.seeds)
    status = run_many(seeds, options, adapter=options.adapter)
    fewer = range(seeds.start // ADAPTER_EVERY, seeds.stop // ADAPTER_EVERY)
    if status or options.adapter or not fewer:
        return status
    print()
    return run_many(fewer, options, adapter=True)


def run_many(seeds: range, options: argparse.Namespace, *, adapter: bool) -> int:
    """Run schedules of one kind, print their report, and return the exit status."""
    report = run_seeds(seeds, options.steps, options.jobs, options.failures, adapter=adapter)
    print(report, flush=True)
    explain(report, options.steps, options.shrink)
    if lacking := report.lacking():
        print(f"\nFAILED: these schedules prove little, for they have too few of: {', '.join(lacking)}")
    return 1 if report.failures or lacking else 130 if report.interrupted else 0


def explain(report: Report, steps: int, budget_s: float) -> None:
    """Every failing seed with its reason; the first of each kind is shrunk, and shown."""
    seen: set[str] = set()
    for seed, failure in sorted(report.failures.items()):
        schedule = Schedule(seed, steps, adapter=report.adapter)
        print(f"\nFAILED seed {seed}, {failure}\n  {command_of(schedule)}", flush=True)
        if failure.signature in seen or budget_s <= 0 or not failure.step:
            continue
        seen.add(failure.signature)
        shrunk = shrink(schedule, budget_s)
        if shrunk is None:
            print("  it did not fail again: something is not decided by the seed", flush=True)
        else:
            look_at(shrunk)


def look_at(schedule: Schedule) -> int:
    """Run one schedule; print what it is and the end of its timeline, and keep all of it in a file."""
    made: list[RecordedSimulation] = []

    def build(seed: int, plan: Plan) -> Simulation:
        recorded = RecordedAdapterSimulation if schedule.adapter else RecordedSimulation
        made.append(recorded(seed, plan))
        return made[0]

    outcome = execute(schedule, build)
    told = f"seed {schedule.seed}: {outcome.failure or f'no failure in {outcome.steps} steps'}"
    print(describe(schedule, outcome.events))
    for simulation in made:
        head, lines = simulation.head, simulation.lines
        print("\n".join(("", head, *lines[-LAST_LINES:])))
        file = Path(tempfile.gettempdir()) / f"simulation-seed-{schedule.seed}.txt"
        file.write_text("\n".join((told, command_of(schedule), head, *lines, outcome.trace)))
        print(f"\nall {len(lines)} lines: {file}")
    print(f"{told}\nrepeat it: {command_of(schedule)}", flush=True)
    return 1 if outcome.failure else 0


if __name__ == "__main__":
    logging.disable()  # what nodes have to say about their disks; inherited by the workers
    sys.exit(main())
