"""Several clusters pay from one bank account, and each calls its payout `first`."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import pytest
from msgspec.structs import replace
from pymongo import MongoClient

from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.journal import ID_LENGTH, Booking, hash_in, identifier
from super_node.ledger_client import LedgerClient
from super_node.machine.machine import Machine
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.pay.bank_reports import BankReport
from super_node.restore.roll_forward import _add_lists
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import Settings
from tests.cli.payouts.test_books import payments
from tests.cli.payouts.test_period_payout import TURN_MS, Office
from tests.cli.payouts.test_reconcile import EXPORTED, adjust, in_review, read
from tests.operations.books_cluster import FragileCluster
from tests.operations.test_books_model import SETTINGS
from tests.support.local_cluster import IBAN, LocalCluster

FILE, BOB = (identifier(ID_LENGTH, "first", detail) for detail in (1, "bob"))  # the plain ids
PAID = {"ann": "paid", "bob": "paid"}


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("first.xml").touch()


def new_office(secret: str) -> Office:
    cluster = LocalCluster(interval_ms=TURN_MS, ban_threshold=1000)
    cluster.ok("~LINEAGE", secret)
    return Office(Path.cwd(), cluster)


def older_office(founded_after_ms: int = 0) -> Office:
    cluster = LocalCluster(Rules.BANK_BOOKINGS, interval_ms=TURN_MS, ban_threshold=1000)
    cluster.now_ms += founded_after_ms
    return Office(Path.cwd(), cluster)


def upgrade(office: Office) -> Office:
    office.cluster.ok("~RULES", NEWEST)
    office.cluster.ok("~LINEAGE", f"secret of {office.cluster.machine.applied_index}")
    return office


def export(office: Office, name: str, *options: str) -> list[BankReport]:
    """Return the debits of a payout's file: the batch, and then each transfer."""
    file = Path("reissued.xml" if "--reissue" in options else "file.xml")
    office.pay(name, "--sepa", file, *options)
    root = ElementTree.parse(file)
    file.unlink()

    debit = BankReport(
        outcome="debited", file_id=root.findtext(".//{*}MsgId"), currency="EUR", date="2100-01-04"
    )
    debits = [replace(debit, whole_file=True, amount=root.findtext(".//{*}CtrlSum"))]
    for transfer in root.iterfind(".//{*}CdtTrfTxInf"):
        payment_id = transfer.findtext(".//{*}EndToEndId")
        debits.append(replace(debit, payment_id=payment_id, amount=transfer.findtext(".//{*}InstdAmt")))
    return debits


def pay(office: Office, name: str = "first") -> list[BankReport]:
    return export(office, name, "--period", office.day())


def test_no_cluster_takes_the_debits_of_another() -> None:
    offices = [new_office("a"), new_office("b"), upgrade(older_office())]
    offices += [upgrade(older_office(delay_ms)) for delay_ms in (DAY_MS, 2 * DAY_MS)]
    statements = [pay(office) for office in offices]
    for office, own in zip(offices, statements, strict=True):
        assert all(re.fullmatch("first-[0-9A-F]{16}", debit.payment_id or debit.file_id) for debit in own)
        for other in statements:
            if other is not own:
                read(office, *other)
        assert payments(office, "first") == EXPORTED and not in_review(office)
        assert not read(office, own[0])["unmatched"] and not read(office, *own[1:])["unmatched"]
        assert payments(office, "first") == PAID


def test_the_upgrade_changes_only_future_payouts() -> None:
    office = older_office()
    before = pay(office)
    assert (before[2].file_id, before[2].payment_id) == (FILE, BOB)
    upgrade(office)
    assert export(office, "first") == before
    assert export(office, "first", "--reissue")[2].payment_id == BOB

    second = pay(office, "second")
    assert second[2].payment_id != identifier(ID_LENGTH, "second", "bob")
    reissued = export(office, "second", "--reissue")
    assert reissued[2].payment_id == second[2].payment_id and reissued[0].file_id != second[0].file_id
    assert len(read(office, reissued[0])["changes"]) == 2


def test_the_upgrade_ends_the_warning_about_a_cluster_that_paid_earlier() -> None:
    office = older_office()
    office.cluster.ok("~RULES", Rules.ONLY_OWN_IDS - 1)
    debit = replace(pay(new_office("b"))[2], date="2020-01-02")
    pay(office)
    assert read(office, debit)["unmatched"][0]["difference"] and in_review(office)
    assert not read(upgrade(office), debit)["unmatched"][0]["difference"] and not in_review(office)


def test_a_stored_setting_counts_until_the_last_node_is_upgraded() -> None:
    cluster = LocalCluster(Rules.ONLY_OWN_IDS - 1, interval_ms=TURN_MS, ban_threshold=1000)
    cluster.ok("~LINEAGE", "a")
    cluster.ok("SETTINGS", "SET", "payouts.own_ids", "false")
    office = Office(Path.cwd(), cluster)
    assert pay(office)[2].payment_id == BOB
    assert pay(upgrade(office), "second")[2].payment_id != identifier(ID_LENGTH, "second", "bob")


def test_a_paypal_file_has_the_ids_of_the_books() -> None:
    office = new_office("a")
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "bob@example.org")
    name = "a-name-that-each-format-cuts"
    office.pay(name, "--period", office.day(), "--paypal", "file.csv")
    reference = Path("file.csv").read_text().split(",")[3]
    assert hash_in(reference) != hash_in(identifier(ID_LENGTH, name, "bob"))
    assert len(reference) <= 30 and office.run("money", "confirm", reference).code == 0


def test_a_stored_export_with_plain_ids_keeps_them() -> None:
    office = new_office("a")
    debits = pay_with_plain_ids(office)
    assert debits[2].payment_id == BOB and export(office, "first") == debits
    assert read(office, debits[2])["changes"] and read(office, debits[0])["changes"]
    assert payments(office, "first") == PAID


def pay_with_plain_ids(office: Office) -> list[BankReport]:
    """Store an export as a command line of 0.11.0 did."""
    with mock.patch.object(BookedPayout, "file_seed", ""):
        return pay(office)


def test_logged_bookings_may_name_a_payment_by_both_of_its_ids() -> None:
    office = new_office("a")
    batch = pay_with_plain_ids(office)[0]
    office.cluster.machine = Machine.load("test", office.cluster.machine.dump())
    money = LedgerClient(office.cluster).money
    booked_ids = [payment.id for payment in money.all_payments()]
    (bob,) = money.find([hash_in(BOB)])
    assert (bob.id, bob.booked_id, bob.state) == (BOB, booked_ids[1], "exported")

    # 0.11.0 had a batch's payments from the journal, so one command names Bob's payment by both ids.
    debit = Booking(subject=batch.file_id, message="camt.053", day="2100-01-04", amount="300.00")
    credit = Booking(subject=BOB, message="camt.053", day="2100-01-05", amount="200.00")
    lines = [
        BankLine(BankAction.DEBIT, "first", booked_ids, debit, "debited"),
        BankLine(BankAction.RETURN, "first", [BOB], credit, "AC04"),
    ]
    assert [money.bank(lines), money.bank(lines)] == [2, 0]
    assert payments(office, "first") == {"ann": "paid", "bob": "returned"}
    assert money.find([BOB])[0].events[-1].booking == credit

    returned = BankReport(outcome="returned", payment_id=BOB, amount="200.00", date="2100-01-05")
    transactions = len(office.cluster.machine.ledger.books.journal)
    assert read(office, batch, returned)["known"] == 3
    assert len(office.cluster.machine.ledger.books.journal) == transactions
    assert office.run("money", "confirm", BOB, "--reason", "it has arrived").code == 0


def test_a_plain_id_that_this_cluster_has_not_exported_names_no_payment() -> None:
    with_own_ids = new_office("a")
    pay(with_own_ids)
    not_exported = new_office("b")
    not_exported.pay("first", "--period", not_exported.day())
    cluster = LocalCluster(Rules.OWN_IDS, interval_ms=TURN_MS, ban_threshold=1000)
    cluster.ok("~LINEAGE", "c")
    pay_with_plain_ids(Office(Path.cwd(), cluster))

    for office in (with_own_ids, not_exported):
        assert LedgerClient(office.cluster).money.find([BOB]) == []
        assert office.run("money", "confirm", BOB).code == 1
    cluster.ok("~RULES", NEWEST)
    assert LedgerClient(cluster).money.find([BOB])


def lose_payout(origin: str, name: str = "first") -> tuple[Office, list[BankReport]]:
    """Return a cluster at its backup, and the debits of a later payout, whose list is list.csv."""
    office = new_office("a") if origin == "new" else older_office()
    period = office.day()
    backup = [*office.cluster.machine.dump()]
    if origin != "new":
        upgrade(office)
    debits = export(office, name, "--period", period)
    Path("list.csv").write_text(office.run("payout", name, "--csv").out)
    office.cluster.machine = Machine.load("test", backup)
    return office, debits


@pytest.mark.parametrize("origin", ["new", "before the upgrade"])
@pytest.mark.parametrize(("name", "owners"), [("first", ["bob"]), ("a-name-that-each-format-cuts", [])])
def test_only_the_own_payout_counts_as_lost(origin: str, name: str, owners: list[str]) -> None:
    office, debits = lose_payout(origin, name)
    upgrade(office)
    read(office, *pay(new_office("b"), name), *pay(older_office(), name))
    assert in_review(office) == []
    read(office, replace(debits[2], payment_id=debits[2].payment_id.upper()))
    assert in_review(office) == [owners]


@pytest.mark.parametrize("origin", ["new", "before the upgrade"])
def test_a_payout_from_its_list_takes_its_bookings(origin: str) -> None:
    office, debits = lose_payout(origin)
    machine = office.cluster.machine
    _add_lists(machine.ledger, machine.context(), Settings(), ["list.csv"])
    upgrade(office)
    statement = (*debits[1:], replace(debits[2], outcome="returned"))
    result = read(office, *statement)
    assert not result["unmatched"] and not result["warnings"]
    assert payments(office, "first") == {"ann": "paid", "bob": "returned"}


def test_a_lost_payout_that_is_made_again_with_plain_ids_takes_its_debit() -> None:
    office, debits = lose_payout("before the upgrade")
    office.cluster.ok("~RULES", Rules.ONLY_OWN_IDS - 1)
    read(office, debits[2])
    adjust(office, "bob", "200")
    office.pay("first", "--owed")
    assert in_review(office) == [["bob"]]
    assert read(office, debits[2])["changes"] and in_review(office) == []


def test_mongodb_restores_the_ids(server: EmbeddedServer) -> None:
    client: MongoClient[Any]
    with MongoClient(server.uri) as client:
        cluster = FragileCluster(Rules.BANK_BOOKINGS, server.uri, client)
        cluster.ok("~RULES", NEWEST)
        cluster.ok("OWNER", "SET", "bob", "ACCOUNT", IBAN)
        cluster.ask("MONEY", "ADJUST", "bob", "200.00", "EUR", "earned", "1")
        pay_owed(cluster, SETTINGS, "first")
        money = LedgerClient(cluster).money
        before = (money.ids(), money.payout("first"), [*money.all_payments()])
        cluster.project()
        cluster.restore()
    assert (money.ids(), money.payout("first"), [*money.all_payments()]) == before
    assert before[2][0].id != BOB
