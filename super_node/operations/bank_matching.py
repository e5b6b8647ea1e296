"""Finds the payments that a bank's report is about, or the reason why only the user can decide that."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import date, tzinfo
from decimal import Decimal
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import exact, hash_in, sum_of
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.transfer_count import PaymentEvent
from super_node.ledger_client import LedgerClient
from super_node.operations.bank_advice import (
    FILE_ADVICE,
    confirm_advice,
    duplicate_advice,
    return_advice,
    settle_advice,
)
from super_node.operations.bank_ids import BankIds
from super_node.operations.books import noon_of, zone_of_books
from super_node.pay import sepa
from super_node.pay.bank_reports import BankOutcome, BankReport
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import worded

_NOT_OURS = "it names no payment or file of the books"
_OUR_FORM = re.compile(r"[A-Za-z0-9-]{1,18}-[0-9A-Fa-f]{16}")  # see journal.identifier


class Match(NamedTuple):
    """What a report is about.

    subject: the id of the payment or file that the report names. why: the report does not count.
    A subject without a payout has the form of our ids, but the books lack it. owner: its owner, if known.
    is_outdated: the payments' states answer the report. may_have_fee: another amount came back."""

    payout: str = ""
    subject: str = ""
    payments: Sequence[ListedPayment] = ()
    why: str = ""
    owner: str = ""
    is_outdated: bool = False
    may_have_fee: bool = False


class Matcher:
    """Reads what the reports refer to, and keeps the payments as the reports so far have left them."""

    def __init__(self, cluster: Asker, reports: Sequence[BankReport]) -> None:
        self._cluster = cluster
        self._client = LedgerClient(cluster)
        self.ids = BankIds(cluster)
        self._payments: dict[str, ListedPayment] = {}  # by the hash in the id
        self._unnamed_returns: dict[str, tuple[str, str | int]] = {}  # by the payment that explains each
        self._by_payout: dict[str, dict[str, list[ListedPayment]]] = {}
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

        named = self._find(report.payment_id)
        mentioned = self._payments.get(hash_in(report.mentioned))
        if _is_at_recipient(report, named or mentioned):
            return None
        if named:
            return self._match_payment(report, named)

        of_file = Match()
        if file := self.ids.file(report.file_id):
            payout, issue, seed = file
            of_file = Match(payout=payout, subject=sepa.file_id(payout, issue, seed))
            if report.whole_file:
                return self._match_file(report, of_file, issue)

        if mentioned:
            why = f"only its text names payment {mentioned.id}: if it is that one, {settle_advice()}"
            return Match(mentioned.payout, mentioned.id, [mentioned], why)
        return self._match_unnamed(report, of_file)

    def _match_payment(self, report: BankReport, payment: ListedPayment) -> Match:
        why = self._unclear(report, payment.payout) or _misfit(report, payment)
        why = why or self._uncertain_rejection(report, payment)
        match = Match(payment.payout, payment.id, [payment], why)
        if not why:
            return match
        is_outdated = self._is_outdated(report, payment.payout, [payment])
        return match._replace(is_outdated=is_outdated, may_have_fee=_may_have_fee(report, payment))

    def _uncertain_rejection(self, report: BankReport, payment: ListedPayment) -> str:
        """Return why another file may have paid a rejected payment; "" if no such file is in force."""
        is_decided = payment.state == PaymentState.RETURNED or bool(_debits(payment))
        if report.outcome != BankOutcome.REJECTED or payment.exports <= 1 or is_decided:
            return ""

        books = self.ids.books_of(payment.payout)
        payout, issue, _ = self.ids.file(report.file_id) or ("", 0, "")
        if books and payout == payment.payout and _is_latest_alone(books.sepa_exports, issue):
            return ""
        return f"payment {payment.id} is in {payment.exports} files: if none was accepted, {return_advice()}"

    def _match_unnamed(self, report: BankReport, of_file: Match) -> Match | None:
        """Match a report that names no payment of the books. of_file: empty unless it names a file."""
        if not of_file.payout:
            if report.outcome == BankOutcome.OTHER and not report.whole_file:
                return None
            if lost := self._match_lost(report):
                return lost

        hint = self._hint(report)
        if returned := self._returned_by_hand(report):
            if report.account or not hint:
                return Match(returned.payout, returned.id, [returned], is_outdated=True)
            why = f"nothing is left to do if it is payment {returned.id}, which was returned by hand{hint}"
            return Match(payments=[returned], why=why)

        if not of_file.payout:
            return Match(why=_NOT_OURS + hint)

        by_account = self._of_payout(of_file.payout)
        if report.statement_account and any(
            _is_at_recipient(report, payment) for payment in by_account[report.statement_account]
        ):
            return None
        advice = hint or f": ask the bank, and {FILE_ADVICE}"
        unnamed = f"it names the file of payout {of_file.payout}, but no payment{advice}"
        why = self._unclear(report, of_file.payout, is_of_file=True) or unnamed
        candidates = by_account[report.account]
        return of_file._replace(why=why, is_outdated=self._is_outdated(report, of_file.payout, candidates))

    def _unclear(self, report: BankReport, payout: str, *, is_of_file: bool = False) -> str:
        """Return why a report of this outcome changes no payment; "" if it may."""
        if report.outcome == BankOutcome.DUPLICATE:
            return duplicate_advice(has_plain_ids=self._has_plain_ids(payout))
        if report.outcome == BankOutcome.UNVERIFIED:
            return (
                "the recipient's name is not confirmed: check the account's holder before you release "
                "the file"
            )
        if report.outcome == BankOutcome.OTHER:
            advice = FILE_ADVICE if is_of_file else settle_advice()
            return f"it does not say what became of the money: ask the bank, and {advice}"
        return ""

    def _has_plain_ids(self, payout: str) -> bool:
        books = self.ids.books_of(payout)
        return books is None or books.has_plain_ids

    def _is_outdated(self, report: BankReport, payout: str, payments: Sequence[ListedPayment]) -> bool:
        """Whether the payments' states answer a status that does not fit. A booking needs a user's answer."""
        is_booking = bool(report.date) and report.outcome != BankOutcome.DUPLICATE
        if is_booking or not payments:
            return False
        if report.outcome in (BankOutcome.REJECTED, BankOutcome.RETURNED):
            return all(payment.state == PaymentState.RETURNED for payment in payments)
        if report.outcome == BankOutcome.DEBITED:
            books = self.ids.books_of(payout)
            if books and not books.sepa_exports and report.whole_file:
                return not any(payment.state.is_open for payment in payments)
        if report.outcome == BankOutcome.DUPLICATE and self._has_plain_ids(payout):
            # A debit with such an id may be that of the cluster whose file the bank has accepted.
            return not any(payment.state.is_sent for payment in payments)
        # The mark of a whole payout is often made at the upload, before the bank has replied.
        return not any(
            payment.state.is_open or payment.action == JournalAction.SETTLE for payment in payments
        )

    def _of_payout(self, payout: str) -> dict[str, list[ListedPayment]]:
        """Return a payout's payments as they were before the reports: by account, and all under ""."""
        if payout not in self._by_payout:
            self._by_payout[payout] = defaultdict(list)
            for payment in self._client.money.all_payments(payout=payout):
                for account in {"", payment.account}:
                    self._by_payout[payout][account].append(payment)
        return self._by_payout[payout]

    def noon(self, day: str) -> int:
        """Return the moment at which a booking of this day counts; 0 without a day."""
        if not day:
            return 0
        return noon_of(date.fromisoformat(day), self._zone)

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
            if not payment.booked_id:  # `_find` maps a file's id to the one payment in the books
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
        why = self._unclear(report, name, is_of_file=True)
        if not why and not files:
            advice = FILE_ADVICE
            if any(payment.state.is_open for payment in self._of_payout(name)[""]):
                mark = worded("use `payout NAME --paid`", page="mark the payout as paid")
                advice = f"{mark}, or {FILE_ADVICE}"
            elif report.outcome == BankOutcome.DEBITED:
                advice = f"if this is the file's only debit, choose a paid payment and {confirm_advice()}"
            why = f"the books do not know which payments of payout {name} the file had: {advice}"

        if not why and report.outcome == BankOutcome.REJECTED:
            debited = [payment for payment in files[-1] if _debits(payment)]
            if debited and (len(files) > 1 or exports[-1].issue != issue):  # another file was accepted
                return match._replace(is_outdated=True)
            if debited:
                return match._replace(payments=debited)
            if not _is_latest_alone(exports, issue):
                fix = worded("use `money return`", page="mark its payments as returned")
                exported = worded("exported", page="downloaded")
                why = f"payout {name} was {exported} {len(exports)} times: {fix} if no file was accepted"

        if not why:
            if payments := _fitting(report, files):
                return match._replace(payments=payments)
            why = (
                f"the amount is not that of the file of payout {name}: read the bank's pain.002 and then "
                f"this file again, or {FILE_ADVICE}"
            )
        payments = files[-1] if files else self._of_payout(name)[""]
        return match._replace(why=why, is_outdated=self._is_outdated(report, name, payments))

    def _exported(self, export: ListedTransaction) -> list[ListedPayment]:
        ids = [entry.payment for entry in self._client.money.exported_entries(export)]
        self._load(ids)
        return [self.payment(payment_id) for payment_id in ids]

    def _hint(self, report: BankReport) -> str:
        """Name the payments that a return without an id may be. Only the user can decide."""
        ids = [payment.id for payment in self._similar(report) if not payment.state.is_owed_again]
        if not ids:
            return ""
        return f"; {' or '.join(ids[-3:])} has the same amount: if it is that one, {return_advice()}"

    def _returned_by_hand(self, report: BankReport) -> ListedPayment | None:
        """Return a payment that was returned by hand after a credit without an id and fits no other."""
        if not report.date:
            return None
        booking = (report.date, report.reference or report.entry)
        for payment in self._similar(report):
            is_by_hand = payment.action == JournalAction.TAKE_BACK and not payment.is_set_off
            is_later = payment.at >= self.noon(report.date) - DAY_MS // 2
            if is_by_hand and is_later and self._unnamed_returns.setdefault(payment.id, booking) == booking:
                return payment
        return None

    def _similar(self, report: BankReport) -> list[ListedPayment]:
        """Return the payments that have a return's amount and account."""
        if report.outcome != BankOutcome.RETURNED or not report.amount:
            return []
        same_amount = self._by_amount.get(Decimal(report.amount), [])
        return [payment for payment in same_amount if report.account in ("", payment.account)]

    @cached_property
    def _by_amount(self) -> dict[Decimal, list[ListedPayment]]:
        by_amount: dict[Decimal, list[ListedPayment]] = defaultdict(list)
        for payment in self._client.money.all_payments():
            by_amount[Decimal(payment.amount)].append(payment)
        return by_amount


def _is_latest_alone(exports: Sequence[ListedTransaction], issue: int) -> bool:
    """Whether only the latest SEPA file has this message id. A reissue says that earlier files are void."""
    return [export for export in exports if export.issue == issue] == [*exports[-1:]]


def _fitting(report: BankReport, files: Sequence[list[ListedPayment]]) -> list[ListedPayment]:
    """Return the payments that add up to a batch; none unless exactly one choice does."""
    if report.outcome != BankOutcome.REJECTED and not report.amount:
        return []

    candidates = list(files)
    if report.outcome == BankOutcome.DEBITED:
        for file in files:
            candidates += _parts(file, report.date)
    fitting = [payments for payments in candidates if _agrees_with_total(report, payments)]
    if not fitting or any(payments != fitting[0] for payments in fitting):
        return []
    return fitting[0]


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


def _is_at_recipient(report: BankReport, payment: ListedPayment | None) -> bool:
    """Whether a booking is the payment's other side. A payer can hold an owner's account too."""
    if payment is None or report.outcome != BankOutcome.OTHER or not report.statement_account:
        return False
    return report.statement_account == payment.account and _agrees(report, payment.amount, payment.currency)


def _may_have_fee(report: BankReport, payment: ListedPayment) -> bool:
    return report.outcome == BankOutcome.RETURNED and report.currency in ("", payment.currency)


def _misfit(report: BankReport, payment: ListedPayment) -> str:
    """Return why a report does not count for the payment that it names; "" if it does."""
    if not _agrees(report, payment.amount, payment.currency):
        why = f"payment {payment.id} is of {payment.amount} {payment.currency}"
        if _may_have_fee(report, payment):  # the advice depends on what the user has already done
            return why
        return f"{why}: ask the bank, and then confirm or return the payment"
    if report.outcome == BankOutcome.DEBITED and report.account not in ("", payment.account):
        return (
            f"payment {payment.id} went to another account than its own: find out who has changed the file, "
            f"and {settle_advice()}"
        )
    return ""


def _agrees(report: BankReport, amount: str, currency: str) -> bool:
    """Whether the report has this amount, as far as it has one."""
    if report.currency and report.currency != currency:
        return False
    return not report.amount or Decimal(report.amount) == Decimal(amount)


def _agrees_with_total(report: BankReport, payments: Sequence[ListedPayment]) -> bool:
    if not payments:
        return False
    return _agrees(report, sum_of([payment.amount for payment in payments]), payments[0].currency)
