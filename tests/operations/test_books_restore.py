"""A restore completes the books wherever the last write to MongoDB was cut short."""

from __future__ import annotations

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.operations.books import read_totals
from super_node.operations.payouts.period_payout import pay_period
from super_node.pay.reading import list_periods
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings
from tests.operations.books_cluster import FragileCluster


@pytest.mark.parametrize("requests", range(5))
def test_a_first_owner_gets_the_balance_of_its_service(server: EmbeddedServer, requests: int) -> None:
    with new_client(server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        cluster.ok("OWNER", "SET", "ann", "NAME", "Ann")
        cluster.ok("FOLLOWER", "SET", "a", "ENROLL")
        cluster.live_a_day({})
        settings = PayoutSettings(period="day", currency="EUR", pool="300.00")
        pay_period(cluster, settings, "first", list_periods(cluster)[1].name)
        cluster.project()
        cluster.ok("FOLLOWER", "SET", "a", "OWNER", "ann")
        cluster.project(requests)
        cluster.restore()
    cluster.ok("FOLLOWER", "SET", "a", "OWNER", "ann")
    assert [(each.owner, each.owed) for each in read_totals(cluster)] == [("ann", "300.00")]
