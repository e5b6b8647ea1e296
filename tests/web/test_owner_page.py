"""An owner's page and its statement in a real browser, with that owner's login."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from super_node.web import owner_page
from tests.cli.payouts.test_period_payout import POOL, Office, office  # noqa: F401 - a fixture
from tests.web.browsing import assert_accessible
from tests.web.conftest import Serve
from tests.web.owner_support import Port, login, turns
from tests.web.test_dashboard import EVIL, LONG

# ruff: noqa: F811 - the fixtures are imported

pytestmark = pytest.mark.needs_tool("chromium")


def visit(page: Page, port: Port) -> None:
    page.set_extra_http_headers(login("ann"))
    page.goto(f"http://127.0.0.1:{port.number}/")


def test_an_owner_lands_on_its_page_and_opens_a_statement(office: Office, serve: Serve, page: Page) -> None:
    office.plan(POOL.replace("EUR, pool: 300", "USDm, decimals: 18, pool: 10000"))
    office.cluster.ok("OWNER", "SET", "ann", "NAME", EVIL)
    office.cluster.ok("FOLLOWER", "SET", "a", "NAME", LONG)
    office.cluster.ok("FOLLOWER", "SET", "sold", "ENROLL", "OWNER", "ann")
    office.pay(EVIL, "--period", office.day())
    turns(office, 2)
    office.cluster.ok("FOLLOWER", "SET", "sold", "OWNER", "bob")
    turns(office, 2)
    port = Port(office, serve)
    page.set_viewport_size({"width": 360, "height": 640})
    visit(page, port)
    expect(page.locator("#place")).to_have_text(EVIL)
    expect(page.locator("#amount .lead")).to_have_text(re.compile("^Expected for .*3,000.00 USDm"))
    expect(page.locator(".service h2 a")).to_have_text([LONG])
    page.get_by_text("The exact calculation").press("Enter")
    expect(page.locator("#lines tbody th")).to_have_text([LONG, "sold"], use_inner_text=True)
    expect(page.locator("#links a")).to_have_count(1)
    assert (
        page.locator("main img").count() == 0 and page.evaluate("document.documentElement.scrollWidth") <= 360
    )
    links = page.evaluate("[...document.links].map((link) => link.pathname + link.search)")
    assert port.get("/").headers["Location"] == "/o/ann"
    assert {port.get(each).code for each in links if each != "/"} == {200}

    page.locator("#statements a").press("Enter")
    expect(page.locator(".lead")).to_contain_text("5,000.00")
    expect(page.locator("section")).to_have_css("border-top-style", "solid")  # the policy allows its style
    assert len(re.findall(rb"/Type /Page\b", page.pdf(format="A4"))) <= 2  # with its folded parts


def test_without_a_plan_the_page_has_points_page_by_page(
    office: Office, serve: Serve, page: Page, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(owner_page, "SERVICES_A_PAGE", 1)
    office.plan("payouts: {period: day}")
    office.cluster.ok("FOLLOWER", "SET", "c", "ENROLL", "OWNER", "ann")
    turns(office, 3)
    visit(page, Port(office, serve))
    expect(page.locator("#amount dd")).to_have_text("60")
    expect(page.locator("#statements")).to_be_hidden()
    page.get_by_role("link", name="Next").press("Enter")
    expect(page.locator(".service")).to_have_text([re.compile(r"^\s*c\s.*100.00% up.*30 points", re.DOTALL)])


def test_a_phone_shows_at_once_why_a_service_that_is_up_earns_nothing(
    office: Office, serve: Serve, page: Page
) -> None:
    office.plan(POOL.replace("90:", "85:"))
    for name in "cd":
        office.cluster.ok("FOLLOWER", "SET", name, "ENROLL", "OWNER", "ann")
    office.pay("first", "--period", office.day())
    office.day(b=5)
    for silent in ("cd", "d", ""):
        turns(office, 1, *silent)
    page.set_viewport_size({"width": 375, "height": 667})
    visit(page, Port(office, serve))
    expect(page.locator("#amount .lead")).to_contain_text("150.00 EUR")
    expect(page.locator("#health")).to_have_text("All 3 services are up")
    expect(page.locator("#unpaid")).to_have_text("No pay is expected for 1 service.")
    expect(page.locator(".service h2")).to_have_text(["d", "c", "a"])
    expect(page.locator(".outlook")).to_contain_text(
        [
            "No pay is expected: it was down for 4 h 48 min, so its uptime can reach only 80.00%, below the "
            "85% required for any pay. It can no longer qualify",
            "Full pay is expected: its uptime can still reach 90.00%, which is high enough. "
            "It can be down for 1 h 12 min more before it loses all",
        ]
    )
    expect(page.locator(".outlook").first).to_be_in_viewport(ratio=1)
    assert "×" not in page.locator("main").inner_text()
    expect(page.locator("#statements .badge")).to_have_text(["Expected", "Earned"])
    expect(page.locator("#statements li > span")).to_have_text(["300.00 EUR", "180.00 EUR"])
    assert_accessible(page)

    page.locator(".service h2 a").first.click()
    expect(page.locator("#pay")).to_contain_text("No pay is expected")


def test_a_statement_lists_an_interrupted_outage_once(office: Office, serve: Serve, page: Page) -> None:
    turns(office, 1, "a")
    office.cluster.now_ms += 3_600_000
    office.pay("first", "--period", office.day(a=1))
    visit(page, Port(office, serve))
    page.locator("#statements a").click()
    expect(page.locator("details .rows .amount")).to_have_text(["4 h 48 min"])
