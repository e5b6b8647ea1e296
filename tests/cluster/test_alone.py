"""The Raft runs without the product: three real nodes in this process replicate the tiny application."""

from __future__ import annotations

import socket
from pathlib import Path
from queue import SimpleQueue

import pytest

from super_node.raft.node import RaftNode
from super_node.settings import load_settings
from tests.raft.tiny import TinyApplication, TinyRequest
from tests.support.cluster import Cluster
from tests.support.loop import loop_of
from tests.support.waiting import eventually


def ask(node: RaftNode, *command: bytes) -> bytes:
    replies: SimpleQueue[list[bytes]] = SimpleQueue()
    assert loop_of(node).router.requests.submit(TinyRequest([list(command)], on_done=replies.put))
    return replies.get(timeout=30)[0]


def write(node: RaftNode, value: bytes) -> None:
    """Repeat the write, because a busy machine can cause an election at any time."""
    eventually(lambda: ask(node, b"SET", b"a", value) == b"+OK\r\n", "a write", 30)


def expect(node: RaftNode, value: bytes) -> None:
    replies = (ask(node, b"GET", b"a") for _ in range(30))
    assert next(reply for reply in replies if not reply.startswith(b"-")) == b"$1\r\n%b\r\n" % value


@pytest.mark.slow
def test_writes_survive_the_leader_and_a_restart_from_a_snapshot(tmp_path: Path) -> None:
    settings = load_settings(Cluster(tmp_path).config, {})
    nodes = {
        node_id: RaftNode(node_id, settings=settings, application=TinyApplication) for node_id in (1, 2, 3)
    }
    try:
        for node in nodes.values():
            node.start()
        for node in nodes.values():
            write(node, b"%d" % node.node_id)
            expect(nodes[node.node_id % 3 + 1], b"%d" % node.node_id)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((node.member.host, node.member.client_port), 5)

        leader_id = eventually(lambda: nodes[1].status().leader_id, "a leader", 30)
        assert ask(nodes[leader_id], b"SNAPSHOT") == b"+OK\r\n"
        nodes[leader_id].stop()
        write(nodes[leader_id % 3 + 1], b"4")

        nodes[leader_id] = RaftNode(leader_id, settings=settings, application=TinyApplication)
        nodes[leader_id].start()
        expect(nodes[leader_id], b"4")
        assert nodes[leader_id].status().snapshot_index > 0
    finally:
        for node in nodes.values():
            node.stop()
    assert [node.exit_code for node in nodes.values()] == [0, 0, 0]
