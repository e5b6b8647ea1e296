"""A user's machine moves from the previous release to `super_raft`, node by node and under load."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from super_node.runtime.rules import OLDEST_RELEASE
from tests.support.cluster import ROOT
from tests.support.ports import free_port
from tests.support.releases import checkout
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

IDS = (1, 2, 3)
# Each line of standard input is an expression, whose value is printed. The ballast makes the state large.
PROGRAM = """
import itertools, json, logging, sys, threading, time, uuid
from PACKAGE import IndeterminateError, NotAppliedError, RaftNode, StateMachine, load_settings

class Tickets(StateMachine):
    def __init__(self):
        self.state = {"ballast": b"x" * 200_000, "counts": {}}

    def apply(self, ticket):
        self.state["counts"][ticket] = self.state["counts"].get(ticket, 0) + 1

    def query(self, question):
        return self.state["counts"]

    def snapshot(self):
        return self.state

    def restore(self, state):
        self.state = state

def write():
    with open("outcomes", "a", buffering=1) as outcomes:
        while not has_enough.wait(0.01):
            ticket = uuid.uuid4().hex
            try:
                node.propose(ticket).result()
                outcomes.write(f"{ticket} acknowledged\\n")
            except NotAppliedError:
                outcomes.write(f"{ticket} refused\\n")
            except IndeterminateError:
                pass

def stop_writing():
    has_enough.set()
    writer.join()

logging.basicConfig(level=logging.INFO)
node = RaftNode(int(sys.argv[1]), settings=load_settings("config.yaml"), machine=Tickets())
node.start()
has_enough = threading.Event()
writer = threading.Thread(target=write)
writer.start()
for line in sys.stdin:
    print(json.dumps(eval(line)), flush=True)
stop_writing()
node.stop()
"""


class Programs:
    """The three processes. In a checkout, `raft` is the package that installs as `super_raft`."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self._stack = stack
        self._old = checkout(OLDEST_RELEASE, directory / "old")
        self._processes: dict[int, subprocess.Popen[str]] = {}
        members = [{"id": n, "host": "127.0.0.1", "raft_port": free_port()} for n in IDS]
        config = {
            "cluster": {"name": "tickets", "nodes": members},
            "raft": {"digest_interval_s": 1},
            "storage": {"data_dir": str(directory / "data"), "snapshot_every_entries": 100},
        }
        (directory / "config.yaml").write_text(json.dumps(config))

    def start(self, node: int, *, is_new: bool) -> None:
        package, path = ("raft", ROOT) if is_new else ("super_node", self._old)
        process = subprocess.Popen(
            [sys.executable, "-c", PROGRAM.replace("PACKAGE", package), str(node)],
            cwd=self.directory,
            env=os.environ | {"PYTHONPATH": str(path)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._stack.enter_context((self.directory / "log").open("a")),
            text=True,
        )
        self._processes[node] = self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def stop(self, node: int) -> None:
        self._processes[node].communicate(timeout=30)
        assert self._processes[node].returncode == 0

    def ask(self, node: int, expression: str) -> Any:
        process = self._processes[node]
        print(expression, file=process.stdin, flush=True)
        return json.loads(process.stdout.readline())

    def agree_under(self, leader: int) -> None:
        """Move the leadership, and wait until all nodes have agreed on a later digest."""

        def leads() -> bool:
            self.ask(leader, f"str(node.transfer_leadership({leader}).exception())")
            return self.ask(leader, "node.status().role") == "leader"

        def agree() -> bool:
            return all(self.ask(node, "node.status().last_digest_index") > index for node in IDS)

        eventually(leads, f"node {leader} leads", 60)
        index = self.ask(leader, "node.status().commit_index")
        eventually(agree, "an agreed digest", 90)


@pytest.fixture
def programs(tmp_path: Path) -> Iterator[Programs]:
    with ExitStack() as stack:
        yield Programs(tmp_path, stack)


def test_a_rolling_upgrade_applies_each_acknowledged_write_once(programs: Programs) -> None:
    for node in IDS:
        programs.start(node, is_new=False)
    programs.agree_under(1)

    for node, is_new in ((1, True), (1, False), (2, True), (1, True), (3, True)):
        programs.stop(node)
        programs.start(node, is_new=is_new)
        programs.agree_under(node)
        programs.agree_under(3)

    for node in IDS:
        programs.ask(node, "stop_writing()")
    counts, *others = (programs.ask(node, "node.query(None).result()") for node in IDS)
    outcomes = dict(map(str.split, (programs.directory / "outcomes").read_text().splitlines()))
    acknowledged = {ticket for ticket, outcome in outcomes.items() if outcome == "acknowledged"}
    assert others == [counts, counts] and set(counts.values()) == {1}
    assert len(acknowledged) > 500 and outcomes.keys() & counts.keys() == acknowledged

    log = (programs.directory / "log").read_text()
    assert [line for line in log.splitlines() if line.startswith(("ERROR", "CRITICAL", "Traceback"))] == []
    assert "ValidationError" not in log, "a release has dropped the other's message"
