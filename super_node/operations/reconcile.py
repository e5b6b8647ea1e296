"""Matches a bank's reply with the payments in the books, and records what the bank has done.

A report counts only if it names a payment or a file by its id, and its amount agrees. It is then new or
known, as ledger/money/transfer_count.py decides. Everything else is listed for the user. Replies may be read
in any order, and more than once.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from enum import StrEnum
from functools import cached_property
from itertools import chain
from typing import assert_never

import msgspec
from msgspec.structs import replace

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.money.bank_commands import MAX_HISTORY
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import ENTRIES_A_PAGE, Booking, exact, hash_in
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import STATE_AFTER_ENTRY, PaymentState
from super_node.ledger.money.transfer_count import (
    DifferenceCause,
    PaymentEvent,
    TransferCount,
    late_rejection,
)
from super_node.ledger_client import LedgerClient
from super_node.operations import lost_bookings
from super_node.operations.bank_advice import (
    by_hand_advice,
    confirm_advice,
    fee_advice,
    keep_advice,
    late_rejection_advice,
    lost_advice,
    return_advice,
)
from super_node.operations.bank_matching import Match, Matcher
from super_node.operations.booking_days import LocalDays, StatementBookings
from super_node.operations.listed_bookings import BookingKey, ListedBookings
from super_node.operations.payouts.runs import ChangedError
from super_node.pay import bank_archives
from super_node.pay.bank_replies import MAX_BYTES
from super_node.pay.bank_reports import BankOutcome, BankReply, BankReport
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label, worded

_LINES_A_PAGE = 100  # each becomes a transaction, and a command must not block the worker
_NO_STATUS = (
    "the booking has no standard status, so it may not be final: ask the bank for a statement with statuses, "
    "or settle its payment by hand"
)
_LAST_DAY = "9999-12-31"
_ACTIONS = {
    BankOutcome.DEBITED: JournalAction.DEBIT,
    BankOutcome.REJECTED: JournalAction.REJECT,
    BankOutcome.RETURNED: JournalAction.RETURN,
}


class _ListingCause(StrEnum):
    """Why a report about a payment is listed for the user, apart from the ledger's DifferenceCause."""

    REPEATED = "repeated"
    LATE = "late"
    RENUMBERED = "renumbered"
    DEDUCTED = "deducted"
    RESTORED = "restored"


class PaymentChange(msgspec.Struct, frozen=True):
    """A payment that the reply changes. action: debit, reject or return. kind: of the entry."""

    id: str
    payout: str
    owner: str
    amount: str
    currency: str
    state: PaymentState
    action: JournalAction
    reason: str
    kind: JournalEntryKind


class Unmatched(msgspec.Struct, frozen=True):
    """A report that the balances do not reflect, and why. difference: how much more than the books the bank
    may have paid because of it; "" if the report does not say. payment: the one that it is about."""

    report: BankReport
    why: str
    difference: str = ""
    payment: ListedPayment | None = None

    @property
    def fee(self) -> str:
        """How much less than its payment has come back; "" if this is no such return."""
        if self.payment is None or self.report.outcome != BankOutcome.RETURNED or not self.report.amount:
            return ""
        fee = Decimal(self.payment.amount) - Decimal(self.report.amount)
        return f"{fee:f}" if fee > 0 else ""


class Reconciliation(msgspec.Struct):
    """kind: the ISO 20022 messages. known: how many payments already had the reported state. ignored: how
    many reports are about pending transfers or other income. lines: what the ledger receives."""

    kind: str
    changes: list[PaymentChange] = []
    unmatched: list[Unmatched] = []
    known: int = 0
    ignored: int = 0
    warnings: list[str] = []
    lines: list[BankLine] = []

    @property
    def fingerprint(self) -> str:
        """A hash of the changes."""
        return hashlib.sha256(msgspec.json.encode(self.changes)).hexdigest()


def reconcile(
    cluster: Asker,
    content: bytes,
    *,
    dry_run: bool = False,
    reviewed: str | None = None,
    most_bytes: int = MAX_BYTES,
    progress: Progress = quiet,
) -> Reconciliation:
    """Record what a bank's reply, or a zip archive of replies, reports. Raises BankReplyError and
    ClusterError.

    reviewed: record only changes with this fingerprint. most_bytes: of an unpacked archive."""
    progress("reading the bank's reply", 0, 0)
    reconciliation = _Preview(cluster, bank_archives.read_replies(content, most_bytes)).run()
    if reconciliation.changes and reviewed not in (None, reconciliation.fingerprint):
        raise ChangedError("the payments have changed since the preview: check it again")
    if dry_run:
        return reconciliation

    pages = list(_pages(reconciliation.lines))
    for done, page in enumerate(pages, 1):
        LedgerClient(cluster).money.bank(page)
        progress("recording", done, len(pages))
    return reconciliation


def _pages(lines: Sequence[BankLine]) -> Iterator[list[BankLine]]:
    """Yield the lines of each command, which may name a payment only once."""
    page: list[BankLine] = []
    named: set[str] = set()
    size = 0
    for line in lines:
        for begin in range(0, len(line.payments) or 1, ENTRIES_A_PAGE):
            ids = line.payments[begin : begin + ENTRIES_A_PAGE]
            line_size = len(ids) or 1  # an unmatched booking names no payment
            is_full = size + line_size > ENTRIES_A_PAGE or len(page) == _LINES_A_PAGE
            if is_full or not named.isdisjoint(ids):
                yield page
                page = []
                named = set()
                size = 0
            page.append(replace(line, payments=ids))
            named.update(ids)
            size += line_size
    if page:
        yield page


def _order(report: BankReport) -> tuple[str, int]:
    """Return a report's sort key. A payment is debited before it can come back, and a batch may lack the
    payments that were rejected."""
    if report.outcome == BankOutcome.REJECTED:
        return "", 1
    if report.outcome not in _ACTIONS:  # the other reports may answer it
        return _LAST_DAY, 0
    if report.outcome != BankOutcome.DEBITED:
        return report.date, 3
    if report.whole_file:
        return report.date, 2
    return report.date, 0


class _Preview:
    """Finds what the ledger will make of each report."""

    def __init__(self, cluster: Asker, replies: Sequence[BankReply]) -> None:
        self._replies = replies
        self._days = LocalDays(cluster)
        self._bookings: dict[object, StatementBookings] = defaultdict(StatementBookings)
        self._money = LedgerClient(cluster).money
        self._matcher = Matcher(cluster, list(chain.from_iterable(reply.reports for reply in replies)))
        self._result = Reconciliation(", ".join(sorted({reply.kind for reply in replies})))
        self._entries: dict[object, list[object]] = defaultdict(list)  # see _number
        self._booking_keys: set[object] = set()  # to notice a debit that a statement repeats
        self._differing: dict[str, tuple[BankReport, Booking]] = {}  # by payment
        self._warnings: dict[str, list[str]] = defaultdict(list)  # likewise
        self._returns: dict[str, set[BookingKey]] = defaultdict(set)  # likewise, those that do not count
        self._rejections: dict[str, tuple[BankReport, bool]] = {}  # likewise, with whether it is new
        self._renumbered: dict[str, tuple[BankReport, int]] = {}  # likewise, with the former surplus
        self._listed: dict[str, ListedBookings] = {}  # by payout
        self._settled_lost: dict[str, set[lost_bookings.LostKey]] = {}  # by currency
        self._deducted: set[str] = set()  # the hashes of the payments that a restore has deducted

    def run(self) -> Reconciliation:
        """Take all reports, and then compare the payments that they name with the bank."""
        reports = []
        for file, reply in enumerate(self._replies):
            reports += [(report, file) for report in reply.reports]
        for report, file in sorted(reports, key=lambda pair: _order(pair[0])):
            if report.outcome == BankOutcome.UNKNOWN:
                self._result.unmatched.append(Unmatched(report, _NO_STATUS))
            elif match := self._matcher.match(report):
                self._take(report, file, match)
            else:
                self._result.ignored += 1

        self._list_differences()
        self._list_rejections()
        self._list_renumbered()

        for warnings in self._warnings.values():
            self._result.warnings += warnings
        self._result.unmatched = [
            replace(listed, report=self._days.localized(listed.report)) for listed in self._result.unmatched
        ]
        return self._result

    def _list_differences(self) -> None:
        for payment_id, (report, booking) in self._differing.items():
            payment = self._matcher.payment(payment_id)
            listed = self._listed_since(payment.payout)
            difference = listed.difference(payment, self._returns[payment_id])
            if difference and not listed.is_difference_accepted(payment):
                why = _why(difference.cause, payment, difference.transfers)
                self._list_payment(report, booking, payment, why, difference.transfers)

    def _list_renumbered(self) -> None:
        """List the bookings for which a statement has brought a further reference."""
        for payment_id, (report, surplus_before) in self._renumbered.items():
            payment = self._matcher.payment(payment_id)
            if TransferCount(payment.events).surplus_references() > surplus_before:
                why = _why(_ListingCause.RENUMBERED, payment)
                self._result.unmatched.append(
                    Unmatched(report, f"payment {payment_id} {why}", payment=payment)
                )

    def _list_rejections(self) -> None:
        """List the rejections of debited payments. The books have them in the payments' histories."""
        for payment_id, (report, is_new) in self._rejections.items():
            payment = self._matcher.payment(payment_id)
            is_late = (
                payment.state == PaymentState.PAID and late_rejection(payment_id, payment.events) is not None
            )
            if is_late and (is_new or payment_id in self._awaited):
                why = _why(_ListingCause.LATE, payment)
                self._result.unmatched.append(
                    Unmatched(report, f"payment {payment_id} {why}", payment=payment)
                )
            else:
                self._result.known += 1

    @cached_property
    def _awaited(self) -> set[str]:
        """The ids of the rejected payments that have yet to come back."""
        return {payment.id for payment in self._money.all_rejections()}

    def _listed_since(self, payout: str) -> ListedBookings:
        """Return what was listed and settled since a payout."""
        if payout not in self._listed:
            self._listed[payout] = ListedBookings(self._journal(payout), self._matcher.ids)
        return self._listed[payout]

    def _journal(self, since_payout: str = "") -> Iterator[ListedTransaction]:
        """Yield the transactions. For a user who may not read them, no report is settled."""
        with suppress(NoPermissionError):
            books = self._matcher.ids.books_of(since_payout) if since_payout else None
            yield from self._money.all_transactions(after=books.opened.serial if books else 0)

    def _take(self, report: BankReport, file: int, match: Match) -> None:
        """Count a report for each payment that it matches, or list it for the user."""
        booking = Booking(
            subject=match.subject,
            message=self._replies[file].kind[: len("camt.053")],
            day=report.date,
            reference=report.reference,
            amount=report.amount,
            is_duplicate=report.is_duplicate,
        )
        if match.why or match.is_outdated:
            number = (
                self._number(report, file, f"{match.subject} {exact(report.amount)}") if match.payout else 1
            )
            is_return = report.outcome == BankOutcome.RETURNED
            self._list(report, replace(booking, number=number, is_return=is_return), match)
            return
        if not match.payout:
            number = self._number(report, file, match.subject)
            self._list_lost(report, replace(booking, number=number, owner=match.owner))
            return

        action = _ACTIONS[report.outcome]
        local = self._days.localized(report)
        reason = _reason_of(local)
        by_number: dict[Booking, list[str]] = defaultdict(list)
        date = self._matcher.noon(local.date)
        for payment in match.payments:
            numbered = replace(booking, number=self._number(report, file, payment.id))
            bookings = self._bookings[file, report.statement, payment.id, action]
            numbered = bookings.identify(PaymentEvent(action, date, numbered), local, payment.events)
            booking_key = (file, report.statement, payment.id, action, numbered)
            if action == JournalAction.DEBIT and booking_key in self._booking_keys:
                repeated = replace(numbered, number=numbered.number + 1)
                self._list_uncounted(report, repeated, payment, _why(_ListingCause.REPEATED, payment))
            elif self._count(report, PaymentEvent(action, date, numbered), payment, reason):
                by_number[numbered].append(payment.id)
            self._booking_keys.add(booking_key)

        for numbered, ids in by_number.items():
            self._result.lines.append(BankLine(BankAction(action), match.payout, ids, numbered, reason, date))

    def _number(self, report: BankReport, file: int, subject: str) -> int:
        """Return which of the payment's debits, or returns, of that day in that statement the report is."""
        if not report.date:
            return 1
        entries = self._entries[file, report.statement, subject, report.outcome, report.date]
        entry = report.reference or report.entry
        if entry not in entries:
            entries.append(entry)
        return min(entries.index(entry) + 1, MAX_HISTORY)

    def _count(self, report: BankReport, event: PaymentEvent, payment: ListedPayment, reason: str) -> bool:
        """Note what a report changes for one payment. Return whether the ledger must store it."""
        assert event.booking is not None
        count = TransferCount(payment.events)
        is_new = not count.has(event)
        kind = JournalEntryKind.NOTED
        if is_new:
            kind = count.add(event, payment.state).kind
            if why := self._obstacle(event, payment, kind):
                self._list_uncounted(report, event.booking, payment, why)
                return False

        state = STATE_AFTER_ENTRY.get(kind, payment.state)
        action = payment.action if kind == JournalEntryKind.NOTED else event.action
        self._matcher.update(replace(payment, state=state, action=action, history=count.history))
        is_rejection = event.action == JournalAction.REJECT
        if is_new and payment.events and count.surplus_references():
            self._renumbered.setdefault(
                payment.id, (report, TransferCount(payment.events).surplus_references())
            )
        if not is_rejection and count.difference():
            self._differing[payment.id] = (report, event.booking)

        if is_rejection and state == PaymentState.PAID:
            self._note_rejection(report, payment, is_new=is_new, is_debited=count.is_debited)
        elif _changes_nothing(payment, kind):
            self._result.known += 1
        else:
            change = PaymentChange(
                id=payment.id,
                payout=payment.payout,
                owner=payment.owner,
                amount=payment.amount,
                currency=payment.currency,
                state=state,
                action=event.action,
                reason=reason,
                kind=kind,
            )
            self._result.changes.append(change)
            if _lowers_owed(payment, kind):
                self._warnings[payment.id].append(_overpayment(payment))
            elif event.action == JournalAction.RETURN and self._warnings[payment.id]:
                self._warnings[payment.id].pop()  # the overpayment has come back
        return is_new

    def _note_rejection(
        self, report: BankReport, payment: ListedPayment, *, is_new: bool, is_debited: bool
    ) -> None:
        """Handle a rejection that leaves its payment paid."""
        if is_debited:  # a later report may have the return
            self._rejections.setdefault(payment.id, (report, is_new))
        elif not is_new and self._listed_since(payment.payout).is_difference_accepted(payment):
            self._result.known += 1
        else:
            why = _why(DifferenceCause.BY_HAND, payment, transfers=-1)
            self._result.unmatched.append(Unmatched(report, f"payment {payment.id} {why}", payment=payment))

    def _obstacle(self, event: PaymentEvent, payment: ListedPayment, kind: JournalEntryKind) -> str:
        """Return why a new report must not be recorded for a payment; "" if it may be."""
        if len(payment.events) >= MAX_HISTORY:
            return f"already has {MAX_HISTORY} changes: settle it by hand"
        if _changes_nothing(payment, kind):
            return ""
        if payment.may_be_repaid and (event.action != JournalAction.DEBIT or _lowers_owed(payment, kind)):
            return _why(_ListingCause.RESTORED, payment)
        if _lowers_owed(payment, kind) and self._matcher.is_deducted(payment):
            return _why(_ListingCause.DEDUCTED, payment)
        return ""

    def _list(self, report: BankReport, booking: Booking, match: Match) -> None:
        """List a report that does not fit. The books keep it if it is a booking that names a payout."""
        payment = match.payments[0] if match.payments else None
        if payment and booking.is_return:
            self._returns[payment.id].add(BookingKey.of(booking))

        if not match.payout:
            self._result.unmatched.append(Unmatched(report, match.why))
            return
        if match.is_outdated or self._listed_since(match.payout).is_settled(booking, payment):
            self._result.known += 1
            return

        why = match.why
        if payment and match.may_have_fee:
            fee = self._listed_since(match.payout).fee_to_deduct(booking, payment)
            why += f": {fee_advice(payment, fee)}"
        if report.date and report.outcome != BankOutcome.DUPLICATE:
            self._keep(match.payout, booking, why)
        only_payment = payment if len(match.payments) == 1 else None
        self._result.unmatched.append(Unmatched(report, why, _difference_of(report, payment), only_payment))

    def _list_lost(self, report: BankReport, booking: Booking) -> None:
        """List and keep a booking of a payout that the books lack."""
        booking = replace(booking, is_return=report.outcome == BankOutcome.RETURNED)
        if report.currency not in self._settled_lost:
            journal = self._journal()
            relevant = [
                transaction
                for transaction in journal
                if lost_bookings.is_relevant(transaction, report.currency)
            ]
            self._settled_lost[report.currency] = lost_bookings.settled_bookings(relevant, self._matcher.ids)
            self._deducted |= lost_bookings.deducted_by_restore(relevant)
        is_deducted = not booking.is_return and hash_in(booking.subject) in self._deducted
        if is_deducted or lost_bookings.key_of(booking) in self._settled_lost[report.currency]:
            self._result.known += 1
            return

        difference = f"-{report.amount}" if booking.is_return else report.amount
        why = lost_advice(booking, self._matcher.ids)
        if booking.owner:
            why = f"it is for {owner_label(booking.owner)}, but {why}"
        self._result.unmatched.append(Unmatched(report, why, difference))
        self._keep("", booking, "the books lack its payout", report.currency)

    def _list_uncounted(self, report: BankReport, booking: Booking, payment: ListedPayment, why: str) -> None:
        """List a payment's booking that must not count, unless the user has settled it."""
        is_debit = report.outcome == BankOutcome.DEBITED
        booking = replace(booking, subject=payment.id, amount=payment.amount, is_return=not is_debit)
        if self._listed_since(payment.payout).is_settled(booking, payment):
            self._result.known += 1
        else:
            self._list_payment(report, booking, payment, why, 1 if is_debit else -1)

    def _list_payment(
        self, report: BankReport, booking: Booking, payment: ListedPayment, why: str, transfers: int
    ) -> None:
        """List and keep a payment's booking. transfers: how many more the bank may have made."""
        why = f"payment {payment.id} {why}"
        difference = f"{Decimal(payment.amount) * transfers:f}"
        self._result.unmatched.append(Unmatched(report, why, difference, payment))
        self._keep(payment.payout, replace(booking, subject=payment.id, amount=payment.amount), why)

    def _keep(self, payout: str, booking: Booking, why: str, currency: str = "") -> None:
        reason = why.encode()[:MAX_REASON_BYTES].decode(errors="ignore")
        date = self._matcher.noon(booking.day)
        self._result.lines.append(BankLine(BankAction.UNMATCHED, payout, [], booking, reason, date, currency))


def _difference_of(report: BankReport, payment: ListedPayment | None) -> str:
    """Return how much more than the books the bank has paid because of a report that does not count."""
    if report.outcome == BankOutcome.DEBITED:
        return report.amount
    if report.outcome != BankOutcome.RETURNED or not report.amount:
        return ""
    if payment and payment.state == PaymentState.RETURNED and payment.action == JournalAction.TAKE_BACK:
        return f"{Decimal(payment.amount) - Decimal(report.amount):f}"
    return f"-{report.amount}"


def _lowers_owed(payment: ListedPayment, kind: JournalEntryKind) -> bool:
    if kind == JournalEntryKind.PAID:
        return payment.state.is_owed_again
    return kind == JournalEntryKind.OVERPAID


def _changes_nothing(payment: ListedPayment, kind: JournalEntryKind) -> bool:
    if kind == JournalEntryKind.RETURNED:
        return payment.state == PaymentState.RETURNED
    return kind == JournalEntryKind.NOTED


def _reason_of(report: BankReport) -> str:
    if report.reason:
        return report.reason
    if report.date:
        return f"{report.outcome} by the bank on {report.date}"
    return f"{report.outcome} by the bank"


def _overpayment(payment: ListedPayment) -> str:
    return (
        f"the bank has debited payment {payment.id}, which was already {payment.state}, so "
        f"{owner_label(payment.owner)} is owed {payment.amount} {payment.currency} less. If the money comes "
        f"back without the payment's id, {return_advice()}"
    )


def _why(cause: DifferenceCause | _ListingCause, payment: ListedPayment, transfers: int = 0) -> str:
    """Return the text that follows "payment ID". transfers: how many more the bank's reports have."""
    match cause:
        case DifferenceCause.DUPLICATE:
            text = (
                "came back as a duplicate, but no second debit is known: read the earlier statements, "
                f"or ask the bank whether the first transfer has arrived. If so, {confirm_advice()}"
            )
        case DifferenceCause.REFERENCES:
            text = (
                "has another booking of that day with another reference: read a statement that has "
                "the whole day"
            )
        case DifferenceCause.UNDATED:
            text = (
                "was reconciled before that day, so this may be a second debit: read the earlier "
                "statement again"
            )
        case DifferenceCause.BY_HAND:
            text = by_hand_advice(payment, transfers)
        case _ListingCause.REPEATED:
            fix = worded("deduct it with `money adjust`", page="add a deduction")
            text = (
                f"is debited twice under one reference: ask the bank. If it has paid twice, {fix}; "
                f"otherwise {keep_advice(payment)}"
            )
        case _ListingCause.LATE:
            text = f"is rejected although it was debited, so {late_rejection_advice()}"
        case _ListingCause.RENUMBERED:
            text = (
                "has another reference in another statement of that day, and counts once: if the bank has "
                "booked it twice, read one statement that has both"
            )
        case _ListingCause.DEDUCTED:
            text = (
                "is debited, and the same amount was deducted by hand: to record the debit instead, "
                "reverse the deduction and read this file again"
            )
        case _ListingCause.RESTORED:
            text = (
                "is older than a list from which its owner's balance was restored: correct the balance "
                f"by hand only if it lacks this booking; otherwise {keep_advice(payment)}"
            )
        case _:
            assert_never(cause)
    return text
