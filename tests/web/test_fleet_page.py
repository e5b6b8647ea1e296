"""The fleet's dashboard, and what surrounds a service's page, in a real browser."""

from __future__ import annotations

import re
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Page, Request, Route, expect

from super_node.commands import RefusedError
from super_node.web.boards import Boards
from tests.ledger.findings_support import judge
from tests.web.served_ledger import ServedLedger, small_fleet
from tests.web.test_dashboard import EVIL, LONG, NODE

pytestmark = pytest.mark.needs_tool("chromium")

POLL_MS = 5000
NAMES = "#services tbody th > a"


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


def test_a_wall_display_follows_the_fleet_and_recovers_by_itself(page: Page) -> None:
    served = ServedLedger(small_fleet())
    page.clock.install()
    with mock.patch.object(Boards, "recent", side_effect=RefusedError("BUSY")):
        visit(page, served, "/?owner=bob&health=up")
    expect(page.locator("#health")).to_have_text("The current status is unknown")

    def shows(selector: str, text: str) -> None:
        page.clock.fast_forward(POLL_MS)
        expect(page.locator(selector)).to_contain_text(text)

    shows("#health", "2 of 5 services are up")
    expect(page.locator("#counts")).to_have_text("1 down, 1 not checked, 1 in maintenance")
    expect(page.locator("#seen")).to_contain_text("91.67%")
    served.status = {"silent": (3,)}
    shows("#problems", "Node 3 is unreachable")
    expect(page.locator("#problems")).to_contain_text("Start the node")
    served.status = {"leader_id": None}
    shows("#counts", "The cluster is not measuring")
    page.route("**/*", lambda route: route.abort(), times=1)
    shows("#stale", "This node is unreachable")

    served.status = {}
    judge(served.book, api="+++", db="+++", **{"web-10": "+++", "web-9": "+++"})
    shows("#health", "4 of 5 services are up")
    expect(page.locator("#health")).to_have_attribute("data-tone", "good")
    expect(page.locator("#stale")).to_be_empty()


def test_the_keyboard_searches_filters_and_sorts_and_the_address_keeps_it(
    page: Page, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.web.service_list.HANDFUL", 4)
    visit(page, ServedLedger(small_fleet()), "/services")
    expect(page.locator("#services tbody tr").first.locator("td")).to_have_text(
        ["Down for 2 s Connection refused", "Last 4 checks: 3 up, 1 down", "75.00%", "–"]
    )
    page.get_by_label("Search").focus()
    page.keyboard.type("web")
    expect(page.locator(NAMES)).to_have_text(["web-10", "web-9"])
    for key in ("Tab", "Tab", "ArrowDown", "ArrowDown"):
        page.keyboard.press(key)
    page.locator("thead a[href$='owner=bob&sort=name']").press("Enter")
    expect(page.locator(NAMES)).to_have_text(["web-9", "web-10"])
    expect(page).to_have_url(f"{NODE}/services?q=web&owner=bob&sort=name")
    expect(page.locator("[aria-sort=ascending]")).to_have_text("Service")
    expect(page.get_by_label("Search")).to_have_value("web")
    page.go_back()
    expect(page.locator(NAMES)).to_have_text(["web-10", "web-9"])
    expect(page.get_by_role("combobox", name="Owner")).to_have_value("bob")


def test_names_are_text_fit_a_phone_and_keep_the_focus(page: Page) -> None:
    served = ServedLedger(small_fleet())
    served.book.ok("FOLLOWER SET", "db", "NAME", EVIL, "GROUP", LONG)
    page.set_viewport_size({"width": 360, "height": 640})
    page.clock.install()
    visit(page, served)
    link = page.locator("#services").get_by_role("link", name=EVIL)
    link.focus()
    assert page.locator("main img").count() == 0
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
    expect(page.locator("#percentages div").first).to_have_text("075.00%")
    expect(page.locator("#changes span")).to_contain_text(
        ["eve changed the weight of this service. weight: 1 → 3", "name: db → Main database", "added "]
    )
    places = "#last-miss, #reasons time, #findings tbody tr:first-child th"
    times = [re.findall(r"\d\d:\d\d:\d\d", text) for text in page.locator(places).all_text_contents()]
    assert len(times) == 3 and len(times[0]) == 1 and times == [times[0]] * 3
    expect(page.locator("#health, #outages time")).to_contain_text([times[0][0][:5]] * 2)


@pytest.mark.parametrize(
    ("user", "links"), [("admin", {"/", "/services", "/o/ann"}), ("ann", {"/o/ann"}), ("api", set())]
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
    expect(page.locator(".badge.good")).to_have_count(2)
    served.status = {"last_log_index": 10_000}
    page.clock.fast_forward(2 * POLL_MS)
    expect(page.locator("#health")).to_have_text("The current status is unknown")
    expect(page.locator(".service .badge")).to_have_text(["Last known: up"] * 2)
