"""CLIENT TRACKING on the wire. tests/proof/libraries/test_client_caches.py has the real clients."""

from __future__ import annotations

import pytest

from super_node.clients import tracking
from super_node.clients.connection import Connection
from super_node.raft.application.request import NEVER
from tests.clients.clients_support import Harness, Wire
from tests.support.waiting import eventually

OK, NULL = b"+OK\r\n", b"_\r\n"


def invalidation(*keys: bytes) -> bytes:
    listed = b"".join(b"$%d\r\n%b\r\n" % (len(key), key) for key in keys)
    return b">2\r\n$10\r\ninvalidate\r\n*%d\r\n%b" % (len(keys), listed)


def greet(wire: Wire, library: str = "node-redis 6.4.0", protocol: int = 3) -> None:
    name, version = library.split()
    wire.send(f"HELLO {protocol}\r\nCLIENT SETINFO LIB-NAME {name}\r\n".encode())
    while wire.line() != OK:
        pass
    wire.talk((f"CLIENT SETINFO LIB-VER {version}", OK))


@pytest.fixture
def tracked(wire: Wire) -> Wire:
    greet(wire, "redis-py(django-redis_v7) 10.0.0b1")
    wire.talk(("CLIENT TRACKING ON OPTIN", OK), ("CLIENT CACHING YES", OK))
    return wire


@pytest.fixture
def no_repeats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tracking, "REPEAT_DELAYS_S", (NEVER,) * len(tracking.REPEAT_DELAYS_S))


def connection_of(harness: Harness) -> Connection:
    (connection,) = harness.server._state.connections.values()
    return connection


@pytest.mark.usefixtures("no_repeats")
def test_each_key_that_is_read_is_invalidated_before_the_answer(tracked: Wire) -> None:
    tracked.talk(
        ("SET a 1", OK),
        ("GET a", invalidation(b"a") + b"$1\r\n1\r\n"),
        ("EXISTS b c\r\nSET d 1\r\nGET e", invalidation(b"b", b"c", b"e") + b":0\r\n" + OK + NULL),
        ("DBSIZE", b":2\r\n"),
        ("MULTI", OK),
        ("GET b", b"+QUEUED\r\n"),
        ("DEL d", b"+QUEUED\r\n"),
        ("EXEC", invalidation(b"b") + b"*2\r\n" + NULL + b":1\r\n"),
    )


def test_an_invalidation_comes_before_the_read_is_carried_out_and_again_behind_it(
    harness: Harness, tracked: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tracking, "REPEAT_DELAYS_S", (0.0,) * len(tracking.REPEAT_DELAYS_S))
    harness.backend.gate.clear()
    tracked.talk(("GET a", invalidation(b"a")))
    harness.backend.gate.set()
    tracked.expect(NULL + invalidation(b"a") * len(tracking.REPEAT_DELAYS_S))
    tracked.ping()


def test_repeats_come_in_their_time_and_free_their_room(harness: Harness, tracked: Wire) -> None:
    repeats, now = tracking.Repeats(), 0.0
    repeats.add(connection_of(harness), b"+again\r\n", now)
    for wait_s in tracking.REPEAT_DELAYS_S:
        repeats.send_due(now + wait_s / 2, until=NEVER)
        repeats.send_due(now + wait_s, until=0.0)  # the worker has no time
        tracked.ping()
        now += wait_s
        repeats.send_due(now, until=NEVER)
        tracked.expect(b"+again\r\n")
    assert repeats.size == 0


@pytest.mark.usefixtures("no_repeats")
def test_no_read_is_answered_whose_repeats_have_no_room(
    harness: Harness, tracked: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tracking, "MAX_WAITING_BYTES", 10)
    tracked.talk(("GET a", invalidation(b"a") + NULL), ("GET b", invalidation(b"b")))
    assert tracked.until_closed() == b""
    eventually(lambda: not harness.server._state.connections)


@pytest.mark.parametrize(("said", "answer"), [("CLIENT TRACKING OFF", OK), ("RESET", b"+RESET\r\n")])
def test_it_can_be_ended(tracked: Wire, said: str, answer: bytes) -> None:
    tracked.talk((said, answer), ("STRLEN a", b":0\r\n"))


def test_resp2_ends_it(tracked: Wire) -> None:
    greet(tracked, protocol=2)
    tracked.talk(("GET a", b"$-1\r\n"))


@pytest.mark.parametrize(
    ("library", "protocol", "said", "word"),
    [
        ("rueidis 9.0", 3, "TRACKING ON OPTIN", b"cache off"),
        ("node-redis 5.12.5", 3, "TRACKING ON", b"6.4"),
        ("redis-py unknown", 3, "TRACKING ON", b"8.2"),
        ("redis-py 8.2.0", 2, "TRACKING ON", b"RESP2"),
        ("redis-py 8.2.0", 3, "TRACKING ON BCAST", b"'BCAST'"),
        ("redis-py 8.2.0", 3, "TRACKING ON REDIRECT 1", b"'REDIRECT'"),
        ("redis-py 8.2.0", 3, "TRACKING MAYBE", b"syntax"),
        ("redis-py 8.2.0", 3, "CACHING YES", b"TRACKING ON"),
    ],
)
def test_what_could_leave_a_value_in_a_cache_is_refused(
    wire: Wire, library: str, protocol: int, said: str, word: bytes
) -> None:
    greet(wire, library, protocol)
    wire.send(f"CLIENT {said}\r\n".encode())
    answer = wire.line()
    assert answer.startswith(b"-ERR")
    assert word in answer
    wire.talk(("STRLEN a", b":0\r\n"))
