"""Money that is sent on 30 December and confirmed in January counts in the old year."""

from __future__ import annotations

import csv
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any

import pytest
from pymongo import MongoClient

from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.invariants import check_ledger
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger_client import LedgerClient
from super_node.operations import books
from super_node.operations.payouts import runs
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.yearly_statement import read_year
from super_node.pay.bank_reports import BankReport
from super_node.runtime.progress import quiet
from super_node.runtime.rules import NEWEST
from tests.cli.payouts.test_books import in_the_folder as in_the_folder
from tests.cli.payouts.test_books import payments
from tests.cli.payouts.test_period_payout import TURN_MS, Office
from tests.cli.payouts.test_reconcile import paid_to_bob, read
from tests.operations.books_cluster import FragileCluster
from tests.operations.test_books_model import SETTINGS
from tests.support.local_cluster import IBAN, LocalCluster

ON = ("--on", "2030-12-30")


def moment(text: str) -> int:
    return 1000 * int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp())


@pytest.fixture
def office(tmp_path: Path) -> Office:
    """Has made the payout `first` of a period that ended with 28 December. It is now 5 January, 08:00."""
    office, period = office_after_a_period(tmp_path)
    office.pay("first", "--period", period)
    office.cluster.now_ms = moment("2031-01-05T08:00")
    return office


def office_after_a_period(folder: Path) -> tuple[Office, str]:
    cluster = LocalCluster(interval_ms=TURN_MS, ban_threshold=1000)
    cluster.now_ms = moment("2030-12-27")
    office = Office(folder, cluster)
    return office, office.day()


@pytest.fixture(params=["payout", "payment"])
def confirm(request: pytest.FixtureRequest, office: Office) -> tuple[str, ...]:
    """The command that marks Bob's payment as paid."""
    if request.param == "payout":
        return "payout", "first", "--paid"
    return "money", "confirm", payments(office, "first", "id")["bob"]


def paid_by_year(office: Office) -> list[str]:
    return [paid_to_bob(office, "--year", year) for year in ("2030", "2031")]


def test_every_report_has_the_date(office: Office, confirm: tuple[str, ...]) -> None:
    for _ in range(2):
        assert office.run(*confirm, *ON).code == 0
    check_ledger(office.ledger)
    assert paid_by_year(office) == ["200.00", "0.00"]

    (statement,) = read_year(office.cluster, "bob", 2030, UTC)
    assert (statement.decimal(statement.paid), statement.closing) == ("200.00", 0)
    for report in ("entries", "payments"):
        exported = office.run("money", report, "bob", "--year", "2030", "--csv").out
        last = list(csv.DictReader(exported.splitlines()))[-1]
        assert (last["date"], last.get("kind", last.get("state"))) == ("2030-12-30", "paid")


@pytest.mark.parametrize(
    ("day", "code", "word"),
    [
        ("2031-01-06", 1, "future"),
        ("9999-12-31", 1, "future"),
        ("2030-12-28", 1, "before"),
        ("0001-01-01", 1, "before"),
        ("2030-02-30", 2, "not a date"),
    ],
)
def test_an_impossible_date_is_refused(
    office: Office, confirm: tuple[str, ...], day: str, code: int, word: str
) -> None:
    result = office.run(*confirm, "--on", day)
    assert result.code == code and word in result.err
    assert payments(office, "first") == {"ann": "due", "bob": "due"}


@pytest.mark.parametrize(
    ("day", "at"), [("2030-12-29", "2030-12-29T12:00"), ("2031-01-05", "2031-01-05T08:00")]
)
def test_the_first_and_the_last_day(office: Office, confirm: tuple[str, ...], day: str, at: str) -> None:
    assert office.run(*confirm, "--on", day).code == 0
    assert payments(office, "first", "at")["bob"].startswith(at)


@pytest.fixture
def late(tmp_path: Path) -> Office:
    """Has made the payout `late` only on 5 January."""
    office, period = office_after_a_period(tmp_path)
    office.cluster.now_ms = moment("2031-01-05T08:00")
    office.pay("late", "--period", period)
    return office


@pytest.mark.parametrize("day", ["2031-01-04", "2030-12-01"])
def test_a_day_before_the_payout_was_made_is_refused_with_the_earliest_day(late: Office, day: str) -> None:
    for command in (("payout", "late", "--paid"), ("money", "confirm", payments(late, "late", "id")["bob"])):
        refused = late.run(*command, "--on", day)
        assert refused.code == 1 and "2031-01-05 or later" in refused.err
    assert payments(late, "late") == {"ann": "due", "bob": "due"}
    assert late.run("payout", "late", "--paid", "--on", "2031-01-05").code == 0


def test_a_payout_that_replaces_an_undone_payout_takes_the_day_of_that_payout(office: Office) -> None:
    period = LedgerClient(office.cluster).reward.payouts("first")[0].period
    office.run("payout", "first", "--undo")
    office.pay("second", "--period", period)
    assert office.run("payout", "second", "--paid", *ON).code == 0


def test_a_payout_after_a_restore_may_stand_for_a_lost_payout(tmp_path: Path) -> None:
    office, period = office_after_a_period(tmp_path)
    office.cluster.now_ms = moment("2031-01-05T08:00")
    office.ledger.lineage = office.ledger.lineage.taken_over(office.cluster.now_ms)
    office.pay("again", "--period", period)
    assert office.run("payout", "again", "--paid", *ON).code == 0


def test_the_lists_invent_no_time_of_day(office: Office) -> None:
    office.run("payout", "first", "--paid", *ON)
    for command in (("money", "payments"), ("payouts",), ("payout", "first")):
        printed = office.run(*command).out
        assert "2030-12-30" in printed and "12:00" not in printed


def test_another_date_requires_reopening(office: Office, confirm: tuple[str, ...]) -> None:
    office.run(*confirm)
    refused = office.run(*confirm, *ON)
    assert refused.code == 1 and "reopen" in refused.err

    office.run("money", "reopen", payments(office, "first", "id")["bob"], "--reason", "wrong date")
    assert office.run(*confirm, *ON).code == 0
    assert paid_by_year(office) == ["200.00", "0.00"]


def test_the_banks_date_replaces_it(office: Office, confirm: tuple[str, ...]) -> None:
    office.pay("first", "--sepa", "first.xml")
    office.run(*confirm, *ON)
    bob = payments(office, "first", "id")["bob"]
    read(office, BankReport(outcome="debited", payment_id=bob, amount="200.00", date="2031-01-02"))
    assert paid_by_year(office) == ["0.00", "200.00"]


def test_a_cancelled_payment_takes_a_date_but_a_wrong_return_does_not(office: Office) -> None:
    bob = payments(office, "first", "id")["bob"]
    office.run("payout", "first", "--undo")
    assert office.run("money", "confirm", bob, "--reason", "sent by hand", *ON).code == 0
    office.run("money", "return", bob, "--reason", "wrong row")
    assert office.run("money", "confirm", bob, "--reason", "it has arrived", *ON).code == 1
    assert office.run("money", "confirm", bob, "--reason", "it has arrived").code == 0
    assert paid_by_year(office) == ["200.00", "0.00"]


def test_the_owners_of_a_later_file_are_notified_although_it_has_the_same_date(office: Office) -> None:
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "bob@example.org", "EMAIL", "bob@example.org")
    for option, file in (("--sepa", "first.xml"), ("--paypal", "first.csv")):
        office.pay("first", option, file, "--yes")
        office.pay("first", "--paid", *ON)
    assert office.ledger.notices.kept[-1].kind == NoticeKind.SENT
    assert paid_by_year(office) == ["200.00", "0.00"]


def test_only_a_payout_of_money_that_is_marked_as_paid_takes_a_date(office: Office) -> None:
    office.cluster.ok("REWARD", "PAYOUT", "points", 0)
    assert office.run("payout", "first", *ON).code == 2
    assert office.run("payout", "points", "--paid", *ON).code == 2
    assert "pays points" in str(office.cluster.do("REWARD", "SENT", "points", office.cluster.now_ms))


@pytest.mark.parametrize("lost", [{}, {"action": {"$in": ["mark", "settle"]}}], ids=["whole", "no mark"])
def test_the_dates_survive_a_snapshot_and_a_restore(server: EmbeddedServer, lost: dict[str, Any]) -> None:
    with MongoClient[Any](server.uri) as client:
        cluster = FragileCluster(NEWEST, server.uri, client)
        cluster.now_ms = moment("2030-12-29T15:00")
        for owner in ("ann", "bob"):
            cluster.ok("OWNER", "SET", owner, "ACCOUNT", IBAN, "SHARED")
            cluster.ok("MONEY", "ADJUST", owner, "10.00", "EUR", "bonus", owner)
        ann = pay_owed(cluster, SETTINGS, "p").payments[0].id

        cluster.now_ms = moment("2031-01-05")
        books.settle(cluster, ann, is_paid=True, reason=None, paid_on=date(2030, 12, 29))
        runs.settle_payments(cluster, "p", quiet, date(2030, 12, 30))
        cluster.restart()
        cluster.project()
        if lost:
            client["books_model"]["journal"].delete_many(lost)
        cluster.restore()

    dates = [payment.at for payment in LedgerClient(cluster).money.all_payments()]
    assert dates == [moment("2030-12-29T15:00") + 1, moment("2030-12-30T12:00")]
