"""Processes compare digests of what they hold: one that differs ends with exit code 1."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster import ROOT, Cluster, running
from tests.support.load import Load
from tests.support.waiting import eventually

FLAWED = """
import sys
sys.path.insert(0, {root!r})
from super_node.machine.strings import KeyValue

honest = KeyValue.put_persistent
KeyValue.put_persistent = lambda kv, key, value: honest(kv, key, b"flipped" if key == b"poison" else value)
import super_node
sys.exit(super_node.main())
"""


@pytest.mark.process
@pytest.mark.parametrize("who", ["follower", "leader"])
def test_a_process_that_applies_something_else_ends_with_exit_code_1(tmp_path: Path, who: str) -> None:
    """The code of one node is wrong. Its clients are cut off; the others say who it was."""
    script = tmp_path / "flawed.py"
    script.write_text(FLAWED.format(root=str(ROOT)))
    allowed = ("has diverged", r"node \d differs: at index", "states differ at index", "by a fatal error")
    with running(tmp_path, raft={"digest_interval_s": 1}, allowed=allowed) as cluster:
        flawed = cluster.leader() if who == "leader" else cluster.followers()[0]
        cluster.kill(flawed)
        cluster.start(flawed, program=(sys.executable, str(script)))
        cluster.ready()
        if who == "leader":
            cluster.lead(flawed)
        connection = cluster.client(flawed)
        assert connection.ping()
        cluster.execute(cluster.leader(), "SET", "poison", "true", idempotent=True)
        assert cluster.exit_code(flawed) == 1
        assert "CRITICAL" in cluster.log_of(flawed) and "has diverged" in cluster.log_of(flawed)
        others = [n for n in cluster.ids if n != flawed]
        for node in others:
            assert cluster.execute(node, "GET", "poison", idempotent=True) == "true"
        eventually(lambda: any(f"node {flawed} differs" in cluster.log_of(n) for n in others), "its name", 10)
        with pytest.raises(ConnectionError):
            raise_connection(connection)


def raise_connection(client: Any) -> None:
    import redis

    try:
        client.ping()
    except redis.ConnectionError as error:
        raise ConnectionError(str(error)) from error


@pytest.mark.process
def test_processes_agree_while_large_states_are_hashed_in_children(tmp_path: Path) -> None:
    with running(tmp_path, raft={"digest_interval_s": 1}, rewards={"interval_ms": 200}) as cluster:
        leader = cluster.leader()
        for start in range(0, 20_000, 1000):
            pairs = [word for n in range(start, start + 1000) for word in (f"key:{n}", "v" * 50)]
            cluster.execute(leader, "MSET", *pairs, idempotent=True)
        with Load(cluster) as load:
            for _ in range(4):
                before = max(index_of(cluster, n) for n in cluster.ids)
                eventually(
                    lambda: all(index_of(cluster, n) > before for n in cluster.ids),  # noqa: B023
                    "an agreement", 30,
                )  # fmt: skip
            load.progress()
        load.check(cluster)
        cluster.agree()


def index_of(cluster: Cluster, node: int) -> int:
    return int(cluster.info(node)["last_digest_index"])
