"""The ledger keeps 90 daily totals of each checked or pushing service."""

from __future__ import annotations

import json
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger.field_types import day_of
from super_node.ledger.measurement.daily import DailyTotals, sum_of
from super_node.machine.machine import Machine
from super_node.restore.from_mongodb.history import apply_history
from super_node.runtime.rules import NEWEST, Rules
from tests.ledger.findings_support import check, close
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_roll_forward import later, row_of

HOUR_MS = 3_600_000


def at_midnight(rules: int = NEWEST) -> Driver:
    """Return a ledger with the checked service a."""
    book = Driver(rules=rules)
    book.at_ms = day_of(book.at_ms)
    book.take_office(ban_threshold=1000)
    check(book, "a")
    return book


def hours(book: Driver, length: int, seen: str = "+++", took_ms: int = 80) -> None:
    """Run one interval of so many hours."""
    book.interval += 1
    book.ok("~OPEN", book.interval, book.at_ms + length * HOUR_MS, 1, book.policy)
    book.at_ms += length * HOUR_MS - 2000
    close(book, {"a": seen}, took_ms=took_ms)


def last_days(book: Driver, count: int, field: str = "uptime_percent") -> list[Any]:
    return [each[field] for each in book.json("~FOLLOWER", "a")["days"][-count:]]


def recent(page: Any) -> dict[int, float]:
    return {each["days"]: each["uptime_percent"] for each in page["recent_uptime"]}


def test_time_is_cut_at_midnight_and_a_correction_reaches_closed_days() -> None:
    book = at_midnight()
    hours(book, 6, took_ms=100)
    hours(book, 12, took_ms=200)
    hours(book, 12, "rrr")
    hours(book, 6, took_ms=30)
    assert last_days(book, 3) == [None, 75, 50]
    assert last_days(book, 3, "mean_ms") == [None, 150, 30]
    assert recent(book.json("~FOLLOWER", "a")) == {1: 50, 7: 66.67, 30: 66.67, 90: 66.67}
    book.do("FLEET EXCUSE", "x", "-16h", "-8h", "storm")
    assert last_days(book, 2) == [90, 75]
    book.ok("FLEET WITHDRAW", "x", "a", "no storm")
    assert last_days(book, 2) == [75, 50]


def test_old_days_are_dropped_and_a_day_takes_few_bytes() -> None:
    book = at_midnight()
    hours(book, 24, "rrr")
    for _ in range(88):
        hours(book, 24)
    assert last_days(book, 90)[:2] == [0, 100]
    for _ in range(30):
        hours(book, 24)
    assert recent(book.json("~FOLLOWER", "a"))[90] == 100
    assert len(book.ledger.known("a").daily) < 600


def test_an_upgrade_claims_no_span_that_began_before_it() -> None:
    book = at_midnight(Rules.DAILY_TOTALS - 1)
    book.join("reporter")
    hours(book, 30, "rrr")
    assert "days" not in book.json("~FOLLOWER", "a")
    book.rules = NEWEST
    hours(book, 9, "rrr")
    hours(book, 12)
    book.do("FLEET EXCUSE", "x", "-51h", "-21h", "before the upgrade")
    assert last_days(book, 3) == [None, 50, 100]
    assert recent(book.json("~FOLLOWER", "a")) == {1: 100}
    assert "days" not in book.json("~FOLLOWER", "reporter")


def test_a_new_owner_sees_no_day_of_the_former_owner() -> None:
    book = at_midnight()
    for owner in ("ann", "bob"):
        book.do("OWNER SET", owner)
        book.ok("FOLLOWER SET", "a", "OWNER", owner)
        hours(book, 30)
    page = json.loads(book.by("owner.bob", "owner:bob", "~FOLLOWER", "a"))
    assert last_days(book, 3) == [100] * 3 and recent(page) == {1: 100}
    assert {(each["uptime_percent"], each["mean_ms"]) for each in page["days"][:-1]} == {(None, None)}


def test_recovered_days_are_not_counted_for_one_day() -> None:
    book = at_midnight()
    hours(book, 30)
    backup, since = Machine.load("test", book.machine().dump()).ledger, book.index
    hours(book, 48, "rrr")
    follower = book.ledger.known("a")
    known = {"followers": [row_of(follower)], "timesheets": {"a": book.ledger.timesheet_of(follower)}}
    closed = list(book.ledger.intervals.closed.values())
    book.ledger = backup
    apply_history(backup, later(since, last_interval=book.interval, closed=closed, **known), book.context)
    hours(book, 1)
    assert last_days(book, 4) == [100, 100, None, 100] and recent(book.json("~FOLLOWER", "a")) == {}


_STEPS = ("+++", "rrr", "???", "stop", "excuse", "LEAVE", "RETIRE", "enroll")


@given(st.lists(st.tuples(st.sampled_from(_STEPS), st.integers(1, 60)), max_size=25))
def test_the_days_add_up_to_the_timesheet(steps: list[tuple[str, int]]) -> None:
    book = at_midnight()
    hours(book, 1)
    for step, length in steps:
        if step == "stop":
            book.at_ms += length * HOUR_MS
        elif step == "excuse":
            book.do("FLEET EXCUSE", book.index, f"-{2 * length}h", f"-{length // 2}h", "why")
        elif step == "enroll":
            book.by("admin", "admin", "FOLLOWER SET", "a", "ENROLL")
        elif step.isupper():
            book.do("FOLLOWER", step, "a")
        else:
            hours(book, length, step)
    follower = book.ledger.known("a")
    timesheet = book.ledger.timesheet_of(follower)
    days = list(DailyTotals.decode(follower.daily).by_day(timesheet).values())
    assert sum_of(days) == timesheet.totals
    assert all(min(each.up_ms, each.down_ms, each.uncounted_ms) >= 0 for each in days)
