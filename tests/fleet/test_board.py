"""The board, and the scan that makes it."""

from __future__ import annotations

import random

from super_node.clients.request import ClientRequest
from super_node.fleet.board import FOLLOWERS_PER_ITERATION, BoardScan
from super_node.ledger.measurement.uptime import Totals
from super_node.runtime.rules import Rules
from tests.ledger.findings_support import allow_maintenance, check, judge
from tests.ledger.ledger_driver import Driver
from tests.ledger.periods_support import TIMES, plan, shares
from tests.web.served_ledger import scanned, small_fleet


def test_a_row_tells_the_health_its_reason_and_the_period() -> None:
    book = small_fleet()
    board = scanned(book)
    rows = {row.id: row for row in board.rows}
    assert {name: (row.health, row.response_ms) for name, row in rows.items()} == {
        "api": ("up", 84),
        "db": ("down", None),
        "web-10": ("unknown", None),
        "web-9": ("up", 84),
        "mail": ("maintenance", None),
        "old": ("retired", None),
    }
    db = rows["db"]
    assert (db.name, db.owner, db.group, db.why) == ("Main database", "ann", "south", "connection refused")
    assert (db.since, db.times) == (book.at_ms - 2000, Totals(6000, 2000))
    assert rows["mail"].why == "new disks" and "checks.networks" in str(rows["web-10"].why)
    assert board.summary.counts == {"up": 2, "down": 1, "maintenance": 1, "unknown": 1, "retired": 1}
    assert board.summary.times == Totals(22_000, 2000, 8000, 8000)


def test_the_history_shows_what_an_excused_turn_was() -> None:
    book = Driver()
    book.take_office(ban_threshold=2)
    allow_maintenance(book)
    check(book, "web")
    judge(book, web="+++")
    judge(book, web="???")
    book.ok("FOLLOWER AWAY", "web", "now", 2, "new disks")
    for seen in ("rrr", "rrr", "rrr", "rrr"):  # the last turn is excused by the ban
        judge(book, web=seen)
    row = scanned(book).rows[0]
    judge(book, web="+++")  # changes no board that has been made
    assert [each.outcome for each in row.follower.latest_outcomes(1)] == ["excused"]
    assert row.history() == ["up", "unknown", "maintenance", "down", "down", "down"]


def test_the_history_goes_on_after_a_service_has_left() -> None:
    book = Driver()
    book.take_office(interval_ms=2000)
    book.join("a")
    book.round("a")
    book.ok("FOLLOWER LEAVE", "a")
    book.round()
    assert scanned(book).rows[0].history() == ["up", "down", "down"]
    book.at_ms += 10**9
    assert scanned(book).rows[0].history() == ["down"] * 32


def test_the_times_are_those_that_the_period_pays() -> None:
    chance, book = random.Random(37), Driver()
    book.take_office(ban_threshold=1000)
    plan(book, length_ms=7000, count=30)
    check(book, "a", "b")
    for _ in range(60):
        judge(book, **{name: chance.choice(("+++", "rrr", "???")) for name in "ab"})
        if chance.random() < 0.3:
            book.ok("FOLLOWER WEIGHT", chance.choice("ab"), chance.randint(1, 5))
        book.at_ms += chance.choice((0, 0, 900))
        board = scanned(book)
        assert board.period is not None
        paid = shares(book, board.period.number)
        for row in board.rows:
            own = [share for share in paid if share["follower"] == row.id]
            assert row.times == Totals(*(sum(share[name] for share in own) for name in TIMES))


def test_during_an_upgrade_the_last_turn_gives_the_health() -> None:
    book = Driver(rules=Rules.UPTIME - 1)
    book.take_office()
    book.join("a", "b")
    book.round("a")
    book.join("c")
    assert [(row.health, row.since) for row in scanned(book).rows] == [
        ("up", None),
        ("down", None),
        ("unknown", None),
    ]


def test_a_scan_takes_one_batch_at_a_time_and_answers_every_request() -> None:
    book = Driver()
    book.take_office("node-1")
    machine, answers = book.machine(), []
    for n in range(2 * FOLLOWERS_PER_ITERATION):
        book.ledger.followers.add_later(f"w-{n}", book.at_ms)
    scan = BoardScan(machine)
    assert not scan.advance() and scan.latest is None
    for more in (True, True, False):
        assert not answers
        scan.take(ClientRequest([[b"~BOARD"]], True, 3, answers.append), 0.0)
        assert scan.advance() is more
    assert (
        len(answers) == 3 and scan.latest is not None and len(scan.latest.rows) == 2 * FOLLOWERS_PER_ITERATION
    )
