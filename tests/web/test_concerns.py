"""What a payer must know: the command line and the pages show the same concerns about one ledger."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from playwright.sync_api import Page

from super_node.ledger.enrollment import audit
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money import doubts
from super_node.ledger.money.journal_kinds import JournalEntryKind
from super_node.ledger.state import Context
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.payouts.concerns import payees
from super_node.operations.reconcile import reconcile
from super_node.pay.bank_reports import BankReply, BankReport
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.rules import NEWEST
from tests.pay import test_bank_replies as bank
from tests.support.local_cluster import IBAN, OTHER_IBAN
from tests.support.visitors import Document, Network, Visitor
from tests.web.browsing import assert_accessible, log_in
from tests.web.test_money_pages import BOB, DOWNLOAD, MAKE, NEW_IBAN, PAYER, TOKEN, WALLET, Club, click
from tests.web.test_money_pages import club as club
from tests.web.test_money_pages import net as net
from tests.web.test_money_pages import otto as otto
from tests.web.test_money_pages import tess as tess

PAYOUT, FILE = "/payouts/payout?name=second", "/payouts/file?name=second&format="


@dataclass
class Desk:
    """A club with a command line. Its period `first` is paid, and `second` is the payout under review."""

    club: Club
    printed: str = ""

    def configure(self, **keys: Any) -> None:
        Path("config.yaml").write_text(json.dumps({"payouts": {"period": "day", **PAYER, **keys}}))

    def pay(self, *words: str) -> Any:
        self.club.user = "mia"
        result = self.club.command("payout", *words, "--json", "--yes", config="config.yaml")
        self.printed = result.err
        assert result.code == 0, self.printed
        self.club.now_ms += 1
        return result.json

    def make(self, *options: str, name: str = "second") -> Any:
        return self.pay(name, "--period", LedgerClient(self.club).period.all_periods()[1].name, *options)

    def review(self) -> str:
        return f"/payouts/periods/{LedgerClient(self.club).period.all_periods()[1].name}"

    def do(self, *steps: Step) -> None:
        """Run functions, and commands of the user Eve. Bob's latest payment and the latest period have
        placeholders."""
        for step in steps:
            self.club.user = "eve"
            if callable(step):
                step(self)
            else:
                values = {
                    "payment": LedgerClient(self.club).money.all_payments()[-1].id,
                    "period": LedgerClient(self.club).period.all_periods()[1],
                }
                self.club.ask(*(each.format(**values) for each in step.split(" ")))
            self.club.now_ms += 1


Step = str | Callable[[Desk], object]


@pytest.fixture
def desk(club: Club, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Desk:
    monkeypatch.chdir(tmp_path)
    made = Desk(club)
    made.configure()
    made.make("--sepa", "first.xml", name="first")
    made.pay("first", "--paid")
    return made


def codes(shown: Document | dict[str, Any]) -> list[str]:
    if isinstance(shown, Document):
        return re.findall(r'data-code="(\w+)"', shown.body.decode())
    return [each["code"] for each in shown["concerns"]]


def changes(page: Document) -> list[str]:
    return re.findall(r'data-change="(\w+)"', page.body.decode())


def is_action(code: str) -> bool:
    """Whether a page has it among the changes, and not among the concerns."""
    return code in AS_A_CHANGE and code not in (ConcernCode.BACK_PAY, ConcernCode.REPLACED_ACCOUNT)


def day(**misses: int) -> Step:
    return lambda desk: desk.club.day(**misses)


def plan(**keys: Any) -> Step:
    return lambda desk: desk.club.set_plan(**keys)


def make(*options: str, name: str = "second") -> Step:
    return lambda desk: desk.make(*options, name=name)


def pay(*words: str) -> Step:
    return lambda desk: desk.pay(*words)


def overflow_audit_trail(desk: Desk) -> None:
    with mock.patch.multiple(audit, MAX_AUDIT_ENTRIES=1, _DROPPED_AT_ONCE=2):
        desk.do(*(f"FOLLOWER SET s-1 NAME n{number}" for number in range(30)))


def stop_for_two_turns(desk: Desk) -> None:
    desk.club.now_ms += 2 * DAY_MS // 3
    desk.club.day()


def stop_for_two_hours(desk: Desk) -> None:
    desk.club.machine.ledger.timeline.add_gap(desk.club.now_ms - 7_200_000, desk.club.now_ms + 1)


def restore_with_doubt(desk: Desk) -> None:
    machine = desk.club.machine
    context = Context(machine.applied_index, 1, desk.club.now_ms, NEWEST)
    doubts.record_doubt(
        machine.ledger, context, JournalEntryKind.OTHER_BALANCE, ["o-2"], currency="EUR", decimals=2
    )


def debit(amount: str, times: int) -> Step:
    def read(desk: Desk) -> None:
        booking = bank.entry(
            "DBIT",
            bank.at("NtryDtls", bank.transfer(LedgerClient(desk.club).money.all_payments()[-1].id)),
            amount=amount,
        )
        reconcile(desk.club, bank.statement(booking * times))

    return read


def reject(desk: Desk) -> None:
    payment = LedgerClient(desk.club).money.all_payments()[-1]
    reply = BankReply("pain.002", [BankReport(outcome="rejected", payment_id=payment.id, reason="AC04")])
    with mock.patch("super_node.pay.bank_archives.read_replies", return_value=[reply]):
        reconcile(desk.club, b"")


def make_with_0_9(desk: Desk) -> None:
    desk.club.go_back_to_0_9()
    desk.club.ok("OWNER", "SET", "o-1", "ACCOUNT", WALLET)
    desk.configure(currency="EUR", pool=300, token="native")
    desk.make()
    desk.club.ok("~RULES", NEWEST)


BONUS = "MONEY ADJUST o-2 77.31 EUR travel id"
EXCUSE = "FLEET EXCUSE id {period.begins_at} {period.until} storm"
DISPUTE = "REQUEST DISPUTE id s-2 {period.begins_at} {period.until} uplink"
RETURN = "MONEY RETURN {payment} closed"
NEW_ACCOUNT = f"OWNER SET o-2 ACCOUNT {NEW_IBAN}"
PROPOSAL = f"REQUEST ACCOUNT id o-2 {NEW_IBAN}  moved"
SEND = make("--sepa", "sent.xml", name="sent")

# For each code: the facts that its text must have, and the steps that cause it.
Causes = dict[ConcernCode, tuple[str, Sequence[Step]]]
BEFORE_THE_PAYOUT: Causes = {
    ConcernCode.UNKNOWN: ("audit trail begins", [overflow_audit_trail, day()]),
    ConcernCode.RESTORED: ("another balance", [day(), restore_with_doubt]),
    ConcernCode.GAP: ("no record of the time from .*2023.* to ", [day(), stop_for_two_hours]),
    ConcernCode.ADJUSTMENT: ("bonus .* eve .*travel.*77.31 EUR", [day(), BONUS]),
    ConcernCode.MOVE: (" eve .*heir.*7.00 EUR", [day(), BONUS, "MONEY MOVE o-2 o-1 7 EUR heir move"]),
    ConcernCode.CHANGED_PLAN: ("900.00 EUR instead of 300.00.* eve ", [plan(pool="900"), day()]),
    ConcernCode.EXCUSE: ("s-2.* eve .*storm", [day(s_2=2), EXCUSE]),
    ConcernCode.POINTS: (
        r"\+500 points.* eve .*gift",
        [plan(basis="points"), "REWARD ADJUST s-2 500 gift id", day()],
    ),
    ConcernCode.WEIGHT: ("s-2: weight 11, was 2.* eve", ["FOLLOWER SET s-2 WEIGHT 11", day()]),
    ConcernCode.GROUP: (
        "s-2.* group gold.* eve",
        [plan(budgets={"gold": {"pool": "9"}}), "FOLLOWER SET s-2 GROUP gold", day()],
    ),
    ConcernCode.TRANSFER: ("s-2: owned by .*o-1.* eve", ["FOLLOWER SET s-2 OWNER o-1", day()]),
    ConcernCode.ENROLLMENT: ("s-3.*weight 9.* eve", ["FOLLOWER SET s-3 ENROLL OWNER o-2 WEIGHT 9", day()]),
    ConcernCode.MEASUREMENT: ("s-2: removed; uptime.* eve", ["FOLLOWER LEAVE s-2", day()]),
    ConcernCode.PAYEE: ("holder.*Mallory.* eve", [day(), "OWNER SET o-2 HOLDER Mallory"]),
    ConcernCode.SETTLED_BY_HAND: ("returned.* eve .*closed.*200.00 EUR", [RETURN, day()]),
    ConcernCode.TOKEN_ACCOUNT: (
        f"{TOKEN}, is a token's own contract",
        [f'SETTINGS SET payouts.token "{TOKEN}"', f"OWNER SET o-2 ACCOUNT {TOKEN}", day()],
    ),
    ConcernCode.DECIMALS: ("SEPA does not take EUR with 4 decimals", [plan(decimals=4), day()]),
    ConcernCode.FAILED_ACCOUNT: (f"{BOB} .closed", [RETURN, day()]),
    ConcernCode.CHANGED_ACCOUNT: (f"confirm {NEW_IBAN}", [NEW_ACCOUNT, day(s_2=3), SEND, day()]),
    ConcernCode.NEW_ACCOUNT: (
        f"never.*{NEW_IBAN}",
        [f"OWNER SET cy ACCOUNT {NEW_IBAN}", "FOLLOWER SET s-2 OWNER cy", day()],
    ),
    ConcernCode.NO_ACCOUNT: ("1 owner without", [day(), "OWNER SET o-2 ACCOUNT "]),
    ConcernCode.EARNS_NOTHING: (r"s-2.* 66\.\d+% uptime", [plan(steps={"90%": 1}), day(s_2=1)]),
    ConcernCode.FLAGGED: ("2 services (flagged and )?not paid", [stop_for_two_turns]),
    ConcernCode.MAINTENANCE: ("s-2: .* 92%", ["FLEET ANNOUNCE id now 80000 works", day()]),
    ConcernCode.CORRECTION: (
        "s-2.*weight 7.* eve .*typo",
        [day(), "FLEET CORRECT id s-2 {period.name} typo WEIGHT 7"],
    ),
    ConcernCode.NO_BUDGET: ("s-1, s-2", [plan(pool=None, budgets={"gold": {"pool": "9"}}), day()]),
    ConcernCode.NO_OWNER: ("(carried|owed): s-3", ["FOLLOWER SET s-3 ENROLL", day()]),
    ConcernCode.PROPOSED_ACCOUNT: (f"{NEW_IBAN}.*moved", [day(), PROPOSAL]),
    ConcernCode.DISPUTE: (f"{BOB}.*uplink", [day(s_2=2), DISPUTE, SEND, day()]),
    ConcernCode.PROPOSED_URL: (
        "URL for s-2.*moved",
        [
            "FOLLOWER SET s-2 CHECK https://a.example/",
            "REQUEST URL id s-2 https://b.example/ moved",
            "FOLLOWER SET s-2 CHECK OFF",
            day(),
        ],
    ),
    ConcernCode.PLAN: ("step at 0.9%", [plan(steps={"0.9%": 1}), day()]),
    ConcernCode.BACK_PAY: (" eve .*storm.* EUR of back pay", [day(s_2=2), SEND, EXCUSE, day()]),
    ConcernCode.OVERPAID: ("is owed 200.00 EUR less", [debit("200", 2), day()]),
    ConcernCode.UNMATCHED_BOOKING: ("900.* EUR on 2027-01-04", [debit("900", 1), day()]),
    ConcernCode.LATE_REJECTION: ("200.00 EUR.* should come back", [debit("200", 1), reject, day()]),
    ConcernCode.DEBT: ("-5.* CHF", [day(), "MONEY ADJUST o-2 -5 CHF fee id"]),
    ConcernCode.CLAIMED_POINTS: (
        "s-1, s-2",
        [plan(basis="points"), day(), "REWARD CLAIM s-1 5 own", "REWARD CLAIM s-2 5 own"],
    ),
    ConcernCode.FORGOTTEN: ("unsent is still (due|pending)", [day(), make(name="unsent"), day()]),
    ConcernCode.UNDONE_EXPORT: ("sent.xml", [day(), SEND, pay("sent", "--undo")]),
}
ONLY_IN_A_PREVIEW: Causes = {
    ConcernCode.EARLIER_PERIODS: ("a payout in CHF", [day(), "MONEY ADJUST o-2 5 CHF gift id"]),
}
AFTER_THE_PAYOUT: Causes = {
    ConcernCode.OVERRIDDEN_PLAN: ("900.00 EUR instead of 300.00.* mia ", [day(), make("--pool", "900")]),
    ConcernCode.REPLACED_ACCOUNT: (f" eve .*confirm {NEW_IBAN}", [day(), make(), NEW_ACCOUNT]),
    ConcernCode.CHANGED_TOKEN: (
        f"from {TOKEN} to 0xBB by eve",
        [
            f"OWNER SET o-2 ACCOUNT {WALLET}",
            lambda desk: desk.configure(currency="EUR", pool=300, token=TOKEN),
            *(day(), make("--safe", "a.csv", name="sent"), day(), make(), "MONEY TOKEN second 0xBB"),
        ],
    ),
    ConcernCode.LATE_EXCUSE: ("excused after", [day(s_2=2), make(), EXCUSE]),
    ConcernCode.OVERDRAWN: ("-5.00", [day(), make(), "MONEY ADJUST o-2 -5 EUR fee id"]),
    ConcernCode.REOPENED: (
        "200.00 EUR.* eve .*misclick",
        [day(), make("--sepa", "a.xml"), pay("second", "--paid"), "MONEY REOPEN {payment} misclick"],
    ),
    ConcernCode.STILL_DUE: (
        f"still (due|pending): {BOB}",
        [f"OWNER SET o-2 ACCOUNT {WALLET}", day(), make("--sepa", "a.xml"), pay("second", "--paid")],
    ),
}
OF_A_FILE: Causes = {
    ConcernCode.ALREADY_PAID: (
        "may have been paid by hand",
        ["OWNER SET o-2 ACCOUNT bob@example.org", day(), make("--paypal", "a.csv"), pay("second", "--paid")],
    ),
    ConcernCode.IMPORTED: ("sent already", [make_with_0_9]),
    ConcernCode.PAST_DATE: ("2001-02-03", [day(), make()]),
    ConcernCode.FILE: (" mia ", [day(), make("--sepa", "a.xml")]),
}
CAUSES = BEFORE_THE_PAYOUT | ONLY_IN_A_PREVIEW | AFTER_THE_PAYOUT | OF_A_FILE
# A page has these facts in a row of the changes, with their effect.
AS_A_CHANGE = {
    ConcernCode.ADJUSTMENT: rf"Bonus for {BOB} eve.*travel.*\+77.31",
    ConcernCode.MOVE: f"moved from {BOB} .* eve.*heir 7.00",
    ConcernCode.CHANGED_PLAN: r"900.00 EUR instead of 300.00 eve.*\+600.00",
    ConcernCode.OVERRIDDEN_PLAN: r"900.00 EUR instead of 300.00 mia.*\+600.00",
    ConcernCode.EXCUSE: "s-2: .* excused eve.*storm",
    ConcernCode.POINTS: r"s-2: \+500 points.* eve.*gift",
    ConcernCode.WEIGHT: r"s-2: weight 11, was 2.* eve.*\+7[45]\.",
    ConcernCode.GROUP: "s-2: paid from .*group gold.* eve",
    ConcernCode.TRANSFER: f"s-2: owned by .*, was {BOB} eve",
    ConcernCode.ENROLLMENT: "s-3: enrolled with weight 9.* eve",
    ConcernCode.PAYEE: "holder.*Mallory, was none eve.* 200.00",
    ConcernCode.MEASUREMENT: "s-2: removed; uptime.* eve",
    ConcernCode.SETTLED_BY_HAND: r"returned eve.*closed.*\+200.00",
    ConcernCode.MAINTENANCE: "s-2: .* 92% of its time eve.*works",
    ConcernCode.CORRECTION: "s-2: weight 7, was 2 eve.*typo",
    ConcernCode.BACK_PAY: "EUR of back pay.*s-2: back pay.* eve.*storm",
    ConcernCode.REPLACED_ACCOUNT: f"confirm {NEW_IBAN}.*{NEW_IBAN}, was .* eve",
}


@pytest.mark.slow
@pytest.mark.parametrize("code", list(ConcernCode))
def test_both_interfaces_show_each_concern(
    desk: Desk, tess: Visitor, otto: Visitor, code: ConcernCode
) -> None:
    facts, steps = CAUSES[code]
    desk.do(*steps)

    def check(page: Document | None, shown: dict[str, Any]) -> None:
        assert code in codes(shown) and re.search(facts, desk.printed, re.DOTALL), desk.printed
        assert set(shown.get("warnings", ())) <= {each["text"] for each in shown["concerns"]}
        if page:
            assert re.search(AS_A_CHANGE.get(code, facts), page.text), page.text
            assert code in codes(page) or is_action(code)
        if page and code not in OF_A_FILE:
            assert sorted(codes(page)) == sorted(other for other in codes(shown) if not is_action(other))
            assert len(changes(page)) == len(shown["changes"])

    if code in BEFORE_THE_PAYOUT | ONLY_IN_A_PREVIEW:
        review = tess.get(desk.review())
        check(review, desk.make("--dry-run"))
        check(review, desk.make())
    if code in BEFORE_THE_PAYOUT | AFTER_THE_PAYOUT:
        check(otto.get(PAYOUT), desk.pay("second"))
    if code in OF_A_FILE:
        page = tess.send(FILE + "sepa", DOWNLOAD, **PAYER, execute_on="2001-02-03")
        assert page.invalid == ["understood"]
        check(page, desk.pay("second", "--sepa", "b.xml", "--execute-on", "2001-02-03"))


def test_nobody_is_asked_to_confirm_an_account_that_was_replaced_again(desk: Desk, otto: Visitor) -> None:
    desk.do(NEW_ACCOUNT, day(), make())
    assert f"confirm {NEW_IBAN}" in desk.printed

    desk.do(f"OWNER SET o-2 ACCOUNT {OTHER_IBAN}")
    for options in ([], ["--sepa", "second.xml"], []):
        desk.pay("second", *options)
        for text in (desk.printed, otto.get(PAYOUT).text):
            assert f"confirm {OTHER_IBAN}" in text and f"confirm {NEW_IBAN}" not in text, options
        assert f"{OTHER_IBAN} changed since the payout was made" in otto.get(PAYOUT).text


@pytest.mark.parametrize("options", [["--sepa", "second.xml"], ["--paid"]], ids=["export", "paid by hand"])
def test_an_account_that_changed_after_the_payout_is_named_once_it_is_used(
    desk: Desk, options: list[str]
) -> None:
    desk.do(day(), make(), NEW_ACCOUNT)
    for words in (options, []):
        desk.pay("second", *words)
        assert f"confirm {NEW_IBAN}" in desk.printed


def test_the_payments_page_settles_a_late_rejection(desk: Desk, tess: Visitor) -> None:
    desk.do(debit("200", 1), reject, day())
    payment = LedgerClient(desk.club).money.all_payments()[-1]
    tess.send(f"/payouts/payment?id={payment.id}", "Save the state", outcome="paid", reason="Bob has it")
    assert ConcernCode.LATE_REJECTION not in codes(tess.get(desk.review()))


def test_an_account_that_has_refused_an_older_payment_is_named(desk: Desk) -> None:
    first = LedgerClient(desk.club).money.all_payments()[-1].id
    desk.do(debit("200", 1), reject, day())
    assert "failed_account" in codes(desk.make())
    desk.pay("second", "--paid")
    credit = BankReport(
        outcome="returned", payment_id=first, amount="200.00", currency="EUR", date="2027-01-09"
    )
    with mock.patch(
        "super_node.pay.bank_archives.read_replies", return_value=[BankReply("camt.053", [credit])]
    ):
        reconcile(desk.club, b"")
    assert codes(desk.pay("rest", "--owed")) == ["failed_account"]


def test_an_ordinary_period_has_no_concerns_even_after_an_eventful_one(desk: Desk, tess: Visitor) -> None:
    desk.do(RETURN, NEW_ACCOUNT, plan(pool="900"), "FOLLOWER SET s-2 WEIGHT 3", day(s_2=2), EXCUSE, BONUS)
    desk.do(make("--pool", "50", "--sepa", "sent.xml", name="sent"), "FOLLOWER SET s-1 NAME Hill", day(s_1=1))
    review = desk.review()
    desk.do("FOLLOWER SET s-2 WEIGHT 4", day(s_2=1), DISPUTE)  # these belong to the next period
    page = tess.get(review)
    assert codes(page) == codes(tess.send(page, MAKE)) == []
    shown = desk.pay(review.rpartition("/")[2], "--sepa", "a.xml", "--execute-on", "2999-01-01")
    assert shown["concerns"] == [] and "warning" not in desk.printed


def test_paying_periods_out_of_order_is_no_change_of_the_plan(desk: Desk, tess: Visitor) -> None:
    desk.do(day())
    skipped = LedgerClient(desk.club).period.all_periods()[1].name
    desk.do(plan(pool="900"), day())
    assert "changed_plan" in codes(desk.make("--sepa", "early.xml", name="early"))
    assert "changed_plan" not in codes(desk.pay("late", "--period", skipped, "--sepa", "late.xml"))
    desk.do(day())
    assert changes(tess.get(desk.review())) == []


def test_the_first_payout_has_its_accounts_and_a_replaced_plan(club: Club, tess: Visitor) -> None:
    club.set_plan(club.period, pool="900")
    page = click(tess, "/payouts", "Review")
    assert (changes(page), codes(page)) == (["changed_plan"], ["new_account"])


def test_a_bonus_is_shown_until_a_payout_with_it_is_sent(desk: Desk, tess: Visitor) -> None:
    desk.do(day(), BONUS, make(name="never-approved"), RETURN, "MONEY ADJUST o-1 1 EUR cable other")
    desk.do(overflow_audit_trail)
    page = tess.get("/payouts/owed?owner=o-2")
    shown = desk.pay("rest", "--owed", "--owner", "o-2", "--sepa", "a.xml", "--execute-on", "2999-01-01")
    assert codes(shown) == ["unknown", "adjustment", "settled_by_hand"]
    assert (codes(page), changes(page)) == (["unknown"], ["settled_by_hand"])
    assert (shown["concerns"][1]["owners"], shown["warnings"]) == (["o-2"], [])
    desk.do(day(), make())
    assert "cable" in desk.printed and "travel" not in desk.printed


@pytest.mark.parametrize(("step", "code"), [(BONUS, "adjustment"), ("OWNER SET o-2 HOLDER Mallory", "payee")])
def test_a_payout_that_sends_nothing_hides_no_concern(desk: Desk, step: str, code: str) -> None:
    desk.do(plan(minimum="9000"), day(), step, make(name="empty"))
    assert code in codes(desk.pay("rest", "--owed"))


def test_short_maintenance_is_a_change_but_no_concern(desk: Desk) -> None:
    desk.do("FLEET ANNOUNCE id now 3600 works", day())
    shown = desk.make()
    assert shown["changes"] and codes(shown) == []


def test_an_empty_payout_needs_no_review(desk: Desk) -> None:
    desk.do(plan(steps={"90%": 1}), day(s_1=1, s_2=1), make(), BONUS)
    assert "earlier_periods" not in codes(desk.pay("rest", "--owed"))


def test_long_maintenance_is_named_if_its_service_earns_nothing(desk: Desk) -> None:
    desk.do(plan(steps={"90%": 1}), "FLEET ANNOUNCE id +9h 50000 works", day(s_2=1), make())
    assert re.search(r"s-2: .* of maintenance, which is \d+% of its time", desk.printed)


def test_an_invented_debit_does_not_make_an_unapproved_payout_count_as_sent(desk: Desk) -> None:
    desk.do(plan(approval=True), BONUS, "MONEY ADJUST o-1 900 EUR mine other", pay("unapproved", "--owed"))
    desk.do(debit("77.31", 1), f"MONEY RETURN {LedgerClient(desk.club).money.all_payments()[-2].id} closed")
    assert desk.club.states()[-2:] == ["returned", "paid"]
    assert "adjustment" in codes(desk.pay("rest", "--owed"))


def test_returning_an_overpayment_says_that_the_payment_stays_paid(desk: Desk, tess: Visitor) -> None:
    desk.do(debit("200", 2))
    assert "Debited again" in tess.get("/payouts/payout?name=first").text
    form = tess.get(f"/payouts/payment?id={LedgerClient(desk.club).money.all_payments()[-1].id}")
    assert "stays paid" in tess.send(form, "Save", outcome="returned", reason="refund").text
    assert tess.send(form, "Save", outcome="returned", reason="reworded").code == 422
    assert desk.club.states() == ["paid", "paid"] and desk.club.owed() == {}


def test_an_undo_names_those_who_may_have_been_paid_by_hand(desk: Desk) -> None:
    desk.do("OWNER SET o-2 ACCOUNT other:UPI-bob", day(), make(name="listed"))
    assert codes(desk.pay("listed", "--undo")) == ["undone_export"]
    assert "undone_export" in codes(desk.make())


def test_an_imported_payout_names_the_former_account_that_it_keeps(desk: Desk) -> None:
    desk.do(make_with_0_9, NEW_ACCOUNT, pay("second"))
    assert f"keeps {IBAN}" in desk.printed and f"confirm {IBAN}" not in desk.printed


def test_a_balance_from_an_unapproved_payout_names_that_payout(desk: Desk) -> None:
    desk.do(plan(approval=True), day(), "OWNER SET o-2 ACCOUNT ", make("--pool", "9000", name="inflated"))
    desk.do(NEW_ACCOUNT, pay("rest", "--owed"))
    assert "payout inflated" in desk.printed


@pytest.mark.parametrize("most_asked", [0, 10])
def test_an_account_is_remembered_across_a_payout_without_it(desk: Desk, most_asked: int) -> None:
    desk.do(day(s_2=3), SEND, day())
    with mock.patch.object(payees, "_MAX_ASKED", most_asked):
        assert codes(desk.make()) == []


@pytest.mark.parametrize("command", ["FLEET AUDIT", "MONEY JOURNAL", "REQUEST LIST"])
def test_a_forbidden_lookup_is_named_and_does_not_fail_the_payout(desk: Desk, command: str) -> None:
    def refuse(words: Sequence[str]) -> None:
        if " ".join(words[:2]) == command:
            raise NoPermissionError("NOPERM")

    desk.do(day())
    desk.club.before = refuse
    shown = desk.make()
    assert (shown["state"], set(codes(shown)), shown["warnings"]) == ("new", {"unknown"}, [])


def test_a_ticked_box_accepts_only_the_concerns_that_were_shown(desk: Desk, tess: Visitor) -> None:
    desk.do(day(s_2=1), PROPOSAL)
    stale = tess.get(desk.review())
    desk.do(DISPUTE.replace(" id ", " other "))
    fresh = tess.send(stale, MAKE, understood="y")
    assert fresh.invalid == ["understood"]
    stale = click(tess, tess.send(fresh, MAKE, understood="y"), "Get the SEPA")
    desk.do("REQUEST WITHDRAW other", DISPUTE.replace(" id ", " third ") + "-again")
    fresh = tess.send(stale, DOWNLOAD, **PAYER, understood="y")
    assert fresh.invalid == ["understood"] and desk.club.states()[2:] == ["due", "due"]
    desk.do("REQUEST WITHDRAW third")
    assert tess.send(fresh, DOWNLOAD, understood="y").body.startswith(b"<?xml")


@pytest.mark.parametrize("change", [PROPOSAL, "OWNER SET o-1 NAME Mallory"])
def test_an_approval_covers_only_the_concerns_and_holders_shown(
    desk: Desk, otto: Visitor, change: str
) -> None:
    desk.do("OWNER SET o-2 HOLDER Trust", day(), SEND, plan(approval=True), day(), make())
    stale = otto.get(PAYOUT)
    assert f"{IBAN} Holder: Trust" in stale.text
    desk.do(change)
    fresh = otto.send(stale, "Approve")
    assert fresh.code == 422 and desk.pay("second")["needs_approval"]
    otto.send(fresh, "Approve")
    assert not desk.pay("second")["needs_approval"]


def test_small_bonuses_hide_neither_a_large_one_nor_another_kind(desk: Desk, tess: Visitor) -> None:
    desk.do(*(f"MONEY ADJUST o-1 0.01 EUR cable {number}" for number in range(110)), BONUS, RETURN, day())
    page = tess.get(desk.review() + "?pool=50")
    assert changes(page)[:3] == ["overridden_plan", "settled_by_hand", "adjustment"] and "travel" in page.text
    last = click(tess, page, *["Next"] * 4)
    assert last.text.count("cable") == 13 and "pool=50" in last.url
    assert len(codes(desk.make())) == 113 and "travel" in desk.printed and "91 more" in desk.printed


def test_many_concerns_of_one_kind_have_a_page_of_their_own(desk: Desk, tess: Visitor) -> None:
    desk.do(*["MONEY REOPEN {payment} found", "MONEY CONFIRM {payment} again"] * 11)
    desk.do("MONEY REOPEN {payment} found", day())
    page = tess.get(desk.review() + "?pool=50")
    expanded = click(tess, page, "2 more")
    assert expanded.text.count("found") == 12 and click(tess, expanded, "Back to the payout").url == page.url


def test_one_click_undoes_a_bonus(desk: Desk, tess: Visitor) -> None:
    desk.do(day(), BONUS)
    page = tess.send(desk.review(), "Undo")
    assert changes(page) == [] and "1 other change was undone" in page.text
    assert desk.club.owed() == {} and "Undo" not in tess.get("/payouts/entries?owner=o-2").text
    desk.make("--statements", "statements")
    assert not any("travel" in path.read_text() for path in Path("statements").iterdir())


def test_the_page_fits_a_phone(net: Network, desk: Desk, page: Page) -> None:
    desk.do(RETURN, f"OWNER SET o-1 ACCOUNT {WALLET} HOLDER Trust", plan(approval=True), day(s_2=3))
    desk.do(BONUS, DISPUTE, make("--pool", "900"))
    page.set_viewport_size({"width": 390, "height": 800})
    log_in(page, net.link("operator", user="olga"))
    page.goto(net.url + PAYOUT)
    assert_accessible(page)
