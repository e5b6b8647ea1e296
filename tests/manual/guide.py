"""The programs of docs/guides/state-machine.md, raft/README.md and examples/, and a reader's terminals."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.support.cluster import ROOT
from tests.support.ports import free_port
from tests.support.waiting import eventually

EXAMPLES = ROOT / "examples"
GUIDE = (ROOT / "docs/guides/state-machine.md").read_text(encoding="utf-8")
PYTHON_BLOCKS = re.findall(r"(?s)```python\n(.*?)```", GUIDE)
(TEST,) = [block for block in PYTHON_BLOCKS if "def test_" in block]
JOBS = 5


def library_example() -> str:
    """Return the program of both READMEs, with other ports."""
    (example,) = re.findall(r"(?s)```python\n(.*?)```", (ROOT / "raft/README.md").read_text(encoding="utf-8"))
    assert "7110 + n" in example
    return example.replace("7110 + n", f"{[free_port() for _ in range(3)]}[n - 1]")


def save_files(folder: Path, package: str = "super_raft", example: str = "jobs") -> None:
    """Save an example's two files as they are, except for the ports and the imported package."""
    config = (EXAMPLES / example / "config.yaml").read_text()
    (folder / "config.yaml").write_text(re.sub(r"71\d\d", lambda _: str(free_port()), config))
    program = (EXAMPLES / example / f"{example}.py").read_text()
    (folder / f"{example}.py").write_text(program.replace("super_raft", package))


class Terminals(ExitStack):
    """Runs Python in a folder. The programs that it has started are killed at the end of its `with` block."""

    def __init__(self, folder: Path, python: str, variables: Mapping[str, str]) -> None:
        super().__init__()
        self._folder = folder
        self._python = python
        self._variables = variables

    def start(self, name: str, *arguments: str) -> subprocess.Popen[bytes]:
        with (self._folder / f"terminal-{name}").open("a") as terminal:
            process = subprocess.Popen(
                [self._python, "-u", *arguments],
                cwd=self._folder,
                env=self._variables,
                stdout=terminal,
                process_group=0,
            )
        self.enter_context(process)
        self.callback(_kill_group, process.pid)
        return process

    def serve(self, machine: str, node_id: int, package: str = "super_raft") -> subprocess.Popen[bytes]:
        """Start `super-raft serve`. Like the installed script, it lacks the working directory in its path."""
        return self.start("node", "-P", "-c", _super_raft(package), "serve", machine, "--id", str(node_id))

    def printed(self, name: str) -> list[str]:
        return (self._folder / f"terminal-{name}").read_text().splitlines()

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self._python, *arguments]
        return subprocess.run(
            command, cwd=self._folder, env=self._variables, capture_output=True, text=True, timeout=60
        )

    def output(self, *arguments: str) -> str:
        done = self.run(*arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def wait_for_leader(self, package: str) -> int:
        """Return the leader's id once `super-raft status` succeeds."""
        status = ("-c", _super_raft(package), "status", "--json")
        return int(eventually(lambda: re.findall(r'"leader": (\d)', self.output(*status)))[0])


def _super_raft(package: str) -> str:
    """Return the program `super-raft`, which the product has but does not install."""
    library = package if package == "super_raft" else f"{package}.raft"
    return f"import sys, {library}.cli.main as cli; sys.exit(cli.run_program())"


def _kill_group(pid: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


def follow_the_steps(folder: Path, python: str, variables: Mapping[str, str], package: str) -> None:
    """Start three nodes and a worker, add jobs, kill the leader, and start it again."""
    save_files(folder, package)
    with Terminals(folder, python, variables) as terminals:
        nodes = {node_id: terminals.serve("jobs:Jobs", node_id, package) for node_id in (1, 2, 3)}
        leader_id = terminals.wait_for_leader(package)
        for number in range(1, JOBS + 1):
            assert f"number={number}" in terminals.output("jobs.py", "add", f"text {number}")

        terminals.start("worker", "jobs.py", "work")
        eventually(lambda: terminals.printed("worker"), "a finished job")
        nodes[leader_id].kill()
        eventually(lambda: len(terminals.printed("worker")) == JOBS, "the last job")

        terminals.serve("jobs:Jobs", leader_id, package)
        terminals.output("jobs.py", "add", f"text {JOBS + 1}")
        eventually(lambda: len(terminals.printed("worker")) > JOBS, "the next job")
        assert terminals.printed("worker") == [f"finished job {n}: text {n}" for n in range(1, JOBS + 2)]
