"""Reports from MongoDB say what the ledger said."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from pymongo.monitoring import CommandListener

from super_node.database.client import new_client
from super_node.database.documents import ensure_indexes
from super_node.database.report import (
    DAY,
    UNTIMED_NOTE,
    FollowerReport,
    Records,
    ReportError,
    notes,
    to_csv,
    total,
)
from super_node.database.writer import LedgerWriter
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import DatabaseSettings
from tests.ledger.findings_support import allow_maintenance
from tests.ledger.ledger_driver import Driver
from tests.support.ports import free_port

TODAY = datetime(2026, 12, 10, tzinfo=UTC)
HOUR_MS = 3_600_000

pytestmark = pytest.mark.time_machine(TODAY + DAY / 2)


class Story:
    """A ledger, and all of it in MongoDB after each day."""

    def __init__(self, client: Any, name: str, cluster_name: str = "test", rules: int = NEWEST) -> None:
        self.book = Driver(rules=rules)
        self.book.take_office("node-1")
        self._writer = LedgerWriter(client, name, cluster_name, 1)
        ensure_indexes(client[name], 20_000)  # MongoDB expires documents by the real date

    def day(self, day: datetime, *answering: str, rounds: int = 4) -> None:
        """Rounds from three o'clock on."""
        self.book.at_ms = int(day.timestamp() * 1000) + 3 * HOUR_MS
        for _ in range(rounds):
            self.book.round("node-1", *answering)

    def write(self) -> None:
        batch = next_batch(self.book.ledger, 10**6)
        assert batch is not None
        self._writer.insert_outcomes(batch.intervals, [record.interval for record in batch.records])
        self._writer.write_rows(batch.rows)
        self._writer.write_rewards(batch.rewards)
        assert self._writer.write_checkpoint(
            batch.upto_index, self.book.at_ms, expected=self._writer.read_checkpoint()
        )
        self.book.ledger.outbox.trim(batch.upto_index)


@pytest.fixture
def story(client: Any, name: str) -> Story:
    return Story(client, name)


@pytest.fixture
def records(server: Any, name: str) -> Iterator[Records]:
    made = Records(DatabaseSettings(uri=server.uri, name=name))
    yield made
    made.close()


def test_a_period_is_the_difference_of_two_days(story: Story, records: Records) -> None:
    days = [datetime(2026, 11, n, tzinfo=UTC) for n in range(1, 6)]
    story.day(days[0])
    story.book.join("a", "b", "gone")
    story.day(days[0], "a", "b", "gone")
    story.book.ok("FOLLOWER LEAVE", "gone")
    story.write()
    story.day(days[1], "a")  # b is banned after three misses: for ten minutes, and does not come back
    story.book.join("new")
    story.day(days[2], "a", "new")
    story.book.do("REWARD CLAIM", "a", 50, "x")
    story.book.do("REWARD ADJUST", "b", 9, "our switch", "y")
    story.write()  # two days at once
    story.day(days[4], "a", "new")
    story.write()

    found = {line.follower: line for line in records.lines(days[1], days[3])}
    assert found["a"] == FollowerReport(
        "a", 8, 8, 0, 0, 0, 100.0, 40, 80, 0, 0, 50, 70, 16, 0, 0, 172_784, 99.99
    )
    assert found["b"] == FollowerReport(
        "b", 3, 0, 3, 0, 600, 0.0, 40, 0, 15, 9, 0, 34, 0, 16, 0, 172_784, 99.99
    )
    assert found["gone"] == FollowerReport(
        "gone", 0, 0, 0, 0, 0, 0.0, 40, 0, 0, 0, 0, 40, 0, 16, 0, 172_784, 99.99
    )
    assert found["new"][:5] == ("new", 4, 4, 0, 0) and found["new"].closing == 40
    assert total(found.values()).closing == 70 + 34 + 40 + 40 + found["node-1"].closing
    assert not list(records.lines(datetime(2020, 1, 1, tzinfo=UTC), datetime(2023, 1, 1, tzinfo=UTC)))
    assert records.has_all_until(days[4]) and not records.has_all_until(days[4] + DAY)
    until = records.report(TODAY, TODAY)[0]
    assert until is not None and until.timestamp() * 1000 == story.book.at_ms


def test_weights_count_in_points_and_maintenance_does_not_lower_the_uptime(
    story: Story, records: Records
) -> None:
    book, day = story.book, TODAY - DAY
    story.day(day - DAY, rounds=1)
    book.join("heavy", "mended", "away")
    allow_maintenance(book)
    book.ok("FOLLOWER WEIGHT", "heavy", 7)
    story.day(day - DAY, "heavy", "mended", "away")
    begin_ms = int(day.timestamp() * 1000) + 3 * HOUR_MS
    book.ok("FOLLOWER AWAY", "mended", begin_ms, 12, "new disks")
    book.ok("FOLLOWER AWAY", "away", begin_ms, 60, "moving")
    story.day(day, "heavy", rounds=6)
    for answering in ("heavy", "node-1"):
        book.round("node-1", "mended", answering)
    story.write()
    found = {line.follower: line for line in records.lines(day, TODAY)}
    assert found["heavy"] == FollowerReport(
        "heavy", 8, 7, 1, 0, 0, 87.5, 280, 490, 35, 0, 0, 735, 14, 2, 0, 10_800, 99.85
    )
    assert found["mended"] == FollowerReport(
        "mended", 8, 2, 0, 6, 0, 100.0, 40, 20, 0, 0, 0, 60, 4, 0, 12, 10_800, 99.85
    )
    assert found["away"] == FollowerReport(
        "away", 8, 0, 0, 8, 0, None, 40, 0, 0, 0, 0, 40, 0, 0, 16, 10_800, 99.85
    )
    assert dict(book.do("REWARD PAYOUT", "x", 0)[2])["heavy"] == 735  # type: ignore[index, call-overload, arg-type]


def test_days_before_the_upgrade_are_reported_from_turns_and_say_so(
    client: Any, name: str, records: Records
) -> None:
    story, days = Story(client, name, rules=Rules.UPTIME - 1), [TODAY - ago * DAY for ago in (3, 2, 1, 0)]
    story.book.join("a")
    story.day(days[0], "a", rounds=3)
    story.book.round("node-1")
    story.write()
    story.day(days[1], "a", rounds=2)
    story.book.rules += 1
    story.book.round("node-1")
    story.book.round("node-1")
    story.day(days[2], "a")
    story.write()

    def uptime(first: int, last: int) -> tuple[float | None, str, float]:
        line = next(each for each in records.lines(days[first], days[last + 1]) if each.follower == "a")
        return line.uptime_percent, line.uptime_basis, line.up_s

    assert [uptime(n, n) for n in range(3)] == [(75, "turns", 0), (50, "mixed", 0), (100, "time", 8)]
    assert uptime(0, 2) == (75, "mixed", 8)
    assert ("uptime", UNTIMED_NOTE) in notes("", total(records.lines(days[0], TODAY)))
    assert "uptime" not in dict(notes("", total(records.lines(days[2], TODAY))))


def test_a_rebuilt_database_has_the_same_uptime_and_outages(
    story: Story, records: Records, client: Any, name: str
) -> None:
    story.day(TODAY - DAY, rounds=0)
    story.book.join("a")
    for answering in (["a"], [], ["a"], ["a"]):
        story.book.round("node-1", *answering)
    story.write()
    outages = list(client[name]["outages"].find({}, {"applied_index": 0}))
    client.drop_database(name)
    batch = rewrite_batch(story.book.ledger, 100, 0)
    LedgerWriter(client, name, "test", 1).rewrite(batch.rewards, batch.rows)
    assert [each["code"] for each in outages] == ["no_report"]
    assert list(client[name]["outages"].find({}, {"applied_index": 0})) == outages
    assert next(records.lines(TODAY - DAY, TODAY)).uptime_percent == 75


def test_a_day_is_complete_once_every_followers_time_is_counted_to_its_end(
    story: Story, records: Records
) -> None:
    story.day(TODAY - DAY, rounds=0)
    story.book.join("a")
    story.day(TODAY - DAY, "a")
    story.day(TODAY, rounds=0)
    story.book.do("REWARD CLAIM", "a", 1, "x")
    story.write()
    assert not records.has_all_until(TODAY)
    story.book.round("node-1", "a")
    story.write()
    assert records.has_all_until(TODAY)


def test_an_owner_sees_today_and_the_last_days(story: Story, records: Records) -> None:
    story.book.join("a")
    for ago in (40, 10, 3, 0):
        story.day(TODAY - ago * DAY, "a")
        story.book.do("REWARD CLAIM", "a", 1, f"c-{ago}")
    story.write()
    assert [
        (line.answered, line.points, line.closing) for line in records.record("a", (1, 7, 30), 1).periods
    ] == [
        (4, 40, 156),
        (8, 80, 156),
        (12, 120, 156),
    ]
    assert records.record("nobody", (1,), 1).periods == []
    newest, before = records.record("a", (1,), 2).newest["claims"]
    assert (newest["id"], newest["amount"], newest["at"]) == ("c-0", 1, story.book.at_ms)
    assert before["id"] == "c-3"


def test_a_report_needs_few_round_trips(
    story: Story, server: Any, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = [f"f-{number:03}" for number in range(150)]  # more than MongoDB's default first batch
    story.day(TODAY - DAY, rounds=0)
    story.book.join(*names)
    story.day(TODAY - DAY, *names, rounds=1)
    story.write()
    listener = Mock(spec=CommandListener)
    monkeypatch.setattr(
        "super_node.database.report.new_client", partial(new_client, event_listeners=[listener])
    )
    with closing(Records(DatabaseSettings(uri=server.uri, name=name), "test")) as records:
        lines = list(records.lines(TODAY - DAY, TODAY, members=False))
        assert ([each.follower for each in lines], listener.started.call_count) == (names, 2)
        assert records.record("f-000", (7,), 10).periods[0].answered == 1
        assert len(records.turns("f-000", 99, 10)) == 1
        assert listener.started.call_count == 4
        monkeypatch.setattr("super_node.database.report._CHUNK", 40)
        assert list(records.lines(TODAY - DAY, TODAY, members=False)) == lines


def test_sums_that_do_not_add_up_are_no_report(
    story: Story, records: Records, client: Any, name: str
) -> None:
    story.day(TODAY - DAY)
    story.write()
    client[name]["days"].update_one({"node": "node-1"}, {"$inc": {"earned": 1}})
    with pytest.raises(ReportError, match="node-1: the balance is 40, but its sums give 41"):
        list(records.lines(TODAY - DAY, TODAY))


def test_another_clusters_ledger_is_no_report(story: Story, server: Any, client: Any, name: str) -> None:
    """Every method refuses it, also when the other cluster has come while Records was open."""
    story.day(TODAY - DAY)
    settings, cluster_id = DatabaseSettings(uri=server.uri, name=name), ""
    ours, mine = Records(settings, "test", lambda: cluster_id), Records(settings, "mine")
    try:
        assert ours.report(TODAY, TODAY)[0] is mine.report(TODAY, TODAY)[0] is None
        story.write()
        assert ours.record("node-1", (7,), 1).periods and ours.has_all_until(TODAY) is False
        questions: list[Callable[[Records], object]] = [
            lambda records: records.report(TODAY, TODAY)[0],
            lambda records: records.has_all_until(TODAY),
            lambda records: list(records.lines(TODAY - DAY, TODAY)),
            lambda records: records.record("node-1", (7,), 1).periods,
            lambda records: records.turns("node-1", 9, 1),
        ]
        for question in questions:
            with pytest.raises(ReportError, match=f"{name} holds .* the cluster test, not of mine"):
                question(mine)
        cluster_id = "b"
        assert ours.report(TODAY, TODAY)[0], "release 0.1.0 wrote no id"
        client[name]["projection"].update_one({}, {"$set": {"cluster_id": "a"}})
        with pytest.raises(ReportError, match="another cluster named test: its id is a, this one's b"):
            ours.report(TODAY, TODAY)
    finally:
        ours.close()
        mine.close()


@pytest.mark.slow
def test_an_absent_mongodb_is_named_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    away = Records(DatabaseSettings(uri=f"mongodb://me:secret@127.0.0.1:{free_port()}"))
    began = time.monotonic()
    with pytest.raises(
        ReportError, match=r"MongoDB at mongodb://\*\*\*@127.0.0.1:\d+ does not respond"
    ) as error:
        away.report(TODAY, TODAY)
    assert "secret" not in str(error.value) and time.monotonic() - began < 20
    stopped_s = time.monotonic()
    monkeypatch.setattr("super_node.database.report.time", SimpleNamespace(monotonic=lambda: stopped_s))
    monkeypatch.setattr("super_node.database.report.run_together", lambda *_: pytest.fail("asked again"))
    with pytest.raises(ReportError):
        away.record("a", (1,), 1)
    away.close()


def test_csv_is_exact() -> None:
    rows = [("-w1", -5), ("=1+1", None), ('a,"b"', 1.5)]
    assert "".join(to_csv(("follower", "points"), rows)) == 'follower,points\n-w1,-5\n=1+1,\n"a,""b""",1.5\n'


def test_a_correction_counts_for_the_days_of_its_window(story: Story, records: Records) -> None:
    book, first = story.book, TODAY - 3 * DAY
    book.at_ms = int(first.timestamp() * 1000)
    book.join("a")
    book.ok("FOLLOWER LEAVE", "a")
    for _ in range(3 * 24 + 1):  # intervals of an hour without gaps, until one o'clock today
        book.interval += 1
        book.ok("~OPEN", book.interval, book.at_ms + HOUR_MS, 1, book.policy)
        book.at_ms += HOUR_MS
        book.ok("~CLOSE", book.interval, 1, 0, "node-1")
    midnight_ms = int((first + DAY).timestamp() * 1000)
    book.do("FLEET EXCUSE", "storm", midnight_ms - 2 * HOUR_MS, midnight_ms + 3 * HOUR_MS, "storm")
    story.write()
    days = [next(records.lines(first + n * DAY, first + (n + 1) * DAY, members=False)) for n in range(4)]
    hours = [(each.down_s / 3600, each.maintenance_s / 3600) for each in days]
    assert hours == [(22, 2), (21, 3), (24, 0), (1, 0)]
    assert [each.maintenance_s / 3600 for each in records.record("a", (1, 3, 7), 1).periods] == [0, 3, 5]
    assert records.daily_uptime(["a", "nobody"], first - DAY, 5) == {
        "a": [(0, hours * HOUR_MS) for hours in (0, 22, 21, 24, 1)],
        "nobody": [(0, 0)] * 5,
    }
    assert records.daily_uptime(["a"], first + DAY, 1) == {"a": [(0, 21 * HOUR_MS)]}
    book.ok("FLEET WITHDRAW", "storm", "a", "it was shorter")
    book.do("FLEET EXCUSE", "shorter", midnight_ms - 2 * HOUR_MS, midnight_ms - HOUR_MS, "storm")
    story.write()
    assert records.daily_uptime(["a"], first, 4) == {"a": [(0, hours * HOUR_MS) for hours in (23, 24, 24, 1)]}
    assert records.excused(["a"], 0, None) == {"a": [(midnight_ms - 2 * HOUR_MS, midnight_ms - HOUR_MS)]}


def test_daily_uptime_agrees_with_the_reports_across_an_upgrade(
    client: Any, name: str, records: Records
) -> None:
    story = Story(client, name, rules=Rules.UPTIME - 1)
    story.day(TODAY - 7 * DAY)
    story.book.join("a")
    for ago, answers in ((7, "--+"), (4, "+++-"), (3, "++"), (1, "+-"), (0, "+")):
        story.book.rules = NEWEST if ago < 3 else story.book.rules
        for answer in answers:
            story.book.at_ms = max(story.book.at_ms, int((TODAY - ago * DAY).timestamp() * 1000))
            story.book.round("node-1", *["a"] * (answer == "+"))
        story.write()
    days = [TODAY - ago * DAY for ago in range(5, -1, -1)]
    lines = [next(records.lines(day, day + DAY, members=False), None) for day in days]
    uptimes = [percent(*each) for each in records.daily_uptime(["a"], days[0], 6)["a"]]
    assert uptimes == [line and line.uptime_percent for line in lines]
    assert uptimes[:4] == [None, 75, 100, None] and uptimes[5] == 100
