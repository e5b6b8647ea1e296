"""`money reconcile` with replies about one exported payout: 100.00 to Ann and 200.00 to Bob."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path
from random import Random
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import pytest
from msgspec.json import encode
from msgspec.structs import replace

from super_node.ledger.money.bank_lines import BankLine
from super_node.ledger.money.journal import ID_LENGTH, Booking, identifier
from super_node.ledger.money.transfer_count import TransferCount
from super_node.ledger_client import LedgerClient
from super_node.machine.machine import Machine
from super_node.operations.payouts.concerns.bank import overpayments, unsettled
from super_node.pay.bank_reports import BankReply, BankReport
from tests.cli.payouts.test_books import balances, payments, shown, transfers
from tests.cli.payouts.test_period_payout import TURN_MS, Office
from tests.cli.payouts.test_period_payout import office as office
from tests.support.local_cluster import IBAN, OTHER_IBAN, LocalCluster


def _seed() -> str:
    """Return the seed of the office's ids, which follows from the start of its first period."""
    cluster = LocalCluster(interval_ms=TURN_MS)
    cluster.begin_periods()
    return LedgerClient(cluster).money.ids().seed


SEED = _seed()
FILE, BOB = (identifier(ID_LENGTH, "first", each, SEED) for each in (1, "bob"))
DEBIT_BOB = BankReport(outcome="debited", payment_id=BOB, amount="200.00", currency="EUR")
RETURN_BOB = BankReport(outcome="returned", payment_id=BOB, amount="200", currency="EUR", reason="AC04")
REJECT_BOB = BankReport(outcome="rejected", payment_id=BOB, reason="AC01")
DEBIT_FILE = BankReport(outcome="debited", file_id=FILE, whole_file=True, amount="300.00", currency="EUR")
REJECT_FILE = BankReport(outcome="rejected", file_id=FILE, whole_file=True, reason="FF01")
EXPORTED = {"ann": "exported", "bob": "exported"}


@pytest.fixture(autouse=True)
def exported(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(office.folder)
    office.pay("first", "--period", office.day(), "--sepa", "first.xml")


def read(office: Office, *reports: BankReport, options: tuple[str, ...] = (), kind: str = "camt.053") -> Any:
    with mock.patch("super_node.pay.bank_replies.parse", return_value=BankReply(kind, [*reports])):
        return shown(office, "money", "reconcile", "first.xml", *options)


def on(day: str, report: BankReport = DEBIT_BOB, reference: str = "") -> BankReport:
    return replace(report, date=day, reference=reference)


def differences(found: Any) -> list[str]:
    return [each["difference"] for each in found["unmatched"]]


def paid_to_bob(office: Office, *options: str) -> str:
    owners = shown(office, "money", "balances", "bob", *options)["owners"]
    return str(owners[0]["paid"]) if owners else "0.00"


@pytest.mark.parametrize("replies", [*permutations((DEBIT_FILE, DEBIT_BOB, RETURN_BOB))])
def test_replies_count_once_in_any_order(office: Office, replies: tuple[BankReport, ...]) -> None:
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
    smaller = BankReport(outcome="debited", file_id=FILE, whole_file=True, amount="100.00")
    assert read(office, smaller)["unmatched"]
    read(office, REJECT_BOB)
    assert not read(office, smaller)["unmatched"]
    assert payments(office, "first") == {"ann": "paid", "bob": "returned"}


def test_a_rejected_file_is_owed_again_even_after_the_mark(office: Office) -> None:
    office.pay("first", "--paid")
    read(office, REJECT_FILE)
    assert office.amounts("again", "--owed") == {"ann": "100.00", "bob": "200.00"}
    assert read(office, DEBIT_BOB)["warnings"]
    assert balances(office)["bob"] == ("200.00", "-200.00", "200.00", "200.00")


@pytest.mark.parametrize(
    "report",
    [
        BankReport(outcome="duplicate", file_id=FILE, whole_file=True, reason="DU01"),
        BankReport(outcome="returned", amount="200.00", account=OTHER_IBAN),
        BankReport(outcome="returned", payment_id=BOB, amount="195.00"),
        BankReport(outcome="returned", payment_id=BOB, amount="200.00", reason="AM05 duplicate payment"),
        BankReport(outcome="debited", payment_id=BOB, amount="200.00", currency="USD"),
        BankReport(outcome="debited", payment_id="rent", amount="200.00"),
        BankReport(outcome="debited", file_id=FILE, whole_file=True),
        BankReport(outcome="other", payment_id=BOB, amount="200.00"),
        BankReport(outcome="other", payment_id="own", mentioned=BOB[-17:], amount="200.00"),
        BankReport(outcome="other", file_id=FILE, amount="200.00"),
        BankReport(outcome="unverified", payment_id=BOB),
        replace(DEBIT_BOB, account="BE68539007547034"),
    ],
)
def test_what_is_not_certain_is_listed(office: Office, report: BankReport) -> None:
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
        assert "-200.00" in differences(read(office, DEBIT_BOB, REJECT_BOB, RETURN_BOB))
    assert payments(office, "first")["bob"] == "paid"


def test_no_file_pays_an_owner_who_has_the_money_already(office: Office) -> None:
    period = office.pay("first")["period"]
    office.pay("first", "--undo", "--yes")
    office.pay("second", "--period", period, "--yes")
    shown(office, "money", "confirm", BOB, "--reason", "the file was uploaded")
    refused = office.run("payout", "second", "--sepa", "second.xml", "--yes")
    assert refused.code == 1 and "bob -200.00" in refused.err and not Path("second.xml").exists()

    shown(office, "money", "return", payments(office, "second", "id")["bob"], "--reason", "paid before")
    office.pay("second", "--sepa", "second.xml")
    assert transfers("second.xml") == [(IBAN, "100.00")]
    assert balances(office)["bob"] == ("200.00", "0.00", "0.00", "200.00")


def test_a_debit_of_an_undone_payout_is_withheld_from_the_next(office: Office) -> None:
    period = office.pay("first")["period"]
    office.pay("first", "--undo", "--yes")
    assert read(office, DEBIT_BOB)["warnings"]
    assert office.amounts("second", "--period", period, "--yes") == {"ann": "100.00", "bob": "0.00"}


def test_an_overpayment_comes_back_by_hand_once(office: Office) -> None:
    read(office, on("2020-01-02"), on("2020-01-03"))
    assert (
        paid_to_bob(office) == "400.00"
        and len(overpayments(LedgerClient(office.cluster).money.all_transactions())) == 1
    )
    assert office.cluster.ask("MONEY", "RECONCILE", "RETURN", "an old program", BOB) == 0
    for _ in range(2):
        shown(office, "money", "return", BOB, "--reason", "refunded")
    assert not read(office, on("2020-01-06", RETURN_BOB))["unmatched"]
    assert paid_to_bob(office) == "200.00" and not overpayments(
        LedgerClient(office.cluster).money.all_transactions()
    )


def test_an_overpayment_that_was_deducted_by_hand_does_not_count_twice(office: Office) -> None:
    twice = on("2020-01-02"), on("2020-01-03")
    shown(office, "money", "adjust", "bob", "-200", "--reason", "debited twice", "--id", "1")
    assert (differences(read(office, *twice)), balances(office)["bob"][1]) == (["200.00"], "-200.00")
    shown(office, "money", "adjust", "bob", "200", "--reason", "reversed", "--id", "2")
    assert (differences(read(office, *twice)), balances(office)["bob"][1]) == ([], "-200.00")


def test_another_reference_is_listed_until_a_statement_decides(office: Office) -> None:
    read(office, on("2020-01-02", reference="A"), kind="camt.054")
    assert differences(read(office, on("2020-01-02", reference="B"), kind="camt.054")) == ["200.00"]
    assert [
        owner
        for *_, owner in unsettled(office.cluster, LedgerClient(office.cluster).money.all_transactions())
    ] == ["bob"]
    assert read(office, on("2020-01-02", DEBIT_FILE, "C"))["known"] == 1
    assert paid_to_bob(office) == "200.00" and not unsettled(
        office.cluster, LedgerClient(office.cluster).money.all_transactions()
    )


def test_two_messages_may_disagree_about_the_day(office: Office) -> None:
    read(office, on("2020-01-02", reference="A"), kind="camt.054")
    assert read(office, on("2020-01-03", reference="A"))["known"] == 1


def test_a_debit_after_a_reconciliation_without_dates_is_listed(office: Office) -> None:
    office.cluster.ask("MONEY", "RECONCILE", "DEBIT", "read by 0.10.0", BOB)
    assert differences(read(office, on("2100-01-04"))) == ["200.00"]
    assert (differences(read(office, on("2020-01-02"))), paid_to_bob(office)) == ([], "400.00")


def test_a_marked_payment_moves_into_the_years_of_the_bank(office: Office) -> None:
    office.pay("first", "--paid")
    shown(office, "money", "return", BOB, "--reason", "closed")
    read(office, on("2020-01-02", RETURN_BOB))
    read(office, on("2019-12-31"))
    assert [paid_to_bob(office, "--year", each) for each in ("2019", "2020")] == ["200.00", "-200.00"]


def test_a_duplicate_and_the_payment_come_back_on_one_day(office: Office) -> None:
    duplicate = on("2020-01-06", replace(RETURN_BOB, reason="AM05"), "B")
    assert differences(read(office, on("2020-01-02"), duplicate)) == ["-200.00"]
    assert not differences(read(office, on("2020-01-03"), on("2020-01-06", RETURN_BOB, "A"), duplicate))
    assert paid_to_bob(office) == "0.00"


def test_a_return_less_a_fee_is_settled_by_hand(office: Office) -> None:
    statement = on("2020-01-02"), on("2020-01-06", replace(RETURN_BOB, amount="195.00"))
    assert differences(read(office, *statement)) == ["-195.00"]
    assert unsettled(office.cluster, LedgerClient(office.cluster).money.all_transactions())
    shown(office, "money", "return", BOB, "--reason", "closed")
    assert differences(read(office, *statement)) == []
    assert not unsettled(office.cluster, LedgerClient(office.cluster).money.all_transactions())


def test_any_commands_keep_the_count_and_the_balance_equal(office: Office) -> None:
    rng, snapshot = Random(1), [*office.cluster.machine.dump()]
    for _ in range(40):
        office.cluster.machine = Machine.load("test", snapshot)
        for step in range(16):
            action: Any = rng.choice(("debit", "debit", "return", "return", "reject"))
            year = rng.randrange(4)
            booking = Booking(
                subject=BOB,
                message=rng.choice(("camt.052", "camt.053")),
                day=f"197{year}-01-02" if year else "",
                reference=rng.choice(("", "A", "B")),
                number=rng.randint(1, 2),
                is_duplicate=rng.random() < 0.3,
            )
            line = encode([BankLine(action, "first", [BOB], booking, "bank", year * 366 * 86_400_000)])
            others = ("CONFIRM", BOB, "why"), ("RETURN", BOB, str(step)), ("RECONCILE", action, "why", BOB)
            office.cluster.ask("MONEY", *rng.choice([("BANK", line.decode())] * 7 + [*others]))
            books = office.cluster.machine.ledger.books
            payment = books.payouts["first"].payments["bob"]
            assert TransferCount(payment.events()).transfers == (payment.state == "paid") + len(
                payment.overpaid
            )
            assert not books.contradiction()


def test_the_payments_file_has_each_debit_in_its_year(office: Office) -> None:
    read(office, on("2030-12-30"), on("2031-01-02"))
    for year in ("2030", "2031"):
        assert office.run("money", "payments", "--year", year, "--csv").out.count("200.00,EUR,paid") == 1


def test_a_correction_says_how_to_get_a_new_message_id(office: Office) -> None:
    words = "payout", "first", "--sepa", "later.xml", "--execute-on", "2030-01-02"
    assert "--reissue" in office.run(*words).out
    Path("later.xml").unlink()
    assert office.run(*words, "--reissue").code == 0
    assert ElementTree.parse("later.xml").findtext(".//{*}MsgId") != FILE


def test_only_a_reissue_has_a_new_message_id(office: Office) -> None:
    def export(file: str, *options: str) -> str:
        office.pay("first", "--sepa", file, *options)
        return ElementTree.parse(file).findtext(".//{*}MsgId", "")

    assert export("later.xml", "--execute-on", "2030-01-02") == FILE
    second = export("second.xml", "--reissue")
    assert export("second.xml", "--reissue") == export("copy.xml") == second
    assert Path("copy.xml").read_bytes() == Path("second.xml").read_bytes()
    assert len({FILE, second, export("third.xml", "--reissue")}) == 3
    assert read(office, REJECT_FILE)["unmatched"]
    assert len(read(office, replace(DEBIT_FILE, file_id=second))["changes"]) == 2


@pytest.mark.parametrize(("rejection", "returned"), [(REJECT_FILE, {"ann", "bob"}), (REJECT_BOB, {"bob"})])
def test_the_rejection_of_a_reissued_file_is_matched(
    office: Office, rejection: BankReport, returned: set[str]
) -> None:
    office.pay("first", "--sepa", "second.xml", "--reissue")
    assert read(office, replace(rejection, file_id=FILE))["unmatched"]  # the reissue may still be executed
    assert payments(office, "first") == EXPORTED

    reissued = ElementTree.parse("second.xml").findtext(".//{*}MsgId", "")
    assert not read(office, replace(rejection, file_id=reissued))["unmatched"]
    assert payments(office, "first") == EXPORTED | dict.fromkeys(returned, "returned")


@pytest.mark.parametrize("content", [None, "owner,amount", '<!DOCTYPE a [<!ENTITY b "c">]><Document/>'])
def test_another_file_is_refused_by_name(office: Office, content: str | None) -> None:
    if content is not None:
        Path("reply.xml").write_text(content)
    refused = office.run("money", "reconcile", "reply.xml")
    assert refused.code == 1 and "reply.xml" in refused.err


# --- A payout that a restore has lost

LOST = on("2020-01-02", replace(DEBIT_BOB, payment_id=identifier(ID_LENGTH, "lost", "bob", SEED)))
LOST_RETURN = on("2020-01-06", replace(LOST, outcome="returned"))
RENAMED = replace(LOST, payment_id=identifier(ID_LENGTH, "lost_1", "bob", SEED))  # it lacks the exact name


def adjust(office: Office, owner: str, amount: str) -> None:
    serial = str(len(office.cluster.machine.ledger.books.journal))
    shown(office, "money", "adjust", owner, amount, "--reason", "why", "--id", serial)


def in_review(office: Office) -> list[list[str]]:
    """Return the owners of each booking that the review of the next payout shows."""
    adjust(office, "ann", "1000")
    concerns = office.pay("next", "--owed", "--dry-run")["concerns"]
    return [each["owners"] for each in concerns if each["code"] == "unmatched_booking"]


@pytest.mark.parametrize(
    ("debit", "owners"),
    [
        (LOST, ["bob"]),
        (replace(LOST, payment_id=LOST.payment_id.upper(), amount="200"), ["bob"]),
        (replace(RENAMED, account=OTHER_IBAN), ["bob"]),
        (RENAMED, []),
        (replace(LOST, payment_id="", file_id=identifier(ID_LENGTH, "lost", 1, SEED), whole_file=True), []),
    ],
)
def test_a_lost_debit_is_in_the_review_until_it_is_deducted(
    office: Office, debit: BankReport, owners: list[str]
) -> None:
    assert differences(read(office, debit)) == [debit.amount]
    office.cluster.machine = Machine.load("test", office.cluster.machine.dump())
    journal = len(office.cluster.machine.ledger.books.journal)
    read(office, debit)
    assert len(office.cluster.machine.ledger.books.journal) == journal
    adjust(office, "bob", "-150")
    assert in_review(office) == [owners]
    adjust(office, "bob", "-50")
    read(office, debit, kind="camt.054")
    assert in_review(office) == []


@pytest.mark.parametrize("reports", [*permutations((LOST, LOST_RETURN))])
def test_a_return_settles_a_lost_debit(office: Office, reports: tuple[BankReport, BankReport]) -> None:
    read(office, reports[0])
    adjust(office, "ann", "-200")
    assert in_review(office) == [["bob"]]
    read(office, reports[1])
    assert in_review(office) == []


def test_a_lost_debit_that_returns_after_its_deduction_needs_a_bonus(office: Office) -> None:
    read(office, LOST)
    adjust(office, "bob", "-200")
    read(office, LOST_RETURN)
    assert in_review(office) == [["bob"]]
    adjust(office, "bob", "200")
    assert in_review(office) == []


def test_a_lost_payout_that_is_made_again_takes_its_debit(office: Office) -> None:
    read(office, LOST)
    adjust(office, "bob", "200")
    office.pay("lost", "--owed")
    assert in_review(office) == [["bob"]]
    assert read(office, LOST)["changes"] and in_review(office) == []


def test_only_our_own_ids_are_kept_and_each_debit_counts(office: Office) -> None:
    read(office, *(replace(LOST, payment_id=each) for each in ("rent", "INV-2020010200000001")))
    read(office, replace(RENAMED, currency="USD"))
    assert in_review(office) == [] and [*office.cluster.machine.ledger.books.decimals] == ["EUR"]
    read(office, LOST, replace(LOST, entry=1))
    assert in_review(office) == [["bob"], ["bob"]]


@pytest.mark.parametrize("amount", ["-200", "-150"])
def test_a_lost_debit_is_listed_again_when_its_deduction_is_undone(office: Office, amount: str) -> None:
    read(office, LOST)
    shown(office, "money", "adjust", "bob", amount, "--reason", "lost", "--id", "first")
    adjust(office, "bob", "-50")
    assert in_review(office) == []

    shown(office, "money", "undo", "first")
    assert in_review(office) == [["bob"]]
    assert differences(read(office, LOST)) == [LOST.amount]
    adjust(office, "bob", "-150")
    assert in_review(office) == []


def test_undoing_its_deduction_settles_the_return_of_a_lost_debit(office: Office) -> None:
    read(office, LOST)
    shown(office, "money", "adjust", "bob", "-200", "--reason", "lost", "--id", "first")
    read(office, LOST_RETURN)
    shown(office, "money", "undo", "first")
    assert in_review(office) == []
