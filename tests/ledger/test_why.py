"""Which node saw what and when; response times."""

from __future__ import annotations

import re

import pytest

from super_node.ledger.measurement.descriptions import describe
from super_node.ledger.measurement.findings import FAILED, Fault, FindingCode, pack
from super_node.ledger.measurement.observations import median_ms
from super_node.ledger.measurement.response_times import last_day, with_turn
from super_node.ledger.measurement.why import KEPT_TURNS, Trail, Why
from tests.ledger.findings_support import check, judge
from tests.ledger.ledger_driver import Driver

DAY_MS = 86_400_000


def why(*found: tuple[FindingCode, int, int], at_ms: int = 0) -> Why:
    return Why(
        1, at_ms, None, {n: pack(saw, number, 0, ms) for n, (saw, number, ms) in enumerate(found, 1)}, []
    )


def test_follower_info_says_which_node_saw_what_and_when(book: Driver) -> None:
    check(book, "a", "b")
    opened_at = book.at_ms
    judge(book, a="+r+", b="++?")
    assert book.info("a")["why"] == "node 2: connection refused; 1 and 3: 200 in 84 ms"
    assert book.info("b")["seen"][1:] == [
        {"node": 2, "at": opened_at + 200, "code": "status", "saw": "200", "ms": 84},
        {"node": 3, "at": None, "code": "nothing", "saw": "no word", "ms": None},
    ]


def test_it_says_who_was_not_counted(book: Driver) -> None:
    check(book, "a")
    judge(book, a="+tt")
    assert book.info("a")["why"] == (
        "node 1: 200 in 84 ms; 2 and 3: no answer to the connection attempt in 84 ms "
        "(not counted: it reached nothing); excused: too few nodes could test it, or they were split"
    )


def test_the_last_miss_stays_however_long_ago(book: Driver) -> None:
    check(book, "a")
    opened_at = book.at_ms
    judge(book, a="555")
    for _ in range(KEPT_TURNS + 1):
        judge(book, a="+++")
    miss = {"interval": 1, "at": opened_at, "why": "nodes 1, 2 and 3: wrong status 500 (HTTP) in 84 ms"}
    assert (book.info("a")["last_miss"], len(book.ledger.trails["a"].latest)) == (miss, KEPT_TURNS)


def test_every_code_has_words_of_its_own() -> None:
    assert len({why((saw, 1, 1)).sentence() for saw in FindingCode}) == len(FindingCode)
    assert why((FindingCode.BAD_CERTIFICATE, 10, 1)).sentence() == "node 1: the certificate has expired (TLS)"
    assert (
        why((FindingCode.STATUS, 200, 91), (FindingCode.STATUS, 200, 84)).sentence()
        == "nodes 1 and 2: 200 in 84 to 91 ms"
    )


def test_every_failure_of_a_probe_names_its_layer() -> None:
    for saw in FAILED - {
        FindingCode.NO_PONG,
        FindingCode.UNMET,
        FindingCode.BEHIND,
    }:  # the last two are conditions of any type
        for number in (0, *Fault, 62, 302, 500, 0xFFFF):
            assert re.search("DNS|connection|TLS|HTTP|WebSocket|gRPC", describe(saw, number)[1]), (
                saw,
                number,
            )
    assert "REDIRECTS" in describe(FindingCode.WRONG_STATUS, 302)[1]


def test_version_8_keeps_its_words_and_knows_no_new_code() -> None:
    found = why(
        (FindingCode.WRONG_STATUS, 302, 5),
        (FindingCode.BAD_CERTIFICATE, 10, 1),
        (FindingCode.WRONG_JSON, 1, 1),
    )
    assert (
        found.sentence(rules=8)
        == "node 1: wrong status 302 in 5 ms; 2: the certificate has expired; 3: no word"
    )


def test_a_probe_in_the_previous_tail_has_its_own_time() -> None:
    assert Why(1, 60_000, None, {1: pack(FindingCode.STATUS, 200, -3000, 1)}, []).seen()[0]["at"] == 57_000


def test_a_turn_s_time_is_the_median_of_the_right_answers() -> None:
    trail = Trail()
    found = (
        (FindingCode.STATUS, 200, 10),
        (FindingCode.SLOW, 200, 900),
        (FindingCode.STATUS, 200, 30),
        (FindingCode.TIMEOUT, 0, 5000),
    )
    trail.points = with_turn(trail.points, 0, False, median_ms(why(*found).found))
    trail.points = with_turn(trail.points, 60_000, True, median_ms(why((FindingCode.REFUSED, 0, 1)).found))
    assert last_day(trail.points, 60_000) == [
        {"at": 0, "turns": 1, "missed": 0, "mean_ms": 30, "longest_ms": 30},
        {"at": 60_000, "turns": 1, "missed": 1, "mean_ms": None, "longest_ms": None},
    ]


@pytest.mark.parametrize("interval_ms", [10_000, 60_000])
def test_a_day_is_kept_in_few_points(interval_ms: int) -> None:
    trail, most = Trail(), 0
    for at_ms in range(0, 2 * DAY_MS, interval_ms):
        trail.points = with_turn(trail.points, at_ms, False, 50)
        most = max(most, len(trail.points))
    points = last_day(trail.points, 2 * DAY_MS)
    assert most <= 200 * 20 and len(points) <= 96
    assert 0 <= DAY_MS - sum(each["turns"] for each in points) * interval_ms <= 1_000_000
    assert {each["mean_ms"] for each in points} == {50}
    assert last_day(trail.points, 3 * DAY_MS) == []
