"""Back pay without a period's payout is paid exactly once."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from super_node.machine.machine import Machine
from super_node.operations.payouts import owed_payout, settlement
from super_node.pay.record import verify
from super_node.restore.roll_forward import _add_lists
from super_node.settings import Settings
from tests.cli.payouts.test_books import adjust, balances, set_plan, shown, transfers
from tests.cli.payouts.test_period_payout import Office, amounts
from tests.pay.test_statement import text_of

NOW = "--owed", "--back-pay"


@pytest.fixture
def office(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Office:
    """The first day has paid nothing. After an excuse, Ann has 100 EUR of back pay and Bob 200."""
    monkeypatch.chdir(tmp_path)
    made = Office(tmp_path)
    set_plan(made, "pool: 300, steps: {90: 1}")
    begins_at = made.cluster.now_ms
    made.pay("first", "--period", made.day(a=3, b=3))
    made.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault")
    made.cluster.now_ms += 1
    return made


def test_after_a_change_of_currency_owed_pays_it(office: Office) -> None:
    Path("plan.yaml").write_text("payouts: {currency: CHF, pool: 30}")
    shown(office, "plan", "set", "plan.yaml")
    assert "--currency EUR" in str(office.pay("second", "--period", office.day())["warnings"])
    office.pay("rest", "--owed", "--currency", "EUR", "--sepa", "rest.xml")
    assert [amount for _, amount in transfers("rest.xml")] == ["100.00", "200.00"]
    assert office.run("payout", "again", *NOW, "--currency", "EUR").code == 1
    assert "--currency EUR" not in str(office.pay("third", "--period", office.day())["warnings"])


def test_a_restored_list_may_have_paid_it(office: Office) -> None:
    backup = Machine.load("test", office.cluster.machine.dump())
    office.pay("rest", *NOW, "--xlsx", "rest.xlsx")
    office.cluster.machine = backup
    office.ledger = backup.ledger
    _add_lists(backup.ledger, backup.context(), Settings(), ["rest.xlsx"])
    second = office.pay("second", "--period", office.day())
    assert second["back_pay"] == "0.00" and "payout rest, which may have paid it" in str(second["warnings"])


def test_the_next_period_pays_only_the_rest(office: Office) -> None:
    plain = office.run("payout", "rest", "--owed")
    assert plain.code == 1 and "--back-pay" in plain.err
    assert office.amounts("rest", *NOW, "--owner", "bob") == {"bob": "200.00"}
    second = office.pay("second", "--period", office.day(), "--statements", "out")
    assert amounts(second, "back_pay") == {"ann": "100.00", "bob": "0.00"}
    assert verify(Path("out/payout.json").read_bytes()).sha256 == second["sha256"]
    assert "Back pay with payout rest" in text_of(Path("out/bob.html").read_text())
    for name in ("rest", "second"):  # the first export recomputes the amounts
        office.pay(name, "--sepa", f"{name}.xml")
    assert office.run("payout", "again", *NOW).code == 1


def test_payouts_are_undone_from_the_latest_on(office: Office) -> None:
    office.pay("rest", *NOW)
    assert office.run("payout", "first", "--undo").code == 1
    office.pay("second", "--period", office.day())
    assert [office.run("payout", each, "--undo").code for each in ("rest", "second", "rest")] == [1, 0, 0]
    assert balances(office) == {}
    assert office.amounts("again", *NOW) == {"ann": "100.00", "bob": "200.00"}


def test_a_debt_is_withheld_and_an_owner_without_an_account_is_credited(office: Office) -> None:
    adjust(office, "ann", "-30")
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "")
    assert office.amounts("rest", *NOW, "--sepa", "rest.xml") == {"ann": "70.00", "bob": "0.00"}
    assert balances(office)["bob"][:2] == ("200.00", "200.00")


def test_a_client_that_knows_only_periods_cannot_pay_it_again(office: Office) -> None:
    office.pay("rest", *NOW)
    with mock.patch.object(settlement, "_counts_for_back_pay", lambda payout: bool(payout.period)):
        assert "'rest' already has" in office.run("payout", "second", "--period", office.day()).err
    assert office.pay("second")["back_pay"] == "0.00"


def test_a_payout_that_overtakes_it_leaves_nothing(office: Office) -> None:
    def overtake(words: Sequence[str]) -> None:
        if words[1] == "OWED":
            office.cluster.before = lambda _words: None
            office.pay("second", "--period", period)

    period, office.cluster.before = office.day(), overtake
    assert office.pay("rest", *NOW)["total"] == "0.00"


@pytest.mark.parametrize(("amount", "problem"), [("101.00", "not due"), ("301.00", "more than the plan")])
def test_more_than_is_due_reaches_no_file(office: Office, amount: str, problem: str) -> None:
    row = office.pay("rest", *NOW, "--dry-run")["corrections"][0]
    wrong = replace(settlement.BackPay(**row), due=amount, amount=amount, from_unspent=amount)
    with mock.patch.object(owed_payout, "back_pay_as_owed", return_value=([wrong], [])):
        assert problem in office.run("payout", "rest", *NOW, "--sepa", "rest.xml").err
    assert not Path("rest.xml").exists()
