"""Commands that the handler answers itself, as redis-py and plain sockets see them."""

from __future__ import annotations

import time
from typing import Any

import pytest
import redis
from redis.lock import Lock

from tests.clients.clients_support import Harness, Wire, make_status, resp
from tests.support.waiting import eventually


@pytest.fixture(params=[2, 3])
def client(request: pytest.FixtureRequest, harness: Harness) -> redis.Redis:
    return harness.redis(protocol=request.param)


WRONG_PASS = "-WRONGPASS invalid username-password pair or user is disabled."
NO_PASSWORD = (
    "-ERR AUTH <password> called without any password configured for the default user. "
    "Are you sure your configuration is correct?"
)
BAD_NAME = "cannot contain spaces, newlines or special characters."


@pytest.mark.parametrize(
    ("said", "answer"),
    [
        ("PING", "+PONG"),
        ("ping 'a b'", "$3\r\na b"),
        ("PING a b", "-ERR wrong number of arguments for 'ping' command"),
        ("ECHO ''", "$0\r\n"),
        ("SELECT 0", "+OK"),
        ("SELECT 1", "-ERR DB index is out of range"),
        ("SELECT x", "-ERR value is not an integer or out of range"),
        ("AUTH x", NO_PASSWORD),
        ("AUTH default x", "+OK"),
        ("AUTH bob x", WRONG_PASS),
        ("AUTH a b c", "-ERR syntax error"),
        ("HELLO 4", "-NOPROTO unsupported protocol version"),
        ("HELLO x", "-ERR Protocol version is not an integer or out of range"),
        ("HELLO 3 WHAT", "-ERR Syntax error in HELLO option 'WHAT'"),
        ("HELLO 3 AUTH x", "-ERR Syntax error in HELLO option 'AUTH'"),
        ("HELLO 3 SETNAME", "-ERR Syntax error in HELLO option 'SETNAME'"),
        ("HELLO 3 SETNAME me AUTH bob x", WRONG_PASS),
        ("HELLO 3 SETNAME 'a b'", f"-ERR Client names {BAD_NAME}"),
        ('CLIENT SETNAME "a\\nb"', f"-ERR Client names {BAD_NAME}"),
        ("CLIENT SETINFO LIB-NAME 'a b'", f"-ERR lib-name {BAD_NAME}"),
        ('CLIENT SETINFO "x\\r\\ny" z', "-ERR Unrecognized option 'x  y'"),
        ("CLIENT LIST TYPE x", "-ERR Unknown client type 'x'"),
        ("CLIENT LIST ID x", "-ERR Invalid client ID"),
        ("CLIENT LIST ID 999", "$0\r\n"),
        ("CLIENT LIST TYPE replica", "$0\r\n"),
        ("CLIENT LIST WHAT", "-ERR syntax error"),
        ("CLIENT NOSUCH", "-ERR unknown subcommand 'NOSUCH'. Try CLIENT HELP."),
        ("CONFIG GET S[A-C]V? x", "*2\r\n$4\r\nsave\r\n$0\r\n"),
        ("CONFIG GET nosuch", "*0"),
        (f"CONFIG GET {'x' * 5000}", "-ERR pattern is longer than 4096 bytes"),
        ("COMMAND LIST FILTERBY", "-ERR syntax error"),
        ("COMMAND INFO nosuch", "*1\r\n$-1"),
        ("READONLY", "+OK"),
        ("READWRITE", "+OK"),
        ("ASKING", "+OK"),
        ("~TERM 1 {} []", "-ERR unknown command '~TERM', with args beginning with: '1' '{}' '[]' "),
        ("''", "-ERR unknown command '', with args beginning with: "),
    ],
)
def test_answers_to_the_byte(wire: Wire, said: str, answer: str) -> None:
    wire.talk((said, answer.encode() + b"\r\n"))
    wire.talk(("CLIENT GETNAME", b"$-1\r\n"))  # still RESP2, still nameless


def test_hello(client: redis.Redis, harness: Harness) -> None:
    client.set("warm", "up")
    protocol = client.get_connection_kwargs()["protocol"]
    answer = client.execute_command("HELLO", protocol, "AUTH", "default", "x", "SETNAME", "me")
    if isinstance(answer, list):
        answer = dict(zip(answer[::2], answer[1::2], strict=True))
    assert answer[b"proto"] == protocol
    assert answer[b"mode"] == b"cluster"
    assert answer[b"role"] == b"master"
    assert answer[b"modules"] == []
    assert client.client_getname() in ("me", b"me")
    harness.backend.current = make_status(role="follower", leader_id=2)
    assert b"replica" in resp_values(client.execute_command("HELLO"))


def resp_values(answer: Any) -> list[Any]:
    return list(answer.values()) if isinstance(answer, dict) else answer[1::2]


def test_client_list_and_info(client: redis.Redis, harness: Harness, wire: Wire) -> None:
    wire.send(
        resp(b"CLIENT", b"SETNAME", b"wire") + resp(b"SUBSCRIBE", b"a", b"b") + resp(b"PSUBSCRIBE", b"c")
    )
    eventually(lambda: any(row["psub"] == "1" for row in client.client_list()))
    rows = {row["name"]: row for row in client.client_list()}
    assert len(rows) == 2
    assert (rows["wire"]["sub"], rows["wire"]["flags"], rows["wire"]["resp"]) == ("2", "P", "2")
    assert rows["wire"]["cmd"] == "psubscribe"
    assert rows[""]["cmd"] == "client|list"
    own = client.client_info()
    assert own["cmd"] == "client|info"
    assert own["lib-name"].startswith("redis-py")
    assert own["addr"].startswith("127.0.0.1:")
    assert own["laddr"] == f"127.0.0.1:{harness.server.port}"
    assert int(own["id"]) == client.client_id()
    assert [row["name"] for row in client.client_list(_type="pubsub")] == ["wire"]
    assert [row["name"] for row in client.client_list(client_id=[rows["wire"]["id"]])] == ["wire"]


def test_client_list_names_the_last_command(harness: Harness, wire: Wire) -> None:
    """As Redis does, also for what is queued, refused or unknown."""
    client = harness.redis()
    eventually(lambda: len(client.client_list()) == 2)
    for said, shown in [
        ("", "NULL"), ("NOSUCH", "NULL"), ("get a", "get"), ("GET", "get"), ("RESET", "reset"),
        ("RAFT LEADER", "raft|leader"), ("MULTI", "multi"), ("Set a 1", "set"), ("EXEC", "exec"),
    ]:  # fmt: skip
        if said:
            wire.send(said.encode() + b"\r\n")
            wire.sock.recv(1000)
        assert {row["cmd"] for row in client.client_list()} == {shown, "client|list"}, said


def test_config_get(client: redis.Redis, harness: Harness) -> None:
    assert client.config_get("MaxClients", "append*") == {
        "maxclients": "10000",
        "appendonly": "yes",
        "appendfsync": "always",
    }
    assert client.config_get("port") == {"port": str(harness.server.port)}


def test_time(client: redis.Redis) -> None:
    seconds, microseconds = client.time()
    assert abs(seconds - time.time()) < 60
    assert 0 <= microseconds < 1_000_000


@pytest.mark.parametrize("key", [b"", b"foo", b"{foo}bar", b"a{foo}{bar}", b"foo{}", b"a{b"])
def test_key_slots_are_those_of_redis_py(wire: Wire, key: bytes) -> None:
    wire.send(resp(b"CLUSTER", b"KEYSLOT", key))
    wire.expect(b":%d\r\n" % redis.crc.key_slot(key))


def test_the_known_scripts_are_always_loaded_and_no_others(
    client: redis.Redis, caplog: pytest.LogCaptureFixture
) -> None:
    known = client.script_load(Lock.LUA_RELEASE_SCRIPT)
    unknown = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
    with pytest.raises(redis.ResponseError, match=f"unknown script {unknown}"):
        client.script_load("return 1")
    eventually(lambda: unknown in caplog.text, "a warning in the node's log", 5)
    assert client.script_flush("ASYNC")
    assert client.script_exists(known, unknown, known.upper()) == [True, False, True]
    with pytest.raises(redis.ResponseError, match="syntax"):
        client.execute_command("SCRIPT FLUSH", "ALL")
