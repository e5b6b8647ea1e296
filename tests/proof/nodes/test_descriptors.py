"""A node whose process may open fewer files than there are clients."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import PROGRAM, running
from tests.support.waiting import eventually


def limited(options: str) -> list[str]:
    return ["sh", "-c", f'ulimit {options}; exec "$@"', "sh", *PROGRAM]


def crowd(stack: ExitStack, port: int, count: int) -> list[socket.socket]:
    """Connections from ten addresses."""
    return [
        stack.enter_context(socket.create_connection(("127.0.0.1", port), 10, (f"127.0.0.{1 + n % 10}", 0)))
        for n in range(count)
    ]


def test_a_node_raises_its_limit(tmp_path: Path) -> None:
    with running(tmp_path, count=1, program=limited("-Sn 128")) as cluster, ExitStack() as stack:
        for sock in crowd(stack, cluster.client_ports[1], 200):
            sock.sendall(b"PING\r\n")
            assert sock.recv(100) == b"+PONG\r\n"


@pytest.mark.parametrize("secure", [False, True])
def test_crowds_on_all_ports_leave_a_node_its_files(tmp_path: Path, secure: bool) -> None:
    small = {"segment_bytes": 65536}
    with (
        running(tmp_path, count=1, secure=secure, program=limited("-n 128"), storage=small) as cluster,
        ExitStack() as stack,
    ):
        client = cluster.client(1)
        most = client.info()["maxclients"]
        clients = crowd(stack, cluster.client_ports[1], 200)
        crowd(stack, cluster.addresses[1]["http_port"], 60)
        crowd(stack, cluster.addresses[1]["raft_port"], 60)
        for _ in range(20):
            assert client.set("key", "x" * 30_000)
        client.execute_command("RAFT SNAPSHOT")
        eventually(lambda: client.info()["raft_snapshot_index"], "a snapshot", 20)
        assert int(client.config_get("maxclients")["maxclients"]) == most < 128 - 50
        if not secure:
            assert clients[-1].recv(100) == b"-ERR max number of clients reached\r\n"
            (line,) = (line for line in cluster.log_of(1).splitlines() if "clients are connected" in line)
            assert "LimitNOFILE" in line
        assert "Too many open files" not in cluster.log_of(1)
