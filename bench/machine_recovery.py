"""A user's StateMachine over time: the recovery from a killed leader beside PySyncObj, and its memory."""

from __future__ import annotations

import random
import time
from collections.abc import Mapping
from statistics import median
from typing import Any

from bench.figures import rounded
from bench.machine_nodes import PATIENCE_S, System, builds, cluster, pysyncobj
from bench.machine_program import KEYS, PYSYNCOBJ_SETTINGS
from bench.markdown import number, table
from bench.run import Run
from tests.support.usage import usage_of

SLICES = 10  # of the writes over which memory is measured


def failover_and_memory(run: Run) -> dict[str, Any]:
    """Kill the leaders of each system, and then sample the memory of super node under load."""
    ours = builds(run)
    systems = [*ours, *(pysyncobj(ours[0].python, settings) for settings in PYSYNCOBJ_SETTINGS)]
    return {
        "failover_ms": {system.name: _failovers_ms(run, system) for system in systems},
        "memory_mib": _memory_mib(run, ours[0]),
    }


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
    rows = []
    for name, gaps in found["failover_ms"].items():
        label = f"PySyncObj, {name}" if name in PYSYNCOBJ_SETTINGS else name
        rows.append([label, number(median(gaps)), number(max(gaps))])

    memory = found["memory_mib"]
    return [
        f"Three processes replicate a dictionary of {KEYS:,} keys. A failover lasts from SIGKILL of the "
        "leader until another node acknowledges a write that began after the kill. Both libraries have "
        "their default election timeouts.",
        table([f"{amounts['kills']} failovers", "median ms", "worst ms"], rows),
        f"Over {amounts['keys']:,} writes, the largest node of super node has {number(memory[0])} MiB after "
        f"the first tenth, at most {number(max(memory))} MiB, and {number(memory[-1])} MiB at the end.",
    ]
