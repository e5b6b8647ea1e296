"""The three examples of the README. Only ports, the database and the length of an interval are replaced."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.field_types import DAY_MS
from tests.manual.example import NOVEMBER, NOVEMBER_BEGINS_MS, Example, one_line
from tests.manual.guide import library_example
from tests.support.cluster import ROOT
from tests.support.local_cluster import SLOW_POLICY, LocalCluster
from tests.support.local_network import local_network
from tests.support.ports import free_port
from tests.support.waiting import eventually

README = "../README.md"


class Terminal:
    """A shell in a directory with the checkout's program and config.yaml."""

    def __init__(self, directory: Path) -> None:
        shutil.copy(ROOT / "config.yaml", directory)
        for name in ("super_node.py", "super_node"):
            (directory / name).symlink_to(ROOT / name)
        ports = ("raft_port", "client_port", "http_port")
        nodes = [{"id": n, "host": "127.0.0.1"} | {name: free_port() for name in ports} for n in (1, 2, 3)]
        variables = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}:{os.defpath}",
            "SUPER_NODE_CLUSTER__NODES": json.dumps(nodes),
        }
        self.shell = subprocess.Popen(
            ["bash"],
            cwd=directory,
            env=os.environ | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def type(self, line: str) -> str:
        """Return the standard output of a line that has to succeed."""
        print(f"{line}\necho exit code $?", file=self.shell.stdin, flush=True)
        printed = ""
        while not (output := self.shell.stdout.readline()).startswith("exit code "):
            assert output, "the shell has exited"
            printed += output
        assert output == "exit code 0\n", line + printed
        return printed


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    terminal = Terminal(tmp_path)
    with terminal.shell:
        yield terminal
        with suppress(ProcessLookupError):
            os.killpg(terminal.shell.pid, signal.SIGKILL)


def transcript(block: str) -> list[tuple[str, str]]:
    """Return each line of a `console` block that is typed, with its output."""
    return re.findall(r"(?m)^\$ (.*)\n((?:[^$].*\n)*)", block)


@pytest.mark.parametrize("client", ["pymongo", pytest.param("mongosh", marks=pytest.mark.proof)])
def test_a_write_survives_the_leader_and_mongodb_has_the_rewards(
    terminal: Terminal, server: EmbeddedServer, require_tool: Callable[[str], str], client: str
) -> None:
    example = Example(README, "A write survives")
    (start,) = example.blocks("sh")
    writing, ((query, reply),) = map(transcript, example.blocks("console"))
    database = f"readme_{client}"
    terminal.type(f"export SUPER_NODE_DATABASE__URI='{server.uri}' SUPER_NODE_DATABASE__NAME={database}")
    terminal.type("export SUPER_NODE_REWARDS__INTERVAL_MS=1000")

    # tests/proof/test_readme.py also runs the lines that install the packages.
    status = terminal.type(start.partition("requirements.txt\n")[2])
    leader = re.findall(r"leader: node (\d)", status)[-1]
    for line, output in writing:
        assert terminal.type(line.replace("node-3", f"node-{leader}")) == output
    assert f"leader: node {leader}" not in terminal.type("python super_node.py status || true")

    with new_client(server.uri) as mongodb:
        rewards = mongodb[database]["rewards"]
        eventually(lambda: rewards.find_one({"earned": {"$gt": 0}}), "a reward", 30)
    if client == "mongosh":
        require_tool("mongosh")
        printed = terminal.type(query.replace("super_node", f"{urlsplit(server.uri).netloc}/{database}"))
        assert re.sub(r"\d+", "N", printed) == re.sub(r"\d+", "N", reply)  # any node, after any interval

    (stop,) = re.findall(r"`(kill .*?)`", example.prose)
    terminal.type(f"{stop}; wait")


def test_the_sheet_becomes_a_payout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    example = Example(README, "A sheet becomes")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tests.support.local_cluster.START_MS", NOVEMBER_BEGINS_MS + 9 * DAY_MS)
    (sheet,) = example.blocks("csv")
    (tmp_path / "fleet.csv").write_text(sheet)
    *preparations, payout = example.commands()

    with local_network(tmp_path, LocalCluster(**SLOW_POLICY)) as local:
        for command in preparations:
            assert local.run(*command.arguments).code == 0
        assert local.cluster.close_period() == NOVEMBER
        result = local.run(*payout.arguments)
    assert result.code == 0
    assert one_line(payout.output) in one_line(result.out)


def test_both_readmes_have_the_same_counter() -> None:
    (program,) = Example(README, "Replicate your own class").blocks("python")
    assert program in (ROOT / "raft/README.md").read_text(encoding="utf-8")


@pytest.mark.process
def test_the_counter_continues_after_a_restart(tmp_path: Path) -> None:
    """tests/proof/release/test_library.py runs it from the wheel."""
    program = library_example().replace("super_raft", "raft")
    (counts,) = re.findall(r"# (\d+), and (\d+) in the next run", program)
    variables = os.environ | {"PYTHONPATH": str(ROOT)}
    for count in counts:
        printed = subprocess.check_output(
            [sys.executable, "-c", program], cwd=tmp_path, env=variables, text=True
        )
        assert printed == f"{count}\n"
