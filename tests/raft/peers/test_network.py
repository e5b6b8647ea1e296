"""PeerNetwork: messages arrive whole and in order; everything that breaks is noticed, bounded and mended."""

from __future__ import annotations

import random
import socket
import time
from typing import Any

from super_node.raft.core.messages import AppendEntries, Entry
from super_node.raft.peers import dialer as dialer_module
from super_node.raft.peers.dialer import DialBackoff
from super_node.raft.peers.frames import FrameDecoder, MessageCodec
from super_node.raft.peers.messages import ForwardReply, Ping, Pong
from tests.raft.peers.transport_helpers import (
    PATIENT_DIALS,
    SHORTEST_PAUSES_S,
    accept_raw,
    closed_by_peer,
    dial_raw,
    drive,
    members,
    poll,
    taken,
)
from tests.support.ports import free_port
from tests.support.waiting import eventually


def test_messages_go_both_ways_in_order(net: Any) -> None:
    one, two = net.pair()
    for number in range(200):
        assert one.send(2, Ping(number, 1))
        assert two.send(1, Pong(number, 2))
    got = drive([one, two], 400)
    assert [m for to, sender, m in got if (to, sender) == (2, 1)] == [Ping(n, 1) for n in range(200)]
    assert [m for to, sender, m in got if (to, sender) == (1, 2)] == [Pong(n, 2) for n in range(200)]
    assert two.peers.statistics()[1].bytes_in == one.peers.statistics()[2].bytes_out > 200 * 20


def test_large_messages_arrive_whole_among_small_ones(net: Any) -> None:
    one, two = net.pair()
    data = random.Random(1).randbytes(9 * 1024 * 1024)
    sent: list[Any] = []
    for number in range(3):
        sent += [AppendEntries(1, 1, number, 1, (Entry(1, 1, 1, data),), 0), Ping(number, 0)]
    for message in sent:
        assert one.send(2, message)
    messages = drive([one, two], 6)
    assert [message for _, _, message in messages] == sent


def test_batched_messages_wait_for_the_flush_and_keep_their_order(net: Any) -> None:
    one, two = net.pair()
    one.batches, before = True, one.peers.statistics()[2].bytes_out
    large = AppendEntries(
        1, 1, 0, 1, (Entry(1, 1, 1, bytes(9 * 1024 * 1024)),), 0
    )  # more than a socket takes
    sent = [Ping(1, 0), large, Ping(2, 0)]
    assert all(one.send(2, message) for message in sent)
    assert one.peers.statistics()[2].bytes_out == before
    one.flush()
    assert [message for _, _, message in drive([one, two], 3)] == sent


def test_a_peer_whose_message_is_incomplete_is_noted(net: Any) -> None:
    one, two = net.pair()
    assert one.send(2, AppendEntries(1, 1, 0, 1, (Entry(1, 1, 1, bytes(1024 * 1024)),), 0))
    drive([one, two], 1)
    assert two.receiving == {1} and not one.receiving


def test_three_nodes_know_who_spoke(net: Any) -> None:
    ports = {each: free_port() for each in (1, 2, 3)}
    nodes = [net.make(each, ports) for each in ports]
    drive(nodes, lambda: all(a.connected(b) for a in nodes for b in ports if a.node_id != b))
    for node in nodes:
        for other in ports:
            assert node.send(other, Ping(node.node_id, other)) == (other != node.node_id)
    messages = drive(nodes, 6)
    assert sorted((to, sender) for to, sender, _ in messages) == [
        (a, b) for a in ports for b in ports if a != b
    ]
    assert all(message == Ping(sender, to) for to, sender, message in messages)


def test_reconnects_after_the_peer_restarts_and_tells_of_its_death(net: Any) -> None:
    ports = {1: free_port(), 2: free_port()}
    one, two = net.make(1, ports), net.make(2, ports)
    drive([one, two], lambda: one.connected(2) and two.connected(1))
    taken(one.refused)
    two.close()
    drive([one], lambda: not one.connected(2))
    drive([one], lambda: 2 in one.refused)
    assert taken(one.broken) == [2]
    assert taken(one.broken) == []
    assert taken(one.refused) == [2]
    assert not one.send(2, Ping(1, 1))
    again = net.make(2, ports)
    drive([one, again], lambda: one.connected(2) and again.connected(1))
    assert one.send(2, Ping(7, 7))
    assert drive([one, again], 1) == [(2, 1, Ping(7, 7))]
    assert one.peers.statistics()[2].connects_out == 2


def test_a_peer_that_dials_in_ends_the_pause_of_the_dialer(net: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(
        dialer_module, "DialBackoff", lambda rng: DialBackoff(rng, first_s=60, last_s=60)
    )  # nothing else would dial again during this test
    ports = {1: free_port(), 2: free_port()}
    one = net.make(1, ports)
    drive([one], lambda: taken(one.refused) == [2])
    two = net.make(2, ports)
    drive([one, two], lambda: one.connected(2) and two.connected(1))


def test_backoff_is_bounded_jittered_and_can_be_reset() -> None:
    backoff = DialBackoff(random.Random(1), first_s=0.02, last_s=1.0)
    for turn in range(3):
        pauses = [backoff.next_s() for _ in range(12)]
        for number, pause in enumerate(pauses):
            whole = min(1.0, 0.02 * 2**number)
            assert whole / 2 <= pause <= whole, (turn, number)
        backoff.reset()
    assert len({DialBackoff(random.Random(seed)).next_s() for seed in range(20)}) == 20


def test_a_peer_that_welcomes_and_drops_is_not_dialed_hotly(net: Any, listener: socket.socket) -> None:
    began = time.monotonic()
    one = net.make(1, {1: 0, 2: listener.getsockname()[1]})
    for dials in range(1, PATIENT_DIALS + 1):
        accept_raw(listener, 2).close()
        drive([one], lambda: one.peers.statistics()[2].connects_out == dials)  # noqa: B023
        drive([one], lambda: not one.connected(2))
    assert time.monotonic() - began >= SHORTEST_PAUSES_S


def test_a_dead_port_is_not_dialed_hotly(net: Any) -> None:
    began = time.monotonic()
    one = net.make(1, {1: 0, 2: free_port()})
    drive([one], lambda: len(one.refused) >= PATIENT_DIALS)
    assert time.monotonic() - began >= SHORTEST_PAUSES_S


def test_the_newer_connection_of_a_peer_replaces_the_older(net: Any) -> None:
    one = net.make(1, {1: 0, 2: free_port()})
    codec = MessageCodec()
    with dial_raw(one.address, 2, 1, "first") as first:
        first.sendall(codec.encode(Ping(1, 1)))
        assert drive([one], 1) == [(1, 2, Ping(1, 1))]
        with dial_raw(one.address, 2, 1, "first") as second:
            drive([one], lambda: one.peers.statistics()[2].connects_in == 2)
            assert closed_by_peer(first)
            assert taken(one.broken) == []  # the same process has only dialed again
            second.sendall(codec.encode(Ping(2, 2)))
            assert drive([one], 1) == [(1, 2, Ping(2, 2))]
            with dial_raw(one.address, 2, 1, "restarted"):
                drive([one], lambda: one.peers.statistics()[2].connects_in == 3)
                assert closed_by_peer(second)
                assert taken(one.broken) == [2]


def test_a_restarted_peer_takes_the_place_of_its_dead_process_outward_too(
    net: Any, listener: socket.socket
) -> None:
    """The host of the old process may have died without a word; its successor dialing in is the word."""
    one = net.make(1, {1: 0, 2: listener.getsockname()[1]})
    with accept_raw(listener, 2, "old") as old:
        drive([one], lambda: one.connected(2))
        with dial_raw(one.address, 2, 1, "new"):
            drive([one], lambda: not one.connected(2))
            assert closed_by_peer(old)
            with accept_raw(listener, 2, "new"):
                drive([one], lambda: one.connected(2))


def test_a_slow_receiver_meets_the_bound_and_loses_nothing_it_was_promised(
    net: Any, listener: socket.socket
) -> None:
    bound = 4 * 1024 * 1024
    one = net.make(1, {1: 0, 2: listener.getsockname()[1]}, outbox_bytes=bound)
    with accept_raw(listener, 2) as slow:
        drive([one], lambda: one.connected(2))
        data = bytes(100_000)
        sent = 0
        while one.send(2, AppendEntries(1, 1, sent, 1, (Entry(1, 1, 1, data),), 0)):
            sent += 1
            assert sent < 1000, "nothing stops the sender"
        link = one._outgoing[2]
        assert bound - 2 * len(data) < len(link.outbox) <= bound
        for _ in range(1000):
            assert not one.send(2, AppendEntries(1, 1, 0, 1, (Entry(1, 1, 1, data),), 0))
        assert len(link.outbox) <= bound

        got: list[int] = []
        codec, decoder = MessageCodec(), FrameDecoder()
        slow.settimeout(0.01)

        def read_some() -> bool:
            try:
                frames = decoder.feed(slow.recv(1 << 20))
            except TimeoutError:
                return False
            got.extend(codec.decode(payload).prev_log_index for _, payload in frames)  # type: ignore[union-attr]
            return len(got) == sent

        drive([one], read_some)
        assert got == list(range(sent))
        assert len(link.outbox) == 0
        assert one.send(2, Ping(1, 1))


def test_a_full_outbox_is_freed_when_the_connection_breaks(net: Any, listener: socket.socket) -> None:
    one = net.make(1, {1: 0, 2: listener.getsockname()[1]}, outbox_bytes=1 << 20)
    with accept_raw(listener, 2):
        drive([one], lambda: one.connected(2))
        while one.send(2, ForwardReply(1, [bytes(50_000)])):
            pass
    drive([one], lambda: not one.connected(2))
    assert taken(one.broken) == [2]
    with accept_raw(listener, 2):
        drive([one], lambda: one.connected(2))
        assert not one._outgoing[2].outbox
        assert one.send(2, Ping(1, 1))


def test_members_come_go_and_move(net: Any) -> None:
    ports = {1: free_port(), 2: free_port(), 3: free_port()}
    one, two = net.make(1, {1: ports[1], 2: ports[2]}), net.make(2, ports)
    drive([one, two], lambda: one.connected(2) and two.connected(1))
    three = net.make(3, ports)
    drive([three], lambda: three.peers.statistics()[1].connects_out == 0 and 2 in three._outgoing)
    one.peers.set_members(members(ports), "")  # 3 comes
    drive([one, two, three], lambda: one.connected(3) and three.connected(1) and one.connected(2))
    assert one.peers.statistics()[2].connects_out == 1  # whoever stays keeps its connection
    one.peers.set_members(members({1: ports[1], 3: ports[3]}), "")  # 2 goes
    drive([one, two, three], lambda: not one.connected(2) and 2 not in one._incoming)
    assert taken(one.broken) == []
    assert not one.send(2, Ping(1, 1))
    moved = free_port()
    three.close()
    new = net.make(3, {**ports, 3: moved})
    one.peers.set_members(members({1: ports[1], 3: moved}), "")  # 3 moves
    drive([one, new], lambda: one.connected(3) and new.connected(1))
    assert one.send(3, Ping(1, 1))
    drive([one, new], 1)


def test_a_connection_of_a_member_removed_meanwhile_is_not_adopted(net: Any) -> None:
    one = net.make(1, {1: 0, 2: free_port()})
    with dial_raw(one.address, 2, 1) as sock:
        eventually(lambda: one._handover._events.incoming)
        one.peers.set_members({}, "")
        poll(one, 0)
        assert closed_by_peer(sock)
        assert one._by_fd == {}


def test_the_sockets_are_tuned_for_latency_and_dead_peers(net: Any) -> None:
    one, _ = net.pair()
    for link in (*one._incoming.values(), *one._outgoing.values()):
        assert not link.sock.getblocking()
        assert link.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert link.sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert link.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 2000
