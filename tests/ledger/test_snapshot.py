"""A ledger from a snapshot: the same, and it goes on in the same way."""

from __future__ import annotations

from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger.outbox import ProjectionBatch
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.machine.machine import Machine
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_properties import Run, few, steps


def restored(book: Driver) -> Driver:
    """Another driver at the same place, over a restored ledger."""
    twin = Driver()
    twin.__dict__.update(book.__dict__)
    twin.ledger = Machine.load("test", book.machine().dump()).ledger
    return twin


def busy() -> Driver:
    book = Driver()
    book.take_office("node-1", "node-2")
    book.join("a", "b", "c")
    for _ in range(40):
        book.round("a", "node-1")
    book.do("REWARD CLAIM", "a", 5, "claim 1")
    book.do("REWARD CLAIM", "b", 500, "claim 2")
    book.do("FOLLOWER LEAVE", "c")
    book.open()
    book.report("a")
    return book


def pull(book: Driver, max_rows: int) -> ProjectionBatch | None:
    """The next batch for MongoDB; in which order an entry's followers stand in it does not matter."""
    batch = next_batch(book.ledger, max_rows)
    if batch is None:
        return None
    return msgspec.structs.replace(batch, rewards=tuple(sorted(batch.rewards, key=lambda each: each.ordinal)))


@few
@given(st.lists(steps, max_size=60), st.lists(steps, max_size=40), st.sampled_from([60, 500, 2**20]))
def test_restored_it_is_the_same_and_goes_on_in_the_same_way(
    before: list[tuple[Any, ...]], after: list[tuple[Any, ...]], outbox_bytes: int
) -> None:
    left = Run(outbox_bytes)
    for step in before:
        left.step(step)
    right = Run(outbox_bytes)
    right.book, right.newest = restored(left.book), left.newest
    assert right.book.events() == [], "events are not state"
    left.book.events()
    for step in [("wait", 0), *after]:
        left.step(step)
        right.step(step)
        assert left.book.digest() == right.book.digest()
        assert left.book.events() == right.book.events()
        assert pull(left.book, 7) == pull(right.book, 7)
    assert pull(left.book, 10**6) == pull(right.book, 10**6)
    assert rewrite_batch(left.book.ledger, 10**6, 0) == rewrite_batch(right.book.ledger, 10**6, 0)
    assert left.book.ledger.followers.counts == right.book.ledger.followers.counts
    assert left.book.ledger.outbox.dropped_rows == right.book.ledger.outbox.dropped_rows


def test_reads_give_the_same() -> None:
    book = busy()
    twin = restored(book)
    for words in (
        ("FOLLOWER INFO", "a"),
        ("FOLLOWER LIST", 0, "COUNT", 2),
        ("REWARD HISTORY", "a", "COUNT", 32),
        ("REWARD TOP", 10),
        ("INTERVAL CURRENT",),
        ("INTERVAL SHOW", 40),
    ):
        assert book.read(*words) == twin.read(*words)
    assert twin.do("REWARD CLAIM", "a", 5, "claim 1") == book.do("REWARD CLAIM", "a", 5, "claim 1")


def test_an_overflowing_outbox_stays_one() -> None:
    """The news is told once: a restored node must not tell it again."""
    book = Driver(outbox_bytes=60)
    book.take_office("node-1")
    book.join("a", "b")
    for _ in range(6):
        book.round("a")
    assert any("outbox full" in news for news in book.events("cluster"))
    twin = restored(book)
    assert twin.ledger.outbox.dropped_rows == book.ledger.outbox.dropped_rows > 0
    for each in (book, twin):
        each.round("a")
        assert not any("outbox full" in news for news in each.events("cluster"))
    assert book.digest() == twin.digest()
