"""The calendar's periods, changes of the settings, and what the leader proposes."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import msgspec
import pytest

from super_node.fleet.calendar import PLANNED, due_plan
from super_node.fleet.messages import Configured
from super_node.ledger.measurement.intervals import PIECE
from super_node.ledger.money.period_commands import due_closing
from super_node.ledger.settings import SettingsFile
from super_node.pay.calendar import period_at
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings
from tests.fleet.test_intervals import run_interval, system
from tests.ledger.ledger_driver import Driver
from tests.ledger.periods_support import plan, shares
from tests.server.product_bench import ProductBench


@pytest.fixture
def book() -> Driver:
    driver = Driver()
    driver.take_office()
    return driver


def utc(text: str) -> int:
    return int(datetime.fromisoformat(text + "+00:00").timestamp()) * 1000


def configure(book: Driver, at: str, period: str = "month", timezone: str = "UTC") -> None:
    """A leader with these settings plans the periods, once."""
    book.at_ms, settings = utc(at), PayoutSettings(period=period, timezone=timezone)
    book.ok(*due_plan(book.ledger.periods, settings, book.at_ms))
    assert due_plan(book.ledger.periods, settings, book.at_ms) is None


def ends(book: Driver, count: int) -> list[tuple[str, int]]:
    return [(each.name, each.until) for each in book.ledger.periods.in_order[:count]]


@pytest.mark.parametrize(
    ("at", "unit", "zone", "name", "until", "hours"),
    [
        ("2028-02-29T23:59:59", "month", "UTC", "2028-02", "2028-03-01T00:00", 29 * 24),
        ("2026-12-31T23:00", "month", "Europe/Berlin", "2027-01", "2027-01-31T23:00", 31 * 24),
        ("2027-01-01T12:00", "week", "UTC", "2026-W53", "2027-01-04T00:00", 7 * 24),
        ("2026-03-29T12:00", "day", "Europe/Berlin", "2026-03-29", "2026-03-29T22:00", 23),
        ("2026-10-25T12:00", "week", "Europe/Berlin", "2026-W43", "2026-10-25T23:00", 7 * 24 + 1),
        # Havana skips midnight in March, and repeats it in November. Samoa skipped 2011-12-30.
        ("2024-03-10T04:59", "day", "America/Havana", "2024-03-09", "2024-03-10T05:00", 24),
        ("2024-03-10T05:00", "day", "America/Havana", "2024-03-10", "2024-03-11T04:00", 23),
        ("2024-11-03T05:30", "day", "America/Havana", "2024-11-03", "2024-11-04T05:00", 25),
        ("2011-12-30T10:00", "day", "Pacific/Apia", "2011-12-31", "2011-12-31T10:00", 24),
    ],
)
def test_the_period_of_a_moment(at: str, unit: str, zone: str, name: str, until: str, hours: int) -> None:
    found = period_at(utc(at), unit, ZoneInfo(zone))
    assert (found.name, found.until, found.length_ms) == (name, utc(until), hours * 3_600_000)


@pytest.mark.parametrize(
    ("at", "zone", "december", "january"),
    [
        ("2026-12-31T10:00", "Asia/Tokyo", "2026-12-31T15:00", "2027-01-31T15:00"),
        ("2026-12-31T20:00", "Asia/Tokyo", "2027-01-01T00:00", "2027-01-31T15:00"),  # January in Tokyo
        ("2026-12-31T20:00", "America/New_York", "2027-01-01T05:00", "2027-02-01T05:00"),
        ("2027-01-01T02:00", "America/New_York", "2027-01-01T00:00", "2027-02-01T05:00"),  # December there
    ],
)
def test_a_change_of_zone_neither_skips_nor_repeats_a_month(
    book: Driver, at: str, zone: str, december: str, january: str
) -> None:
    configure(book, "2026-12-10T00:00")
    configure(book, at, timezone=zone)
    assert ends(book, 2) == [("2026-12", utc(december)), ("2027-01", utc(january))]


def test_a_month_that_comes_back_after_days_gets_a_new_name(book: Driver) -> None:
    configure(book, "2026-12-01T12:00")
    configure(book, "2026-12-10T12:00", "day")
    configure(book, "2026-12-11T12:00")
    assert ends(book, 4) == [
        ("2026-12", utc("2026-12-11T00:00")),
        ("2026-12-11", utc("2026-12-12T00:00")),
        ("2026-12.2", utc("2027-01-01T00:00")),
        ("2027-01", utc("2027-02-01T00:00")),
    ]


def test_after_an_outage_beyond_the_planned_periods_one_period_covers_the_rest(book: Driver) -> None:
    configure(book, "2026-01-01T12:00", "day")
    configure(book, "2026-06-01T12:00", "day")
    last, running = book.ledger.periods.in_order[PLANNED - 1 : PLANNED + 1]
    assert (running.name, running.begins_at) == ("2026-06-01", last.until)


def test_a_period_is_due_to_close_once_every_follower_has_had_a_turn(book: Driver) -> None:
    book.take_office(turn_every=3)
    book.join(*"abc")
    plan(book)
    due = []
    for _ in range(5):  # they close after 2, 4, 6, 8 and 10 s
        book.open()
        book.report(*book.ledger.intervals.open.turns)
        book.close()
        due.append(due_closing(book.ledger, book.at_ms) is not None)
    assert due == [False] * 4 + [True]
    book.ok("~FINISH", 0)
    assert [each["up_ms"] for each in shares(book, 0)] == [5000] * 3


def test_closing_waits_while_turns_are_scored_but_not_while_they_are_assigned(book: Driver) -> None:
    book.take_office()
    book.join(*(f"w{number}" for number in range(PIECE + 1)))
    plan(book)
    for _ in range(3):  # the period ends in the third interval
        book.round()
        book.ok("~PIECE", book.interval)

    book.open()
    assert book.ledger.intervals.undealt
    assert due_closing(book.ledger, book.at_ms) is not None
    book.close()
    assert due_closing(book.ledger, book.at_ms) is None


def test_the_leader_plans_the_majoritys_calendar_once_in_each_period_and_closes_what_has_ended() -> None:
    bench = ProductBench()
    bench.network.releases = {2: NEWEST, 3: NEWEST}
    bench.lead()
    for peer in (2, 3):
        with pytest.raises(AssertionError, match="not closed"):  # nothing is scored before the first period
            run_interval(bench)
        assert not bench.machine.ledger.periods.in_order, "the leader's own file has the default calendar"
        file = SettingsFile("", {"payouts.period": '"week"'})
        bench.turn((peer, Configured(msgspec.json.encode(file))))
    run_interval(bench)
    assert "W" in bench.machine.ledger.periods.in_order[0].name
    for jump in (False, True):
        if jump:
            bench.clock.wall_offset_ms += bench.machine.ledger.periods.ends[0] - bench.at_ms
        for _ in range(8 if jump else 3):  # log time follows a jump after some seconds
            run_interval(bench)
    proposed = [each for each in system(bench, ignored=()) if each[0] in (b"~PERIODS", b"~FINISH")]
    assert proposed == [(b"~PERIODS", b"0"), (b"~PERIODS", b"1"), (b"~FINISH", b"0")]
