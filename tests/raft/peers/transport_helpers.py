"""Helpers of the transport's tests: real sockets on loopback, one thread drives all networks under test."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from typing import Any

import msgspec

from super_node.raft.peers.frames import FrameDecoder, FrameType
from super_node.raft.peers.handshake import (
    PROTOCOL_VERSION,
    Hello,
    PeerAddress,
    Refused,
    Welcome,
    introduce,
    receive,
)
from super_node.raft.peers.messages import PeerMessage
from super_node.raft.peers.network import PeerNetwork

HOST = "127.0.0.1"
# The pauses between so many dials last at least 10, 20, 40, 80 and 160 ms.
PATIENT_DIALS, SHORTEST_PAUSES_S = 6, 0.31
CLUSTER = "test"


def poll(network: PeerNetwork, timeout_s: float) -> list[tuple[int, PeerMessage]]:
    """Wait as a worker does; the messages that have come."""
    messages = network.receive(network.poller.wait(timeout_s))
    network.peers.expire_guests(network._incoming, network._outgoing)
    return messages


def taken(peers: list[int]) -> list[int]:
    """Empties PeerNetwork.broken or refused, as a worker does; who was in it."""
    found = sorted(set(peers))
    peers.clear()
    return found


def drive(networks: list[PeerNetwork], until: Callable[[], Any] | int) -> list[Any]:
    """Poll the networks in turn until the condition holds, or until so many messages have come; returns
    (receiver, sender, message) of all."""
    received: list[Any] = []
    end = time.monotonic() + 10.0
    while len(received) < until if isinstance(until, int) else not until():
        assert time.monotonic() < end, "the awaited condition did not come about in time"
        for network in networks:
            for sender, message in poll(network, 0.002):
                received.append((network.node_id, sender, message))
    return received


def dial_raw(
    address: tuple[str, int], from_id: int, to_id: int, run_id: str = "raw", **says: Any
) -> socket.socket:
    """A hand-made peer: a connected socket that has passed the handshake. says: more fields of its hello."""
    sock = socket.create_connection(address, timeout=5)
    try:
        introduce(sock, Hello(CLUSTER, PROTOCOL_VERSION, from_id, to_id, run_id, **says), 5)
    except BaseException:
        sock.close()
        raise
    return sock


def accept_raw(listener: socket.socket, node_id: int, run_id: str = "raw", **says: Any) -> socket.socket:
    """A hand-made peer's side of a connection that the network under test dials. says: more fields of its
    welcome."""
    listener.settimeout(5)
    sock, _ = listener.accept()
    receive(sock, lambda _hello: Welcome(node_id, run_id, **says), 5)
    sock.settimeout(5)
    return sock


def members(ports: dict[int, int], **identities: str) -> dict[int, PeerAddress]:
    """Members on loopback; identities: those recorded, by name ("n2" is node 2)."""
    return {each: PeerAddress(HOST, port, identities.get(f"n{each}", "")) for each, port in ports.items()}


def read_refusal(sock: socket.socket) -> Refused:
    decoder = FrameDecoder()
    sock.settimeout(5)
    while True:
        data = sock.recv(4096)
        assert data, "closed without an answer"
        for frame_type, payload in decoder.feed(data):
            assert frame_type is FrameType.REFUSED
            return msgspec.msgpack.decode(payload, type=Refused)


def closed_by_peer(sock: socket.socket, deadline_s: float = 5.0) -> bool:
    """Does the other side close the connection, having sent nothing more?"""
    sock.settimeout(deadline_s)
    try:
        return sock.recv(1) == b""
    except ConnectionError:
        return True
