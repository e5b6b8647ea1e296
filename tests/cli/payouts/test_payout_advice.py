"""What `payout` warns of and advises. Each advice is followed as it is printed."""

from __future__ import annotations

import io
import re
import shlex
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest import mock

import pytest

from super_node.cli.payouts import period_payout
from super_node.operations.payouts import token_accounts
from super_node.operations.payouts.period_payout import pay_period
from super_node.settings import PayoutSettings
from tests.cli.payouts.test_books import adjust, payments, set_plan, shown
from tests.cli.payouts.test_books import in_the_folder as in_the_folder
from tests.cli.payouts.test_period_payout import PAYER, Office
from tests.cli.payouts.test_period_payout import office as office
from tests.pay.payments import ADDRESS
from tests.support.local_cluster import IBAN

USDT = "0xdAC17F958D2ee523a2206206994597C13D831ec7"
USDC_ON_BASE = "0x833589fCD6eDb6E08f4c7C32D4f71b54bdA02913"
UNKNOWN_TOKEN = "0x" + "ab" * 20


def run_quoted(office: Office, advice: str, file: str = "") -> None:
    """Run the first command that the advice has in backticks."""
    command = re.findall("`(.*?)`", advice)[0].replace("FILE", file)
    result = office.run(*shlex.split(command))
    assert result.code == 0, result.err


def set_accounts(office: Office, ann: str, bob: str) -> None:
    office.cluster.ok("OWNER", "SET", "ann", "ACCOUNT", ann, "SHARED")
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", bob, "SHARED")


# --- Standard error


def with_actions(office: Office) -> str:
    """Return a closed period with a bonus, an excuse and a changed plan."""
    set_plan(office, "pool: 300")
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    begins_at = office.cluster.now_ms
    set_plan(office, "pool: 600")
    adjust(office, "bob", "25")
    period = office.day(a=5)
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "a")
    return period


def test_a_script_gets_the_actions_on_standard_error_and_the_changes_on_standard_output(
    office: Office,
) -> None:
    words = ("payout", "second", "--period", with_actions(office), "--dry-run")
    concerns = {concern["code"]: concern["text"] for concern in shown(office, *words)["concerns"]}
    result = office.run(*words)
    for code in ("adjustment", "excuse", "changed_plan"):
        assert f"warning: {concerns[code]}" in result.err
    assert "our fault" in result.out and "warning" not in result.out


@pytest.mark.parametrize("is_redirected", [False, True])
def test_a_terminal_shows_an_action_once(office: Office, is_redirected: bool) -> None:
    payout = pay_period(office.cluster, PayoutSettings(), "second", with_actions(office), dry_run=True)
    out = io.StringIO()
    err = io.StringIO()
    with (
        redirect_stdout(out),
        redirect_stderr(err),
        mock.patch.object(out, "isatty", return_value=not is_redirected),
        mock.patch.object(err, "isatty", return_value=True),
    ):
        period_payout._review(office.cluster, mock.Mock(json=False, csv=False, paid=False), payout)
    assert "our fault" in out.getvalue() and "excuse" in err.getvalue()
    assert ("our fault" in err.getvalue()) == is_redirected


# --- A token's contract, and an account's chain


def pay_in(office: Office, token: str) -> None:
    office.plan(f"payouts: {{period: day, currency: USD, pool: 300, token: '{token}'}}")


@pytest.mark.parametrize(
    ("token", "account"), [(USDT, USDT.lower()), (UNKNOWN_TOKEN, UNKNOWN_TOKEN), (USDT, USDC_ON_BASE)]
)
def test_a_tokens_contract_is_left_out_and_stays_due(office: Office, token: str, account: str) -> None:
    pay_in(office, token)
    set_accounts(office, ADDRESS, account)
    payout = office.pay("first", "--period", office.day(), "--safe", "first.csv")
    reason = "its account is a token's own contract, from which nobody can spend"
    assert payout["payment_files"]["left_out"] == [{"owner": "bob", "amount": "200.00", "reason": reason}]
    assert [concern["owners"] for concern in payout["concerns"] if concern["code"] == "token_account"] == [
        ["bob"]
    ]
    assert len(Path("first.csv").read_text().splitlines()) == 2
    office.pay("first", "--paid")
    assert payments(office, "first") == {"ann": "paid", "bob": "due"}

    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", ADDRESS, "SHARED")
    shown(office, "money", "return", payments(office, "first", "id")["bob"], "--reason", "wrong address")
    office.pay("rest", "--owed", "--safe", "rest.csv")
    assert Path("rest.csv").read_text().endswith(f"{ADDRESS},200.00,")


def test_a_file_that_pays_a_tokens_contract_is_not_repeated(office: Office) -> None:
    pay_in(office, USDT)
    set_accounts(office, ADDRESS, USDT)
    with mock.patch.object(token_accounts, "contracts_among", return_value=set()):  # as in release 0.12.0
        office.pay("first", "--period", office.day(), "--safe", "first.csv")
    result = office.run("payout", "first", "--safe", "again.csv")
    assert result.code == 1 and "token's own contract" in result.err and not Path("again.csv").exists()

    shown(office, "money", "return", payments(office, "first", "id")["bob"], "--reason", "not sent")
    office.pay("first", "--safe", "again.csv", "--reissue")
    assert Path("again.csv").read_text().splitlines()[1:] == [f"erc20,{USDT},{ADDRESS},100.00,"]


@pytest.mark.parametrize("token", [USDC_ON_BASE, USDT])
@pytest.mark.parametrize("prefix", ["eth:", "ETH:"])
def test_an_account_with_a_chain_is_refused(office: Office, token: str, prefix: str) -> None:
    office.plan("payouts: {period: day}")
    shown(office, "settings", "set", "payouts.token", token)
    Path("fleet.csv").write_text(f"name,owner,account\nc,Cy,{prefix}{ADDRESS}")
    refused = office.run("fleet", "apply", "fleet.csv")
    assert refused.code == 2 and "remove the prefix" in refused.out + refused.err

    Path("fleet.csv").write_text(f"name,owner,account\nc,Cy,{ADDRESS}")
    shown(office, "fleet", "apply", "fleet.csv")
    assert ADDRESS in [owner.account for owner in office.ledger.owners.values()]


# --- A closed period's plan


@pytest.mark.parametrize("is_made", [False, True])
@pytest.mark.parametrize(
    ("option", "account", "wrong", "right"),
    [
        ("--paypal", "ann@example.org", "currency: HUF", "currency: HUF, decimals: 0"),
        ("--paypal", "ann@example.org", "currency: INR", "currency: USD"),
        ("--sepa", IBAN, "currency: EUR, decimals: 4", "currency: EUR, decimals: 2"),
        ("--sepa", IBAN, "currency: GBP", "currency: EUR"),
    ],
)
def test_the_advice_about_a_plan_reaches_the_closed_period(
    office: Office, option: str, account: str, wrong: str, right: str, is_made: bool
) -> None:
    office.plan(f"payouts: {{period: day, {PAYER}}}")
    set_accounts(office, account, account)
    Path("plan.yaml").write_text(f"payouts: {{{wrong}, pool: 100}}")
    shown(office, "plan", "set", "plan.yaml")
    period = office.day()
    if is_made:
        office.pay("first", "--period", period)

    refused = office.run("payout", "first", "--period", period, option, "file")
    advice = refused.err.splitlines()[-1]
    assert refused.code == 1 and ("--undo" in advice) == is_made
    if is_made:
        office.pay("first", "--undo", "--yes")
    Path("plan.yaml").write_text(f"payouts: {{{right}, pool: 100}}")
    run_quoted(office, advice, "plan.yaml")
    assert office.pay("second", "--period", period, option, "file", "--yes")["payment_files"]["files"]


def test_the_advice_about_what_is_owed_leads_to_a_file(office: Office) -> None:
    office.plan("payouts: {period: day}")
    set_accounts(office, "ann@example.org", "bob@example.org")
    Path("plan.yaml").write_text("payouts: {currency: HUF, pool: 300}")
    shown(office, "plan", "set", "plan.yaml")
    adjust(office, "bob", "25.50")
    run_quoted(office, office.run("payout", "owed", "--owed", "--paypal", "file").err)
    assert office.amounts("first", "--period", office.day(), "--paypal", "file") == {
        "ann": "100",
        "bob": "225",
    }


@pytest.mark.parametrize("is_made", [False, True])
def test_the_advice_about_a_safe_file_in_a_former_currency_works(
    office: Office, monkeypatch: pytest.MonkeyPatch, is_made: bool
) -> None:
    office.plan("payouts: {period: day}")
    set_accounts(office, ADDRESS, ADDRESS)
    for key, value in (("period", "day"), ("currency", "USD"), ("pool", "300"), ("token", USDT)):
        shown(office, "settings", "set", f"payouts.{key}", value)
    period = office.day()
    if is_made:
        office.pay("first", "--period", period)
    shown(office, "settings", "set", "payouts.currency", "EUR")

    words = ("payout", "first", "--period", period, "--safe", "file")
    for name, value in re.findall(r"(SUPER_NODE_\w+)=?(\w*)", office.run(*words).err):
        monkeypatch.setenv(name, value or USDT)
    result = office.run(*words)
    assert result.code == 0 and USDT in Path("file").read_text(), result.err


def test_the_advice_about_a_groups_budget_reaches_the_closed_period(office: Office) -> None:
    for service in ("a", "b"):
        office.cluster.ok("FOLLOWER", "SET", service, "GROUP", "rpc")
    set_plan(office, "steps: {90: 1}, budgets: {rpc: {pool: 300}}")
    begins_at = office.cluster.now_ms
    office.pay("first", "--period", office.day(a=5))
    set_plan(office, "budgets: {rpc: {pool: 1}}")
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "a")
    period = office.day()

    refused = office.run("payout", "second", "--period", period)
    Path("plan.yaml").write_text("payouts: {currency: EUR, budgets: {rpc: {pool: 400}}}")
    run_quoted(office, refused.err, "plan.yaml")
    assert office.pay("second", "--period", period)["total"] != "0.00"
