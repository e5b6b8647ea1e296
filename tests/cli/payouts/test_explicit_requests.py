"""A payout does what it is asked, or fails. tests/released/behavior has the usual cases, with real nodes."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from super_node.ledger.money.plans import PlanSource
from super_node.ledger.settings import Setting
from super_node.machine.machine import Machine
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.rules import NEWEST, Rules
from tests.cli.payouts.test_books import NEW_IBAN, payments, set_plan, shown
from tests.cli.payouts.test_books import in_the_folder as in_the_folder
from tests.cli.payouts.test_period_payout import POOL, Office, office_of_0_9
from tests.cli.payouts.test_period_payout import office as office
from tests.support.local_cluster import IBAN

STORED = """pool: 600, rate: 1.1250, cap: 500, steps: {0.5%: 0.125},
    budgets: {g: {pool: 7}, h: {rate: 2, steps: {9: 1}}}"""


@pytest.mark.parametrize(
    ("key", "typed", "value"),
    [
        ("pool", "400", "400.00"),
        ("cap", "2,500", "2500.00"),
        ("rate", "null", None),
        ("basis", "points", "points"),
    ],
)
def test_a_variable_replaces_only_its_key(
    office: Office, monkeypatch: pytest.MonkeyPatch, key: str, typed: str, value: str | None
) -> None:
    set_plan(office, STORED)
    period = office.day()
    stored = office.pay("first", "--period", period, "--dry-run")["plan"]
    monkeypatch.setenv(f"SUPER_NODE_PAYOUTS__{key.upper()}", typed)
    for options in (["--dry-run"], ["--sepa", "a.xml"]):
        assert office.pay("first", "--period", period, *options)["plan"] == stored | {key: value}


@pytest.mark.parametrize(
    ("currency", "key", "typed"),
    [
        ("EUR", "POOL", "2.500"),
        ("null", "POOL", "2.500"),
        ("USD", "POOL", "400"),
        ("EUR", "APPROVAL", "true"),
    ],
)
def test_a_variable_that_cannot_apply_stops_the_payout(
    office: Office, monkeypatch: pytest.MonkeyPatch, currency: str, key: str, typed: str
) -> None:
    set_plan(office, "pool: 600")
    office.plan(POOL.replace("EUR", currency))
    monkeypatch.setenv(f"SUPER_NODE_PAYOUTS__{key}", typed)
    assert office.run("payout", "first", "--period", office.day()).code == 2
    assert not office.ledger.payouts


@pytest.mark.parametrize(
    ("variables", "is_repetition"),
    [
        ({"POOL": "300"}, True),
        ({"POOL": "300.00", "CURRENCY": "EUR", "CAP": "null"}, True),
        ({"POOL": "300", "CURRENCY": "EUR", "CAP": "90"}, True),
        ({"CAP": "null"}, False),
    ],
)
def test_a_variable_that_repeats_the_file_is_refused(
    office: Office, monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], is_repetition: bool
) -> None:
    set_plan(office, "pool: 200, cap: 150")
    period = office.day()
    for key, typed in variables.items():
        monkeypatch.setenv(f"SUPER_NODE_PAYOUTS__{key}", typed)
    result = office.run("payout", "first", "--period", period)
    assert (result.code, "first" in office.ledger.payouts) == ((2, False) if is_repetition else (0, True))


def test_a_variable_that_repeats_the_file_cannot_undo_plan_set(
    office: Office, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_plan(office, "pool: 200")
    period = office.day()
    monkeypatch.setenv("SUPER_NODE_PAYOUTS__POOL", "300")
    refused = office.run("payout", "first", "--period", period)
    assert (refused.code, "SUPER_NODE_PAYOUTS__POOL" in refused.err) == (2, True)
    assert not office.ledger.payouts
    assert office.pay("first", "--period", period, "--pool", "300", "--sepa", "a.xml")["budget"] == "300.00"


@pytest.mark.parametrize(("choice", "amount"), [("true", "200,00"), ("false", "200.00")])
def test_the_nodes_files_do_not_change_the_separator_of_paypal_files(
    office: Office, choice: str, amount: str
) -> None:
    key = "payouts.paypal_decimal_comma"
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "bob@example.org")
    office.pay("first", "--period", office.day(), "--paypal", "first.csv")
    office.ledger.settings.values[key] = Setting("true", PlanSource.CONFIG, "", office.cluster.now_ms)

    office.pay("first", "--paypal", "copy.csv")
    assert Path("copy.csv").read_bytes() == Path("first.csv").read_bytes()
    refused = office.run("payout", "second", "--period", office.day(), "--paypal", "second.csv")
    assert refused.code == 1 and f"settings set {key}" in refused.err and not Path("second.csv").exists()

    office.cluster.ok("SETTINGS", "SET", key, choice)
    office.pay("second", "--paypal", "second.csv")
    assert amount in Path("second.csv").read_text()


def test_approval_prevents_an_override(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    set_plan(office, "pool: 600, cap: 100, approval: true")
    period = office.day()
    monkeypatch.setenv("SUPER_NODE_PAYOUTS__CAP", "null")
    assert office.run("payout", "first", "--period", period).code == 2
    office.cluster.do(
        "PERIOD", "OVERRIDE", "first", period, '{"currency":"EUR","decimals":2,"pool":"1"}', "run"
    )
    assert not office.ledger.payouts


def test_only_a_corrected_payer_reissues_and_only_while_a_payment_is_open(office: Office) -> None:
    office.pay("first", "--period", office.day(), "--sepa", "a.xml")
    office.plan(POOL.replace(IBAN, f"{IBAN[:4]} {IBAN[4:]}"))
    office.pay("first", "--sepa", "a.xml")
    assert len(office.ledger.books.payouts["first"].exports) == 1
    office.plan(POOL.replace(IBAN, NEW_IBAN))
    office.pay("first", "--sepa", "b.xml")
    assert NEW_IBAN in Path("b.xml").read_text()
    for payment in payments(office, "first", "id").values():
        shown(office, "money", "confirm", payment)
    office.plan(POOL)
    assert office.run("payout", "first", "--sepa", "copy.xml").code == 1
    assert not Path("copy.xml").exists()


@pytest.mark.parametrize("is_copy", [False, True])
def test_a_reader_gets_no_file(office: Office, is_copy: bool) -> None:
    def refuse(words: Sequence[str]) -> None:
        if words[1] in ("PREPARE", "EXPORT", "REPEAT"):
            raise NoPermissionError("NOPERM")

    office.pay("first", "--period", office.day())
    if is_copy:
        office.pay("first", "--sepa", "first.xml")
    office.cluster.before = refuse
    assert office.run("payout", "first", "--sepa", "a.xml").code == 1
    assert not Path("a.xml").exists()


def test_a_second_mark_covers_what_0_10_left_due_of_a_payout_of_0_9() -> None:
    office = office_of_0_9(Path.cwd())
    cluster = office.cluster
    cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "bob@example.org")
    office.pay("first", "--period", office.day())
    cluster.ok("~RULES", int(Rules.BOOKS))
    office.plan(POOL.replace("pool:", "paypal_decimal_comma: true, pool:"))
    office.pay("first", "--paypal", "a.csv", "--reissue")
    assert "200,00" in Path("a.csv").read_text()
    for state in ("due", "paid"):
        office.pay("first", "--paid")
        cluster.ok("~RULES", NEWEST)
        cluster.machine = Machine.load("test", [*cluster.machine.dump()])
        assert payments(office, "first") == {"ann": state, "bob": "paid"}


@pytest.mark.parametrize("output", [["--csv"], ["--xlsx", "a.xlsx"]])
def test_a_list_is_not_written_with_another_pool(office: Office, output: list[str]) -> None:
    office.pay("first", "--period", office.day())
    assert [office.run("payout", "first", "--pool", pool, *output).code for pool in ("100", "300")] == [1, 0]


def test_the_latest_payer_serves_new_files_and_only_a_set_payer_corrects_old_ones(office: Office) -> None:
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    office.plan(POOL.replace("Net", "Successor"))
    office.pay("second", "--period", office.day(), "--sepa", "second.xml")
    office.plan("payouts: {period: day, currency: EUR, pool: 300}")
    office.pay("third", "--period", office.day(), "--sepa", "third.xml")
    office.pay("first", "--sepa", "copy.xml")
    assert "Successor" in Path("third.xml").read_text()
    assert Path("copy.xml").read_bytes() == Path("first.xml").read_bytes()

    office.plan(POOL)
    office.cluster.ok("SETTINGS", "SET", "payouts.payer_iban", f'"{NEW_IBAN}"')
    assert "payouts.payer_iban" in office.run("payout", "first", "--sepa", "corrected.xml").err
    assert NEW_IBAN in Path("corrected.xml").read_text()
