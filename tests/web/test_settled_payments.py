"""What owners and payers are told after a set-off, a late return, or a payment that was reopened and paid."""

from __future__ import annotations

import re

import pytest

from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notice_replies import NoticeRow
from super_node.ledger_client import LedgerClient
from super_node.notify.events import Event
from super_node.notify.messages import of_events
from super_node.notify.network import NetworkFacts
from super_node.operations.reconcile import reconcile
from tests.pay import test_bank_replies as bank
from tests.support.visitors import Visitor
from tests.web.test_concerns import BONUS, PAYOUT, RETURN, SEND, Desk, codes, day, debit, pay, plan
from tests.web.test_concerns import desk as desk
from tests.web.test_money_pages import club as club
from tests.web.test_money_pages import net as net
from tests.web.test_money_pages import otto as otto
from tests.web.test_money_pages import tess as tess

EMAIL = "OWNER SET o-2 EMAIL bob@example.org"


def last_mail(desk: Desk) -> str:
    it = desk.club.machine.ledger.notices.kept[-1]
    event = Event.of(NoticeRow(it.serial, it.at, NoticeKind(it.kind), it.about, it.number, it.of, it.text))
    return of_events([event], NetworkFacts()).message("club", "", "").body


def listing(desk: Desk) -> str:
    result = desk.club.command("payouts", config="config.yaml")
    assert result.code == 0
    return result.out


def test_a_set_off_is_explained_and_is_no_failed_account(desk: Desk) -> None:
    desk.do(EMAIL, day(), SEND, pay("sent", "--undo"))
    cancelled = bank.at("NtryDtls", bank.transfer(LedgerClient(desk.club).money.all_payments()[-1].id))
    desk.make("--pool", "150", "--sepa", "b.xml")
    reconcile(desk.club, bank.statement(bank.entry("DBIT", cancelled, amount="200")))
    assert re.search("200.00 EUR was sent.*, and is deducted", last_mail(desk))
    desk.do(RETURN)
    assert "was set off" in last_mail(desk) and "account" not in last_mail(desk)
    assert LedgerClient(desk.club).notice.work().totals[0].debts == "100.00"
    desk.do(day())
    assert "failed_account" not in codes(desk.make(name="third"))


def test_a_sent_payment_that_comes_back_to_a_debt_has_failed(desk: Desk) -> None:
    desk.do(EMAIL, "MONEY ADJUST o-2 -250 EUR fee id", RETURN)
    assert "did not arrive" in last_mail(desk) and "negative balance" in last_mail(desk)
    desk.do(day())
    assert "failed_account" in codes(desk.make())


@pytest.mark.parametrize("back", ["MONEY RETURN {payment} AC04", "MONEY RECONCILE RETURN AC04 {payment}"])
def test_the_latest_return_is_named_although_the_books_lack_its_file(desk: Desk, back: str) -> None:
    desk.do(RETURN, pay("late", "--owed"), pay("late", "--paid"), back, day())
    (text,) = (each["text"] for each in desk.make()["concerns"] if each["code"] == "failed_account")
    assert "AC04" in text


def test_a_reopened_payment_that_is_debited_needs_no_second_review(desk: Desk, otto: Visitor) -> None:
    desk.do(plan(approval=True), BONUS, pay("second", "--owed"))
    otto.send(PAYOUT, "Approve")
    desk.do(pay("second", "--sepa", "a.xml"), pay("second", "--paid"), "MONEY REOPEN {payment} misclick")
    assert "Approve the payout" in otto.get(PAYOUT).text
    desk.do(debit("77.31", 1), BONUS + "2")
    page = otto.get(PAYOUT).text
    assert "Approved by" in page and "Approve the payout" not in page
    assert "earlier_periods" not in codes(desk.pay("rest", "--owed"))
    assert LedgerClient(desk.club).money.payout("second").lacks_approval, "a new file still requires approval"


def test_a_new_approval_is_blamed_on_the_undo_after_a_rejection_too(desk: Desk, otto: Visitor) -> None:
    desk.do(plan(approval=True), BONUS, "MONEY ADJUST o-1 5 EUR disk ann", pay("second", "--owed"))
    otto.send(PAYOUT, "Approve")
    desk.do("MONEY CONFIRM {payment}", "MONEY REOPEN {payment} misclick", "MONEY RETURN {payment} AC04")
    page = otto.get(PAYOUT).text
    assert "as paid was undone, so the payout needs a new approval" in page


def test_the_list_does_not_ask_to_pay_what_is_unapproved_or_returned(desk: Desk) -> None:
    desk.do(BONUS, pay("second", "--owed"))
    assert "--paid" in listing(desk)
    desk.do(plan(approval=True))
    assert "--approve" in listing(desk) and "--paid" not in listing(desk)
    desk.do(RETURN)
    assert "nothing to send" in listing(desk) and "--paid" not in listing(desk)


def test_an_overpayment_is_shown_until_a_payout_that_withholds_it_is_sent(desk: Desk) -> None:
    desk.do(debit("200", 2), "MONEY ADJUST o-2 250 EUR disk other")
    assert "overpaid" in codes(desk.pay("rest", "--owed", "--sepa", "a.xml"))
    desk.do(BONUS)
    assert "overpaid" not in codes(desk.pay("more", "--owed"))
