"""What an owner reads about money and outages, and which actions each role is offered."""

from __future__ import annotations

import re
from datetime import UTC, datetime

import pytest

from super_node.operations.undo_entries import entry_with_id, undo_entry
from super_node.operations.yearly_statement import read_year
from super_node.web import owner_page, service_page
from tests.pay.test_statement import text_of
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Document

JARGON = re.compile(r"(?i)\b(turns?|miss\w*|interval|points|unmeasured|enrolled|base|factor|price|\d+ s)\b")


@pytest.fixture(autouse=True)
def fleet(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    monkeypatch.setattr(service_page, "PAY_PATIENCE_S", 60)
    local.cluster.add_fleet()


def unfolded_text(page: Document) -> str:
    assert page.code == 200
    return text_of(re.sub("(?s)</summary>.*?</details>", "", page.body.decode()))


def test_pay_is_expected_then_earned_or_paid_and_nothing_needs_the_manual(local: LocalNetwork) -> None:
    cluster = local.cluster
    first = cluster.close_period()
    cluster.ok("MONEY", "ADJUST", "ann", "25.00", "EUR", "spare disk", "bonus")
    cluster.pay(first)
    cluster.ok("REWARD", "PAID", first)
    cluster.pay(cluster.close_period())
    cluster.run_interval(down=["roof"])
    cluster.run_interval()

    ann = local.visitor(owner="ann")
    page = ann.get("/o/ann")
    assert re.search(
        r"Expected for \w+ 99.23 EUR .* Earned for \w+ 100.00 EUR .* Paid .* 125.00 EUR", page.text
    )
    statement = ann.get(f"/o/ann/{first}").text
    assert "Bonus: spare disk" in statement and "Owed from earlier" not in statement
    for url in page.links.values():
        if url.startswith("/"):
            assert not JARGON.findall(unfolded_text(ann.get(url))), url


def test_the_pages_of_a_capped_owner_mention_the_cap(local: LocalNetwork) -> None:
    local.cluster.set_plan(cap="150")
    local.cluster.run_interval()
    for url in ("/o/bob", "/f/mill"):
        assert "at most 150.00 EUR in a period. The 50.00" in unfolded_text(
            local.visitor(owner="bob").get(url)
        )
    assert "at most" not in local.visitor(owner="ann").get("/o/ann").text


@pytest.mark.parametrize("url", ["/o/ann", "/f/roof", "/f/roof/outages"])
def test_each_role_has_its_own_action_beside_an_outage(local: LocalNetwork, url: str) -> None:
    cluster = local.cluster
    cluster.run_interval()
    excuse = f"/excuses/new?service=roof&from={cluster.now_ms}"
    cluster.run_interval(down=["roof"])
    operator = local.visitor("operator")
    links = operator.get(url).links
    assert links["Excuse this outage"] == excuse and not links.keys() & {"Dispute", "Propose a new URL"}

    until = cluster.now_ms
    cluster.run_interval()
    assert operator.get(url).links["Excuse this outage"] == f"{excuse}&until={until}"
    assert not local.visitor("treasurer").get(url).links.keys() & {"Dispute", "Excuse this outage"}

    ann = local.visitor(owner="ann")
    page = ann.get(url)
    assert "Down for 8 h:" in page.text and "Excuse this outage" not in page.links
    sent = ann.send(page.links["Dispute"], "Send", note="A power cut")
    assert ann.get(url).links["Disputed, awaiting a decision"] == sent.url


def test_a_new_owner_sees_and_disputes_only_their_part_of_an_outage(local: LocalNetwork) -> None:
    for down in (["roof"], [], ["roof"]):
        local.cluster.run_interval(down)
    local.cluster.ok("FOLLOWER", "SET", "roof", "OWNER", "bob")
    local.cluster.run_interval(down=["roof"])

    bob = local.visitor(owner="bob")
    for url in ("/o/bob", "/f/roof"):
        page = bob.get(url)
        assert re.findall("Down for (.*?):", page.text) == ["8 h so far"]
        assert "Down for 8 h" in bob.get(page.links["Dispute"]).text


def test_an_owner_of_many_services_sees_an_outage_first_and_can_search(local: LocalNetwork) -> None:
    for number in range(25):
        local.cluster.ok("FOLLOWER", "SET", f"s{number}", "ENROLL", "OWNER", "ann", "NAME", f"Mühle {number}")
    local.cluster.run_interval(down=["s9"])
    ann = local.visitor(owner="ann")

    def listed(query: str) -> list[str]:
        return re.findall(r'<h2><a href="/f/(\w+)"', ann.get(f"/o/ann?{query}").body.decode())

    assert (listed("")[0], len(listed("")), len(listed("part=2"))) == ("s9", 20, 6)
    assert listed("sort=-name")[:2] == ["roof", "s24"]
    assert (listed("q=muhle+24"), listed("health=down"), listed("q=mill")) == (["s24"], ["s9"], [])


@pytest.mark.parametrize("payout", ["none", "undone", "stays"])
def test_a_year_lists_an_undone_bonus_only_if_a_payout_includes_it(local: LocalNetwork, payout: str) -> None:
    cluster = local.cluster
    cluster.pay(cluster.close_period())  # December, so that all further entries are in one year
    period = cluster.close_period()
    cluster.ok("MONEY", "ADJUST", "ann", "2500.00", "EUR", "typo", "bonus")
    if payout != "none":
        cluster.pay(period)
    if payout == "undone":
        assert local.run("payout", period, "--undo").code == 0
    undo_entry(cluster, entry_with_id(cluster, "bonus"))

    (year,) = read_year(cluster, "ann", datetime.now(UTC).year, UTC)
    expected = ["Earned for January 2024", "Bonus: typo", "Earlier bonus undone: entered by mistake"]
    assert [line.text for line in year.lines] == (expected if payout == "stays" else [])
