"""Each warning about a bank's report ends when its advice is followed, also in the review."""

from __future__ import annotations

from itertools import permutations

import pytest
from msgspec.structs import replace

from super_node.machine.machine import Machine
from super_node.pay.bank_reports import BankReport
from tests.cli.payouts import test_own_ids as own_ids
from tests.cli.payouts.test_books import payments, shown
from tests.cli.payouts.test_period_payout import Office
from tests.cli.payouts.test_period_payout import office as office
from tests.cli.payouts.test_reconcile import (
    BOB,
    DEBIT_BOB,
    DEBIT_FILE,
    FILE,
    LOST,
    REJECT_BOB,
    REJECT_FILE,
    RETURN_BOB,
    adjust,
    differences,
    on,
    read,
)
from tests.cli.payouts.test_reconcile import exported as exported
from tests.support.local_cluster import IBAN, OTHER_IBAN

DEBIT = on("2020-01-02", reference="A")
RETURN = on("2020-01-06", RETURN_BOB)
LESS_FEE = replace(RETURN, amount="195.00")
UNCLEAR = on("2020-01-03", replace(DEBIT_BOB, outcome="other"))
UNNAMED = replace(RETURN, payment_id="", account=OTHER_IBAN)
CHARGE = replace(UNCLEAR, amount="3.00")

# The reports, and the steps that their advice names.
STORIES = {
    "return less a fee": ([DEBIT, LESS_FEE], ["return", "-5"]),
    "fee that the payer bears": ([DEBIT, LESS_FEE], ["return"]),
    "return less a fee, and a charge": ([DEBIT, CHARGE, LESS_FEE], ["return"]),
    "charge for a returned payment": ([DEBIT, RETURN, CHARGE], ["return"]),
    "unclear booking of a paid payment": ([DEBIT, UNCLEAR], ["confirm"]),
    "unclear credit": ([DEBIT, UNCLEAR], ["return"]),
    "unclear status": ([replace(UNCLEAR, date="")], ["confirm"]),
    "unconfirmed name": ([BankReport(outcome="unverified", payment_id=BOB)], ["confirm"]),
    "debit of another amount": ([replace(DEBIT, amount="201.00")], ["confirm"]),
    "debit to another account": ([replace(DEBIT, account=IBAN)], ["return"]),
    "id in the text": ([DEBIT, replace(UNNAMED, mentioned=BOB[-17:])], ["return"]),
    "return without an id": ([DEBIT, UNNAMED], ["return"]),
    "return with the file's id": ([DEBIT, replace(UNNAMED, file_id=FILE)], ["return"]),
    "part of a batch": ([on("2020-01-02", replace(DEBIT_FILE, amount="200.00"))], ["confirm"]),
    "charge for the file": ([DEBIT, replace(CHARGE, payment_id="", file_id=FILE)], ["keep"]),
    "paid twice under one reference": ([DEBIT, DEBIT], ["-200"]),
    "shown twice under one reference": ([DEBIT, DEBIT], ["keep"]),
    "duplicate without its debit": ([DEBIT, replace(RETURN, reason="AM05")], ["keep"]),
    "lost payout": ([LOST], ["-200"]),
    "late rejection": ([DEBIT_BOB, REJECT_BOB], ["return"]),
    "rejection of another upload": ([DEBIT_BOB, REJECT_BOB], ["keep"]),
}


def follow(office: Office, step: str) -> None:
    if step == "confirm":
        shown(office, "money", "confirm", BOB)
    elif step == "keep":
        shown(office, "money", "confirm", BOB, "--reason", "Bob has the money")
    elif step == "return":
        shown(office, "money", "return", BOB, "--reason", "it came back")
    else:
        adjust(office, "bob", step)


def review(office: Office) -> list[str]:
    """Return the texts about the bank in the next payout's review."""
    adjust(office, "ann", "1000")
    concerns = office.pay("next", "--owed", "--dry-run")["concerns"]
    return [
        concern["text"] for concern in concerns if concern["code"] in ("unmatched_booking", "late_rejection")
    ]


def advice(office: Office, *reports: BankReport, kind: str = "camt.053") -> str:
    return " ".join(listed["why"] for listed in read(office, *reports, kind=kind)["unmatched"])


@pytest.mark.slow
@pytest.mark.parametrize("story", STORIES)
def test_a_warning_ends_when_its_advice_is_followed(office: Office, story: str) -> None:
    reports, steps = STORIES[story]
    assert advice(office, *reports) and advice(office, *reports)
    for step in steps:
        follow(office, step)
    office.cluster.machine = Machine.load("test", office.cluster.machine.dump())
    assert not review(office) and not advice(office, *reports)
    bookings = [report for report in reports if report.date]
    assert not advice(office, *bookings, kind="camt.054") and not review(office)


def test_a_deducted_fee_is_not_advised_again(office: Office) -> None:
    assert "money adjust" in advice(office, DEBIT, LESS_FEE)
    follow(office, "-5")
    follow(office, "confirm")
    for text in (advice(office, LESS_FEE), review(office)[0]):
        assert "money return" in text and "money adjust" not in text
    follow(office, "return")
    assert not advice(office, DEBIT)


@pytest.mark.parametrize("step", ["-5", "return"])
def test_only_the_fee_is_left_after_an_early_return(office: Office, step: str) -> None:
    follow(office, "return")
    assert differences(read(office, DEBIT, LESS_FEE)) == ["5.00"] and review(office)
    follow(office, step)
    assert not advice(office, DEBIT, LESS_FEE) and not review(office)


def test_one_return_by_hand_settles_one_credit(office: Office) -> None:
    statement = (DEBIT, on("2020-01-03"), LESS_FEE, replace(LESS_FEE, entry=1))
    read(office, *statement)
    follow(office, "return")
    assert differences(read(office, *statement)) == ["-195.00"]


def test_a_return_by_hand_hides_no_credit_that_may_be_another_payment(office: Office) -> None:
    office.pay("second", "--period", office.day(), "--sepa", "second.xml")
    follow(office, "return")
    assert BOB in advice(office, replace(UNNAMED, account=""))
    assert advice(office, on("2100-01-04", UNNAMED))


def test_a_kept_state_settles_no_later_booking(office: Office) -> None:
    read(office, DEBIT, UNCLEAR)
    transactions = len(office.ledger.books.journal)
    follow(office, "keep")
    follow(office, "keep")
    assert len(office.ledger.books.journal) == transactions + 1
    assert differences(read(office, LESS_FEE, replace(RETURN, reason="AM05"))) == ["-195.00", "-200.00"]


@pytest.mark.parametrize("reports", [*permutations((DEBIT, REJECT_BOB)), (DEBIT, REJECT_FILE)])
def test_a_late_rejection_is_in_every_review_until_the_money_is_back(
    office: Office, reports: tuple[BankReport, ...]
) -> None:
    for report in reports:
        read(office, report)
    assert "money return" in advice(office, *reports) and payments(office, "first")["bob"] == "paid"
    follow(office, "confirm")
    for name in ("second", "third"):
        office.pay(name, "--period", office.day(), "--sepa", f"{name}.xml", "--yes")
        assert BOB in review(office)[0]
    assert not advice(office, *reports, RETURN) and not review(office)


def test_an_early_rejection_explains_no_later_debit(office: Office) -> None:
    follow(office, "return")
    read(office, REJECT_BOB)
    assert differences(read(office, DEBIT)) == ["200.00"]


def test_one_confirmation_answers_the_rejection_of_a_debited_file(office: Office) -> None:
    read(office, DEBIT_FILE)
    assert advice(office, REJECT_FILE) and len(review(office)) == 1
    follow(office, "keep")
    assert not advice(office, REJECT_FILE) and not review(office)


def test_a_duplicate_is_listed_until_a_debit_is_surely_the_clusters_own() -> None:
    older = own_ids.older_office()
    debit = own_ids.pay(older)[0]
    duplicate = replace(REJECT_FILE, file_id=debit.file_id, outcome="duplicate", reason="DU01")
    assert "may have the same ids" in advice(own_ids.upgrade(older), duplicate, debit)

    new = own_ids.new_office("a")
    debit = own_ids.pay(new)[0]
    duplicate = replace(duplicate, file_id=debit.file_id)
    new.pay("first", "--paid")
    assert "--reissue" in advice(new, duplicate)
    assert not advice(new, duplicate, debit)


@pytest.mark.parametrize("credit", [UNCLEAR, replace(UNCLEAR, payment_id="", file_id=FILE)])
def test_the_arrival_on_a_second_account_is_other_income(office: Office, credit: BankReport) -> None:
    assert read(office, DEBIT, replace(credit, statement_account=OTHER_IBAN))["ignored"] == 1
    assert advice(office, replace(credit, statement_account=IBAN))


def test_two_statements_may_have_different_references(office: Office) -> None:
    renumbered = replace(DEBIT, reference="B")
    read(office, DEBIT)
    assert advice(office, renumbered) and not review(office)
    assert not advice(office, DEBIT) and not advice(office, renumbered)
    assert read(office, DEBIT, renumbered)["warnings"]
