"""What follows a payout: returns, corrections, approval and the next period, through the command line."""

from __future__ import annotations

import csv
import io
import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import pytest

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.invariants import check_ledger
from super_node.ledger.money import booking
from super_node.operations.payouts import period_payout
from super_node.pay.record import verify
from super_node.runtime.rules import NEWEST, Rules
from tests.cli.payouts.test_period_payout import POOL, Office, amounts
from tests.cli.payouts.test_period_payout import office as office
from tests.pay.test_statement import text_of
from tests.support.local_cluster import IBAN, OTHER_IBAN

NEW_IBAN, NOT_SEPA = "BE68539007547034", "TR330006100519786457841326"


@pytest.fixture(autouse=True)
def in_the_folder(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(office.folder)


def shown(office: Office, *words: str) -> Any:
    result = office.run(*words, "--json")
    assert result.code == 0, result.err
    return json.loads(result.out)


def balances(office: Office, *options: str) -> dict[str, tuple[str, ...]]:
    """Return what each owner was credited, is owed, has pending and was paid."""
    rows = shown(office, "money", "balances", *options)["owners"]
    return {each["owner"]: (each["credited"], each["owed"], each["pending"], each["paid"]) for each in rows}


def payments(office: Office, payout: str, field: str = "state") -> dict[str, str]:
    rows = shown(office, "money", "payments", "--payout", payout)["payments"]
    return {each["owner"]: each[field] for each in rows}


def transfers(file: str) -> list[tuple[str | None, str | None]]:
    found = ElementTree.parse(file).findall(".//{*}CdtTrfTxInf")
    return [(each.findtext(".//{*}IBAN"), each.findtext(".//{*}InstdAmt")) for each in found]


def set_plan(office: Office, keys: str, *options: str) -> Any:
    Path("plan.yaml").write_text(f"payouts: {{currency: EUR, {keys}}}")
    return shown(office, "plan", "set", "plan.yaml", *options)


def adjust(office: Office, owner: str, amount: str, key: str = "ticket") -> int:
    return office.run("money", "adjust", owner, amount, "--reason", "<why>", "--id", key).code


@contextmanager
def terminal(answer: str) -> Iterator[None]:
    with (
        mock.patch("sys.stdin", isatty=lambda: True, readline=lambda: answer),
        mock.patch("sys.stderr.isatty", return_value=True),
    ):
        yield


@contextmanager
def logged_in(office: Office, user: str) -> Iterator[None]:
    with mock.patch.object(office.cluster, "user", user):
        yield


def test_a_returned_payment_goes_once_to_the_new_account(office: Office) -> None:
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    assert payments(office, "first") == {"ann": "exported", "bob": "exported"}
    office.pay("first", "--paid")
    for _ in range(2):
        shown(office, "money", "return", payments(office, "first", "id")["bob"], "--reason", "closed")
    booked = len(office.ledger.books.journal)
    office.cluster.ok("MONEY", "RETURN", payments(office, "first", "id")["bob"], "in other words")
    assert len(office.ledger.books.journal) == booked
    assert balances(office) == {
        "ann": ("100.00", "0.00", "0.00", "100.00"),
        "bob": ("200.00", "200.00", "0.00", "0.00"),
    }
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", NEW_IBAN)
    assert office.run("payout", "first", "--owed").code == 1
    for _ in range(2):
        assert NEW_IBAN in office.pay("again", "--owed", "--sepa", "again.xml")["warnings"][0]
    assert transfers("again.xml") == [(NEW_IBAN, "200.00")]
    assert office.run("payout", "once-more", "--owed").code == 1 and "once-more" not in office.ledger.payouts

    office.pay("second", "--period", office.day(), "--statements", "out")
    assert payments(office, "second", "amount") == {"ann": "100.00", "bob": "200.00"}
    statement = text_of(Path("out/bob.html").read_text())
    assert "200.00 EUR Returned from payout first: closed" in statement and "Owed from" not in statement
    assert "−200.00 EUR Total 200.00 EUR" in statement


def test_a_mistaken_return_is_corrected_only_with_a_reason(office: Office) -> None:
    office.pay("first", "--period", office.day())
    payment = payments(office, "first", "id")["ann"]
    shown(office, "money", "return", payment, "--reason", "wrong row")
    assert office.run("money", "confirm", payment).code == 1
    shown(office, "money", "confirm", payment.lower(), "--reason", "it has arrived")
    assert balances(office)["ann"] == ("100.00", "0.00", "0.00", "100.00")
    assert office.run("payout", "first", "--undo").code == 1
    shown(office, "money", "confirm", payments(office, "first", "id")["bob"])
    assert office.pay("first")["state"] == "paid"


def test_a_payment_in_no_file_stays_due_and_enters_no_later_file(office: Office) -> None:
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", NOT_SEPA)
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    assert "bob 200.00 EUR" in office.pay("first", "--paid")["warnings"][-1]
    assert payments(office, "first") == {"ann": "paid", "bob": "due"}
    assert [row[0] for row in office.cluster.do("NOTICE", "PAYMENTS", 1, "first")[1]] == ["ann"]
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", NEW_IBAN)
    assert office.run("payout", "first", "--sepa", "copy.xml").code == 1
    office.pay("second", "--period", office.day(), "--sepa", "second.xml")
    assert transfers("second.xml") == [(IBAN, "100.00"), (NEW_IBAN, "200.00")]
    assert [each["owner"] for each in shown(office, "payouts")["payments_left_due"]] == ["bob"]


def test_a_format_that_is_exported_after_the_mark_needs_a_second_mark(office: Office) -> None:
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "bob@example.org")
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")
    office.pay("first", "--paid")
    with terminal("n"):
        assert office.run("payout", "first", "--paypal", "first.csv").code == 1
    assert office.run("payout", "first", "--paypal", "first.csv").code == 1
    assert payments(office, "first")["bob"] == "due"
    assert "by hand" in office.pay("first", "--paypal", "first.csv", "--yes")["warnings"][-1]
    assert payments(office, "first")["bob"] == "exported"
    office.pay("first", "--paid")
    assert payments(office, "first")["bob"] == "paid"


def test_the_first_export_has_the_current_account_and_a_repeat_has_the_same_bytes(office: Office) -> None:
    office.pay("first", "--period", office.day())
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", NEW_IBAN, "HOLDER", "Bob Holder")
    office.pay("first", "--sepa", "a.xml", "--execute-on", "2030-01-02")
    assert transfers("a.xml")[1] == (NEW_IBAN, "200.00") and "Bob Holder" in Path("a.xml").read_text()
    office.cluster.ok("OWNER", "SET", "bob", "HOLDER", "Another")
    office.pay("first", "--sepa", "b.xml")
    assert Path("b.xml").read_bytes() == Path("a.xml").read_bytes()
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", IBAN, "SHARED")
    assert office.run("payout", "first", "--sepa", "c.xml").code == 1
    office.plan(POOL.replace("payer_name: Net", "payer_name: Web, payer_id: B123"))
    assert office.run("payout", "first", "--sepa", "c.xml").code == 1
    assert office.run("payout", "first", "--sepa", "c.xml", "--reissue").code == 1  # --paid would cover Bob
    shown(office, "money", "return", payments(office, "first", "id")["bob"], "--reason", "not uploaded")
    office.pay("first", "--sepa", "c.xml", "--reissue", "--statements", "out")
    assert all(each in Path("out/bob.html").read_text() for each in ("BE68...7034", "was returned"))
    assert transfers("c.xml") == [(IBAN, "100.00")] and "B123" in Path("c.xml").read_text()


def test_a_file_that_cannot_be_written_is_not_recorded(office: Office) -> None:
    office.pay("first", "--period", office.day())
    Path("taken.xml").write_text("another file")
    assert office.run("payout", "first", "--sepa", "taken.xml").code == 1
    assert set(payments(office, "first").values()) == {"due"}


def test_of_two_concurrent_exports_both_write_the_first_file(office: Office) -> None:
    def other_run(words: Sequence[str]) -> None:
        if words[1] == "PREPARE":
            office.cluster.before = lambda _words: None
            office.pay("first", "--sepa", "other.xml")

    office.pay("first", "--period", office.day())
    office.cluster.before = other_run
    office.pay("first", "--sepa", "own.xml")
    assert Path("own.xml").read_bytes() == Path("other.xml").read_bytes()
    assert len(office.ledger.books.payouts["first"].exports) == 1


def test_after_an_export_the_undo_and_the_next_payout_ask_first(office: Office) -> None:
    period = office.day()
    office.pay("first", "--period", period, "--sepa", "first.xml")
    for name, options in (("first", ["--undo"]), ("second", ["--period", period])):
        journal = len(office.ledger.books.journal)
        with terminal(""):
            declined = office.run("payout", name, *options)
        assert (declined.code, len(office.ledger.books.journal)) == (
            1,
            journal,
        ) and "first.xml" in declined.err
        unasked = office.run("payout", name, *options)
        assert (unasked.code, len(office.ledger.books.journal)) == (1, journal) and "--yes" in unasked.err
        assert "first.xml" in office.pay(name, *options, "--yes")["warnings"][-1]
    assert set(payments(office, "first").values()) == {"cancelled"}
    assert balances(office)["bob"] == ("200.00", "0.00", "200.00", "0.00")


def test_a_bonus_is_paid_once_and_a_large_deduction_is_withheld(office: Office) -> None:
    assert [adjust(office, "ann", each) for each in ("12,50", "12.5", "13", "0.001")] == [0, 0, 1, 2]
    assert (adjust(office, "bob", "-250,00", "other"), adjust(office, "nobody", "1", "third")) == (0, 1)
    first = office.pay("first", "--period", office.day(), "--statements", "out")
    assert amounts(first) == {"ann": "112.50", "bob": "0.00"}
    assert verify(Path("out/payout.json").read_bytes()).sha256 == first["sha256"]
    assert "Left to deduct from a later payout 50.00 EUR Total 0.00" in text_of(
        Path("out/bob.html").read_text()
    )
    assert "Bonus: &lt;why&gt;" in Path("out/ann.html").read_text()
    assert office.amounts("second", "--period", office.day()) == {"ann": "100.00", "bob": "150.00"}
    entry = shown(office, "money", "entries", "bob")["entries"][0]
    assert (entry["kind"], entry["user"], entry["reason"]) == ("adjustment", "default", "<why>")


def test_no_balance_falls_while_a_payout_is_unfinished(office: Office) -> None:
    adjust(office, "ann", "5")
    office.cluster.ok(
        "PERIOD", "START", "first", office.day(), '{"currency":"EUR","decimals":2,"pool":"3"}', "r"
    )
    assert (adjust(office, "ann", "-5", "less"), adjust(office, "ann", "5", "more")) == (1, 0)
    assert office.run("money", "move", "ann", "bob", "--reason", "r", "--id", "m").code == 1
    assert office.run("payout", "owed", "--owed").code == 1


def test_nothing_is_stranded(office: Office) -> None:
    office.plan(POOL.replace("pool: 300", "pool: 400, minimum: 500"))
    office.cluster.ok("FOLLOWER", "JOIN", "c", "1.0")
    office.pay("first", "--period", office.day())
    office.cluster.ok("FOLLOWER", "RETIRE", "c")
    office.cluster.ok("FOLLOWER", "SET", "c", "OWNER", "ann")
    for _ in range(2):
        assert (
            shown(office, "money", "move", "bob", "=ann", "--amount", "50", "--reason", "r", "--id", "m")[
                "owed"
            ]
            == "250.00"
        )
    assert (
        office.run("money", "move", "bob", "ann", "--amount", "151", "--reason", "r", "--id", "n").code == 1
    )
    assert office.amounts("leaving", "--owed", "--owner", "bob") == {"bob": "150.00"}
    assert {owner: each[1] for owner, each in balances(office).items()} == {"ann": "250.00", "bob": "0.00"}


def test_fewer_decimals_leave_the_cents_in_the_books(office: Office) -> None:
    office.plan(POOL.replace("pool: 300", "pool: 100, minimum: 500"))
    office.pay("first", "--period", office.day())
    office.plan(POOL.replace("pool: 300", "pool: 300, decimals: 0"))
    assert office.amounts("second", "--period", office.day()) == {"ann": "133", "bob": "266"}
    assert balances(office)["ann"] == ("133.33", "0.33", "133", "0")
    assert office.amounts("leaving", "--owed", "--owner", "ann") == {"ann": "0.33"}


def test_the_totals_of_a_year_continue_those_of_the_year_before(office: Office) -> None:
    office.pay("first", "--period", office.day())
    office.cluster.now_ms += 60 * DAY_MS  # from November to January
    office.pay("first", "--paid")
    adjust(office, "ann", "5")
    assert balances(office, "ann", "--year", "2023") == {"ann": ("100.00", "0.00", "100.00", "0.00")}
    printed = office.run("money", "balances", "--year", "2024", "--csv", "--xlsx", "year.xlsx")
    assert [*csv.reader(io.StringIO(printed.out))][1] == [
        "ann",
        "'=Ann",
        "EUR",
        "100.00",
        "5.00",
        "100.00",
        "5.00",
    ]
    assert Path("year.xlsx").stat().st_mode & 0o777 == 0o600
    assert balances(office, "--year", "2022") == {}


def test_a_period_keeps_its_plan(office: Office) -> None:
    set_plan(office, "pool: 600")
    first = office.day()
    set_plan(office, "pool: 900")
    second = office.day()
    preview = set_plan(office, "pool: 30", "--from", first, "--dry-run")
    assert [(each["before"], each["after"]) for each in preview["owners"]] == [
        ("200.00", "10.00"),
        ("400.00", "20.00"),
    ]
    paid = office.pay("first", "--period", first)
    assert amounts(paid) == {"ann": "200.00", "bob": "400.00"} and "another plan" in paid["warnings"][-1]
    assert office.run("plan", "set", "plan.yaml", "--from", first).code == 1
    assert office.amounts("second", "--period", second, "--pool", "3") == {"ann": "1.00", "bob": "2.00"}
    override = next(each for each in office.ledger.audit_trail.entries if each.action == "payout.pool")
    assert (json.loads(override.old)["pool"], json.loads(override.new)["pool"]) == ("900.00", "3.00")
    assert shown(office, "plan", "show", "--period", first)["plan"]["pool"] == "600.00"


@pytest.mark.parametrize(
    "text",
    [
        "pool: 1",
        "payouts: {currency: EUR}",
        "payouts: {currency: EUR, pool: 2.500}",
        "payouts: {currency: EUR, pool: 1, period: month}",
        "payouts: {currency: EUR, budgets: {a: {steps: {90: 1}}}}",
    ],
)
def test_a_wrong_plan_file_is_named(office: Office, text: str) -> None:
    Path("plan.yaml").write_text(text)
    refused = office.run("plan", "set", "plan.yaml")
    assert (refused.code, office.ledger.plans.changes) == (2, []) and "plan.yaml: payouts" in refused.err


def test_groups_have_their_own_budgets_and_an_owner_has_a_cap(office: Office) -> None:
    set_plan(office, "cap: 450, budgets: {gold: {pool: 900, steps: {90: 1}}, relays: {rate: 50}}")
    office.cluster.ok("FOLLOWER", "SET", "c", "ENROLL", "OWNER", "bob", "GROUP", "relays")
    office.cluster.ok("FOLLOWER", "SET", "d", "ENROLL", "OWNER", "ann")
    for name in "ab":
        office.cluster.ok("FOLLOWER", "SET", name, "GROUP", "gold")
    period = office.day(c=2)
    office.cluster.ok("FOLLOWER", "SET", "a", "GROUP", "relays")  # too late for that period
    paid = office.pay("first", "--period", period, "--statements", "out")
    assert [each["amount"] for each in paid["services"]] == ["300.00", "0.00", "600.00", "40.00"]
    assert (amounts(paid), paid["remainder"]) == ({"ann": "300.00", "bob": "450.00"}, "190.00")
    assert all(not verify(each.read_bytes()).differences for each in Path("out").glob("*.json"))
    statement = text_of(Path("out/bob.html").read_text())
    assert "c Reduced pay: it was down for 4 h 48 min" in statement and "at most 450.00" in statement


def test_a_weight_may_be_a_stake(office: Office) -> None:
    for name, weight in (("a", 10**18 // 4), ("b", 3 * 10**18 // 4)):
        office.cluster.ok("FOLLOWER", "SET", name, "WEIGHT", weight)
    office.pay("first", "--period", office.day())
    assert amounts(office.pay("first", "--sepa", "a.xml", "--statements", "out")) == {
        "ann": "75.00",
        "bob": "225.00",
    }


@pytest.mark.parametrize("misses", [6, 10])
def test_an_excuse_never_lowers_the_pay(office: Office, misses: int) -> None:
    set_plan(office, "pool: 300")
    begins_at, period = office.cluster.now_ms, office.day(a=misses)
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "a")
    assert office.amounts("first", "--period", period) == {"ann": "100.00", "bob": "200.00"}


@pytest.mark.parametrize(("pool", "earned", "cost"), [(300, "200.00", None), (260, "155.56", "26.65 EUR")])
def test_back_pay_draws_first_on_its_own_period(
    office: Office, pool: int, earned: str, cost: str | None
) -> None:
    set_plan(office, f"rate: 100, pool: {pool}, steps: {{90: 1}}")
    begins_at = office.cluster.now_ms
    office.pay("first", "--period", office.day(a=2))
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault")
    second = office.pay("second", "--period", office.day())
    assert amounts(second, "earned")["bob"] == earned
    assert [cost in each for each in second["warnings"] if cost and "back pay" in each] == [True] * bool(cost)
    office.pay("second", "--sepa", "second.xml")


def test_a_second_user_approves_and_a_new_account_needs_approval_again(office: Office) -> None:
    def export() -> int:
        return office.run("payout", "first", "--sepa", "first.xml").code

    set_plan(office, "pool: 300, approval: true")
    assert office.pay("first", "--period", office.day())["needs_approval"]
    assert [
        export(),
        *(office.run("payout", "first", option, "--yes").code for option in ("--paid", "--approve")),
    ] == [1] * 3
    assert office.run("money", "confirm", payments(office, "first", "id")["ann"]).code == 1
    for account in (NEW_IBAN, None):
        with logged_in(office, "treasurer"):
            assert not office.pay("first", "--approve", "--yes")["needs_approval"]
        if account:
            office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", account)
        assert (export(), Path("first.xml").exists()) == ((1, False) if account else (0, True))


def record_by_script(office: Office, period: str, changes: dict[str, dict[str, str]], **sums: str) -> Any:
    """Record a payout with these changes to the owners' rows and to the sums. Return the last reply."""
    right, do = office.pay("first", "--period", period, "--dry-run"), office.cluster.do
    rows = [each | changes.get(each["owner"], {}) for each in right["owners"]]
    totals = {
        name: right[name]
        for name in ("currency", "budget", "carried_in", "back_pay", "total", "carried", "remainder")
    }
    do("PERIOD", "START", "first", period, json.dumps(right["plan"]), "script")
    do("REWARD", "PAYOUT", "first", 0)
    do("PERIOD", "RECORD", "first", "a" * 64, 0, json.dumps({"payments": rows}))
    return do("PERIOD", "COMMIT", "first", "a" * 64, 1, json.dumps(totals | sums))


@pytest.mark.parametrize(
    ("row", "sums"),
    [
        ({"account": NEW_IBAN}, {}),
        ({"amount": "9000.00"}, {"total": "9100.00"}),
        ({"earned": "9000.00", "amount": "9000.00"}, {}),
        ({"earned": "9000.00", "amount": "9000.00"}, {"total": "9100.00", "budget": "9100.00"}),
        (
            {"back_pay": "50.00", "amount": "250.00"},
            {"total": "350.00", "budget": "350.00", "back_pay": "50.00"},
        ),
        ({"owner": "ann", "account": IBAN}, {}),
        ({"owner": "mallory"}, {}),
        ({}, {"currency": "USD"}),
    ],
)
def test_the_ledger_refuses_a_wrong_result(office: Office, row: dict[str, str], sums: dict[str, str]) -> None:
    assert record_by_script(office, office.day(), {"bob": row}, **sums).startswith("ERR")
    assert office.ledger.books.journal == []


@pytest.mark.parametrize(("ann", "bob", "code"), [("100.00", "200.00", 0), ("0.00", "300.00", 1)])
def test_the_first_export_recomputes_the_amounts(office: Office, ann: str, bob: str, code: int) -> None:
    changes = {owner: {"earned": each, "amount": each} for owner, each in (("ann", ann), ("bob", bob))}
    assert record_by_script(office, office.day(), changes)["complete_at"]
    assert office.run("payout", "first", "--sepa", "a.xml").code == code
    assert Path("a.xml").exists() != bool(code)


def test_a_later_excuse_or_first_owner_does_not_block_the_export(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "JOIN", "c", "1.0")
    begins_at = office.cluster.now_ms
    office.pay("first", "--period", office.day(a=2))
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault")
    office.cluster.ok("FOLLOWER", "SET", "c", "OWNER", "ann")
    office.pay("first", "--sepa", "a.xml")
    assert transfers("a.xml") == [(OTHER_IBAN, "200.00")]


def test_the_owners_record_has_no_id(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "JOIN", "stray", "1.0")
    office.pay("first", "--period", office.day(), "--statements", "out")
    content = Path("out/anonymous.json").read_bytes()
    assert not any(each in content for each in (b'"ann"', b'"bob"', b'"a"', b"stray"))
    statement, verdict = text_of(Path("out/bob.html").read_text()), verify(content)
    assert verdict.record and f"anonymous.json --sha256 {verdict.sha256}" in statement
    assert [each.amount for each in verdict.record.results.payments if each.owner in statement] == ["150.00"]


def test_a_large_payout_is_booked_in_pieces(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(booking, "_WORK", 1)
    monkeypatch.setattr(period_payout, "ROWS_A_PAGE", 1)
    assert record_by_script(office, office.day(), {})["complete_at"]
    assert office.cluster.do("REWARD", "PAID", "first").startswith("BUSY")
    while office.cluster.do("MONEY", "BOOK"):
        assert office.cluster.do("MONEY", "ADJUST", "ann", "1", "EUR", "why", "id").startswith("BUSY")
    office.pay("first", "--paid")
    assert balances(office)["bob"] == ("200.00", "0.00", "0.00", "200.00")


def row_of_0_9_0(
    office: Office, owner: str, earned: int, carried_in: int = 0, held: str = ""
) -> dict[str, Any]:
    """Return a payment as the command line of 0.9.0 has recorded it."""
    account = office.ledger.owners[owner].account if owner in office.ledger.owners else ""
    due = earned + carried_in
    sums = {"earned": earned, "back_pay": 0, "carried_in": carried_in}
    sums |= {"amount": 0, "carried": due} if held else {"amount": due, "carried": 0}

    row = {"owner": owner, "name": owner, "account": account, "account_changed_at": None, "held": held}
    return row | {field: f"{amount}.00" for field, amount in sums.items()}


def pay_as_0_9_0(office: Office, name: str, period: str, rows: list[dict[str, Any]]) -> None:
    """Log a payout with these payments. Its first page is empty."""
    fields = {"budget": "earned", "carried_in": "carried_in", "total": "amount", "carried": "carried"}
    totals = {total: f"{sum(float(row[field]) for row in rows):.2f}" for total, field in fields.items()}
    totals |= {"currency": "EUR", "back_pay": "0.00", "remainder": "0.00"}
    plan = {"currency": "EUR", "decimals": 2, "basis": "time", "steps": [], "pool": totals["budget"]}
    plan |= {"rate": None, "minimum": "0.00", "min_measured_percent": 0}

    ok = office.cluster.ok
    ok("PERIOD", "START", name, period, json.dumps(plan), "script")
    ok("REWARD", "PAYOUT", name, 0)
    for number, page in enumerate(({}, {"payments": rows})):
        ok("PERIOD", "RECORD", name, "a" * 64, number, json.dumps(page))
    ok("PERIOD", "COMMIT", name, "a" * 64, 2, json.dumps(totals))


def test_the_payouts_of_0_9_0_migrate_and_keep_their_files(office: Office) -> None:
    row = partial(row_of_0_9_0, office)
    office.cluster.machine.rules = Rules.PERIODS
    office.plan(POOL.replace("pool: 300", "pool: 500, minimum: 150"))
    for name in "cd":
        office.cluster.ok("FOLLOWER", "JOIN", name, "1.0")

    unowned = [row(f"service:{name}", 100, held="no account") for name in "cd"]
    pay_as_0_9_0(
        office, "first", office.day(), [row("ann", 100, held="below minimum"), row("bob", 200), *unowned]
    )
    office.cluster.ok("REWARD", "PAID", "first")
    office.cluster.ok("FOLLOWER", "SET", "c", "OWNER", "bob")

    period = office.day()
    pay_as_0_9_0(office, "mistake", period, [row("ann", 1800, 100), row("bob", 5400, 100)])
    office.cluster.ok("REWARD", "UNDO", "mistake", 0)
    second = [row("ann", 100, 100), row("bob", 300, 100), row("service:d", 100, 100, "no account")]
    pay_as_0_9_0(office, "second", period, second)

    office.cluster.ok("~RULES", NEWEST)
    assert balances(office) == {
        "ann": ("200.00", "0.00", "200.00", "0.00"),
        "bob": ("600.00", "0.00", "400.00", "200.00"),
        "service:d": ("200.00", "200.00", "0.00", "0.00"),
    }
    assert office.run("payout", "first", "--sepa", "first.xml").code == 1
    office.pay("second", "--sepa", "second.xml")
    office.cluster.ok("OWNER", "SET", "bob", "HOLDER", "Another")
    office.plan(POOL.replace("pool: 300", "pool: 500, payer_id: B123"))
    office.pay("second", "--sepa", "again.xml")
    assert Path("again.xml").read_bytes() == Path("second.xml").read_bytes()
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", NEW_IBAN)
    refused = office.run("payout", "second", "--sepa", "third.xml")
    assert refused.code == 1 and "replaced" in refused.err.splitlines()[-1]
    office.pay("second", "--undo", "--yes")
    assert {owner: each[1] for owner, each in balances(office).items()} == dict.fromkeys(
        ("ann", "bob", "service:d"), "100.00"
    )


def test_odd_results_of_0_9_0_migrate_without_harm(office: Office) -> None:
    office.cluster.machine.rules = Rules.PERIODS
    office.cluster.ok("FOLLOWER", "JOIN", "c", "1.0")
    row = partial(row_of_0_9_0, office)
    rows = [row("ann", 75), row("bob", 150), row("service:c", 75, held="no account")]
    zero = dict.fromkeys(("budget", "carried_in", "back_pay", "total", "carried", "remainder"), "0.00")
    for name, copies in (("empty", 0), ("twice", 2)):
        plan = '{"currency":"EUR","decimals":2,"pool":"300.00"}'
        office.cluster.ok("PERIOD", "START", name, office.day(), plan, "script")
        office.cluster.ok("REWARD", "PAYOUT", name, 0)
        for number, page in enumerate(({}, {"payments": rows * copies})):
            office.cluster.ok("PERIOD", "RECORD", name, "a" * 64, number, json.dumps(page))
        office.cluster.ok("PERIOD", "COMMIT", name, "a" * 64, 2, json.dumps(zero | {"currency": "EUR"}))
    office.cluster.ok("~RULES", NEWEST)
    office.cluster.ok("REWARD", "PAID", "empty")
    check_ledger(office.ledger)
    assert [each[1:3] for each in balances(office).values()] == [
        ("0.00", "75.00"),
        ("0.00", "150.00"),
        ("75.00", "0.00"),
    ]


def test_an_undone_payout_of_what_is_owed_names_its_file(office: Office) -> None:
    adjust(office, "ann", "5")
    office.pay("bonus", "--owed", "--sepa", "bonus.xml")
    office.pay("bonus", "--undo", "--yes")
    assert "bonus.xml" in office.pay("again", "--owed", "--yes")["warnings"][-1]


def test_a_repeated_undo_names_no_payout_that_was_undone_since(office: Office) -> None:
    assert adjust(office, "ann", "25") == 0
    office.pay("bonus", "--owed")
    assert shown(office, "money", "undo", "ticket")["warnings"]
    assert office.run("payout", "bonus", "--undo").code == 0
    assert shown(office, "money", "undo", "ticket")["warnings"] == []
