"""Members compare digests of what they hold: who differs ends with exit code 1, the others serve on."""

from __future__ import annotations

import logging
import random
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from super_node import RaftNode
from super_node.cli.main import main
from super_node.machine.machine import Machine
from super_node.status import why_not_ready
from tests.support.asking import word
from tests.support.loop import loop_of
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

TIMES = {"election_timeout_ms": [600, 1200], "ping_interval_ms": 200, "digest_interval_s": 1}


@contextmanager
def nodes_of(directory: Path, count: int = 3) -> Iterator[Nodes]:
    made = Nodes(directory, count, raft=TIMES)
    made.start()
    try:
        yield made
    finally:
        made.stop()


def agreed(node: RaftNode) -> int:
    return node.status().last_digest_index


def compared(nodes: list[RaftNode], times: int = 1) -> None:
    """Wait until all of these have been found to agree so many times more."""
    for _ in range(times):
        before = max(agreed(node) for node in nodes)
        eventually(lambda: all(agreed(node) > before for node in nodes), "an agreement", 30)  # noqa: B023


@contextmanager
def load_on(nodes: list[RaftNode]) -> Iterator[list[int]]:
    """Clients that write through all nodes meanwhile; how often each was answered."""
    stop, counts = threading.Event(), [0] * len(nodes)

    def write(place: int) -> None:
        rng = random.Random(place)
        while not stop.is_set():
            key = str(rng.randrange(500))
            commands = [("INCR", "n"), ("SET", key, key * 20), ("DEL", str(rng.randrange(500)))]
            try:
                replies = through(nodes[place], *commands * 5)
            except OSError:  # that node has ended
                return
            counts[place] += sum(word(reply) == "ok" for reply in replies)

    threads = [threading.Thread(target=write, args=(place,)) for place in range(len(nodes))]
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        stop.set()
        for thread in threads:
            thread.join(20)


@pytest.mark.proof
def test_healthy_nodes_agree_again_and_again_under_load(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with nodes_of(tmp_path) as made:
        made.leader()
        nodes = list(made.by_id.values())
        with load_on(nodes) as counts:
            compared(nodes, times=3)
        assert min(counts) > 50
    assert [node.exit_code for node in nodes] == [0, 0, 0]
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


def alter_values(machine: Machine) -> None:
    machine.kv.values[b"kept"] = b"another"


def alter_ledger(machine: Machine) -> None:
    machine.ledger.followers.by_id["node-1"].joined_at += 1


def alter_sessions(machine: Machine) -> None:
    (session,) = machine.sessions.by_name.values()
    session.last_ms += 1


def alter(node: RaftNode, how: Callable[[Machine], None]) -> None:
    """The node's state changes behind its back, as a flipped bit would change it."""
    done = threading.Event()

    def change(_now: float) -> None:
        how(loop_of(node).machine)
        done.set()

    loop_of(node).post(change)
    assert done.wait(10)


def said(caplog: pytest.LogCaptureFixture, node: RaftNode) -> list[str]:
    """The CRITICAL lines that tell of that node's end."""
    text = f"the state of node {node.node_id} has diverged"
    return [
        record.getMessage()
        for record in caplog.records
        if record.levelno == logging.CRITICAL and text in record.getMessage()
    ]


@pytest.mark.parametrize(
    ("who", "how"), [("follower", alter_values), ("leader", alter_ledger), ("follower", alter_sessions)]
)
def test_exactly_the_altered_node_ends_and_the_others_serve(
    tmp_path: Path, who: str, how: Callable[[Machine], None], caplog: pytest.LogCaptureFixture
) -> None:
    with nodes_of(tmp_path) as made:
        leader = made.leader()
        assert through(leader, ("SET", "kept", "safe"), ("ONCE", "s", "1", "SET", "x", "y"))[0] == b"OK"
        compared(list(made.by_id.values()))
        altered = leader if who == "leader" else made.others()[0]
        others = [node for node in made.by_id.values() if node is not altered]
        alter(altered, how)
        assert altered.wait(20), "it goes on serving"
        assert altered.exit_code == 1
        (line,) = said(caplog, altered)
        for part in ("fatal in thread raft-worker", "a majority", "replace --id", "analysis"):
            assert part in line
        assert "at index" in line and all(str(node.node_id) in line for node in others)
        altered.stop()  # as the supervisor does
        for node in others:
            eventually(lambda node=node: through(node, ("GET", "kept")) == [b"safe"], "an answer", 20)  # type: ignore[misc]
            assert word(through(node, ("SET", "after", "1"))[0]) == "ok"
            assert not node.wait(0) and node.exit_code == 0
        compared(others)
        told = [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]
        assert any(f"node {altered.node_id} differs" in line for line in told)
    assert [node.exit_code for node in others] == [0, 0]


@pytest.mark.parametrize("count", [2, 3])
def test_without_a_majority_all_nodes_end_and_restore_loses_nothing(
    tmp_path: Path, count: int, caplog: pytest.LogCaptureFixture
) -> None:
    with nodes_of(tmp_path, count) as made:
        assert through(made.leader(), ("SET", "kept", "safe")) == [b"OK"]
        nodes = list(made.by_id.values())
        compared(nodes)
        for node in nodes[1:]:  # right after a comparison, so that the next one sees every change
            alter(node, partial(set_stray_key, b"%d" % node.node_id))
        assert all(node.wait(30) and node.exit_code == 1 for node in nodes)

    assert "restore DIRECTORY" in caplog.text
    ends = re.findall(r"node (\d) ends with term (\d+), index (\d+)", caplog.text)
    chosen = max((int(term), int(index), int(node_id)) for node_id, term, index in ends)[2]
    for node in nodes:
        node.settings.storage.node_dir(node.node_id).rename(tmp_path / f"old-{node.node_id}")
    assert main(["restore", str(tmp_path / f"old-{chosen}"), "--config", str(made.cluster.config)]) == 0

    made.by_id = {node.node_id: RaftNode(node.node_id, settings=node.settings) for node in nodes}
    made.start()
    try:
        assert through(made.leader(), ("GET", "kept")) == [b"safe"]
        compared(list(made.by_id.values()))
    finally:
        made.stop()


def test_a_disputed_node_is_not_ready_and_status_says_why(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with nodes_of(tmp_path) as made:
        compared(list(made.by_id.values()))
        leader = made.leader()
        altered, stopped = made.others()
        stopped.stop()
        alter(altered, partial(set_stray_key, b"stray"))
        eventually(lambda: leader.status().disputed and altered.status().disputed, "the dispute")
        assert why_not_ready(leader.status()) is not None
        assert word(through(leader, ("SET", "refused", "1"))[0]) == "CLUSTERDOWN"

        def is_reported() -> bool:
            code = main(["status", "--json", "--config", str(made.cluster.config)])
            return code == 1 and "states_differ" in capsys.readouterr().out

        eventually(is_reported, "the problem")


def set_stray_key(value: bytes, machine: Machine) -> None:
    machine.kv.values[b"stray"] = value
