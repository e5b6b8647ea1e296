"""An owner's page and its statement in a real browser, with that owner's login."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from super_node.web import earnings
from tests.cli.payouts.test_period_payout import POOL, Office, office  # noqa: F401 - a fixture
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
    expect(page.locator("#pay div").first).to_have_text("Earned so far Provisional3,750.00 USDm")
    expect(page.locator("#services tbody th")).to_have_text([LONG])
    page.get_by_text("How the amount is calculated").press("Enter")
    expect(page.locator("#lines tbody th")).to_have_text([LONG, "sold"], use_inner_text=True)
    expect(page.locator("#links a")).to_have_count(1)
    assert page.locator("img").count() == 0 and page.evaluate("document.documentElement.scrollWidth") <= 360
    links = page.evaluate("[...document.links].map((link) => link.pathname + link.search)")
    assert {port.get(each).code for each in links} == {200}

    page.locator("#statements a").press("Enter")
    expect(page.locator(".amount")).to_contain_text("5,000.00")
    expect(page.locator(".amount")).to_have_css("border-top-style", "solid")  # the policy allows its style


def test_without_a_plan_the_page_has_points_page_by_page(
    office: Office, serve: Serve, page: Page, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(earnings, "PAGE", 1)
    office.plan("payouts: {period: day}")
    office.cluster.ok("FOLLOWER", "SET", "c", "ENROLL", "OWNER", "ann")
    turns(office, 3)
    visit(page, Port(office, serve))
    expect(page.locator("#pay div")).to_have_text(["Points60"])
    expect(page.locator("#statements-section")).to_be_hidden()
    page.get_by_text("Points by service").press("Enter")
    page.locator("#lines-next").press("Enter")
    expect(page.locator("#lines tbody tr > *")).to_have_text(["c", "100.00%", "30"])
    expect(page.locator("#lines-next")).to_be_focused()
