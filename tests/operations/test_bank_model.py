"""After each reconciliation, the books have paid what the bank has, or the difference is listed to the cent.

This is the stateful test of test_books_model.py, with its crashes and restores, against bank_model.py.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Sequence
from datetime import date
from decimal import Decimal
from random import Random
from typing import Any

import pytest
from hypothesis import note
from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, rule

from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.money import bank_commands
from super_node.ledger.money.transfer_count import TransferCount, late_rejection
from super_node.ledger_client import LedgerClient
from super_node.operations import bank_matching, books, reconcile
from super_node.operations.payouts import exports
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import FileRequest
from super_node.runtime.rules import Rules
from tests.operations.bank_model import Bank, Booking, Message
from tests.operations.books_cluster import FragileCluster
from tests.operations.test_books_model import SETTINGS, FaultyOffice, run_examples
from tests.operations.test_books_model import small_pages as small_pages
from tests.pay.test_bank_replies import zipped
from tests.support.examples import examples
from tests.support.local_cluster import IBAN

OWNERS = "ann", "bob", "cy"
YEAR = 1990  # the bank's calendar begins just before its end, and long before the cluster's
COMMON_CASES = "compared", "listed", "overpaid", "refunded", "returned", "years", "fault: restore cut short"
BUGS: dict[str, tuple[Any, str, Any]] = {
    "a second debit is already recorded": (
        TransferCount,
        "has",
        lambda count, event: any(each.action == event.action for each in count.history),
    ),
    "two debits of one day are one": (reconcile._Preview, "_number", lambda *_: 1),
    "a difference is not listed": (TransferCount, "difference", lambda _: None),
    "a marked payment keeps its year": (bank_commands, "_redate", lambda *_: None),
    "a batch always has the whole file": (bank_matching, "_parts", lambda *_: ()),
}


class Treasury(FaultyOffice):
    """told: the bookings that the cluster has accepted under the current rules. told_before: under rules 10.
    mistaken: the payments that were returned by hand, whatever the bank did."""

    @initialize(seed=st.integers(0, 2**32))
    def found(self, seed: int) -> None:
        """A third of the clusters have read replies under rules 10."""
        self.rng = Random(seed)
        self.cluster = FragileCluster(Rules.BOOKS, *self._database)
        self.bank = Bank(date(YEAR, 12, 29), self.rng.choice(("same", "own", "few")))
        self.told: set[Booking] = set()
        self.told_before: set[Booking] = set()
        self.mistaken: set[str] = set()
        for owner in OWNERS:
            self.cluster.ok("OWNER", "SET", owner, "ACCOUNT", IBAN)
        self.pay()
        for _ in range(self.rng.choice((0, 0, 6))):
            self.let_the_bank_work()
            message = self.bank.any_message(self.rng)
            reconcile.reconcile(self.cluster, message.content)
            self.told_before.update(message.bookings)
        self.cluster.ok("~RULES", Rules.BANK_BOOKINGS.value)

    @rule(seed=st.integers(0, 2**32))
    def step(self, seed: int) -> None:
        self.rng = Random(f"{seed} {self._new_name()}")
        self.cluster.now_ms += 1
        weights = {
            self.pay: 2,
            self.let_the_bank_work: 6,
            self.read: 12,
            self.return_by_hand: 1,
            self.put_back: 2,
            self.audit: 1,
        }
        (chosen,) = self.rng.choices([*weights], [*weights.values()])
        note(f"  # {chosen.__name__}")
        chosen()

    @invariant()
    def the_balances_agree_with_the_payments(self) -> None:
        assert not self.cluster.machine.ledger.books.contradiction()

    def pay(self) -> None:
        cluster, rng, name = self.cluster, self.rng, self._new_name()
        owed = {each.owner: Decimal(each.owed) for each in books.read_totals(cluster)}
        for owner in OWNERS:
            amount = Decimal(rng.randrange(100, 20_000)) / 100 - min(owed.get(owner, 0), 0)
            cluster.ask("MONEY", "ADJUST", owner, f"{amount:.2f}", "EUR", "earned", self._new_name())
        draft = exports.draft_files(
            cluster, SETTINGS, pay_owed(cluster, SETTINGS, name), FileRequest({"sepa": "f"})
        )
        file_id = self.bank.upload(rng, exports.record_files(cluster, SETTINGS, draft).contents["sepa"]["f"])
        if rng.random() < 0.6:
            self.bank.execute(rng, file_id)
        if rng.random() < 0.4:
            pay_owed(cluster, SETTINGS, name, mark_paid=True)

    def let_the_bank_work(self) -> None:
        bank, rng = self.bank, self.rng
        file = rng.choice([*bank.orders][-2:])
        if rng.random() < 0.4 and len(bank.of_payment(bank.orders[file][0].id)) < 6:
            bank.execute(rng, file)
        if rng.random() < 0.5:
            bank.send_back(rng)
        if rng.random() < 0.6:
            bank.close_the_day()

    def return_by_hand(self) -> None:
        payment = self.rng.choice(books.list_payments(self.cluster))
        if payment.state == "returned":  # a repeated return would dismiss the difference
            return
        history = LedgerClient(self.cluster).money.find([payment.id])[0].events
        if late_rejection(payment.id, history) is not None:  # the books would believe that the money is back
            return
        self._run(lambda: books.settle(self.cluster, payment.id, is_paid=False, reason="it seems lost"))
        self.mistaken.add(payment.id)

    def put_back(self) -> None:
        """A mark that is put back leaves no trace in the comparison with the bank, or in any year."""
        payment = self.rng.choice(books.list_payments(self.cluster))
        if payment.state == "exported":
            self.cluster.ask("MONEY", "CONFIRM", payment.id)
        elif payment.action != "settle" or any(each.sign < 0 for each in self.bank.of_payment(payment.id)):
            return
        self._run(lambda: books.reopen(self.cluster, payment.id, "too early"))
        assert self._paid()[payment.id] == 0
        self.cases["put back"] += 1

    def read(self) -> None:
        self._reconcile([self.bank.any_message(self.rng)])

    def audit(self) -> None:
        """With all messages, only a fee or a mistake leaves a difference, and the years agree too."""
        bank = self.bank
        bank.close_the_day()
        found = self._reconcile([bank.statement(self.rng, "053", bank.bookings), *bank.status_reports])
        assert self.told == {each for each in bank.bookings if not each.fee}
        unusual = self.mistaken | {each.transfers[0].id for each in bank.bookings if each.fee}
        assert all(any(it in each.why for it in unusual) for each in found.unmatched if each.difference)
        unusual |= {it.id for each in self.told_before for it in each.transfers}
        for year in (YEAR, YEAR + 1):
            paid, of_year = self._paid(year), [each for each in bank.bookings if each.day.year == year]
            for payment in {it.id for each in bank.bookings for it in each.transfers} - unusual:
                assert paid[payment] == bank.paid(payment, of_year)
                self.cases["years"] += 1

    def _reconcile(self, messages: Sequence[Message]) -> reconcile.Reconciliation:
        content = zipped({str(at): each.content for at, each in enumerate(messages)})
        found: reconcile.Reconciliation = self._run(lambda: reconcile.reconcile(self.cluster, content))
        self.cases.update(each.kind for each in found.changes)
        bookings = [each for message in messages for each in message.bookings]
        listed = [each for each in found.unmatched if each.difference]
        note(f"  #   {bookings} {listed}")
        named: set[str] = set()
        for booking in bookings:
            if whole := next((each for each in listed if _is_refused(each, booking)), None):
                listed.remove(whole)
            elif booking.fee:
                assert booking.transfers[0].id in self.mistaken
            else:
                self.told.add(booking)
                named.update(each.id for each in booking.transfers)
        paid = self._paid()
        for payment in filter(self._is_comparable, named):
            difference = sum(Decimal(each.difference) for each in listed if payment in each.why)
            assert paid[payment] + difference == self.bank.paid(payment, self.told), payment
            self.cases["listed" if difference else "compared"] += 1
        return found

    def _is_comparable(self, payment: str) -> bool:
        """A return proves a debit, and rules 10 kept no bookings. So the books may know more than `told`."""
        if payment in self.mistaken and any(booking.fee for booking in self.bank.of_payment(payment)):
            return False  # the return by hand stands for the return less a fee
        lacks_debit = False
        for each in self.bank.of_payment(payment):
            if each in self.told:
                if each.sign < 0 and lacks_debit:
                    return False
            elif each in self.told_before:
                return False
            else:
                lacks_debit |= each.sign > 0
        return True

    def _paid(self, year: int | None = None) -> dict[str, Decimal]:
        paid: dict[str, Decimal] = defaultdict(Decimal)
        for transaction, entry in books.read_entries(self.cluster):
            if year in (None, time.gmtime(transaction.date // 1000).tm_year):
                paid[entry.payment] += Decimal(entry.amount) * (
                    (entry.credit == "paid") - (entry.debit == "paid")
                )
        assert sum(paid.values()) == sum(
            Decimal(each.paid) for each in books.read_totals(self.cluster, year=year)
        )
        return paid


def _is_refused(listed: reconcile.Unmatched, booking: Booking) -> bool:
    """Whether a whole booking is listed: a return less a fee, or a batch whose transfers are not known."""
    report = listed.report
    if (report.date, Decimal(listed.difference)) != (str(booking.day), booking.sign * booking.amount):
        return False
    if report.reference and not report.reference.endswith(f"-{booking.number}"):
        return False
    return bool(booking.fee) or (report.whole_file and report.file_id == booking.batch)


@pytest.mark.timeout(420)
def test_the_books_agree_with_the_bank(server: EmbeddedServer) -> None:
    cases = run_examples(server, examples(20), Treasury)
    assert [each for each in COMMON_CASES if not cases[each]] == []


@pytest.mark.proof
@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_is_found(server: EmbeddedServer, bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*BUGS[bug])
    with pytest.raises(AssertionError):
        run_examples(server, 48, Treasury)
