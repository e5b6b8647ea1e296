"""People read one forecast for the running period, and programs keep the amounts so far."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.forecast import Forecast
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.plans import find_plan
from super_node.web import owner_page, service_page
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork
from tests.web.test_owner_words import unfolded_text

STEPS = {"90": "1"}


@pytest.fixture
def network(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> LocalNetwork:
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    monkeypatch.setattr(service_page, "PAY_PATIENCE_S", 60)
    local.cluster.add_fleet()
    local.cluster.set_plan(steps=STEPS)
    return local


def running_period(cluster: LocalCluster) -> str:
    return LedgerClient(cluster).period.all_periods()[0].name


def earned(cluster: LocalCluster, name: str, *, expected: bool) -> dict[str, float]:
    period = next(period for period in LedgerClient(cluster).period.all_periods() if period.name == name)
    plan = find_plan(cluster, name).plan
    assert plan is not None
    result = Forecast(cluster).payout(period) if expected else Settlement(cluster, period).compute(plan)
    return {payment.owner: float(payment.earned) for payment in result.payments}


@pytest.mark.slow
@pytest.mark.parametrize("plan", [{}, {"steps": STEPS}, {"rate": "50"}, {"basis": "points"}])
@pytest.mark.parametrize(
    "change",
    [
        "FOLLOWER SET roof WEIGHT 5",
        "FOLLOWER SET roof OWNER bob",
        "FOLLOWER RETIRE mill",
        "FOLLOWER SET barn ENROLL OWNER ann CHECK https://barn.example/",
    ],
)
def test_the_forecast_is_the_payout_without_further_downtime(
    local: LocalNetwork, plan: dict[str, Any], change: str
) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.set_plan(**plan)
    cluster.run_interval(down=["roof"])
    cluster.run_interval()
    cluster.ok(*change.split())

    period = running_period(cluster)
    forecast = earned(cluster, period, expected=True)
    cluster.close_period()
    tolerance = 0.5 if "basis" in plan else 0  # points come true only to within a turn
    assert forecast == pytest.approx(earned(cluster, period, expected=False), abs=tolerance)


def test_an_early_outage_costs_nothing_on_any_page_while_the_step_is_in_reach(network: LocalNetwork) -> None:
    network.cluster.set_plan(steps=STEPS, pool="1000", rate="100")
    network.cluster.run_interval(down=["roof"])
    network.cluster.run_interval()

    ann = network.visitor(owner="ann")
    for url in ("/o/ann", "/f/roof"):
        text = ann.get(url).text
        assert "100.00 EUR Without further downtime" in text and "No pay" not in text

    treasurer = network.visitor("treasurer")
    review = f"/payouts/periods/{running_period(network.cluster)}"
    for url in ("/", "/payouts", review):
        assert "300.00 EUR" in treasurer.get(url).text, url
    assert "(Ann) earns nothing" not in treasurer.get(review).text
    assert json.loads(ann.get("/api/v1/owners/ann").body)["pay"]["earned"] == "0.00"


def test_a_step_that_is_out_of_reach_is_named(network: LocalNetwork) -> None:
    for _ in range(10):
        network.cluster.run_interval(down=["roof"])

    text = network.visitor(owner="ann").get("/o/ann").text
    assert "No pay is expected for 1 service" in text and "below the 90% required" in text
    review = f"/payouts/periods/{running_period(network.cluster)}"
    assert "(Ann) earns nothing" in network.visitor("treasurer").get(review).text


def test_a_preview_has_the_forecast_for_people_and_in_json(network: LocalNetwork) -> None:
    cluster = network.cluster
    cluster.run_interval(down=["roof"])
    excuse = ["fleet", "excuse", "x", "--all", "--from", "9h ago", "--until", "now", "--reason", "storm"]

    assert "No amount changes" in cluster.command(*excuse, "--dry-run").out
    assert cluster.command(*excuse, "--dry-run", "--json").json["effects"] == []


@pytest.mark.parametrize("begins_earlier", [False, True])
def test_the_preview_of_a_plan_has_the_forecast(
    network: LocalNetwork, tmp_path: Path, begins_earlier: bool
) -> None:
    cluster = network.cluster
    closed = cluster.close_period()
    cluster.run_interval(down=["roof"])
    path = tmp_path / "plan.yaml"
    path.write_text(json.dumps({"payouts": {"currency": "EUR", "pool": "600", "steps": STEPS}}))

    begin = closed if begins_earlier else running_period(cluster)
    printed = cluster.command("plan", "set", path, "--from", begin, "--dry-run").out
    table = printed.partition("without further downtime")[2].split()
    assert table[table.index("Ann") + 1 :][:2] == ["100.00", "200.00"]


def test_a_healthy_card_has_no_sentences_but_its_planned_maintenance(network: LocalNetwork) -> None:
    cluster = network.cluster
    cluster.run_interval()
    client = LedgerClient(cluster)
    client.fleet.announce("w", "+1d", "2h", "new switch", follower="roof")
    client.follower.away("mill", "+2d", "1h", "new disk")

    page = network.visitor(owner="ann").get("/o/ann")
    text = unfolded_text(page)
    assert "Full pay" not in text and "can be down" not in text and "Plan maintenance" in page.links
    assert "new switch" in text and "new disk" not in text
    assert "new disk" in network.visitor(owner="bob").get("/o/bob").text
