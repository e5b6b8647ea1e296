"""When the ledger notes outages, flapping, expiring certificates and services that cannot be measured."""

from __future__ import annotations

from typing import Any

import pytest

from super_node.ledger.notification.watch import STEADY_TURNS
from super_node.runtime.rules import Rules
from tests.ledger.findings_support import check, close, judge
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_snapshot import restored

STEADY = "+" * STEADY_TURNS


def service(rules: int = 9) -> Driver:
    book = Driver(rules=rules)
    book.take_office(ban_threshold=1000)
    check(book, "a")
    return book


def rows(book: Driver) -> list[list[Any]]:
    return book.read("NOTICE LIST", 0)[1]


def kinds(book: Driver, turns: str = "") -> str:
    """Run a turn for each letter, in which all nodes see the same. Return the kinds of all notices."""
    for letter in turns:
        judge(book, a=letter * 3)
    return " ".join(row[2] for row in rows(book))


@pytest.mark.parametrize(
    ("turns", "wanted"),
    [
        ("+5+5+", ""),
        ("+55" + "5r" * 20, "down"),
        ("55+", "down up"),
        ("5b5b+", "down up"),
        ("55bb", "down"),
        ("55+" * 9, "down up down up flapping"),
        ("5+" * 20, "flapping"),
        ("5+" * 5 + STEADY + "55+", "flapping stable down up"),
        ("5+" * 5 + "5" * STEADY_TURNS + "+55", "flapping down up down"),
        (("55" + STEADY) * 3, "down up down up down up"),
        ("+ccccCCCC", "certificate certificate"),
        ("c+c+c+c", "certificate"),
        ("c" + STEADY + "c", "certificate certificate"),
        ("Cee+", "certificate down up"),
    ],
)
def test_what_an_owner_is_notified_of(turns: str, wanted: str) -> None:
    book, half = service(), len(turns) // 2
    kinds(book, turns[:half])
    assert kinds(restored(book), turns[half:]) == wanted


def test_an_outage_has_the_reason_and_the_times_of_the_service_s_page() -> None:
    book = service()
    book.ok("FOLLOWER SET", "a", "NAME", "Shop")
    kinds(book, "+rrr+")
    (down, up), (outage,) = rows(book), book.info("a")["outages"]
    assert (down[4], down[6], down[10]) == (outage["from"], "Shop", "connection refused")
    assert up[4:7] == [outage["from"], outage["until"] - outage["from"], "Shop"]


@pytest.mark.parametrize(("mark", "misses"), [("1", 1), ("20", 20), ("0", 2), ("-1", 2), ("x", 2), ("²", 2)])
def test_the_number_of_misses_is_in_a_mark(mark: str, misses: int) -> None:
    book = service()
    assert book.do("NOTICE MARK", book.do("NOTICE LEASE", "run", 1), "down after", mark) == 1
    assert kinds(book, "5" * (misses - 1)) == ""
    assert kinds(book, "5") == "down"


def test_one_node_alone_announces_no_certificate() -> None:
    book = service()
    judge(book, a="c++")
    assert kinds(book) == ""
    judge(book, a="cc+")
    assert rows(book)[0][2:5] == ["certificate", "a", 13]
    assert "200 (certificate expires soon)" in book.info("a")["why"] and book.info("a")["balance"] == 20


def test_a_service_that_is_steady_or_retired_is_forgotten() -> None:
    book = service()
    kinds(book, "c55" + STEADY)
    assert not book.ledger.notices.watched
    kinds(book, "55")
    book.ok("FOLLOWER RETIRE", "a")
    assert book.read("NOTICE FAILING", 0) == [0, []]


def test_a_service_that_leaves_in_its_turn_is_not_up_again() -> None:
    book = service()
    kinds(book, "55")
    book.open()
    book.ok("FOLLOWER LEAVE", "a")
    close(book, {"a": "+++"})
    assert (book.info("a")["health"], kinds(book)) == ("down", "down")


def test_version_8_notes_none_of_this() -> None:
    book = service(rules=8)
    assert kinds(book, "55+ffff") == ""
    assert not book.ledger.notices.watched and not book.ledger.notices.unmeasured


@pytest.mark.parametrize(
    ("a", "b", "cause", "services"),
    [
        ("ttt", "ttt", "dark", 2),
        ("fff", "+++", "forbidden", 1),
        ("+bb", "+++", "overloaded", 1),
        ("+??", "+??", "overloaded", 2),
        ("+5", "++", "split", 1),
    ],
)
def test_unmeasured_services_are_noted_once_and_so_is_the_end(
    a: str, b: str, cause: str, services: int
) -> None:
    book, well = service(), "+" * len(a)
    check(book, "b")
    for _ in range(2):
        judge(book, a=a, b=b)
    assert kinds(book) == book.ledger.notices.lasting_unmeasured() == ""
    for _ in range(3):
        judge(book, a=a, b=b)
        judge(book, a=well, b=well)
    book = restored(book)
    assert [row[2:6] for row in rows(book)] == [["unmeasured", cause, services, 2]]
    assert book.ledger.notices.lasting_unmeasured() == f"{cause}={services}/2"
    for _ in range(2):
        judge(book, a=well, b=well)
    assert kinds(book) == "unmeasured measured" and book.ledger.notices.lasting_unmeasured() == ""


@pytest.mark.parametrize(
    ("rules", "wanted"), [(Rules.LATE_STARTS, ""), (Rules.LATE_STARTS - 1, "unmeasured")]
)
def test_starts_in_a_row_are_no_overload(rules: int, wanted: str) -> None:
    book = service(rules)
    for _ in range(4):
        book.open()
        book.term += 1
        close(book, {"a": "b??"})
    assert kinds(book) == wanted
    assert kinds(book, "bbb") == "unmeasured"


def test_a_cause_is_not_over_while_its_services_are_not_probed() -> None:
    book = service()
    assert kinds(book, "fffbbb") == "unmeasured unmeasured"
    book.ok("FLEET ANNOUNCE", "upgrade", "now", 8, "new disks")
    assert kinds(book, "????") == "unmeasured unmeasured"
    assert kinds(book, "++++") == "unmeasured unmeasured measured measured"


def test_in_a_large_fleet_one_forbidden_address_is_noted_and_one_busy_probe_is_not() -> None:
    book, others = service(), {f"s{n}": "+++" for n in range(30)}
    check(book, "b", *others)
    for _ in range(3):
        judge(book, a="fff", b="bbb", **others)
    assert [row[2:7] for row in rows(book)] == [["unmeasured", "forbidden", 1, 32, "a"]]


def spread_fleet(seen: dict[str, str]) -> Driver:
    """Run five turns of 50 services, of which each interval probes 10. All others are up."""
    book = Driver()
    book.take_office(turn_every=5)
    check(book, *(f"s{n}" for n in range(50)))
    for _ in range(25):
        book.open()
        close(book, {name: seen.get(name, "+++") for name in book.ledger.intervals.open.turns})
    return book


def test_unmeasured_services_are_counted_over_all_intervals_of_a_turn() -> None:
    book = spread_fleet(dict.fromkeys(("s0", "s1", "s2"), "fff"))
    assert [row[2:7] for row in rows(book)] == [["unmeasured", "forbidden", 3, 50, "s0 s1 s2"]]
    assert restored(book).ledger.notices.lasting_unmeasured() == "forbidden=3/50"


def test_one_busy_probe_in_a_small_interval_is_not_noted() -> None:
    assert kinds(spread_fleet({"s0": "bbb"})) == ""
