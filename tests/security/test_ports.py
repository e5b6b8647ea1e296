"""What the three ports of a node have in common."""

from __future__ import annotations

import errno
import logging
import os
import resource
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from super_node import RaftNode
from super_node.raft.system import ports
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.system.sockets import listen, try_port
from tests.support.nodes import Nodes
from tests.support.waiting import eventually

PASSING = (errno.ENETDOWN, errno.EHOSTUNREACH, errno.EOPNOTSUPP, errno.EPERM, *[errno.EMFILE] * 3)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RaftNode]:
    nodes = Nodes(tmp_path_factory.mktemp("ports"), count=1)
    try:
        nodes.start()
        yield nodes.leader()
    finally:
        nodes.stop()


@pytest.mark.parametrize("name", ["client_port", "http_port", "raft_port"])
def test_a_port_outlives_errors_of_accept_and_logs_one_line(
    node: RaftNode, name: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    address, codes, real = ("127.0.0.1", getattr(node.member, name)), list(PASSING), socket.socket.accept
    accepted = []

    def failing(listener: socket.socket) -> Any:
        if listener.getsockname() != address:  # an earlier test may have left a connection there
            return real(listener)
        if codes:
            code = codes.pop()
            raise OSError(code, os.strerror(code))
        accepted.append(real(listener))
        return accepted[-1]

    monkeypatch.setattr(socket.socket, "accept", failing)
    # Two, because the raft port's thread waits in the real accept() already.
    with socket.create_connection(address, 10), socket.create_connection(address, 10):
        eventually(lambda: accepted, "an accepted connection", 10)
    assert not codes
    assert caplog.text.count("cannot accept") == 1


@pytest.mark.parametrize("limit", [100, 256, 1024, 4096, 10_000, 65_536])
def test_the_shares_leave_the_node_its_own(limit: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (limit, limit))
    assert ports.most_clients(10**6) + 3 * ports.share() <= limit - 50
    assert ports.most_clients(5) == 5


@pytest.mark.parametrize("clients", [1, 1000, 10_000, 10**6])
def test_the_limit_that_the_log_asks_for_is_enough(clients: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (ports.needed(clients),) * 2)
    assert (ports.most_clients(clients), ports.share()) == (clients, ports.FULL_SHARE)


def test_all_addresses_of_ipv6_include_those_of_ipv4() -> None:
    with listen("::", 0, "a test", 1) as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port), 10) as client:
            accepted = ports.accept(listener, "a port", QuietLog(logging.getLogger(__name__)))
            assert accepted is not None
            accepted[0].close()
            assert accepted[1] == client.getsockname()


def test_a_port_that_is_taken_for_ipv4_is_not_free_on_all_addresses() -> None:
    with listen("127.0.0.1", 0, "a test", 1) as listener:
        port = listener.getsockname()[1]
        with pytest.raises(OSError, match="in use"):
            try_port("::", port)
        with pytest.raises(OSError, match="in use"):
            listen("::", port, "a test", 1).close()
