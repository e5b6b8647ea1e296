"""What the pages say of returned, carried and deducted amounts, and of back pay."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest

from super_node.fleet.calendar import due_plan
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger_client import LedgerClient
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts import exports
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import FileRequest
from super_node.operations.reconcile import reconcile
from super_node.operations.yearly_statement import read_year
from super_node.runtime.titles import period_title
from super_node.settings import PayoutSettings
from super_node.web import owner_page
from tests.operations.test_books_model import SETTINGS
from tests.pay import test_bank_replies as bank
from tests.support.local_cluster import IBAN, SLOW_POLICY, LocalCluster
from tests.support.local_network import LocalNetwork


def statement_of(payment: ListedPayment, *, is_return: bool, amount: str = "200") -> bytes:
    details = bank.at("NtryDtls", bank.transfer(payment.id, bank.CLOSED if is_return else ""))
    return bank.statement(bank.entry("CRDT" if is_return else "DBIT", details, amount=amount))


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
            case "fee":
                cluster.ok("MONEY", "ADJUST", "bob", "-5.00", "EUR", "bank fee", "fee")
            case "undeduct":
                assert cluster.command("money", "undo", "cash").code == 0
            case "revive" | "return-first":
                cluster.ok("MONEY", "CONFIRM" if step == "revive" else "RETURN", payments[0].id, "a reason")
            case "debit" | "credit":
                reconcile(cluster, statement_of(payments[0], is_return=step == "credit"))
            case _:
                cluster.ok("MONEY", step.upper(), payments[-1].id, "a reason")
        cluster.finish_booking()


@pytest.mark.parametrize(
    ("steps", "label"),
    [
        ("", "Returned"),
        ("fee", "Returned"),
        ("owed", "Returned, and pending again"),
        ("owed paid", "Returned, and paid again"),
        ("fee owed paid", "Returned, and paid again"),
        ("period paid", "Returned, and paid again"),
        ("owed paid return", "Returned"),
        ("owed paid reopen", "Returned, and pending again"),
        ("owed paid return period paid", "Returned, and paid again"),
        ("owed paid debit credit", "Returned, and paid again"),
        ("owed paid revive return-first", "Returned, and paid again"),
        ("period undo", "Returned"),
        ("period undo owed paid", "Returned, and paid again"),
        ("deduct", "Returned, and set off"),
        ("deduct period paid", "Returned, and set off"),
        ("deduct undeduct", "Returned"),
    ],
)
def test_what_becomes_of_a_return(steps: str, label: str) -> None:
    cluster = LocalCluster(**SLOW_POLICY)
    cluster.begin_periods()
    cluster.add_fleet()
    take(cluster, f"period paid return {steps}")
    assert PayHistories(cluster).return_label(payments_of_bob(cluster)[0]) == label

    tasks = [payee.id for payee in LedgerClient(cluster).notice.work().returned]
    if "period" not in steps:  # a period's payout ends the task
        assert tasks == (["bob"] if label == "Returned" else [])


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


@pytest.fixture
def fleet(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> LocalCluster:
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    local.cluster.add_fleet()
    return local.cluster


def test_a_pending_repayment_is_shown_at_once(local: LocalNetwork, fleet: LocalCluster) -> None:
    bob = local.visitor(owner="bob")
    take(fleet, "period paid")
    statement = f"/o/bob/{payments_of_bob(fleet)[0].payout}"
    assert "returned" not in bob.get(statement).text

    take(fleet, "return")
    assert "Owed again" in bob.get(statement).text
    take(fleet, "owed")
    for url in (statement, "/o/bob", "/owners/bob/payments"):
        assert "pending again" in bob.get(url).text.lower()


def test_an_owner_downloads_only_their_own_statement(local: LocalNetwork, fleet: LocalCluster) -> None:
    take(fleet, "period")
    bob = local.visitor(owner="bob")
    url = f"/o/bob/{payments_of_bob(fleet)[0].payout}"
    url += bob.get(url).links["Download the statement"]

    file = bob.get(url)
    assert file.headers["Content-Disposition"].startswith("attachment") and not file.links
    assert "200.00" in file.text and "How to verify" in file.text
    assert local.visitor(owner="ann").get(url).code == 403


def test_early_back_pay_keeps_its_explanation(local: LocalNetwork, fleet: LocalCluster) -> None:
    begin = fleet.now_ms
    period = fleet.close_period({"mill": 1})
    fleet.pay(period)
    fleet.ok("FLEET", "EXCUSE", "cut", begin, fleet.now_ms, "power cut", "FOLLOWER", "mill")
    assert fleet.command("payout", "early", "--owed", "--back-pay").code == 0

    amount = payments_of_bob(fleet)[-1].amount
    for url in ("/o/bob", "/owners/bob/payments"):
        text = local.visitor(owner="bob").get(url).text
        assert amount in text.partition(f"Back pay for excused outages: mill in {period_title(period)}")[2]


def test_a_deduction_above_the_pay_shows_what_remains(local: LocalNetwork, fleet: LocalCluster) -> None:
    fleet.ok("MONEY", "ADJUST", "bob", "-250.00", "EUR", "a lost router", "router")
    period = fleet.close_period()
    treasurer = local.visitor("treasurer")
    assert "-200.00 deducted 50.00 left to deduct" in treasurer.get(f"/payouts/periods/{period}").text

    fleet.pay(period)
    assert "50.00 EUR is left to deduct" in local.visitor(owner="bob").get("/o/bob").text
    assert "Balance -50.00 EUR" in treasurer.get("/payouts/entries?owner=bob").text
    assert treasurer.get("/payouts/entries?owner=nobody").code == 404


def test_the_day_of_a_payment_is_shown(local: LocalNetwork, fleet: LocalCluster) -> None:
    take(fleet, "period")
    payment = payments_of_bob(fleet)[0]
    sent = datetime.fromtimestamp(fleet.now_ms / 1000, UTC) + timedelta(days=2)
    fleet.now_ms += 5 * DAY_MS
    treasurer = local.visitor("treasurer")
    payout = treasurer.send(f"/payouts/payment?id={payment.id}", "Save", outcome="paid", paid_on=f"{sent:%F}")

    assert f"Paid {sent:%-d %b %Y}" in payout.text
    assert f"paid on {sent:%-d %b %Y}" in treasurer.get("/payouts/entries?owner=bob").text
    assert f"Since {sent:%-d %b %Y} Paid" in treasurer.get(f"/payouts/payment?id={payment.id}").text


def test_the_form_names_the_earliest_day(local: LocalNetwork, fleet: LocalCluster) -> None:
    period = fleet.close_period()
    fleet.now_ms += 5 * DAY_MS
    fleet.pay(period)
    refused = local.visitor("treasurer").send(f"/payouts/paid?name={period}", "Mark", paid_on="2024-01-03")
    assert refused.invalid == ["paid_on"] and "6 Jan 2024 or later" in refused.text


def test_the_balance_runs_through_a_return_and_its_repayment(
    local: LocalNetwork, fleet: LocalCluster
) -> None:
    take(fleet, "period paid return-first owed paid")
    text = local.visitor("treasurer").get("/payouts/entries?owner=bob").text
    assert (
        re.findall(r"([-+]200.00) EUR (\S+) EUR", text)[::-1]
        == [("+200.00", "200.00"), ("-200.00", "0.00")] * 2
    )
    assert len(re.findall(r"Payment paid on [\w ]+: 200.00 EUR", text)) == 2

    printed = fleet.command("money", "entries", "bob").out
    assert re.findall(r"200.00\sEUR +\w+ +\w+ +(\S+)", printed) == ["200.00", "0.00", "0.00"] * 2


def test_a_repaid_amount_keeps_the_name_of_its_period(local: LocalNetwork, fleet: LocalCluster) -> None:
    take(fleet, "period paid return-first")
    fleet.ok("OWNER", "SET", "bob", "ACCOUNT", "BE68539007547034")
    treasurer = local.visitor("treasurer")
    payout = treasurer.send("/payouts/owed", "Make the payout", understood="y")
    assert "December 2023 (extra payout)" in payout.text
    for key, value in (("payer_name", "Fleet"), ("payer_iban", IBAN)):
        assert local.run("settings", "set", f"payouts.{key}", value).code == 0
    file = treasurer.send("/payouts/file?name=owed-2023-12&format=sepa", "Download", understood="y")
    assert b"<Ustrd>Payout owed-2023-12</Ustrd>" in file.body, file.text


@pytest.mark.parametrize(
    ("steps", "subject"), [("owed paid", "December 2023"), ("period paid", "December 2023 and January 2024")]
)
def test_the_yearly_statement_names_what_a_payment_pays(
    fleet: LocalCluster, steps: str, subject: str
) -> None:
    take(fleet, f"period paid return-first {steps}")
    (year,) = read_year(fleet, "bob", 2024, UTC)
    assert year.lines[-1].text == f"Paid to GB82…5432 for {subject}"


def test_an_extra_payout_for_no_period_is_named_after_its_day(
    local: LocalNetwork, fleet: LocalCluster
) -> None:
    take(fleet, "period paid")
    fleet.ok("MONEY", "ADJUST", "bob", "5.00", "EUR", "thanks", "bonus")
    payout = local.visitor("treasurer").send("/payouts/owed", "Make the payout", understood="y")
    assert payout.url.endswith("name=owed-2024-01-01")


def test_a_payout_with_nothing_to_send_is_listed_in_its_order(
    local: LocalNetwork, fleet: LocalCluster
) -> None:
    for owner in ("ann", "bob"):
        fleet.ok("MONEY", "ADJUST", owner, "-200.00", "EUR", "an advance", owner)
    take(fleet, "period period paid")
    newer, older = (period_title(payout.period) for payout in LedgerClient(fleet).reward.all_payouts())
    text = local.visitor("treasurer").get("/payouts").text
    assert text.index(newer) < text.index(older)


def test_a_return_less_a_fee_names_the_fee_and_the_owner(local: LocalNetwork, fleet: LocalCluster) -> None:
    take(fleet, "period paid")
    payment = payments_of_bob(fleet)[0]
    reply = statement_of(payment, is_return=True, amount="195")
    treasurer = local.visitor("treasurer")
    preview = treasurer.send("/payouts/bank", "Show", file=("reply.xml", reply))

    assert "Bob" in preview.text and "5.00 less than the payment" in preview.text
    assert payment.id in preview.links["See the payment"]
    assert "1 line not matched" in treasurer.send(preview, "Keep").text


def test_a_mail_does_not_call_a_repayment_the_periods_pay(local: LocalNetwork, fleet: LocalCluster) -> None:
    take(fleet, "period paid return")
    local.start_notifier()
    take(fleet, "period")
    (mail,) = (mail for mail in local.mails() if mail.to == "bob@example.org" and "400.00" in mail.title)
    assert "Your payment for" in mail.title and "differs from what the services have earned" in mail.body


def test_a_review_does_not_repeat_the_advice_that_an_earlier_release_has_stored(
    local: LocalNetwork, fleet: LocalCluster
) -> None:
    take(fleet, "period paid return owed paid")
    with mock.patch("super_node.operations.reconcile.by_hand_advice", return_value="if the bank is right, …"):
        take(fleet, "debit")
    review = f"/payouts/periods/{fleet.close_period()}"
    treasurer = local.visitor("treasurer")
    text = treasurer.get(review).text
    assert "a later statement should have the return" in text and "if the bank is right" not in text

    take(fleet, "credit")
    assert "in no balance" not in treasurer.get(review).text


def test_back_pay_is_not_part_of_the_budget_of_its_payout(local: LocalNetwork, fleet: LocalCluster) -> None:
    fleet.set_plan(pool=None, rate="100", steps={"100%": 1})
    begin = fleet.now_ms
    fleet.pay(fleet.close_period({"mill": 1}))
    fleet.ok("FLEET", "EXCUSE", "cut", begin, fleet.now_ms, "power cut", "FOLLOWER", "mill")

    text = local.visitor("treasurer").get(f"/payouts/periods/{fleet.close_period()}").text
    assert re.search(r"Budget 300.00 EUR\s*Back pay from [a-z ]+ 200.00 EUR\s*To pay 500.00 EUR", text)


def test_a_pending_repayment_of_a_payment_that_has_arrived_is_named(
    local: LocalNetwork, fleet: LocalCluster
) -> None:
    take(fleet, "period paid return owed")
    first, second = payments_of_bob(fleet)
    draft = exports.draft_files(
        fleet, SETTINGS, pay_owed(fleet, SETTINGS, second.payout), FileRequest({"sepa": "f"})
    )
    exports.record_files(fleet, SETTINGS, draft)

    treasurer = local.visitor("treasurer")
    texts = [treasurer.send(f"/payouts/payment?id={first.id}", "Save", outcome="paid", reason="arrived").text]
    texts.append(treasurer.get(f"/payouts/payout?name={second.payout}").text)
    texts.append(fleet.command("money", "confirm", first.id).err)
    for text in texts:
        assert second.id in text and "a second time" in text


def test_the_pool_of_a_short_period_is_not_called_monthly() -> None:
    cluster = LocalCluster(**SLOW_POLICY)
    cluster.now_ms += 10 * DAY_MS
    cluster.ok(*due_plan(cluster.machine.ledger.periods, PayoutSettings(), cluster.now_ms))
    cluster.add_fleet()
    cluster.run_interval()
    printed = cluster.command("payout", "first", "--period", "current", "--dry-run").out
    assert "for this part of a month is shared" in printed


def test_a_statement_keeps_an_outage_that_is_excused_later(local: LocalNetwork, fleet: LocalCluster) -> None:
    begin = fleet.now_ms
    period = fleet.close_period({"mill": 1})
    fleet.pay(period)
    fleet.now_ms += 1000
    fleet.ok("FLEET", "EXCUSE", "cut", begin, fleet.now_ms, "power cut", "FOLLOWER", "mill")
    text = local.visitor(owner="bob").get(f"/o/bob/{period}").text
    assert "Outages (1)" in text and "Not itemized" not in text


def test_the_running_review_prices_a_change_by_the_forecast(local: LocalNetwork, fleet: LocalCluster) -> None:
    take(fleet, "period paid")
    fleet.run_interval()
    fleet.ok("FOLLOWER", "WEIGHT", "roof", 4)
    running = LedgerClient(fleet).period.all_periods()[0].name
    changes, _, payments = (
        local.visitor("treasurer").get(f"/payouts/periods/{running}").text.partition("Owner and account")
    )
    gain = re.search(r"Ann .*?(\+\d+\.\d\d)", payments)
    assert gain and gain[1] in changes.partition("weight 4, was 1")[2]
