"""A correction starts from the change, the sheet or the outage that is wrong, and its form arrives filled."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.period_payout import pay_period
from super_node.settings import PayoutSettings
from tests.support.local_network import local_network
from tests.support.visitors import Visitor
from tests.web.test_money_pages import BOB, Club, click, club, net, otto  # noqa: F401 - fixtures

# ruff: noqa: F811

USUAL = {"o-1": "100.00", "o-2": "200.00"}


def amounts(club: Club, period: str) -> dict[str, str]:
    payout = pay_period(club, PayoutSettings(), "trial", period, dry_run=True)
    return {payment.owner: payment.amount for payment in payout.result.payments}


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


def test_undoing_a_change_warns_of_a_later_one_and_of_a_payout(club: Club, otto: Visitor) -> None:
    club.ok("FOLLOWER", "WEIGHT", "s-1", 11)
    link = otto.get("/corrections").links["Undo s-1: weight 11, was 1"]
    club.pay(club.day())
    club.run_interval()
    club.ok("FOLLOWER", "WEIGHT", "s-1", 3)

    form = otto.get(link).text
    assert "The time before 18 November 2023 has a payout" in form and "from 11 to 3" in form
    assert otto.get("/corrections/new?undo=999").code == 404


def test_undoing_a_sheet_needs_only_the_right_sheet(club: Club, otto: Visitor) -> None:
    club.run_interval()
    otto.send(otto.send("/sheet", "Show", file=("old.csv", b"name,weight\ns-1,5\ns-2,1")), "Apply")
    period = club.day()

    form = click(otto, "/sheet", "Undo the sheet")
    preview = otto.send(form, "Show", file=("right.csv", b"name,weight\ns-1,1\ns-2,2"))
    assert "warning" not in preview.text
    assert "Undo the sheet" not in otto.send(preview, "Apply").links
    assert amounts(club, period) == USUAL


def test_an_excuse_names_its_services_and_hours(club: Club, otto: Visitor) -> None:
    began = club.now_ms
    period = club.day(s_2=1)
    form = otto.get(f"/excuses/new?from={began}")
    assert "s-2 (8 h)" in form.text and "s-1 (" not in form.text and f"{BOB} +28.58 EUR" in form.text
    otto.send(form, "Apply", reason="power cut")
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
