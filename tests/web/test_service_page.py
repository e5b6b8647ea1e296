"""A service's page in a real browser."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from playwright.sync_api import Page, expect

from super_node.checks.result import Result
from super_node.database.report import DatabaseUnreachableError
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.findings import FindingCode
from super_node.ledger.measurement.why import KEPT_TURNS
from super_node.ledger.turns.decision import FEWEST_TURNS
from super_node.runtime.rules import Rules
from super_node.web import history
from tests.ledger.findings_support import allow_maintenance, judge
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_interruptions import live
from tests.ledger.test_several_checks import set_check, turn
from tests.support.local_network import LocalNetwork
from tests.web import test_fleet_page
from tests.web.browsing import assert_accessible
from tests.web.served_ledger import ServedLedger, small_fleet
from tests.web.test_dashboard import EVIL, IN_TOKYO, LONG, NOW

pytestmark = pytest.mark.needs_tool("chromium")

POLL_MS = 5000


def line(**changes: Any) -> Any:
    """Return a line of MongoDB's report."""
    fields = {"turns": 5, "answered": 3, "excused": 0, "uptime_percent": 60.0, "unmeasured_percent": 0.0}
    return mock.Mock(points=20, _asdict=lambda: fields | changes)


@dataclass
class Database:
    """Stands in for database.report.Records."""

    periods: Sequence[Any] = (line(),) * 3
    newest: dict[str, Any] = field(default_factory=dict)
    stored_turns: Sequence[dict[str, Any]] = ()

    def record(self, *_: object) -> Database:
        return self

    def turns(self, _name: str, before: int, count: int, _tenure: object) -> list[dict[str, Any]]:
        return [each for each in self.stored_turns if each["interval"] < before][:count]

    def daily_uptime(self, names: Sequence[str], _begin: object, count: int) -> dict[str, Any]:
        return {names[0]: [(1, 1)] * count}


def checked() -> Driver:
    """A ledger in which `web` has a check and the weight 3."""
    book = Driver()
    book.take_office("node-1", "node-2")
    allow_maintenance(book)
    book.ok("FOLLOWER CHECK", "web", f"https://web.example/{LONG}<b>", "TEXT", EVIL, "WITHIN", 150, "CERT", 7)
    book.ok("FOLLOWER WEIGHT", "web", 3)
    return book


def visit(page: Page, book: Driver, name: str, database: Any = None) -> ServedLedger:
    served = ServedLedger(book, records=database, settings=IN_TOKYO)
    test_fleet_page.visit(page, served, f"/f/{name}")
    return served


def test_a_large_weight_is_shown_with_every_digit(page: Page) -> None:
    book = checked()
    book.ok("FOLLOWER WEIGHT", "web", 10**18 - 1)
    visit(page, book, "web")
    expect(page.locator("#rules")).to_contain_text("999,999,999,999,999,999")
    expect(page.locator("#rules")).to_contain_text("1,000,000,000 points")


def test_an_owner_reads_what_each_node_saw(page: Page) -> None:
    book = checked()
    book.ok("FOLLOWER AWAY", "web", "+4", 2, EVIL)
    book.ok("FOLLOWER AWAY", "web", "+9000", 1798, "new disks")
    for seen in ("+++", "55+", "???", "+t?", "+++"):
        judge(book, web=seen)
    page.set_viewport_size({"width": 360, "height": 640})
    visit(page, book, "web")
    expect(page.locator("#check")).to_have_text(
        f"https://web.example/{LONG}<b> must respond with a status from 200 to 299 and the text “{EVIL}” "
        "within 150 ms. Its certificate must be valid for at least 7 more days."
    )
    expect(page.locator("#last-miss")).to_contain_text(
        "(node 3: 200 in 84 ms; 1 and 2: wrong status 500 (HTTP) in 84 ms)"
    )
    expect(page.locator("#reasons li")).to_contain_text(
        ["excused: too few nodes", f"excused: maintenance: {EVIL}", "(HTTP) in 84 ms). −15 points"]
    )
    expect(page.locator("#findings tbody tr").nth(1).locator("td")).to_have_text(
        [
            re.compile(r"^200 in 84 mschecked \d\d:.* JST$"),
            re.compile(r"^after 84 ms: no answer to the connection attempt \(not counted"),
            "no word",
        ]
    )
    expect(page.locator("#away li")).to_contain_text(["Completed", "Planned"])
    expect(page.locator("#budget")).to_contain_text("left this month: 30 min of 1 h.")
    expect(page.locator("#rules")).to_contain_text(
        "weight 3. An answered turn earns 30 points, and a missed turn costs 15."
    )
    picture = page.get_by_role("img", name="4 checks due, 1 failed; mean 84 ms")
    assert [picture.locator(part).count() for part in (".missed", ".away", ".limit")] == [1, 1, 1]
    expect(page.locator(".scale span")).to_have_text(["200 ms", "100 ms", "0 ms"])
    assert float(picture.locator(".limit").get_attribute("y1") or 0) == 25
    assert page.locator("main img, b").count() == 0
    assert_accessible(page)


def test_the_options_of_a_check_are_shown_as_text(page: Page, tmp_path: Path) -> None:
    book = checked()
    options = ("BODY", EVIL, "HEADER", "Key", "secret", "JSON", "$.a", "==", EVIL, "FRESH", "$.b", 0)
    book.ok("FOLLOWER CHECK", "web", "https://me:secret@web.example/", *options, "REDIRECTS", 1)
    book.ok("FOLLOWER CHECK", "cache", "tcp://a:1", "SEND", "PING\r\n", "TEXT", "PONG")
    test_fleet_page.visit(page, ServedLedger(book, tmp_path), "/f/web", "admin")
    expect(page.locator("#check")).to_have_text(
        "https://web.example/ must respond with a status from 200 to 299. "
        f"The response must satisfy $.a == {EVIL}. "
        "The number at $.b may be at most 0 behind the median of comparable services. "
        f"The request is POST with the body {EVIL} and the header Key and a user and password. "
        "The check follows up to 1 redirect."
    )
    test_fleet_page.visit(page, ServedLedger(book, tmp_path), "/f/cache", "admin")
    expect(page.locator("#check")).to_have_text(
        'tcp://a:1 must accept a connection and send the text “PONG”. The check first sends "PING\\r\\n".'
    )


def test_mongodb_explains_the_turns_that_the_ledger_does_not(page: Page) -> None:
    book = checked()
    judge(book, web="555")
    stored = json.loads(book.read("~FOLLOWER", "web"))["history"]
    for _ in range(KEPT_TURNS):
        judge(book, web="+++")
    visit(page, book, "web", Database(stored_turns=stored))
    expect(page.locator("#reasons")).to_contain_text("1 turn missed (nodes 1, 2 and 3: wrong status 500")


def test_nobody_is_told_to_join_who_has_no_program(page: Page) -> None:
    book = checked()
    book.ok("FOLLOWER AWAY", "web", "now", 2, "new disks")
    visit(page, book, "web")
    expect(page.locator("#health")).to_contain_text("In maintenance until")
    for _ in range(4):
        judge(book, web="rrr")
    for name in ("web", "node-2"):
        visit(page, book, name)
        expect(page.locator("#seen")).to_contain_text("nor loses points until a probe passes after")
        assert not re.search("join|run version", page.locator("body").inner_text())
    book.ok("FOLLOWER LEAVE", "web")
    visit(page, book, "web")
    expect(page.locator("#next")).to_have_text(
        "No turns until it joins again, or an admin sets its health check again"
    )


def test_a_banned_service_waits_for_a_probe_after_its_cooldown(page: Page) -> None:
    book = checked()
    for _ in range(3):
        judge(book, web="rrr")
    book.at_ms += 600_000
    judge(book, web="rrr")
    visit(page, book, "web")
    expect(page.locator("#health")).to_contain_text("Down since")
    expect(page.locator("#seen")).to_contain_text("Banned, because it missed too many turns in a row")
    expect(page.locator("#next")).to_have_text("No points until a probe passes")
    expect(page.locator("#reasons li").first).to_contain_text("1 turn excused: banned")
    expect(page.locator("#times-caption")).to_contain_text("4 checks due, 4 failed")


def test_a_reason_that_names_one_of_several_checks_is_readable_on_a_phone(page: Page) -> None:
    book, url = checked(), f"wss://rpc.example/{'asset-hub-' * 6}"
    set_check(book, f"CHECK icmp://a AND {url}")
    turn(book, Result(FindingCode.PASSED), Result(FindingCode.NO_UPGRADE, 502))
    page.set_viewport_size({"width": 360, "height": 640})
    visit(page, book, "svc")
    expect(page.locator("#check li code")).to_have_text(["icmp://a", url])
    expect(page.locator("#seen")).to_contain_text(url)
    expect(page.locator("#health")).not_to_contain_text(url)
    page.locator("#findings summary").click()
    expect(page.locator("#findings td").first).to_have_css("width", re.compile(r"^29\d"))


def test_an_owner_reads_uptime_and_outages(page: Page) -> None:
    book = checked()
    for seen in ("+++", "rrr", "rrr", "+++", "???", "555"):
        judge(book, web=seen)
    visit(page, book, "web")
    expect(page.locator("#health")).to_contain_text("Down since")
    expect(page.locator("#outages span")).to_contain_text(
        ["less than a minute so far: wrong status 500", "less than a minute: connection refused"]
    )
    expect(page.locator("#percentages dd")).to_have_text(["40.00%16.67% not checked"] * 3)
    expect(page.get_by_role("img", name="Down under 1 h: 1 day. Not measured: 89 days")).to_be_visible()
    book.ledger.known("web").daily = b""  # as before the upgrade
    week = line(uptime_percent=99.99, unmeasured_percent=0.01, uptime_basis="mixed")
    visit(page, book, "web", Database([line(), week, line(uptime_percent=None, unmeasured_percent=100.0)]))
    expect(page.locator("#percentages dd")).to_have_text(
        ["99.99%0.01% not checkedpartly by number of checks", "–100.00% not checked"]
    )
    visit(page, book, "web")  # without MongoDB: the ledger's total
    expect(page.locator("#percentages dd")).to_have_text(["40.00%16.67% not checked"])


def test_leaving_is_downtime_and_retirement_is_not(page: Page) -> None:
    book = checked()
    for command, status, outlook in (
        ("FOLLOWER LEAVE", "it left, or an admin removed it", "This time counts as downtime."),
        ("FOLLOWER RETIRE", "Retired", "until the operator adds it again. This time is not counted."),
    ):
        book.ok(command, "web")
        visit(page, book, "web")
        expect(page.locator("#health")).to_contain_text(status)
        expect(page.locator("#seen")).to_contain_text(outlook)


def test_before_time_is_counted_a_ban_expires_and_there_is_no_uptime(page: Page) -> None:
    book = Driver()
    book.rules = Rules.UPTIME - 1
    book.take_office()
    book.ok("FOLLOWER CHECK", "web", "tcp://a:1")
    for _ in range(3):
        judge(book, web="rrr")
    visit(page, book, "web", Database())
    expect(page.locator("#seen")).to_contain_text("The ban expires in 10 min.")
    expect(page.locator("#points")).to_contain_text("7 days")
    expect(page.locator("#uptime")).to_be_hidden()


def test_a_page_under_older_rules_has_neither_tests_nor_maintenance(page: Page) -> None:
    book = Driver()
    book.rules = 7
    book.take_office("node-1")
    book.round()
    visit(page, book, "node-1")
    expect(page.locator("#rules")).to_contain_text("The leader pings this node")
    expect(page.locator("#reasons")).to_contain_text("1 turn missed: the node did not respond to pings")
    assert not page.locator("#tests").is_visible() and not page.locator("#maintenance").is_visible()


def test_an_owner_reads_why_a_follower_that_reports_has_lost_points(page: Page) -> None:
    book = Driver()
    book.take_office(ban_threshold=10)
    book.join("w-1")
    book.ok("FOLLOWER SET", "w-1", "NAME", EVIL)
    for answering in (["w-1"], [], []):
        book.round(*answering)
    visit(page, book, "w-1", Database())
    expect(page.locator("#place")).to_have_text(EVIL)
    expect(page.locator("#seen")).to_contain_text("8 more misses in a row would result in a ban")
    expect(page.locator("#turns li")).to_have_count(3)
    expect(page.locator("#reasons")).to_contain_text("2 turns missed: no report arrived")
    expect(page.locator("#points")).to_contain_text("7 days+20")
    expect(page.locator("#rules")).to_contain_text(f"more than 30% of at least {FEWEST_TURNS} turns")
    expect(page.get_by_role("img", name="Down under 1 h: 1 day. Down 1 h or more: 88 days")).to_be_visible()
    assert page.locator("main img").count() == 0
    assert re.findall(r"\d:\d\d:\d\d(?! JST)", page.content()) == []
    visit(page, book, "w-1")
    expect(page.locator("#days")).to_have_text("The daily uptime is missing: this node has no database.")


def test_an_owner_reads_what_became_of_its_points(page: Page) -> None:
    claims = [
        {"id": "11", "payout": "11", "amount": 40, "paid_at": NOW, "state": "paid"},
        {"id": "12", "payout": "12", "amount": 50, "state": "waiting"},
        {"id": "13", "payout": "13", "amount": 60, "state": "undone"},
        {"id": "13 (undone)", "payout": "13", "amount": -60},
        {"id": "bill", "payout": "", "amount": 80, "state": "paid", "paid_at": NOW},
        {"id": "old", "amount": 90, "state": None},
    ]
    newest = {
        "claims": [{"at": NOW - n, "accepted": True, **each} for n, each in enumerate(claims)],
        "adjustments": [{"at": NOW + 1, "amount": 25, "reason": EVIL}],
        "bans": [{"from": NOW - 99, "until": NOW, "reason": "spam", "ended_by": "pardon: a mistake"}],
    }
    visit(page, checked(), "web", Database(newest=newest))
    expect(page.locator("#record li span")).to_have_text(
        [
            f"Adjusted by +25: {EVIL}",
            "Payout marked as paid 18 Dec 2025, 04:33 JST: 40 points (payout 11)",
            "Claimed, payment pending: 50 points (payout 12)",
            "Claimed, then undone: 60 points (payout 13)",
            "Payout 13 was undone: 60 points given back",
            "Paid 18 Dec 2025, 04:33 JST: 80 points (bill)",
            "Claimed: 90 points (old)",
            re.compile("out of turn. Ended by a pardon: a mistake$"),
        ]
    )


def test_an_owner_pages_through_earlier_turns(page: Page, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "TURNS_A_PAGE", 2)
    missed = {"outcome": "missed", "delta": -5, "closed_at": NOW, "excuse": None}
    visit(
        page, live("+" * 40), "web", Database(stored_turns=[{"interval": n, **missed} for n in (9, 8, 7, 5)])
    )
    for reason in ("2 turns missed", "1 turn missed"):
        page.get_by_role("link", name="Earlier turns").click()
        expect(page.locator("#reasons")).to_contain_text(reason)
    expect(page.locator("#kept")).to_contain_text("No earlier turns are stored.")


def test_the_page_does_not_wait_for_mongodb(page: Page) -> None:
    gave_up = threading.Event()

    def hang(*_: object) -> None:
        gave_up.wait(60)
        raise DatabaseUnreachableError

    visit(page, live("+"), "web", mock.Mock(record=hang))
    expect(page.locator("#record")).to_contain_text("has not responded yet")
    gave_up.set()
    expect(page.locator("#record")).to_contain_text(DatabaseUnreachableError().public)


def test_an_outage_is_listed_once_across_restarts(page: Page) -> None:
    book = live("+rr ?r r")
    served = visit(page, book, "web")
    expect(page.locator("#outages span")).to_have_text(
        ["Down for less than a minute so far: connection refused"]
    )
    expect(page.locator("#outages small")).to_contain_text("not checked for 2 h")
    expect(page.locator("#health")).to_contain_text(page.locator("#outages time").inner_text())
    assert served.json("fleet")["outages"][0]["since"] == book.info("web")["outages"][-1]["from"]


def test_response_times_have_three_ranges_without_mongodb(page: Page) -> None:
    book = checked()
    for took_ms in [100] * 10 + [20] * 70:
        book.at_ms += DAY_MS // 2 - 2000
        judge(book, took_ms, web="+++")
    visit(page, book, "web")
    for link, caption in (
        ("Month", "30 days (UTC) measured: mean 20 ms"),
        ("90 days", "40 days (UTC) measured: mean 30 ms, slowest day 100 ms"),
        ("Day", "2 checks due, 0 failed; mean 20 ms"),
    ):
        page.get_by_role("link", name=link, exact=True).click()
        expect(page.get_by_role("img", name=caption)).to_be_visible()


def test_a_refresh_keeps_the_focus_and_a_failed_refresh_keeps_the_figures(page: Page) -> None:
    book = live("+")
    page.clock.install()
    visit(page, book, "web")
    page.locator("#scoring summary").press("Enter")
    judge(book, web="rrr")
    book.ok("FOLLOWER WEIGHT", "web", 7)
    page.clock.fast_forward(POLL_MS)
    expect(page.locator("#headline .badge")).to_have_text("Down")
    expect(page.locator("#scoring summary")).to_be_focused()
    expect(page.locator("#rules")).to_be_hidden()
    expect(page.locator("#changes")).not_to_contain_text("1 → 7")
    page.clock.fast_forward(60_000)
    expect(page.locator("#changes")).to_contain_text("1 → 7")
    page.route("**/f/web", lambda route: route.abort())
    page.clock.fast_forward(POLL_MS)
    expect(page.locator("#stale")).to_contain_text("This node is unreachable")
    expect(page.locator("#outages")).to_contain_text("connection refused")


def test_a_visitor_without_a_login_gets_no_more_than_from_the_api() -> None:
    book = checked()
    book.ok("FOLLOWER NOTIFY", "web", "ann@private.example")
    book.ok("FOLLOWER CHECK", "web", "https://web.example/?key=private.example", "BODY", "private.example")
    assert b"private.example" not in ServedLedger(book).get("/f/web").body


@pytest.mark.parametrize("rules", [Rules.OWNERS, Rules.BOOKS])
def test_an_owners_pages_open_during_an_upgrade(tmp_path: Path, rules: int) -> None:
    served = ServedLedger(small_fleet(rules), tmp_path)
    assert b"Down since" in served.get("/f/db", "ann").body
    assert b"1 of 2 services is down" in served.get("/o/ann", "ann").body


def test_a_turn_without_a_report_is_awaited(local: LocalNetwork) -> None:
    local.cluster.ok("OWNER", "SET", "ann")
    local.cluster.ok("FOLLOWER", "SET", "roof", "ENROLL", "OWNER", "ann")
    local.cluster.open_interval()
    assert "waiting for a report" in local.visitor().get("/f/roof").text
