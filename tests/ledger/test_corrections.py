"""An admin excuses past downtime, and announces windows for many followers."""

from __future__ import annotations

import pytest

from super_node.ledger.enrollment.services import to_test
from super_node.ledger.measurement import uptime
from super_node.ledger.money import excuse_commands
from tests.ledger.findings_support import allow_maintenance, check, close, judge, last
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_uptime import outages, times


def test_downtime_in_the_window_becomes_maintenance_once_and_points_stay(book: Driver) -> None:
    start = book.at_ms
    check(book, "a", "b")
    for seen in ("rrr", "rrr", "+++", "555", "555"):
        judge(book, a=seen, b=seen)
    balance, words = book.info("a")["balance"], (start + 1000, start + 7000, "our DNS", "FOLLOWER", "a")
    reply = book.do("FLEET EXCUSE", "dns", *words)
    assert (reply["followers"], reply["excused_ms"], reply["incomplete"]) == (1, 4000, 0)
    assert (times(book, "a"), times(book, "b")) == ((2, 4, 4, 0), (2, 8, 0, 0))
    assert outages(book, "a", start) == [(0, 1, "refused"), (7, None, "wrong_status")]
    assert book.audited()[-1] == (
        "excuse",
        "a",
        {"down_s": 8},
        {"down_s": 4, "id": "dns", "reason": "our DNS"},
    )
    before = book.digest()
    assert book.do("FLEET EXCUSE", "dns", *words) == reply | {"repeated": 1}
    assert str(book.do("FLEET EXCUSE", "dns", start, *words[1:])).startswith("ERR the id")
    assert book.digest() == before
    assert book.do("FLEET EXCUSE", "again", *words)["excused_ms"] == 0
    assert (times(book, "a"), book.info("a")["balance"]) == ((2, 4, 4, 0), balance)


@pytest.mark.parametrize(("scope", "expected"), [((), "abcd"), (("GROUP", "north"), "acd")])
def test_a_group_or_all_are_excused_in_pieces(
    book: Driver, monkeypatch: pytest.MonkeyPatch, scope: tuple[str, ...], expected: str
) -> None:
    monkeypatch.setattr(excuse_commands, "_PIECE", 30)
    book.take_office("node-1")
    check(book, *"abcd")
    for name in "acd":
        book.ok("FOLLOWER SET", name, "GROUP", "north")
    judge(book, **dict.fromkeys("abcd", "rrr"))
    first = book.do("FLEET EXCUSE", "x", "-2s", "now", "storm", *scope)
    book.at_ms += 1000  # the window stays that of the first call
    second = book.do("FLEET EXCUSE", "x", "-2s", "now", "storm", *scope)
    assert first["done"] < first["total"] == second["done"]
    assert "".join(name for name in "abcd" if times(book, name) == (0, 0, 2, 0)) == expected
    assert times(book, "node-1") == (0, 2, 0, 0)


def test_a_correction_adds_no_downtime_after_its_window(book: Driver) -> None:
    check(book, "a")
    judge(book, a="rrr")
    book.open()
    book.at_ms += 1000
    book.do("FLEET EXCUSE", "x", "-1h", "-1s", "storm")
    book.do("FLEET EXCUSE", "y", "-1h", book.at_ms - 999, "storm")
    book.at_ms -= 1000
    close(book, {"a": "+++"})
    assert times(book, "a") == (2, 0, 2, 0)


def test_an_id_with_other_relative_times_is_no_retry(book: Driver) -> None:
    for words, other in (
        (("FLEET EXCUSE", "e", "-2h", "-1h", "why"), ("FLEET EXCUSE", "e", "-9d", "-8d", "why")),
        (("FLEET ANNOUNCE", "w", "+2h", "1h", "why"), ("FLEET ANNOUNCE", "w", "+3d", "1h", "why")),
    ):
        book.do(*words)
        before = book.digest()
        book.at_ms += 3000
        assert not str(book.do(*words)).startswith("ERR") and book.digest() == before
        assert str(book.do(*other)).startswith("ERR the ")


def test_outages_that_are_no_longer_kept_are_reported(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(uptime, "MAX_OUTAGES", 2)
    check(book, "a")
    for seen in ("rrr", "+++") * 3:
        judge(book, a=seen)
    assert book.do("FLEET EXCUSE", "late", "-3s", "now", "x")["incomplete"] == 0
    assert book.do("FLEET EXCUSE", "all", "-1h", "now", "x")["incomplete"] == 1
    assert times(book, "a") == (6, 2, 4, 0)


@pytest.mark.parametrize(
    "words",
    [
        ("FLEET EXCUSE", "x", "-1h", "+1h", "future"),
        ("FLEET EXCUSE", "x", "+1", "+2", "future"),
        ("FLEET EXCUSE", "x", "-1h", "-2h", "backwards"),
        ("FLEET EXCUSE", "x", "-1h", "now", " "),
        ("FLEET EXCUSE", "x", "-1h", "now", "why", "GROUP", "typo"),
        ("FLEET EXCUSE", "x", "-1h", "now", "why", "GROUP", ""),
        ("FLEET ANNOUNCE", "x", "-1h", "2h", "past"),
        ("FLEET ANNOUNCE", "x", "now", "2h", "why", "GROUP", "typo"),
        ("FLEET ANNOUNCE", "x", "now", "7d", "why", "WEEKLY", "UTC"),
        ("FLEET ANNOUNCE", "x", "now", "1h", "why", "WEEKLY", "../etc"),
        ("FLEET CANCEL", "x"),
    ],
)
def test_a_mistake_changes_nothing(book: Driver, words: tuple[str, ...]) -> None:
    check(book, "a")
    before = book.digest()
    assert str(book.do(*words)).startswith("ERR ") and book.digest() == before


def test_a_group_s_window_is_maintenance_and_uses_no_budget(book: Driver) -> None:
    allow_maintenance(book)
    check(book, "a", "b")
    book.ok("FOLLOWER SET", "a", "GROUP", "north")
    book.open()
    for _ in range(2):
        book.ok("FLEET ANNOUNCE", "power", "+2", "3s", "power cut", "GROUP", "north")
    close(book, {"a": "+++", "b": "+++"})
    book.open()
    assert list(to_test(book.ledger, book.ledger.intervals.open)) == ["b"]
    close(book, {"b": "rrr"})
    info = book.info("a")
    assert (last(book, "a"), info["health"], info["away_left_s"]) == (("excused", 0), "maintenance", 3600)
    assert "power cut" in info["why"] and info["windows"][0]["reason"] == "power cut"
    assert book.json("FLEET LIST")["followers"][0]["why"] == "power cut"
    judge(book, b="rrr")
    judge(book, a="rrr", b="+++")
    assert (times(book, "a"), times(book, "b")) == ((2, 2, 3, 1), (4, 4, 0, 0))
    assert book.read("FLEET WINDOWS") == []


def test_a_window_for_all_includes_self_reporting_followers_but_no_members(book: Driver) -> None:
    book.take_office("node-1")
    book.join("silent", "reporting")
    book.ok("FLEET ANNOUNCE", "move", "now", "1h", "new rack")
    book.round("reporting")
    assert [last(book, name)[0] for name in ("silent", "reporting", "node-1")] == [
        "excused",
        "excused",
        "missed",
    ]
    assert times(book, "silent") == times(book, "reporting") == (0, 0, 2, 0)
    assert book.json("~FOLLOWER", "silent")["history"][0]["excuse"] == "maintenance: new rack"
    book.ok("FLEET CANCEL", "move")
    book.round("reporting")
    assert (times(book, "silent"), times(book, "reporting")) == ((0, 2, 2, 0), (2, 0, 2, 0))
