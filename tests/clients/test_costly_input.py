"""Input that is small, but would take a node a long time: bulk commands in the log, and patterns."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import redis

import super_node.server.assembly  # noqa: F401  # describes all commands
from super_node.clients import costs, subscriptions
from super_node.clients.bulk_queue import BulkQueue
from super_node.clients.request import ClientRequest
from super_node.commands import COMMANDS, MOST_EFFORT, OK, Error
from super_node.raft.application.failures import INDETERMINATE, NO_LEADER
from super_node.security.users import Users
from tests.clients.clients_support import Backend, Harness, Wire, resp
from tests.support.policy import members_json, policy_json
from tests.support.waiting import eventually

COSTLY = "*" + "a?" * MOST_EFFORT + "*"


IN_TRANSACTIONS = [
    *("KEYS tenant:{}:*", "SCAN 0 MATCH tenant:{}:* COUNT 999", "PUBSUB CHANNELS x", "PUBSUB SHARDCHANNELS"),
    *("CLIENT LIST", "ACL USERS", "ACL LIST", "ACL LOAD", "FOLLOWER LIST 0 STATE active COUNT 9999"),
    *("REWARD TOP 1000", "REWARD DUE p 0", "REWARD PAYOUT p{} 0", "REWARD UNDO p 0", "REWARD PAYOUTS"),
    *(
        "REWARD UNPAID",
        "FLEET ANNOUNCE w{} now 60 x",
        "FLEET WINDOWS",
        "FLEET EXCUSE e 1 2 x",
        "NOTICE LIST 0",
    ),
    *("NOTICE FOLLOWERS 0", "NOTICE FAILING 0", "NOTICE PAYMENTS 0 p", "NOTICE MARKS 0"),
]


def fill(backend: Backend, keys: int, followers: int = 0) -> None:
    backend.apply([[b"~RULES", b"%d" % backend.rules], [b"~TERM", b"1", policy_json(), members_json()]])
    backend.apply([[b"SET", b"tenant:%d:a" % n, b"1"] for n in range(keys)])
    backend.apply([[b"FOLLOWER", b"JOIN", b"f%d" % n, b"1.0"] for n in range(followers)])


def transaction(harness: Harness, said: str, times: int, *first: str) -> list[Any]:
    """Run a command many times and then a write, in a redis-py pipeline. Return the replies."""
    with harness.redis() as client:
        client.response_callbacks.clear()
        pipeline = client.pipeline()
        for words in filter(None, [first, *(said.format(n).split() for n in range(times))]):
            pipeline.execute_command(*words)
        return pipeline.set("done", 1).execute(raise_on_error=False)


def test_every_bulk_command_of_a_transaction_has_a_cost() -> None:
    assert costs.COSTS.keys() == {name for name, each in COMMANDS.items() if each.bulk and each.nested}
    assert len(IN_TRANSACTIONS) == len(costs.COSTS)


@pytest.mark.slow
@pytest.mark.parametrize(
    "said",
    [*IN_TRANSACTIONS, "SCAN x", "SCAN 0 COUNT 0", "KEYS " + "x" * 5000],
    ids=lambda said: said[:20],
)
def test_many_bulk_commands_on_little_data_are_executed(
    harness: Harness, backend: Backend, said: str
) -> None:
    fill(backend, 20, 20)
    assert len(transaction(harness, said, 50)) == 51 and b"done" in backend.values


@pytest.mark.slow
@pytest.mark.parametrize(
    ("said", "times"), [("KEYS tenant:{}:*", 100), ("SCAN 0 MATCH tenant:{}:*", 5000), ("KEYS *", 16)]
)
def test_cheap_or_few_bulk_commands_on_more_data_are_executed(
    harness: Harness, backend: Backend, monkeypatch: pytest.MonkeyPatch, said: str, times: int
) -> None:
    fill(backend, 5000)
    if times == costs.FEW_BULK:
        monkeypatch.setattr(costs, "BUDGET_US", 1)
    assert len(transaction(harness, said, times)) == times + 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("said", "times"),
    [
        *[("KEYS x", 500), ("KEYS *", 100), ("SCAN 0 COUNT 999", 500), ("SCAN 0 COUNT 99999999", 100)],
        *[("FOLLOWER LIST 0 COUNT 9999", 500), ("REWARD TOP 1000", 500), ("REWARD PAYOUT p{} 0", 50)],
        *[("NOTICE FOLLOWERS 0", 50), ("PUBSUB CHANNELS {}" + "?" * 1000, 200)],
    ],
    ids=lambda each: str(each)[:20],
)
def test_a_transaction_that_would_stall_the_node_applies_nothing(
    harness: Harness, backend: Backend, said: str, times: int
) -> None:
    fill(backend, 5000, 1000)
    logged = len(backend.logged)
    with pytest.raises(redis.ResponseError, match="too much data"):
        transaction(harness, said, times)
    assert len(backend.logged) == logged


def test_the_keys_that_a_transaction_creates_count(harness: Harness, backend: Backend) -> None:
    with pytest.raises(redis.ResponseError, match="too much data"):
        transaction(harness, "KEYS x", 500, "MSET", *map(str, range(10_000)))
    with pytest.raises(redis.ResponseError, match="a part of a pattern"):
        transaction(harness, f"SCAN 0 MATCH {COSTLY}", 1, "SET", "a" * 500_000, "1")
    assert backend.logged == []


def test_a_node_that_cannot_catch_up_does_not_judge_by_its_old_data(
    harness: Harness, backend: Backend
) -> None:
    backend.fail = Error("CLUSTERDOWN no leader")
    with pytest.raises(redis.ResponseError, match="CLUSTERDOWN"):
        transaction(harness, "KEYS x", 20)
    assert backend.logged == []


def test_a_waiting_transaction_is_judged_when_its_turn_comes() -> None:
    queue, errors = BulkQueue(lambda: None), [None]
    answers: list[list[bytes]] = []
    queue.waiting.extend(
        (ClientRequest([[b"~EXEC"]], True, 2, answers.append), lambda: errors[-1]) for _ in "ab"
    )
    (first,) = queue.take()
    errors.append(Error("EXECABORT"))
    first.reply([OK])
    assert (queue.take(), answers) == ([], [[b"+OK\r\n"], [b"-EXECABORT\r\n"]])


def test_bulk_commands_of_a_pipeline_do_not_share_an_entry(backend: Backend, wire: Wire) -> None:
    wire.send(b"ONCE s 1 KEYS x\r\nONCE s 2 KEYS x\r\n" + b"MULTI\r\nKEYS x\r\nEXEC\r\n" * 2)
    wire.expect(b"*0\r\n" * 2 + b"+OK\r\n+QUEUED\r\n*1\r\n*0\r\n" * 2)
    wire.send(b"SET a 1\r\nSCAN 0 MATCH x\r\nSET a 2\r\n")
    wire.expect(b"+OK\r\n*2\r\n$1\r\n0\r\n*0\r\n+OK\r\n")
    assert backend.batches == [1] * 7


def test_once_keeps_its_session_when_it_waits_for_the_next_batch(tmp_path: Path) -> None:
    (tmp_path / "users.acl").write_text("user default on nopass ~* &* +@all")
    harness = Harness(Users(str(tmp_path / "users.acl")))
    try:
        wire = harness.pair()
        wire.send(b"GET a\r\nONCE s 1 KEYS a\r\nSET a 1\r\n")
        wire.expect(b"$-1\r\n*0\r\n+OK\r\n")
        wire.talk(("ONCE s 1 KEYS a", b"*0\r\n"))
    finally:
        harness.close()


def test_bulk_commands_of_several_clients_take_turns(harness: Harness, backend: Backend) -> None:
    first, second, other = harness.pair(), harness.pair(), harness.pair()
    backend.gate.clear()
    first.send(b"ONCE s 1 KEYS x\r\n")
    eventually(lambda: len(backend.batches) == 1, "the first request")
    second.send(b"MULTI\r\nKEYS x\r\nEXEC\r\n")
    other.ping()
    other.send(b"SET a 1\r\nSET b 1\r\n")
    eventually(lambda: len(backend.batches) > 1, "the other client's writes")
    backend.gate.set()
    first.expect(b"*0\r\n")
    second.expect(b"+OK\r\n+QUEUED\r\n*1\r\n*0\r\n")
    assert [words[0] for words in backend.logged][1:] == [b"SET", b"SET", b"~EXEC"]


def test_without_a_leader_all_waiting_bulk_requests_are_refused_together() -> None:
    queue = BulkQueue(lambda: None)
    answers: list[list[bytes]] = []
    queue.waiting.extend((ClientRequest([[b"~EXEC"]], True, 2, answers.append), None) for _ in range(5))
    for reply in (OK, INDETERMINATE, NO_LEADER):
        (request,) = queue.take()
        assert queue.take() == []
        if isinstance(reply, Error):
            request.fail(reply)
        else:
            request.reply([reply])
    assert [answer[:4] for (answer,) in answers] == [b"+OK\r", b"-IND", b"-CLU", b"-CLU", b"-CLU"]


@pytest.mark.parametrize(
    "said", ["KEYS {}", "SCAN 0 COUNT 5 match {}", "ONCE s 1 KEYS {}", "PUBSUB CHANNELS {}"]
)
def test_a_costly_pattern_is_refused_only_while_there_are_long_names(
    harness: Harness, backend: Backend, said: str
) -> None:
    name, words = b"ab" * MOST_EFFORT, said.format(COSTLY).split()
    with harness.redis() as client, client.pubsub() as listener:
        client.response_callbacks.clear()
        client.set(name, 1)
        listener.subscribe(name)
        listener.psubscribe(COSTLY)
        eventually(lambda: client.pubsub_numpat() == 1, "the subscriptions")
        assert name.decode() in str(client.execute_command(*words))
        client.set(b"a" * 500_000, 1)
        listener.subscribe(*(b"%04d" % n * 1000 for n in range(100)))
        eventually(lambda: len(client.pubsub_channels()) == 101, "the long channels")
        logged = len(backend.logged)
        with pytest.raises(redis.ResponseError, match="a part of a pattern"):
            client.execute_command(*words)
        assert len(backend.logged) == logged


def test_a_costly_pattern_in_an_older_log_still_applies(backend: Backend) -> None:
    key = b"ab" * MOST_EFFORT
    assert backend.apply([[b"SET", key, b"1"], [b"KEYS", COSTLY.encode()]]) == [OK, [key]]


@pytest.mark.parametrize(("limit", "most"), [("MAX_PATTERN_BYTES", 9), ("MAX_PATTERN_EFFORT", 3)])
def test_the_patterns_of_all_clients_share_a_limit(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, limit: str, most: int
) -> None:
    monkeypatch.setattr(subscriptions, limit, most)
    first, second = harness.pair(), harness.pair()

    def confirmed(word: bytes, pattern: bytes, count: int) -> bytes:
        return b"*3" + resp(word, pattern)[2:] + b":%d\r\n" % count

    first.talk(("PSUBSCRIBE *a?*", confirmed(b"psubscribe", b"*a?*", 1)))
    second.talk(("PSUBSCRIBE *b* *c*", b"-ERR "))
    second.line()
    second.talk(("PUBSUB NUMPAT", b":1\r\n"))
    first.talk(("PUNSUBSCRIBE", confirmed(b"punsubscribe", b"*a?*", 0)))
    second.talk(("PSUBSCRIBE *b* *c* *d*", confirmed(b"psubscribe", b"*b*", 1)))
