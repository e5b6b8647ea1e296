"""What a slow, dead or misbehaving client costs a node."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress

import pytest

from super_node.raft import RaftNode
from super_node.raft.calls.channel import frame_of
from super_node.raft.calls.client_messages import (
    Ask,
    Goodbye,
    Lease,
    Refusal,
    Reply,
    Write,
    decode_server_message,
)
from super_node.raft.calls.requests import QUERY, WATCH, fingerprint_of
from super_node.raft.client_service import client_port, leases
from super_node.raft.client_service.clients import MAX_WATCH_BYTES
from super_node.raft.core.messages import RequestVote
from super_node.raft.node import report_of
from super_node.raft.peers.frames import FrameDecoder
from super_node.raft.values import plain
from tests.raft.adapter.support import PATIENT_S, Nodes, notes_with, read, write
from tests.support.waiting import eventually

HOUR_MS = 3_600_000
MEBIBYTE = 1 << 20


class RawClient:
    """One end of a socket pair, whose other end the node has got through handle_client."""

    def __init__(self, node: RaftNode) -> None:
        self.sock, theirs = socket.socketpair()
        self.sock.settimeout(PATIENT_S)
        node.handle_client(theirs, "a test")
        self._messages = self._receive()
        self.lease = self.next(Lease)

    def send(self, *messages: object) -> None:
        self.sock.sendall(b"".join(map(frame_of, messages)))

    def next[Message](self, kind: type[Message]) -> Message:
        return next(message for message in self._messages if isinstance(message, kind))

    def wait_for_disconnection(self) -> None:
        with suppress(ConnectionResetError):
            list(self._messages)
        self.sock.close()

    def _receive(self) -> Iterator[object]:
        decoder = FrameDecoder()
        while data := self.sock.recv(MEBIBYTE):
            yield from (decode_server_message(payload) for _, payload in decoder.feed(data))


def encoded(value: object) -> bytes:
    return plain.encode(value, "value")


def port_of(node: RaftNode) -> client_port.ClientPort:
    return node._adapter.lifecycle.client_port


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n",
        frame_of(RequestVote(99, 99, 99, 99)),
        frame_of(Write(1, b"~1.a session of a node", 1, [encoded("a")], 0)),
        frame_of(Write(1, b"~c", 1, [encoded("a")], 0, received=1)),
        frame_of(Write(1, b"~c", 1, [encoded("a")], 0, received=-1)),
        frame_of(Ask(1, [b"UPGRADE", b""], 0)),
        frame_of(Ask(1, [QUERY], 0)),
        frame_of(Ask(1, [WATCH, encoded(None), fingerprint_of(encoded([]))], HOUR_MS)) * 2,
    ],
)
def test_a_misbehaving_client_is_disconnected(nodes: Nodes, data: bytes) -> None:
    node = nodes.start_alone()
    assert read(node) == []
    term = node.status().term
    client = RawClient(node)
    client.sock.sendall(data)
    client.wait_for_disconnection()

    assert read(node) == []
    report = report_of(node)
    assert (report.clients, report.watches, report.status.term) == (0, 0, term)


def test_a_client_that_reads_nothing_gets_few_queries_executed(nodes: Nodes) -> None:
    asked: list[object] = []

    def query(size: int) -> bytes:
        asked.append(size)
        return bytes(size)

    node = nodes.start_alone(notes_with(query=query))
    write(node, "a leader")
    client = RawClient(node)
    client.send(*[Ask(number, [QUERY, encoded(MEBIBYTE)], HOUR_MS) for number in range(1, 1001)])
    eventually(lambda: asked)
    assert nodes.client().query(3, timeout=PATIENT_S).result() == bytes(3)

    assert len(asked) < 5
    assert port_of(node).total_bytes < 4 * MEBIBYTE
    client.sock.close()


@pytest.mark.slow
def test_many_large_results_all_reach_a_client_that_reads(nodes: Nodes) -> None:
    nodes.start_alone(notes_with(query=bytes))
    client = nodes.client()
    futures = [client.query(MEBIBYTE, timeout=PATIENT_S) for _ in range(50)]
    assert [len(future.result()) for future in futures] == [MEBIBYTE] * 50


@pytest.mark.slow
def test_the_clients_that_take_the_most_memory_are_disconnected(nodes: Nodes) -> None:
    node = nodes.start_alone(notes_with(query=bytes))
    write(node, "a leader")
    clients = [RawClient(node) for _ in range(client_port.MAX_TOTAL_BYTES // (7 * MEBIBYTE))]
    for client in clients:
        client.send(Ask(1, [QUERY, encoded(7 * MEBIBYTE)], HOUR_MS))

    eventually(lambda: report_of(node).clients * 6 * MEBIBYTE <= client_port.KEPT_TOTAL_BYTES)
    assert nodes.client().query(MEBIBYTE, timeout=PATIENT_S).result() == bytes(MEBIBYTE)
    for client in clients:
        client.sock.close()


def test_waiting_watches_have_their_own_limit(nodes: Nodes) -> None:
    node = nodes.start_alone()
    assert read(node) == []
    client = RawClient(node)
    watch = [WATCH, encoded(bytes(MEBIBYTE - 1000)), fingerprint_of(encoded([]))]
    most = MAX_WATCH_BYTES // MEBIBYTE
    client.send(*[Ask(number, watch, HOUR_MS) for number in range(1, most + 2)])
    assert client.next(Refusal).request_id == most + 1

    client.send(Write(100, client.lease.session, 1, [encoded(bytes(MEBIBYTE - 1000))], HOUR_MS))
    assert client.next(Reply).request_id == 100
    client.sock.close()


def test_one_client_too_many_learns_why(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_port.ports, "most_clients", lambda _most: 1)
    nodes.start_alone()
    first = nodes.client()
    write(first, "a")
    second = nodes.client()
    eventually(lambda: "ulimit -n" in str(second.query(None, timeout=0.1).exception()))

    first.close()
    assert read(second) == ["a"]


def test_the_session_of_a_lost_connection_is_kept_for_its_retry(nodes: Nodes) -> None:
    node = nodes.start_alone()
    write(node, "a leader")
    lost = RawClient(node)
    command = Write(1, lost.lease.session, lost.lease.number + 1, [encoded("once")], 0)
    lost.send(command)
    first_reply = lost.next(Reply)
    lost.sock.close()

    for number in range(20):
        eventually(lambda: report_of(node).clients == 0)
        other = RawClient(node)
        assert other.lease.session != lost.lease.session
        other.send(Write(1, other.lease.session, other.lease.number + 1, [encoded(number)], 0), Goodbye())
        other.next(Reply)
        other.sock.close()

    again = RawClient(node)
    again.send(command)
    assert again.next(Reply).replies == first_reply.replies
    assert read(node).count("once") == 1
    again.sock.close()


def test_a_node_keeps_a_bounded_number_of_returned_sessions() -> None:
    pool = leases.Leases("1")
    returned = [pool.create() for _ in range(leases.MAX_RETURNED + 10)]
    for lease in returned:
        pool.take_back(lease, 5.0)

    assert pool.lend(4.0).number == 0
    lent_again = [lease for lease in (pool.lend(5.0) for _ in returned) if lease.number]
    assert len(lent_again) == leases.MAX_RETURNED
    assert {lease.number for lease in lent_again} == {leases.NUMBERS_PER_LEASE}
