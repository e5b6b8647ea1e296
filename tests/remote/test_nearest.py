"""Which node a program picks, and what it waits for on the way."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from super_node.remote.cluster import UnavailableError, connect
from super_node.remote.link import NO_REPLY, LinkLost
from super_node.remote.nearest import nearest
from super_node.remote.reports import ask_cluster
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from super_node.settings import load_settings
from tests.support.fake_nodes import FakeCluster, fake_cluster
from tests.support.waiting import eventually

FOREVER_S = 3600.0


def test_a_near_node_beats_a_preferred_distant_one_whose_connection_is_then_closed() -> None:
    arrived, connections = threading.Event(), {"far": Mock(rank=0), "near": Mock(rank=1)}

    def open_connection(node: str) -> Mock:
        assert node == "near" or arrived.wait(30)
        return connections[node]

    assert nearest(["far", "near"], open_connection, lambda each: each.rank) == (connections["near"], {})
    arrived.set()
    eventually(lambda: connections["far"].close.called, "the late connection is closed")
    assert not connections["near"].close.called


def test_without_a_connection_it_returns_every_failure() -> None:
    best, failures = nearest("ab", Mock(side_effect=LinkLost("down")), lambda _each: 0)
    assert (best, sorted(failures)) == (None, ["a", "b"])


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeCluster]:
    """Three equally near nodes, of which node 1 leads. Each replies to a command with its id."""
    monkeypatch.setattr("super_node.remote.nearest.EQUALLY_NEAR_S", FOREVER_S)
    with fake_cluster(3) as made:
        for node in made.nodes:
            role = "leader" if node.node_id == 1 else "follower"
            node.info = f"node_id:{node.node_id}\r\nrole:{role}\r\nleader_id:1\r\nterm:1\r\nsilent:3"
            node.info += f"\r\nnewest_rules:{NEWEST}"
        made.script = lambda node, _words: node.node_id
        yield made


@pytest.mark.parametrize(("leader_first", "expected"), [(False, 2), (True, 1)])
def test_a_client_needs_one_connection_and_one_command_and_waits_for_no_other_node(
    cluster: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, leader_first: bool, expected: int
) -> None:
    monkeypatch.setattr("super_node.remote.reports.REPLY_TIMEOUT_S", FOREVER_S)
    cluster.nodes[2].silent = True
    with connect(load_settings(cluster.config(tmp_path)), 0, leader_first=leader_first) as client:
        assert client.ask("WORK") == expected
    assert cluster.nodes[expected - 1].conversations == [[("RAFT", "INFO"), ("WORK",)]]


def test_nodes_that_are_too_old_get_no_command_until_they_are_upgraded(
    cluster: FakeCluster, tmp_path: Path
) -> None:
    current = [node.info for node in cluster.nodes]
    for node in cluster.nodes:
        node.info += f"\r\nnewest_rules:{OLDEST_RUNNING - 1}"
    with connect(load_settings(cluster.config(tmp_path)), 0, wait_for_nodes=False) as client:
        with pytest.raises(UnavailableError, match="needs the upgrade to finish"):
            client.ask("WORK")
        cluster.nodes[1].info = current[1]
        assert client.ask("WORK") == 2


def test_a_node_without_a_leader_is_passed_over(cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.nodes[1].info = f"node_id:2\r\nrole:follower\r\nleader_id:0\r\nnewest_rules:{NEWEST}"
    cluster.nodes[2].kill()
    with connect(load_settings(cluster.config(tmp_path)), 0) as client:
        assert client.ask("WORK") == 1


def test_a_report_does_not_wait_long_for_a_node_that_no_other_node_hears(
    cluster: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.remote.reports.SILENT_S", 0.0)
    cluster.nodes[2].silent = True
    members = load_settings(cluster.config(tmp_path)).cluster.nodes
    report = ask_cluster(members, timeout_s=FOREVER_S, if_leader=["WORK"])
    assert [(each.problem, each.leader_reply) for each in report.nodes] == [
        (None, 1),
        (None, None),
        (NO_REPLY, None),
    ]
    assert cluster.nodes[0].conversations == [[("RAFT", "INFO"), ("WORK",)]]
