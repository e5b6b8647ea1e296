"""`money reconcile` with replies about one exported payout: 100.00 to Ann and 200.00 to Bob."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from super_node.ledger.money.journal import ID_LENGTH, identifier
from super_node.pay.bank_replies import BankReply, Report
from tests.cli.fleet.fleet_support import OTHER_IBAN
from tests.cli.payouts.test_books import balances, payments, shown
from tests.cli.payouts.test_period_payout import Office
from tests.cli.payouts.test_period_payout import office as office

FILE, BOB = (identifier(ID_LENGTH, "first", each) for each in (1, "bob"))
DEBIT_BOB = Report(outcome="debited", payment_id=BOB, amount="200.00", currency="EUR")
RETURN_BOB = Report(outcome="returned", payment_id=BOB, amount="200", currency="EUR", reason="AC04")
REJECT_BOB = Report(outcome="rejected", payment_id=BOB, reason="AC01")
DEBIT_FILE = Report(outcome="debited", file_id=FILE, whole_file=True, amount="300.00", currency="EUR")
REJECT_FILE = Report(outcome="rejected", file_id=FILE, whole_file=True, reason="FF01")
EXPORTED = {"ann": "exported", "bob": "exported"}


@pytest.fixture(autouse=True)
def exported(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(office.folder)
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")


def read(office: Office, *reports: Report, options: tuple[str, ...] = ()) -> Any:
    with mock.patch("super_node.pay.bank_replies.parse", return_value=BankReply("camt.053", [*reports])):
        return shown(office, "money", "reconcile", "first.xml", *options)


@pytest.mark.parametrize("replies", [*permutations((DEBIT_FILE, DEBIT_BOB, RETURN_BOB))])
def test_replies_count_once_in_any_order(office: Office, replies: tuple[Report, ...]) -> None:
    assert read(office, *replies, options=("--dry-run",))["changes"] and payments(office, "first") == EXPORTED
    assert not any(read(office, each)["unmatched"] for each in replies)
    journal = len(office.ledger.books.journal)
    assert not read(office, *replies)["changes"] and len(office.ledger.books.journal) == journal
    assert (payments(office, "first"), payments(office, "first", "reason")["bob"]) == (
        {"ann": "paid", "bob": "returned"},
        "AC04",
    )
    assert balances(office)["bob"] == ("200.00", "200.00", "0.00", "0.00")


def test_a_batch_is_debited_without_its_rejected_payment(office: Office) -> None:
    smaller = Report(outcome="debited", file_id=FILE, whole_file=True, amount="100.00")
    assert read(office, smaller)["unmatched"]
    read(office, REJECT_BOB)
    assert not read(office, smaller)["unmatched"]
    assert payments(office, "first") == {"ann": "paid", "bob": "returned"}


def test_a_rejected_file_is_owed_again_even_after_the_mark(office: Office) -> None:
    office.pay("first", "--paid")
    read(office, REJECT_FILE)
    assert office.amounts("again", "--owed") == {"ann": "100.00", "bob": "200.00"}
    assert "money confirm" in read(office, DEBIT_BOB)["unmatched"][0]["why"]


@pytest.mark.parametrize(
    "report",
    [
        Report(outcome="duplicate", file_id=FILE, whole_file=True, reason="DU01"),
        Report(outcome="returned", amount="200.00", account=OTHER_IBAN),
        Report(outcome="returned", payment_id=BOB, amount="195.00"),
        Report(outcome="returned", payment_id=BOB, amount="200.00", reason="AM05 duplicate payment"),
        Report(outcome="debited", payment_id=BOB, amount="200.00", currency="USD"),
        Report(outcome="debited", payment_id="rent", amount="200.00"),
        Report(outcome="debited", file_id=FILE, whole_file=True),
        Report(outcome="other", payment_id=BOB, amount="200.00"),
    ],
)
def test_what_is_not_certain_is_listed(office: Office, report: Report) -> None:
    found = read(office, report)
    assert (len(found["unmatched"]), found["changes"], payments(office, "first")) == (1, [], EXPORTED)


def test_a_rejection_of_another_upload_reopens_nothing(office: Office) -> None:
    office.pay("first", "--sepa", "later.xml", "--execute-on", "2030-01-02")
    assert (
        len(read(office, REJECT_FILE, REJECT_BOB)["unmatched"]) == 2 and payments(office, "first") == EXPORTED
    )
    read(office, DEBIT_FILE)
    assert read(office, REJECT_BOB)["unmatched"] and set(payments(office, "first").values()) == {"paid"}


def test_a_reply_neither_reverses_a_correction_nor_hides_a_second_payment(office: Office) -> None:
    shown(office, "money", "return", BOB, "--reason", "nothing has arrived")
    assert "money confirm" in read(office, DEBIT_BOB)["unmatched"][0]["why"]
    assert not read(office, DEBIT_BOB, RETURN_BOB)["unmatched"]
    shown(office, "money", "confirm", BOB, "--reason", "it has arrived")
    for _ in range(2):
        assert len(read(office, DEBIT_BOB, REJECT_BOB, RETURN_BOB)["unmatched"]) == 2
    assert payments(office, "first")["bob"] == "paid"


def test_the_export_warns_of_an_owner_who_has_the_money_already(office: Office) -> None:
    period = office.pay("first")["period"]
    office.pay("first", "--undo")
    office.pay("second", "--period", period)
    shown(office, "money", "confirm", BOB, "--reason", "the file was uploaded")
    assert "bob -200.00" in office.pay("second", "--sepa", "second.xml")["warnings"][-1]


def test_a_debit_of_an_undone_payout_is_listed_and_can_be_recorded(office: Office) -> None:
    period = office.pay("first")["period"]
    office.pay("first", "--undo")
    assert read(office, DEBIT_BOB)["unmatched"]
    shown(office, "money", "confirm", BOB, "--reason", "the file was uploaded")
    assert office.amounts("second", "--period", period) == {"ann": "100.00", "bob": "0.00"}


@pytest.mark.parametrize("content", [None, "owner,amount", '<!DOCTYPE a [<!ENTITY b "c">]><Document/>'])
def test_another_file_is_refused_by_name(office: Office, content: str | None) -> None:
    if content is not None:
        Path("reply.xml").write_text(content)
    refused = office.run("money", "reconcile", "reply.xml")
    assert refused.code == 1 and "reply.xml" in refused.err
