"""Input that is small, but would take a node a long time: bulk commands in the log, and patterns."""

from __future__ import annotations

from pathlib import Path

import pytest

import raft.node  # noqa: F401  # describes all commands
from clients import subscriptions
from clients.bulk_queue import BulkQueue
from clients.request import UNKNOWN, Request
from clients.transactions import MAX_BULK
from commands import MOST_EFFORT, OK, Error
from security.users import Users
from tests.clients.clients_support import Backend, Harness, Wire, resp
from tests.support.waiting import eventually

COSTLY = "*" + "a?" * MOST_EFFORT + "*"


@pytest.mark.parametrize(
    "said",
    ["KEYS x", "SCAN 0 COUNT 999", "FOLLOWER LIST", "REWARD TOP", "REWARD PAYOUT p 0", "PUBSUB CHANNELS x"],
)
def test_a_transaction_holds_few_bulk_commands(backend: Backend, wire: Wire, said: str) -> None:
    wire.talk(("MULTI", b"+OK\r\n"), *[(said, b"+QUEUED\r\n")] * MAX_BULK, ("SET a 1", b"+QUEUED\r\n"))
    wire.talk((said, b"-ERR a transaction may have at most %d commands that " % MAX_BULK))
    wire.line()
    wire.talk(("EXEC", b"-EXECABORT"))
    assert backend.logged == []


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
    queue.waiting.extend(Request([[b"~EXEC"]], True, 2, answers.append) for _ in range(5))
    for reply in (OK, UNKNOWN, Error("CLUSTERDOWN no leader")):
        (request,) = queue.take()
        assert queue.take() == []
        request.answer([reply])
    assert [answer[:4] for (answer,) in answers] == [b"+OK\r", b"-IND", b"-CLU", b"-CLU", b"-CLU"]


@pytest.mark.parametrize(
    "said",
    ["KEYS {}", "SCAN 0 COUNT 5 match {}", "ONCE s 1 KEYS {}", "PSUBSCRIBE a {}", "PUBSUB CHANNELS {}"],
)
def test_a_costly_pattern_is_refused(backend: Backend, wire: Wire, said: str) -> None:
    wire.talk((said.format(COSTLY), b"-ERR a part of a pattern"))
    wire.line()
    wire.talk(("PUBSUB NUMPAT", b":0\r\n"))
    assert backend.batches == []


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
