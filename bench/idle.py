"""The CPU time of a cluster without clients, and that of the command `status`."""

from __future__ import annotations

import resource
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack

from bench.figures import rounded
from bench.loads import Series, builds
from bench.run import Run
from bench.servers import cluster
from tests.support.usage import checkers_of, cpu_s_of

ROUND_LOADS = 6  # a round lasts as long as this many loads: by default, all rounds span an interval


def idle_and_status(run: Run) -> dict[str, Series]:
    """Return each round's figures, by build.

    idle_ms: the CPU time per second of three nodes and their children. The builds idle side by side, so both
    see the same machine. status_ms: that of one `status` into a pipe. The builds take turns to go first."""
    programs = builds(run)
    found: dict[str, Series] = {name: {"idle_ms": [], "status_ms": []} for name in programs}
    rounds, round_s = run.amounts.rounds, ROUND_LOADS * run.amounts.seconds
    with ExitStack() as stack:
        clusters = {
            name: stack.enter_context(cluster(run.directory / str(number), program))
            for number, (name, program) in enumerate(programs.items())
        }
        pids = {name: nodes.server().pids for name, nodes in clusters.items()}
        time.sleep(round_s)  # until the work of starting is done
        for done in range(rounds):
            run.tell(f"idle, round {done + 1}", done, 2 * rounds)
            before = {name: (_cpu_s(pids[name]), time.monotonic()) for name in programs}
            time.sleep(round_s)
            for name, (cpu_s, began) in before.items():
                share = (_cpu_s(pids[name]) - cpu_s) / (time.monotonic() - began)
                found[name]["idle_ms"].append(rounded(1000 * share))
        for done in range(rounds):
            run.tell(f"status, round {done + 1}", rounds + done, 2 * rounds)
            for name in sorted(programs, reverse=done % 2 == 1):
                cpu_s = _command_cpu_s([*programs[name], "status", "--config", str(clusters[name].config)])
                found[name]["status_ms"].append(rounded(1000 * cpu_s))
    return found


def _cpu_s(nodes: Sequence[int]) -> float:
    """Return the CPU time of the nodes, their probing processes, and their children that have exited."""
    probers = [child for pid in nodes for child in checkers_of(pid)]
    return sum(map(cpu_s_of, (*nodes, *probers)))


def _command_cpu_s(command: Sequence[str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, stdout=subprocess.PIPE, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
