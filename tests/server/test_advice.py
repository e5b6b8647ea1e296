"""When a node says why it is not reached, or why nobody is elected; and when it has nothing to say."""

from __future__ import annotations

import socket

import pytest

from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.peers.reachability import why_unreachable
from super_node.raft.settings import Member
from super_node.server.advice import why_address_is_lost, why_no_election
from super_node.settings import ClusterSettings

NAMES = {"debian": "127.0.1.1", "localhost": "127.0.0.1", "a": "10.0.0.1", "b": "10.0.0.2"}


@pytest.mark.parametrize(
    ("hosts", "listens_on", "said"),
    [
        ("debian b", "127.0.1.1", "listens on 127.0.1.1 (that is debian"),
        ("127.0.0.1 b", "127.0.0.1", "no other machine"),
        ("a b", "10.0.0.9", "a now resolves to 10.0.0.1"),
        ("debian b", "0.0.0.0", None),
        ("debian debian", "127.0.1.1", None),
        ("localhost 127.0.0.2", "127.0.0.1", None),
        ("a b", "10.0.0.1", None),
    ],
)
def test_where_it_listens(
    hosts: str, listens_on: str, said: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *_, **__: [(0, 0, 0, "", (NAMES.get(host, host), 0))]
    )
    nodes = tuple(
        Member(id=n, host=host, raft_port=n, client_port=10 + n, http_port=20 + n)
        for n, host in enumerate(hosts.split(), start=1)
    )
    reason = why_unreachable(ClusterSettings(nodes=nodes), nodes[0], listens_on)
    assert (
        reason is None
        if said is None
        else reason and said in reason and "`cluster.listen: 0.0.0.0`" in reason
    )


@pytest.mark.parametrize(
    ("recorded", "asker", "silent", "founded", "waits"),
    [
        ((1, 2), 2, (1,), True, True),
        ((), 3, (1,), True, True),
        ((), 3, (1,), False, False),
        ((1, 2), 2, (3,), True, False),
        ((1, 2, 3), 2, (1,), True, False),
    ],
)
def test_a_late_founder(
    recorded: tuple[int, ...], asker: int, silent: tuple[int, ...], founded: bool, waits: bool
) -> None:
    servers = tuple(Server(n, "h", 1, 2, 3, f"disk-{n}" if n in recorded else "") for n in (1, 2, 3))
    reason = why_no_election(Configuration((1, 2, 3), servers=servers), asker, silent, founded=founded)
    assert (
        (reason and "node 3 came" in reason and reason.endswith("start node 1")) if waits else reason is None
    )


@pytest.mark.parametrize(
    ("host", "closed_ports", "is_lost"),
    [("127.0.0.1", [1], False), ("192.0.2.9", [], False), ("192.0.2.9", [1], True)],
    ids=["own", "nat", "changed"],
)
def test_a_managed_node_notices_that_its_address_has_changed(
    host: str, closed_ports: list[int], is_lost: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.server.advice.unreachable_ports", lambda _node: closed_ports)
    me = Member(id=1, host=host, raft_port=1, client_port=2, http_port=3)
    reason = why_address_is_lost(ClusterSettings(nodes=(me,), managed=True), me)
    assert ("correct `host`" in (reason or "")) == is_lost
