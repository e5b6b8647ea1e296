"""A node's states from start() to stop(): what status() reports in each, and what stays open."""

from __future__ import annotations

import socket
import threading
from typing import Any

import pytest

from super_node.raft import NodeStatus, RaftNode, StorageError
from super_node.raft.storage.confirmed import ConfirmedFile
from super_node.raft.storage.diverged import mark_diverged
from super_node.raft.storage.errors import DivergedError
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, read, write
from tests.support.loop import loop_of
from tests.support.waiting import eventually


def summary(status: NodeStatus) -> tuple[str, str, int | None, bool]:
    return status.state, status.role, status.leader_id, status.has_quorum


def new_node(nodes: Nodes, **options: Any) -> RaftNode:
    nodes.size = 1
    nodes.sections["raft"] = {"election_timeout_ms": [50, 100], "heartbeat_interval_ms": 20}
    nodes.running[1] = RaftNode(1, settings=nodes.settings(), machine=Notes(), **options)
    return nodes[1]


def test_the_status_follows_the_life_cycle(nodes: Nodes) -> None:
    seen = []
    node = new_node(nodes, on_leadership=lambda leads: seen.append((leads, *summary(node.status()))))
    assert summary(node.status()) == ("new", "follower", None, False)

    node.start()
    write(node, "a")
    node.stop()
    assert seen == [(True, "running", "leader", 1, True), (False, "stopping", "follower", None, False)]
    assert summary(node.status()) == ("stopped", "follower", None, False)
    assert not node.is_raft_leader(1)


def test_a_failed_node_does_not_lead_and_stop_releases_it(nodes: Nodes) -> None:
    hook: list[bool] = []
    node = nodes.start_alone(on_leadership=hook.append)
    write(node, "a")
    loop_of(node).post(lambda _now: print(1 / 0))
    assert node.wait(PATIENT_S)
    assert summary(node.status()) == ("failed", "follower", None, False)
    assert hook == [True, False]

    node.stop()
    assert (node.status().state, node.exit_code) == ("failed", 1)
    assert read(nodes.start_alone()) == ["a"]


def test_a_node_starts_only_once(nodes: Nodes) -> None:
    node = nodes.start_alone()
    with pytest.raises(RuntimeError, match="running"):
        node.start()
    assert write(node, "a") == 1

    node.stop()
    with pytest.raises(RuntimeError, match="stopped"):
        node.start()


def test_a_failed_start_leaves_a_new_node_until_stop(nodes: Nodes) -> None:
    node = new_node(nodes)
    with socket.create_server(("127.0.0.1", nodes.ports[1])), pytest.raises(OSError, match="in use"):
        node.start()
    assert summary(node.status()) == ("new", "follower", None, False)

    node.stop()
    with pytest.raises(RuntimeError, match="stopped"):
        node.start()
    assert write(nodes.start_alone(), "a") == 1


def test_a_worker_that_outlives_stop_leaves_nothing(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.raft.system.threads.JOIN_S", 0.05)
    threads = set(threading.enumerate())
    released = threading.Event()
    node = nodes.start_alone(on_leadership=lambda leads: leads or released.wait())
    write(node, "a")
    try:
        node.stop()
        assert summary(node.status()) == ("stopping", "follower", None, False)
        assert not node.wait(0)
    finally:
        released.set()

    eventually(lambda: set(threading.enumerate()) <= threads, "the end of all threads")
    assert node.status().state == "stopped"
    assert read(nodes.start_alone()) == ["a"]


def test_stop_saves_the_final_committed_index(nodes: Nodes) -> None:
    node = nodes.start_alone()
    for number in range(10):
        write(node, number)
    node.stop()
    assert (
        ConfirmedFile(node.settings.storage.node_dir(1)).committed_index
        == loop_of(node).core.state.commit_index
    )


def test_replay_reads_a_directory_that_start_refuses(nodes: Nodes) -> None:
    write(nodes.start_alone(), "a")
    nodes.stop(1)
    mark_diverged(nodes.settings().storage.node_dir(1), DivergedError("its state has diverged"))
    with pytest.raises(StorageError, match="diverged"):
        nodes.start_alone()

    machine = Notes()
    node = RaftNode(1, settings=nodes.settings(), machine=machine)
    node.replay()
    assert (machine.notes, node.status().state) == (["a"], "stopped")


def test_the_constructor_names_an_argument_of_the_wrong_type(nodes: Nodes) -> None:
    with pytest.raises(TypeError, match=r"node_id|int object expected"):  # the latter if compiled
        RaftNode("1", settings=nodes.settings(), machine=Notes())
    with pytest.raises(TypeError, match="settings"):
        RaftNode(1, settings="config.yaml", machine=Notes())
