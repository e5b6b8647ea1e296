"""A weekly window keeps its local time."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from super_node.fleet.weekly import due_repeats
from super_node.ledger.field_types import DAY_MS
from tests.ledger.ledger_driver import Driver


def announced(first: str) -> Driver:
    book = Driver()
    book.at_ms = int(datetime.fromisoformat(first).timestamp() * 1000)
    book.take_office()
    book.ok("FLEET ANNOUNCE", "patch", first, "1h", "patches", "WEEKLY", "Europe/Berlin")
    return book


def lead(book: Driver) -> list[str]:
    """Apply what the leader proposes, and return when the kept occurrences begin, in UTC."""
    for words in list(due_repeats(book.ledger.terms.windows.values(), book.at_ms)):
        book.ok(*words)
    assert not list(due_repeats(book.ledger.terms.windows.values(), book.at_ms))
    spans = book.ledger.terms.windows["patch"].spans
    return [f"{datetime.fromtimestamp(begin / 1000, UTC):%m-%d %H:%M}" for begin, _ in spans]


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        ("2027-03-21T04:00+01:00", ["03-21 03:00", "03-28 02:00", "04-04 02:00"]),
        ("2027-03-21T02:30+01:00", ["03-21 01:30", "03-28 01:30", "04-04 00:30"]),  # 02:30 is skipped
        ("2027-10-24T02:30+02:00", ["10-24 00:30", "10-31 00:30", "11-07 01:30"]),  # 02:30 comes twice
    ],
)
def test_the_local_time_stays_when_the_clocks_change(first: str, expected: list[str]) -> None:
    assert lead(announced(first)) == expected


def test_after_a_long_stop_only_the_coming_weeks_are_added_and_old_ones_are_dropped() -> None:
    book = announced("2027-01-03T04:00+01:00")
    book.at_ms += 365 * DAY_MS
    assert lead(book) == ["01-09 03:00", "01-16 03:00"]


def test_a_repeat_that_was_proposed_before_a_cancel_adds_nothing() -> None:
    book = announced("2027-01-03T04:00+01:00")
    proposed = list(due_repeats(book.ledger.terms.windows.values(), book.at_ms))
    book.ok("FLEET CANCEL", "patch")
    for words in proposed:
        book.ok(*words)
    assert proposed and lead(book) == []
