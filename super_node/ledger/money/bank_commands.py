"""The commands that record what a bank reports. operations/reconcile.py matches the reports with payments."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import Annotated

from msgspec.structs import replace

from super_node.commands import ANY, WRITE, Arguments, Error, RefusedError
from super_node.ledger import arguments
from super_node.ledger.arguments import Reason, json_named
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import handler
from super_node.ledger.money import booking, journal
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.book_arguments import book_of, known_payment, payment_exported_as
from super_node.ledger.money.book_commands import post_changes
from super_node.ledger.money.books import BookedPayment
from super_node.ledger.money.journal import ENTRIES_A_PAGE, JournalEntry
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import OWED_AGAIN_STATES, STATE_AFTER_ENTRY, PaymentState
from super_node.ledger.money.transfer_count import PaymentEvent, ReportEffect, TransferCount
from super_node.ledger.state import Context, Ledger

MAX_HISTORY = 50  # transactions of one payment, after which it takes no further report
_MEAN_YEAR_MS = 146_097 * DAY_MS // 400  # of the Gregorian calendar
_MARGIN_MS = 2 * DAY_MS  # a year begins within 1.25 days of its mean date, and a time zone adds 14 hours

_bank = partial(handler, kind=WRITE, group="rewards", admin=True, bulk=True, nested=False)

_BankLines = Annotated[list[BankLine], json_named("lines", list[BankLine])]
_Effects = list[tuple[BookedPayment, ReportEffect]]


@_bank(
    "MONEY BANK lines",
    granted_with="money|reconcile",
    help="Records a bank's bookings for up to 500 payments, and returns how many lines were new",
)
def record_bookings(ledger: Ledger, context: Context, lines: _BankLines) -> int:
    """All lines are checked before the first line is recorded.

    A stored file can have a payment's plain id, so the lines may name a payment twice. The lines with the
    plain id are therefore recorded after the others."""
    if sum(max(len(line.payments), 1) for line in lines) > ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give at most {ENTRIES_A_PAGE} payments")

    by_booked_id = []
    by_plain_id = []
    for line in lines:
        payment = payment_exported_as(ledger, context, line.booking.subject)
        if payment and payment.payout == line.payout:
            by_plain_id.append(replace(line, booking=replace(line.booking, subject=payment.id)))
        else:
            by_booked_id.append(line)

    _checked_effects(ledger, context, by_plain_id)
    return _record_lines(ledger, context, by_booked_id) + _record_lines(ledger, context, by_plain_id)


def _checked_effects(ledger: Ledger, context: Context, lines: list[BankLine]) -> list[_Effects]:
    """Return the effects of each line. Raises RefusedError unless all lines can be recorded."""
    effects_by_line = [_effects_of(ledger, context, line) for line in lines]

    entries = []
    for effects in effects_by_line:
        entries += [_entry(ledger, payment, effect.kind) for payment, effect in effects]
    if len({entry.payment for entry in entries}) < len(entries):
        raise RefusedError("ERR name each payment only once")
    if any(entry.lowers_owed for entry in entries):
        booking.require_no_unfinished_payout(ledger)
    return effects_by_line


def _record_lines(ledger: Ledger, context: Context, lines: list[BankLine]) -> int:
    """Return how many lines were new. Raises RefusedError before it records any line."""
    effects_by_line = _checked_effects(ledger, context, lines)

    new_lines = 0
    for line, effects in zip(lines, effects_by_line, strict=True):
        if line.action == BankAction.UNMATCHED and (line.payout, line.booking) not in ledger.books.unmatched:
            _record_unmatched(ledger, context, line)
            new_lines += 1
        elif effects:
            _record_effects(ledger, context, line, effects)
            new_lines += 1
    return new_lines


def _effects_of(ledger: Ledger, context: Context, line: BankLine) -> _Effects:
    """Return what a line changes for each payment that does not have it yet. Raises RefusedError."""
    is_unmatched = line.action == BankAction.UNMATCHED
    may_lack_payout = is_unmatched and line.currency != "" and line.booking.amount != ""
    if line.payout or not may_lack_payout:
        book_of(ledger, line.payout.encode())
    if line.booking.owner:
        arguments.owner_id(line.booking.owner.encode())
    arguments.reason(line.reason.encode())

    event = PaymentEvent(JournalAction(line.action), line.date or context.at_ms, line.booking)
    effects = []
    for payment_id in line.payments:
        payment = known_payment(ledger, context, payment_id.encode())
        if payment.payout != line.payout or is_unmatched:
            raise RefusedError(f"ERR payment {payment.id} does not belong in its line")

        count = TransferCount(payment.events())
        if count.has(event):
            continue
        if len(payment.history) >= MAX_HISTORY:
            raise RefusedError(f"ERR payment {payment.id} has {MAX_HISTORY} changes: settle it by hand")
        effects.append((payment, count.add(event, payment.state)))
    return effects


def _entry(ledger: Ledger, payment: BookedPayment, kind: JournalEntryKind) -> JournalEntry:
    if kind == JournalEntryKind.OVERPAID:
        return payment.entry(kind, debit=BookAccount.OWED, credit=BookAccount.PAID)
    if kind == JournalEntryKind.REFUNDED:
        return payment.entry(kind, debit=BookAccount.PAID, credit=BookAccount.OWED)
    if kind == JournalEntryKind.NOTED:  # no money moves, so nothing is credited to PAID
        return payment.entry(kind, debit=BookAccount.PENDING, credit=BookAccount.PENDING)
    return booking.state_entry(ledger, payment, STATE_AFTER_ENTRY[kind])


def _record_unmatched(ledger: Ledger, context: Context, line: BankLine) -> None:
    """Record a booking that only the user can settle. If it has a payout, it has that payout's currency."""
    booking.post_transaction(
        ledger,
        context,
        JournalAction.UNMATCHED,
        payout=line.payout,
        currency=None if line.payout else line.currency,
        decimals=journal.decimals_of(line.booking.amount),
        date=line.date or context.at_ms,
        reason=line.reason,
        booking=line.booking,
    )


def _record_effects(ledger: Ledger, context: Context, line: BankLine, effects: _Effects) -> None:
    _redate(ledger, context, line.payout, effects)
    entries = [_entry(ledger, payment, effect.kind) for payment, effect in effects]
    post_changes(
        ledger,
        context,
        JournalAction(line.action),
        line.payout,
        entries,
        reason=line.reason,
        date=line.date or context.at_ms,
        bank_booking=line.booking,
    )


def _redate(ledger: Ledger, context: Context, payout: str, effects: _Effects) -> None:
    """Move what was anticipated into the year of its booking. These transactions add up to nothing."""
    by_date: dict[int, list[JournalEntry]] = defaultdict(list)
    for payment, effect in effects:
        if not _may_span_years(effect.redated):
            continue
        for date, transfers in effect.redated.items():
            if transfers > 0:
                entry = payment.entry(
                    JournalEntryKind.REDATED, debit=BookAccount.PENDING, credit=BookAccount.PAID
                )
            else:
                entry = payment.entry(
                    JournalEntryKind.REDATED, debit=BookAccount.PAID, credit=BookAccount.PENDING
                )
            by_date[date] += [entry] * abs(transfers)

    reason = "corrected to the bank's date"
    for date, entries in sorted(by_date.items()):
        booking.post_transaction(
            ledger, context, JournalAction.REDATE, entries, payout=payout, date=date, reason=reason
        )


def _may_span_years(dates: Iterable[int]) -> bool:
    """Whether the dates may be in different years in any time zone. The ledger has no calendar, so this is
    also true of two dates near the turn of a year."""
    years = set()
    for date in dates:
        years.add((date - _MARGIN_MS) // _MEAN_YEAR_MS)
        years.add((date + _MARGIN_MS) // _MEAN_YEAR_MS)
    return len(years) > 1


# --- For the logs of release 0.10.0


def _refuse_reconcile(_arguments: Arguments) -> Error:
    return Error("ERR MONEY RECONCILE only replays old logs: use `money reconcile FILE`, or MONEY BANK")


@_bank(
    "MONEY RECONCILE DEBIT|REJECT|RETURN reason payment [payment ...]",
    arity=(5, ANY),
    granted_with="period|commit",
    check=_refuse_reconcile,
    help="Replays a bank's report in an old log. Clients use MONEY BANK",
)
def reconcile(ledger: Ledger, context: Context, raw_action: bytes, reason: Reason, *raw_ids: bytes) -> int:
    action = JournalAction(arguments.lookup_key(raw_action.lower()))
    is_report = action in (JournalAction.DEBIT, JournalAction.REJECT, JournalAction.RETURN)
    if not is_report or len(raw_ids) > ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give DEBIT, REJECT or RETURN, and at most {ENTRIES_A_PAGE} payments")

    changing: dict[str, dict[str, BookedPayment]] = defaultdict(dict)  # by payout and id
    for raw_id in raw_ids:
        payment = known_payment(ledger, context, raw_id)
        if not payment.overpaid and counts_without_booking(action, payment.state, payment.events()):
            changing[payment.payout][payment.id] = payment

    state = PaymentState.PAID if action == JournalAction.DEBIT else PaymentState.RETURNED
    for payout in sorted(changing):
        entries = [booking.state_entry(ledger, payment, state) for payment in changing[payout].values()]
        post_changes(ledger, context, action, payout, entries, reason=reason)
    return sum(len(payments) for payments in changing.values())


def counts_without_booking(
    action: JournalAction, state: PaymentState, history: Iterable[PaymentEvent]
) -> bool:
    """Whether MONEY RECONCILE changes a payment. It cannot tell a further booking from a repeated report."""
    if state in OWED_AGAIN_STATES:
        return False
    earlier_actions = {event.action for event in history}
    if earlier_actions & {JournalAction.REVIVE, JournalAction.TAKE_BACK, JournalAction.RETURN}:
        return False
    return action == JournalAction.RETURN or JournalAction.DEBIT not in earlier_actions
