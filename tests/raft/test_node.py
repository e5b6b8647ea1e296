"""The library's RaftNode: its arguments, its public names, its threads, and overrides in a subclass."""

from __future__ import annotations

import re
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import pytest

from super_node.raft import RaftNode
from super_node.raft.core.messages import AppendEntries, RequestVote
from super_node.raft.worker.access import NodeAccess
from tests.raft.adapter.conftest import nodes as nodes
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, read, write
from tests.raft.tiny import TinyApplication, TinyRequest
from tests.support.loop import loop_of
from tests.support.waiting import eventually

REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference/python.md"
METHODS = set(re.findall(r"(?m)^### RaftNode\.(\w+)$", REFERENCE.read_text(encoding="utf-8")))
ATTRIBUTES = {"node_id", "settings", "member", "exit_code"}

# The documented methods that a program calls. The node calls all others by itself.
CALLED_BY_PROGRAMS = {
    *("start", "stop", "wait", "status", "replay", "handle_client"),
    *("propose", "query", "watch", "add_member", "remove_member", "transfer_leadership"),
}
STEPS = METHODS - CALLED_BY_PROGRAMS


def start(nodes: Nodes, node_class: type[RaftNode]) -> None:
    nodes.node_class = node_class
    nodes.sections["raft"] = {
        "election_timeout_ms": [150, 300],
        "heartbeat_interval_ms": 30,
        "ping_interval_ms": 50,
    }
    for node_id in range(1, nodes.size + 1):
        nodes.start(node_id)


def test_a_node_has_only_the_documented_public_names(nodes: Nodes) -> None:
    node = nodes.start_alone()
    write(node, "a")
    assert {name for name in dir(node) if not name.startswith("_")} == METHODS | ATTRIBUTES


def test_a_node_requires_either_a_machine_or_an_application(nodes: Nodes) -> None:
    with pytest.raises(TypeError, match=r"machine=.*application"):
        RaftNode(1, settings=nodes.settings())
    with pytest.raises(TypeError, match="not both"):
        RaftNode(1, settings=nodes.settings(), machine=Notes(), application=TinyApplication)


def test_a_node_announces_the_newest_rules_of_its_machine(nodes: Nodes) -> None:
    class Newer(TinyApplication):
        def new_machine(self) -> Any:
            machine = super().new_machine()
            machine.newest_rules = 7
            return machine

    nodes.size = 2
    for node_id in (1, 2):
        nodes.running[node_id] = RaftNode(node_id, settings=nodes.settings(), application=Newer)
        nodes[node_id].start()
    assert eventually(lambda: loop_of(nodes[1]).parts.network.newest_rules(2)) == 7


def test_a_node_runs_the_application_that_a_function_returns(nodes: Nodes) -> None:
    applications = []

    def new_application(raft: NodeAccess) -> TinyApplication:
        applications.append(TinyApplication(raft))
        return applications[-1]

    nodes.size = 1
    nodes.running[1] = RaftNode(1, settings=nodes.settings(), application=new_application)
    nodes[1].start()
    nodes.leader()

    (application,) = applications
    replies: SimpleQueue[list[bytes]] = SimpleQueue()
    assert application.raft.submit(TinyRequest([[b"INCR", b"a"], [b"GET", b"a"]], on_done=replies.put))
    assert replies.get(timeout=PATIENT_S) == [b":1\r\n", b"$1\r\n1\r\n"]


def test_a_cluster_calls_every_step_that_a_subclass_overrides(nodes: Nodes) -> None:
    callers: dict[str, set[int]] = {name: set() for name in STEPS}

    def override(name: str) -> Callable[..., Any]:
        def method(node: RaftNode, *arguments: Any) -> Any:
            callers[name].add(node.node_id)
            return getattr(RaftNode, name)(node, *arguments)

        return method

    start(nodes, type("Watched", (RaftNode,), {name: override(name) for name in STEPS}))
    for node in nodes.running.values():
        write(node, node.node_id)

    leader_id = nodes.leader().node_id
    others = nodes.running.keys() - {leader_id}
    for name in ("start_election", "send_request_vote_request", "become_leader", "send_heartbeat"):
        eventually(lambda name=name: leader_id in callers[name], f"the leader's {name}")
    for name in ("handle_append_entries", "reset_election"):
        eventually(lambda name=name: others <= callers[name], f"the followers' {name}")
    assert others & callers["handle_request_vote"]
    for name in STEPS:
        eventually(lambda name=name: callers[name], f"a call of {name}")


def test_overrides_decide_who_campaigns_and_who_gets_entries(nodes: Nodes) -> None:
    dropped = []
    accepts_entries = threading.Event()

    class Choosy(RaftNode):
        def start_election(self) -> None:
            if self.node_id == 2:
                super().start_election()

        def handle_append_entries(self, *arguments: Any) -> None:
            if self.node_id == 3 and not accepts_entries.is_set():
                dropped.append(arguments)
            else:
                super().handle_append_entries(*arguments)

    start(nodes, Choosy)
    write(nodes[1], "a")
    assert nodes.leader() is nodes[2]
    eventually(lambda: len(dropped) > 3, "several messages for node 3")
    assert nodes[3].status().commit_index == 0

    accepts_entries.set()
    assert read(nodes[3]) == ["a"]


def test_another_thread_can_deliver_both_rpcs(nodes: Nodes) -> None:
    """Node 1 runs alone, so only these calls can change its term."""
    node = nodes.start(1)
    node.handle_request_vote(5, 2, RequestVote(5, 2, 100, 4, transfer=True))
    eventually(lambda: node.status().term == 5, "the candidate's term")

    node.handle_append_entries(3, (), 0, AppendEntries(7, 3, 0, 0, (), 0))
    eventually(lambda: node.status().term == 7, "the leader's term")


def test_has_responded_and_is_raft_leader_follow_the_members(nodes: Nodes) -> None:
    start(nodes, RaftNode)
    leader = nodes.leader()
    follower = nodes[leader.node_id % 3 + 1]
    eventually(lambda: follower.is_raft_leader(nodes.leader().node_id), "a known leader")
    eventually(lambda: follower.has_responded(leader.node_id), "a reply to a ping")
    assert not follower.has_responded(99)

    nodes.stop(leader.node_id)
    eventually(lambda: not follower.has_responded(leader.node_id), "missed pings")
    eventually(lambda: not follower.is_raft_leader(leader.node_id), "the end of the leadership")


@pytest.mark.parametrize(
    ("method", "thread"),
    [
        ("iterate", "raft-worker"),
        ("start_election", "election"),
        ("ping_nodes", "ping"),
        ("measure", "meter"),
    ],
)
def test_an_exception_in_a_thread_stops_the_node(
    nodes: Nodes, caplog: pytest.LogCaptureFixture, method: str, thread: str
) -> None:
    def fail_in_thread(*_: object) -> None:
        if threading.current_thread().name == thread:
            raise RuntimeError("injected")

    nodes.node_class = type("Broken", (RaftNode,), {method: fail_in_thread})
    node = nodes.start_alone()
    assert node.wait(PATIENT_S)
    assert node.exit_code == 1
    assert f"fatal in thread {thread}," in caplog.text

    nodes.stop(1)
    nodes.node_class = RaftNode
    assert write(nodes.start_alone(), "a") == 1


def test_the_constructor_opens_nothing(nodes: Nodes) -> None:
    RaftNode(1, settings=nodes.settings(), machine=Notes())
    assert list(nodes.directory.iterdir()) == []
    socket.create_server(("127.0.0.1", nodes.ports[1])).close()


def test_stop_ends_every_thread_and_can_be_repeated(nodes: Nodes) -> None:
    before = set(threading.enumerate())
    start(nodes, RaftNode)
    write(nodes[1], "a")
    names = {thread.name for thread in set(threading.enumerate()) - before}
    assert names >= {"raft-worker", "election", "heartbeat", "ping"}

    for node in nodes.running.values():
        node.stop()
        node.stop()
        assert node.wait(0)
        assert node.exit_code == 0
    eventually(lambda: set(threading.enumerate()) <= before, "the end of all threads")
