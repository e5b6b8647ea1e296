"""database.enabled: nothing is queued without MongoDB, and no report is wrong after it is enabled again."""

from __future__ import annotations

import threading
from contextlib import closing
from typing import Any

import pytest

from super_node.database.documents import to_date
from super_node.database.report import DAY, DisabledError, Records, ReportError
from super_node.fleet.projector_feed import ProjectorFeed
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.machine.machine import Machine
from super_node.settings import DatabaseSettings
from tests.database.database_support import Projectors
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_daily import HOUR_MS, at_midnight, hours
from tests.support.ports import absent_mongodb
from tests.support.waiting import eventually


def switch(book: Driver, value: str) -> None:
    book.ok("SETTINGS SET", "database.enabled", value)


def test_nothing_is_queued_and_a_snapshot_continues_alike() -> None:
    book = at_midnight()
    hours(book, 30)
    switch(book, "false")
    for seen in ("rrr", "+++"):
        hours(book, 30, seen)
    book.ok("FOLLOWER WEIGHT", "a", 2)
    book.do("REWARD CLAIM", "a", 1, "x")
    assert next_batch(book.ledger, 100) is None and book.ledger.outbox.dropped_rows == 0
    book.ledger = Machine.load("test", book.machine().dump()).ledger
    hours(book, 1)
    assert next_batch(book.ledger, 100) is None
    switch(book, "true")
    book.raw(book.words("REWARD CLAIM", "a", 1, "in-the-same-entry"))
    hours(book, 1)
    assert (
        len(next_batch(book.ledger, 100).intervals) == 1
        and len(rewrite_batch(book.ledger, 100, 0).claims) == 2
    )


def test_a_disabled_database_is_not_contacted(projectors: Projectors) -> None:
    feed, closed = ProjectorFeed(lambda: None), threading.Event()
    feed.serve(at_midnight().ledger, 9, "1")
    options = {"factory": lambda: 1 / 0, "is_enabled": lambda: False, "on_disabled": closed.set}
    projector = projectors(feed, absent_mongodb(), "unused", **options)
    projector.start()
    eventually(lambda: projector.state == "disabled" and closed.is_set(), "the state", 10)
    with pytest.raises(DisabledError, match=r"database\.enabled"):
        Records(DatabaseSettings(uri=absent_mongodb()), is_enabled=lambda: False).turns("a", 9, 1)


@pytest.mark.parametrize("is_noticed", [True, False], ids=["long", "between two batches"])
def test_enabling_it_writes_the_ledger(
    projectors: Projectors, server: Any, client: Any, name: str, is_noticed: bool
) -> None:
    book, feed = at_midnight(), ProjectorFeed(lambda: None)
    first, outbox = to_date(book.at_ms), book.ledger.outbox
    options = {"is_enabled": lambda: not (is_noticed and outbox.is_paused), "pauses": lambda: feed.pauses}
    projector = projectors(feed, server.uri, name, poll_s=0.05, **options)
    projector.start()

    def is_written() -> bool:
        if index := feed.serve(book.ledger, book.index, "1"):
            book.ok("~PROJECTED", index)
        return not outbox.lag()

    hours(book, 30)
    eventually(is_written, "the first day", 20)
    hours(book, 24)  # still queued, so the pause begins on the second day
    switch(book, "false")
    eventually(lambda: (projector.state == "disabled") == is_noticed, "the state", 10)
    hours(book, 6, "rrr")
    hours(book, 24)
    book.do("REWARD CLAIM", "a", 1, "x")
    switch(book, "true")
    hours(book, 18)
    eventually(is_written, "the rewrite", 20)
    database = client[name]
    assert [database[each].count_documents({}) for each in ("claims", "outages", "pauses")] == [1, 1, 1]
    assert database["paused_days"].find_one({"day": first + 2 * DAY})["down_s"] == 6 * 3600
    with closing(Records(DatabaseSettings(uri=server.uri, name=name))) as records:
        whole = records.report(first + DAY, first + 4 * DAY)
        assert whole.warnings and [(each.up_s, each.claimed) for each in whole.lines] == [(66 * 3600, 1)]
        assert not records.report(first, first + DAY).warnings
        for begin, end in ((0, 2), (3, 5)):
            with pytest.raises(ReportError, match=r"database\.enabled"):
                records.report(first + begin * DAY, first + end * DAY)
        assert [up // HOUR_MS for up, _ in records.daily_uptime(["a"], first, 5)["a"]] == [24, 0, 0, 0, 6]
