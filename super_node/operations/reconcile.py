"""Matches a bank's reply with the payments in the books, and records what the bank has done.

A report counts only if it names a payment or a file by its id, and its amount agrees. It is then new or
known, as ledger/money/transfer_count.py decides. Everything else is listed for the user. Replies may be read
in any order, and more than once.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from decimal import Decimal
from enum import StrEnum
from itertools import chain
from typing import assert_never

import msgspec
from msgspec.structs import replace

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.money.bank_commands import MAX_HISTORY, counts_without_booking
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import ENTRIES_A_PAGE, Booking
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import STATE_AFTER_ENTRY, PaymentState
from super_node.ledger.money.transfer_count import Difference, DifferenceCause, PaymentEvent, TransferCount
from super_node.ledger_client import LedgerClient
from super_node.operations.bank_ids import switch_advice
from super_node.operations.bank_matching import Match, Matcher, lost_advice, return_advice
from super_node.operations.booking_days import LocalDays, StatementBookings
from super_node.operations.payouts.runs import ChangedError
from super_node.pay import bank_archives
from super_node.pay.bank_replies import MAX_BYTES, BankOutcome, BankReply, BankReport
from super_node.runtime.asking import Asker, OldRulesError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label, worded

_LINES_A_PAGE = 100  # each becomes a transaction, and a command must not block the worker
_NO_STATUS = (
    "the booking has no standard status, so it may not be final: ask the bank for a statement with statuses, "
    "or settle its payment by hand"
)
_ACTIONS = {
    BankOutcome.DEBITED: JournalAction.DEBIT,
    BankOutcome.REJECTED: JournalAction.REJECT,
    BankOutcome.RETURNED: JournalAction.RETURN,
}


class _ListingCause(StrEnum):
    """Why a report about a payment is listed for the user, apart from the ledger's DifferenceCause."""

    REPEATED = "repeated"
    DEBITED = "debited"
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
    may have paid because of it; "" if the report does not say."""

    report: BankReport
    why: str
    difference: str = ""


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
    try:
        for done, page in enumerate(pages, 1):
            LedgerClient(cluster).money.bank(page)
            progress("recording", done, len(pages))
    except OldRulesError:
        _record_before_rules_11(cluster, reconciliation.changes)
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


def _record_before_rules_11(cluster: Asker, changes: Sequence[PaymentChange]) -> None:
    """Record the changes in a cluster that still has the rules of 0.10.0, and so stores no bookings."""
    batches: dict[tuple[JournalAction, str], list[str]] = defaultdict(list)
    for change in changes:
        batches[change.action, change.reason].append(change.id)
    for (action, reason), payment_ids in batches.items():
        LedgerClient(cluster).money.reconcile(BankAction(action), reason, payment_ids)


def _order(report: BankReport) -> tuple[str, int]:
    """Return a report's sort key. A payment is debited before it can come back, and a batch may lack the
    payments that were rejected."""
    if report.outcome == BankOutcome.REJECTED:
        return "", 1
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
        self._matcher = Matcher(cluster, list(chain.from_iterable(reply.reports for reply in replies)))
        self._result = Reconciliation(", ".join(sorted({reply.kind for reply in replies})))
        self._entries: dict[object, list[object]] = defaultdict(list)  # see _number
        self._booking_keys: set[object] = set()  # to notice a debit that a statement repeats
        self._latest: dict[str, tuple[BankReport, Booking, TransferCount]] = {}  # by payment
        self._warnings: dict[str, list[str]] = defaultdict(list)  # likewise
        self._taken_back: set[str] = set()  # payments returned by hand, whose return is listed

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

        for payment_id, (report, booking, count) in self._latest.items():
            payment = self._matcher.payment(payment_id)
            difference = count.difference()
            if difference == Difference(1, DifferenceCause.BY_HAND) and payment_id in self._taken_back:
                why = f"payment {payment_id} was returned by hand, as the other listed report suggests"
                self._result.unmatched.append(Unmatched(report, why, payment.amount))
            elif difference:
                self._list_payment(report, booking, payment, _why(difference.cause), difference.transfers)

        for warnings in self._warnings.values():
            self._result.warnings += warnings
        self._result.unmatched = [
            replace(listed, report=self._days.localized(listed.report)) for listed in self._result.unmatched
        ]
        if any(self._matcher.ids.shows_lost_switch(report) for report, _file in reports):
            self._result.warnings.append(
                f"this cluster has used its own ids, but a restore has lost that setting: {switch_advice()}"
            )
        return self._result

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
        if match.why:
            self._list(report, booking, match)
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
            numbered = bookings.identify(PaymentEvent(action, date, numbered), local.date, payment.events)
            booking_key = (file, report.statement, payment.id, action, numbered)
            if action == JournalAction.DEBIT and booking_key in self._booking_keys:
                repeated = replace(numbered, number=numbered.number + 1)
                self._list_payment(report, repeated, payment, _why(_ListingCause.REPEATED), transfers=1)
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
                transfers = 1 if event.action == JournalAction.DEBIT else -1
                self._list_payment(report, event.booking, payment, why, transfers)
                return False

        state = STATE_AFTER_ENTRY.get(kind, payment.state)
        self._matcher.update(replace(payment, state=state, history=count.history))
        is_rejection = event.action == JournalAction.REJECT
        if not is_rejection:
            self._latest[payment.id] = (report, event.booking, count)

        if is_rejection and state == PaymentState.PAID and (is_new or not count.is_debited):
            why = _why(_ListingCause.DEBITED if count.is_debited else DifferenceCause.BY_HAND)
            self._result.unmatched.append(Unmatched(report, f"payment {payment.id} {why}"))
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

    def _obstacle(self, event: PaymentEvent, payment: ListedPayment, kind: JournalEntryKind) -> str:
        """Return why a new report must not be recorded for a payment; "" if it may be."""
        if len(payment.events) >= MAX_HISTORY:
            return f"already has {MAX_HISTORY} changes: settle it by hand"
        if _changes_nothing(payment, kind):
            return ""
        if not payment.takes_bookings and not counts_without_booking(
            event.action, payment.state, payment.events
        ):
            return f"is {payment.state}: read this file again when every node has release 0.11.0"
        if payment.may_be_repaid and (event.action != JournalAction.DEBIT or _lowers_owed(payment, kind)):
            return _why(_ListingCause.RESTORED)
        if _lowers_owed(payment, kind) and self._matcher.is_deducted(payment):
            return _why(_ListingCause.DEDUCTED)
        return ""

    def _list(self, report: BankReport, booking: Booking, match: Match) -> None:
        """List a report that does not fit. The books keep it if it is a booking that names a payout."""
        difference = ""
        if match.payout and report.amount:
            if report.outcome == BankOutcome.DEBITED:
                difference = report.amount
            elif report.outcome == BankOutcome.RETURNED:
                difference = f"-{report.amount}"

        was_taken_back = any(payment.action == JournalAction.TAKE_BACK for payment in match.payments)
        if report.outcome != BankOutcome.DEBITED and was_taken_back:
            self._taken_back.add(match.subject)
        elif match.payout and report.date:
            self._keep(match.payout, booking, match.why)
        self._result.unmatched.append(Unmatched(report, match.why, difference))

    def _list_lost(self, report: BankReport, booking: Booking) -> None:
        """List and keep a booking of a payout that the books lack."""
        booking = replace(booking, is_return=report.outcome == BankOutcome.RETURNED)
        difference = f"-{report.amount}" if booking.is_return else report.amount
        why = lost_advice(booking, self._matcher.ids)
        if booking.owner:
            why = f"it is for {owner_label(booking.owner)}, but {why}"
        self._result.unmatched.append(Unmatched(report, why, difference))
        self._keep("", booking, "the books lack its payout", report.currency)

    def _list_payment(
        self, report: BankReport, booking: Booking, payment: ListedPayment, why: str, transfers: int
    ) -> None:
        """List and keep a payment's booking. transfers: how many more the bank may have made."""
        why = f"payment {payment.id} {why}"
        difference = f"{Decimal(payment.amount) * transfers:f}"
        self._result.unmatched.append(Unmatched(report, why, difference))
        self._keep(payment.payout, replace(booking, subject=payment.id, amount=payment.amount), why)

    def _keep(self, payout: str, booking: Booking, why: str, currency: str = "") -> None:
        reason = why.encode()[:MAX_REASON_BYTES].decode(errors="ignore")
        date = self._matcher.noon(booking.day)
        self._result.lines.append(BankLine(BankAction.UNMATCHED, payout, [], booking, reason, date, currency))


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


def _why(cause: DifferenceCause | _ListingCause) -> str:
    """Return the text that follows "payment ID"."""
    match cause:
        case DifferenceCause.DUPLICATE:
            text = (
                "came back as a duplicate, but no second debit is known: read the earlier statements, "
                "or ask the bank whether the first transfer has arrived"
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
            fix = worded("use `money confirm --reason` or `money return`", page="mark it as paid or returned")
            text = f"was changed by hand, and the bank reports otherwise: if the bank is right, {fix}"
        case _ListingCause.REPEATED:
            fix = worded("deduct it with `money adjust`", page="add a deduction")
            text = f"is debited twice under one reference: ask the bank, or {fix}"
        case _ListingCause.DEBITED:
            text = "has been debited, so this concerns another upload"
        case _ListingCause.DEDUCTED:
            text = (
                "is debited, and the same amount was deducted by hand: to record the debit instead, "
                "reverse the deduction and read this file again"
            )
        case _ListingCause.RESTORED:
            text = (
                "is older than a list from which its owner's balance was restored: correct the balance "
                "by hand only if it lacks this booking"
            )
        case _:
            assert_never(cause)
    return text
