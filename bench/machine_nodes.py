"""Starts the processes of bench/machine_program.py, and sends them requests."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from bench.machine_program import CLIENT, PLAIN, Status
from bench.run import ROOT, SOURCES, Run
from bench.servers import HOST, until
from super_node.raft import load_settings
from super_node.raft.client.direct import NodeConnection
from tests.support.ports import free_ports

PYSYNCOBJ_VERSION = "0.3.17"
INSTALLED = "installed"
CHECKOUT = "checkout"
PATIENCE_S = 30.0
PROGRAM = ROOT / "bench/machine_program.py"
SUPER_RAFT = "import sys; from super_node.raft.cli.main import run_program; sys.exit(run_program())"
CLIENT_ID = 0  # of the client's process among ServedNodes


class System(NamedTuple):
    """How bench/machine_program.py is started."""

    name: str
    python: str
    import_path: str
    kind: str = PLAIN

    def environment(self) -> dict[str, str]:
        return {**os.environ, "PYTHONPATH": self.import_path}


def builds(run: Run) -> list[System]:
    """Return super node from the wheel, if the run has one, and from the checkout."""
    checkout = System(CHECKOUT, sys.executable, str(ROOT))
    if run.program == SOURCES:
        return [checkout]
    return [System(INSTALLED, str(Path(run.program[0]).with_name("python")), ""), checkout]


def pysyncobj(python: str, settings: str) -> System:
    """Return PySyncObj with one of PYSYNCOBJ_SETTINGS."""
    return System(settings, python, install(f"pysyncobj=={PYSYNCOBJ_VERSION}"), settings)


def install(*requirements: str) -> str:
    """Return a directory with these packages, which are no dependencies of the project or its tests."""
    directory = ROOT / ".libraries" / "+".join(requirements).replace("==", "-")
    if not directory.exists():
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "--target", directory, *requirements], check=True)
    return str(directory)


class Nodes:
    """Processes of bench/machine_program.py by id, for the cluster at `ports`. The default is a new one."""

    def __init__(self, system: System, directory: Path, ports: Sequence[int] = ()) -> None:
        self.processes: dict[int, subprocess.Popen[str]] = {}
        self.system = system
        self.directory = directory
        self.ports = ports or free_ports(3)

    def command(self, node_id: int) -> list[str]:
        """Return the arguments of Python for the node's process."""
        return [str(PROGRAM), self.system.kind, str(node_id), str(self.directory), *map(str, self.ports)]

    def start(self, node_id: int) -> None:
        system = self.system
        with (self.directory / f"node-{node_id}.log").open("ab") as log:
            self.processes[node_id] = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", system.python, "-P", *self.command(node_id)],
                cwd=self.directory,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=system.environment(),
                text=True,
                process_group=0,
            )

    def kill(self, node_id: int) -> None:
        """Kill the node, and any child that it has forked to write a snapshot."""
        process = self.processes.pop(node_id)
        os.killpg(process.pid, signal.SIGKILL)
        with suppress(BrokenPipeError):  # a request to a node that had exited is still in the buffer
            process.communicate()  # the pipe stays open until the child has exited too

    def send(self, node_id: int, *request: object) -> None:
        print(json.dumps(request), file=self.processes[node_id].stdin, flush=True)

    def receive(self, node_id: int) -> Any:
        output = self.processes[node_id].stdout
        if output is None or not (line := output.readline()):
            raise RuntimeError(f"node {node_id} of {self.system.name} has exited")
        return json.loads(line)

    def ask(self, node_id: int, *request: object) -> Any:
        self.send(node_id, *request)
        return self.receive(node_id)

    def status(self, node_id: int) -> Status:
        return Status(*self.ask(node_id, "status"))

    def have_rows(self, rows: int) -> bool:
        """Return whether every node has at least this many rows."""
        return all(self.status(node_id).rows >= rows for node_id in self.processes)

    def close(self) -> None:
        for node_id in list(self.processes):
            self.kill(node_id)

    def leader(self, patience_s: float = PATIENCE_S) -> int:
        """Return the node that leads now."""
        return until(lambda: [n for n in self.processes if self.status(n).leads], "a leader", patience_s)[0]

    def follower(self, patience_s: float = PATIENCE_S) -> int:
        """Return a node that does not lead now."""
        return min(self.processes.keys() - {self.leader(patience_s)})

    def settled_leader(self) -> int:
        """Return the leader, once every node has had a write acknowledged."""
        for node_id in self.processes:
            self.ask(node_id, "acknowledged_at", PATIENCE_S)
        return self.leader()


class ServedNodes(Nodes):
    """Processes of `super-raft serve`. One more process, with a RaftClient, executes all requests."""

    def __init__(self, system: System, directory: Path) -> None:
        super().__init__(system, directory)
        self._client = Nodes(system._replace(kind=f"{system.kind} {CLIENT}"), directory, self.ports)
        (directory / "rows.py").write_text(f"{PROGRAM.read_text()}\nRows = {system.kind}_machine()\n")

    def command(self, node_id: int) -> list[str]:
        return ["-c", SUPER_RAFT, "serve", "rows:Rows", "--id", str(node_id), "--config", "config.yaml"]

    def ask(self, _node_id: int, *request: object) -> Any:
        if not self._client.processes:
            self._client.start(CLIENT_ID)
        return self._client.ask(CLIENT_ID, *request)

    def status(self, node_id: int) -> Status:
        """Return the node's status, without `rows`, once the node has started."""
        settings = load_settings(self.directory / "config.yaml", {})

        def report() -> Status:
            if self.processes[node_id].poll() is not None:
                raise RuntimeError(f"node {node_id} of {self.system.name} has exited")
            with NodeConnection(settings, node_id, (HOST, self.ports[node_id - 1])) as connection:
                status = connection.report().status
            others = {name: getattr(status, name) for name in Status._field_defaults}
            return Status(status.role == "leader", status.term, 0, **others)

        return until(report, f"node {node_id} reports its status", 4 * PATIENCE_S)

    def have_rows(self, rows: int) -> bool:
        """Return whether the last row exists, and every node has applied the log up to that read."""
        if not self.ask(CLIENT_ID, "has_row", rows - 1):
            return False
        commit_index = max(self.status(node_id).commit_index for node_id in self.processes)
        time.sleep(0.1)
        return all(self.status(node_id).applied_index >= commit_index for node_id in self.processes)

    def close(self) -> None:
        self._client.close()
        super().close()


@contextmanager
def started(nodes: Nodes, *node_ids: int) -> Iterator[Nodes]:
    """Run these processes."""
    try:
        for node_id in node_ids:
            nodes.start(node_id)
        yield nodes
    finally:
        nodes.close()


@contextmanager
def cluster(
    system: System, parent: Path, way: type[Nodes] = Nodes, **sections: Mapping[str, Any]
) -> Iterator[Nodes]:
    """Run a new cluster. Only one runs at a time, because an idle PySyncObj uses the processor too.

    `sections` has the settings of super node that differ from the defaults."""
    directory = parent / system.name
    directory.mkdir()
    nodes = way(system, directory)
    members = [{"id": n, "host": HOST, "raft_port": port} for n, port in enumerate(nodes.ports, 1)]
    storage = {"data_dir": str(directory), **sections.get("storage", {})}
    settings = {**sections, "cluster": {"nodes": members}, "storage": storage}
    (directory / "config.yaml").write_text(json.dumps(settings))

    with started(nodes, 1, 2, 3):
        yield nodes
    shutil.rmtree(directory)
