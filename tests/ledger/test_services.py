"""How FOLLOWER CHECK and WEIGHT change a follower's pay."""

from __future__ import annotations

from typing import Any
from unittest.mock import patch

import bson
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.database.documents import row_document
from super_node.ledger.enrollment import admission, services
from super_node.ledger.enrollment.terms import MAX_POINTS
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Findings
from super_node.ledger.measurement.intervals import PIECE
from super_node.ledger.projection import next_batch
from tests.ledger.findings_support import check, close, judge, last
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.test_away import budget
from tests.ledger.test_properties import few
from tests.ledger.test_snapshot import restored


def test_a_check_admits_a_follower_that_is_paid_without_a_word_of_its_own(book: Driver) -> None:
    book.ok(
        "FOLLOWER CHECK", "a", "https://a.example/x", "text", "fine", "WITHIN", 500, "CERT", 7, "STATUS", 204
    )
    judge(book, a="+r+")
    info = book.info("a")
    assert (info["state"], info["balance"]) == ("active", 10)
    assert info["check"] == {
        "url": "https://a.example/x",
        "status": 204,
        "text": "fine",
        "within_ms": 500,
        "certificate_days": 7,
        **dict.fromkeys(("method", "body", "json", "fresh", "send")),
        "headers": [],
        "credentials": 0,
        "redirects": 0,
        "secrets_lost": 0,
    }


@pytest.mark.parametrize(
    ("url", "target"),
    [
        ("http://a.example", ("http", "a.example", 80, "/")),
        ("HTTPS://A.example.:8443/P/%41?q=/", ("https", "a.example.", 8443, "/P/%41?q=/")),
        ("https://10.0.0.1?q", ("https", "10.0.0.1", 443, "/?q")),
        ("http://h//twice", ("http", "h", 80, "//twice")),
        ("tcp://[2001:DB8::1]:25565", ("tcp", "2001:db8::1", 25565, "/")),
    ],
)
def test_urls_that_are_taken(book: Driver, url: str, target: tuple[Any, ...]) -> None:
    book.ok("FOLLOWER CHECK", "a", url)
    assert Check(book.info("a")["check"]["url"]).target == target


@pytest.mark.parametrize(
    "words",
    [
        *(
            "a.example",
            "ftp://a",
            "file:///x",
            "http://",
            "tcp://me:secret@a:1",
        ),
        *(
            "http://a:0",
            "http://a:65536",
            "tcp://a",
            "tcp://a:1/x",
            "http://a/\r\nX:y",
            "http://a/\n",
            "http://[x]/",
        ),
        *(
            "http://a/" + "x" * 1024,
            "OFF STATUS 200",
            "http://a CERT 7",
            "tcp://a:1 STATUS 200",
            "http://a STATUS",
        ),
        *("http://a STATUS 99", "http://a WITHIN 0", "http://a WITHIN 30001", "http://a TEXT " + "x" * 257),
    ],
)
def test_a_check_that_is_refused_changes_nothing(book: Driver, words: str) -> None:
    before = book.digest()
    reply = str(book.do("FOLLOWER CHECK", "a", *words.split(" ")))
    assert reply.startswith("ERR") and "secret" not in reply
    assert book.digest() == before


def test_only_so_many_followers_have_a_check(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(services, "MAX_CHECKS", 2)
    check(book, "a", "b", "a")
    assert "OFF" in str(book.do("FOLLOWER CHECK", "c", "http://c"))
    book.ok("FOLLOWER CHECK", "a", "off")
    check(book, "c")


def test_a_report_does_not_pay_for_a_service_that_is_down_but_keeps_its_data(book: Driver) -> None:
    check(book, "a", "b")
    book.open()
    book.report("a", "b", data=b"load 3")
    close(book, {"a": "555", "b": "+++"})
    assert [last(book, name) for name in "ab"] == [("missed", -5), ("hit", 10)]
    assert [(row.node, row.data) for row in next_batch(book.ledger, 99).intervals] == [
        ("a", b"load 3"),
        ("b", b"load 3"),
    ]


def test_terms_count_from_the_next_interval_on(book: Driver) -> None:
    book.join("a")
    book.open()
    check(book, "a")
    book.ok("FOLLOWER WEIGHT", "a", 3)
    book.report("a")
    assert services.to_test(book.ledger, book.ledger.intervals.open) == {}
    close(book, {"a": "555"})
    assert last(book, "a") == ("hit", 10)
    book.open()
    book.ok("FOLLOWER CHECK", "a", "OFF")
    book.ok("FOLLOWER WEIGHT", "a", 7)
    book.report("a")
    assert list(services.to_test(book.ledger, book.ledger.intervals.open)) == ["a"]
    close(book, {"a": "555"})
    assert last(book, "a") == ("missed", -15)
    book.round("a")
    assert (last(book, "a"), book.info("a")["why"]) == (("hit", 70), None)
    assert book.events("rewards:a")[-1] == "3 hit 70 65"


@under_rules(8)
def test_a_service_is_warned_banned_and_admitted_again_by_itself(book: Driver) -> None:
    check(book, "a", "b")
    for _ in range(3):
        judge(book, a="rrr", b="rrr")
    assert "warning misses 2 of 3" in book.events("rewards:a")
    book.ok("FOLLOWER LEAVE", "b")
    check(book, "a")
    judge(book)
    assert book.info("a")["state"] == "banned", "a new check is no way round the ban"
    book.at_ms += 600_000
    judge(book, a="+++")
    assert (last(book, "a"), book.info("b")["state"]) == (("hit", 10), "banned")


@under_rules(8)
def test_a_crowd_comes_back_from_its_ban_in_pieces(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "PIECE", 2)
    check(book, *"cab")
    for _ in range(3):
        judge(book, **dict.fromkeys("cab", "rrr"))
    book.at_ms += 600_000
    judge(book)
    assert [book.info(name)["state"] for name in "cab"] == ["active", "active", "banned"]
    judge(book)
    assert book.info("b")["state"] == "active"


def test_an_excused_interval_excuses_services_and_still_pays_them(book: Driver) -> None:
    check(book, "a", "b")
    book.open()
    close(book, {"a": "555", "b": "+++"}, excused=1)
    assert [last(book, name) for name in "ab"] == [("excused", 0), ("hit", 10)]
    assert book.info("a")["why"].endswith("excused: there was no quorum")


def test_turns_that_nobody_could_test_neither_excuse_others_nor_water_their_misses_down(book: Driver) -> None:
    names = [f"w{n}" for n in range(20)]
    check(book, *names)
    judge(book, **dict.fromkeys(names, "fff") | dict.fromkeys(names[:10], "+++") | {"w0": "555"})
    assert [last(book, name)[0] for name in ("w0", "w1", "w10")] == ["missed", "hit", "excused"]
    assert book.ledger.events.undecided == 10
    judge(book, **dict.fromkeys(names[:10], "+++") | dict.fromkeys(names[:4], "555"))
    assert book.info("w0")["why"].endswith("excused: 4 of 10 missed it")


def test_a_crowd_of_dead_services_is_not_excused_for_ever_even_if_it_reports(book: Driver) -> None:
    names = [f"w{n}" for n in range(10)]
    check(book, *names)
    seen = []
    for _ in range(4):
        book.open()
        book.report(*names[::2])
        close(book, dict.fromkeys(names, "+++") | dict.fromkeys(names[:5], "555"))
        seen.append({last(book, name)[0] for name in names[:5]})
    assert seen == [{"excused"}] * 3 + [{"missed"}]


def test_members_are_judged_by_the_findings_and_the_leader_by_its_entry() -> None:
    book = Driver()
    book.take_office("node-1", "node-2", "node-3")
    book.ok("FOLLOWER WEIGHT", "node-3", 2)
    assert str(book.do("FOLLOWER CHECK", "node-3", "http://a")).startswith("ERR")
    book.open()
    close(book, {"node-1": "???", "node-2": "n?n", "node-3": "np?"}, "node-1")
    assert [last(book, f"node-{n}") for n in (1, 2, 3)] == [("hit", 10), ("missed", -5), ("hit", 20)]
    assert book.info("node-3")["why"] == "node 1: no answer to pings; 2: ping answered in 84 ms"


def test_a_weight_can_be_a_stake_and_its_points_are_capped(book: Driver) -> None:
    book.join("a", "b")
    assert str(book.do("FOLLOWER WEIGHT", "a", 10**18 + 1)).startswith("ERR")
    book.ok("FOLLOWER WEIGHT", "a", 10**18)
    book.ok("FOLLOWER SET", "b", "WEIGHT", "999,999,999,999,999,999")
    book.round("a")
    assert [(book.info(each)["weight"], book.info(each)["balance"]) for each in "ab"] == [
        (10**18, MAX_POINTS),
        (10**18 - 1, -MAX_POINTS),
    ]
    closed = book.ledger.intervals.closed[book.interval]
    assert closed.earned < 2 * MAX_POINTS and closed.penalties < 2 * MAX_POINTS
    assert restored(book).digest() == book.digest()
    document = bson.decode(bson.encode(row_document(book.ledger.terms.of("b"))[1]))
    assert document["weight"] == 10**18 - 1


@under_rules(9)
def test_rules_9_keep_their_largest_weight(book: Driver) -> None:
    book.join("a")
    assert "(1 to 1000000)" in str(book.do("FOLLOWER WEIGHT", "a", 10**6 + 1))


@under_rules(9)
def test_no_turn_is_worth_more_than_without_a_weight_it_could_be(book: Driver) -> None:
    book.take_office(reward=10**6, penalty=10)
    book.join("a")
    assert "1000" in str(book.do("FOLLOWER WEIGHT", "a", 1001))
    assert all(str(book.do("FOLLOWER WEIGHT", "a", n)).startswith("ERR") for n in (0, -1, "1.5"))
    assert str(book.do("FOLLOWER WEIGHT", "nobody", 2)).startswith("NOFOLLOWER")
    book.ok("FOLLOWER WEIGHT", "a", 1000)
    book.take_office(reward=10**9, penalty=10**9)
    book.round("a")
    book.round()
    assert [each[2] for each in book.info("a")["outcomes"]] == [-MAX_POINTS, MAX_POINTS]
    closed = book.ledger.intervals.closed
    assert (closed[1].earned, closed[2].penalties) == (MAX_POINTS, MAX_POINTS)


@pytest.mark.parametrize("data", [b"", b"\xc1", msgspec.msgpack.encode(Findings(["a"], {1: b"short"}))])
def test_findings_that_are_none_close_nothing(book: Driver, data: bytes) -> None:
    book.open()
    assert str(book.do("~CLOSE", 1, 1, 0, "FOUND", data)).startswith("ERR")
    close(book, {"stranger": "+++", "node-9": "ppp"})


def test_under_older_rules_follower_info_is_as_it_was(book: Driver) -> None:
    book.rules = 7
    book.join("a")
    assert "weight" not in book.info("a")


def test_a_large_interval_goes_on_from_a_snapshot_between_its_pieces(book: Driver) -> None:
    names = [f"w{n}" for n in range(PIECE + 2)]
    with patch("tests.ledger.ledger_driver.check_ledger"):  # after so many commands it would take long
        check(book, *names)
    book.ok("FOLLOWER WEIGHT", names[-1], 4)
    book.open()
    book.ok("~PIECE", 1)
    found = Findings.of(names, {1: dict.fromkeys(names, bytes([10]) + bytes(8))})
    book.close(b"FOUND", msgspec.msgpack.encode(found))
    book.ok("FOLLOWER WEIGHT", names[-1], 9)
    twin = restored(book)
    for each in (book, twin):
        each.ok("~PIECE", 1)
    assert (last(twin, names[-1]), twin.digest()) == (("hit", 40), book.digest())


_NAMES = [f"w{n}" for n in range(14)]
_name = st.sampled_from(_NAMES)
_commands = st.lists(
    st.tuples(st.just("FOLLOWER CHECK"), _name, st.sampled_from(["OFF", "http://a"]))
    | st.tuples(st.just("FOLLOWER WEIGHT"), _name, st.integers(1, 9))
    | st.tuples(
        st.just("FOLLOWER AWAY"), _name, st.sampled_from(["now", "+3"]), st.integers(1, 5), st.just("x")
    )
    | st.tuples(st.sampled_from(["FOLLOWER BACK", "FOLLOWER LEAVE"]), _name),
    max_size=8,
)
_seen = st.dictionaries(_name, st.sampled_from(["+++", "555", "+r?", "ttt"]), min_size=5)


@few
@given(st.lists(st.tuples(_commands, st.sets(_name), _seen), min_size=4, max_size=10))
def test_each_summary_is_the_sum_of_its_outcomes(rounds: list[tuple[Any, ...]]) -> None:
    book = Driver()
    book.take_office(ban_threshold=2, ban_cooldown_s=1)
    budget(book)
    book.join(*_NAMES)
    check(book, *_NAMES[:7])
    for commands, reporting, seen in rounds:
        book.open()
        for words in (
            *commands,
            *(("FOLLOWER REPORT", name, book.interval, "") for name in sorted(reporting)),
        ):
            book.do(*words)
        close(book, seen)
    rows = next_batch(book.ledger, 10**6).intervals
    for number, closed in book.ledger.intervals.closed.items():
        hit, missed, excused = (
            [row.delta for row in rows if (row.interval, row.outcome) == (number, outcome)]
            for outcome in ("hit", "missed", "excused")
        )
        assert (closed.answered, closed.missed, closed.excused) == (len(hit), len(missed), len(excused))
        assert (closed.earned, closed.penalties, 0) == (sum(hit), -sum(missed), sum(excused))
    assert restored(book).digest() == book.digest()
