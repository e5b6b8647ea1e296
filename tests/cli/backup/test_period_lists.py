"""`restore --paid` takes each list that `payout --period` writes, and the period is never paid again."""

from __future__ import annotations

import argparse
import contextlib
import io
import json
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

from super_node.cli.backup.report import recovered_changes
from super_node.cli.payouts import payout
from super_node.commands import Error, RefusedError
from super_node.ledger.invariants import check_ledger
from super_node.ledger_client import LedgerClient
from super_node.operations.reconcile import reconcile
from super_node.remote.cluster import ClusterError
from super_node.restore.from_lists.listed_payouts import MoneyPayoutList
from super_node.restore.from_lists.paid_lists import ListReference, PaidListError, read_paid_list
from super_node.restore.roll_forward import _add_lists, roll_forward
from super_node.runtime.rules import Rules
from super_node.settings import PayoutSettings, load_settings
from tests.ledger.ledger_driver import Driver
from tests.pay import test_bank_replies as replies
from tests.support.cluster import ROOT

PLAN = PayoutSettings(currency="EUR", pool="3000.30")
SETTINGS = msgspec.structs.replace(load_settings(ROOT / "config.yaml"), payouts=PLAN)
KNOWN = ListReference(("ann", "0042"), ("2026-11", "2026-12"), PLAN)
CSV = """payout,period,owner,name,account,amount,currency,carried,note
nov,2026-11,0042,Bob,,0.00,EUR,1000.10,no account
nov,2026-11,ann,'=Ann,DE89370400440532013000,1000.10,EUR,0.00,
"""


def as_received(reply: Any) -> Any:
    """Return a reply as a RESP2 client decodes it."""
    if isinstance(reply, dict):
        reply = [each for pair in reply.items() for each in pair]
    if isinstance(reply, list):
        return [as_received(each) for each in reply]
    return reply.decode() if isinstance(reply, bytes) else reply


class Book(Driver):
    """Three equal services: Ann's, one whose owner has no account, and one without an owner."""

    def __init__(self, rounds: int) -> None:
        super().__init__()
        self.take_office("node-1")
        planned = [
            {"name": name, "until": self.at_ms + n * 9000, "zone": "UTC", "length_ms": 9000}
            for n, name in enumerate(("2026-11", "2026-12", "2027-01"), 1)
        ]
        self.ok("~PERIODS", 0, json.dumps(planned))
        self.do("OWNER SET", "ann", "NAME", "=Ann", "ACCOUNT", "DE89370400440532013000")
        self.do("OWNER SET", "0042")
        self.join("a", "b", "c")
        self.do("FOLLOWER SET", "a", "OWNER", "ann")
        self.do("FOLLOWER SET", "b", "OWNER", "0042")
        self.live(rounds)

    def live(self, rounds: int) -> None:
        for _ in range(rounds):
            self.round("a", "b", "c")
            if period := self.ledger.periods.closing(self.at_ms):
                self.ok("~FINISH", period.number)

    def ask(self, *words: str) -> Any:
        if words == ("RAFT", "INFO"):  # only a node has it
            return ""
        reply = self.do(*words)
        if isinstance(reply, Error):
            raise ClusterError(str(reply))
        return as_received(reply)

    def payout(self, *words: str) -> str:
        parser = argparse.ArgumentParser()
        payout.add_options(parser)
        with pytest.MonkeyPatch.context() as patch, contextlib.redirect_stdout(io.StringIO()) as printed:
            patch.setattr(payout, "client_settings", lambda _path: SETTINGS)
            patch.setattr(payout, "connect", lambda *_: contextlib.nullcontext(self))
            self.code = payout.run(parser.parse_args([*words, "--config", "unread"]))
        return printed.getvalue()

    def write(self, path: Path, *words: str) -> str:
        """Write a payout's list in the format of the path's suffix."""
        if path.suffix == ".xlsx":
            self.payout(*words, "--xlsx", str(path))
        else:
            path.write_text(self.payout(*words, f"--{path.suffix[1:]}"))
        assert self.code == 0
        return str(path)

    def restore(self, *lists: str) -> int:
        """Add the lists, and return the points that they have claimed."""
        self.index += 1
        context, taken = _add_lists(self.ledger, self.context, SETTINGS, lists)
        check_ledger(self.ledger)
        assert context.rules >= Rules.PERIODS
        return sum(each.amount for each in taken.claims)


def amounts(printed: str) -> dict[str, tuple[str, str]]:
    return {each["owner"]: (each["amount"], each["carried"]) for each in json.loads(printed)["owners"]}


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
@pytest.mark.parametrize("backup_after", [2, 6], ids=["running", "closed"])
def test_a_listed_period_is_paid_and_its_carried_amounts_go_on(
    tmp_path: Path, suffix: str, backup_after: int
) -> None:
    lost, restored = Book(6), Book(backup_after)
    listed = lost.write(tmp_path / f"list.{suffix}", "nov", "--period", "2026-11")
    paid = json.loads(lost.payout("nov", "--json"))
    in_backup = 3 * restored.info("a")["balance"]
    points = min(in_backup, sum(each["points"] for each in paid["claims"]))
    assert restored.restore(listed, listed) == points > 0
    again = restored.payout("nov", "--json")
    assert json.loads(again)["state"] == "paid"
    assert amounts(again) == amounts(json.dumps(paid)) and len(amounts(again)) == 3
    assert "=Ann" in restored.payout("nov")
    restored.payout("nov", "--statements", str(tmp_path / "statements"))
    assert restored.code == 1
    restored.live(10 - backup_after)
    restored.payout("other", "--period", "2026-11")
    assert restored.code == 1
    following = json.loads(restored.payout("dec", "--period", "2026-12", "--json"))
    assert following["carried_in"] == paid["carried"] != "0.00"


@pytest.mark.parametrize(("first", "last"), [("2026-11", "2026-12"), ("2026-12", "2026-11")])
def test_the_latest_payout_decides_what_is_carried(tmp_path: Path, first: str, last: str) -> None:
    lost, restored = Book(10), Book(2)
    earlier = lost.write(tmp_path / "first.csv", "first", "--period", first)
    lost.live(1)
    lost.payout("last", "--period", last)
    restored.restore(lost.write(tmp_path / "last.json", "last", "--paid"), earlier)
    restored.live(12)
    following = json.loads(restored.payout("jan", "--period", "2027-01", "--json"))
    assert following["carried_in"] == json.loads(lost.payout("last", "--json"))["carried"]


def test_a_json_list_keeps_the_date_of_each_payment(tmp_path: Path) -> None:
    lost, restored = Book(0), Book(6)
    lost.do("OWNER SET", "0042", "ACCOUNT", "DE02120300000000202051")
    lost.live(6)
    lost.payout("nov", "--period", "2026-11")
    for payment in LedgerClient(lost).money.all_payments():
        lost.live(1)
        lost.do("MONEY CONFIRM", payment.id)

    restored.live(4)
    restored.restore(lost.write(tmp_path / "list.json", "nov"))
    dates = [[payment.at for payment in LedgerClient(book).money.all_payments()] for book in (lost, restored)]
    assert dates[0] == dates[1]
    assert len(set(dates[0])) == 2


def test_the_list_of_another_payout_with_the_same_name_is_refused(tmp_path: Path) -> None:
    lost, restored = Book(6), Book(6)
    restored.payout("nov", "--period", "2026-11")
    lost.live(1)
    lost.do("MONEY ADJUST", "ann", "70", "EUR", "cable", "1")
    listed = lost.write(tmp_path / "list.json", "nov", "--period", "2026-11")
    with pytest.raises(RefusedError, match="another payout"):
        restored.restore(listed)


def test_the_list_replaces_an_undone_payout_and_a_former_account(tmp_path: Path) -> None:
    lost, restored = Book(6), Book(6)
    for each in (lost, restored):
        each.payout("wrong", "--period", "2026-11", "--pool", "3")
    lost.payout("wrong", "--undo")
    lost.ok("OWNER SET", "ann", "ACCOUNT", "BE68539007547034")
    restored.restore(lost.write(tmp_path / "list.csv", "right", "--period", "2026-11"))
    lost.payout("right", "--paid")
    assert restored.ledger.books.in_order == lost.ledger.books.in_order
    assert restored.ledger.owners["ann"].account == "BE68539007547034"
    assert restored.info("a")["claimed"] == lost.info("a")["claimed"]


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
def test_a_listed_payout_of_what_is_owed_is_not_paid_again(tmp_path: Path, suffix: str) -> None:
    lost, restored = Book(6), Book(6)
    for each in (lost, restored):
        each.payout("nov", "--period", "2026-11")
        each.ok("OWNER SET", "0042", "ACCOUNT", "BE68539007547034")
    restored.restore(lost.write(tmp_path / f"list.{suffix}", "late", "--owed"))
    lost.payout("late", "--paid")
    assert restored.ledger.books.in_order == lost.ledger.books.in_order


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
def test_a_listed_payout_without_claims_is_named(tmp_path: Path, suffix: str) -> None:
    lost, restored = Book(6), Book(6)
    for each in (lost, restored):
        each.payout("nov", "--period", "2026-11")
        each.ok("OWNER SET", "0042", "ACCOUNT", "BE68539007547034")
    listed = lost.write(tmp_path / f"list.{suffix}", "late", "--owed")
    machine = mock.Mock(
        ledger=restored.ledger, applied_index=restored.index, applied_term=1, at_ms=0, rules=max(Rules)
    )
    with mock.patch("super_node.restore.roll_forward._ask_mongodb", return_value=(None, "disabled", "")):
        later = roll_forward(mock.Mock(machine=machine), SETTINGS, [listed], mock.Mock(), mock.Mock())
    assert recovered_changes(later) == ["Payout late: 1,000.10 EUR"]


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
@pytest.mark.parametrize("then", ["left due", "returned", "paid again", "debt"])
def test_a_list_keeps_what_is_not_paid(tmp_path: Path, suffix: str, then: str) -> None:
    lost, restored = Book(6), Book(6)
    for each in (lost, restored):
        each.ok("OWNER SET", "0042", "ACCOUNT", "BE68539007547034")
        if then == "debt":
            each.do("MONEY ADJUST", "0042", "-1500.00", "EUR", "why", "id")
    lost.payout("nov", "--period", "2026-11")
    payments = lost.ledger.books.payouts["nov"].payments
    if then != "left due":
        lost.payout("nov", "--paid")
    lost.ok("MONEY CONFIRM", payments["ann"].id)
    if then == "returned":
        lost.ok("MONEY RETURN", payments["0042"].id, "closed")
    lists = [lost.write(tmp_path / f"nov.{suffix}", "nov")]
    if then == "paid again":
        lost.ok("MONEY RETURN", payments["0042"].id, "closed")
        lost.live(1)
        lists.append(lost.write(tmp_path / f"late.{suffix}", "late", "--owed"))
        lost.payout("late", "--paid", "--yes")
    restored.restore(*lists, *lists)
    assert other_doubts(restored) == ([("other balance", ["0042"])] if then == "paid again" else [])
    if then == "paid again":  # it may also have been a bonus, so the operator decides
        found = reconcile(restored, replies.status_report("", replies.listed(payments["0042"].id, "RJCT")))
        assert (found.changes, len(found.unmatched)) == ([], 1)
        restored.ok("MONEY RETURN", payments["0042"].id, "closed")
        restored.do("MONEY ADJUST", "0042", "-1000.10", "EUR", "already paid again", "id")
    assert restored.json("MONEY BALANCES", 0) == lost.json("MONEY BALANCES", 0)


@pytest.mark.parametrize(
    ("suffix", "is_returned", "kind"),
    [
        ("json", True, "other balance"),
        ("json", False, None),
        ("xlsx", True, "unknown balance"),
        ("xlsx", False, None),
        ("csv", False, "unknown balance"),
    ],
)
def test_a_list_that_may_hide_a_return_names_the_owner_until_their_next_payment(
    tmp_path: Path, suffix: str, is_returned: bool, kind: str | None
) -> None:
    lost, restored = Book(14), Book(14)
    for each in (lost, restored):
        each.payout("nov", "--period", "2026-11")
        each.payout("nov", "--paid")
    if is_returned:
        lost.ok("MONEY RETURN", lost.ledger.books.payments[0].id, "closed")
    restored.restore(lost.write(tmp_path / f"dec.{suffix}", "dec", "--period", "2026-12"))
    books, expected = restored.ledger.books, [(kind, ["ann"])] if kind else []
    assert [books.may_be_repaid(each) for each in books.payments] == [bool(kind), False]
    restored.payout("jan", "--period", "2027-01")
    assert (other_doubts(restored, "jan"), other_doubts(restored)) == (expected, [])
    restored.payout("jan", "--undo")
    assert other_doubts(restored) == expected


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
@pytest.mark.parametrize("pool", ["6000", "300", "0.01"], ids=["repaid", "partly repaid", "not repaid"])
@pytest.mark.parametrize("was_rejected", [False, True])
def test_a_debit_that_a_list_reflects_is_not_deducted_again(
    tmp_path: Path, suffix: str, pool: str, was_rejected: bool
) -> None:
    lost = Book(14)
    restored = Book(14)
    for book in (lost, restored):
        book.payout("nov", "--period", "2026-11")
        book.payout("nov", "--paid")
        payment_id = book.ledger.books.payments[0].id
        if was_rejected:
            reconcile(book, replies.status_report("", replies.listed(payment_id, "RJCT")))
    debit = replies.entry("DBIT", replies.at("NtryDtls", replies.transfer(payment_id)), amount="1000.10")
    statement = replies.statement(debit, debit)
    reconcile(lost, statement)

    restored.restore(lost.write(tmp_path / f"dec.{suffix}", "dec", "--period", "2026-12", "--pool", pool))
    reconcile(restored, statement)

    assert restored.ledger.books.owed("ann", "EUR") == lost.ledger.books.owed("ann", "EUR")
    assert [owners for _, owners in other_doubts(restored)] == [["ann"]]


@pytest.mark.parametrize("deduction", ["-5.00", "-1500.00"])
def test_a_debt_that_the_backup_has_is_no_doubt(tmp_path: Path, deduction: str) -> None:
    lost = Book(14)
    restored = Book(14)
    for book in (lost, restored):
        book.payout("nov", "--period", "2026-11")
        book.payout("nov", "--paid")
        book.do("MONEY ADJUST", "ann", deduction, "EUR", "why", "id")
    restored.restore(lost.write(tmp_path / "dec.xlsx", "dec", "--period", "2026-12"))
    assert other_doubts(restored) == []


def set_off(book: Book) -> None:
    """Pay November, in which a deduction makes Ann's payment be set off. 0042 gets a bonus."""
    book.payout("nov", "--period", "2026-11")
    book.live(1)
    book.do("MONEY ADJUST", "ann", "-150", "EUR", "advance", "1")
    book.do("MONEY ADJUST", "0042", "7", "EUR", "cable", "2")
    book.ok("MONEY RETURN", book.ledger.books.payments[0].id, "set off")


def owed(book: Book) -> dict[tuple[str, str], str]:
    balances = LedgerClient(book).money.all_balances(owed=True)
    return {(balance.owner, balance.currency): balance.owed for balance in balances}


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
@pytest.mark.parametrize("has_payout", [False, True])
def test_a_list_has_the_changes_since_its_payout(tmp_path: Path, suffix: str, has_payout: bool) -> None:
    lost = Book(6)
    restored = Book(6)
    set_off(lost)
    if has_payout:
        restored.payout("nov", "--period", "2026-11")

    restored.restore(lost.write(tmp_path / f"nov.{suffix}", "nov"))

    assert owed(restored) == owed(lost)
    assert owed(restored)["ann", "EUR"] == "850.10"
    assert other_doubts(restored) == [("other balance", ["0042", "ann"])]


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
@pytest.mark.parametrize("saved_last", ["nov", "rest"])
def test_the_list_saved_last_has_the_owners_without_a_row(
    tmp_path: Path, suffix: str, saved_last: str
) -> None:
    lost = Book(6)
    restored = Book(6)
    set_off(lost)
    lost.payout("rest", "--owed")
    lost.payout("rest", "--paid")
    lists = [lost.write(tmp_path / f"{name}.{suffix}", name) for name in ("nov", "rest")]
    lost.live(1)
    lost.do("OWNER SET", "-new")
    lost.do("MONEY ADJUST", "-new", "-3", "EUR", "advance", "3")
    lost.do("MONEY ADJUST", "0042", "-2000", "EUR", "advance", "4")

    restored.restore(lost.write(tmp_path / f"last.{suffix}", saved_last), *lists)

    assert owed(restored) == owed(lost)
    assert owed(restored)["-new", "EUR"] == "-3.00"


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
def test_a_list_has_the_debits_of_an_undone_payout(tmp_path: Path, suffix: str) -> None:
    lost = Book(6)
    restored = Book(6)
    lost.payout("wrong", "--period", "2026-11", "--pool", "6000")
    lost.payout("wrong", "--undo")
    lost.payout("nov", "--period", "2026-11")
    undone, payment = lost.ledger.books.payments
    debit = replies.entry("DBIT", replies.at("NtryDtls", replies.transfer(undone.id)), amount="2000.00")
    reconcile(lost, replies.statement(debit))
    lost.ok("MONEY RETURN", payment.id, "set off")

    restored.restore(lost.write(tmp_path / f"nov.{suffix}", "nov"))

    assert owed(restored)["ann", "EUR"] == "-999.90"


def test_a_newer_backup_keeps_its_balances(tmp_path: Path) -> None:
    book = Book(6)
    set_off(book)
    listed = book.write(tmp_path / "nov.json", "nov")
    book.live(1)
    book.do("MONEY ADJUST", "ann", "-50", "EUR", "advance", "3")

    book.restore(listed)

    assert (owed(book)["ann", "EUR"], other_doubts(book)) == ("800.10", [])


@pytest.mark.parametrize("cause", ["earlier release", "too many balances"])
def test_a_list_without_balances_names_its_owners(tmp_path: Path, cause: str) -> None:
    lost = Book(6)
    restored = Book(6)
    set_off(lost)
    if cause == "earlier release":
        printed = json.loads(lost.payout("nov", "--json"))
        printed.pop("books", None)
        (tmp_path / "list.csv").write_text(json.dumps(printed))
    else:
        with mock.patch("super_node.operations.payouts.money_list._MAX_CELL", 10):
            lost.write(tmp_path / "list.csv", "nov")

    restored.restore(str(tmp_path / "list.csv"))

    assert other_doubts(restored) == [("unknown balance", ["0042", "ann", "service:c"])]
    assert not restored.ledger.books.may_be_repaid(restored.ledger.books.payments[0])


@pytest.mark.parametrize("cell", ["ann 850,10 EUR", "ann 850.10", "a/n 850.10 EUR"])
def test_a_mangled_balance_is_refused(tmp_path: Path, cell: str) -> None:
    lost = Book(6)
    set_off(lost)
    with pytest.raises(PaidListError, match="balance"):
        read(tmp_path, lost.payout("nov", "--csv").replace("ann 850.10 EUR", f'"{cell}"'))


def other_doubts(book: Book, *payout: str) -> list[tuple[str, list[str]]]:
    """Return the doubts apart from the one that every list from before the export causes."""
    return [each for each in LedgerClient(book).money.all_doubts(*payout) if each.kind != "maybe unsent"]


@pytest.mark.parametrize("is_paid", [True, False])
def test_a_list_from_before_the_export_names_its_owners(tmp_path: Path, is_paid: bool) -> None:
    lost, restored = Book(6), Book(6)
    lost.payout("nov", "--period", "2026-11")
    if is_paid:
        lost.payout("nov", "--paid")
    restored.restore(lost.write(tmp_path / "list.xlsx", "nov"))
    assert LedgerClient(restored).money.all_doubts() == ([] if is_paid else [("maybe unsent", ["ann"])])


@pytest.mark.parametrize("is_newer", [True, False])
def test_only_a_newer_list_replaces_an_account_of_a_known_payout(tmp_path: Path, is_newer: bool) -> None:
    lost, restored, account = Book(6), Book(6), "other:UPI ann@okbank"
    for each in (lost, restored):
        each.payout("nov", "--period", "2026-11")
    (lost if is_newer else restored).ok("OWNER SET", "ann", "ACCOUNT", account)
    restored.restore(lost.write(tmp_path / "list.csv", "nov"))
    assert restored.ledger.owners["ann"].account == account
    assert other_doubts(restored) == ([] if is_newer else [("other account", ["ann"])])


def test_a_complete_payout_is_only_marked_as_paid(tmp_path: Path) -> None:
    book = Book(6)
    listed = book.write(tmp_path / "list.csv", "nov", "--period", "2026-11")
    before = json.loads(book.payout("nov", "--json"))
    assert book.restore(listed) == 0
    after = json.loads(book.payout("nov", "--json"))
    assert (after["state"], after["sha256"], after["services"]) == (
        "paid",
        before["sha256"],
        before["services"],
    )


def test_an_interrupted_payout_is_completed(tmp_path: Path) -> None:
    lost, restored = Book(6), Book(6)
    listed = lost.write(tmp_path / "list.csv", "nov", "--period", "2026-11")
    restored.ask("PERIOD START", "nov", "2026-11", '{"currency":"EUR","decimals":2,"pool":"3000.30"}', "run")
    restored.ask("REWARD PAYOUT", "nov", "0")
    assert restored.restore(listed) == 0
    assert amounts(restored.payout("nov", "--json")) == amounts(lost.payout("nov", "--json"))


def test_a_backup_without_periods_takes_the_list(tmp_path: Path) -> None:
    (tmp_path / "list").write_text(CSV)
    book = Driver(rules=Rules.OWNERS)
    book.ledger.owners.update(Book(0).ledger.owners)
    context, taken = _add_lists(book.ledger, book.context, SETTINGS, [str(tmp_path / "list")])
    assert (context.rules, taken.claims) == (Rules.PERIODS, [])
    assert book.ledger.payout_records["nov"].paid_at == book.at_ms


def test_the_list_of_an_unknown_period_is_printed_again(tmp_path: Path) -> None:
    (tmp_path / "list").write_text(CSV.replace("2026-11", "2026-10"))
    book = Book(2)
    assert book.restore(str(tmp_path / "list")) == 0
    assert "1,000.10 EUR to 1 owner" in book.payout("nov")
    without_serial = [line.rsplit(",", 5)[0] for line in book.payout("nov", "--csv").splitlines()]
    assert without_serial == (tmp_path / "list").read_text().splitlines()


@pytest.mark.parametrize(
    ("commands", "problem"),
    [
        (["other --period 2026-11"], "already has the payout 'other'"),
        (["nov"], "does not pay period 2026-11"),
        (["nov --period 2026-11", "nov --undo"], "was undone"),
    ],
)
def test_a_list_that_contradicts_the_ledger_is_refused(
    tmp_path: Path, commands: list[str], problem: str
) -> None:
    book = Book(6)
    for command in commands:
        if "--" in command:
            book.payout(*command.split())
        else:  # a payout of points from before the plan
            book.do("REWARD PAYOUT", command, 0)
    (tmp_path / "list").write_text(CSV)
    with pytest.raises(RefusedError, match=problem):
        book.restore(str(tmp_path / "list"))


@pytest.mark.parametrize("suffix", ["json", "csv", "xlsx"])
def test_a_dry_run_is_refused(tmp_path: Path, suffix: str) -> None:
    listed = Book(6).write(tmp_path / f"list.{suffix}", "nov", "--period", "2026-11", "--dry-run")
    with pytest.raises(PaidListError, match=r"was not made \(dry run\)"):
        read_paid_list(listed, (), KNOWN)


def read(tmp_path: Path, content: str) -> MoneyPayoutList:
    (tmp_path / "list").write_text(content)
    listed = read_paid_list(str(tmp_path / "list"), (), KNOWN)
    assert isinstance(listed, MoneyPayoutList)
    return listed


@pytest.mark.parametrize(
    "content",
    [
        CSV.replace("1000.10", "1000.1").replace(",0.00", ",0"),
        CSV.replace(",", ";").replace("1000.10", "1.000,10").replace(";0.00", ";0,00"),
        CSV.replace("1000.10", '"1,000.10"'),
        CSV.replace("2026-11", "'2026-11").replace("0042", "'0042"),
        CSV + "Total,,,,,1000.10,,1000.10,\n",
    ],
)
def test_a_saved_list_reads_like_the_printed_one(tmp_path: Path, content: str) -> None:
    listed = read(tmp_path, content)
    assert listed == read(tmp_path, CSV)
    assert (listed.totals.total, listed.totals.carried, listed.totals.budget) == ("1000.10",) * 2 + (
        "2000.20",
    )


@pytest.mark.parametrize(
    ("currency", "amount"), [("KWD", "5.000"), ("JPY", "1000"), ("XYZ1", "12345678901.123456789012345678")]
)
def test_amounts_stay_exact(tmp_path: Path, currency: str, amount: str) -> None:
    assert read(tmp_path, CSV.replace("EUR", currency).replace("1000.10", amount)).totals.total == amount


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("2026-11", "Nov-26", "line 2: .* changed the period's name"),
        ("2026-11", "2026-11-01", "line 2: .* changed the period's name"),
        ("2026-11,ann", "2026-12,ann", "line 3: .* same period"),
        ("0042", "42", "line 2: .* changed 0042 to 42"),
        (",ann,", ",a n,", "line 3: .* is not a valid owner id"),
        (",ann,", ",0042,", "0042 is listed twice"),
        ("1000.10", "1E+03", "line 3: the amount .* is not a number"),
        ("1000.10", "-1", "line 3: the amount .* out of range"),
        ("1000.10", "1000.105", "line 2: .* more than the 2 decimals"),
        ("carried", "kept", "has no column carried"),
    ],
)
def test_a_mangled_list_is_refused(tmp_path: Path, old: str, new: str, problem: str) -> None:
    with pytest.raises(PaidListError, match=problem):
        read(tmp_path, CSV.replace(old, new))
