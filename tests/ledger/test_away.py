"""Announced maintenance and its budget."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta, timezone

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger.enrollment.services import to_test
from super_node.ledger.measurement.away import MAX_ANNOUNCED
from super_node.ledger.projection import next_batch
from tests.ledger.findings_support import check, close, judge, last
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.test_properties import few


def budget(book: Driver, seconds: int = 3600, per: str = "month", notice_s: int = 0) -> None:
    book.ok(
        "~BUDGET", json.dumps({"away_budget_s": seconds, "away_budget_per": per, "away_notice_s": notice_s})
    )


def ms(text: str) -> int:
    return round(datetime.fromisoformat(text).timestamp() * 1000)


@pytest.fixture
def book(book: Driver) -> Driver:
    book.at_ms = ms("2027-01-20T12:00Z")
    budget(book)
    book.join("a")
    return book


def away(book: Driver, begin: object, seconds: int, name: str = "a") -> str:
    return str(book.do("FOLLOWER AWAY", name, begin, seconds, "new disks"))


def test_a_maintenance_brings_neither_pay_nor_punishment(book: Driver) -> None:
    check(book, "b")
    assert (away(book, "+3", 2), away(book, "+2", 4, "b")) == ("OK", "OK")
    seen = []
    for reports, letters in ((False, "555"), (True, "+++"), (False, "555"), (True, "+++")):
        book.open()
        book.report(*["a"] * reports)
        tests = list(to_test(book.ledger, book.ledger.intervals.open))
        close(book, {"b": letters})
        seen.append(
            (last(book, "a"), last(book, "b"), tests, book.info("a")["misses_in_row"], book.info("a")["why"])
        )
    assert book.ledger.events.undecided == 0
    during = (("excused", 0), ("excused", 0), [], 1, "excused: maintenance: new disks")
    assert seen == [
        (("missed", -5), ("missed", -5), ["b"], 1, None),
        during,
        during,
        (("hit", 10), ("hit", 10), ["b"], 0, None),
    ]


def test_it_does_not_excuse_the_turn_that_is_open(book: Driver) -> None:
    book.open()
    assert away(book, "now", 60) == "OK"
    close(book, {})
    assert last(book, "a") == ("missed", -5)
    judge(book)
    assert last(book, "a") == ("excused", 0)


def test_a_forgotten_plus_is_named_from_rules_10_on(book: Driver) -> None:
    assert "+3600" in away(book, 3600, 60)
    book.rules = 9
    assert "+3600" not in away(book, 3600, 60)


def test_it_is_announced_ahead(book: Driver) -> None:
    assert away(book, book.at_ms // 1000 - 5, 60).startswith("ERR")
    assert away(book, "+40000000", 60).startswith("ERR")
    budget(book, notice_s=600)
    assert "away_notice_s" in away(book, "+590", 60)
    assert away(book, "+600", 60) == "OK"


def test_a_retry_counts_once_and_an_overlap_is_refused(book: Driver) -> None:
    begin = book.at_ms + 1000
    assert away(book, begin, 600) == "OK"
    book.at_ms += 60_000
    assert away(book, begin // 1000, 600) == "OK"
    assert "BACK" in away(book, "+500", 60)
    info = book.info("a")
    assert info["away"] == [{"from": begin, "until": begin + 600_000, "reason": "new disks"}]
    assert info["away_left_s"] == 3000


def test_each_month_pays_for_its_own_part(book: Driver) -> None:
    assert away(book, "2027-01-25T00:00Z", 3000) == "OK"
    assert "600 of 3600" in away(book, "2027-01-31T23:49:59Z", 700)
    assert away(book, "2027-01-31T23:50Z", 4201).startswith("ERR")
    assert away(book, "2027-01-31T23:50Z", 4200) == "OK"
    book.at_ms = ms("2027-02-10T00:00Z")
    assert (book.info("a")["away_left_s"], away(book, "now", 1)[:3]) == (0, "ERR")
    book.at_ms = ms("2027-03-01T00:00Z")
    book.round("a")  # a window is kept until its time is counted
    assert (book.info("a")["away_left_s"], away(book, "now", 3600)) == (3600, "OK")
    assert len(book.ledger.terms.of("a").away) == 1, "what counts for no budget is forgotten"


def test_a_yearly_budget(book: Driver) -> None:
    budget(book, per="year")
    assert away(book, "2027-02-01T00:00Z", 3600) == "OK"
    assert away(book, "2027-12-31T23:59:59Z", 60).startswith("ERR")
    assert away(book, "2028-01-01T00:00Z", 3600) == "OK"


def test_many_short_ones_are_no_way_round_the_budget(book: Driver) -> None:
    book.take_office(interval_ms=1_800_000)
    assert [away(book, f"+{3600 * n}", 1)[:3] for n in range(3)] == ["OK", "OK", "ERR"]


def test_only_so_many_are_kept(book: Driver) -> None:
    assert {away(book, f"+{60 * n}", 1) for n in range(MAX_ANNOUNCED)} == {"OK"}
    assert away(book, "+86400", 1).startswith("ERR")


def test_a_turn_that_stays_excused_is_paid_for_however_often_back_is_said(book: Driver) -> None:
    begin = book.at_ms + 1500
    assert away(book, begin, 600) == "OK"
    book.open()
    for _ in range(3):
        book.ok("FOLLOWER BACK", "a", begin)
    book.close()
    assert (last(book, "a"), book.info("a")["away_left_s"]) == (("excused", 0), 3600 - 2)


@under_rules(8)  # without the audit trail's rows
def test_only_a_follower_s_latest_terms_wait_for_mongodb(book: Driver) -> None:
    book.join("b")
    book.ok("~PROJECTED", book.index)
    for name in "aba":
        assert away(book, "+600", 60, name) == "OK"
        book.ok("FOLLOWER BACK", name, "+600")
    assert book.ledger.outbox.lag() == 2
    for name in "ba":
        batch = next_batch(book.ledger, 1)
        assert batch.rows == (book.ledger.terms.of(name),)
        book.ok("~PROJECTED", batch.upto_index)
    assert next_batch(book.ledger, 1) is None


def test_back_ends_it_with_the_open_turn_and_gives_the_rest_back(book: Driver) -> None:
    assert (away(book, "now", 600), away(book, "2027-01-25T00:00Z", 1000)) == ("OK", "OK")
    book.open()
    book.ok("FOLLOWER BACK", "a")
    book.close()
    assert (last(book, "a"), book.info("a")["away_left_s"]) == (("excused", 0), 3600 - 1000 - 2)
    book.round("a")
    assert last(book, "a") == ("hit", 10)
    assert str(book.do("FOLLOWER BACK", "a")).startswith("ERR")
    book.ok("FOLLOWER BACK", "a", "2027-01-25T00:00Z")
    assert (book.info("a")["away"], book.info("a")["away_left_s"]) == ([], 3600 - 2)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "soon",
        "-5",
        "+",
        "1.5",
        "2027-01-25",
        "2027-01-25T02:00",
        "2027-02-29T02:00Z",
        "2027-03-00T02:00Z",
    ],
)
def test_what_is_no_time_is_refused_with_an_example(book: Driver, text: str) -> None:
    assert "2027-01-31T02:00Z" in away(book, text, 60)


@few
@given(st.datetimes(datetime(1975, 1, 1), datetime(2500, 1, 1)), st.integers(-12 * 60, 14 * 60))
def test_the_calendar_agrees_with_python(moment: datetime, ahead_minutes: int) -> None:
    moment = moment.replace(microsecond=0, tzinfo=UTC)
    book = Driver()
    book.at_ms = ms(moment.isoformat())
    book.take_office()
    book.join("a")
    budget(book, 40 * 86_400)
    assert (
        away(book, moment.astimezone(timezone(timedelta(minutes=ahead_minutes))).isoformat(), 32 * 86_400)
        == "OK"
    )
    next_month = (moment.replace(day=1, hour=0, minute=0, second=0) + timedelta(days=31)).replace(day=1)
    assert book.info("a")["away"][0]["from"] == book.at_ms
    assert book.info("a")["away_left_s"] == 40 * 86_400 - (next_month - moment).total_seconds()


@pytest.mark.timeout(10)
@pytest.mark.parametrize("name", ["1990-01", "2026-11", "2027-01", "2027-W30", "2027-03-09", "2400-12"])
def test_a_period_that_does_not_begin_on_its_date_gives_no_time_zone(book: Driver, name: str) -> None:
    period = {"name": name, "until": book.at_ms + 5000, "zone": "UTC", "length_ms": 5000}
    book.ok("~PERIODS", 0, json.dumps([period]))
    assert away(book, ms("2027-01-31T23:00Z"), 7200) == "OK"
    assert away(book, ms("2027-01-25T00:00Z"), 60).startswith("ERR")
    assert away(book, ms("2027-02-25T00:00Z"), 60).startswith("ERR")
