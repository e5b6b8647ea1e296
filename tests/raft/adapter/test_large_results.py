"""A result below the limit arrives, whichever commands share its log entry."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from super_node.raft import ResultLostError, StateMachine
from super_node.raft.application.sessions import IDLE_MS, OVERFLOW_MS, Limits, SavedSessions, SessionTable
from super_node.raft.worker.forwarded import MAX_REPLY_BYTES
from tests.raft.adapter.support import PATIENT_S, Nodes, write

LARGEST = MAX_REPLY_BYTES - 5  # msgpack adds 5 bytes
STORED = Limits(forwarded_bytes=100)
WITH_OVERFLOWS = Limits(forwarded_bytes=100, overflow_bytes=500)
FINGERPRINT = bytes(8)


class RefusalError(Exception):
    pass


class Sizes(StateMachine, errors=(RefusalError,)):
    """Returns as many bytes as the command says. For a negative number, its error has them."""

    def apply(self, command: int) -> bytes:
        if command < 0:
            raise RefusalError(bytes(-command))
        return bytes(command)

    def query(self, question: None) -> None:
        return None

    def snapshot(self) -> Any:
        return []

    def restore(self, state: Any) -> None:
        pass


@pytest.mark.slow
def test_every_result_below_the_limit_reaches_every_kind_of_caller(nodes: Nodes) -> None:
    nodes.start_all(Sizes)
    sizes = [1] * 300 + [LARGEST, -(LARGEST - 100), LARGEST + 1] + [1 << 20] * 12 + [1] * 300
    for caller in (nodes.client(Sizes), nodes.leader(), nodes.follower()):
        write(caller, 1)  # after a small result, many commands share an entry
        futures = [caller.propose(size, timeout=PATIENT_S) for size in sizes]
        for size, future in zip(sizes, futures, strict=True):
            if size > LARGEST:
                assert isinstance(future.exception(), ResultLostError)
            elif size < 0:
                assert len(future.exception().args[0]) == -size
            else:
                assert len(future.result()) == size


def replies_of(size: int) -> list[Any]:
    return [b"small", bytes(size), b"last"]


def table_with(limits: Limits, sizes: dict[bytes, int]) -> SessionTable:
    table = SessionTable(limits)
    for name, size in sizes.items():
        table.keep(name, 1, FINGERPRINT, replies_of(size), 0)
    return table


def has_all(table: SessionTable, name: bytes, at_ms: int = 0) -> bool:
    (replies,) = table.recall(name, 1, FINGERPRINT, at_ms)
    return all(isinstance(reply, bytes) for reply in replies)


@pytest.mark.parametrize("size", [0, 70, 77, 78, 84, 85, 86, 100, 1000])
def test_an_overflow_changes_nothing_that_the_table_stores_or_counts(size: int) -> None:
    table = table_with(WITH_OVERFLOWS, {b"~a": size})
    assert table.recall(b"~a", 1, FINGERPRINT, 0) == (replies_of(size),)
    saved = msgspec.structs.replace(table.save(), overflows={})
    assert saved == table_with(STORED, {b"~a": size}).save()


def test_beyond_their_limit_the_oldest_idle_overflows_are_dropped() -> None:
    table = table_with(WITH_OVERFLOWS, dict.fromkeys((b"~used", b"~old", b"~new"), 200))
    assert has_all(table, b"~used", OVERFLOW_MS - 1)
    table.recall(b"~other", 1, FINGERPRINT, OVERFLOW_MS)
    assert [has_all(table, name, OVERFLOW_MS) for name in (b"~used", b"~old", b"~new")] == [True, False, True]


def test_an_overflow_ends_with_the_next_number_and_with_its_session() -> None:
    table = table_with(WITH_OVERFLOWS, {b"~a": 200, b"~b": 200})
    table.keep(b"~a", 2, FINGERPRINT, replies_of(1), 0)
    assert table.recall(b"~a", 2, FINGERPRINT, 0) == (replies_of(1),)
    assert list(table.save().overflows) == [b"~b"]
    table.recall(b"~other", 1, FINGERPRINT, IDLE_MS)
    assert not table.save().overflows


def test_a_snapshot_has_the_newest_overflows_that_fit() -> None:
    sizes = {b"~a": 200, b"~b": 200, b"~c": 200, b"~huge": 501}
    encoded = msgspec.msgpack.encode(table_with(WITH_OVERFLOWS, sizes).save())
    table = SessionTable(WITH_OVERFLOWS)
    table.restore(msgspec.msgpack.decode(encoded, type=SavedSessions))
    assert [name for name in sizes if has_all(table, name)] == [b"~b", b"~c"]
