"""The audit page, and a crawl of the staff's pages about money. The fixture `net` checks their words."""

from __future__ import annotations

import html
import re
from typing import Any

import pytest
from playwright.sync_api import Page

from super_node.ledger_client import LedgerClient
from super_node.operations import books
from super_node.operations.payouts import runs
from super_node.operations.payouts.period_payout import pay_period
from super_node.settings import PayoutSettings
from tests.support.visitors import Network, Visitor
from tests.support.waiting import eventually
from tests.web.browsing import assert_accessible, log_in, network
from tests.web.test_money_pages import BOB, Club, click, club, export, make, net, otto, tess  # noqa: F401

# ruff: noqa: F811  # the imported fixtures


@pytest.fixture
def busy(club: Club, tess: Visitor) -> Club:
    """Money is in every state."""
    export(tess, make(tess))
    runs.undo(club, club.period)
    pay_period(club, PayoutSettings(), "again", club.period)
    club.ask("REWARD", "PAID", "again")
    books.reopen(club, LedgerClient(club).money.all_payments()[-1].id, "wrong row")
    club.ask("MONEY", "RETURN", LedgerClient(club).money.all_payments()[-2].id, "closed")
    club.set_plan(minimum="90")
    for name in ("small", "lost"):
        club.ok("OWNER", "SET", name, "ACCOUNT", "other:cash" if name == "small" else "")
        club.ok("FOLLOWER", "SET", name, "ENROLL", "OWNER", name)
    club.ok("FOLLOWER", "SET", "stray", "ENROLL")
    pay_period(club, PayoutSettings(), "next", club.day(s_1=1))
    tess.send("/payouts/file?name=next&format=sepa", "Download", understood="y")
    club.day()
    return club


@pytest.mark.parametrize("role", ["auditor", "operator"])
def test_no_page_has_other_words_or_a_link_that_is_refused(busy: Club, net: Network, role: str) -> None:
    visitor, urls = net.visitor(role), ["/payouts"]
    for url in urls:
        is_about_money = url.startswith(("/payouts", "/plan", "/audit", "/requests", "/corrections"))
        page = visitor.get(url) if is_about_money else visitor.request("GET", url)
        assert page.code not in (401, 403), url
        if page.text and is_about_money:
            source = page.body.decode()
            urls += sorted(
                {html.unescape(each) for each in re.findall('<a [^>]*href="(/[^"#]*)', source)} - {*urls}
            )
            assert role != "auditor" or re.findall('method="post" action="(.*?)"', source) == ["/logout"], url
    assert len(urls) > 30


def test_a_payout_is_put_back_on_its_page(club: Club, tess: Visitor) -> None:
    payout = make(tess)
    export(tess, payout)
    form = click(tess, tess.send(click(tess, payout, "Mark the payout"), "Mark"), "Change state")
    assert tess.send(form, "Save", outcome="all pending").invalid == ["reason"]
    assert "too early" in tess.send(form, "Save", outcome="all pending", reason="too early").text
    assert (club.states(), club.owed()) == (["exported"] * 2, {})


def test_entries_are_sentences_with_names_and_local_times(club: Club, tess: Visitor) -> None:
    club.ok("~BY", "otto", "admin", "FOLLOWER", "SET", "s-1", "OWNER", "o-2", "WEIGHT", 11)
    club.ok("NODE", "INVITE", "ab" * 32, 60, 0)
    directory = club.machine.directory()
    directory.ledger.audit(directory.context, "new.kind", {"size": 1}, {"size": 2, "until": 0}, owner="o-2")
    text = tess.get("/audit").text
    assert "otto changed the weight of s-1. weight: 1 → 11" in text
    assert f"“new.kind” for {BOB}. size: 1 → 2 until: 1 Jan 1970, 09:00 JST" in text
    assert "invited a machine" in text and not re.search(r"\b[0-9]{13}|[{}]", text)
    for query, count in {
        "q=OTTO": 2,
        "topic=Owners": 2,
        "service=s-2": 1,
        "owner=o-2&topic=Services": 3,
    }.items():
        assert tess.get(f"/audit?{query}").body.count(b"<dd>") == count, query


@pytest.mark.parametrize("enabled", [True, False])
def test_older_entries_come_from_mongodb(tmp_path: Any, server: Any, name: str, enabled: bool) -> None:
    with network(tmp_path, database={"uri": server.uri, "name": name, "enabled": enabled}) as own:
        auditor, ledger = own.visitor("auditor"), own.nodes.leader().parts.machine.ledger
        own.cluster.ask_all([("OWNER", "SET", f"n{number}") for number in range(70)])
        index = ledger.audit_trail.entries[-1].applied_index
        eventually(lambda: ledger.outbox.projected_index >= index, "the projection")
        del ledger.audit_trail.entries[:-60]
        first = auditor.get("/audit?topic=Owners")
        second = click(auditor, first, "Older")
    listed = [int(each) for each in re.findall("owner n([0-9]+)", first.text + second.text)]
    assert listed == [*range(69, -1 if enabled else 9, -1)]
    assert ("lacks the oldest" in second.text) != enabled and "Older" not in second.links


def test_the_pages_are_accessible_on_a_phone(busy: Club, net: Network, page: Page) -> None:
    log_in(page, net.link("operator"))
    page.set_viewport_size({"width": 375, "height": 800})
    for path in ("/audit", "/owners/o-2/leave"):
        page.goto(net.url + path)
        assert_accessible(page)
    assert BOB in page.inner_text("#effects")
