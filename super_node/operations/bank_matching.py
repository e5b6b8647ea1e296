"""Finds the payments that a bank's report is about, or the reason why only the user can decide that."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime, tzinfo
from decimal import Decimal
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import Booking, exact, hash_in
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.transfer_count import PaymentEvent
from super_node.ledger_client import LedgerClient
from super_node.operations.bank_ids import BankIds, switch_advice
from super_node.operations.books import zone_of_books
from super_node.operations.payouts.review import total
from super_node.pay import sepa
from super_node.pay.bank_replies import BankOutcome, BankReport
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import worded

_NOT_OURS = "it names no payment or file of the books"
_OUR_FORM = re.compile(r"[A-Za-z0-9-]{1,18}-[0-9A-Fa-f]{16}")  # see journal.identifier


class Match(NamedTuple):
    """What a report is about.

    subject: the id of the payment or file that the report names. why: the report does not count.
    A subject without a payout has the form of our ids, but the books lack it. owner: its owner, if known."""

    payout: str = ""
    subject: str = ""
    payments: Sequence[ListedPayment] = ()
    why: str = ""
    owner: str = ""


class Matcher:
    """Reads what the reports refer to, and keeps the payments as the reports so far have left them."""

    def __init__(self, cluster: Asker, reports: Sequence[BankReport]) -> None:
        self._cluster = cluster
        self._client = LedgerClient(cluster)
        self.ids = BankIds(cluster)
        self._payments: dict[str, ListedPayment] = {}  # by the hash in the id
        self._deductions: dict[str, Counter[tuple[str, str, int]]] = {}  # by payout
        self._recipients: dict[tuple[str, str], dict[str, str]] = {}  # by an id's start and seed, and hash

        ids = [report.payment_id for report in reports if report.payment_id]
        ids += [report.mentioned for report in reports if report.mentioned]
        self._load(ids)

        unknown = [reported_id for reported_id in ids if hash_in(reported_id) not in self._payments]
        aliases = [
            self.ids.in_books(reported_id) for reported_id in unknown if _OUR_FORM.fullmatch(reported_id)
        ]
        self._load(filter(None, aliases))

    def payment(self, payment_id: str) -> ListedPayment:
        """Return a payment that a report has matched."""
        return self._payments[hash_in(payment_id)]

    def update(self, payment: ListedPayment) -> None:
        """Let later reports see a changed payment."""
        self._payments[hash_in(payment.id)] = payment

    def match(self, report: BankReport) -> Match | None:
        """Return what a report is about; None for a pending transfer or other income."""
        if report.outcome == BankOutcome.PENDING:
            return None

        why = _unclear(report)
        if payment := self._find(report.payment_id):
            return Match(payment.payout, payment.id, [payment], why or _misfit(report, payment))

        of_file = Match()
        if file := self.ids.file(report.file_id):
            payout, issue, seed = file
            of_file = Match(payout=payout, subject=sepa.file_id(payout, issue, seed))
            if report.whole_file and not why:
                return self._match_file(report, of_file, issue)

        if payment := self._payments.get(hash_in(report.mentioned)):
            why = f"only its text names payment {payment.id}: if it is that one, {_settle_advice()}"
            return Match(payment.payout, payment.id, [payment], why)

        if of_file.payout:
            unnamed = f"it names the file of payout {of_file.payout}, but no payment"
        elif report.outcome == BankOutcome.OTHER and not report.whole_file:
            return None
        elif lost := self._match_lost(report):
            return lost
        else:
            unnamed = _NOT_OURS
        return of_file._replace(why=why or unnamed + self._hint(report))

    def noon(self, day: str) -> int:
        """Return the moment at which a booking of this day counts; 0 without a day."""
        if not day:
            return 0
        return 1000 * int(datetime.fromisoformat(day).replace(hour=12, tzinfo=self._zone).timestamp())

    def is_deducted(self, payment: ListedPayment) -> bool:
        """Whether exactly the payment's amount was deducted from its owner since the payout."""
        if payment.payout not in self._deductions:
            self._deductions[payment.payout] = self._read_deductions(payment.payout)
        deductions = self._deductions[payment.payout]
        return deductions[payment.owner, payment.currency, exact(payment.amount)] > 0

    def _read_deductions(self, payout: str) -> Counter[tuple[str, str, int]]:
        """Count the deductions since a payout by owner, currency and amount. An equal bonus cancels one."""
        books = self._client.money.payout(payout)
        deductions: Counter[tuple[str, str, int]] = Counter()
        for transaction in self._client.money.all_transactions(after=books.opened.serial if books else 0):
            if transaction.action != JournalAction.ADJUST:
                continue
            for entry in transaction.entries:
                key = (entry.owner, transaction.currency, exact(entry.amount))
                deductions[key] += 1 if entry.lowers_owed else -1
        return deductions

    def _find(self, payment_id: str) -> ListedPayment | None:
        """Return the payment that has this id in the books or in its file."""
        if hash_in(payment_id) not in self._payments and _OUR_FORM.fullmatch(payment_id):
            payment_id = self.ids.in_books(payment_id)
        return self._payments.get(hash_in(payment_id))

    def _load(self, ids: Iterable[str]) -> None:
        missing = {hash_in(payment_id) for payment_id in ids} - self._payments.keys()
        for payment in self._client.money.find(sorted(missing)):
            self.update(payment)

    @cached_property
    def _zone(self) -> tzinfo:
        return zone_of_books(self._cluster)

    def _match_lost(self, report: BankReport) -> Match | None:
        """Recognize a booking of a payout that the books lack, as they may after a restore."""
        subject = report.payment_id or report.file_id
        has_moved_money = report.outcome in (BankOutcome.DEBITED, BankOutcome.RETURNED)
        is_booked = has_moved_money and report.date and report.amount
        if not (is_booked and _OUR_FORM.fullmatch(subject) and re.fullmatch("[A-Z]{3}", report.currency)):
            return None
        if not self.ids.may_be_lost(subject, report.date):
            return None

        seed = self.ids.scheme.seed if journal.is_own(subject, self.ids.scheme.seed) else ""
        owner = self._owner_by_id(subject, seed)
        if not (owner or seed) and hash_in(subject).isdigit():  # far more likely the number of an invoice
            return None
        holders = self._holders.get(report.account, []) if report.account else []
        if not owner and len(holders) == 1 and report.payment_id:
            owner = holders[0]
        return Match(subject=subject, owner=owner)

    def _owner_by_id(self, payment_id: str, seed: str) -> str:
        """Return a payment's owner if the id begins with the whole name of its payout; otherwise ""."""
        start = journal.start_of(payment_id)
        if (start, seed) not in self._recipients:
            recipients = {}
            spellings = {start, start.lower(), start.capitalize()}  # banks change the case
            for payout in spellings:
                for owner in chain.from_iterable(self._holders.values()):
                    recipients[hash_in(journal.identifier(journal.ID_LENGTH, payout, owner, seed))] = owner
            self._recipients[start, seed] = recipients
        return self._recipients[start, seed].get(hash_in(payment_id), "")

    @cached_property
    def _holders(self) -> dict[str, list[str]]:
        """The owners by their account."""
        by_account: dict[str, list[str]] = defaultdict(list)
        with suppress(NoPermissionError):
            for owner in self._client.owner.list_all():
                by_account[owner.account].append(owner.id)
        return by_account

    def _match_file(self, report: BankReport, match: Match, issue: int) -> Match:
        """Add the payments to the match of a whole file, or the reason why they are not certain."""
        name = match.payout
        books = self.ids.books_of(name)
        exports = books.sepa_exports if books else []

        files = [self._exported(export) for export in exports if export.issue == issue]
        candidates = list(files)
        if report.outcome == BankOutcome.DEBITED:
            for file in files:
                candidates += _parts(file, report.date)
        fitting = [payments for payments in candidates if _agrees_with_total(report, payments)]

        lacks_amount = report.outcome != BankOutcome.REJECTED and not report.amount
        if not files:
            fix = worded("use `payout NAME --paid` or `money return`", page="mark them as paid or returned")
            why = f"the books do not know which payments of payout {name} the file had: {fix}"
        elif report.outcome == BankOutcome.REJECTED and len(exports) > 1:
            fix = worded("use `money return`", page="mark its payments as returned")
            exported = worded("exported", page="downloaded")
            why = f"payout {name} was {exported} {len(exports)} times: {fix} if no file was accepted"
        elif not fitting or lacks_amount or any(payments != fitting[0] for payments in fitting):
            why = (
                f"the amount is not that of the file of payout {name}: if the bank has rejected payments, "
                "read its pain.002, and then this file again"
            )
        elif report.outcome == BankOutcome.REJECTED and any(_debits(payment) for payment in fitting[0]):
            why = f"the bank has already debited the file of payout {name}, so this concerns another upload"
        else:
            return match._replace(payments=fitting[0])
        return match._replace(why=why)

    def _exported(self, export: ListedTransaction) -> list[ListedPayment]:
        ids = [entry.payment for entry in self._client.money.exported_entries(export)]
        self._load(ids)
        return [self.payment(payment_id) for payment_id in ids]

    def _hint(self, report: BankReport) -> str:
        """Name the payments that a return without an id may be. Only the user can decide."""
        if report.outcome != BankOutcome.RETURNED or not report.amount:
            return ""
        same_amount = self._by_amount.get(Decimal(report.amount), [])
        ids = [payment.id for payment in same_amount if report.account in ("", payment.account)]
        if not ids:
            return ""
        return f"; {' or '.join(ids[-3:])} has the same amount: if it is that one, {return_advice()}"

    @cached_property
    def _by_amount(self) -> dict[Decimal, list[ListedPayment]]:
        by_amount: dict[Decimal, list[ListedPayment]] = defaultdict(list)
        for payment in self._client.money.all_payments():
            if not payment.state.is_owed_again:
                by_amount[Decimal(payment.amount)].append(payment)
        return by_amount


def _parts(file: Sequence[ListedPayment], day: str) -> tuple[list[ListedPayment], list[ListedPayment]]:
    """Return what a batch may have instead of the whole file: the payments that were not rejected one by one,
    or those that another message has itemized for that day."""
    accepted = []
    itemized = []
    for payment in file:
        rejections = [event for event in payment.events if event.action == JournalAction.REJECT]
        if all(event.booking and event.booking.subject != payment.id for event in rejections):
            accepted.append(payment)
        if any(event.booking.day == day for event in _debits(payment) if event.booking):
            itemized.append(payment)
    return accepted, itemized


def _debits(payment: ListedPayment) -> list[PaymentEvent]:
    return [event for event in payment.events if event.action == JournalAction.DEBIT]


def _unclear(report: BankReport) -> str:
    """Return why a report of this outcome changes no payment; "" if it may."""
    if report.outcome == BankOutcome.DUPLICATE:
        return "the bank refused a second upload; the payments of the first keep their state"
    if report.outcome == BankOutcome.UNVERIFIED:
        return "the recipient's name is not confirmed: check the account's holder before you release the file"
    if report.outcome == BankOutcome.OTHER:
        return f"it does not say what became of the money: ask the bank, and {_settle_advice()}"
    return ""


def _misfit(report: BankReport, payment: ListedPayment) -> str:
    """Return why a report does not count for the payment that it names; "" if it does."""
    if not _agrees(report, payment.amount, payment.currency):
        why = f"payment {payment.id} is of {payment.amount} {payment.currency}"
        if report.outcome == BankOutcome.RETURNED:
            deduct = worded("`money adjust`", page="add a deduction")
            why += f": if the bank has kept a fee, {return_advice()} and {deduct}"
        return why
    if report.outcome == BankOutcome.DEBITED and report.account not in ("", payment.account):
        return f"payment {payment.id} went to another account than its own: find out who has changed the file"
    if (
        report.outcome == BankOutcome.REJECTED
        and payment.exports > 1
        and payment.state != PaymentState.RETURNED
    ):
        return f"payment {payment.id} is in {payment.exports} files: if none was accepted, {return_advice()}"
    return ""


def lost_advice(booking: Booking, ids: BankIds) -> str:
    """Return how to settle a booking of a payout that the books lack."""
    problem = f"the books lack the payout of {booking.subject}"
    if not journal.is_own(booking.subject, ids.scheme.seed):
        fix = "ignore it" if ids.scheme.is_own else f"ignore it, and {switch_advice()}"
        problem += f". If it is from another cluster on this account, {fix}. Otherwise"
    if booking.is_return:
        bonus = worded("credit it with `money adjust`", page="add a bonus")
        return f"{problem}: read the statement that has its debit. If the debit was deducted, {bonus}"
    deduct = worded("deduct the amount with `money adjust`", page="add a deduction of the amount")
    return (
        f"{problem}: {deduct}, unless the balance already reflects it. If that payout has been made again "
        "under the same name, read the statement again instead"
    )


def return_advice() -> str:
    """Return the advice to return a payment by hand."""
    return worded("use `money return`", page="mark it as returned")


def _settle_advice() -> str:
    return worded("use `money confirm` or `money return`", page="mark the payment as paid or returned")


def _agrees(report: BankReport, amount: str, currency: str) -> bool:
    """Whether the report has this amount, as far as it has one."""
    if report.currency and report.currency != currency:
        return False
    return not report.amount or Decimal(report.amount) == Decimal(amount)


def _agrees_with_total(report: BankReport, payments: Sequence[ListedPayment]) -> bool:
    if not payments:
        return False
    return _agrees(report, total([payment.amount for payment in payments]), payments[0].currency)
