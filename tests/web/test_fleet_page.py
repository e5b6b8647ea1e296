"""The fleet's dashboard, and what surrounds a service's page, in a real browser."""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Page, Request, Route, expect

from tests.ledger.findings_support import judge
from tests.web.served_ledger import ServedLedger, small_fleet
from tests.web.test_dashboard import EVIL, LONG, NODE

pytestmark = pytest.mark.needs_tool("chromium")

POLL_MS = 3000
NAMES = "#services tbody th"


def visit(page: Page, served: ServedLedger, target: str = "/", user: str = "") -> None:
    def fulfill(route: Route, request: Request) -> None:
        url = urlsplit(request.url)
        given = {name: request.headers.get(name, "") for name in ("accept", "x-brief")}
        found = served.get(f"{url.path}?{url.query}", user, **given)
        headers = {"Content-Type": found.kind, **dict(found.headers)}
        return route.fulfill(status=found.code, body=found.body, headers=headers)

    page.unroute_all()
    page.route("**/*", fulfill)
    page.goto(NODE + target)


def test_the_headline_is_green_only_when_nothing_is_down_or_unmeasured(page: Page) -> None:
    served = ServedLedger(small_fleet())
    page.clock.install()
    visit(page, served, "/?owner=bob&health=up")

    def shows(level: str, sentence: str) -> None:
        page.clock.fast_forward(POLL_MS)
        expect(page.locator("#health")).to_have_text(sentence)
        expect(page.locator("#top")).to_have_class(level)

    expect(page.locator("#current li")).to_have_text(["Main databaseconnection refusedfor 2 seconds"])
    shows("warning", "1 of 5 services is down, 1 unmeasured")
    expect(page.locator("#counts strong")).to_have_text(["2", "1", "1", "1", "91.67%"])
    judge(served.book, api="+++", db="+++", **{"web-10": "???", "web-9": "???"})
    shows("warning", "2 of 5 services are unmeasured")
    expect(page.locator("#current-section")).to_be_hidden()
    judge(served.book, api="rrr", db="rrr", **{"web-10": "rrr", "web-9": "+++"})
    shows("critical", "3 of 5 services are down")
    judge(served.book, api="+++", db="+++", **{"web-10": "+++", "web-9": "+++"})
    shows("ok", "4 of 5 services are up, 1 in maintenance")
    served.status = {"silent": (3,)}
    shows("warning", "4 of 5 services are up, 1 in maintenance")
    expect(page.locator("#problems")).to_contain_text("Node 3 is unreachable")
    expect(page.locator("#problems p")).to_contain_text("Start the node")
    served.status = {"leader_id": None}
    shows("critical", "The cluster is not measuring")
    page.route("**/fleet?*", lambda route: route.abort())
    shows("unknown stale", "This node is unreachable")


def test_the_keyboard_searches_filters_and_sorts_and_the_address_keeps_it(page: Page) -> None:
    visit(page, ServedLedger(small_fleet()), "/?sort=nonsense&page=x&health=constructor")
    expect(page.locator(NAMES)).to_have_text(["Main database", "web-10", "mail", "api", "web-9"])
    expect(page.locator("#services tbody tr").first.locator("td")).to_have_text(
        ["Down 2 secondsconnection refused", "Last 4 turns: 3 up, 1 down", "75.00%", "–", "ann", "south"]
    )
    page.get_by_label("Search").focus()
    page.keyboard.type("web")
    expect(page.locator(NAMES)).to_have_text(["web-10", "web-9"])
    held: list[Route] = []
    page.route(re.compile(r"owner=\w+$"), lambda route: held.append(route))  # the filter's answer is slow
    for key in ("Tab", "Tab", "ArrowDown", "ArrowDown", "Tab", "Tab", "Enter"):  # owner bob, then by name
        page.keyboard.press(key)
    expect(page.locator(NAMES)).to_have_text(["web-9", "web-10"])
    expect(page).to_have_url(f"{NODE}/?q=web&owner=bob&sort=name")
    for route in held:
        route.abort()
    page.reload()
    expect(page.locator("[aria-sort=ascending]")).to_have_text("Service")
    expect(page.get_by_label("Search")).to_have_value("web")
    page.locator("#counts").get_by_role("link", name="Down").press("Enter")
    expect(page.locator(NAMES)).to_have_text(["Main database"])
    page.go_back()
    expect(page.locator(NAMES)).to_have_text(["web-9", "web-10"])
    expect(page.get_by_role("combobox", name="Owner")).to_have_value("bob")


def test_names_are_text_fit_a_phone_and_keep_the_focus(page: Page) -> None:
    served = ServedLedger(small_fleet())
    served.book.ok("FOLLOWER SET", "db", "NAME", EVIL, "GROUP", LONG)
    page.set_viewport_size({"width": 360, "height": 640})
    page.clock.install()
    visit(page, served)
    link = page.locator("#services").get_by_role("link", name=EVIL)
    link.focus()
    assert page.locator("img").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
    judge(served.book, api="rrr", db="+++", **{"web-10": "+++", "web-9": "+++"})
    page.clock.fast_forward(POLL_MS)
    expect(page.locator(NAMES).first).to_have_text("api")
    expect(link).to_be_focused()


def test_a_service_tells_its_health_and_changes_and_one_time_for_a_miss(page: Page) -> None:
    served = ServedLedger(small_fleet())
    served.book.by("eve", "admin", "FOLLOWER WEIGHT", "db", 3)
    page.clock.set_fixed_time(served.book.at_ms / 1000)
    visit(page, served, "/f/db")
    expect(page.locator("#health")).to_have_text(re.compile("^Down since .*: connection refused$"))
    expect(page.locator("#percentages div").first).to_have_text("Period 075.00%")
    expect(page.locator("#changes span")).to_contain_text(
        ["eve changed the weight of this service. weight: 1 → 3", "name: db → Main database", "added "]
    )
    places = "#health, #outages time, #last-miss, #reasons time, #findings tbody tr:first-child th"
    times = [re.findall(r"\d\d:\d\d:\d\d", text) for text in page.locator(places).all_inner_texts()]
    assert len(times) == 5 and len(times[0]) == 1 and times == [times[0]] * 5


@pytest.mark.parametrize(
    ("user", "links"), [("admin", {"/", "/cluster", "/o/ann"}), ("ann", {"/o/ann"}), ("api", set())]
)
def test_a_reader_gets_no_link_that_it_may_not_open(
    page: Page,
    tmp_path: Path,
    user: str,
    links: set[str],
) -> None:
    visit(page, served := ServedLedger(small_fleet(), tmp_path), "/f/api", user)
    expect(page.locator("#profile")).to_have_text("Owner: ann. Group: north.")
    expect(page.locator("#health")).to_contain_text("Up since")
    offered = set(page.locator("a:not(.skip)").evaluate_all("all => all.map(a => a.pathname)"))
    assert links <= offered and not [each for each in offered if served.get(each, user).code in (401, 403)]


def test_an_owners_headline_is_not_green_while_the_node_replays_its_log(page: Page) -> None:
    served = ServedLedger(small_fleet())
    judge(served.book, api="+++", db="+++")
    page.clock.install()
    visit(page, served, "/o/ann")
    expect(page.locator("#top")).to_have_class("ok")
    served.status = {"last_log_index": 10_000}
    page.clock.fast_forward(2 * POLL_MS)
    expect(page.locator("#health")).to_have_text("The current status is unknown")


def test_the_links_appear_once_the_node_answers_and_omit_closed_pages(page: Page, tmp_path: Path) -> None:
    page.clock.install()
    visit(page, ServedLedger(small_fleet(), tmp_path, "user default on nopass ~* +@read"))
    page.route("**/me", lambda route: route.abort(), times=1)
    with page.expect_event("requestfailed", lambda request: request.url.endswith("/me")):
        page.reload()
    expect(page.locator("#services td.owner").first).to_have_text("ann")
    page.clock.fast_forward(POLL_MS)
    expect(page.locator("#links a")).to_have_text(["Fleet", "Cluster"])
    expect(page.locator("a[href^='/o/']")).to_have_count(0)
