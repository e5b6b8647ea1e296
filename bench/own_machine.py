"""A user's StateMachine beside PySyncObj: writes a second, the recovery from a killed leader, and memory."""

from __future__ import annotations

import random
import time
from collections.abc import Mapping
from statistics import median
from typing import Any

from bench.figures import rounded
from bench.machine_nodes import (
    CHECKOUT,
    INSTALLED,
    PATIENCE_S,
    PYSYNCOBJ_VERSION,
    System,
    builds,
    cluster,
    pysyncobj,
)
from bench.machine_program import IN_FLIGHT, KEYS, PYSYNCOBJ_SETTINGS
from bench.markdown import number, spread, table
from bench.run import Run
from tests.support.usage import usage_of

LOADS = {
    "1 caller": ("writes", 1),
    "50 threads": ("writes", 50),
    f"{IN_FLIGHT:,} in flight": ("writes_in_flight",),
}
SLICES = 10  # of the writes over which memory is measured


def beside_pysyncobj(run: Run) -> dict[str, Any]:
    """The systems take turns in each round."""
    ours = builds(run)
    systems = [*ours, *(pysyncobj(ours[0].python, name) for name in PYSYNCOBJ_SETTINGS)]

    rates: dict[str, dict[str, list[float]]] = {load: {each.name: [] for each in systems} for load in LOADS}
    rounds = (run.amounts.rounds + 1) // 2
    for done in range(rounds):
        for system in systems if done % 2 else reversed(systems):
            run.tell(f"round {done + 1}, {system.name}", done, rounds)
            for load, rate in _rates(run, system).items():
                rates[load][system.name].append(rate)

    return {
        "rates": rates,
        "failover_ms": {system.name: _failovers_ms(run, system) for system in systems},
        "memory_mib": _memory_mib(run, ours[0]),
    }


def _rates(run: Run, system: System) -> dict[str, float]:
    rates = {}
    with cluster(system, run.directory) as nodes:
        for load, (request, *arguments) in LOADS.items():
            leader = nodes.settled_leader()
            nodes.ask(leader, request, run.amounts.seconds / 2, *arguments)  # to warm up
            rates[load] = rounded(nodes.ask(leader, request, 2 * run.amounts.seconds, *arguments))
    return rates


def _failovers_ms(run: Run, system: System) -> list[float]:
    gaps_ms = []
    with cluster(system, run.directory) as nodes:
        for done in range(run.amounts.kills):
            run.tell(f"kill {done + 1}, {system.name}", done, run.amounts.kills)
            leader = nodes.settled_leader()
            time.sleep(random.uniform(0.3, 0.9))
            killed_at = time.monotonic()
            nodes.kill(leader)
            for survivor in nodes.processes:
                nodes.send(survivor, "acknowledged_at", PATIENCE_S)
            recovered_at = min([nodes.receive(survivor) for survivor in nodes.processes])
            gaps_ms.append(rounded(1000 * (recovered_at - killed_at)))
            nodes.start(leader)
    return gaps_ms


def _memory_mib(run: Run, system: System) -> list[float]:
    samples = []
    with cluster(system, run.directory) as nodes:
        for done in range(SLICES):
            run.tell("memory", done, SLICES)
            nodes.ask(nodes.settled_leader(), "writes_in_flight", 600, run.amounts.keys // SLICES)
            samples.append(max(usage_of(process.pid).rss_mb for process in nodes.processes.values()))
    return samples


def section(found: Mapping[str, Any], amounts: Mapping[str, Any]) -> list[str]:
    """Return the paragraphs and tables of the page."""
    ours = [name for name in (INSTALLED, CHECKOUT) if name in found["failover_ms"]]
    rate_rows = []
    for load, rates in found["rates"].items():
        _, best = max((median(rates[name]), name) for name in PYSYNCOBJ_SETTINGS)
        row = [load, f"{number(median(rates[best]))} ({best})"]
        for name in ours:
            ratios = [one / other for one, other in zip(rates[name], rates[best], strict=True)]
            row += [number(median(rates[name])), spread(ratios)]
        rate_rows.append(row)

    failover_rows = [
        [name if name in ours else f"PySyncObj, {name}", number(median(gaps)), number(max(gaps))]
        for name, gaps in found["failover_ms"].items()
    ]
    memory = found["memory_mib"]
    return [
        f"Three processes replicate a dictionary of {KEYS:,} keys with values of 64 bytes, and the leader's "
        "process makes the calls. super node runs a [StateMachine](guides/state-machine.md) with the default "
        "settings, from the installed wheel and from a checkout, so a majority syncs each write. PySyncObj "
        f"{PYSYNCOBJ_VERSION} has its journal on, which it does not sync. It runs *unbatched* "
        "(`appendEntriesUseBatch=False`) and *batched* (a tick of 1 ms, appends every 2 ms), and the faster "
        "of the two counts for each load.",
        table(
            ["writes per second", "PySyncObj", *(head for name in ours for head in (name, "÷ PySyncObj"))],
            rate_rows,
        ),
        "A failover lasts from SIGKILL of the leader until another node acknowledges a write that began "
        "after the kill. Both libraries have their default election timeouts.",
        table([f"{amounts['kills']} failovers", "median ms", "worst ms"], failover_rows),
        f"Over {amounts['keys']:,} writes, the largest node of super node has {number(memory[0])} MiB after "
        f"the first tenth, at most {number(max(memory))} MiB, and {number(memory[-1])} MiB at the end.",
    ]
