"""Tasks name what remains, a warning is accepted once, and nobody locks the staff out unawares."""

from __future__ import annotations

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations import people
from tests.support.local_cluster import IBAN
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Visitor
from tests.web.test_money_pages import (  # noqa: F401 - fixtures
    BOB,
    DOWNLOAD,
    MAKE,
    NEW_IBAN,
    PAYER,
    Club,
    click,
    club,
    make,
    net,
    otto,
    tess,
    transfers,
)

# ruff: noqa: F811


def test_the_period_to_pay_has_its_amount_everywhere(net: LocalNetwork, club: Club, tess: Visitor) -> None:
    assert "Review and pay 16 November 2023: 300.00 EUR" in tess.get("/").links
    club.ok("MONEY", "ADJUST", "o-2", "25.00", "EUR", "travel", "bonus")
    people.add_staff(net.admin, "treasurer", None, "tess@example.org")
    net.start_notifier()

    assert any("Review and pay 16 November 2023: 325.00 EUR" in mail.title for mail in net.mails())
    assert "325.00 EUR to pay" in tess.get("/payouts").text
    assert "325.00 EUR to pay" in tess.get("/").text
    assert "s-1" not in tess.get("/").links and "s-1" in tess.get("/services").links


def test_a_bonus_counts_once_and_is_not_undone_unawares(club: Club, tess: Visitor) -> None:
    club.ok("MONEY", "ADJUST", "o-2", "25.00", "EUR", "travel", "bonus")
    club.day()
    assert "325.00 EUR to pay 17 November 2023 300.00 EUR to pay" in tess.get("/").text

    club.pay(club.period)
    assert "325.00 at stake" in click(tess, "/payouts", "Review").text
    asked = tess.send("/payouts/entries?owner=o-2", "Undo")
    assert "includes it" in asked.text and club.owed() == {}
    tess.send(asked, "Undo it anyway")
    assert club.owed() == {"o-2": "-25.00"}


@pytest.mark.slow
@pytest.mark.parametrize("account", ["other:cash", "TR330006100519786457841326"])
def test_a_task_names_who_remains_after_the_file(club: Club, tess: Visitor, account: str) -> None:
    club.ok("OWNER", "SET", "o-2", "ACCOUNT", account)
    payout = make(tess)
    form = click(tess, payout, "Get the SEPA")
    tess.send(tess.send(form, DOWNLOAD), DOWNLOAD, **PAYER, understood="y")
    assert "Confirm the payout for 16 November 2023: 100.00 EUR" in tess.get("/").links

    page = tess.send(click(tess, payout, "Mark the payout"), "Mark")
    start = tess.get("/")
    assert f"Pay {BOB} 200.00 EUR by hand" in start.links and "1 task waits" in start.text
    assert DOWNLOAD not in page.text
    tess.send(click(tess, page, "Mark as paid"), "Save")
    assert club.states() == ["paid", "paid"]


@pytest.mark.slow
def test_a_reopened_payment_waits_for_approval_and_leaves_no_warning(
    club: Club, tess: Visitor, otto: Visitor
) -> None:
    club.set_plan(approval=True)
    payout = make(tess)
    otto.send(payout, "Approve")
    tess.send(click(tess, payout, "Mark the payout"), "Mark")
    tess.send(click(tess, payout, "Change state for Bob"), "Save", outcome="pending", reason="wrong row")
    assert "Approve the payout for 16 November 2023: 200.00 EUR" in otto.get("/").links
    assert "Still pending 200.00 EUR" in tess.get(payout).text
    assert "Approve the payout" not in tess.get(payout).text

    assert "SEPA file with 200.00 EUR" in otto.send(payout, "Approve").text  # without Ann's paid payment
    club.day()
    assert "pending instead of paid" in click(tess, "/payouts", "Review").text
    tess.send(click(tess, payout, "Change state for Bob"), "Save", outcome="paid")
    assert "pending instead of paid" not in click(tess, "/payouts", "Review").text


def test_a_warning_is_accepted_once_by_each_user(club: Club, tess: Visitor, otto: Visitor) -> None:
    club.ok("REQUEST", "ACCOUNT", "first", "o-1", NEW_IBAN, "", "")
    payout = tess.send(click(tess, "/payouts", "Review"), MAKE, understood="y")
    assert "I have read" not in payout.text
    assert otto.send(payout.url, DOWNLOAD, **PAYER).invalid == ["understood"]
    assert transfers(tess.send(payout, DOWNLOAD, **PAYER)) == [("100.00", IBAN), ("200.00", IBAN)]


def test_a_new_warning_stops_the_download(club: Club, tess: Visitor) -> None:
    club.ok("REQUEST", "ACCOUNT", "first", "o-1", NEW_IBAN, "", "")
    payout = tess.send(click(tess, "/payouts", "Review"), MAKE, understood="y")
    club.ok("REQUEST", "ACCOUNT", "second", "o-2", NEW_IBAN, "", "")

    stopped = tess.send(payout, DOWNLOAD, **PAYER)
    assert stopped.invalid == ["understood"] and stopped.text.count("was proposed") == 1
    assert transfers(tess.send(payout.url, DOWNLOAD, **PAYER, understood="y"))


def test_revoking_the_last_approver_has_a_warning(net: LocalNetwork, club: Club, otto: Visitor) -> None:
    people.add_staff(net.admin, "tina", "treasurer")
    people.add_staff(net.admin, "aud", "auditor")
    successor = "Invite a successor first"
    assert successor not in otto.get("/people/tina/revoke").links

    club.set_plan(approval=True)
    assert successor in otto.get("/people/tina/revoke").links
    assert successor not in otto.get("/people/aud/revoke").links
    assert click(otto, "/", "Invite a deputy").form("Send invitation").values["role"] == "operator"

    people.add_staff(net.admin, "deputy", "operator")
    assert successor not in otto.get("/people/tina/revoke").links
    assert "Invite a deputy" not in otto.get("/people").links


def test_a_power_cut_is_priced_for_the_whole_period(local: LocalNetwork) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.set_plan(pool=None, rate="100", steps={"99.5": 1})
    for service in ("roof", "mill"):
        cluster.ok("FOLLOWER", "SET", service, "GROUP", "hill")
    people.add_staff(local.admin, "operator", "operator", "otto@example.org")
    cluster.close_period()
    cluster.run_interval()
    local.start_notifier()

    mails = []
    for _ in range(2):
        cluster.run_interval(["roof", "mill"])
        mails += local.mails()
    assert any(mail.to == "otto@example.org" and "300.00 EUR of pay at stake" in mail.title for mail in mails)

    operator = local.visitor("operator")
    assert "by about 300.00 EUR" in operator.get("/").text
    assert "EUR" not in local.visitor().get("/").text
    assert "roof (16 h" in click(operator, "/", "Excuse this outage").text


def test_a_new_member_takes_one_form(net: LocalNetwork, club: Club, otto: Visitor) -> None:
    net.start_notifier()
    details = {"name": "barn", "email": "nora@example.org", "account": NEW_IBAN}
    assert otto.send("/services/new", "Save", owner=BOB.upper(), **details).invalid == ["owner"]

    otto.send(otto.send("/services/new", "Save", owner="Nora Neu", **details), "Save with")
    accounts = {owner.name: owner.account for owner in LedgerClient(club).owner.list_all()}
    assert (accounts["Nora Neu"], accounts[BOB]) == (NEW_IBAN, IBAN)
    assert any(mail.to == "nora@example.org" and "/login/" in mail.body for mail in net.mails())


def test_a_service_that_reports_by_itself_has_bars(club: Club, tess: Visitor) -> None:
    club.day(s_1=1)
    club.day()
    page = tess.get("/o/o-1").text
    assert "17 Nov: down for 8 h" in page and "16 Nov: no downtime" in page


def test_a_refusal_fits_its_reader(club: Club, tess: Visitor, otto: Visitor) -> None:
    assert "Ask an operator" in tess.get("/settings").text
    refused = otto.send("/corrections/new", "Preview", services="s-11", weight="1").text
    assert "did you mean" in refused and "?." not in refused


@pytest.mark.parametrize("later_entries", [0, 1001])
def test_the_review_does_not_guess_which_change_was_wrong(local: LocalNetwork, later_entries: int) -> None:
    local.cluster.add_fleet()
    for weight in (11, 1):
        for _ in range(6):
            local.cluster.run_interval()
        local.cluster.ok("FOLLOWER", "SET", "roof", "WEIGHT", weight)
    month = local.cluster.close_period()
    for number in range(later_entries):
        local.cluster.ok("FOLLOWER", "SET", "mill", "NAME", f"Mill {number}")
    operator = local.visitor("operator")

    review = operator.get(f"/payouts/periods/{month}")
    assert "weight 11 for a time, and now 1 again" in review.text
    typo, _repair = [url for url in review.links.values() if "undo=" in url]
    operator.send(typo, "Apply the correction", reason="a typo")

    payout = local.run("payout", "p", "--period", month, "--json").json
    assert [owner["amount"] for owner in payout["owners"]] == ["100.00", "200.00"]
