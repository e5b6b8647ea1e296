"""Finds the payments that a bank's report is about, or the reason why only the user can decide that."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime, tzinfo
from decimal import Decimal
from functools import cached_property
from typing import NamedTuple

from super_node.ledger.money import journal
from super_node.ledger.money.book_commands import MAX_EXPORTS
from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import Booking, exact, hash_in
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations.books import zone_of_books
from super_node.operations.payouts import old_books
from super_node.operations.payouts.lookups import list_payouts, read_owners
from super_node.operations.payouts.review import total
from super_node.pay import sepa
from super_node.pay.bank_replies import Report
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import worded

_NOT_OURS = "it names no payment or file of the books"
_OWN_ID = re.compile(r"[A-Za-z0-9-]{1,18}-[0-9A-Fa-f]{16}")  # see journal.identifier


class Match(NamedTuple):
    """subject: the id of the payment or file that a report names. why: the report does not count.

    A subject without a payout has the form of our ids, but the books lack it. owner: its owner, if known."""

    payout: str = ""
    subject: str = ""
    payments: Sequence[ListedPayment] = ()
    why: str = ""
    owner: str = ""


class Matcher:
    """Reads what the reports refer to, and keeps the payments as the reports so far have left them."""

    def __init__(self, cluster: Asker, reports: Sequence[Report]) -> None:
        self._cluster = cluster
        self._payments: dict[str, ListedPayment] = {}  # by the hash in the id
        self._deductions: dict[str, Counter[tuple[str, str, int]]] = {}  # by payout
        self._recipients: dict[str, dict[str, str]] = {}  # by the start and the hash of an id
        self._load(each for report in reports for each in (report.payment_id, report.mentioned) if each)

    def payment(self, payment_id: str) -> ListedPayment:
        """Return a payment that a report has matched."""
        return self._payments[hash_in(payment_id)]

    def update(self, payment: ListedPayment) -> None:
        """Let later reports see a changed payment."""
        self._payments[hash_in(payment.id)] = payment

    def match(self, report: Report) -> Match | None:
        """Return what a report is about; None for a pending transfer or other income."""
        if report.outcome == "pending":
            return None
        why = _unclear(report)
        if payment := self._payments.get(hash_in(report.payment_id)):
            return Match(payment.payout, payment.id, [payment], why or _misfit(report, payment))
        name, issue = self._files.get(hash_in(report.file_id), ("", 0)) if report.file_id else ("", 0)
        of_file = Match(name, name and sepa.file_id(name, issue))
        if name and report.whole_file and not why:
            return self._match_file(report, of_file, issue)
        if payment := self._payments.get(hash_in(report.mentioned)):
            why = f"only its text names payment {payment.id}: if it is that one, {_settle_it()}"
            return Match(payment.payout, payment.id, [payment], why)
        if report.outcome == "other" and not (name or report.whole_file):
            return None
        if not name and (lost := self._match_lost(report)):
            return lost
        unnamed = f"it names the file of payout {name}, but no payment" if name else _NOT_OURS
        return of_file._replace(why=why or unnamed + self._hint(report))

    def noon(self, day: str) -> int:
        """Return the moment at which a booking of this day counts; 0 without a day."""
        if not day:
            return 0
        return 1000 * int(datetime.fromisoformat(day).replace(hour=12, tzinfo=self._zone).timestamp())

    def is_deducted(self, payment: ListedPayment) -> bool:
        """Whether exactly the payment's amount was deducted from its owner since the payout."""
        if payment.payout not in self._deductions:
            state = old_books.read_payout_state(self._cluster, payment.payout)
            found = self._deductions[payment.payout] = Counter()
            for each in old_books.read_journal(self._cluster, state.opened.serial if state else 0):
                for entry in each.entries if each.action == JournalAction.ADJUST else ():
                    found[entry.owner, each.currency, exact(entry.amount)] += 1 if entry.lowers_owed else -1
        return self._deductions[payment.payout][payment.owner, payment.currency, exact(payment.amount)] > 0

    def _load(self, ids: Iterable[str]) -> None:
        for each in old_books.find_payments(
            self._cluster, sorted({*map(hash_in, ids)} - self._payments.keys())
        ):
            self.update(each)

    @cached_property
    def _zone(self) -> tzinfo:
        return zone_of_books(self._cluster)

    @cached_property
    def _files(self) -> dict[str, tuple[str, int]]:
        """The payout and the issue of each id that a SEPA file can have."""
        names = (each.name for each in list_payouts(self._cluster) if each.totals)
        files = ((name, issue) for name in names for issue in range(1, MAX_EXPORTS + 2))
        return {hash_in(sepa.file_id(*each)): each for each in files}

    def _match_lost(self, report: Report) -> Match | None:
        """Recognize a booking of a payout that the books lack, as they may after a restore."""
        subject = report.payment_id or report.file_id
        is_booked = report.outcome in ("debited", "returned") and report.date and report.amount
        if not (is_booked and _OWN_ID.fullmatch(subject) and re.fullmatch("[A-Z]{3}", report.currency)):
            return None
        owner = self._owner_by_id(subject)
        if not owner and hash_in(subject).isdigit():  # far more likely the number of an invoice
            return None
        holders = self._holders.get(report.account, []) if report.account else []
        if not owner and len(holders) == 1 and report.payment_id:
            owner = holders[0]
        return Match(subject=subject, owner=owner)

    def _owner_by_id(self, payment_id: str) -> str:
        """Return a payment's owner if the id begins with the whole name of its payout; otherwise ""."""
        start = payment_id.rpartition("-")[0]
        if start not in self._recipients:
            self._recipients[start] = {
                hash_in(journal.identifier(journal.ID_LENGTH, name, owner)): owner
                for name in {start, start.lower(), start.capitalize()}  # banks change the case
                for owners in self._holders.values()
                for owner in owners
            }
        return self._recipients[start].get(hash_in(payment_id), "")

    @cached_property
    def _holders(self) -> dict[str, list[str]]:
        """The owners by their account."""
        found: dict[str, list[str]] = defaultdict(list)
        with suppress(NoPermissionError):
            for each in read_owners(self._cluster):
                found[each.account or ""].append(each.id)
        return found

    def _match_file(self, report: Report, match: Match, issue: int) -> Match:
        name = match.payout
        state = old_books.read_payout_state(self._cluster, name)
        exports = [it for it in (state.exports if state else ()) if it.file and it.file.format == "sepa"]
        versions = [self._exported(each) for each in exports if each.issue == issue]
        if report.outcome == "debited":
            versions += [part for each in versions for part in _parts(each, report.date)]
        fitting = [
            each
            for each in versions
            if each and _agrees(report, total([it.amount for it in each]), each[0].currency)
        ]
        lacks_amount = report.outcome != "rejected" and not report.amount
        if not versions:
            why = f"the books do not know which payments of payout {name} the file had: " + worded(
                "use `payout NAME --paid` or `money return`", page="mark them as paid or returned"
            )
        elif report.outcome == "rejected" and len(exports) > 1:
            fix = worded("use `money return`", page="mark its payments as returned")
            exported = worded("exported", page="downloaded")
            why = f"payout {name} was {exported} {len(exports)} times: {fix} if no file was accepted"
        elif not fitting or lacks_amount or any(each != fitting[0] for each in fitting):
            why = (
                f"the amount is not that of the file of payout {name}: if the bank has rejected payments, "
                "read its pain.002, and then this file again"
            )
        elif report.outcome == "rejected" and any(
            it.action == JournalAction.DEBIT for each in fitting[0] for it in each.events
        ):
            why = f"the bank has already debited the file of payout {name}, so this concerns another upload"
        else:
            return match._replace(payments=fitting[0])
        return match._replace(why=why)

    def _exported(self, export: ListedTransaction) -> list[ListedPayment]:
        ids = [each.payment for each in old_books.read_exported(self._cluster, export)]
        self._load(ids)
        return [*map(self.payment, ids)]

    def _hint(self, report: Report) -> str:
        """Name the payments that a return without an id may be. Only the user can decide."""
        if report.outcome != "returned" or not report.amount:
            return ""
        alike = self._by_amount.get(Decimal(report.amount), [])
        ids = [each.id for each in alike if report.account in ("", each.account)][-3:]
        return f"; {' or '.join(ids)} has the same amount: if it is that one, {return_it()}" if ids else ""

    @cached_property
    def _by_amount(self) -> dict[Decimal, list[ListedPayment]]:
        found: dict[Decimal, list[ListedPayment]] = defaultdict(list)
        for each in old_books.read_payments(self._cluster):
            if each.state not in (PaymentState.RETURNED, PaymentState.CANCELLED):
                found[Decimal(each.amount)].append(each)
        return found


def _parts(file: Sequence[ListedPayment], day: str) -> tuple[list[ListedPayment], list[ListedPayment]]:
    """Return what a batch may have instead of the whole file: the payments that were not rejected one by one,
    or those that another message has itemized for that day."""
    accepted, itemized = [], []
    for payment in file:
        rejections = (each.booking for each in payment.events if each.action == JournalAction.REJECT)
        if all(each and each.subject != payment.id for each in rejections):
            accepted.append(payment)
        if any(
            it.action == JournalAction.DEBIT and it.booking and it.booking.day == day for it in payment.events
        ):
            itemized.append(payment)
    return accepted, itemized


def _unclear(report: Report) -> str:
    """Return why a report of this outcome changes no payment; "" if it may."""
    if report.outcome == "duplicate":
        return "the bank refused a second upload; the payments of the first keep their state"
    if report.outcome == "unverified":
        return "the recipient's name is not confirmed: check the account's holder before you release the file"
    if report.outcome == "other":
        return f"it does not say what became of the money: ask the bank, and {_settle_it()}"
    return ""


def _misfit(report: Report, payment: ListedPayment) -> str:
    """Return why a report does not count for the payment that it names; "" if it does."""
    if not _agrees(report, payment.amount, payment.currency):
        why = f"payment {payment.id} is of {payment.amount} {payment.currency}"
        if report.outcome == "returned":
            deduct = worded("`money adjust`", page="add a deduction")
            why += f": if the bank has kept a fee, {return_it()} and {deduct}"
        return why
    if report.outcome == "debited" and report.account not in ("", payment.account):
        return f"payment {payment.id} went to another account than its own: find out who has changed the file"
    if report.outcome == "rejected" and payment.exports > 1 and payment.state != PaymentState.RETURNED:
        return f"payment {payment.id} is in {payment.exports} files: if none was accepted, {return_it()}"
    return ""


def lost_advice(booking: Booking) -> str:
    """Return how to settle a booking of a payout that the books lack."""
    problem = f"the books lack the payout of {booking.subject}"
    if booking.is_return:
        bonus = worded("credit it with `money adjust`", page="add a bonus")
        return f"{problem}: read the statement that has its debit. If the debit was deducted, {bonus}"
    deduct = worded("deduct the amount with `money adjust`", page="add a deduction of the amount")
    return (
        f"{problem}: {deduct}, unless the balance already reflects it. If that payout has been made again "
        "under the same name, read the statement again instead"
    )


def return_it() -> str:
    """Return the advice to return a payment by hand."""
    return worded("use `money return`", page="mark it as returned")


def _settle_it() -> str:
    return worded("use `money confirm` or `money return`", page="mark the payment as paid or returned")


def _agrees(report: Report, amount: str, currency: str) -> bool:
    """Whether the report has this amount, as far as it has one."""
    return report.currency in ("", currency) and (
        not report.amount or Decimal(report.amount) == Decimal(amount)
    )
