"""Feed: what the projector's thread may see, and when the worker hears of it."""

from __future__ import annotations

import threading
from collections.abc import Callable

import pytest

from super_node.fleet.projector_feed import MAX_IMPORT_WAIT_MS, ProjectorFeed
from super_node.ledger.outbox import ProjectionBatch
from tests.ledger.ledger_driver import Driver
from tests.server.product_bench import ProductBench, following, leading

DEADLINE_S = 10.0


class Projector:
    """The other thread: one call at a time, whose end the test waits for."""

    def __init__(self, bench: ProductBench) -> None:
        self.bench = bench
        self.batches: list[ProjectionBatch | None] = []
        self.thread: threading.Thread | None = None

    def pull(self, begin: int | None = None, timeout_s: float = DEADLINE_S) -> None:
        def body() -> None:
            self.batches.append(self.bench.feed.pull(begin, timeout_s))

        waiting = self.bench.network.wakes
        self.thread = threading.Thread(target=body, daemon=True)
        self.thread.start()
        while self.bench.network.wakes == waiting:  # it asks before it waits
            self.thread.join(0.001)

    def result(self, turn: Callable[[], None] = lambda: None) -> ProjectionBatch | None:
        assert self.thread is not None
        turn()
        self.thread.join(DEADLINE_S)
        assert not self.thread.is_alive()
        return self.batches[-1]


@pytest.fixture
def bench() -> ProductBench:
    bench = ProductBench()
    bench.lead()
    bench.ask([b"FOLLOWER", b"JOIN", b"f", b"1.0"])
    bench.settle()
    return bench


def projected(bench: ProductBench) -> list[list[bytes]]:
    return [c for commands in bench.logged() for c in commands if c[0] == b"~PROJECTED"]


def test_a_leader_hands_out_what_is_pending_and_logs_what_is_written(bench: ProductBench) -> None:
    projector = Projector(bench)
    projector.pull()
    batch = projector.result(bench.turn)
    assert batch is not None and {row.id for row in batch.rewards} == {"f", "node-1", "node-2", "node-3"}
    assert bench.feed.applied_index() == bench.machine.applied_index
    assert bench.feed.cluster_id() == bench.state.committed_configuration.cluster_id != ""
    bench.feed.written(batch.upto_index)
    bench.turn()
    assert projected(bench) == [[b"~PROJECTED", b"%d" % batch.upto_index]]
    bench.settle()
    bench.turn()
    assert bench.feed.projected_index() == batch.upto_index


def test_the_same_rows_are_not_handed_out_twice_while_their_report_is_in_the_log(bench: ProductBench) -> None:
    projector = Projector(bench)
    projector.pull()
    batch = projector.result(bench.turn)
    assert batch is not None
    bench.feed.written(batch.upto_index)
    projector.pull()
    bench.turn()
    bench.turn()
    assert len(projector.batches) == 1
    bench.ask([b"FOLLOWER", b"JOIN", b"g", b"1.0"])
    bench.settle()
    second = projector.result(bench.turn)
    assert second is not None and [row.id for row in second.rewards] == ["g"]


def test_the_whole_register_comes_whatever_was_written(bench: ProductBench) -> None:
    projector = Projector(bench)
    projector.pull()
    batch = projector.result(bench.turn)
    assert batch is not None
    bench.feed.written(batch.upto_index)
    projector.pull(begin=1)
    bench.turn()
    assert len(projector.batches) == 1, "what the ledger does not know to be written is still in the outbox"
    bench.settle()
    batch = projector.result(bench.turn)
    assert batch is not None and batch.next_ordinal is None
    assert [row.id for row in batch.rewards] == ["node-2", "node-3", "f"]


def test_a_node_that_does_not_lead_gives_nothing() -> None:
    bench = following()
    bench.replicate([b"FOLLOWER", b"JOIN", b"f", b"1.0"])
    assert bench.feed.pull(None, 0.0) is None
    bench.turn()
    assert bench.feed.applied_index() is None


def test_a_leader_without_a_quorum_is_no_writer(bench: ProductBench) -> None:
    bench.turn()
    assert bench.feed.applied_index() is not None
    for _ in range(4):
        bench.turn(after_ms=100)
    assert bench.feed.applied_index() is None


def test_the_end_of_the_leadership_voids_what_was_handed_out_and_reported(bench: ProductBench) -> None:
    bench.feed.written(3)
    bench.follow(2, term=bench.state.term + 1)
    assert bench.feed.applied_index() is None
    assert bench.feed.serve(bench.machine.ledger, 5, "a") is None
    assert projected(bench) == []


def test_a_batch_that_nobody_fetched_before_the_end_is_not_delivered(bench: ProductBench) -> None:
    """The projector's wait sees only what is there when it wakes."""
    bench.feed._is_waiting = True
    bench.feed.serve(bench.machine.ledger, 5, "a")
    assert bench.feed._batch is not None
    bench.feed.reset()
    assert bench.feed._batch is None


def test_an_impatient_projector_leaves_no_wish_behind(bench: ProductBench) -> None:
    assert bench.feed.pull(None, 0.0) is None
    bench.turn()
    assert bench.feed._batch is None


def test_closing_lets_the_projector_go(bench: ProductBench) -> None:
    projector = Projector(bench)
    projector.pull()
    assert projector.result(bench.feed.close) is None
    assert bench.feed.pull(None, DEADLINE_S) is None


def test_the_projector_is_served_although_a_command_of_the_leader_is_always_on_its_way() -> None:
    """Keys expire all the time here; pieces of intervals can follow each other so, too."""
    bench = leading()
    bench.ask(*[[b"SET", b"%d" % n, b"v", b"PX", b"%d" % (1 + n)] for n in range(100)])
    bench.ack()
    bench.ack()
    bench.feed.written(1)
    before = len(bench.logged())
    for _ in range(10):
        bench.ack()
    names = [words[0] for commands in bench.logged()[before:] for words in commands]
    assert names.count(b"~EXPIRE") >= 5 and b"~PROJECTED" in names


def test_the_projector_waits_for_an_import_but_not_for_ever() -> None:
    book, feed = Driver(), ProjectorFeed(lambda: None)
    book.take_office()

    def reports(now: float) -> bool:
        feed.written(1)
        return feed.serve(book.ledger, book.index, "", now) == 1

    def renews(now: float) -> bool:
        book.do("FLEET LEASE", "run", 5000)
        return reports(now)

    assert reports(0) and not renews(100) and not reports(500) and reports(700)
    waited = [now for now in range(1000, 30_000, 400) if not renews(now)]
    assert waited == list(range(1000, 1000 + MAX_IMPORT_WAIT_MS, 400))
