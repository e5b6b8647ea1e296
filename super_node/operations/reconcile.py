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
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.money.bank_commands import MAX_HISTORY, counts_without_booking
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import ENTRIES_A_PAGE, Booking
from super_node.ledger.money.journal_kinds import EntryKind, JournalAction
from super_node.ledger.money.payment_states import STATE_AFTER_ENTRY, PaymentState
from super_node.ledger.money.transfer_count import DifferenceCause, PaymentEvent, TransferCount
from super_node.operations.bank_matching import Match, Matcher, lost_advice, return_it
from super_node.operations.payouts.runs import ChangedError
from super_node.pay import bank_archives
from super_node.pay.bank_replies import BankReply, Report
from super_node.runtime.asking import Asker, OldRulesError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label, worded

_LINES_A_PAGE = 100  # each becomes a transaction, and a command must not block the worker
_ACTIONS: dict[str, Any] = {
    "debited": JournalAction.DEBIT,
    "rejected": JournalAction.REJECT,
    "returned": JournalAction.RETURN,
}


class Change(msgspec.Struct, frozen=True):
    """A payment that the reply changes. action: debit, reject or return. kind: of the entry."""

    id: str
    payout: str
    owner: str
    amount: str
    currency: str
    state: str
    action: str
    reason: str
    kind: str


class Unmatched(msgspec.Struct, frozen=True):
    """A report that the balances do not reflect, and why. difference: how much more than the books the bank
    may have paid because of it; "" if the report does not say."""

    report: Report
    why: str
    difference: str = ""


class Reconciliation(msgspec.Struct):
    """kind: the ISO 20022 messages. known: how many payments already had the reported state. ignored: how
    many reports are about pending transfers or other income. lines: what the ledger receives."""

    kind: str
    changes: list[Change] = []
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
    most_bytes: int = bank_archives.MOST_BYTES,
    progress: Progress = quiet,
) -> Reconciliation:
    """Record what a bank's reply, or a zip archive of replies, reports. Raises BankReplyError and
    ClusterError.

    reviewed: record only changes with this fingerprint. most_bytes: of an unpacked archive."""
    progress("reading the bank's reply", 0, 0)
    found = _Preview(cluster, bank_archives.read_replies(content, most_bytes)).run()
    if found.changes and reviewed not in (None, found.fingerprint):
        raise ChangedError("the payments have changed since the preview: check it again")
    if not dry_run:
        try:
            pages = [*_pages(found.lines)]
            for done, page in enumerate(pages, 1):
                cluster.ask("MONEY", "BANK", msgspec.json.encode(page).decode())
                progress("recording", done, len(pages))
        except OldRulesError:
            _record_states(cluster, found.changes)
    return found


def _pages(lines: Sequence[BankLine]) -> Iterator[list[BankLine]]:
    """Yield the lines of each command, which may name a payment only once."""
    page: list[BankLine] = []
    named: set[str] = set()
    size = 0
    for line in lines:
        for begin in range(0, len(line.payments) or 1, ENTRIES_A_PAGE):
            ids = line.payments[begin : begin + ENTRIES_A_PAGE]
            is_full = size + (len(ids) or 1) > ENTRIES_A_PAGE or len(page) == _LINES_A_PAGE
            if is_full or not named.isdisjoint(ids):
                yield page
                page, named, size = [], set(), 0
            page.append(replace(line, payments=ids))
            named.update(ids)
            size += len(ids) or 1
    if page:
        yield page


def _record_states(cluster: Asker, changes: Sequence[Change]) -> None:
    """Record the changes in a cluster that still has the rules of 0.10.0, and so stores no bookings."""
    batches: dict[tuple[str, str], list[str]] = defaultdict(list)
    for each in changes:
        batches[each.action, each.reason].append(each.id)
    for (action, reason), ids in batches.items():
        for begin in range(0, len(ids), ENTRIES_A_PAGE):
            cluster.ask("MONEY", "RECONCILE", action, reason, *ids[begin : begin + ENTRIES_A_PAGE])


def _order(report: Report) -> tuple[str, int]:
    """A payment is debited before it can come back, and a batch may lack the payments that were rejected."""
    if report.outcome == "debited":
        return report.date, 2 if report.whole_file else 0
    return ("", 1) if report.outcome == "rejected" else (report.date, 3)


class _Preview:
    """Finds what the ledger will make of each report."""

    def __init__(self, cluster: Asker, replies: Sequence[BankReply]) -> None:
        self._replies = replies
        self._matcher = Matcher(cluster, [report for each in replies for report in each.reports])
        self._found = Reconciliation(", ".join(sorted({each.kind for each in replies})))
        self._entries: dict[object, list[object]] = defaultdict(list)  # see _number
        self._seen: set[object] = set()
        self._latest: dict[str, tuple[Report, Booking, TransferCount]] = {}  # by payment
        self._warnings: dict[str, list[str]] = defaultdict(list)  # likewise
        self._taken_back: set[str] = set()  # payments returned by hand, whose return is listed

    def run(self) -> Reconciliation:
        """Take all reports, and then compare the payments that they name with the bank."""
        reports = [(report, file) for file, each in enumerate(self._replies) for report in each.reports]
        for report, file in sorted(reports, key=lambda each: _order(each[0])):
            if match := self._matcher.match(report):
                self._take(report, file, match)
            else:
                self._found.ignored += 1
        for payment_id, (report, booking, count) in self._latest.items():
            payment = self._matcher.payment(payment_id)
            difference = count.difference()
            if difference == (1, "by hand") and payment_id in self._taken_back:
                why = f"payment {payment_id} was returned by hand, as the other listed report suggests"
                self._found.unmatched.append(Unmatched(report, why, payment.amount))
            elif difference:
                self._list_payment(report, booking, payment, _why(difference.cause), difference.transfers)
        self._found.warnings = [each for its in self._warnings.values() for each in its]
        return self._found

    def _take(self, report: Report, file: int, match: Match) -> None:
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
        reason = (
            report.reason or f"{report.outcome} by the bank {report.date and f'on {report.date}'}".strip()
        )
        by_number: dict[Booking, list[str]] = defaultdict(list)
        date = self._matcher.noon(report.date)
        for payment in match.payments:
            numbered = replace(booking, number=self._number(report, file, payment.id))
            seen = file, report.statement, payment.id, action, numbered
            if action == JournalAction.DEBIT and seen in self._seen:
                further = replace(numbered, number=numbered.number + 1)
                self._list_payment(report, further, payment, _why("repeated"), 1)
            elif self._count(report, PaymentEvent(action, date, numbered), payment, reason):
                by_number[numbered].append(payment.id)
            self._seen.add(seen)
        for numbered, ids in by_number.items():
            self._found.lines.append(BankLine(action, match.payout, ids, numbered, reason, date))

    def _number(self, report: Report, file: int, subject: str) -> int:
        """Return which of the payment's debits, or returns, of that day in that statement the report is."""
        if not report.date:
            return 1
        entries = self._entries[file, report.statement, subject, report.outcome, report.date]
        entry = report.reference or report.entry
        if entry not in entries:
            entries.append(entry)
        return min(entries.index(entry) + 1, MAX_HISTORY)

    def _count(self, report: Report, event: PaymentEvent, payment: ListedPayment, reason: str) -> bool:
        """Note what a report changes for one payment. Return whether the ledger must store it."""
        assert event.booking is not None
        count = TransferCount(payment.events)
        is_new, kind = not count.has(event), EntryKind.NOTED
        if is_new:
            kind = count.add(event, payment.state).kind
            if why := self._obstacle(event, payment, kind):
                self._list_payment(
                    report, event.booking, payment, why, 1 if event.action == JournalAction.DEBIT else -1
                )
                return False
        state = STATE_AFTER_ENTRY[kind] if kind in (EntryKind.PAID, EntryKind.RETURNED) else payment.state
        self._matcher.update(replace(payment, state=state, history=count.history))
        if event.action != JournalAction.REJECT:
            self._latest[payment.id] = report, event.booking, count
        if (
            event.action == JournalAction.REJECT
            and state == PaymentState.PAID
            and (is_new or not count.is_debited)
        ):
            why = _why("debited" if count.is_debited else DifferenceCause.BY_HAND)
            self._found.unmatched.append(Unmatched(report, f"payment {payment.id} {why}"))
        elif kind == EntryKind.NOTED or (
            kind == EntryKind.RETURNED and payment.state == PaymentState.RETURNED
        ):
            self._found.known += 1
        else:
            figures = payment.id, payment.payout, payment.owner, payment.amount, payment.currency
            self._found.changes.append(Change(*figures, state, event.action, reason, kind))
            if _lowers_owed(payment, kind):
                self._warnings[payment.id].append(_overpayment(payment))
            elif event.action == JournalAction.RETURN:
                del self._warnings[payment.id][-1:]
        return is_new

    def _obstacle(self, event: PaymentEvent, payment: ListedPayment, kind: str) -> str:
        """Return why a new report must not be recorded for a payment; "" if it may be."""
        if len(payment.events) >= MAX_HISTORY:
            return f"already has {MAX_HISTORY} changes: settle it by hand"
        if kind == EntryKind.NOTED or (kind == EntryKind.RETURNED and payment.state == PaymentState.RETURNED):
            return ""
        if not payment.takes_bookings and not counts_without_booking(
            event.action, payment.state, payment.events
        ):
            return f"is {payment.state}: read this file again when every node has release 0.11.0"
        if payment.may_be_repaid and (event.action != JournalAction.DEBIT or _lowers_owed(payment, kind)):
            return _why("restored")
        if _lowers_owed(payment, kind) and self._matcher.is_deducted(payment):
            return _why("deducted")
        return ""

    def _list(self, report: Report, booking: Booking, match: Match) -> None:
        """List a report that does not fit. The books keep it if it is a booking that names a payout."""
        sign = {"debited": "", "returned": "-"}.get(report.outcome)
        difference = sign + report.amount if match.payout and report.amount and sign is not None else ""
        if report.outcome != "debited" and any(
            each.action == JournalAction.TAKE_BACK for each in match.payments
        ):
            self._taken_back.add(match.subject)
        elif match.payout and report.date:
            self._keep(match.payout, booking, match.why)
        self._found.unmatched.append(Unmatched(report, match.why, difference))

    def _list_lost(self, report: Report, booking: Booking) -> None:
        """List and keep a booking of a payout that the books lack."""
        booking = replace(booking, is_return=report.outcome == "returned")
        difference = f"-{report.amount}" if booking.is_return else report.amount
        why = lost_advice(booking)
        if booking.owner:
            why = f"it is for {owner_label(booking.owner)}, but {why}"
        self._found.unmatched.append(Unmatched(report, why, difference))
        self._keep("", booking, "the books lack its payout", report.currency)

    def _list_payment(
        self, report: Report, booking: Booking, payment: ListedPayment, why: str, transfers: int
    ) -> None:
        why, difference = f"payment {payment.id} {why}", f"{Decimal(payment.amount) * transfers:f}"
        self._found.unmatched.append(Unmatched(report, why, difference))
        self._keep(payment.payout, replace(booking, subject=payment.id, amount=payment.amount), why)

    def _keep(self, payout: str, booking: Booking, why: str, currency: str = "") -> None:
        reason = why.encode()[:MAX_REASON_BYTES].decode(errors="ignore")
        date = self._matcher.noon(booking.day)
        self._found.lines.append(BankLine(BankAction.UNMATCHED, payout, [], booking, reason, date, currency))


def _lowers_owed(payment: ListedPayment, kind: str) -> bool:
    return kind == EntryKind.OVERPAID or (
        kind == PaymentState.PAID and payment.state in (PaymentState.RETURNED, PaymentState.CANCELLED)
    )


def _overpayment(payment: ListedPayment) -> str:
    return (
        f"the bank has debited payment {payment.id}, which was already {payment.state}, so "
        f"{owner_label(payment.owner)} is owed {payment.amount} {payment.currency} less. If the money comes "
        f"back without the payment's id, {return_it()}"
    )


def _why(cause: DifferenceCause | Literal["repeated", "debited", "deducted", "restored"]) -> str:
    """Return the text that follows "payment ID"."""
    deduct = worded("deduct it with `money adjust`", page="add a deduction")
    correct = worded("use `money confirm --reason` or `money return`", page="mark it as paid or returned")
    return {
        "duplicate": "came back as a duplicate, but no second debit is known: read the earlier statements, "
        "or ask the bank whether the first transfer has arrived",
        "references": "has another booking of that day with another reference: read a statement that has "
        "the whole day",
        "undated": "was reconciled before that day, so this may be a second debit: read the earlier "
        "statement again",
        "by hand": f"was changed by hand, and the bank reports otherwise: if the bank is right, {correct}",
        "repeated": f"is debited twice under one reference: ask the bank, or {deduct}",
        "debited": "has been debited, so this concerns another upload",
        "deducted": "is debited, and the same amount was deducted by hand: to record the debit instead, "
        "reverse the deduction and read this file again",
        "restored": "is older than a list from which its owner's balance was restored: correct the balance "
        "by hand only if it lacks this booking",
    }[cause]
