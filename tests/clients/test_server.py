"""ClientServer over raw sockets: order, pipelines, limits, slow and vanishing clients, start and stop."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable

import pytest
import redis

from super_node.clients import connection as connection_module
from super_node.clients import port
from super_node.clients.dispatch import MAX_PLANNED
from super_node.clients.handler import Handler
from super_node.clients.port import MAX_BATCH_COMMANDS
from super_node.clients.server import ClientServer
from super_node.raft.application.failures import BUSY
from super_node.raft.system.sockets import ListenError, Poller
from super_node.settings import Settings
from tests.clients.clients_support import DEADLINE_S, Backend, Harness, Wire, resp
from tests.support.waiting import eventually


def test_local_and_worker_commands_are_answered_in_order(wire: Wire) -> None:
    wire.send(
        resp(b"PING") + resp(b"SET", b"a", b"1") + resp(b"ECHO", b"x") + resp(b"INCR", b"a") + b"GET a\r\n"
        + resp(b"NOSUCH") + resp(b"GET") + resp(b"PING", b"y") + resp(b"RAFT", b"DREAM")
    )  # fmt: skip
    wire.expect(
        b"+PONG\r\n+OK\r\n$1\r\nx\r\n:2\r\n$1\r\n2\r\n"
        b"-ERR unknown command 'NOSUCH', with args beginning with: \r\n"
        b"-ERR wrong number of arguments for 'get' command\r\n"
        b"$1\r\ny\r\n-ERR unknown subcommand 'DREAM'. Try RAFT HELP.\r\n"
    )


def test_the_worker_gets_one_batch_with_all_that_arrived(harness: Harness, wire: Wire) -> None:
    pipeline = b"".join(resp(b"SET", b"k%d" % n, b"v") + resp(b"PING") for n in range(50))
    for _ in range(3):  # batches of a new connection are small at first
        harness.backend.batches.clear()
        wire.send(pipeline)
        wire.expect(b"+OK\r\n+PONG\r\n" * 50)
    assert sum(harness.backend.batches) == 50
    assert len(harness.backend.batches) <= 2  # one, unless the kernel handed it over in two pieces


@pytest.mark.parametrize(
    ("words", "together"),
    [
        ((b"keys", b"*"), False),
        ((b"REWARD", b"TOP"), False),
        ((b"REWARD", b"BALANCE", b"x"), True),
        ((b"SCAN", b"0", b"COUNT", b"100000"), False),
        ((b"scan", b"0", b"COUNT", b"100"), True),
    ],
)
def test_reads_that_take_long_go_alone(
    backend: Backend, wire: Wire, words: tuple[bytes, ...], together: bool
) -> None:
    """So that the worker can do something else in between."""
    wire.send((resp(b"GET", b"a") + resp(*words) * 3) * 2)
    eventually(lambda: sum(backend.batches) == 8)
    assert backend.batches == ([8] if together else [1] * 8)


def test_only_one_batch_of_a_connection_is_under_way(harness: Harness, wire: Wire) -> None:
    harness.backend.gate.clear()
    wire.send(resp(b"INCR", b"a"))
    eventually(lambda: harness.backend.batches == [1])
    for _ in range(5):
        wire.send(resp(b"INCR", b"a"))
    other = harness.connect()
    other.send(resp(b"PING"))
    other.expect(b"+PONG\r\n")  # others are served meanwhile
    assert harness.backend.batches == [1]
    harness.backend.gate.set()
    wire.expect(b":1\r\n:2\r\n:3\r\n:4\r\n:5\r\n:6\r\n")


def test_a_pipeline_longer_than_a_batch_and_a_read(harness: Harness, wire: Wire) -> None:
    count = 20_000
    sender = threading.Thread(target=wire.send, args=(resp(b"INCR", b"n") * count,))
    sender.start()
    wire.expect(b"".join(b":%d\r\n" % n for n in range(1, count + 1)))
    sender.join()
    assert max(harness.backend.batches) <= MAX_BATCH_COMMANDS


def test_a_batch_of_the_ledger_s_commands_is_smaller(harness: Harness, wire: Wire) -> None:
    wire.send(resp(b"REWARD", b"BALANCE", b"x") * 1500)
    eventually(lambda: sum(harness.backend.batches) == 1500)
    assert max(harness.backend.batches) == MAX_PLANNED


def test_a_command_of_very_many_words_is_served(wire: Wire) -> None:
    wire.send(resp(b"SET", b"a", b"1") + resp(b"DEL", *[b"a"] * 9000) + b"\n" * 9000 + resp(b"GET", b"a"))
    wire.expect(b"+OK\r\n:1\r\n$-1\r\n")


def test_a_full_queue_answers_busy_in_place(harness: Harness, wire: Wire) -> None:
    harness.backend.full = True
    wire.send(resp(b"PING") + resp(b"SET", b"a", b"1") + resp(b"PING"))
    wire.expect(b"+PONG\r\n-" + BUSY.encode() + b"\r\n+PONG\r\n")
    harness.backend.full = False
    wire.send(resp(b"GET", b"a"))
    wire.expect(b"$-1\r\n")  # it was not taken


def test_a_protocol_error_answers_what_came_before_and_closes(harness: Harness, wire: Wire) -> None:
    wire.send(resp(b"SET", b"a", b"1") + resp(b"PING") + b"*1\r\n:5\r\n" + resp(b"SET", b"a", b"2"))
    assert wire.until_closed() == b"+OK\r\n+PONG\r\n-ERR Protocol error: expected '$', got ':'\r\n"
    assert harness.backend.values == {b"a": b"1"}


def test_a_client_that_sends_far_too_much_reads_why(make_harness: Callable[..., Harness]) -> None:
    harness = make_harness(max_request_bytes=1024)
    client = harness.redis()
    with pytest.raises(redis.ResponseError, match="a request may have at most 1024 bytes"):
        client.set("a", b"x" * 30_000_000)
    assert client.set("a", b"x")  # over a new connection
    eventually(lambda: harness.server.connected == 1)


def test_a_refused_client_that_does_not_close_is_closed(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(port, "GRACE_S", 0.05)
    silent, talking = harness.connect(), harness.connect()
    silent.send(b"*x\r\n")
    assert silent.until_closed() == b"-ERR Protocol error: invalid multibulk length\r\n"
    talking.send(b"*x\r\n")
    with pytest.raises(ConnectionError):
        while True:
            talking.send(b"x" * 65536)
    eventually(lambda: harness.server.connected == 0)


def test_quit_answers_what_came_before_and_nothing_after(harness: Harness, wire: Wire) -> None:
    wire.send(resp(b"SET", b"a", b"1") + resp(b"QUIT") + resp(b"SET", b"a", b"2"))
    assert wire.until_closed() == b"+OK\r\n+OK\r\n"
    assert harness.backend.values == {b"a": b"1"}


def test_a_client_that_closes_its_side_still_gets_its_answers(wire: Wire) -> None:
    wire.send(resp(b"SET", b"a", b"1") + resp(b"GET", b"a"))
    wire.sock.shutdown(socket.SHUT_WR)
    assert wire.until_closed() == b"+OK\r\n$1\r\n1\r\n"


def test_hello_in_a_pipeline_changes_later_answers_only(wire: Wire) -> None:
    wire.send(resp(b"GET", b"none") + resp(b"HELLO", b"3") + resp(b"GET", b"none"))
    wire.send(resp(b"CONFIG", b"GET", b"save") + resp(b"HELLO", b"2") + resp(b"GET", b"none"))
    wire.expect(b"$-1\r\n%7\r\n")
    while wire.line() != b"*0\r\n":  # the end of HELLO's map: modules
        pass
    wire.expect(b"_\r\n%1\r\n$4\r\nsave\r\n$0\r\n\r\n*14\r\n")
    while wire.line() != b"*0\r\n":
        pass
    wire.expect(b"$-1\r\n")


@pytest.mark.parametrize("resets", [False, True])
def test_a_client_that_vanishes_with_a_batch_under_way(harness: Harness, resets: bool) -> None:
    harness.backend.gate.clear()
    wires = [harness.connect() for _ in range(20)]
    for wire in wires:
        wire.send(resp(b"INCR", b"n") * 3)
    eventually(lambda: len(harness.backend.batches) == 20)
    for wire in wires:
        if resets:
            wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\0\0\0\0\0\0\0")
        wire.sock.close()
    harness.backend.gate.set()
    eventually(lambda: harness.server.connected == 0)
    assert harness.backend.values == {b"n": b"60"}


def test_a_client_that_does_not_read_is_not_read_from(harness: Harness) -> None:
    """Its answers fill the socket; then no more of its commands are taken, and nothing grows."""
    harness.backend.apply([[b"SET", b"big", b"x" * 500_000]])
    wire = harness.pair()
    wire.send(resp(b"GET", b"big") * 200)  # 100 MB of answers: more than a client may leave unread
    (connection,) = harness.server._state.connections.values()
    eventually(lambda: len(connection.output))
    taken = sum(harness.backend.batches)
    assert taken < 200
    wire.send(resp(b"PING"))
    other = harness.pair()
    for _ in range(100):  # time for the handler to do wrong
        other.send(resp(b"INCR", b"n"))
        other.line()
    assert sum(harness.backend.batches) == taken + 100
    assert len(connection.output) <= connection_module.MAX_UNREAD_BYTES
    for _ in range(200):  # it reads at last: every answer is there
        wire.expect(b"$500000\r\n" + b"x" * 500_000 + b"\r\n")
    wire.expect(b"+PONG\r\n")


def test_batches_shrink_where_answers_are_large(harness: Harness) -> None:
    """So that a client which pipelines large reads is not dropped for the size of one batch's answers."""
    harness.backend.apply([[b"SET", b"big", b"x" * 1_000_000]])
    wire = harness.pair()
    wire.send(resp(b"GET", b"big") * 120)
    for _ in range(120):
        wire.expect(b"$1000000\r\n" + b"x" * 1_000_000 + b"\r\n")
    assert sum(harness.backend.batches) == 120
    assert max(harness.backend.batches[1:]) <= 8
    wire.send(resp(b"INCR", b"n") * 1000)
    wire.expect(b"".join(b":%d\r\n" % n for n in range(1, 1001)))
    assert max(harness.backend.batches) > 100  # and grow again


def test_a_thousand_connections(harness: Harness) -> None:
    wires = [harness.connect() for _ in range(1000)]
    for number, wire in enumerate(wires):
        wire.send(resp(b"SET", b"k%d" % number, b"v%d" % number) + resp(b"GET", b"k%d" % number))
    for number, wire in enumerate(wires):
        value = b"v%d" % number
        wire.expect(b"+OK\r\n$%d\r\n%b\r\n" % (len(value), value))
    assert harness.server.connected == 1000
    for wire in wires:
        wire.sock.close()
    eventually(lambda: harness.server.connected == 0)


def test_one_client_too_many_is_refused_and_does_not_fill_the_log(
    make_harness: Callable[..., Harness], caplog: pytest.LogCaptureFixture
) -> None:
    harness = make_harness(max_clients=1)
    wire = harness.connect()
    wire.ping()
    for _ in range(10):
        assert harness.connect().until_closed() == b"-ERR max number of clients reached\r\n"
    assert caplog.text.count("refused: 1 clients are connected") == 1
    wire.sock.close()
    for _ in range(10):
        eventually(lambda: harness.server.connected == 0)
        wire = harness.connect()
        wire.send(resp(b"ECHO", b"x" * 500_000))
        wire.expect(b"$")  # it is served now
        wire.sock.close()  # with unread bytes: a reset
    eventually(lambda: harness.server.connected == 0)
    assert len(caplog.records) <= 2


def test_an_exception_in_one_connection_ends_only_that_one(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    good, bad = harness.connect(), harness.connect()
    status = harness.backend.status

    def fail() -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(harness.backend, "status", fail)
    bad.send(resp(b"RAFT", b"INFO"))
    assert bad.until_closed() == b""
    monkeypatch.setattr(harness.backend, "status", status)
    good.ping()
    assert "closed after an error" in caplog.text
    assert "ZeroDivisionError" in caplog.text


def test_an_exception_in_the_loop_itself_is_fatal(
    harness: Harness, wire: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(self: Handler) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(Handler, "_deliver_events", fail)
    wire.talk(("SUBSCRIBE c", b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"))
    harness.server.handler.publish("c", "x")
    eventually(lambda: harness.fatal)
    ((thread, error),) = harness.fatal
    assert thread == "client-handler" and isinstance(error, ZeroDivisionError)
    harness.fatal.clear()  # it was expected


def test_a_taken_port_is_a_clear_error(harness: Harness) -> None:
    server = ClientServer(harness.backend, Settings(), Poller(), "127.0.0.1", harness.server.port, print)
    with pytest.raises(
        ListenError, match=rf"cannot listen for clients on 127.0.0.1:{server._wanted_port}: .*in use"
    ):
        server.start()
    server.close()


def test_stop_finishes_what_is_under_way(harness: Harness) -> None:
    wires = [harness.connect() for _ in range(10)]
    harness.backend.gate.clear()
    for wire in wires:
        wire.send(resp(b"INCR", b"n"))
    idle = harness.connect()
    eventually(lambda: len(harness.backend.batches) == 10)
    eventually(lambda: harness.server.connected == 11)  # what the kernel alone has accepted is reset
    stopper = threading.Thread(target=harness.stop)
    stopper.start()
    assert idle.until_closed() == b""
    harness.backend.gate.set()
    answers = {wire.until_closed() for wire in wires}
    assert answers == {b":%d\r\n" % n for n in range(1, 11)}
    stopper.join(DEADLINE_S)
    assert not stopper.is_alive()
    with pytest.raises(ConnectionRefusedError):
        harness.connect()


def test_stop_does_not_wait_for_ever(harness: Harness, caplog: pytest.LogCaptureFixture) -> None:
    harness.backend.gate.clear()
    wire = harness.connect()
    wire.send(resp(b"INCR", b"n"))
    eventually(lambda: harness.backend.batches == [1])
    started = time.monotonic()
    harness.stop(timeout_s=0.2)
    assert time.monotonic() - started < DEADLINE_S
    assert wire.until_closed() == b""
    assert "1 clients cut off" in caplog.text
    harness.stop()  # twice is harmless


def test_stop_before_start_and_serve_after_stop(harness: Harness) -> None:
    ClientServer(harness.backend, Settings(), Poller(), "127.0.0.1", 0, print).close()
    harness.stop()
    assert harness.pair().until_closed() == b""


def test_no_wakeup_is_lost_between_worker_and_handler(harness: Harness) -> None:
    """Commands that arrive at any moment around the end of the batch before them are answered."""
    wires = [harness.connect() for _ in range(4)]

    def talk(wire: Wire) -> None:
        for _ in range(300):
            wire.send(resp(b"INCR", b"n"))
            wire.send(resp(b"PING"))
            wire.send(resp(b"INCR", b"n")[:7])
            wire.send(resp(b"INCR", b"n")[7:])
            for _ in range(3):
                wire.line()

    threads = [threading.Thread(target=talk, args=(wire,)) for wire in wires]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert harness.backend.values == {b"n": b"2400"}


def test_a_batch_that_is_answered_at_once_holds_up_no_other(harness: Harness, wire: Wire) -> None:
    harness.backend.full = True
    wire.send(resp(b"SET", b"a", b"b") * 1000)
    wire.expect(b"-%b\r\n" % BUSY.encode() * 1000)


def test_a_command_that_holds_the_handler_up_holds_up_no_read_or_write(
    harness: Harness, wire: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The worker has Raft to look after: what a client can make long is the other thread's."""
    entered, may_end, status = threading.Event(), threading.Event(), harness.backend.status

    def slow_status() -> object:
        entered.set()
        may_end.wait(DEADLINE_S)
        return status()

    monkeypatch.setattr(harness.backend, "status", slow_status)
    slow = harness.connect()
    slow.send(resp(b"RAFT", b"LEADER"))
    assert entered.wait(DEADLINE_S)
    wire.talk(("SET a 1", b"+OK\r\n"), ("PING", b"+PONG\r\n"), ("MULTI", b"+OK\r\n"))
    wire.talk(("INCR a", b"+QUEUED\r\n"), ("EXEC", b"*1\r\n:2\r\n"))
    may_end.set()
    assert slow.line() == b"*3\r\n"
