"""The cluster's page and the services' pages in a real browser."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import pytest
from playwright.sync_api import Page, Request, Route, expect

from super_node.checks.result import Result
from super_node.ledger.measurement.findings import Saw
from super_node.ledger.measurement.why import KEPT_TURNS
from super_node.ledger.points.rewards import FEWEST_TURNS
from super_node.runtime.rules import Rules
from super_node.settings import PayoutSettings, Settings
from super_node.web.site import Site
from tests.ledger.findings_support import allow_maintenance, judge
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_several_checks import set_check, turn
from tests.support.cluster import running
from tests.support.followers import join
from tests.web import web_support

pytestmark = pytest.mark.needs_tool("chromium")

IN_TOKYO = Settings(payouts=PayoutSettings(timezone="Asia/Tokyo"))
NODE = "http://node.test"
CLUSTER = f"{NODE}/cluster"
EVIL = "<img src=x onerror=alert(1)>"
LONG = "w" * 64
POLL_MS = 2000  # the dashboard asks so often
NOW = 1_766_000_000_000  # ms
FIXED = {"me": {"owner": None, "whole_fleet": True}, "audit": {"before": None, "entries": []}}
RULES = {
    "interval_ms": 2000, "reward": 10, "penalty": 5, "ban_threshold": 10, "ban_cooldown_s": 600,
    "max_spam": 10, "follower_version": "1.0", "turn_every": 1, "excuse_above_percent": 30,
}  # fmt: skip


def member(node: int, role: str, **changes: Any) -> dict[str, Any]:
    return {
        "id": node, "role": role, "voter": True, "answers": True, "heard_s": 0.4, "behind": 0,
        "round_trip_ms": 0.3, "fsync_p99_ms": 1.2, "latency_p99_ms": 2.1, "commands_s": 120.5, "clients": 7,
        "disk_free_bytes": 10**10, "version": "0.1.0", "compiled": True, "certificate_days": None,
        "url": f"http://127.0.0.1:730{node}/", **changes,
    }  # fmt: skip


def overview(name: str = "w-1", balance: int = 120) -> dict[str, Any]:
    """What /api/v1/overview answers; name: of each follower in it."""
    return {
        "cluster": "test", "node": 1, "at": NOW, "leader": 2, "term": 5, "ledger_age_s": 0.3,
        "health": {"level": "ok", "text": "Healthy: node 2 leads"},
        "members": [member(1, "follower"), member(2, "leader"), member(3, "silent", answers=False)],
        "interval": {"interval": 17, "opened_at": NOW, "due_at": NOW + 2000, "expected": 12, "answered": 3},
        "intervals": [{"interval": 16, "closed_at": NOW, "leader": 2, "hit": 9, "missed": 2, "excused": 1}],
        "fleet": {
            "active": 12, "banned": 1, "left": 0, "top": [{"id": name, "balance": balance}],
            "close_to_ban": [{"id": name, "misses_in_row": 7, "ban_threshold": 10}],
        },
        "problems": [],
        "database": {"waiting_rows": 0}, "troubles": [{"at": NOW, "what": f"{name} is banned"}],
        "history": {
            "step_s": 5, "next": 3, "commands_s": [1, None, 3], "latency_p99_ms": [1, 2, 3],
            "fsync_p99_ms": [None, None, None],
        },
    }  # fmt: skip


def follower(name: str = "w-1") -> dict[str, Any]:
    """What /api/v1/followers/<name> answers: of five turns one was excused, and then two were missed."""
    outcomes = [("missed", -5), ("missed", -5), ("hit", 10), ("excused", 0), ("hit", 10)]
    return {
        "id": name, "state": "active", "kind": "outside", "balance": 10, "earned": 20, "penalties": 10,
        "claimed": 0, "misses_in_row": 2, "misses_to_ban": 8, "spam": 0, "banned_until": None,
        "joined_at": NOW, "turn": None, "next_turn": 17, "next_turn_at": NOW + 2000, "policy": RULES,
        "adjusted": 0, "ban_reason": None,
        "history": [
            {
                "interval": 16 - n, "outcome": outcome, "delta": delta, "balance": 10, "closed_at": NOW - n,
                "excuse": "the leader changed" if outcome == "excused" else None,
            }
            for n, (outcome, delta) in enumerate(outcomes)
        ],
    }  # fmt: skip


def record(name: str = "w-1") -> dict[str, Any]:
    """What /api/v1/records/<name> answers."""
    line = {"turns": 5, "answered": 3, "missed": 2, "excused": 0, "points": 20}
    line |= {"uptime_percent": 60.0, "unmeasured_percent": 0.0, "uptime_basis": "time"}
    return {
        "id": name, "problem": None, "periods": [{"days": days, **line} for days in (1, 7, 30)],
        "adjustments": [{"id": "a", "at": NOW, "amount": 25, "reason": name, "balance": 35}],
        "bans": [
            {"id": None, "from": NOW, "until": NOW, "reason": "spam", "ended_by": "pardon: a mistake"}
        ],
        "claims": [{"id": "2026-11", "at": NOW, "amount": 43, "accepted": True, "balance": 0}],
    }  # fmt: skip


def serve(page: Page, answer: Callable[[str], dict[str, Any] | None]) -> None:
    """Give the page its files, and for /api/v1/<path> what answer(path) gives; None: no answer."""

    def fulfil(route: Route, request: Request) -> None:
        path = unquote(urlsplit(request.url).path)
        if path.startswith("/api/v1/"):
            path = path.removeprefix("/api/v1/")
            kind, _, name = path.partition("/")
            found = record(name) if kind == "records" else FIXED.get(kind) or answer(path)
            if found is None:
                route.abort()
            else:
                route.fulfill(body=json.dumps(found), content_type="application/json")
            return
        # The real route refuses an id with markup, which the script must survive as well.
        file = web_support.answer(
            Site(web_support.status, current_settings=lambda: IN_TOKYO),
            "/f/w-1" if path.startswith("/f/") else path,
        )
        route.fulfill(body=file.body, headers={"Content-Type": file.kind, **dict(file.headers)})

    page.route("**/*", fulfil)


@pytest.mark.parametrize("path", ["/cluster", f"/f/{EVIL}"])
def test_a_name_is_text(page: Page, path: str) -> None:
    serve(page, lambda path: overview(EVIL) if path == "overview" else follower(EVIL))
    page.goto(NODE + path)
    expect(page.get_by_text(EVIL).first).to_be_visible()
    assert page.locator("img").count() == 0


@pytest.mark.parametrize("path", ["/cluster", f"/f/{LONG}"])
def test_fits_into_360_pixels(page: Page, path: str) -> None:
    serve(page, lambda path: overview(LONG) if path == "overview" else follower(LONG))
    page.set_viewport_size({"width": 360, "height": 640})
    page.goto(NODE + path)
    expect(page.get_by_text(LONG).first).to_be_visible()
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def test_shows_each_outcome_of_an_interval(page: Page) -> None:
    """Also at an address with a user and a secret in it."""
    serve(page, lambda path: overview())
    page.goto(CLUSTER.replace("//", "//monitor:secret@"))
    expect(page.get_by_role("img", name="9 answered, 1 excused, 2 missed")).to_be_visible()
    heights = [float(part.get_attribute("height") or 0) for part in page.locator("#intervals rect").all()]
    assert heights == pytest.approx([75, 100 / 12, 200 / 12])


def test_shows_what_a_node_knows_before_the_first_leader(page: Page) -> None:
    unknown = dict.fromkeys(
        ("round_trip_ms", "fsync_p99_ms", "commands_s", "disk_free_bytes", "version", "behind")
    )
    health = {"level": "critical", "text": "Out of order: node 1 knows of no leader"}
    known = {
        "health": health,
        "members": [member(1, "follower", **unknown)],
        "interval": None,
        "intervals": [],
    }
    serve(page, lambda path: {**overview(), **known, "fleet": None, "ledger_age_s": None, "troubles": []})
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text(health["text"])
    expect(page.locator("#troubles")).to_have_text("None since this node started.")


def test_says_how_old_the_figures_of_a_silent_node_are(page: Page) -> None:
    silent = False
    serve(page, lambda path: None if silent else overview())
    page.clock.install()
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text("Healthy: node 2 leads")
    silent = True
    page.clock.run_for(POLL_MS)
    expect(page.get_by_role("status").first).to_have_text("Node 1 is unreachable")
    expect(page.locator("#seen")).to_contain_text("ago")
    links = page.locator("#seen a")
    assert [link.get_attribute("href") for link in links.all()] == [
        "http://127.0.0.1:7302/cluster",
        "http://127.0.0.1:7303/cluster",
    ]
    silent = False
    page.clock.run_for(POLL_MS)
    expect(page.get_by_role("status").first).to_have_text("Healthy: node 2 leads")


def test_a_poll_moves_neither_the_page_nor_the_focus(page: Page) -> None:
    balance = 1
    serve(page, lambda path: overview(balance=balance))
    page.clock.install()
    page.goto(CLUSTER)
    page.locator("#balances a").focus()
    places = "headings => headings.map(heading => heading.offsetTop)"
    before = page.locator("h2").evaluate_all(places)
    balance = 20_000
    page.clock.run_for(POLL_MS)
    expect(page.locator("#balances")).to_have_text("w-120,000")
    assert page.locator("h2").evaluate_all(places) == before
    expect(page.locator("#balances a")).to_be_focused()


def test_rests_while_it_is_hidden(page: Page) -> None:
    asked = []
    serve(page, lambda path: asked.append(path) or overview())
    page.clock.install(time=0)
    page.clock.pause_at(1000)
    page.add_init_script("Object.defineProperty(document, 'hidden', {get: () => window.away ?? false})")
    page.goto(CLUSTER)
    expect(page.locator("#members tr")).to_have_count(4)
    page.evaluate("window.away = true")
    page.clock.run_for(60_000)
    assert len(asked) == 1
    with page.expect_request("**/overview?since=3"):
        page.evaluate("window.away = false; document.dispatchEvent(new Event('visibilitychange'))")


def test_an_owner_reads_why(page: Page) -> None:
    serve(page, lambda path: follower())
    page.goto(f"{NODE}/f/w-1")
    expect(page.get_by_role("status")).to_have_text("Active, but missed its last 2 turns")
    expect(page.locator("#seen")).to_contain_text("8 more misses in a row would result in a ban")
    expect(page.locator("#turns li")).to_have_count(5)
    expect(page.locator("#reasons li")).to_contain_text(
        ["2 turns missed", "1 turn excused: the leader changed"]
    )
    expect(page.locator("#record li")).to_contain_text(
        ["Adjusted by +25: w-1", "Claimed: 43 points (2026-11)", "Ended by a pardon: a mistake"]
    )
    expect(page.locator("#points")).to_contain_text("7 days+20")
    expect(page.locator("#rules")).to_contain_text(f"more than 30% of at least {FEWEST_TURNS} turns")


def test_an_owner_reads_what_became_of_its_points(page: Page) -> None:
    times = dict.fromkeys(("paid_at", "undone_at"))
    claims = [
        {"id": "11", "payout": "11", "amount": 40, **times, "paid_at": NOW, "state": "paid"},
        {"id": "12", "payout": "12", "amount": 50, **times, "state": "waiting"},
        {"id": "13", "payout": "13", "amount": 60, **times, "undone_at": NOW, "state": "undone"},
        {"id": "13 (undone)", "payout": "13", "amount": -60, **times, "undone_at": NOW},
        {"id": "mine", "payout": "", "amount": 70, "state": "waiting"},
        {"id": "bill", "payout": "", "amount": 80, "state": "paid", "paid_at": NOW},
        {"id": "old", "payout": "", "amount": 90, "state": None},
    ]
    told = {**record(), "adjustments": [], "bans": []}
    told["claims"] = [
        {"at": NOW - n, "accepted": True, "balance": 0, **each} for n, each in enumerate(claims)
    ]
    serve(page, lambda path: follower())
    page.route("**/records/*", lambda route: route.fulfill(json=told))
    page.goto(f"{NODE}/f/w-1")
    expect(page.locator("#record li span")).to_have_text(
        [
            re.compile(r"^Payout marked as paid 18 Dec.* GMT\+9: 40 points \(payout 11\)$"),
            "Claimed, waiting for payment: 50 points (payout 12)",
            "Claimed, then undone: 60 points (payout 13)",
            "Payout 13 was undone: 60 points returned",
            "Claimed, waiting for payment: 70 points (mine)",
            re.compile(r"^Paid 18 Dec.*: 80 points \(bill\)$"),
            "Claimed: 90 points (old)",
        ]
    )


@pytest.mark.parametrize("path", ["/cluster", "/f/w-1"])
def test_each_time_has_the_zone_of_the_plan(page: Page, path: str) -> None:
    serve(page, lambda path: overview() if path == "overview" else follower())
    page.goto(NODE + path)
    expect(page.locator("#seen")).to_contain_text(" GMT+9")
    expect(page.locator(".events time").first).to_contain_text(" GMT+9")
    assert re.findall(r"\d:\d\d:\d\d(?! GMT\+9)", page.content()) == []


def test_an_owner_asks_for_earlier_turns(page: Page) -> None:
    """They stay while new ones come."""
    shown = follower()
    turn = {"outcome": "missed", "delta": -5, "balance": 10, "closed_at": NOW, "excuse": None}
    pages = [
        {"problem": "MongoDB does not answer", "before": None, "turns": []},
        {"problem": None, "before": 10, "turns": [{"interval": n, **turn} for n in (11, 10)]},
        {"problem": None, "before": None, "turns": [{"interval": 5, **turn}]},
    ]
    serve(page, lambda path: pages.pop(0) if path.startswith("turns/") else shown)
    page.clock.install()
    page.goto(f"{NODE}/f/w-1")
    turns, kept = page.locator("#turns li"), page.locator("#kept")
    expect(turns).to_have_count(5)
    more = page.get_by_role("button", name="Load earlier turns")
    more.click()
    expect(kept).to_have_text("Unavailable: MongoDB does not answer.")
    with page.expect_request("**/turns/w-1?before=12&count=100"):
        more.click()
    expect(turns).to_have_count(7)
    expect(kept).to_be_empty()
    shown["history"] = [{**shown["history"][0], "interval": 17}, *shown["history"][:-1]]
    shown["policy"] = {**RULES, "outcomes": "exceptions"}
    page.clock.run_for(6000)
    expect(turns).to_have_count(8)
    with page.expect_request("**/turns/w-1?before=10&count=100"):
        more.click()
    expect(turns).to_have_count(9)
    expect(turns.first).to_contain_text("Interval 5,")
    expect(kept).to_have_text(
        "No earlier turns are stored. Older turns are stored only if they were missed or excused."
    )
    expect(page.locator("#reasons li").last).to_contain_text("1 turn missed")


def checked() -> Driver:
    """A ledger in which `web` has a check and the weight 3."""
    book = Driver()
    book.take_office("node-1", "node-2")
    allow_maintenance(book)
    book.ok("FOLLOWER CHECK", "web", f"https://web.example/{LONG}<b>", "TEXT", EVIL, "WITHIN", 150, "CERT", 7)
    book.ok("FOLLOWER WEIGHT", "web", 3)
    return book


def visit(page: Page, book: Driver, name: str, turns: Sequence[dict[str, Any]] = ()) -> None:
    """A follower's page, at the ledger's time. turns: what MongoDB has."""
    shown = json.loads(book.read("~FOLLOWER", name))
    page.unroute_all()
    serve(page, lambda path: {"turns": turns} if path.startswith("turns/") else shown)
    page.clock.set_fixed_time(book.at_ms / 1000)
    page.goto(f"{NODE}/f/{name}")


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
            re.compile(r"^200 in 84 msprobed \d\d:.* GMT\+9$"),
            re.compile(r"^after 84 ms: no answer to the connection attempt \(not counted"),
            "no word",
        ]
    )
    expect(page.locator("#away li")).to_contain_text(["Completed", "Scheduled"])
    expect(page.locator("#budget")).to_contain_text("remaining this month (UTC): 30 minutes of 1 hour.")
    expect(page.locator("#rules")).to_contain_text(
        "weight 3. An answered turn earns 30 points, and a missed turn costs 15."
    )
    picture = page.get_by_role("img", name="4 turns checked, 1 missed; mean 84 ms")
    assert [picture.locator(part).count() for part in (".missed", ".away", ".limit")] == [1, 1, 1]
    expect(page.locator(".scale span")).to_have_text(["200 ms", "100 ms", "0 ms"])
    assert float(picture.locator(".limit").get_attribute("y1") or 0) == 25
    assert page.locator("img, b").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def test_the_options_of_a_check_are_shown_as_text(page: Page) -> None:
    book = checked()
    options = ("BODY", EVIL, "HEADER", "Key", "secret", "JSON", "$.a", "==", EVIL, "FRESH", "$.b", 0)
    book.ok("FOLLOWER CHECK", "web", "https://me:secret@web.example/", *options, "REDIRECTS", 1)
    book.ok("FOLLOWER CHECK", "cache", "tcp://a:1", "SEND", "PING\r\n", "TEXT", "PONG")
    visit(page, book, "web")
    expect(page.locator("#check")).to_have_text(
        "https://web.example/ must respond with a status from 200 to 299. "
        f"The response must satisfy $.a == {EVIL}. "
        "The number at $.b may be at most 0 behind the median of comparable services. "
        f"The request is POST with the body {EVIL} and the header Key and a user and password. "
        "A probe follows up to 1 redirect."
    )
    visit(page, book, "cache")
    expect(page.locator("#check")).to_have_text(
        'tcp://a:1 must accept a connection and send the text “PONG”. A probe first sends "PING\\r\\n".'
    )


def test_mongodb_explains_the_turns_that_the_ledger_does_not(page: Page) -> None:
    book = checked()
    judge(book, web="555")
    stored = json.loads(book.read("~FOLLOWER", "web"))["history"]
    for _ in range(KEPT_TURNS):
        judge(book, web="+++")
    visit(page, book, "web", stored)
    expect(page.locator("#reasons")).to_contain_text("1 turn missed (nodes 1, 2 and 3: wrong status 500")


def test_nobody_is_told_to_join_who_has_no_program(page: Page) -> None:
    book = checked()
    book.ok("FOLLOWER AWAY", "web", "now", 2, "new disks")
    visit(page, book, "web")
    expect(page.get_by_role("status")).to_contain_text("In maintenance until")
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
    expect(page.get_by_role("status")).to_contain_text("Down since")
    expect(page.locator("#seen")).to_contain_text("Banned, because it missed too many turns in a row")
    expect(page.locator("#next")).to_have_text("No points until a probe passes")
    expect(page.locator("#reasons li").first).to_contain_text("1 turn excused: banned")


def test_a_reason_that_names_one_of_several_checks_is_readable_on_a_phone(page: Page) -> None:
    book, url = checked(), f"wss://rpc.example/{'asset-hub-' * 6}"
    set_check(book, f"CHECK icmp://a AND {url}")
    turn(book, Result(Saw.PASSED), Result(Saw.NO_UPGRADE, 502))
    page.set_viewport_size({"width": 360, "height": 640})
    visit(page, book, "svc")
    expect(page.locator("#check li code")).to_have_text(["icmp://a", url])
    expect(page.locator("#seen")).to_contain_text(url)
    expect(page.locator("#health")).not_to_contain_text(url)
    expect(page.locator("#findings td").first).to_have_css("width", re.compile(r"^3\d\d"))


def test_an_owner_reads_uptime_and_outages(page: Page) -> None:
    book = checked()
    for seen in ("+++", "rrr", "rrr", "+++", "???", "555"):
        judge(book, web=seen)
    visit(page, book, "web")
    expect(page.locator("#health")).to_contain_text("Down since")
    expect(page.locator("#outages span")).to_contain_text(
        ["2 seconds so far: wrong status 500", "4 seconds: connection refused"]
    )
    expect(page.locator("#percentages dd")).to_have_text(["40.00%16.67% unmeasured"] * 4)
    expect(page.locator("#days .strip")).to_have_count(2)
    book.ledger.known("web").daily = b""  # as before the upgrade
    visit(page, book, "web")
    today, week, month = record()["periods"]
    week |= {"uptime_percent": 99.99, "unmeasured_percent": 0.01, "uptime_basis": "mixed"}
    month |= {"uptime_percent": None, "unmeasured_percent": 100.0}
    stored = record()
    page.route("**/records/*", lambda route: route.fulfill(json=stored))
    for periods, shown in (
        (
            [today, week, month],
            ["60.00%", "99.99%0.01% unmeasuredpartly based on turns", "–100.00% unmeasured"],
        ),
        ([], ["40.00%16.67% unmeasured"]),  # without MongoDB: the ledger's total
    ):
        stored["periods"] = periods
        page.reload()
        expect(page.locator("#percentages dd")).to_have_text(shown)


def test_leaving_is_downtime_and_retirement_is_not(page: Page) -> None:
    book = checked()
    for command, status, outlook in (
        ("FOLLOWER LEAVE", "it left, or an admin removed it", "This time counts as downtime."),
        ("FOLLOWER RETIRE", "Retired", "until an admin enrolls it again. This time is not counted."),
    ):
        book.ok(command, "web")
        visit(page, book, "web")
        expect(page.get_by_role("status")).to_contain_text(status)
        expect(page.locator("#seen")).to_contain_text(outlook)


def test_before_time_is_counted_a_ban_expires_and_there_is_no_uptime(page: Page) -> None:
    book = Driver()
    book.rules = Rules.UPTIME - 1
    book.take_office()
    book.ok("FOLLOWER CHECK", "web", "tcp://a:1")
    for _ in range(3):
        judge(book, web="rrr")
    visit(page, book, "web")
    expect(page.locator("#seen")).to_contain_text("The ban expires in 10 minutes.")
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


@pytest.mark.parametrize(
    ("turns", "told"),
    [
        ({}, ": 3 of 12 have reported"),
        ({"tested": 6, "away": 2}, ": 3 of 4 have reported, 6 being checked, 2 in maintenance"),
        ({"tested": 12, "answered": 0}, ": 12 being checked"),
    ],
)
def test_services_that_are_being_tested_do_not_look_dead(
    page: Page, turns: dict[str, int], told: str
) -> None:
    shown = overview()
    shown["interval"] |= turns
    serve(page, lambda path: shown)
    page.goto(CLUSTER)
    expect(page.locator("#interval")).to_have_text(re.compile(f"{told}$"))
    expect(page.locator("#intervals title")).to_contain_text("Excused: maintenance, a ban, or")


@pytest.mark.proof
def test_follows_a_failover_and_finds_a_follower(page: Page, tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        leader = cluster.leader()
        join(cluster, leader, "worker-17")
        node = next(n for n in cluster.ids if n != leader)
        page.goto(f"http://127.0.0.1:{cluster.addresses[node]['http_port']}/cluster")
        leads = page.locator("#members .leader th")
        expect(leads).to_have_text(f"Node {leader}")

        cluster.kill(leader)
        successor = cluster.leader()
        expect(leads).to_have_text(f"Node {successor}", timeout=4000)

        page.get_by_role("link", name="Fleet").click()
        expect(page.locator("#problems")).to_contain_text(f"Node {leader} is unreachable")
        page.get_by_label("Search").fill("KER-17")
        page.locator("#services").get_by_role("link", name="worker-17").click()
        expect(page).to_have_url(re.compile("/f/worker-17$"))
        expect(page.get_by_role("heading", name="worker-17")).to_be_visible()
        expect(page.get_by_role("status")).to_contain_text(re.compile("since|first turn"))
        page.close()  # it would go on asking the nodes while they stop


def test_the_cluster_is_not_called_healthy_above_a_problem(page: Page) -> None:
    problem = {"code": "disk_full", "since": NOW, "text": "<b>full</b>", "fix": "Run `df`"}
    serve(page, lambda path: {**overview(), "cluster_health": "warning", "problems": [problem]})
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text("The cluster has 1 problem")
    expect(page.locator("#problems strong")).to_have_text("<b>full</b>")
    expect(page.locator("#problems code")).to_have_text("df")
