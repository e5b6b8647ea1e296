"""Accounts that are paid by hand."""

from __future__ import annotations

import csv

import pytest

from super_node.clients.accounts import verify
from super_node.commands import RefusedError
from super_node.ledger.enrollment.account_syntax import abbreviated, parse_account
from super_node.runtime.rules import Rules
from tests.cli.payouts.test_books import in_the_folder as in_the_folder
from tests.cli.payouts.test_books import logged_in, payments, set_plan, shown, transfers
from tests.cli.payouts.test_period_payout import Office
from tests.cli.payouts.test_period_payout import office as office
from tests.support.local_cluster import IBAN


@pytest.mark.parametrize(
    "text",
    [
        "ACH 021000021, 12345678",
        "ann@okbank",
        "ann@example.org",
        "0x" + "1" * 40,
        "三菱 1234567",
        "=1+1",
        IBAN,
    ],
)
def test_any_text_is_kept_and_masked(text: str) -> None:
    account = parse_account(f" Other: {text} ".encode())
    verify(account)
    assert account == f"other:{text}" and text[-5:] not in abbreviated(account)
    with pytest.raises(RefusedError):
        parse_account(account.encode(), Rules.BOOKS)


@pytest.mark.parametrize("text", ["", "a\nb", "12\u202e34", "x" * 251, "a;=1+1", IBAN[:-1] + "9"])
def test_a_harmful_text_and_a_mistyped_iban_are_refused(text: str) -> None:
    with pytest.raises((RefusedError, ValueError)):
        verify(parse_account(f"other:{text}".encode()))


@pytest.mark.parametrize("rules", [Rules.BOOKS, Rules.OTHER_ACCOUNTS])
def test_the_refusal_of_an_unknown_account_names_the_prefix(rules: int) -> None:
    with pytest.raises(RefusedError) as refused:
        parse_account(b"021000021 12345678", rules)
    assert ("other:" in str(refused.value)) == (rules == Rules.OTHER_ACCOUNTS)


def test_it_is_approved_listed_and_confirmed_beside_a_sepa_file(office: Office) -> None:
    def listed() -> tuple[str, bool]:
        _, row = csv.DictReader(office.run("payout", "first", "--csv").out.splitlines())
        return row["account"], "not approved" in row["note"]

    set_plan(office, "pool: 300, approval: true")
    office.pay("first", "--period", office.day())
    payment = payments(office, "first", "id")["bob"]
    for account in ("other:UPI bob@okbank", "other:bob@example.org"):
        office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", account)
        assert listed() == (account, True) and office.run("money", "confirm", payment).code == 1
        with logged_in(office, "treasurer"):
            office.pay("first", "--approve", "--yes")
        assert listed() == (account, False)
    files = office.pay("first", "--sepa", "first.xml", "--paypal", "first.csv")["payment_files"]
    assert [(each["owner"], "by hand" in each["reason"]) for each in files["left_out"]] == [("bob", True)]
    assert transfers("first.xml") == [(IBAN, "100.00")]
    assert payment in str(office.pay("first", "--paid")["warnings"])
    assert payments(office, "first") == {"ann": "paid", "bob": "due"}
    confirmed = shown(office, "money", "confirm", payment)
    assert (confirmed["state"], confirmed["account"]) == ("paid", account)


def test_an_undo_names_the_owners_of_a_file_that_was_never_written(office: Office) -> None:
    set_plan(office, "pool: 300")
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "bob@example.org")
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")

    by_hand, _ = office.pay("first", "--undo", "--yes")["warnings"]
    assert "paid by hand" in by_hand and "bob" in by_hand and "ann" not in by_hand


def test_an_undo_before_any_file_says_how_to_record_a_transfer_from_the_list(office: Office) -> None:
    set_plan(office, "pool: 300")
    office.pay("first", "--period", office.day(), "--xlsx", "first.xlsx")

    undone = office.run("payout", "first", "--undo")
    assert "money confirm PAYMENT --reason TEXT" in undone.out and "warning" not in undone.err
