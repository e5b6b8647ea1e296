"""What would pay a wrong amount, or pay twice, is refused. Each test then takes the printed way on."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import pytest

import super_node
from super_node.commands import Error
from super_node.ledger.field_types import DAY_MS
from super_node.operations import people
from super_node.operations.payouts.periods import CURRENT
from super_node.runtime.rules import Rules
from tests.cli.payouts.test_books import adjust, balances, logged_in, payments, set_plan, shown, transfers
from tests.cli.payouts.test_books import in_the_folder as in_the_folder
from tests.cli.payouts.test_payout_advice import USDC_ON_BASE, USDT, pay_in, set_accounts
from tests.cli.payouts.test_period_payout import POOL, Office, amounts
from tests.cli.payouts.test_period_payout import office as office
from tests.pay.payments import ADDRESS
from tests.support.local_cluster import IBAN, OTHER_IBAN, SLOW_POLICY, LocalCluster
from tests.support.local_network import LocalNetwork, local_network

TWO_DAYS_BEFORE_FEBRUARY_MS = 22_309 * DAY_MS  # 2031-01-30
JANUARY = ("payout", "January", "--period", "2031-01")
BUDGETS = {"north": {"pool": "620"}, "south": {"pool": "2480"}}


def refusal(office: Office, *words: str) -> str:
    """Return the message of a command that fails, and leaves the books and the folder as they were."""

    def state() -> object:
        return len(office.ledger.books.journal), list(office.ledger.payouts), sorted(office.folder.iterdir())

    before = state()
    result = office.run(*words)
    assert result.code == 1 and state() == before
    return result.err.splitlines()[-1]


# --- A partial period


@pytest.fixture
def late_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalNetwork]:
    """A network that begins two days before the end of January, with 3,100 EUR a month."""
    monkeypatch.setattr("tests.support.local_cluster.START_MS", TWO_DAYS_BEFORE_FEBRUARY_MS)
    with local_network(tmp_path, LocalCluster(**SLOW_POLICY)) as local:
        local.cluster.set_plan(pool="3100")
        local.cluster.add_fleet()
        yield local


def test_a_partial_period_needs_a_named_pool(late_start: LocalNetwork) -> None:
    assert late_start.run("payout", "so far", "--period", CURRENT, "--dry-run").code == 0
    late_start.cluster.close_period()
    refused = late_start.run(*JANUARY)
    assert refused.code == 1 and not late_start.cluster.machine.ledger.payouts

    (pool,) = re.findall(r"--pool ([\d.]+)", refused.err)
    assert pool == "200.00"
    assert amounts(late_start.run(*JANUARY, "--pool", pool, "--json").json) == {
        "ann": "66.66",
        "bob": "133.33",
    }

    february = late_start.run("payout", "February", "--period", late_start.cluster.close_period(), "--json")
    assert february.json["plan"]["pool"] == "3100.00"


@pytest.mark.parametrize(
    ("plan", "options"), [({"pool": "3100"}, ["--pool", "3100"]), ({"pool": None, "rate": "31"}, [])]
)
def test_the_whole_pool_can_be_named_and_a_rate_needs_no_name(
    late_start: LocalNetwork, plan: dict[str, Any], options: list[str]
) -> None:
    late_start.cluster.set_plan(**plan)
    late_start.cluster.close_period()
    assert late_start.run(*JANUARY, *options).code == 0


@pytest.mark.parametrize("approval", [False, True])
def test_the_named_pool_covers_the_pools_of_groups(late_start: LocalNetwork, approval: bool) -> None:
    cluster = late_start.cluster
    cluster.ok("FOLLOWER", "SET", "roof", "GROUP", "north")
    cluster.ok("FOLLOWER", "SET", "mill", "GROUP", "south")
    cluster.set_plan(pool=None, budgets=BUDGETS, approval=approval)
    cluster.close_period()
    assert "--pool 200.00" in late_start.run(*JANUARY).err

    for lists in ((), ("--xlsx", "january.xlsx")):  # the repeat must recognize its own plan
        paid = late_start.run(*JANUARY, "--pool", "200.01", *lists, "--json")
        assert amounts(paid.json) == {"ann": "40.00", "bob": "160.01"}


def test_the_page_proposes_the_pro_rata_pool(late_start: LocalNetwork) -> None:
    url = f"/payouts/periods/{late_start.cluster.close_period()}"
    treasurer = late_start.visitor("treasurer")
    page = treasurer.get(url)
    assert "Make the payout" not in page.text
    assert page.form("Review with this pool").values == {"pool": "200.00"}

    review = treasurer.get(f"{url}?pool=200.00")
    assert treasurer.request("POST", url, review.form("Make the payout").values).code == 422
    assert not late_start.cluster.machine.ledger.payouts
    assert "199.99 EUR" in treasurer.send(f"{url}?pool=200.00", "Make the payout").text
    assert late_start.cluster.machine.ledger.payouts


def test_all_amounts_of_a_partial_period_are_pro_rata(late_start: LocalNetwork, tmp_path: Path) -> None:
    treasurer, ann = late_start.visitor("treasurer"), late_start.visitor(owner="ann")
    sheet, plan = tmp_path / "fleet.csv", tmp_path / "plan.yaml"
    sheet.write_text("service,weight\nroof,2\n")
    plan.write_text("payouts: {currency: EUR, pool: 6200}")

    def assert_pro_rata() -> None:
        dry_run = late_start.run(*JANUARY, "--dry-run", "--json")
        assert amounts(dry_run.json) == {"ann": "66.66", "bob": "133.33"}
        assert "--pool 200.00" in dry_run.err and "overrides" not in dry_run.err
        assert "66.66 EUR" in ann.get("/o/ann").text
        assert "199.99 EUR" in treasurer.get("/payouts").text
        doubled = late_start.run("plan", "set", str(plan), "--from", "2031-01", "--dry-run").out
        assert "66.66" in doubled and "266.66" in doubled

    people.add_staff(late_start.admin, "treasurer", None, "tess@example.org")
    late_start.start_notifier()
    late_start.cluster.run_interval()
    assert_pro_rata()
    assert "199.99 EUR" in treasurer.get("/payouts/periods/2031-01").text
    assert "199.99 before" in late_start.run("fleet", "apply", str(sheet), "--dry-run").out

    late_start.cluster.close_period()
    assert_pro_rata()
    start_page = treasurer.get("/").text
    assert start_page.count("199.99 EUR") == 2 and "3,100" not in start_page  # the task, and the period
    assert any("199.99 EUR" in mail.title for mail in late_start.mails())
    assert late_start.run(*JANUARY, "--pool", "200.00", "--json").json["total"] == "199.99"


@pytest.mark.parametrize(("pool", "is_listed"), [("200.00", False), ("500", True)])
def test_a_named_pool_is_no_change_of_the_plan(late_start: LocalNetwork, pool: str, is_listed: bool) -> None:
    late_start.cluster.close_period()
    january = late_start.run(*JANUARY, "--pool", pool)
    assert january.code == 0 and ("instead of" in january.out + january.err) == is_listed

    february = late_start.run("payout", "February", "--period", late_start.cluster.close_period())
    assert february.code == 0 and "instead of" not in february.out + february.err


# --- The plan


def test_a_budget_with_a_misspelled_group_is_refused(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "SET", "a", "GROUP", "north")
    set_plan(office, "pool: 300, budgets: {nroth: {pool: 50}, islands: {pool: 10}}")
    period = office.day()
    assert "'north'" in refusal(office, "payout", "first", "--period", period)

    set_plan(office, "pool: 300, budgets: {north: {pool: 50}, islands: {pool: 10}}", "--from", period)
    assert office.amounts("first", "--period", period) == {"ann": "50.00", "bob": "300.00"}


def test_a_plan_without_the_key_leaves_approval_on(office: Office) -> None:
    for keys, is_on in (
        ("pool: 1, approval: true", True),
        ("pool: 2", True),
        ("pool: 2, approval: false", False),
    ):
        set_plan(office, keys)
        assert shown(office, "plan", "show")["approval"] is is_on


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("basis", ["points", "time"])
def test_a_payout_of_points_takes_nothing_from_a_plan(office: Office, basis: str, is_stored: bool) -> None:
    office.plan(POOL.replace("pool: 300", f"pool: 300, basis: {basis}"))
    if is_stored:
        set_plan(office, f"pool: 300, basis: {basis}")
        office.plan("payouts: {period: day}")
    period = office.day()
    for option in ("--csv", "--dry-run", "--yes"):
        assert "--period" in refusal(office, "payout", "first", option)
    assert office.pay("first", "--period", period)["total"] == "300.00"


@pytest.mark.parametrize("command", ["START p 1 all run", "PAYOUT p 0"])
@pytest.mark.parametrize("rules", [Rules.PLANNED_POINTS - 1, Rules.PLANNED_POINTS])
def test_the_ledger_begins_no_payout_of_points_beside_a_plan(command: str, rules: int) -> None:
    cluster = LocalCluster(rules, **SLOW_POLICY)
    cluster.begin_periods()
    cluster.ok("REWARD", "START", "earlier", 1, "all", "run")
    cluster.add_fleet()
    assert isinstance(cluster.do("REWARD", *command.split()), Error) == (rules == Rules.PLANNED_POINTS)
    cluster.ok("REWARD", "PAYOUT", "earlier", 0)


def test_a_plan_that_pays_nothing_leaves_the_points(office: Office) -> None:
    office.plan("payouts: {period: day}")
    set_plan(office, "pool: 300")
    period = office.day()
    shown(office, "settings", "set", "payouts.pool", "0")
    assert period in refusal(office, "payout", "points")

    office.pay("first", "--period", period)
    office.day()
    assert office.pay("points")["claims"]


# --- Payment files


@pytest.mark.parametrize("options", [(), ("--reissue",)])
def test_no_file_has_a_paid_payment(office: Office, options: tuple[str, ...]) -> None:
    adjust(office, "ann", "300")
    office.pay("bonus", "--owed", "--sepa", "first.xml")
    office.pay("bonus", "--paid")
    adjust(office, "bob", "40", "cable")
    again = ("payout", "bonus", "--owed", "--sepa", "second.xml", *options)
    (reopen,) = re.findall("`(money .*?)`", refusal(office, *again, "--yes"))

    office.pay("cable", "--owed", "--sepa", "cable.xml")
    assert transfers("cable.xml") == [(OTHER_IBAN, "40.00")]
    shown(office, *shlex.split(reopen))
    shown(office, *again)
    assert transfers("second.xml") == [(IBAN, "300.00")]


def test_a_payout_that_was_paid_without_a_file_gets_none(office: Office) -> None:
    office.pay("first", "--period", office.day())
    office.pay("first", "--paid")
    assert "already paid" in refusal(office, "payout", "first", "--sepa", "first.xml", "--yes")


def test_a_file_with_one_paid_payment_is_only_reissued_without_it(office: Office) -> None:
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    shown(office, "money", "confirm", payments(office, "first", "id")["ann"])
    assert "--reissue" in refusal(office, "payout", "first", "--sepa", "second.xml")
    office.pay("first", "--sepa", "second.xml", "--reissue")
    assert transfers("second.xml") == [(OTHER_IBAN, "200.00")]


def test_a_payment_that_a_deduction_has_outdated_is_set_off(office: Office) -> None:
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    adjust(office, "ann", "-30")
    for options in ((), ("--reissue",)):
        assert "money return" in refusal(office, "payout", "first", "--sepa", "second.xml", *options)

    shown(office, "money", "return", payments(office, "first", "id")["ann"], "--reason", "set off")
    office.pay("first", "--sepa", "second.xml", "--reissue")
    office.pay("rest", "--owed", "--sepa", "rest.xml")
    assert transfers("second.xml") + transfers("rest.xml") == [(OTHER_IBAN, "200.00"), (IBAN, "70.00")]


def test_a_run_that_writes_no_file_fails(office: Office) -> None:
    pay_in(office, USDT)
    set_accounts(office, USDT, "other:cash")
    adjust(office, "ann", "5")
    period = office.day()
    for what in (("--owed",), ("--period", period)):
        assert "omit --safe" in refusal(office, "payout", "first", *what, "--safe", "safe.csv")

    office.pay("first", "--period", period)
    assert "token's own contract" in refusal(office, "payout", "first", "--safe", "safe.csv")
    assert balances(office)["ann"][3] == "0.00"


def test_the_audit_trail_has_each_copy_of_a_file(office: Office) -> None:
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    office.pay("first", "--sepa", "copy.xml")
    assert office.ledger.audit_trail.entries[-1].action == "payout.repeat"


def test_the_page_offers_no_copy_with_a_paid_payment(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    for key, value in (("payer_name", "Fleet"), ("payer_iban", IBAN)):
        assert local.run("settings", "set", f"payouts.{key}", value).code == 0
    paid = local.run("payout", "first", "--period", local.cluster.close_period(), "--sepa", "a.xml", "--json")
    treasurer = local.visitor("treasurer")
    url = "/payouts/file?name=first&format=sepa"
    stale = treasurer.get(url)

    assert local.run("money", "confirm", paid.json["payments"][0]["id"]).code == 0
    assert treasurer.send(stale, "Download the file", understood="y").code == 422
    page = treasurer.get(url)
    assert "Download the file" not in page.text
    reissue = page.links["reissue it with the payments that are still pending"]
    assert treasurer.send(reissue, "Download the file", understood="y").body.count(b"<CdtTrfTxInf>") == 1

    assert local.run("payout", "first", "--paid").code == 0
    assert "Get the SEPA file" not in treasurer.get("/payouts/payout?name=first").text
    assert "no payment is pending" in treasurer.get(url).text and "reissue" not in treasurer.get(url).text
    refused = treasurer.get(reissue)
    assert refused.code == 422 and "Download the file" not in refused.text


def test_a_second_user_approves_the_token_of_the_exporters_own_configuration(office: Office) -> None:
    Path("plan.yaml").write_text("payouts: {currency: USD, pool: 300, approval: true}")
    shown(office, "plan", "set", "plan.yaml")
    set_accounts(office, ADDRESS, ADDRESS)
    office.plan("payouts: {period: day}")
    office.pay("first", "--period", office.day())
    with logged_in(office, "olaf"):
        office.pay("first", "--approve", "--yes")

    pay_in(office, USDC_ON_BASE)
    refused = office.run("payout", "first", "--safe", "safe.csv")
    assert refused.code == 1 and "--approve" in refused.err and not Path("safe.csv").exists()

    office.plan("payouts: {period: day}")
    with logged_in(office, "olaf"):
        assert USDC_ON_BASE in office.run("payout", "first", "--approve", "--yes").out
    pay_in(office, USDC_ON_BASE)
    office.pay("first", "--safe", "safe.csv")


def test_the_approver_of_a_token_is_not_told_to_export(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    local.cluster.set_plan(currency="USD", approval=True)
    local.cluster.ok("OWNER", "SET", "ann", "ACCOUNT", ADDRESS)
    local.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "0x" + "12" * 20)
    assert local.run("settings", "set", "payouts.token", USDC_ON_BASE).code == 0
    period = local.cluster.close_period()
    maker, approver = local.visitor("treasurer", user="tina"), local.visitor("treasurer", user="otto")
    maker.send(f"/payouts/periods/{period}", "Make the payout", understood="y")

    url = f"/payouts/payout?name={period}"
    page = approver.send(url, "Approve the payout and the token")
    assert "another user must download" in page.text and "Download the file" not in page.text
    assert ADDRESS.encode() in maker.send(url, "Download the file", understood="y").body


def test_the_command_line_tells_the_approver_of_a_token_who_exports(office: Office) -> None:
    Path("plan.yaml").write_text("payouts: {currency: USD, pool: 300, approval: true}")
    shown(office, "plan", "set", "plan.yaml")
    set_accounts(office, ADDRESS, ADDRESS)
    pay_in(office, USDC_ON_BASE)
    office.pay("first", "--period", office.day())
    with logged_in(office, "olaf"):
        assert "other than olaf must add --safe" in office.run("payout", "first", "--approve", "--yes").out
        assert "must export" in office.run("payout", "first", "--safe", "safe.csv").err
    office.pay("first", "--safe", "safe.csv")


@pytest.mark.parametrize(
    "command",
    ["payout first --csv", "payout first --json", "payouts --json", "money payments --json", "fleet export"],
)
def test_a_redirected_list_is_private(office: Office, command: str) -> None:
    office.pay("first", "--period", office.day())
    path = Path("list")
    with path.open("w") as file, redirect_stdout(file), office.cluster.connected():
        path.chmod(0o644)
        assert super_node.main([*command.split(), "--config", "config.yaml"]) == 0
    assert path.stat().st_mode & 0o777 == 0o600
