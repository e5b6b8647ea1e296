"""The pages, mails and previews agree with each other, and with the payouts that are then made in order."""

from __future__ import annotations

import json
from typing import Any

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.payouts.period_totals import read_period_totals
from super_node.operations.plans import find_plan
from super_node.settings import PayoutSettings
from super_node.web import owner_page
from tests.support.local_cluster import TURNS, LocalCluster
from tests.support.local_network import LocalNetwork
from tests.web.test_owner_words import unfolded_text


@pytest.fixture
def network(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> LocalNetwork:
    """Ann and Bob share 900 EUR as 1 to 2. Ann waits for 300 EUR of back pay, and Bob for a bonus of 11 EUR.

    Two periods are closed and unpaid."""
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    cluster = local.cluster
    cluster.add_fleet()
    cluster.set_plan(pool="900")
    cluster.pay(cluster.close_period())
    cluster.pay(cluster.close_period({"roof": 31 * TURNS}))
    stormy = LedgerClient(cluster).period.all_periods()[1]
    cluster.close_period()
    cluster.close_period()
    cluster.run_interval()
    cluster.ok("FLEET", "EXCUSE", "storm", stormy.begins_at, stormy.until, "a storm")
    cluster.ok("MONEY", "ADJUST", "bob", "11", "EUR", "a disk", "disk")
    return local


def unpaid(cluster: LocalCluster) -> list[str]:
    return [period.name for period in LedgerClient(cluster).period.all_periods()[::-1] if not period.payout]


def paid(cluster: LocalCluster, period: str) -> dict[str, tuple[str, str]]:
    payments = pay_period(cluster, PayoutSettings(), period, period).result.payments
    return {payment.owner: (payment.earned, payment.amount) for payment in payments}


def previewed(network: LocalNetwork, *words: str) -> dict[str, Any]:
    effects = network.cluster.command(*words, "--dry-run", "--json").json["effects"]
    return {
        effect["period"]: {row["owner"]: (row["before"], row["after"]) for row in effect["owners"]}
        for effect in effects
    }


def test_back_pay_and_a_bonus_fall_to_the_first_unpaid_period(network: LocalNetwork) -> None:
    cluster = network.cluster
    first, second, running = unpaid(cluster)
    totals = read_period_totals(cluster, [first, second, running])
    assert [total.amount for total in totals.values()] == ["911.00", "900.00", "900.00"]
    assert read_period_totals(cluster, [second])[second].amount == "900.00"  # as for its mail

    treasurer = network.visitor("treasurer")
    for url in ("/", "/payouts"):
        text = treasurer.get(url).text
        assert "911.00 EUR" in text and text.count("900.00 EUR") >= 2 and "600.00 EUR" not in text, url
    review = treasurer.get(f"/payouts/periods/{running}").text
    assert (
        "downtime 900.00 EUR" in review
        and "300.00 back pay" not in review
        and "bonus or balance" not in review
    )
    assert "has no payout yet" not in treasurer.get(f"/payouts/periods/{first}").text
    assert "has no payout yet" in treasurer.get(f"/payouts/periods/{second}").text

    bob = network.visitor(owner="bob")
    text = unfolded_text(bob.get("/o/bob"))
    assert "600.00 EUR Without further downtime" in text
    assert text.count("also covers back pay") == 1 and "by 200.00 EUR" in text
    ann = network.visitor(owner="ann")
    assert "Expected back pay 300.00 EUR" in ann.get("/o/ann").text
    figures = json.loads(ann.get("/api/v1/owners/ann").body)
    ended = [(row["period"], row["earned"], row["back_pay"]) for row in figures["ended"]]
    assert ended == [(second, "300.00", "0.00"), (first, "200.00", "300.00")]
    assert (figures["pay"]["earned"], figures["pay"]["back_pay"]) == ("300.00", "0.00")
    dry_run = pay_period(cluster, PayoutSettings(), "dry", running, dry_run=True).result.totals
    assert (dry_run.total, dry_run.back_pay) == ("900.00", "0.00")

    cluster.close_period()
    assert paid(cluster, first) == {"ann": ("200.00", "500.00"), "bob": ("400.00", "411.00")}
    for period in (second, running):
        assert paid(cluster, period) == {"ann": ("300.00", "300.00"), "bob": ("600.00", "600.00")}


def test_the_previews_of_a_correction_and_of_a_plan_come_true(network: LocalNetwork) -> None:
    cluster = network.cluster
    first, second, running = unpaid(cluster)
    coming = find_plan(cluster, None).coming[0]

    correction = ["fleet", "correct", "fix", "--follower", "roof", "--weight", "4", "--reason", "a typo"]
    correction += ["--period", first, "--onward"]
    by_period = previewed(network, *correction)
    assert by_period[first] == {"ann": ("200.00", "400.00"), "bob": ("400.00", "200.00")}
    for period in (second, running, coming):
        assert by_period[period] == {"ann": ("300.00", "600.00"), "bob": ("600.00", "300.00")}
    assert cluster.command(*correction).code == 0

    operator = network.visitor("operator")
    page = operator.send("/plan", "Preview", period=coming, pool="1800")
    assert "Ann 600.00 EUR 1,200.00 EUR" in page.text and "Bob 300.00 EUR 600.00 EUR" in page.text
    operator.send(page, "Apply this plan")

    cluster.close_period()
    cluster.close_period()
    earned = [paid(cluster, period)["ann"][0] for period in (first, second, running, coming)]
    assert earned == ["400.00", "600.00", "600.00", "1200.00"]


def test_a_coming_period_has_todays_fleet_and_no_earlier_outages(local: LocalNetwork) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.close_period({"roof": 2})
    cluster.ok("FOLLOWER", "SET", "mill", "WEIGHT", "1")
    cluster.ok("OWNER", "SET", "cy", "NAME", "Cy")
    cluster.ok("FOLLOWER", "SET", "barn", "ENROLL", "OWNER", "cy", "WEIGHT", "2")
    cluster.run_interval(down=["roof"])
    coming = find_plan(cluster, None).coming[1]

    text = local.visitor("operator").send("/plan", "Preview", period=coming, pool="3000").text
    for row in ("Ann 75.00 EUR 750.00 EUR", "Bob 75.00 EUR 750.00 EUR", "Cy 150.00 EUR 1,500.00 EUR"):
        assert row in text


def test_the_preview_of_a_minimum_names_who_is_below_it(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    text = local.visitor("operator").send("/plan", "Preview", minimum="150").text
    assert "For 1 of 2 owners, the amount is below the minimum of 150.00 EUR" in text
    assert "later payout: Ann." in text and "0 of 2" not in text


def test_the_plan_of_a_paid_period_has_no_form(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    period = local.cluster.close_period()
    operator = local.visitor("operator")
    assert operator.get(f"/plan?period={period}").form("Preview").values["period"] == period

    local.cluster.pay(period)
    page = operator.get(f"/plan?period={period}")
    assert "can no longer change" in page.text and "Change the plan" not in page.text


def test_a_typed_pool_is_not_credited_to_the_author_of_the_plan(local: LocalNetwork) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.pay(cluster.close_period())
    cluster.user = "planner"
    cluster.set_plan(pool="400")
    review = f"/payouts/periods/{cluster.close_period()}"

    treasurer = local.visitor("treasurer")
    assert "planner" in treasurer.get(review).text
    text = treasurer.get(f"{review}?pool=500").text
    assert "the pool is 500.00 EUR instead of 300.00" in text and "planner" not in text
