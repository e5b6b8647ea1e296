"""Fixtures of the transport's tests."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from super_node.raft.peers.acceptor import Acceptor
from super_node.raft.peers.handshake import PeerAddress, introduce
from super_node.raft.peers.network import PeerNetwork
from super_node.raft.version import FIRST_RULES
from tests.raft.peers.transport_helpers import CLUSTER, HOST, drive
from tests.raft.tiny import TINY
from tests.support.ports import free_port


@pytest.fixture
def net() -> Iterator[SimpleNamespace]:
    """net.make(node_id, ports, ...) starts a network; net.fatal collects faults: none must be left."""
    networks: list[PeerNetwork] = []
    fatal: list[tuple[str, BaseException]] = []

    def make(
        node_id: int, ports: dict[int, int], newest_rules: int = FIRST_RULES, **extra: Any
    ) -> PeerNetwork:
        members = extra.pop("members", None) or {
            peer_id: PeerAddress(HOST, port) for peer_id, port in ports.items()
        }
        extra.setdefault("mode", TINY)
        network = PeerNetwork(
            node_id, CLUSTER, members, HOST, ports[node_id], lambda *fault: fatal.append(fault), **extra
        )
        networks.append(network)
        network.peers.announce_rules(newest_rules)
        network.start()
        return network

    def pair(**extra: Any) -> tuple[PeerNetwork, PeerNetwork]:
        ports = {1: free_port(), 2: free_port()}
        one, two = make(1, ports, **extra), make(2, ports, **extra)
        drive([one, two], lambda: one.connected(2) and two.connected(1))
        return one, two

    yield SimpleNamespace(make=make, pair=pair, fatal=fatal)
    for network in networks:
        network.close()
    assert not fatal, f"faults in background threads: {fatal}"


@pytest.fixture
def endless_handshakes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Take the deadline from the handshakes of new networks, so that it cannot end what a test waits for."""
    monkeypatch.setattr("super_node.raft.peers.network.Acceptor", partial(Acceptor, deadline_s=3600))
    monkeypatch.setattr("super_node.raft.peers.members.introduce", partial(introduce, deadline_s=3600))


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    """The raft port of a hand-made node 2."""
    with socket.create_server((HOST, 0)) as sock:
        yield sock
