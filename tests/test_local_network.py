"""One story through the fixture `local`: a page, a command and a mail. docs/internals/testing.md shows it."""

from __future__ import annotations

import time

from super_node.ledger.field_types import DAY_MS
from super_node.pay.books import read_payments
from tests.support.local_network import LocalNetwork


def test_an_outage_reaches_its_owner_and_costs_pay(local: LocalNetwork) -> None:
    local.cluster.add_fleet()  # 300 EUR a month for Ann's roof and Bob's mill, which has the weight 2
    local.mails()  # starts the notifier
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
    assert [(payment.owner, payment.amount) for payment in read_payments(local.cluster)] == [
        ("bob", "300.00")
    ]


def test_the_time_of_day_moves_only_with_the_cluster(local: LocalNetwork) -> None:
    before_ms = time.time_ns() // 1_000_000
    local.cluster.close_period()
    assert time.time_ns() // 1_000_000 == local.cluster.now_ms == before_ms + 31 * DAY_MS
