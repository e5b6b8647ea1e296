"""Connection alone: order and wholeness of what is sent, and closing without losing it."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator

import pytest

from super_node.clients import connection as connection_module
from super_node.clients.connection import Connection, ServerState, close_gently
from super_node.raft.system.sockets import Poller
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.status.meter import Meter
from tests.clients.clients_support import DEADLINE_S, Wire


@pytest.fixture
def server() -> ServerState:
    return ServerState(None, Settings(), Poller(), Users(), Meter())  # type: ignore[arg-type]


@pytest.fixture
def pair(server: ServerState) -> Iterator[tuple[Connection, Wire]]:
    ours, theirs = socket.socketpair()
    connection = Connection(theirs, "test", server)
    yield connection, Wire(ours)
    connection.close()
    ours.close()


def test_what_comes_later_waits_behind_what_is_left_over(pair: tuple[Connection, Wire]) -> None:
    connection, wire = pair
    first = b"a" * 1_000_000
    connection.send(first)
    left = len(connection.output)
    assert 0 < left < len(first)
    wire.expect(first[: len(first) - left])  # now the socket has room again
    connection.send(b"b" * 10)
    assert len(connection.output) == left + 10
    reader = threading.Thread(target=wire.expect, args=(b"a" * left + b"b" * 10,))
    reader.start()
    while len(connection.output):
        connection.flush()
    reader.join()


def test_the_worker_hears_of_bytes_that_begin_to_wait(
    server: ServerState, pair: tuple[Connection, Wire]
) -> None:
    """Room that the socket got just before is told once, perhaps when nothing was waiting yet."""
    connection, _ = pair
    connection.send(b"a" * 1_000_000)
    assert list(server.ready) == [connection]


def test_a_send_to_a_client_that_is_gone_is_a_failure_and_a_poke(
    server: ServerState, pair: tuple[Connection, Wire]
) -> None:
    connection, wire = pair
    wire.sock.close()
    connection.send(b"x")
    assert connection.failure == "sending failed: Broken pipe"
    assert list(server.ready) == [connection]
    connection.send(b"y")  # nothing more happens
    assert list(server.ready) == [connection]


def test_answers_after_close_are_dropped(server: ServerState, pair: tuple[Connection, Wire]) -> None:
    connection, wire = pair
    connection.busy = connection.may_have_input = True
    connection.close()
    connection.close()
    connection.deliver([b"+OK\r\n"])
    assert not connection.busy
    assert connection.failure is None
    assert list(server.ready) == [connection]  # harmless: the worker sees that it is closed
    assert wire.until_closed() == b""


def test_a_reply_is_counted_before_the_client_can_read_it(
    server: ServerState, pair: tuple[Connection, Wire], monkeypatch: pytest.MonkeyPatch
) -> None:
    connection, _ = pair
    meter = server.meter
    counts_at_send = []
    monkeypatch.setattr(
        connection, "send", lambda _: counts_at_send.append((dict(meter.errors), meter.bytes_out))
    )
    connection.deliver([b"+OK\r\n", b"-ERR no\r\n"])
    assert counts_at_send == [({"ERR": 1}, 14)]


@pytest.mark.parametrize(("subscribed", "limit"), [(False, 64 * 1024 * 1024), (True, 8 * 1024 * 1024)])
def test_output_is_bounded(pair: tuple[Connection, Wire], subscribed: bool, limit: int) -> None:
    connection, _ = pair
    if subscribed:
        connection.channels.add(b"c")
    assert limit == (connection_module.MAX_PUSH_BYTES if subscribed else connection_module.MAX_UNREAD_BYTES)
    block = b"x" * (1 << 20)
    while connection.failure is None:
        assert len(connection.output) <= limit
        connection.send(block)
    assert len(connection.output) <= limit + len(block)
    assert "bytes unread" in connection.failure


def test_the_last_words_arrive_although_input_was_left_unread() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname(), timeout=DEADLINE_S)
        served, _ = listener.accept()
    with client:
        client.sendall(b"x" * 100_000)
        while len(served.recv(100_000, socket.MSG_PEEK)) < 100_000:
            pass
        served.sendall(b"-ERR bye\r\n")
        close_gently(served)
        assert Wire(client).until_closed() == b"-ERR bye\r\n"
        assert client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0  # no reset, which could lose it
