"""The public status page: what it shows, what it hides, and what visitors cost."""

from __future__ import annotations

import json
from collections.abc import Sequence
from concurrent.futures import Future
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import pytest
from playwright.sync_api import Page as BrowserPage
from playwright.sync_api import Request, Route, expect

from super_node.database.report import DatabaseUnreachableError, Records
from super_node.ledger.field_types import DAY_MS
from super_node.runtime.rules import NEWEST, Rules
from super_node.security.users import Users
from super_node.settings import DatabaseSettings, Settings, WebSettings
from super_node.web import public
from super_node.web.badge import badge_key
from super_node.web.boards import Boards
from super_node.web.pages import Page
from super_node.web.public import PublicStatus
from super_node.web.reader import WorkerAsker
from super_node.web.site import Site
from tests.ledger.findings_support import judge
from tests.web.served_ledger import USERS, ServedLedger, scanned, small_fleet
from tests.web.test_dashboard import EVIL, NODE
from tests.web.web_support import answer, status, worker


class History(Records):
    """Every service was down for a quarter of yesterday, and up today. `gate` holds a read back."""

    def __init__(self) -> None:
        super().__init__(DatabaseSettings())
        self.reads, self.is_away = 0, False
        self.gate: Future[None] | None = None

    def daily_uptime(
        self, names: Sequence[str], begin: datetime, count: int
    ) -> dict[str, list[tuple[int, int]]]:
        self.reads += 1
        if self.gate:
            self.gate.result(60)
        if self.is_away:
            raise DatabaseUnreachableError("MongoDB at mongodb://db.internal does not answer")
        return {name: [(0, 0)] * (count - 2) + [(3, 1), (4, 0)] for name in names}


class Visited:
    """A PublicStatus with a clock, which counts the scans that it asks for. By default its ledger has no
    daily totals, so all days come from MongoDB."""

    def __init__(self, rules: int = Rules.DAILY_TOTALS - 1) -> None:
        self.book, self.history, self.now_s, self.scans = small_fleet(rules), History(), 0.0, 0
        self.status: dict[str, object] = {}
        # A board is never fresh by itself.
        boards = Boards(lambda: vars(self).pop("scanned", None), WorkerAsker(worker(self._scan)))
        self.public = PublicStatus(boards, lambda: status(**self.status), self.history, lambda: self.now_s)

    def _scan(self, _words: object) -> str:
        self.scans, self.scanned = self.scans + 1, scanned(self.book)
        return "OK"

    def site(self, web: WebSettings | None = None, **parts: Any) -> Site:
        site = Site(status, current_settings=lambda: Settings(web=web or WebSettings(public=True)), **parts)
        site.public = self.public
        return site

    def get(self, query: str = "") -> Page:
        return answer(self.site(), f"/api/v1/public?{query}")

    def json(self, query: str = "") -> Any:
        return json.loads(self.get(query).body)


@pytest.fixture
def visited() -> Visited:
    return Visited()


@pytest.mark.parametrize("user", ["", "admin"])
def test_it_is_off_by_default(tmp_path: Path, user: str) -> None:
    served = ServedLedger(small_fleet(), tmp_path)
    assert {served.get(path, user).code for path in ("/public", "/public/", "/api/v1/public")} == {404}


def test_it_shows_names_groups_health_and_history_and_nothing_else(visited: Visited) -> None:
    visited.book.ok("FOLLOWER SET", "db", "CHECK", "https://db.example/?key=hunter2")
    shown = visited.json()
    assert [(each["group"], each["name"], each["health"]) for each in shown["services"]] == [
        *(("north", "api", "up"), ("north", "web-9", "up"), ("north", "web-10", "unknown")),
        *(("south", "Main database", "down"), ("", "mail", "maintenance")),
    ]
    since = shown["at"] - 2000
    assert shown["services"][3] == {
        "name": "Main database",
        "group": "south",
        "health": "down",
        "health_since": since,
        "uptime_percent": 87.5,
        "measured_ms": 8,
        "maintenance": None,
        "badge": badge_key("db"),
        "days": [None] * 88 + [75, 100],
        "outages": [{"from": since, "until": None, "down_ms": 2000, "excused_ms": 0}],
    }
    assert shown["outages"] == [
        {"name": "Main database", "group": "south", "from": since, "down_ms": 2000, "excused_ms": 0}
    ]
    assert shown["counts"] == {"up": 2, "down": 1, "maintenance": 1, "unknown": 1}
    assert shown["first_day"] == (shown["at"] // DAY_MS - 89) * DAY_MS
    assert shown.pop("announcements") == [] and shown["services"][4]["maintenance"]["until"] > shown["at"]
    for private in ("example", "hunter2", "ann", "bob", "balance", "new disks", "networks", "node-1", "old"):
        assert private not in json.dumps(shown)


def test_an_outage_is_listed_until_it_is_excused_or_90_days_old(visited: Visited) -> None:
    def outages() -> Any:
        visited.now_s += public.FRESH_S
        return visited.json()["services"][3]["outages"]

    book = visited.book
    for seen in ("+++", "rrr", "+++"):
        judge(book, db=seen)
    second, first = outages()
    assert first["until"] - first["from"] == 2000 and second["from"] == first["until"] + 2000
    book.do("FLEET EXCUSE", "storm", first["from"], first["until"], "a storm")
    assert outages() == [second]
    book.at_ms += 91 * DAY_MS
    assert outages() == []


def test_visitors_share_one_scan_and_one_read_whatever_they_ask(visited: Visited) -> None:
    first = visited.get()
    assert all(visited.get(f"page={n}&nonce={n}").body is first.body for n in range(1, 500))
    assert (visited.scans, visited.history.reads) == (1, 1)
    assert dict(first.headers)["Cache-Control"] == "public, max-age=5"
    assert {visited.get(f"page={each}").code for each in ("0", "x", "", "9" * 30)} == {400}
    visited.now_s += public.FRESH_S
    visited.get()
    assert (visited.scans, visited.history.reads) == (2, 1)
    visited.now_s += 3600
    visited.get()
    assert (visited.scans, visited.history.reads) == (3, 2)


def test_the_page_is_rendered_once_for_all_visitors(visited: Visited) -> None:
    site = visited.site()
    tag = dict(answer(site, "/public").headers)["ETag"]
    with mock.patch.object(public.StatusPage, "groups", side_effect=AssertionError):
        for number in range(-1, 4):
            assert answer(site, f"/public?page={number}&badge={number}", if_none_match=tag).code == 304
    assert (visited.scans, visited.history.reads) == (1, 1)

    body = answer(site, "/public").body.decode()
    for private in ("example", "bob", "new disks", "refused", "/services", "/cluster", "/f/"):
        assert private not in body


def test_pages_follow_a_renamed_group(visited: Visited, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(public, "PAGE", 2)

    def names() -> list[list[str]]:
        visited.now_s += 3600
        return [[each["name"] for each in visited.json(f"page={n}")["services"]] for n in (1, 2, 3)]

    assert names() == [["api", "web-9"], ["web-10", "Main database"], ["mail"]]
    visited.book.ok("FOLLOWER SET", "mail", "GROUP", "east")
    assert names() == [["mail", "api"], ["web-9", "web-10"], ["Main database"]]


def test_without_mongodb_it_shows_the_health_and_does_not_ask_again(visited: Visited) -> None:
    visited.history.is_away = True
    for _ in range(3):
        shown = visited.json()
        assert shown["first_day"] is None and "internal" not in str(shown)
        assert [each["days"] for each in shown["services"]] == [None] * 5 and shown["services"][3]["outages"]
    assert visited.history.reads == 1


def test_the_ledgers_days_need_no_mongodb() -> None:
    visited = Visited(NEWEST)
    db = visited.json()["services"][3]
    assert (db["uptime_percent"], db["measured_ms"], db["days"]) == (75, 8000, [None] * 89 + [75])
    assert visited.history.reads == 0


def test_mongodb_adds_the_days_from_before_the_upgrade(visited: Visited) -> None:
    visited.book.rules = NEWEST
    judge(visited.book, db="+++")
    visited.book.at_ms += DAY_MS
    judge(visited.book, db="rrr")
    assert visited.json()["services"][3]["days"][-2:] == [75, 0]
    visited.history.is_away = True
    visited.now_s += 3600
    assert visited.json()["services"][3]["days"][-2:] == [100, 0]


@pytest.mark.slow
def test_a_slow_mongodb_does_not_withhold_the_health(visited: Visited) -> None:
    visited.history.gate = gate = Future()
    assert visited.json()["counts"]["down"] == 1
    gate.set_result(None)
    assert visited.json()["first_day"] and visited.history.reads == 1


@pytest.mark.needs_tool("chromium")
def test_the_page_needs_no_login_and_works_by_keyboard(
    page: BrowserPage,
    visited: Visited,
    tmp_path: Path,
) -> None:
    (tmp_path / "users").write_text(USERS)
    site = visited.site(WebSettings(public=True, url=NODE), users=Users(str(tmp_path / "users")))
    visited.book.ok("FOLLOWER SET", "db", "NAME", EVIL)
    visited.book.ok("FLEET POST", "a", EVIL, EVIL)

    def fulfill(route: Route, request: Request) -> None:
        target = request.url.removeprefix(NODE)
        found = answer(site, target)
        route.fulfill(
            status=found.code, body=found.body, headers={"Content-Type": found.kind, **dict(found.headers)}
        )

    def poll() -> None:
        visited.now_s += 3600
        page.clock.fast_forward(15_000)

    page.clock.install()
    page.route("**/*", fulfill)
    page.goto(f"{NODE}/public?page=x")
    expect(page.locator("#health")).to_have_text("2 of 5 services are up")
    expect(page.locator("#seen")).to_contain_text("1 down, 1 not checked")
    expect(page.locator("#groups h2")).to_have_text(["north", "south", "Other services"])
    expect(page.locator("#groups h3")).to_have_text(["api", "web-9", "web-10", EVIL, "mail"])
    days = "No downtime: 1 day. Down 1 h or more: 1 day. Not measured: 88 days"
    expect(page.get_by_role("img", name=days)).to_have_count(4)
    expect(page.get_by_role("img", name="Down under 1 h: 1 day. Down 1 h or more: 1 day")).to_have_count(1)
    expect(page.get_by_text("87.50% uptime in 1 s")).to_have_count(5)
    page.keyboard.press("Tab")
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Log in")).to_be_focused()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.get_by_text("still down, for 2 s")).to_be_visible()
    judge(visited.book, db="+++")
    poll()
    expect(page.locator("#groups details").get_by_text(": down for 2 s")).to_be_visible()
    visited.status, visited.history.is_away = {"leader_id": None}, True
    poll()
    expect(page.locator("#health")).to_have_text("The current status is unknown")
    expect(page.locator("#key")).to_have_text("The daily uptime is unavailable at the moment.")
    expect(page.locator("#posts :is(h3, p)")).to_have_text([EVIL, EVIL])
    expect(page.locator("main a").first).to_have_attribute("href", "/public/feed.atom")
    page.get_by_role("link", name="on your website").click()
    picture = f'<img src="{NODE}/public/badge/{badge_key("api")}.svg" alt="Status of api">'
    expect(page.get_by_label("HTML to copy")).to_have_value(f'<a href="{NODE}/public">{picture}</a>')


def test_the_feed_keeps_its_ids_and_has_no_private_text(visited: Visited) -> None:
    book, site = visited.book, visited.site(WebSettings(public=True, url="https://example.org/net"))

    def entries() -> dict[str, tuple[str, ...]]:
        visited.now_s += public.FRESH_S
        body = answer(site, "/public/feed.atom").body
        assert b"private" not in body + visited.get().body
        feed = ElementTree.fromstring(body)
        assert feed.tag == "{http://www.w3.org/2005/Atom}feed" and feed.findtext("{*}author/{*}name")
        for each in (feed, *feed.findall("{*}entry")):
            assert datetime.fromisoformat(each.findtext("{*}updated")).tzinfo
            assert each.find("{*}link").get("href").startswith("https://example.org/net/public")
        return {
            each.findtext("{*}id"): tuple(
                each.findtext(f"{{*}}{it}") for it in ("title", "content", "updated")
            )
            for each in feed.findall("{*}entry")
        }

    assert [title for title, _, _ in entries().values()] == ["Planned maintenance: mail"]  # its owner's
    book.ok("FOLLOWER BACK", "mail")
    book.at_ms += 1000
    assert entries() == {}
    book.ok("FLEET POST", "a", "A <b> & \uffff", "<script>\ntwo")
    book.ok("FLEET ANNOUNCE", "private-id", "+1h", "1h", "private reason", "GROUP", "north")
    before = entries()
    assert min(before.values())[:2] == ("A <b> & ", "&lt;script&gt;<br>two")
    assert [(it["group"], it["until"] - it["from"]) for it in visited.json()["maintenance"]] == [
        ("north", 3_600_000)
    ]
    book.at_ms += 1000
    book.ok("FLEET POST", "a", "Better", "")
    book.ok("FLEET CANCEL", "private-id")
    after = entries()
    assert after.keys() == before.keys() and all(after[key][2] > before[key][2] for key in after)
    assert {each[0] for each in after.values()} == {"Better", "Canceled maintenance: north"}
    assert visited.json()["maintenance"] == []


def test_a_badge_shows_the_health_at_no_cost_to_the_cluster(visited: Visited) -> None:
    site = visited.site()

    def badge(service: str) -> str | int:
        found = answer(site, f"/public/badge/{service}.svg")
        return ElementTree.fromstring(found.body).findtext("{*}title") if found.code == 200 else found.code

    visited.book.ok("FOLLOWER SET", "db", "NAME", EVIL)
    assert badge("db") == badge(badge_key("db")) == f"{EVIL}: down"
    assert {badge(each) for each in ("old", "node-1", "nobody")} == {404}
    assert answer(site, "/public/feed.atom").code == 200
    assert (visited.scans, visited.history.reads) == (1, 0)
    visited.book.ok("FOLLOWER RETIRE", "api")
    visited.status, visited.now_s = {"leader_id": None}, 3600
    assert (badge("api"), badge("db")) == (404, f"{EVIL}: unknown")
    site = visited.site(WebSettings())
    assert badge("db") == answer(site, "/public/feed.atom").code == 404


def test_only_the_status_page_can_be_framed_and_only_by_listed_sites(visited: Visited) -> None:
    def ancestors(path: str, *embed: str) -> str:
        headers = dict(answer(visited.site(WebSettings(public=True, embed=embed)), path).headers)
        return headers["Content-Security-Policy"].partition("frame-ancestors ")[2]

    assert ancestors("/public") == ancestors("/", "*") == "'none'"
    assert ancestors("/public", "https://a.example/", "http://b:81") == "https://a.example http://b:81"


def test_a_node_that_replays_its_log_does_not_pass_old_health_off_as_current(visited: Visited) -> None:
    assert visited.json()["measuring"]
    visited.status, visited.now_s = {"last_log_index": 10_000}, 3600
    assert not visited.json()["measuring"]
