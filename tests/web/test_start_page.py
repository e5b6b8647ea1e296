"""The start page and the navigation show each user their own pending work."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from super_node.operations import people
from tests.support.visitors import Network
from tests.web.browsing import assert_accessible, log_in
from tests.web.test_two_people import net  # noqa: F401 - a fixture


@pytest.fixture
def busy(net: Network) -> Network:  # noqa: F811
    """The treasurer's payout waits for approval. Zoe has no account and no invitation."""
    ask = net.cluster.ask
    ask("SETTINGS", "SET", "payouts.approval", "true")
    ask("SETTINGS", "SET", "web.public", "true")
    ask("FOLLOWER", "JOIN", "roof", "1.0")
    people.add_owner(net.cluster, "ann")
    net.visitor("treasurer").send("/payouts/owed", "Make the payout", understood="y")
    ask("OWNER", "SET", "zoe", "NAME", "Zoe <b>", "EMAIL", "zoe@example.org")
    ask("MONEY", "ADJUST", "zoe", "3.00", "EUR", "bonus", "zoe")
    ask("REQUEST", "ACCOUNT", "r", "ann", "new@example.org", "", "")
    return net


def test_each_role_sees_its_own_work(busy: Network) -> None:
    otto, tina = busy.visitor("operator"), busy.visitor("treasurer")
    start = otto.get("/")
    for task in (
        "Decide 1 request",
        "Enter an account for Zoe <b>: 3.00 EUR",
        "Invite Zoe <b>",
        "Add a service",
    ):
        assert otto.get(start.links[task]).code == 200
    assert "Services 1 waiting Money 2 waiting" in otto.get("/plan").text
    assert "Nothing waits for you" in tina.get("/").text
    of_auditor = busy.visitor("auditor").get("/").text
    assert "20.00 EUR" in of_auditor and "wait" not in of_auditor
    assert "EUR" not in busy.visitor().get("/").text
    assert "1 waiting" not in busy.visitor(owner="ann").get("/requests").text

    approval = next(url for text, url in start.links.items() if text.startswith("Approve the payout"))
    otto.send(approval, "Approve the payout", understood="y")
    assert "Payouts 1 waiting" in tina.get("/plan").text
    assert re.search("Send the payout for .*: 20.00 EUR", tina.get("/").text)


def test_the_start_page_is_accessible(busy: Network, page: Page) -> None:
    page.goto(f"{busy.url}/public")
    page.get_by_role("link", name="Log in").click()
    log_in(page, busy.link("operator"))
    expect(page.locator("#service-list .heading")).to_contain_text("Add a service")
    assert_accessible(page)
    page.set_viewport_size({"width": 375, "height": 700})
    page.emulate_media(color_scheme="dark", reduced_motion="reduce")
    assert_accessible(page)
