"""The fixture `local` follows its settings and refuses mistakes. The manual shows the first test."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from super_node.commands import RefusedError
from super_node.ledger.field_types import DAY_MS
from super_node.ledger_client import LedgerClient
from tests.support.local_network import LocalNetwork, local_network


def test_an_outage_reaches_its_owner_and_costs_pay(local: LocalNetwork) -> None:
    local.cluster.add_fleet()  # 300 EUR a month for Ann's roof and Bob's mill, which has the weight 2
    local.start_notifier()
    for _ in range(3):
        local.cluster.run_interval(down=["mill"])  # eight hours each
    assert [mail.to for mail in local.mails()] == ["bob@example.org"]

    month = local.cluster.close_period()
    assert "197.80" in local.visitor("treasurer").get(f"/payouts/periods/{month}").text

    payout = local.run("payout", "December", "--period", month, "--json").json
    assert [owner["amount"] for owner in payout["owners"]] == ["102.19", "197.80"]


def test_the_builders_pay_a_period_in_which_a_service_missed_its_first_turns(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    local.cluster.set_plan(steps={"100%": 1})
    local.cluster.pay(local.cluster.close_period({"roof": 1}))
    assert [
        (payment.owner, payment.amount) for payment in LedgerClient(local.cluster).money.all_payments()
    ] == [("bob", "300.00")]


def test_the_time_of_day_moves_only_with_the_cluster(local: LocalNetwork) -> None:
    before_ms = time.time_ns() // 1_000_000
    local.cluster.close_period()
    assert time.time_ns() // 1_000_000 == local.cluster.now_ms == before_ms + 31 * DAY_MS


def test_the_policy_and_the_plan_are_those_of_the_settings(tmp_path: Path) -> None:
    payouts = {"currency": "USD", "pool": 900, "period": "week"}
    with local_network(tmp_path, rewards={"reward": 7}, payouts=payouts) as net:
        net.cluster.add_fleet()
        net.cluster.pay(net.cluster.close_period())
        assert [payment.amount for payment in LedgerClient(net.cluster).money.all_payments()] == [
            "300.00",
            "600.00",
        ]
        assert net.cluster.machine.ledger.known("roof").earned == 7 * 21


def test_the_notifier_follows_a_changed_setting(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    local.start_notifier()
    assert local.run("settings", "set", "web.title", "Valley").code == 0
    for _ in range(3):
        local.cluster.run_interval(down=["mill"])
    assert [mail.title.partition(":")[0] for mail in local.mails()] == ["Valley"]


def test_a_mistake_in_a_test_does_not_pass_silently(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    with pytest.raises(RefusedError):
        local.cluster.run_interval(down=["mil"])
    with pytest.raises(AssertionError, match="start_notifier"):
        local.mails()
    assert local.run("settings").code == 2
    assert "real node" in local.run("fleet", "test", "mill").out
    assert "disk" not in local.run("status").out
