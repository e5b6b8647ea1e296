"""An owner learns why a period pays less while there is time to dispute, and what a dispute has gained."""

from __future__ import annotations

import json
import re
from functools import partial
from unittest import mock

import pytest

from super_node.commands import RefusedError
from super_node.ledger_client import LedgerClient
from super_node.web import dispute_gains, outage_rows, owner_page, service_page
from super_node.web.owners import OwnerPages
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Document, Visitor
from tests.support.waiting import eventually
from tests.web.test_owner_words import unfolded_text

pytestmark = pytest.mark.slow

REASON = "No pay: it was down for 8 h, so its uptime was 98.92%, below the 99% required for any pay."


@pytest.fixture(autouse=True)
def fleet(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    monkeypatch.setattr(dispute_gains, "PATIENCE_S", 60)
    monkeypatch.setattr(service_page, "PAY_PATIENCE_S", 60)
    local.cluster.add_fleet()
    local.cluster.set_plan(steps={"99": "1"})


def page_with(visitor: Visitor, url: str, text: str) -> Document:
    """The amounts are reused for a second."""

    def read() -> Document | None:
        page = visitor.get(url)
        return page if text in page.text else None

    return eventually(read, f"{text!r} on {url}", 20)


def send_dispute(ann: Visitor) -> str:
    return ann.send(ann.get("/o/ann").links["Dispute"], "Send", note="A power cut").url


def test_an_ended_period_has_its_reason_and_its_outage_before_the_payout(local: LocalNetwork) -> None:
    december = local.cluster.close_period({"roof": 1})
    for _ in range(6):  # the outage is now older than the days of a card
        local.cluster.run_interval()

    ann = local.visitor(owner="ann")
    page = ann.get("/o/ann")
    assert f"December 2023 waits for its payout roof 0.00 EUR {REASON}" in page.text
    assert REASON in unfolded_text(page)
    assert "Down for 8 h" in ann.get(page.links["Dispute"]).text
    assert f"December 2023: 0.00 EUR. {REASON}" in ann.get("/f/roof").text
    (ended,) = json.loads(ann.get("/api/v1/owners/ann").body)["ended"]
    assert ended["reasons"] == [{"id": "roof", "amount": "0.00", "text": REASON}]

    assert "waits for its payout" not in local.visitor(owner="bob").get("/o/bob").text
    local.cluster.pay(december)
    assert REASON in ann.get(f"/o/ann/{december}").text


def test_a_former_owner_gets_the_reason_without_the_new_name(local: LocalNetwork) -> None:
    local.cluster.close_period({"roof": 1})
    local.cluster.ok("FOLLOWER", "SET", "roof", "OWNER", "bob", "NAME", "Barn")
    text = local.visitor(owner="ann").get("/o/ann").text
    assert REASON in text and "Barn" not in text


def test_the_cap_is_a_reason(local: LocalNetwork) -> None:
    local.cluster.set_plan(cap="150")
    local.cluster.close_period()
    text = unfolded_text(local.visitor(owner="bob").get("/o/bob"))
    assert re.search(r"waits for its payout\s*One owner gets at most 150.00\sEUR", text)


def test_disputes_stay_while_the_amounts_are_computed(local: LocalNetwork) -> None:
    ann = local.visitor(owner="ann")
    urls = []
    for _ in range(2):
        local.cluster.run_interval(down=["roof"])
        local.cluster.run_interval()
        urls.append(send_dispute(ann))
    local.visitor("operator").send(urls[0], "Accept")

    with mock.patch.object(OwnerPages, "recent_earnings", return_value=None):
        page = ann.get("/o/ann")
    assert "being computed" in page.text and "Dispute" not in page.links
    assert [page.links["The dispute was accepted"], page.links["Disputed, awaiting a decision"]] == urls


@pytest.mark.parametrize("url", ["/o/ann", "/f/roof", "/f/roof/outages"])
def test_no_dispute_is_offered_while_the_disputes_cannot_be_read(local: LocalNetwork, url: str) -> None:
    local.cluster.run_interval(down=["roof"])
    with mock.patch.object(outage_rows, "read_requests", side_effect=RefusedError("CLUSTERDOWN")):
        page = local.visitor(owner="ann").get(url)
    assert "Down for 8 h" in page.text and "Dispute" not in page.links


def test_an_accepted_dispute_keeps_its_amount_until_after_the_payout(local: LocalNetwork) -> None:
    cluster = local.cluster
    for _ in range(30):
        cluster.run_interval()
    cluster.run_interval(down=["roof"])
    cluster.run_interval()
    ann = local.visitor(owner="ann")
    operator = local.visitor("operator")
    url = send_dispute(ann)
    operator.send(url, "Accept")

    def assert_shown(text: str) -> None:
        for visitor, page in ((ann, "/o/ann"), (ann, url), (operator, url)):
            page_with(visitor, page, text)

    assert_shown("This adds 100.00 EUR to the expected pay for December.")
    december = cluster.close_period()
    page_with(ann, "/o/ann", "Expected for January")
    assert_shown("This adds 100.00 EUR to the expected pay for December.")
    cluster.pay(december)
    assert_shown("This adds 100.00 EUR to the pay for December.")


def test_a_dispute_after_the_payout_has_its_back_pay_before_and_after_that_is_paid(
    local: LocalNetwork,
) -> None:
    cluster = local.cluster
    cluster.pay(cluster.close_period({"roof": 1}))
    cluster.run_interval()
    ann = local.visitor(owner="ann")
    url = ann.send(ann.get("/f/roof").links["Dispute"], "Send", note="A power cut").url
    local.visitor("operator").send(url, "Accept")

    shows_back_pay = partial(page_with, text="The service gets 100.00 EUR of back pay for December.")
    shows_back_pay(ann, "/o/ann")
    shows_back_pay(ann, url)
    cluster.pay(cluster.close_period())
    page_with(ann, "/o/ann", "Expected for February")
    shows_back_pay(ann, url)


def test_a_dispute_that_gains_nothing_says_so(local: LocalNetwork) -> None:
    local.cluster.set_plan(steps={"90": "1"})
    local.cluster.run_interval(down=["roof"])
    local.cluster.run_interval()
    ann = local.visitor(owner="ann")
    url = send_dispute(ann)
    LedgerClient(local.cluster).request.accept(url.rpartition("/")[2], "")
    page_with(ann, url, "This does not change the expected pay for December.")


def test_the_uptime_on_a_card_names_its_period(local: LocalNetwork) -> None:
    local.cluster.close_period({"roof": 1})
    local.cluster.run_interval()
    assert re.search(r"January: 100.00% up", local.visitor(owner="ann").get("/o/ann").text)
