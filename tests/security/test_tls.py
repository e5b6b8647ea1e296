"""Two TlsSockets, or one and Python's own, over a pair of real sockets."""

from __future__ import annotations

import select
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)

from super_node.raft.security.certificates import (
    Contexts,
    Files,
    certificates_of,
    client_name,
    load,
    node_name,
)
from super_node.raft.security.pem import UnfitFileError
from super_node.raft.security.tls import RECORD_BYTES, TlsSocket
from super_node.raft.settings import Settings, load_settings
from tests.support.certificates import Authority

Pair = tuple[socket.socket, socket.socket]


def settings_with(files: Files) -> Settings:
    tls = {name: str(path) for name, path in files._asdict().items()}
    cluster = {"name": "test", "nodes": [{"id": 1, "host": "127.0.0.1", "raft_port": 7101}]}
    return load_settings({"cluster": cluster, "security": {"tls": tls}}, {})


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certs"))


@pytest.fixture(scope="module")
def contexts(authority: Authority) -> Contexts:
    return authority.node(1).current


@pytest.fixture
def pair() -> Iterator[Pair]:
    left, right = socket.socketpair()
    for sock in (left, right):
        sock.settimeout(10)
    yield left, right
    left.close()
    right.close()


def beside(work: Callable[[], Any]) -> threading.Thread:
    """Begin it on a thread of its own."""
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


def connected(pair: Pair, contexts: Contexts) -> tuple[TlsSocket, TlsSocket]:
    dialer = TlsSocket(pair[0], contexts.dial, server=False)
    listener = TlsSocket(pair[1], contexts.peers, server=True)
    thread = beside(dialer.handshake)
    listener.handshake()
    thread.join(10)
    return dialer, listener


def test_each_side_sees_the_others_name(pair: Pair, contexts: Contexts) -> None:
    dialer, listener = connected(pair, contexts)
    assert dialer.names() == listener.names() == ("super-node://test/node/1",)


def test_large_data_arrive_whole_while_nobody_reads_for_a_while(pair: Pair, contexts: Contexts) -> None:
    """A full socket takes nothing, and the same bytes are offered again: none is sent twice, none is lost."""
    dialer, listener = connected(pair, contexts)
    data = b"".join(b"%09d" % n for n in range(300_000))
    dialer.setblocking(False)
    listener.setblocking(False)
    view, received, sent, refused = memoryview(bytearray(4 * RECORD_BYTES)), bytearray(), 0, 0
    while len(received) < len(data):
        try:
            while sent < len(data):
                sent += dialer.send(data[sent : sent + 70_000])
        except BlockingIOError:
            refused += 1
        try:
            while True:
                size = listener.recv_into(view, 3000)
                received += view[:size]
        except BlockingIOError:
            continue
    assert received == data
    assert refused > 1


def test_one_thread_sends_while_another_receives(pair: Pair, contexts: Contexts) -> None:
    """ssl.SSLSocket crashes the interpreter here."""
    sides = connected(pair, contexts)
    data = b"".join(b"%09d" % n for n in range(100_000))
    received = [bytearray(), bytearray()]

    def send(side: TlsSocket) -> None:
        sent = 0
        while sent < len(data):
            try:
                sent += side.send(data[sent : sent + 1000])
            except BlockingIOError:
                select.select([], [side], [], 10)

    def receive(side: TlsSocket, into: bytearray) -> None:
        view = memoryview(bytearray(2 * RECORD_BYTES))
        while len(into) < len(data):
            try:
                into += view[: side.recv_into(view)]
            except BlockingIOError:
                select.select([side], [], [], 10)

    threads = []
    for side, into in zip(sides, received, strict=True):
        side.setblocking(False)
        threads += [beside(partial(send, side)), beside(partial(receive, side, into))]
    for thread in threads:
        thread.join(30)
    assert received == [data, data]


def test_the_end_of_the_stream_is_told(pair: Pair, contexts: Contexts) -> None:
    dialer, listener = connected(pair, contexts)
    dialer.sendall(b"bye")
    dialer.shutdown(socket.SHUT_WR)
    assert listener.recv(100) == b"bye"
    assert listener.recv(100) == b""


def test_bytes_that_came_with_the_handshake_are_read_without_another_event(
    pair: Pair, contexts: Contexts
) -> None:
    client = ssl.create_default_context(ssl.Purpose.SERVER_AUTH)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    server = TlsSocket(pair[1], contexts.clients, server=True)

    def speak() -> None:
        with client.wrap_socket(pair[0], do_handshake_on_connect=False) as spoken:
            spoken.do_handshake()
            spoken.sendall(b"PING\r\n")
            spoken.recv(100)

    thread = beside(speak)
    view = memoryview(bytearray(2 * RECORD_BYTES))
    assert bytes(view[: server.recv_into(view)]) == b"PING\r\n"
    assert server.names() == ()
    server.sendall(b"+PONG\r\n")
    thread.join(10)


def test_plain_text_to_a_tls_port_is_an_error(pair: Pair, contexts: Contexts) -> None:
    pair[0].sendall(b"*1\r\n$4\r\nPING\r\n")
    with pytest.raises(ssl.SSLError):
        TlsSocket(pair[1], contexts.clients, server=True).handshake()


def test_a_clients_certificate_passes_for_no_node(pair: Pair, authority: Authority) -> None:
    """Many clients compare no names: any certificate of the CA that may serve would do for them."""
    eve = TlsSocket(pair[1], authority.client("eve").current.clients, server=True)

    def serve() -> None:
        with pytest.raises(ssl.SSLError):
            eve.handshake()

    thread = beside(serve)
    client = ssl.create_default_context(cafile=authority.directory / "ca.pem")
    client.check_hostname = False
    with pytest.raises(ssl.SSLCertVerificationError, match="purpose"):
        TlsSocket(pair[0], client, server=False).handshake()
    thread.join(10)


@pytest.mark.parametrize("spoiled", ["cert", "key", "ca"])
@pytest.mark.parametrize("text", [None, "", "nonsense", "of another"])
def test_files_that_cannot_be_used_are_named_once_and_change_nothing(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, spoiled: str, text: str | None
) -> None:
    authority = Authority(tmp_path / "certs")
    certificates = authority.node(1)
    before, files = certificates.current, authority.files("node-1", "")
    path: Path = getattr(files, spoiled)
    if text is None:
        path.unlink()
    elif text == "of another":
        authority.node(2)
        path.write_bytes((tmp_path / "certs" / "node-2.key").read_bytes())
    else:
        path.write_text(text)
    certificates.refresh()
    certificates.refresh()
    assert certificates.current is before
    assert caplog.text.count("the changed certificate is rejected") == 1
    assert str(path) in caplog.text
    with pytest.raises(OSError, match=path.name):
        load(files)


@pytest.mark.parametrize(
    ("name", "says"),
    [
        (node_name("be/fore", 1), "is for node 1 of cluster 'be/fore', but this is node 1 of cluster 'test'"),
        (node_name("test", 2), "is for node 2 of"),
        (client_name("test", "1"), "is for client 1 of"),
        (node_name("test", 1), "is not signed by"),
    ],
)
def test_somebody_elses_certificate_is_refused_at_start_and_at_renewal(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, name: str, says: str
) -> None:
    authority = Authority(tmp_path)
    files = authority.files("node-1", node_name("test", 1))
    settings = settings_with(files)
    certificates = certificates_of(settings, 1)
    assert certificates is not None
    before = certificates.current
    wrong = (Authority(tmp_path / "other") if "signed" in says else authority).files("wrong", name)
    wrong.cert.replace(files.cert)
    wrong.key.replace(files.key)
    certificates.refresh()
    assert certificates.current is before and says in caplog.text
    with pytest.raises(UnfitFileError, match=rf"node-1\.pem {says}.*certs node 1"):
        certificates_of(settings, 1)


def test_a_certificate_from_elsewhere_serves_a_node_without_peers(tmp_path: Path) -> None:
    files = Authority(tmp_path).files("bought", "https://example.org")
    assert certificates_of(settings_with(files), 1)


def test_an_encrypted_key_is_refused_and_nobody_is_asked(tmp_path: Path) -> None:
    """OpenSSL would ask at the terminal, where a daemon has nobody."""
    authority = Authority(tmp_path / "certs")
    authority.node(1)
    files = authority.files("node-1", "")
    key = load_pem_private_key(files.key.read_bytes(), None)
    locked = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))
    files.key.write_bytes(locked)
    with pytest.raises(OSError, match=r"node-1\.key .* has a password"):
        load(files)


@pytest.mark.timeout(30)
@pytest.mark.parametrize("words", [b"", b"last words"])
def test_bytes_behind_the_end_of_the_stream_end_it_all_the_same(
    pair: Pair, contexts: Contexts, words: bytes
) -> None:
    """OpenSSL then reads nothing, again and again, and says no more that this is the end."""
    received, to_send = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = contexts.dial.wrap_bio(received, to_send)
    listener = TlsSocket(pair[1], contexts.peers, server=True)
    thread = beside(listener.handshake)
    while True:
        try:
            client.do_handshake()
            break
        except ssl.SSLWantReadError:
            pair[0].sendall(to_send.read())
            received.write(pair[0].recv(65536))
    if words:
        client.write(words)
    with pytest.raises(ssl.SSLWantReadError):
        client.unwrap()
    pair[0].sendall(to_send.read() + b"and more")
    thread.join(10)
    view = memoryview(bytearray(2 * RECORD_BYTES))
    if words:
        assert view[: listener.recv_into(view)] == words
        assert listener.more
    assert listener.recv_into(view) == 0
