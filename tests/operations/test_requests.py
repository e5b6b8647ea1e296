"""A dispute costs what its preview says, and requests and yearly statements agree with the other records."""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import msgspec
import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.field_types import DAY_MS
from super_node.ledger_client import LedgerClient
from super_node.operations import requests
from super_node.operations.books import read_totals
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.request_costs import dispute_costs
from super_node.operations.yearly_statement import read_year
from super_node.pay.plan import file_of
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings
from tests.operations.books_cluster import FragileCluster


def disputed(uri: str = "", client: Any = None, **plan: Any) -> tuple[FragileCluster, PayoutSettings]:
    """Ann's service was down for a third of the closed period, and Ann disputes that."""
    cluster = FragileCluster(NEWEST, uri, client)
    settings = PayoutSettings(period="day", currency="EUR", **plan)
    cluster.ok(
        "PLAN",
        "SET",
        LedgerClient(cluster).period.all_periods()[0].name,
        msgspec.json.encode(file_of(settings)),
    )
    for owner in ("ann", "bob"):
        cluster.ok("OWNER", "SET", owner, "ACCOUNT", f"{owner}@example.org")
        cluster.ok("FOLLOWER", "SET", owner[0], "ENROLL", "OWNER", owner)
    cluster.close_period({"a": 1})
    (outage,) = LedgerClient(cluster).follower.outages("a")
    LedgerClient(cluster).request.dispute("d", "a", outage.begins_at, outage.until, "your fault")
    return cluster, settings


@pytest.mark.parametrize("is_paid", [False, True])
@pytest.mark.parametrize(
    ("plan", "expected"),
    [
        ({"pool": "300"}, (30, 30, 0)),
        ({"rate": "90"}, (30, 0, 30)),
        ({"rate": "90", "pool": "170"}, (25, 5, 20)),
    ],
)
def test_the_cost_is_what_the_payout_then_pays(plan: Any, expected: tuple[int, ...], is_paid: bool) -> None:
    cluster, settings = disputed(**plan)
    running, period = LedgerClient(cluster).period.all_periods()[:2]

    def anns() -> Decimal:
        settlement = Settlement(cluster, running if is_paid else period)
        payment = settlement.compute(settlement.period_plan.plan).payments[0]
        return Decimal(payment.back_pay if is_paid else payment.earned)

    if is_paid:
        pay_period(cluster, settings, "first", period.name)
        cluster.close_period()
    (cost,) = dispute_costs(cluster, requests.all_open_requests(cluster))["d"]
    assert [*map(float, cost[3:6])] == pytest.approx(expected, abs=0.011)
    before = anns()
    LedgerClient(cluster).request.accept("d", "")
    assert (anns() - before, cost.is_paid) == (Decimal(cost.gain), is_paid)


def test_a_restore_recovers_later_requests_and_decisions(server: EmbeddedServer) -> None:
    with new_client(server.uri) as client:
        cluster, _ = disputed(server.uri, client, pool="300")
        cluster.back_up()
        LedgerClient(cluster).request.accept("d", "sorry")
        LedgerClient(cluster).request.account("r", "ann", "new@example.org", "Ann Ltd", "")
        before = requests.read_requests(cluster).requests
        cluster.ok("FOLLOWER", "CHECK", "b", "https://b.example")
        requests.propose_url(cluster, "u", "b", "https://b.example/?key=1", "", ["public"])
        cluster.project()
        cluster.restore()
    without_query, *others = requests.read_requests(cluster).requests
    assert (without_query.state, others) == ("rejected", before)
    assert LedgerClient(cluster).follower.outages("a") == []


def test_the_yearly_statement_has_the_totals_of_the_books() -> None:
    cluster, settings = disputed(pool="300")
    first = datetime.fromtimestamp(cluster.now_ms / 1000, UTC).year
    pay_period(cluster, settings, "first", LedgerClient(cluster).period.all_periods()[1].name)
    for number in range(120):
        cluster.ok("MONEY", "ADJUST", "bob", "0.01", "EUR", "bonus", f"b{number}")
    payment = LedgerClient(cluster).money.all_payments(owner="bob")[0].id
    cluster.ok("MONEY", "CONFIRM", payment, "cash")
    cluster.now_ms += 365 * DAY_MS
    cluster.ok("MONEY", "RETURN", payment, "closed")
    cluster.restart()
    for number in (first, first + 1):
        (year,), (totals,) = read_year(cluster, "bob", number, UTC), read_totals(cluster, "bob", number)
        for name in ("opening", "credited", "paid", "closing"):
            assert year.decimal(getattr(year, name)) == getattr(totals, name)
    assert read_year(cluster, "bob", first - 1, UTC) == []
