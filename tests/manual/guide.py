"""The programs of docs/guides/state-machine.md and raft/README.md, and the steps that a reader takes."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from tests.support.cluster import ROOT
from tests.support.ports import free_port
from tests.support.waiting import eventually

GUIDE = (ROOT / "docs/guides/state-machine.md").read_text(encoding="utf-8")
(CONFIG,) = re.findall(r"(?s)```yaml\n(.*?)```", GUIDE)
PROGRAM, _, TEST, _, RESCUE = re.findall(r"(?s)```python\n(.*?)```", GUIDE)
JOBS = 5


def library_example() -> str:
    """Return the program of raft/README.md as it is printed, except for the ports."""
    (example,) = re.findall(r"(?s)```python\n(.*?)```", (ROOT / "raft/README.md").read_text(encoding="utf-8"))
    return with_free_ports(example)


def with_free_ports(program: str) -> str:
    assert "7100 + n" in program
    return program.replace("7100 + n", f"{[free_port() for _ in range(3)]}[n - 1]")


def save_files(folder: Path, package: str = "super_raft") -> None:
    """Save both files as they are printed, except for the ports and the imported package."""
    (folder / "config.yaml").write_text(re.sub(r"710\d", lambda _: str(free_port()), CONFIG))
    (folder / "jobs.py").write_text(PROGRAM.replace("super_raft", package))


def follow_the_steps(folder: Path, python: str, variables: Mapping[str, str], package: str) -> None:
    """Start three terminals, type jobs, kill the leader, and start it again."""
    save_files(folder, package)
    with ExitStack() as running:

        def start(node_id: int) -> subprocess.Popen[str]:
            with (folder / f"terminal-{node_id}").open("a") as terminal:
                command = [python, "-u", "jobs.py", str(node_id)]
                process = subprocess.Popen(
                    command, cwd=folder, env=variables, stdin=subprocess.PIPE, stdout=terminal, text=True
                )
            running.enter_context(process)
            running.callback(process.kill)
            return process

        def printed(pattern: str, node_id: int | str = "*") -> list[str]:
            return re.findall(
                pattern, "".join(path.read_text() for path in folder.glob(f"terminal-{node_id}"))
            )

        nodes = {node_id: start(node_id) for node_id in (1, 2, 3)}
        eventually(lambda: printed("runs the jobs"), "a leader")
        for number in range(1, JOBS + 1):
            print(f"text {number}", file=nodes[number % 3 + 1].stdin, flush=True)
            eventually(lambda number=number: printed(f"added job {number}"), "the job's number")

        leader_id = eventually(lambda: [n for n in nodes if printed("finished job", n)], "a finished job")[0]
        nodes[leader_id].kill()
        eventually(lambda: printed(f"finished job {JOBS}: text {JOBS}"), "the last job")
        assert len(printed("runs the jobs")) >= 2

        nodes[leader_id] = start(leader_id)
        print("after the restart", file=nodes[leader_id].stdin, flush=True)
        eventually(lambda: printed(f"finished job {JOBS + 1}: after the restart"), "the next job")
        for process in nodes.values():
            process.communicate(timeout=60)
            assert process.returncode == 0
