"""The client port with TLS: what a client may say before it is one, and that nothing else changes."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from super_node.clients import handshakes
from super_node.raft.security.certificates import Certificates, Files, client_name
from super_node.raft.security.tls import TlsSocket
from super_node.security.certificate_login import certified_user
from tests.clients.clients_support import DEADLINE_S, Harness, Wire, resp
from tests.support.certificates import Authority
from tests.support.waiting import eventually

Make = Callable[..., Harness]


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certs"), "super-node")  # the cluster of default settings


@pytest.fixture
def harness(make_harness: Make, authority: Authority) -> Harness:
    return make_harness(certificates=authority.node(1))


def trusting(authority: Authority) -> ssl.SSLContext:
    """A client's context, as any client library makes it."""
    return ssl.create_default_context(cafile=str(authority.directory / "ca.pem"))


def connect(harness: Harness, context: ssl.SSLContext) -> Wire:
    """A client that speaks TLS; its certificate is that of the context."""
    context.check_hostname = False
    sock = TlsSocket(harness.connect().sock, context, server=False)  # type: ignore[arg-type]
    sock.settimeout(DEADLINE_S)
    sock.handshake()
    return Wire(sock)


def test_redis_py_with_and_without_a_certificate(harness: Harness, authority: Authority) -> None:
    mine = authority.client("app").files
    for shown in ({}, {"ssl_certfile": str(mine.cert), "ssl_keyfile": str(mine.key)}):
        client = harness.redis(ssl=True, ssl_ca_certs=str(mine.ca), **shown)
        assert client.set("a", b"x" * 500_000)
        assert client.get("a") == b"x" * 500_000


@pytest.mark.needs_tool("redis-cli")
def test_redis_cli_speaks_tls_and_without_hears_how(harness: Harness, authority: Authority) -> None:
    ca = str(authority.directory / "ca.pem")
    for options, answer in (
        (["--tls", "--cacert", ca], "PONG"),
        ([], "ERR this port speaks TLS: use redis-cli --tls"),
    ):
        command = ["redis-cli", "-p", str(harness.server.port), *options, "PING"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert done.stdout.strip() == answer


def test_the_name_in_a_clients_certificate_reaches_the_connection(
    harness: Harness, authority: Authority
) -> None:
    """Only that of a client of this cluster."""
    stranger = Certificates(authority.files("stranger", client_name("other", "ann")))
    for context, user in (
        (authority.client("ann/ä").current.dial, "ann/ä"),
        (authority.node(3).current.dial, ""),
        (stranger.current.dial, ""),
        (trusting(authority), ""),
    ):
        wire = connect(harness, context)
        wire.ping()
        newest = max(harness.server._state.connections)
        tls = harness.server._state.connections[newest].tls
        assert tls is not None
        assert certified_user(tls, "super-node") == user


def test_a_foreign_certificate_is_refused(harness: Harness, tmp_path: Path, authority: Authority) -> None:
    foreign = Authority(tmp_path, "super-node").client("app").current.dial
    foreign.load_verify_locations(authority.directory / "ca.pem")
    wire = connect(harness, foreign)
    with pytest.raises(ssl.SSLError, match="UNKNOWN_CA"):
        wire.sock.recv(1)


def test_commands_that_arrive_around_the_end_of_the_handshake_are_answered(
    harness: Harness, authority: Authority
) -> None:
    """Whatever the acceptor has read of them; epoll tells nothing of that."""
    context = trusting(authority)
    for pause_s in (0.0, 0.0, 0.001, 0.01):
        wire = connect(harness, context)
        for n in range(20):
            wire.send(resp(b"SET", b"k", b"x" * n * 1000))
            time.sleep(pause_s)
        wire.expect(b"+OK\r\n" * 20)


def test_a_long_pipeline_and_large_answers_arrive_whole(harness: Harness, authority: Authority) -> None:
    wire = connect(harness, trusting(authority))
    value = bytes(range(256)) * 2000
    wire.send(resp(b"SET", b"big", value))
    wire.expect(b"+OK\r\n")
    wire.sock.setblocking(False)
    waiting, answers = resp(b"GET", b"big") * 20 + resp(b"INCR", b"n") * 5000, bytearray()
    expected = (b"$%d\r\n%b\r\n" % (len(value), value)) * 20 + b"".join(
        b":%d\r\n" % n for n in range(1, 5001)
    )
    until = time.monotonic() + DEADLINE_S
    while len(answers) < len(expected) and time.monotonic() < until:
        select.select([wire.sock], [wire.sock] if waiting else [], [], 1)
        with contextlib.suppress(BlockingIOError):
            while waiting:
                waiting = waiting[wire.sock.send(waiting) :]
        with contextlib.suppress(BlockingIOError):
            while piece := wire.sock.recv(1 << 20):
                answers += piece
    assert answers == expected


def test_messages_are_pushed_while_commands_are_answered(harness: Harness, authority: Authority) -> None:
    """Two threads send and one receives: ssl.SSLSocket crashes the interpreter here."""
    wire = connect(harness, trusting(authority))
    wire.send(resp(b"HELLO", b"3") + resp(b"SUBSCRIBE", b"c"))
    while wire.line() != b":1\r\n":
        pass
    stop = threading.Event()

    def publish() -> None:
        while not stop.is_set():
            harness.server.handler.publish("c", "m")
            time.sleep(0.0005)

    publisher = threading.Thread(target=publish)
    publisher.start()
    try:
        for _ in range(200):
            wire.send(resp(b"INCR", b"n") * 3)
            for _ in range(3):
                while not wire.line().startswith(b":"):
                    pass
    finally:
        stop.set()
        publisher.join()
    assert harness.backend.values == {b"n": b"600"}


def test_while_migrating_a_plain_client_is_served_and_warned_of(
    make_harness: Make, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    harness = make_harness(certificates=authority.node(1, migrating=True))
    for wire in (harness.connect(), connect(harness, trusting(authority))):
        wire.send(resp(b"SET", b"a", b"1"))
        wire.expect(b"+OK\r\n")
    assert "client 127.0.0.1: is served without TLS" in caplog.text


@pytest.mark.parametrize("sent", [b"", b"\x16\x03"])
def test_a_client_that_disconnects_during_the_handshake_causes_no_warning(
    harness: Harness, authority: Authority, caplog: pytest.LogCaptureFixture, sent: bytes
) -> None:
    with harness.connect().sock as sock:
        sock.sendall(sent)
        sock.shutdown(socket.SHUT_WR)
        while sock.recv(100):
            pass
    connect(harness, trusting(authority))  # the same thread serves it, after the first client
    assert "TLS handshake" not in caplog.text


def test_tls_to_a_port_without_is_closed_and_logged(
    make_harness: Make, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    harness = make_harness()
    with pytest.raises(OSError):
        connect(harness, trusting(authority))
    eventually(lambda: "client 127.0.0.1: speaks TLS, this port does not" in caplog.text)
    wire = harness.connect()  # a value may begin with that byte, also where a read begins
    wire.send(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n")
    time.sleep(0.05)
    wire.send(b"\x16\x03\r\n")
    wire.expect(b"+OK\r\n")


def test_no_deadline_for_the_tls_handshake_etcd_ghsa_6vch_q96h_7gc3(
    make_harness: Make, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Who says nothing, or half a hello, is cut off; others are served meanwhile."""
    monkeypatch.setattr(handshakes, "DEADLINE_S", 0.5)
    harness = make_harness(certificates=authority.node(1))
    silent, slow = harness.connect(), harness.connect()
    slow.send(b"\x16\x03\x01\x02\x00\x01")
    wire = connect(harness, trusting(authority))
    wire.ping()
    assert silent.until_closed() == slow.until_closed() == b""
    wire.ping()


def test_for_one_handshake_too_many_the_oldest_gives_way(
    make_harness: Make, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(handshakes, "MIN_HANDSHAKES", 3)
    harness = make_harness(certificates=authority.node(1), max_clients=3)
    crowd = [harness.connect() for _ in range(10)]
    for wire in crowd[:7]:
        assert wire.until_closed() == b""
    wire = connect(harness, trusting(authority))
    wire.ping()
    assert harness.server.connected == 1


def test_who_waits_for_the_node_is_not_cut_off(authority: Authority, monkeypatch: pytest.MonkeyPatch) -> None:
    """10,000 followers that come back at once take longer than a handshake may."""
    now = [0.0]
    monkeypatch.setattr(handshakes, "time", SimpleNamespace(monotonic=lambda: now[0]))
    monkeypatch.setattr(handshakes, "_NEW_PER_ROUND", 1)
    pairs = [socket.socketpair() for _ in range(3)]
    with select.epoll() as epoll:
        crowd = handshakes.Handshakes(epoll, authority.node(1), lambda *_: None, lambda: 100, lambda *_: None)
        for ours, theirs in pairs:
            crowd.begin(ours, "crowd")
            theirs.sendall(b"\x16")
        now[0] = 9.0
        crowd.advance(epoll.poll(0))
        now[0] = 11.0
        assert crowd.expire() == 8.0
        gone = [ours.fileno() == -1 for ours, _ in pairs]
        assert sorted(gone) == [False, False, True]  # it had its turn, and said no more
        crowd.close()
    for _, theirs in pairs:
        theirs.close()


@pytest.mark.parametrize(
    "data",
    [
        b"\x16\x03\x01\x00\x05hello",
        b"\x16\x03\x01\xff\xff" + bytes(70_000),
        b"\x16" * 10_000,
        b"\x16\x03\x01\x00\x00" * 100,
    ],
    ids=["garbage", "a length beyond TLS", "nonsense", "empty records"],
)
def test_spoiled_records_end_the_connection_and_nothing_else(
    harness: Harness, authority: Authority, data: bytes
) -> None:
    bad = harness.connect()
    with contextlib.suppress(ConnectionError):
        bad.send(data)
        bad.until_closed()
    wire = connect(harness, trusting(authority))
    wire.ping()


@pytest.mark.needs_tool("openssl")
@pytest.mark.parametrize("letter", [b"K", b"k"], ids=["asking for an answer", "asking for none"])
def test_who_sends_new_keys_and_no_data_is_cut_off(
    harness: Harness, authority: Authority, letter: bytes
) -> None:
    """Each costs the node's thread 30 µs: a stranger could keep it from all other clients."""
    port, ca = f"127.0.0.1:{harness.server.port}", str(authority.directory / "ca.pem")
    command = ["openssl", "s_client", "-connect", port, "-CAfile", ca, "-tls1_3"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as flood:
        assert flood.stdin is not None
        until = time.monotonic() + DEADLINE_S
        try:
            while flood.poll() is None and time.monotonic() < until:
                os.write(flood.stdin.fileno(), letter + b"\n")
                time.sleep(0.0002)  # it takes one at a time
        except BrokenPipeError:
            flood.wait(DEADLINE_S)
        ended = flood.poll() is not None
        flood.kill()
    assert ended


def test_a_record_that_is_cut_off_or_spoiled_executes_nothing(harness: Harness, authority: Authority) -> None:
    for rest in (b"", b"\x17\x03\x03\x00\x20" + bytes(32)):
        raw = harness.connect().sock
        assert isinstance(raw, socket.socket)
        sock = TlsSocket(raw, authority.client("app").current.dial, server=False)
        sock.handshake()
        caught, ours = socket.socketpair()
        sock._sock = ours  # what it sends from now on is cut short on its way
        sock.sendall(resp(b"SET", b"a", b"1"))
        raw.sendall(caught.recv(1000)[:-1] + rest)
        raw.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionError):
            while raw.recv(1000):
                pass
        caught.close()
        ours.close()
    eventually(lambda: harness.server.connected == 0)
    assert harness.backend.values == {}


def test_new_files_count_for_the_next_client_and_bad_ones_change_nothing(
    make_harness: Make, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    old, new = Authority(tmp_path / "old"), Authority(tmp_path / "new")
    live = Files(tmp_path / "node.pem", tmp_path / "node.key", tmp_path / "ca.pem")

    def install(authority: Authority) -> None:
        for target, source in zip(live, authority.files("node-1", "super-node://test/node/1"), strict=True):
            target.write_bytes(source.read_bytes())

    install(old)
    certificates = Certificates(live)
    harness = make_harness(certificates=certificates)
    before = connect(harness, trusting(old))
    live.key.write_text("no key")
    certificates.refresh()
    certificates.refresh()
    assert caplog.text.count("the changed certificate is rejected") == 1
    connect(harness, trusting(old))
    install(new)
    certificates.refresh()
    connect(harness, trusting(new))
    with pytest.raises(ssl.SSLCertVerificationError):
        connect(harness, trusting(old))
    before.ping()


def test_stop_breaks_off_handshakes_and_ends_streams_properly(
    make_harness: Make, authority: Authority
) -> None:
    harness = make_harness(certificates=authority.node(1))
    wire, half = connect(harness, trusting(authority)), harness.connect()
    half.send(b"\x16\x03\x01")
    wire.ping()
    harness.stop()
    assert wire.until_closed() == b""
    with contextlib.suppress(ConnectionError):
        assert half.until_closed() == b""
