"""MULTI, EXEC, DISCARD, WATCH, UNWATCH and ONCE on a connection, with the real state machine behind it."""

from __future__ import annotations

import contextlib
import re
import socket
import threading

import hiredis
import pytest
import redis
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import super_node.server.assembly  # noqa: F401  # has commands that are refused here
from super_node.clients import handler, transactions
from super_node.commands import Error
from tests.clients.clients_support import DEADLINE_S, Backend, Harness, Wire, resp
from tests.machine.machine_support import RealRedis
from tests.support.examples import examples
from tests.support.waiting import eventually

ABORTED = b"-EXECABORT Transaction discarded because of previous errors.\r\n"


OK, QUEUED = b"+OK\r\n", b"+QUEUED\r\n"


def test_a_transaction_is_one_command_of_the_log(backend: Backend, wire: Wire) -> None:
    wire.send(
        resp(b"MULTI") + resp(b"SET", b"a", b"1") + resp(b"incr", b"a") + resp(b"GET", b"a") + resp(b"EXEC")
    )
    wire.expect(OK + QUEUED * 3 + b"*3\r\n+OK\r\n:2\r\n$1\r\n2\r\n")
    assert [words[0] for words in backend.logged] == [b"~EXEC"]


def test_transactions_and_commands_share_a_pipeline(backend: Backend, wire: Wire) -> None:
    once = resp(b"MULTI") + resp(b"INCR", b"a") + resp(b"EXEC") + resp(b"INCR", b"a") + resp(b"PING")
    wire.send(once * 3)
    for number in (1, 3, 5):
        wire.expect(OK + QUEUED + b"*1\r\n:%d\r\n:%d\r\n+PONG\r\n" % (number, number + 1))


def test_an_error_of_one_command_stands_in_the_array(wire: Wire) -> None:
    wire.talk(
        ("MULTI", OK),
        ("SET a x", QUEUED),
        ("INCR a", QUEUED),
        ("MSET a", b"-ERR wrong number of arguments for 'mset' command\r\n"),
        ("EXEC", ABORTED),
        ("GET a", b"$-1\r\n"),
        ("MULTI", OK),
        ("SET a x", QUEUED),
        ("INCR a", QUEUED),
        ("GET a", QUEUED),
        ("EXEC", b"*3\r\n+OK\r\n-ERR value is not an integer or out of range\r\n$1\r\nx\r\n"),
    )


@pytest.mark.parametrize("said", ["RAFT DIGEST", "RAFT SNAPSHOT", "RAFT REMOVE 3", "ONCE s 1 SET a b"])
def test_what_is_refused_inside_aborts(wire: Wire, said: str) -> None:
    wire.talk(
        ("MULTI", OK),
        (said, b"-ERR Command not allowed inside a transaction\r\n"),
        ("SET a 1", QUEUED),
        ("EXEC", ABORTED),
        ("GET a", b"$-1\r\n"),
    )


def test_commands_of_the_connection_without_effect(backend: Backend, wire: Wire) -> None:
    said = ["PING", "ping x", "ECHO y", "SELECT 0", "SELECT 1", "SELECT x", "UNWATCH", "READONLY"]
    wire.talk(("MULTI", OK), *((each, QUEUED) for each in said))
    wire.talk(("FOLLOWER JOIN", b"-ERR use FOLLOWER JOIN name version [address]\r\n"))
    wire.talk(("DISCARD", OK), ("MULTI", OK), *((each, QUEUED) for each in said))
    answers = b"+PONG\r\n$1\r\nx\r\n$1\r\ny\r\n+OK\r\n-ERR DB index is out of range\r\n"
    answers += b"-ERR value is not an integer or out of range\r\n+OK\r\n+OK\r\n"
    wire.talk(("EXEC", b"*8\r\n" + answers))


@pytest.mark.parametrize("protocol", [2, 3])
def test_the_node_answers_its_own_commands_in_their_places(
    backend: Backend, harness: Harness, protocol: int
) -> None:
    pipe = harness.redis(protocol=protocol, decode_responses=True).pipeline()
    pipe.client_setname("me").set("a", "1").info("server").mget("a", "none").client_getname()
    pipe.config_get("save").get("none").execute_command("CLUSTER MYID")
    named, was_set, info, values, name, config, none, my_id = pipe.execute()
    assert (named, was_set, values, name, none) == (True, True, ["1", None], "me", None)
    assert (info["tcp_port"], config, len(my_id)) == (harness.server.port, {"save": ""}, 40)
    assert [words[0] for words in backend.logged] == [b"~EXEC"]


def test_the_node_carries_out_nothing_when_exec_fails(backend: Backend, wire: Wire) -> None:
    wire.talk(("WATCH a", OK), ("SET a 1", OK), ("MULTI", OK), ("CLIENT SETNAME me", QUEUED))
    wire.talk(("EXEC", b"*-1\r\n"), ("CLIENT GETNAME", b"$-1\r\n"))
    wire.talk(("MULTI", OK), ("CLIENT SETNAME me", QUEUED))
    backend.fail = Error("CLUSTERDOWN no leader")
    wire.talk(("EXEC", b"-CLUSTERDOWN no leader\r\n"), ("CLIENT GETNAME", b"$-1\r\n"))


def test_the_answers_of_the_node_are_bounded(wire: Wire, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(handler, "MAX_UNREAD_BYTES", 10)
    wire.talk(("MULTI", OK), *[("CONFIG GET save", QUEUED)] * 2, ("GET a", QUEUED))
    refused = b"-ERR not carried out: the answers before it are too large\r\n"
    wire.talk(("EXEC", b"*3\r\n*2\r\n$4\r\nsave\r\n$0\r\n\r\n" + refused + b"$-1\r\n"))


def test_what_follows_exec_finds_its_effects(wire: Wire) -> None:
    said = ("MULTI", "SUBSCRIBE a", "GET a", "EXEC", "PING", "UNSUBSCRIBE a", "PING")
    wire.send(b"".join(resp(*each.encode().split()) for each in said))
    wire.expect(OK + QUEUED * 2 + b"*2\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n$-1\r\n")
    wire.expect(b"*2\r\n$4\r\npong\r\n$0\r\n\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:0\r\n+PONG\r\n")


@pytest.mark.parametrize("protocol", [2, 3])
def test_maps_and_nulls_inside_follow_the_protocol(harness: Harness, wire: Wire, protocol: int) -> None:
    if protocol == 3:
        wire.send(b"HELLO 3\r\n")
        eventually(lambda: b"modules" in wire.sock.recv(65536, socket.MSG_PEEK))
        wire.sock.recv(65536)
    null = b"_\r\n" if protocol == 3 else b"$-1\r\n"
    wire.talk(("MULTI", OK), ("GET a", QUEUED), ("EXEC", b"*1\r\n" + null))
    other = harness.connect()
    wire.talk(("WATCH a", OK))
    other.talk(("SET a 1", OK))
    wire.talk(("MULTI", OK), ("GET a", QUEUED), ("EXEC", b"_\r\n" if protocol == 3 else b"*-1\r\n"))


# --- WATCH ---


@pytest.mark.parametrize(
    ("watched", "changes", "fails"),
    [
        ("a", "SET a 0", True),
        ("a b", "SET b 0", True),
        ("a", "SET b 0", False),
        ("a", "SET a 1 NX", False),
        ("none", "INCR none", True),
        ("a", "DEL a", True),
        ("a", "APPEND a x", True),
        ("a", "EXPIRE a 100", True),
        ("timed", "PERSIST timed", True),
        ("a", "FLUSHALL", True),
        ("none", "FLUSHALL", False),
        ("a", "ONCE s 1 SET a 2", True),
    ],
)
def test_exec_fails_when_a_watched_key_changed(
    harness: Harness, wire: Wire, watched: str, changes: str, fails: bool
) -> None:
    other = harness.redis()
    other.set("a", "1")
    other.set("timed", "1", ex=1000)
    wire.talk((f"WATCH {watched}", OK))
    with contextlib.suppress(redis.ResponseError):
        other.execute_command(*changes.split())
    wire.talk(("MULTI", OK), ("SET done 1", QUEUED), ("EXEC", b"*-1\r\n" if fails else b"*1\r\n+OK\r\n"))
    wire.talk(("EXISTS done", b":0\r\n" if fails else b":1\r\n"))
    wire.talk(("MULTI", OK), ("PING", QUEUED), ("EXEC", b"*1\r\n+PONG\r\n"))  # nothing is watched any more


def test_a_key_that_expires_counts_as_changed(backend: Backend, wire: Wire) -> None:
    wire.talk(("SET a 1 EX 10", OK), ("WATCH a", OK))
    backend.now_ms += 20_000
    wire.talk(("MULTI", OK), ("PING", QUEUED), ("EXEC", b"*-1\r\n"))
    wire.talk(("WATCH a", OK))
    backend.now_ms += 20_000
    wire.talk(("MULTI", OK), ("PING", QUEUED), ("EXEC", b"*1\r\n+PONG\r\n"))


@pytest.mark.parametrize("forgets", ["UNWATCH", "DISCARD", "RESET", "EXEC"])
def test_watched_keys_are_forgotten(wire: Wire, forgets: str) -> None:
    wire.talk(("WATCH a", OK), ("SET a 2", OK))
    if forgets == "UNWATCH":
        wire.talk(("UNWATCH", OK))
    else:
        answers = {"DISCARD": OK, "RESET": b"+RESET\r\n", "EXEC": b"*-1\r\n"}
        wire.talk(("MULTI", OK), (forgets, answers[forgets]))
    wire.talk(("MULTI", OK), ("GET a", QUEUED), ("EXEC", b"*1\r\n$1\r\n2\r\n"))


def test_of_two_watches_the_earlier_counts(wire: Wire) -> None:
    wire.talk(("WATCH a", OK), ("SET a 2", OK), ("WATCH a b", OK))
    wire.talk(("MULTI", OK), ("EXEC", b"*-1\r\n"))


def test_watch_in_a_pipeline_sees_what_stands_before_it(wire: Wire) -> None:
    change = resp(b"SET", b"a", b"1")
    rest = resp(b"MULTI") + resp(b"GET", b"a") + resp(b"EXEC")
    wire.send(change + resp(b"WATCH", b"a") + rest)
    wire.expect(OK + OK + OK + QUEUED + b"*1\r\n$1\r\n1\r\n")
    wire.send(resp(b"WATCH", b"a") + change + rest)
    wire.expect(OK + OK + OK + QUEUED + b"*-1\r\n")


def test_a_watch_that_could_not_be_answered_watches_nothing(backend: Backend, wire: Wire) -> None:
    backend.fail = Error("CLUSTERDOWN no leader")
    wire.talk(("WATCH a", b"-CLUSTERDOWN no leader\r\n"), ("SET a 1", OK))
    wire.talk(("MULTI", OK), ("EXEC", b"*0\r\n"))


def test_a_transaction_ends_with_an_exec_that_failed(backend: Backend, wire: Wire) -> None:
    wire.talk(("MULTI", OK), ("SET a 1", QUEUED))
    backend.fail = Error("CLUSTERDOWN no leader")
    wire.talk(("EXEC", b"-CLUSTERDOWN no leader\r\n"), ("EXEC", b"-ERR EXEC without MULTI\r\n"))
    wire.talk(("MULTI", OK), ("SET a 1", QUEUED))
    backend.full = True
    wire.send(b"EXEC\r\n")
    assert wire.line().startswith(b"-BUSY")
    backend.full = False
    wire.talk(("DISCARD", b"-ERR DISCARD without MULTI\r\n"), ("EXISTS a", b":0\r\n"))


# --- bounds ---


def test_too_many_commands_abort(wire: Wire, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "MAX_COMMANDS", 3)
    refused = b"-ERR a transaction may have at most 16384 commands and 4194304 bytes\r\n"
    wire.talk(("MULTI", OK), *[("INCR a", QUEUED)] * 3, ("INCR a", refused), ("PING", QUEUED))
    wire.talk(("EXEC", ABORTED), ("EXISTS a", b":0\r\n"))
    wire.talk(("MULTI", OK), *[("INCR a", QUEUED)] * 3, ("EXEC", b"*3\r\n:1\r\n:2\r\n:3\r\n"))


def test_too_many_bytes_abort_watched_keys_included(wire: Wire, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "MAX_BYTES", 100)
    wire.talk(("WATCH " + "k" * 80, OK))
    wire.send(b"WATCH " + b"l" * 16 + b"\r\n")
    assert wire.line() == b"-ERR the watched keys may have at most 4194304 bytes\r\n"
    wire.talk(("MULTI", OK))
    wire.send(b"GET aa\r\n")
    assert wire.line().startswith(b"-ERR a transaction may have at most")
    wire.talk(("EXEC", ABORTED), ("MULTI", OK), ("GET a", QUEUED), ("EXEC", b"*1\r\n$-1\r\n"))


def test_a_closed_connection_takes_its_transaction_with_it(harness: Harness, wire: Wire) -> None:
    other = harness.connect()
    other.talk(("MULTI", OK), ("SET a 1", QUEUED))
    other.sock.close()
    eventually(lambda: harness.server.connected == 1)
    wire.talk(("EXISTS a", b":0\r\n"))


def test_others_see_the_transaction_of_a_client(harness: Harness, wire: Wire) -> None:
    wire.talk(("MULTI", OK), ("GET a", QUEUED), ("GET a", QUEUED))
    rows = harness.redis().client_list()
    assert [(row["multi"], row["flags"]) for row in rows] == [("2", "x"), ("-1", "N")]


# --- ONCE ---

NO_PLACE = "cannot stand in ONCE: it takes a read or a write of the data"


def test_once_answers_the_same_again_from_any_connection(
    backend: Backend, harness: Harness, wire: Wire
) -> None:
    other, no_integer = harness.connect(), b"-ERR value is not an integer or out of range\r\n"
    for each in (wire, other, wire):
        each.talk(("ONCE s 1 INCR n", b":1\r\n"), ("once s 2 incrby n 5", b":6\r\n"))
        each.talk(("ONCE s 3 SET n x GET", b"$1\r\n6\r\n"), ("ONCE s 4 GET none", b"$-1\r\n"))
        each.talk(("ONCE s 5 INCR n", no_integer))
    wire.talk(("SET none 1", OK), ("ONCE s 4 GET none", b"$-1\r\n"))
    wire.talk(("SET n 1", OK), ("ONCE s 5 INCR n", no_integer))
    refused = b"-ERR this sequence number of the session was used for another command\r\n"
    wire.talk(("ONCE s 1 INCR m", refused), ("ONCE s 1 incr n", b":1\r\n"))


@pytest.mark.parametrize(
    ("said", "answer"),
    [
        ("ONCE s 1", "ERR wrong number of arguments for 'once' command"),
        ("ONCE s 0 GET a", "ERR a sequence number must be an integer from 1 on"),
        ("ONCE s x GET a", "ERR a sequence number must be an integer from 1 on"),
        ("ONCE '' 1 GET a", "ERR a session's name must have 1 to 128 bytes"),
        ("ONCE s 1 FOO", "ERR unknown command 'FOO', with args beginning with: "),
        ("ONCE s 1 GET", "ERR wrong number of arguments for 'get' command"),
        ("ONCE s 1 ~EXPIRE", "ERR unknown command '~EXPIRE', with args beginning with: "),
        ("ONCE s 1 ONCE s 2 GET a", f"ERR 'once' {NO_PLACE}"),
        ("ONCE s 1 PING", f"ERR 'ping' {NO_PLACE}"),
        ("ONCE s 1 RAFT DIGEST", f"ERR 'raft|digest' {NO_PLACE}"),
        ("ONCE s 1 RAFT SNAPSHOT", f"ERR 'raft|snapshot' {NO_PLACE}"),
    ],
)
def test_once_refuses_what_it_cannot_promise(backend: Backend, wire: Wire, said: str, answer: str) -> None:
    wire.talk((said, f"-{answer}\r\n".encode()))
    assert backend.logged == []


# --- real clients, and Redis itself ---


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_transactions(harness: Harness, protocol: int) -> None:
    client = harness.redis(protocol=protocol)
    pipeline = client.pipeline(transaction=True)
    for number in range(5000):
        pipeline.set(f"k{number}", "v")
    assert pipeline.execute() == [True] * 5000
    pipeline.watch("n")
    client.incr("n")
    pipeline.multi()
    pipeline.get("n")
    with pytest.raises(redis.WatchError):
        pipeline.execute()


class Exact:
    """One client: sends a command, gives back the bytes of the answer."""

    def __init__(self, port: int) -> None:
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=DEADLINE_S)

    def __call__(self, *words: str) -> bytes:
        self.sock.sendall(resp(*(word.encode() for word in words)))
        reader, data = hiredis.Reader(), b""
        while True:
            piece = self.sock.recv(65536)
            assert piece, "closed"
            data += piece
            reader.feed(piece)
            if reader.gets() is not False:
                return data

    def close(self) -> None:
        self.sock.close()


TIME = re.compile(rb"\*2\r\n\$10\r\n\d+\r\n\$\d+\r\n\d+\r\n")
KEYS = st.sampled_from(["a", "b", "c"])
VALUES = st.sampled_from(["1", "x"])
SAID = st.one_of(
    st.sampled_from(["MULTI", "MULTI", "EXEC", "EXEC", "DISCARD", "UNWATCH", "RESET"]).map(str.split),
    st.lists(KEYS, min_size=1, max_size=2).map(lambda keys: ["WATCH", *keys]),
    st.tuples(st.just("SET"), KEYS, VALUES).map(list),
    st.tuples(st.sampled_from(["GET", "INCR", "DEL", "GETDEL", "PERSIST", "GETEX"]), KEYS).map(list),
    st.tuples(st.just("APPEND"), KEYS, VALUES).map(list),
    st.tuples(st.just("EXPIRE"), KEYS, st.sampled_from(["1000", "-1", "x"])).map(list),
    st.tuples(st.just("SET"), KEYS, VALUES, st.sampled_from(["NX", "XX", "GET", "FOO"])).map(list),
    st.tuples(st.just("MSETNX"), KEYS, VALUES).map(list),
    st.sampled_from(
        ["CLIENT SETNAME x", "CLIENT GETNAME", "CONFIG GET save", "AUTH x", "CLIENT NOSUCH",
         "FLUSHALL", "PING", "PING x", "ECHO x", "TIME", "SELECT 0", "SELECT x", "NOSUCH", "EXEC x",
         "DISCARD x", "MULTI x", "APPEND a", "WATCH", "PING x y", "ECHO"]
    ).map(str.split),
)  # fmt: skip


@settings(max_examples=examples(150), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.sampled_from(["2", "3"]), st.lists(st.tuples(st.sampled_from([0, 0, 0, 1]), SAID), max_size=40))
def test_transactions_are_those_of_redis(
    harness: Harness, real_redis: RealRedis, protocol: str, script: list[tuple[int, list[str]]]
) -> None:
    """Two clients talk in turns; each answer is the same to the byte."""
    ours = [Exact(harness.server.port) for _ in range(2)]
    theirs = [Exact(real_redis.port) for _ in range(2)]
    sent: list[tuple[int, list[str]]] = []
    try:
        for each in (ours, theirs):
            each[0]("FLUSHALL")
            each[0]("HELLO", protocol)
        for who, words in script:
            sent.append((who, words))
            our, their = ours[who](*words), theirs[who](*words)
            assert TIME.sub(b"time", our) == TIME.sub(b"time", their), sent
    finally:
        for client in (*ours, *theirs):
            client.close()


def test_with_watch_no_increment_is_lost(harness: Harness) -> None:
    def add(pipe: redis.client.Pipeline) -> None:
        value = int(pipe.get("n") or 0)  # type: ignore[arg-type]
        pipe.multi()
        pipe.set("n", value + 1)

    def count(client: redis.Redis) -> None:
        for _ in range(25):
            client.transaction(add, "n")

    clients = [harness.redis() for _ in range(4)]
    threads = [threading.Thread(target=count, args=(client,)) for client in clients]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(DEADLINE_S * 2)
    assert clients[0].get("n") == b"100"
