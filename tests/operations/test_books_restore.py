"""A restore completes the books wherever the last write to MongoDB was cut short."""

from __future__ import annotations

import pytest
from msgspec.json import encode

from super_node.database.client import new_client
from super_node.database.writer import LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.money.bank_lines import BankLine
from super_node.ledger.money.journal import Booking
from super_node.ledger_client import LedgerClient
from super_node.operations.books import read_totals
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.plans import set_plan
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings
from tests.operations.books_cluster import FragileCluster


@pytest.mark.parametrize("requests", range(5))
def test_a_first_owner_gets_the_balance_of_its_service(server: EmbeddedServer, requests: int) -> None:
    with new_client(server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        cluster.ok("OWNER", "SET", "ann", "NAME", "Ann")
        cluster.ok("FOLLOWER", "SET", "a", "ENROLL")
        cluster.close_period()
        settings = PayoutSettings(period="day", currency="EUR", pool="300.00")
        pay_period(cluster, settings, "first", LedgerClient(cluster).period.all_periods()[1].name)
        cluster.project()
        cluster.ok("FOLLOWER", "SET", "a", "OWNER", "ann")
        cluster.project(requests)
        cluster.restore()
    cluster.ok("FOLLOWER", "SET", "a", "OWNER", "ann")
    assert [(each.owner, each.owed) for each in read_totals(cluster)] == [("ann", "300.00")]


@pytest.mark.parametrize(
    ("fault", "doubts"),
    [
        ("none", {}),
        ("not current", {"maybe sent": ["ann"]}),
        ("no adjustment", {"missing entries": ["bob"]}),
        ("no journal", {"missing entries": ["ann", "bob"]}),
        ("rewrite", {"missing entries": ["ann", "bob", "cy"]}),
    ],
)
def test_the_owners_whose_entries_may_be_missing_are_named(
    server: EmbeddedServer, fault: str, doubts: dict[str, list[str]]
) -> None:
    with new_client(server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        for owner in ("ann", "bob", "cy"):
            cluster.ok("OWNER", "SET", owner, "ACCOUNT", "other:cash", "SHARED")
        cluster.ok("FOLLOWER", "SET", "a", "ENROLL", "OWNER", "ann")
        cluster.close_period()
        settings = PayoutSettings(period="day", currency="EUR", pool="300.00")
        pay_period(cluster, settings, "first", LedgerClient(cluster).period.all_periods()[1].name)
        cluster.ok("MONEY", "ADJUST", "bob", "5", "EUR", "bonus", "id")
        cluster.project()
        lost = {"no adjustment": {"action": "adjust"}, "no journal": {}}
        if fault in lost:
            client["books_model"]["journal"].delete_many(lost[fault])
        if fault == "rewrite":
            LedgerWriter(client, "books_model", "test", 1).announce_rewrite(10_000)
        changes = cluster.restore("MongoDB is behind" if fault == "not current" else None)
    assert changes.doubts == dict(LedgerClient(cluster).money.all_doubts()) == doubts
    assert (changes.money_adjustments, changes.open_payouts) == (fault not in lost, ("first",))
    cluster.ok("REWARD", "PAID", "first")
    assert "maybe sent" not in dict(LedgerClient(cluster).money.all_doubts())


@pytest.mark.parametrize("approvers", [("tina", "otto"), ("otto", "tina"), ("otto", "zoe")])
def test_two_users_approve_a_payout_whose_maker_is_lost(
    server: EmbeddedServer, approvers: tuple[str, str]
) -> None:
    def is_approved_by(user: str) -> bool:
        cluster.user = user
        money.approve("first", money.payout("first").fingerprint)
        return not money.payout("first").lacks_approval

    with new_client(server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        set_plan(cluster, {"payouts": {"currency": "EUR", "pool": "300", "approval": True}}, "test")
        cluster.ok("OWNER", "SET", "ann", "ACCOUNT", "other:cash")
        cluster.ok("FOLLOWER", "SET", "a", "ENROLL", "OWNER", "ann")
        cluster.close_period()
        cluster.user = "tina"
        pay_period(cluster, PayoutSettings(), "first", LedgerClient(cluster).period.all_periods()[1].name)
        cluster.user = ""
        cluster.project()
        client["books_model"]["journal"].delete_many({})
        cluster.restore()
    money, (first, second) = LedgerClient(cluster).money, approvers

    assert not is_approved_by(first)
    cluster.restart()
    assert not is_approved_by(first)
    with pytest.raises(ClusterError, match="two approvals"):
        cluster.ask("REWARD", "PAID", "first")
    assert is_approved_by(second)


def test_payouts_without_claims_are_named(server: EmbeddedServer) -> None:
    with new_client(server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        cluster.ok("OWNER", "SET", "ann", "ACCOUNT", "other:cash")
        cluster.ok("MONEY", "ADJUST", "ann", "5.00", "EUR", "bonus", "id")
        settings = PayoutSettings(period="day", currency="EUR", pool="300.00")
        pay_owed(cluster, settings, "early")
        cluster.ok("REWARD", "UNDO", "early", 0)
        pay_owed(cluster, settings, "late")
        cluster.project()
        named = [(it.payout, it.amount, it.complete, it.undone) for it in cluster.restore().payouts]
    assert named == [("early", "5.00", True, True), ("late", "5.00", True, False)]


def test_a_booking_without_a_payout_is_recovered(server: EmbeddedServer) -> None:
    booking = Booking(subject="lost-1", message="camt.053", amount="5", owner="ann", is_return=True)
    line = BankLine("unmatched", "", [], booking, "why", currency="EUR")
    with new_client(server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        cluster.ok("MONEY", "BANK", encode([line]).decode())
        cluster.project()
        cluster.restore()
    assert [each.booking for each in cluster.machine.ledger.books.journal] == [booking]
