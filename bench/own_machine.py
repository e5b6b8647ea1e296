"""A user's StateMachine beside PySyncObj: writes a second, the recovery from a killed leader, and memory."""

from __future__ import annotations

import json
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from bench.figures import rounded
from bench.machine_program import IN_FLIGHT, KEYS, PYSYNCOBJ_SETTINGS
from bench.markdown import number, spread, table
from bench.run import ROOT, SOURCES, Run
from bench.servers import until
from tests.support.ports import free_ports

PYSYNCOBJ_VERSION = "0.3.17"
INSTALLED = "installed"
CHECKOUT = "checkout"
LOADS = {
    "1 caller": ("in_threads", 1),
    "50 threads": ("in_threads", 50),
    f"{IN_FLIGHT:,} in flight": ("in_flight",),
}
PATIENCE_S = 30.0
SLICES = 10  # of the writes over which memory is measured


class System(NamedTuple):
    """How bench/machine_program.py is started."""

    name: str
    python: str
    import_path: str


class Nodes:
    """Three processes of bench/machine_program.py."""

    def __init__(self, system: System, directory: Path) -> None:
        self.processes: dict[int, subprocess.Popen[str]] = {}
        self._system = system
        self._directory = directory
        self._ports = [str(port) for port in free_ports(3)]

    def start(self, node_id: int) -> None:
        system = self._system
        program = [system.python, "-P", str(ROOT / "bench/machine_program.py"), system.name]
        with (self._directory / f"node-{node_id}.log").open("ab") as log:
            self.processes[node_id] = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *program, str(node_id), self._directory, *self._ports],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env={**os.environ, "PYTHONPATH": system.import_path},
                text=True,
                process_group=0,
            )

    def kill(self, node_id: int) -> None:
        """Kill the node, and any child that it has forked to write a snapshot."""
        process = self.processes.pop(node_id)
        os.killpg(process.pid, signal.SIGKILL)
        process.communicate()  # the pipe stays open until the child has exited too

    def send(self, node_id: int, *request: object) -> None:
        print(json.dumps(request), file=self.processes[node_id].stdin, flush=True)

    def receive(self, node_id: int) -> Any:
        output = self.processes[node_id].stdout
        if output is None or not (line := output.readline()):
            raise RuntimeError(f"node {node_id} of {self._system.name} has exited")
        return json.loads(line)

    def ask(self, node_id: int, *request: object) -> Any:
        self.send(node_id, *request)
        return self.receive(node_id)

    def leader(self) -> int:
        """Return the leader, once every node has had a write acknowledged."""
        for node_id in self.processes:
            self.ask(node_id, "acknowledged_at", PATIENCE_S)
        return until(lambda: [n for n in self.processes if self.ask(n, "leads")], "a leader")[0]

    def memory_mib(self) -> float:
        """Return the resident memory of the largest node."""
        pages = (Path(f"/proc/{each.pid}/statm").read_text().split()[1] for each in self.processes.values())
        return max(map(int, pages)) * os.sysconf("SC_PAGE_SIZE") / 2**20


@contextmanager
def cluster(system: System, parent: Path) -> Iterator[Nodes]:
    """Run a new cluster. Only one runs at a time, because an idle PySyncObj uses the processor too."""
    directory = parent / system.name
    directory.mkdir()
    nodes = Nodes(system, directory)
    try:
        for node_id in (1, 2, 3):
            nodes.start(node_id)
        yield nodes
    finally:
        for node_id in list(nodes.processes):
            nodes.kill(node_id)
    shutil.rmtree(directory)


def beside_pysyncobj(run: Run) -> dict[str, Any]:
    """The systems take turns in each round."""
    ours = [System(CHECKOUT, sys.executable, str(ROOT))]
    if run.program != SOURCES:
        ours.insert(0, System(INSTALLED, str(Path(run.program[0]).with_name("python")), ""))
    path = _install_pysyncobj()
    systems = [*ours, *(System(name, ours[0].python, path) for name in PYSYNCOBJ_SETTINGS)]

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


def _install_pysyncobj() -> str:
    """Return a directory with PySyncObj, which is no dependency of the project or its tests."""
    directory = ROOT / ".libraries" / f"pysyncobj-{PYSYNCOBJ_VERSION}"
    if not directory.exists():
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "--target", directory, f"pysyncobj=={PYSYNCOBJ_VERSION}"], check=True)
    return str(directory)


def _rates(run: Run, system: System) -> dict[str, float]:
    rates = {}
    with cluster(system, run.directory) as nodes:
        for load, (request, *arguments) in LOADS.items():
            leader = nodes.leader()
            nodes.ask(leader, request, run.amounts.seconds / 2, *arguments)  # to warm up
            rates[load] = rounded(nodes.ask(leader, request, 2 * run.amounts.seconds, *arguments))
    return rates


def _failovers_ms(run: Run, system: System) -> list[float]:
    gaps_ms = []
    with cluster(system, run.directory) as nodes:
        for done in range(run.amounts.kills):
            run.tell(f"kill {done + 1}, {system.name}", done, run.amounts.kills)
            leader = nodes.leader()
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
            nodes.ask(nodes.leader(), "in_flight", 600, run.amounts.keys // SLICES)
            samples.append(rounded(nodes.memory_mib()))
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
