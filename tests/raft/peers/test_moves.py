"""Where a member is dialed that is not, or not only, where the log has it."""

from __future__ import annotations

import socket
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from super_node.raft.peers.dialer import Dialer, Outgoing
from super_node.raft.peers.handshake import PeerAddress, RefusedByPeerError
from tests.raft.peers.transport_helpers import HOST, accept_raw, dial_raw, drive, members
from tests.support.ports import free_ports
from tests.support.waiting import eventually


def test_nodes_that_have_swapped_their_places_find_each_other(net: SimpleNamespace) -> None:
    a, b = free_ports(2)
    known = {"members": members({1: a, 2: b}), "listed": {1: (HOST, b), 2: (HOST, a)}}
    one, two = net.make(1, {1: b}, **known), net.make(2, {2: a}, **known)
    drive([one, two], lambda: one.connected(2) and two.connected(1))
    assert one.peers.reached and two.peers.reached


def test_a_dialer_dials_again_if_a_replaced_dialers_late_connection_displaces_its_own(
    net: SimpleNamespace, listener: socket.socket
) -> None:
    (a,) = free_ports(1)
    one = net.make(1, {1: a, 2: listener.getsockname()[1]})
    with accept_raw(listener, 2):
        eventually(lambda: not one._handover.empty, "the connection waits for the worker")
        replaced = mock.Mock(spec=Dialer, peer_id=2)
        one._handover.put(2, Outgoing(replaced, "raw", socket.socket()))
        with accept_raw(listener, 2):
            drive([one], lambda: one.connected(2))


def test_another_data_directory_at_the_listed_address_is_not_taken(net: SimpleNamespace) -> None:
    a, old, new = free_ports(3)
    other = net.make(2, {2: new}, identity="other")
    one = net.make(1, {1: a}, members=members({2: old}, n2="right"), listed={2: (HOST, new)})
    drive([one, other], lambda: other.peers.other_identity_expected)
    assert not one.connected(2)


def test_an_address_that_works_is_not_left_on_the_word_of_one_config(
    net: SimpleNamespace, listener: socket.socket
) -> None:
    """Behind NAT a node may know itself by an address that is of no use to the others."""
    a, private = free_ports(2)
    one = net.make(1, {1: a, 2: listener.getsockname()[1]})
    with accept_raw(listener, 2):
        drive([one], lambda: one.connected(2))
        with dial_raw(one.address, 2, 1, host=HOST, raft_port=private, dialed=("public", a)):
            drive([one], lambda: one.peers.statistics()[2].connects_in)
            assert one.connected(2) and one.peers.statistics()[2].connects_out == 1
            assert not one.peers.reached


def test_a_name_is_asked_for_until_it_leads_to_the_node(
    net: SimpleNamespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers, resolve = [None, "127.0.0.2"], socket.getaddrinfo

    def dns(host: str | None, *rest: Any, **options: Any) -> Any:
        if host == "two" and (host := answers.pop(0) if answers else HOST) is None:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve(host, *rest, **options)

    monkeypatch.setattr(socket, "getaddrinfo", dns)
    a, b, nowhere = free_ports(3)
    one, two = net.make(1, {1: a}, members={2: PeerAddress("two", b)}), net.make(2, {1: nowhere, 2: b})
    drive([one, two], lambda: one.connected(2))
    assert not answers


def test_a_copy_of_a_node_is_refused_while_the_node_is_connected(net: SimpleNamespace) -> None:
    a, b, elsewhere = free_ports(3)
    one = net.make(1, {1: a, 2: b})
    with dial_raw(one.address, 2, 1, identity="two", host=HOST, raft_port=b):
        drive([one], one.peers.presented_identities)
        with pytest.raises(RefusedByPeerError, match="stop the copy"):
            dial_raw(one.address, 2, 1, identity="two", host=HOST, raft_port=elsewhere)
    drive([one], lambda: one.broken)
    dial_raw(one.address, 2, 1, identity="two", host=HOST, raft_port=elsewhere).close()


def test_an_address_that_config_yaml_contradicts_is_not_dialed(
    net: SimpleNamespace, listener: socket.socket
) -> None:
    """In a copy of a cluster, the log's address leads to the original."""
    a, b = free_ports(2)
    original = members({2: listener.getsockname()[1]})
    one = net.make(1, {1: a}, members=original, listed={2: (HOST, b)})
    drive([one], lambda: one.refused)

    two = net.make(2, {1: a, 2: b})
    drive([one, two], lambda: one.connected(2))
    listener.setblocking(False)
    with pytest.raises(BlockingIOError):
        listener.accept()


def test_an_address_that_the_log_receives_later_is_dialed(net: SimpleNamespace) -> None:
    a, logged, listed, new, nowhere = free_ports(5)
    one = net.make(1, {1: a, 2: logged}, listed={2: (HOST, listed)})
    two = net.make(2, {1: nowhere, 2: new})
    one.peers.set_members(members({2: new}), "")
    drive([one, two], lambda: one.connected(2))


@pytest.mark.parametrize(("identity", "is_copy"), [("same", True), ("empty", False)])
def test_only_the_same_data_directory_at_the_old_address_is_an_original(
    net: SimpleNamespace, identity: str, is_copy: bool
) -> None:
    old, new = free_ports(2)
    net.make(1, {1: old}, identity=identity)
    moved = net.make(1, {1: new}, identity="same")
    assert moved.peers.runs_at((HOST, old), "") is is_copy


@pytest.mark.parametrize(
    ("peers", "hello", "is_second_cluster"),
    [
        ((), {"cluster_id": "other"}, True),
        ((3,), {"cluster_id": "other"}, False),
        ((), {"cluster_id": ""}, False),
    ],
)
def test_only_a_node_without_peers_yields_to_another_cluster(
    net: SimpleNamespace, peers: tuple[int, ...], hello: dict[str, str], is_second_cluster: bool
) -> None:
    calls: list[object] = []
    ports = dict(zip((1, *peers), free_ports(2), strict=False))
    one = net.make(1, ports, cluster_id="own", on_second_cluster=calls.append)
    with pytest.raises(RefusedByPeerError):
        dial_raw(one.address, 2, 1, **hello)
    assert bool(calls) is is_second_cluster
