"""A correction starts from the change, the sheet or the outage that is wrong, and its form arrives filled."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.period_payout import pay_period
from super_node.settings import PayoutSettings
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork, local_network
from tests.support.visitors import Visitor
from tests.web.test_money_pages import BOB, Club, click, club, net, otto  # noqa: F401 - fixtures

# ruff: noqa: F811

USUAL = {"o-1": "100.00", "o-2": "200.00"}


def amounts(club: LocalCluster, period: str) -> dict[str, str]:
    payout = pay_period(club, PayoutSettings(), "trial", period, dry_run=True)
    return {payment.owner: payment.amount for payment in payout.result.payments}


@pytest.mark.slow
@pytest.mark.parametrize("page", ["/corrections", "/payouts/periods/{}"])
@pytest.mark.parametrize("mistake", ["WEIGHT s-1 11", "SET s-1 OWNER o-2", "RETIRE s-1"])
def test_undoing_a_change_needs_only_a_reason(club: Club, otto: Visitor, page: str, mistake: str) -> None:
    club.run_interval()
    club.ok("FOLLOWER", *mistake.split())
    period = club.day()
    assert amounts(club, period) != USUAL

    form = click(otto, page.format(period), "Undo s-1")
    assert "overrides" not in form.text
    assert otto.send(form, "Apply").invalid == ["reason"]
    listed = otto.send(form, "Apply", reason="a typo")
    assert amounts(club, period) == amounts(club, club.day()) == USUAL
    assert "Recent changes" not in listed.text


def test_an_undo_leaves_a_payout_and_a_later_change(club: Club, otto: Visitor) -> None:
    club.ok("FOLLOWER", "WEIGHT", "s-1", 11)
    link = otto.get("/corrections").links["Undo s-1: weight 11, was 1"]
    club.pay(club.day())
    unpaid = club.day()
    club.ok("FOLLOWER", "WEIGHT", "s-1", 4)
    later = club.day()

    form = otto.get(link)
    assert "The pay for 17 November 2023 has a payout" in form.text and "until 19 Nov" in form.text
    otto.send(form, "Apply", reason="a typo")
    assert amounts(club, unpaid) == USUAL
    assert amounts(club, later) == amounts(club, club.day()) == {"o-1": "200.00", "o-2": "100.00"}

    assert "nothing to undo" in otto.get(link).text
    assert otto.get("/corrections/new?undo=999").code == 404


def test_undoing_a_retirement_leaves_a_later_one(club: Club, otto: Visitor) -> None:
    for command in ("RETIRE s-1", "SET s-1 ENROLL"):
        club.run_interval()
        club.ok("FOLLOWER", *command.split())
    link = otto.get("/corrections").links["Undo s-1: retired"]
    repaired = club.day()
    club.run_interval()
    club.ok("FOLLOWER", "RETIRE", "s-1")
    last = club.day()
    before = amounts(club, last)

    otto.send(link, "Apply", reason="retired by mistake")
    assert amounts(club, repaired) == USUAL
    assert amounts(club, last) == before
    assert "o-1" not in amounts(club, club.day())


@pytest.mark.slow
@pytest.mark.parametrize("link", ["Undo roof: weight 1000", "Undo the sheet"])
def test_a_change_between_two_turns_is_undone_exactly(local: LocalNetwork, link: str) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    operator = local.visitor("operator")
    for _ in range(5):
        cluster.run_interval()
    cluster.now_ms += 30_000
    if "sheet" in link:
        sheet = b"name,weight,owner,group\nroof,1000,Bob,hill\nhut,4,Cy,"
        operator.send(operator.send("/sheet", "Show", file=("old.csv", sheet), prune="y"), "Apply")
    else:
        cluster.ok("FOLLOWER", "WEIGHT", "roof", 1000)
    cluster.run_interval()

    form = click(operator, "/corrections", link)
    assert "overrides" not in form.text
    reason = {} if "sheet" in link else {"reason": "a typo"}
    assert "Recent changes" not in operator.send(form, "Apply", **reason).text
    assert amounts(cluster, cluster.close_period()).items() >= {"ann": "100.00", "bob": "200.00"}.items()


def test_a_sheet_that_has_changed_a_check_is_undone_too(club: Club, otto: Visitor) -> None:
    club.run_interval()
    wrong = b"name,weight,url\ns-1,5,https://one.example/\ns-2,1,"
    otto.send(otto.send("/sheet", "Show", file=("old.csv", wrong)), "Apply")
    period = club.day()

    otto.send(click(otto, "/sheet", "Undo the sheet"), "Apply")
    assert amounts(club, period) == USUAL

    preview = otto.send("/sheet", "Show", file=("right.csv", b"name,weight,url\ns-1,1,\ns-2,2,"))
    assert "nothing to apply" in preview.text
    assert "Undo the sheet" not in otto.get("/sheet").links


def test_an_excuse_names_its_services_and_hours(club: Club, otto: Visitor) -> None:
    began = club.now_ms
    period = club.day(s_2=1)
    club.day(s_1=1)  # another outage, before the alert's link is opened
    LedgerClient(club).request.dispute("d", "s-2", began, began + 1000, "no power")
    form = otto.get(f"/excuses/new?from={began}")
    assert "s-2 (8 h)" in form.text and "s-1 (" not in form.text and f"{BOB} +28.58 EUR" in form.text
    otto.send(form, "Apply", reason="power cut")
    again = otto.get(form.url).text
    assert "excused already" in again and "Who gains" not in again
    assert "is accepted" in otto.send("/requests/d", "Accept").text
    assert amounts(club, period) == USUAL


def test_a_filled_time_stays_exact_when_the_clocks_go_back(tmp_path: Path) -> None:
    second_half_past_two = round(1000 * datetime(2024, 10, 27, 1, 30, 17, tzinfo=UTC).timestamp())
    with local_network(tmp_path, payouts={"timezone": "Europe/Berlin"}) as network:
        network.cluster.add_fleet()
        operator = network.visitor("operator")
        form = operator.get(f"/excuses/new?from={second_half_past_two}")
        operator.send(operator.send(form, "Preview", ends="2024-10-28T00:00"), "Apply", reason="new mast")
        assert LedgerClient(network.cluster).fleet.windows()[0].begins_at == second_half_past_two
        assert "new mast" in operator.get("/maintenance").text
