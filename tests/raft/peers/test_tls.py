"""Peers over TLS: each node's certificate speaks for that node alone, and for nobody on another port."""

from __future__ import annotations

import contextlib
import logging
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from super_node.raft.core.messages import AppendEntries, Entry
from super_node.raft.peers.handshake import (
    PROTOCOL_VERSION,
    HandshakeError,
    Hello,
    Welcome,
    introduce,
    receive,
)
from super_node.raft.peers.messages import Ping
from super_node.raft.security.certificates import Certificates, Files, load, node_name
from super_node.raft.security.tls import TlsSocket
from tests.raft.peers.transport_helpers import CLUSTER, dial_raw, drive, poll, taken
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.waiting import eventually


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certs"), CLUSTER)


@pytest.fixture
def one(net: Any, authority: Authority) -> Any:
    """Node 1 of a cluster with TLS whose node 2 is not there."""
    return net.make(1, {1: 0, 2: free_port()}, certificates=authority.node(1))


def dial(address: tuple[str, int], certificates: Certificates, from_id: int = 2, to_id: int = 1) -> TlsSocket:
    """A hand-made peer that says it is from_id; certificates: what it shows."""
    sock = TlsSocket(socket.create_connection(address, 5), certificates.current.dial, server=False)
    try:
        introduce(sock, Hello(CLUSTER, PROTOCOL_VERSION, from_id, to_id, "raw"), 5)
    except BaseException:
        sock.close()
        raise
    return sock


def refused(address: tuple[str, int], certificates: Certificates, from_id: int = 2) -> HandshakeError:
    with pytest.raises(HandshakeError) as caught:
        dial(address, certificates, from_id)
    return caught.value


def test_messages_of_every_size_go_both_ways(net: Any, authority: Authority) -> None:
    ports = {1: free_port(), 2: free_port()}
    one, two = (net.make(n, ports, certificates=authority.node(n)) for n in ports)
    drive([one, two], lambda: one.connected(2) and two.connected(1))
    large = AppendEntries(1, 1, 0, 1, (Entry(1, 1, 1, bytes(range(256)) * 20_000),), 0)
    sent = [Ping(1, 1), large, *(Ping(n, 0) for n in range(2000)), large, Ping(2, 2)]
    for message in sent:
        assert one.send(2, message)
        assert two.send(1, message)
    got = drive([one, two], 2 * len(sent))
    for node in (1, 2):
        assert [message for to, _, message in got if to == node] == sent
    two.close()
    drive([one], lambda: not one.connected(2))
    assert taken(one.broken) == [2]


def test_the_key_of_node_3_speaks_for_node_3_alone(one: Any, authority: Authority) -> None:
    failure = refused(one.address, authority.node(3))
    assert failure.cause == "certificate"
    assert node_name(CLUSTER, 3) in str(failure)
    assert node_name(CLUSTER, 2) in str(failure)
    poll(one, 0)
    assert one.peers.statistics()[2].connects_in == 0


def test_a_clients_certificate_speaks_for_no_node(one: Any, authority: Authority) -> None:
    assert refused(one.address, authority.client("node-2")).cause == "certificate"


def test_a_certificate_of_another_cluster_with_the_same_ca_is_refused(one: Any, authority: Authority) -> None:
    other = Certificates(authority.files("other-2", node_name("other", 2)))
    assert refused(one.address, other).cause == "certificate"


def test_a_certificate_of_another_ca_is_refused(one: Any, tmp_path: Path, authority: Authority) -> None:
    """Also where the stranger believes anybody."""
    foreign = Authority(tmp_path, CLUSTER).node(2)
    assert "refused" in str(refused(one.address, foreign))  # by the stranger itself: the CA is not its own
    foreign.current.dial.load_verify_locations(authority.directory / "ca.pem")
    assert "unknown ca" in str(refused(one.address, foreign))


def test_an_expired_certificate_is_refused(one: Any, authority: Authority) -> None:
    long_ago = datetime.now(UTC) - timedelta(days=2000)
    files = authority.files("late-2", node_name(CLUSTER, 2), long_ago)
    with pytest.raises(OSError, match="valid from"):
        load(files)
    late = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    late.check_hostname = False
    late.load_cert_chain(files.cert, files.key)
    late.load_verify_locations(files.ca)
    sock = TlsSocket(socket.create_connection(one.address, 5), late, server=False)
    with contextlib.closing(sock), pytest.raises(HandshakeError, match="expired"):
        introduce(sock, Hello(CLUSTER, PROTOCOL_VERSION, 2, 1, "raw"), 5)


def test_without_any_certificate_nobody_gets_in(one: Any) -> None:
    nameless = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    nameless.check_hostname, nameless.verify_mode = False, ssl.CERT_NONE
    sock = TlsSocket(socket.create_connection(one.address, 5), nameless, server=False)
    with contextlib.closing(sock), pytest.raises(ssl.SSLError, match="CERTIFICATE_REQUIRED"):
        sock.sendall(b"hello")
        sock.recv(1)


def test_older_tls_is_refused(one: Any, authority: Authority) -> None:
    older = authority.node(4).current.dial
    older.minimum_version = ssl.TLSVersion.TLSv1_2
    older.maximum_version = ssl.TLSVersion.TLSv1_2
    sock = TlsSocket(socket.create_connection(one.address, 5), older, server=False)
    with contextlib.closing(sock), pytest.raises(ssl.SSLError, match="PROTOCOL_VERSION"):
        sock.handshake()


def test_the_dialer_says_nothing_to_a_node_with_anothers_certificate(authority: Authority) -> None:
    """Whoever answers at the address of node 2 has to be node 2, or it hears no hello."""
    ours, theirs = socket.socketpair()
    heard: list[bytes] = []

    def pretend() -> None:
        impostor = TlsSocket(theirs, authority.node(3).current.peers, server=True)
        with contextlib.suppress(OSError):
            heard.append(impostor.recv(1000))

    thread = threading.Thread(target=pretend)
    thread.start()
    sock = TlsSocket(ours, authority.node(1).current.dial, server=False)
    with pytest.raises(HandshakeError, match=f"{node_name(CLUSTER, 3)}, not for {node_name(CLUSTER, 2)}"):
        introduce(sock, Hello(CLUSTER, PROTOCOL_VERSION, 1, 2, "run"), 5)
    sock.close()
    thread.join(5)
    theirs.close()
    assert b"".join(heard) == b""


def test_plain_text_to_a_node_with_tls_hears_what_to_set(one: Any, caplog: Any) -> None:
    with pytest.raises(HandshakeError, match=r"security\.tls") as caught:
        dial_raw(one.address, 2, 1)
    assert caught.value.cause == "plain"
    eventually(lambda: "connects without TLS" in caplog.text)


def test_tls_to_a_node_without_says_what_to_set_on_both_sides(
    net: Any, authority: Authority, caplog: Any
) -> None:
    ports = {1: free_port(), 2: free_port()}
    net.make(1, ports, certificates=authority.node(1))
    net.make(2, ports)
    eventually(lambda: "the dialer uses TLS, but this node does not" in caplog.text)
    eventually(lambda: "if it runs without TLS, set security.tls" in caplog.text)


@pytest.mark.parametrize("with_tls", [(1,), (2,), (1, 2), ()])
def test_while_migrating_nodes_with_and_without_tls_talk(
    net: Any, authority: Authority, caplog: Any, with_tls: tuple[int, ...]
) -> None:
    caplog.set_level(logging.WARNING)
    ports = {1: free_port(), 2: free_port()}
    one, two = (
        net.make(n, ports, certificates=authority.node(n, migrating=True) if n in with_tls else None)
        for n in ports
    )
    drive([one, two], lambda: one.connected(2) and two.connected(1))
    assert one.send(2, Ping(1, 2))
    assert drive([one, two], 1) == [(2, 1, Ping(1, 2))]
    assert ("without TLS, which security.tls.migrating allows" in caplog.text) == (len(with_tls) == 1)


def test_a_migrating_node_still_refuses_wrong_certificates(net: Any, authority: Authority) -> None:
    one = net.make(1, {1: 0, 2: free_port()}, certificates=authority.node(1, migrating=True))
    assert refused(one.address, authority.node(3)).cause == "certificate"


@pytest.fixture
def shaking(authority: Authority) -> Iterator[Any]:
    """Both ends of a connection; the accepting one's handshake runs and has 300 ms: shaking.failure."""

    class Shaking:
        def __init__(self) -> None:
            self.raw, self._theirs = socket.socketpair()
            self.raw.settimeout(5)
            self.failure: BaseException | None = None
            self._thread = threading.Thread(target=self._run)
            self._thread.start()

        def _run(self) -> None:
            certificates = authority.node(1)
            try:
                peer = TlsSocket(self._theirs, certificates.current.peers, server=True)
                receive(peer, lambda _hello: Welcome(1, "run"), 0.3)
            except (HandshakeError, OSError) as error:
                self.failure = error
            self._theirs.close()

        def join(self) -> None:
            self._thread.join(10)
            assert not self._thread.is_alive()

    made = Shaking()
    yield made
    made.raw.close()
    made.join()


def test_no_deadline_for_the_tls_handshake_etcd_ghsa_6vch_q96h_7gc3(shaking: Any) -> None:
    """A handshake that drips in byte by byte ends at the deadline of the whole. This one would take 40 s."""
    with pytest.raises(ConnectionError):
        for byte in b"\x16\x03\x01\x10\x00" + bytes(0x1000 - 1):  # a record without its last byte
            shaking.raw.send(bytes([byte]))
            time.sleep(0.01)
    shaking.join()
    assert isinstance(shaking.failure, HandshakeError)
    assert shaking.failure.cause == "silence"


def client_hello(authority: Authority) -> bytes:
    """The first thing that a dialer sends."""
    outgoing = ssl.MemoryBIO()
    tls = authority.node(2).current.dial.wrap_bio(ssl.MemoryBIO(), outgoing)
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.do_handshake()
    return outgoing.read()


@pytest.mark.parametrize(
    "spoil",
    [
        lambda hello: hello[:100],
        lambda hello: hello[:5] + bytes(len(hello) - 5),
        lambda hello: hello[:3] + b"\xff\xff" + hello[5:],
        lambda hello: b"\x16\x03\x01\x00\x00" * 100,
        lambda hello: b"\x16" * 1000,
        lambda hello: b"\x17" + hello[1:],
    ],
    ids=["truncated", "zeros", "a length beyond TLS", "empty records", "nonsense", "data first"],
)
def test_spoiled_records_end_the_connection_and_nothing_else(
    one: Any, authority: Authority, spoil: Any
) -> None:
    with socket.create_connection(one.address) as sock:
        sock.sendall(spoil(client_hello(authority)))
        with contextlib.suppress(OSError):  # it may be cut off already
            sock.shutdown(socket.SHUT_WR)
            while sock.recv(1000):  # perhaps why
                pass
    with contextlib.closing(dial(one.address, authority.node(2))):
        drive([one], lambda: one.peers.statistics()[2].connects_in == 1)


def test_spoiled_records_after_the_handshake_cost_the_connection(one: Any, authority: Authority) -> None:
    raw = socket.create_connection(one.address, 5)
    sock = TlsSocket(raw, authority.node(2).current.dial, server=False)
    introduce(sock, Hello(CLUSTER, PROTOCOL_VERSION, 2, 1, "raw"), 5)
    drive([one], lambda: one.peers.statistics()[2].connects_in == 1)
    raw.sendall(b"\x17\x03\x03\x00\x20" + bytes(32))
    drive([one], lambda: taken(one.broken) == [2])
    raw.close()


def test_revocation_on_one_listener_only_etcd_ghsa_3wh4_j44w_pg92(net: Any, tmp_path: Path) -> None:
    """A changed CA counts for the next handshake. Two in one file: so no node has to stop for the change."""
    old, new = Authority(tmp_path / "old", CLUSTER), Authority(tmp_path / "new", CLUSTER)
    old_ca, new_ca = ((each.directory / "ca.pem").read_text() for each in (old, new))
    both = tmp_path / "both.pem"
    both.write_text(old_ca + new_ca)

    def peer(authority: Authority) -> Certificates:
        return Certificates(authority.files("node-2", node_name(CLUSTER, 2))._replace(ca=both))

    live = Files(tmp_path / "node.pem", tmp_path / "node.key", tmp_path / "ca.pem")

    def install(authority: Authority, ca: str) -> None:
        made = authority.files("node-1", node_name(CLUSTER, 1))
        live.cert.write_bytes(made.cert.read_bytes())
        live.key.write_bytes(made.key.read_bytes())
        live.ca.write_text(ca)

    install(old, old_ca)
    certificates = Certificates(live)
    one = net.make(1, {1: 0, 2: free_port()}, certificates=certificates)
    dial(one.address, peer(old)).close()
    assert "unknown ca" in str(refused(one.address, peer(new)))
    install(old, old_ca + new_ca)
    certificates.refresh()
    for authority in (old, new):
        dial(one.address, peer(authority)).close()
    install(new, new_ca)
    certificates.refresh()
    dial(one.address, peer(new)).close()
    assert "unknown ca" in str(refused(one.address, peer(old)))
