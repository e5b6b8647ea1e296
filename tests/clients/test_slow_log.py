"""SLOWLOG and LATENCY, beside a real redis-server; nothing secret in them."""

from __future__ import annotations

from typing import Any

import pytest
import redis

from tests.clients.clients_support import DEADLINE_S, Harness, Wire, resp
from tests.machine.machine_support import RealRedis
from tests.support.waiting import eventually


@pytest.fixture
def client(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> redis.Redis:
    """Every command is a slow one."""
    monkeypatch.setattr("super_node.clients.connection.SLOW_S", 0.0)
    return harness.redis(client_name="app")


def shape(reply: Any) -> Any:
    """The types of a reply, an array by its first item."""
    return [shape(each) for each in reply] if isinstance(reply, list) else type(reply)


def test_slowlog_and_latency_answer_in_redis_form(
    client: redis.Redis, harness: Harness, real_redis: RealRedis
) -> None:
    for words in (
        ("CONFIG", "SET", "slowlog-log-slower-than", "0"),
        ("CONFIG", "SET", "latency-monitor-threshold", "1"),
        ("SLOWLOG", "RESET"),
        ("SET", "a", "b"),
    ):
        real_redis(*words)
    client.set("a", "b")
    eventually(client.slowlog_len, "the entry, which is recorded after the reply", DEADLINE_S)
    ours = RealRedis(harness.server.port)
    assert shape(ours("SLOWLOG", "GET", "1")) == shape(real_redis("SLOWLOG", "GET", "1"))
    for same in ("LATENCY HISTORY none", "LATENCY RESET none", "SLOWLOG GET x", "SLOWLOG GET -2"):
        assert ours(*same.split()) == real_redis(*same.split())
    (latest,) = ours("LATENCY", "LATEST")  # type: ignore[misc]
    assert [type(each) for each in latest] == [bytes, int, int, int]
    ours.close()


def test_slow_commands_are_kept_until_they_are_forgotten(client: redis.Redis) -> None:
    client.set("a", "b")
    client.get("a")
    read, written = client.slowlog_get()
    assert (read["id"], read["command"], written["command"]) == (1, b"GET a", b"SET a b")
    assert read["client_name"] == b"app" and read["client_address"].startswith(b"127.0.0.1:")
    assert len(client.slowlog_get(1)) == 1
    assert len(client.latency_history("command")) == 1
    assert client.slowlog_len() == 2
    assert client.slowlog_reset() and client.slowlog_len() == 0
    assert client.latency_reset() == 1 and client.latency_latest() == []
    assert int(client.config_get("slowlog-log-slower-than")["slowlog-log-slower-than"]) > 0


def test_once_is_told_by_what_it_carries_out(client: redis.Redis, caplog: pytest.LogCaptureFixture) -> None:
    client.execute_command("ONCE", "s", "1", "SET", "a", "b")
    eventually(lambda: "slow command: SET took" in caplog.text, "the log's line", DEADLINE_S)


def test_no_secret_is_ever_in_it(client: redis.Redis, harness: Harness) -> None:
    wire: Wire = harness.connect()
    for words in (
        (b"AUTH", b"default", b"hunter2"),
        (b"HELLO", b"3", b"AUTH", b"default", b"hunter2"),
        (b"HELLO", b"3", b"AUTH", b"default", b"hunter2", b"SETNAME", b"x"),
        (b"AUTH", b"hunter2"),
        (b"MULTI",),
        (b"SET", b"a", b"1"),
        (b"AUTH", b"default", b"hunter2"),
        (b"EXEC",),
    ):
        wire.send(resp(*words))
    wire.send(resp(b"ECHO", b"done"))
    heard = b""
    while not heard.endswith(b"done\r\n"):
        heard += wire.sock.recv(65536)
    client.set("a", "b")
    slow = client.slowlog_get(-1)
    assert slow and "hunter2" not in repr(slow)
    assert {entry["command"].split()[0] for entry in slow} <= {b"SET", b"EXEC"}
