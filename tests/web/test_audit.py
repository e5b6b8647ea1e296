"""The audit page, and a crawl of the staff's pages about money. The fixture `net` checks their words."""

from __future__ import annotations

import csv
import html
import re
from datetime import datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Page

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger_client import LedgerClient
from super_node.operations import books
from super_node.operations.payouts import runs
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.people import STAFF_RULES
from super_node.settings import PayoutSettings
from tests.support.local_network import LocalNetwork
from tests.support.loop import loop_of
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


@pytest.mark.slow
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
    assert f"“new.kind” for {BOB}. size: 1 → 2 · until: 1 Jan 1970, 09:00 JST" in text
    assert "invited a machine" in text and not re.search(r"\b[0-9]{13}|[{}]", text)
    for query, count in {
        "q=OTTO": 2,
        "topic=Owners": 2,
        "service=s-2": 1,
        "owner=o-2&topic=Services": 3,
    }.items():
        assert tess.get(f"/audit?{query}").body.count(b"<time>") == count, query


def test_roles_and_months_are_in_words(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    local.cluster.pay(local.cluster.close_period())
    local.link("treasurer", user="theo")
    local.cluster.ok("ACL", "SETUSER", "theo", "reset", *STAFF_RULES[LoginRole.AUDITOR].split())
    local.link(owner="ann")
    local.cluster.ok("ACL", "SETUSER", "robot", "on", "+@read")
    local.cluster.ok("ACL", "SETUSER", "robot", "+@all")

    auditor = local.visitor("auditor")
    text = auditor.get("/audit").text
    for words in (
        "theo as treasurer.",
        "treasurer → auditor",
        " (owner).",
        "robot with custom permissions",
        "custom → other custom",
        "made the payout for December 2023",
    ):
        assert words in text
    assert not re.search(r"\+@|2023-12|owner\.ann", text)
    assert text.count("with custom permissions") == 1
    assert "made the payout" in auditor.get("/audit?q=2023-12").text
    assert b"+@read" in auditor.get("/audit?format=csv").body


def test_local_days_filter_the_page_and_its_download(club: Club, tess: Visitor) -> None:
    today = datetime.fromtimestamp(club.now_ms // 1000, ZoneInfo("Asia/Tokyo"))
    midnight = today.replace(hour=0, minute=0, second=0) + timedelta(days=1)
    for weight, after_ms in enumerate((-1, 0, 86_399_999, 86_400_000), 5):
        club.now_ms = 1000 * int(midnight.timestamp()) + after_ms
        club.ok("~BY", "-otto", "admin", "FOLLOWER", "WEIGHT", "s-1", weight)

    page = tess.get(f"/audit?topic=Services&from={midnight.date()}&to={midnight.date()}")
    assert re.findall("→ ([0-9])", page.text) == ["7", "6"]
    rows = list(csv.DictReader(click(tess, page, "Download CSV").body.decode("utf-8-sig").splitlines()))
    assert [(row["user"], row["new"]) for row in rows] == [("'-otto", "7"), ("'-otto", "6")]
    assert rows[1]["time"] == midnight.isoformat()
    assert tess.get("/audit?from=yesterday").code == 400
    assert tess.get("/audit?from=0001-01-01&to=9999-12-31").code == 200


def test_a_repeated_download_is_listed(club: Club, tess: Visitor) -> None:
    def repeats() -> int:
        return len(re.findall("downloaded a payment file of [^.]* again", tess.get("/audit").text))

    export(tess, make(tess))
    assert repeats() == 0
    tess.send(f"/payouts/file?name={club.period}&format=sepa", "Download", understood="y")
    assert repeats() == 1
    for _ in range(2):
        club.ok("MONEY", "REPEAT", club.period, "retried", "sepa")
    assert "ERR" in club.do("MONEY", "REPEAT", club.period, "other", "paypal")
    assert repeats() == 2


def test_undo_is_beside_what_the_user_can_still_undo(local: LocalNetwork) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    began = cluster.now_ms
    cluster.run_interval()
    cluster.ok("FOLLOWER", "WEIGHT", "roof", 11)
    cluster.run_interval(down=["mill"])
    cluster.do("FLEET", "LEASE", "sheet", 5000)
    for service in ("roof", "mill"):
        cluster.ok("FLEET", "APPLY", "sheet", "FOLLOWER", "SET", service, "GROUP", "wrong")
    cluster.run_interval()
    cluster.ok("FLEET", "EXCUSE", "storm", began, "now", "a storm")
    cluster.ok("MONEY", "ADJUST", "ann", "2500.00", "EUR", "a typo", "bonus")
    assert "Undo" not in local.visitor("auditor").get("/audit").text

    operator = local.visitor("operator")
    urls = [url for text, url in operator.get("/audit").links.items() if text.startswith("Undo")]
    assert [url.partition("=")[0] for url in urls] == [
        "/corrections/withdraw?id",
        "/corrections/new?act",
        "/corrections/new?undo",
        "/corrections/new?undo",
    ]
    for page in map(operator.get, urls):
        assert page.code == 200, page.text

    operator.send("/audit?q=bonus", "Undo")
    cluster.ok("FLEET", "WITHDRAW", "storm", "mill", "no storm")
    text = operator.get("/audit?topic=Money").text
    assert "undid a bonus" in text
    assert "Undo" not in text


@pytest.mark.parametrize("enabled", [True, False])
def test_older_entries_come_from_mongodb(tmp_path: Any, server: Any, name: str, enabled: bool) -> None:
    with network(tmp_path, database={"uri": server.uri, "name": name, "enabled": enabled}) as own:
        auditor, ledger = own.visitor("auditor"), loop_of(own.nodes.leader()).machine.ledger
        own.cluster.ask_all([("OWNER", "SET", f"n{number}") for number in range(70)])
        index = ledger.audit_trail.entries[-1].applied_index
        eventually(lambda: ledger.outbox.projected_index >= index, "the projection")
        del ledger.audit_trail.entries[:-60]
        first = auditor.get("/audit?topic=Owners")
        second = click(auditor, first, "Older")
        assert (b"lacks the oldest" in click(auditor, first, "Download CSV").body) != enabled
    listed = [int(each) for each in re.findall("owner n([0-9]+)", first.text + second.text)]
    assert listed == [*range(69, -1 if enabled else 9, -1)]
    assert ("lacks the oldest" in second.text) != enabled and "Older" not in second.links


def test_the_pages_are_accessible_on_a_phone(busy: Club, net: Network, page: Page) -> None:
    log_in(page, net.link("operator"))
    page.set_viewport_size({"width": 375, "height": 800})
    for path in ("/audit", "/owners/o-2/leave"):
        page.goto(net.url + path)
        assert_accessible(page)
    page.get_by_text("Each owner's amount").click()
    assert BOB in page.inner_text("#effects")
