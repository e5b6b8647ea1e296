"""A returned payment is called owed until a later payment that includes it is paid."""

from __future__ import annotations

import pytest

from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger_client import LedgerClient
from super_node.operations.repayments import Repayments
from super_node.web import owner_page
from tests.support.local_cluster import SLOW_POLICY, LocalCluster
from tests.support.local_network import LocalNetwork


def payments_of_bob(cluster: LocalCluster) -> list[ListedPayment]:
    return LedgerClient(cluster).money.all_payments(owner="bob")


def take(cluster: LocalCluster, steps: str) -> None:
    """Each step concerns Bob's latest payment."""
    for step in steps.split():
        payments = payments_of_bob(cluster)
        match step:
            case "period":
                cluster.pay(cluster.close_period())
            case "owed":
                assert cluster.command("payout", f"extra{len(payments)}", "--owed").code == 0
            case "undo":
                assert cluster.command("payout", payments[-1].payout, "--undo").code == 0
            case "paid":
                cluster.ok("REWARD", "PAID", payments[-1].payout)
            case "deduct":
                cluster.ok("MONEY", "ADJUST", "bob", "-200.00", "EUR", "paid in cash", "cash")
            case _:
                cluster.ok("MONEY", step.upper(), payments[-1].id, "a reason")
        cluster.finish_booking()


@pytest.mark.parametrize(
    ("steps", "is_repaid"),
    [
        ("", False),
        ("owed", False),
        ("owed paid", True),
        ("period paid", True),
        ("owed paid return", False),
        ("owed paid reopen", False),
        ("owed paid return period paid", True),
        ("period undo", False),
        ("period undo owed paid", True),
        ("deduct period paid", False),
    ],
)
def test_a_return_is_repaid_by_the_next_payment_that_arrives(steps: str, is_repaid: bool) -> None:
    cluster = LocalCluster(**SLOW_POLICY)
    cluster.begin_periods()
    cluster.add_fleet()
    take(cluster, f"period paid return {steps}")
    assert Repayments(cluster).is_outstanding(payments_of_bob(cluster)[0]) != is_repaid


def test_every_page_and_table_says_so(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    cluster = local.cluster
    cluster.add_fleet()
    take(cluster, "period paid return owed paid")
    returned = payments_of_bob(cluster)[0]

    bob = local.visitor(owner="bob")
    treasurer = local.visitor("treasurer")
    payout = treasurer.get(f"/payouts/payout?name={returned.payout}")
    urls = ("/o/bob", f"/o/bob/{returned.payout}", "/owners/bob/payments", "/owners/bob/year")
    texts = [bob.get(url).text for url in urls]
    texts += [payout.text, treasurer.get(payout.links["Change state for Bob"]).text]
    texts += [treasurer.get("/payouts").text]
    texts += [cluster.command("money", "payments").out, cluster.command("payout", returned.payout).out]
    for text in texts:
        assert "paid again" in text.lower()
        assert not any(
            words in text for words in ("owed again", "to your balance", "pay what is", "later payout")
        )
    assert cluster.command("money", "payments", "--json").json["payments"][1]["state"] == "returned"
