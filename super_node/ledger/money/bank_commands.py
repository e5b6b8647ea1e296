"""The commands that record what a bank reports. operations/reconcile.py matches the reports with payments."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Annotated, Any, Literal

import msgspec

from super_node.commands import ANY, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money import booking, journal
from super_node.ledger.money.approval_commands import book_of
from super_node.ledger.money.book_commands import known_payment, post_changes
from super_node.ledger.money.books import BookedPayment
from super_node.ledger.money.journal import ENTRIES_A_PAGE, OWED, PAID, PENDING, Booking, Entry
from super_node.ledger.money.transfer_count import Event, Step, TransferCount
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_HISTORY = 50  # transactions of one payment, after which it takes no further report
LATEST_DATE = 32_503_680_000_000  # the year 3000
_MEAN_YEAR_MS = 146_097 * DAY_MS // 400  # of the Gregorian calendar
_MARGIN_MS = 2 * DAY_MS  # a year begins within 1.25 days of its mean date, and a time zone adds 14 hours

_bank = partial(command, kind=WRITE, on=Ledger, group="rewards", admin=True, bulk=True, nested=False)


class BankLine(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One report about payments of one payout. date: noon of the booking's day; 0 if it has no day.

    An unmatched booking of a payout that the books lack has a currency instead of a payout."""

    action: Literal["debit", "reject", "return", "unmatched"]
    payout: str
    payments: list[str]
    booking: Booking
    reason: str
    date: Annotated[int, msgspec.Meta(ge=0, le=LATEST_DATE)] = 0
    currency: Annotated[str, msgspec.Meta(pattern=r"^([A-Z]{3})?\Z")] = ""


@_bank(
    "MONEY BANK lines",
    words=3,
    rules=Rules.BANK_BOOKINGS,
    granted_with="money|reconcile",
    help="Records a bank's bookings for up to 500 payments, and returns how many lines were new",
)
def record_bookings(ledger: Ledger, context: Context, words: Words) -> Reply:
    lines = arguments.json(words[2], list[BankLine], "lines")
    if sum(len(each.payments) or 1 for each in lines) > ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give at most {ENTRIES_A_PAGE} payments")
    planned = [(each, _steps(ledger, context, each)) for each in lines]
    named = [payment.id for _, steps in planned for payment, _ in steps]
    if len(named) != len(set(named)):
        raise RefusedError("ERR name each payment only once")
    if any(_entry(ledger, *each).lowers_owed for _, steps in planned for each in steps):
        booking.require_no_unfinished_payout(ledger)
    return sum(_record(ledger, context, line, steps) for line, steps in planned)


def _steps(ledger: Ledger, context: Context, line: BankLine) -> list[tuple[BookedPayment, Step]]:
    """Return what a line changes for each payment that does not have it yet. Raises RefusedError."""
    if line.payout or not (line.action == journal.UNMATCHED and line.currency and line.booking.amount):
        book_of(ledger, line.payout.encode())
    if line.booking.owner:
        arguments.owner_id(line.booking.owner.encode())
    arguments.reason(line.reason.encode())
    event, steps = Event(line.action, line.date or context.at_ms, line.booking), []
    for payment in (known_payment(ledger, each.encode()) for each in line.payments):
        if payment.payout != line.payout or line.action == journal.UNMATCHED:
            raise RefusedError(f"ERR payment {payment.id} does not belong in its line")
        count = TransferCount(payment.events())
        if not count.has(event):
            if len(payment.history) >= MAX_HISTORY:
                raise RefusedError(f"ERR payment {payment.id} has {MAX_HISTORY} changes: settle it by hand")
            steps.append((payment, count.add(event, payment.state)))
    return steps


def _entry(ledger: Ledger, payment: BookedPayment, step: Step) -> Entry:
    if step.kind in journal.ACCOUNT_OF_STATE:
        return booking.change(ledger, payment, step.kind)
    accounts = {
        journal.OVERPAID: (OWED, PAID),
        journal.REFUNDED: (PAID, OWED),
        journal.NOTED: (PENDING, PENDING),  # the MongoDB query of 0.10.0's manual counts every credit to PAID
    }
    return payment.entry(step.kind, *accounts[step.kind])


def _record(
    ledger: Ledger, context: Context, line: BankLine, steps: Sequence[tuple[BookedPayment, Step]]
) -> bool:
    """Return whether the line is new."""
    fields: dict[str, Any] = {
        "date": line.date or context.at_ms,
        "reason": line.reason,
        "booking": line.booking,
    }
    if not line.payout:
        fields |= {"currency": line.currency, "decimals": journal.decimals_of(line.booking.amount)}
    if line.action == journal.UNMATCHED and (line.payout, line.booking) not in ledger.books.unmatched:
        booking.post(ledger, context, line.action, payout=line.payout, **fields)
        return True
    if steps:
        _redate(ledger, context, line.payout, steps)
        post_changes(
            ledger, context, line.action, line.payout, [_entry(ledger, *it) for it in steps], **fields
        )
    return bool(steps)


def _redate(
    ledger: Ledger, context: Context, payout: str, steps: Sequence[tuple[BookedPayment, Step]]
) -> None:
    """Move what was anticipated into the year of its booking. These transactions add up to nothing."""
    by_date: dict[int, list[Entry]] = defaultdict(list)
    for payment, step in steps:
        if _may_span_years(step.redated):
            for date, transfers in step.redated.items():
                accounts = (PENDING, PAID) if transfers > 0 else (PAID, PENDING)
                by_date[date] += [payment.entry(journal.REDATED, *accounts)] * abs(transfers)
    for date, entries in sorted(by_date.items()):
        reason = "corrected to the bank's date"
        booking.post(ledger, context, journal.REDATE, entries, payout=payout, date=date, reason=reason)


def _may_span_years(dates: Iterable[int]) -> bool:
    """Whether the dates may be in different years in any time zone. The ledger has no calendar, so this is
    also true of two dates near the turn of a year."""
    moments = (each + margin for each in dates for margin in (-_MARGIN_MS, _MARGIN_MS))
    return len({each // _MEAN_YEAR_MS for each in moments}) > 1


# --- Release 0.10.0


@_bank(
    "MONEY RECONCILE DEBIT|REJECT|RETURN reason payment [payment ...]",
    words=(5, ANY),
    rules=Rules.BOOKS,
    granted_with="period|commit",
    help="Records what a bank reports for up to 500 payments, and returns how many have changed",
)
def reconcile(ledger: Ledger, context: Context, words: Words) -> Reply:
    action, reason = words[2].lower().decode("latin-1"), arguments.reason(words[3])
    if action not in (journal.DEBIT, journal.REJECT, journal.RETURN) or len(words) > 4 + ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give DEBIT, REJECT or RETURN, and at most {ENTRIES_A_PAGE} payments")
    named = {each.id: each for each in (known_payment(ledger, raw) for raw in words[4:])}
    changing = [
        each
        for each in named.values()
        if not each.overpaid and counts_without_booking(action, each.state, each.events())
    ]
    state = PAID if action == journal.DEBIT else journal.RETURNED
    for name, payments in groupby(sorted(changing, key=attrgetter("payout")), attrgetter("payout")):
        entries = [booking.change(ledger, each, state) for each in payments]
        post_changes(ledger, context, action, name, entries, reason=reason)
    return len(changing)


def counts_without_booking(action: str, state: str, history: Iterable[Event]) -> bool:
    """Whether MONEY RECONCILE changes a payment. It cannot tell a further booking from a repeated report."""
    earlier = {each.action for each in history}
    was_returned = earlier & {journal.REVIVE, journal.TAKE_BACK, journal.RETURN}
    if state in (journal.RETURNED, journal.CANCELLED) or was_returned:
        return False
    return journal.DEBIT not in earlier or action == journal.RETURN
