"""Counts how often a payment has left the payer's account and has come back, from the payment's history.

A bank reports one booking in several messages, and not always with the same reference. A booking is therefore
identified by its payment, its direction, its day, and its number among such bookings in one statement. If
only the references suggest a further booking, it is not counted, and `difference` reports it.

A change by hand anticipates a booking, and so does a report without a day. When the booking arrives, it
takes that place and only corrects the date. A rejection counts only while the bank has booked nothing.

The ledger and the preview of a reconciliation both use this module.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.journal import Booking
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState

_STATEMENT = "camt.053"  # the only message that has all bookings of its days

# The two directions of a booking.
DEBIT = JournalAction.DEBIT
RETURN = JournalAction.RETURN

DECISIONS = (JournalAction.CONFIRM, JournalAction.REVIVE, JournalAction.TAKE_BACK)  # about one payment
_BY_HAND = (*DECISIONS, JournalAction.SETTLE)


class DifferenceCause(StrEnum):
    """Why the bank's reports may differ from the books."""

    DUPLICATE = "duplicate"
    REFERENCES = "references"
    UNDATED = "undated"
    BY_HAND = "by hand"


class _DatedReport(NamedTuple):
    date: int
    booking: Booking


class PaymentEvent(msgspec.Struct, frozen=True, gc=False):
    """A transaction in a payment's history. One of MONEY RECONCILE, or by hand, has no booking."""

    action: JournalAction
    date: int
    booking: Booking | None = None


class ReportEffect(NamedTuple):
    """What a booking changes. kind: of its entry. redated: the transfers that each date gains or loses."""

    kind: JournalEntryKind
    redated: dict[int, int]


class Difference(NamedTuple):
    """How many more transfers than the books the bank may have made, and why that is not decided."""

    transfers: int
    cause: DifferenceCause


class TransferCount:
    """The debits and returns that the books have for one payment."""

    def __init__(self, history: Iterable[PaymentEvent]) -> None:
        self.history: list[PaymentEvent] = []
        self._booked: dict[JournalAction, list[int]] = {DEBIT: [], RETURN: []}  # dates
        self._anticipated: dict[JournalAction, list[int]] = {DEBIT: [], RETURN: []}
        self._reported = {DEBIT: 0, RETURN: 0}  # the fewest that explain the bank's reports
        self._unmatched_duplicates = 0  # returns of duplicates whose second debit is not known
        for event in history:
            self._apply(event)

    @property
    def transfers(self) -> int:
        """How many times the owner has the amount."""
        return self._count(DEBIT) - self._count(RETURN)

    @property
    def is_debited(self) -> bool:
        """Whether the bank has reported that the money has left the account."""
        return self._reported[DEBIT] > 0

    @property
    def is_only_marked(self) -> bool:
        """Whether nothing but a user's mark says that the payment has left the account."""
        if self.is_debited or self._unmatched_duplicates or self._was_corrected_by_hand():
            return False
        return self.transfers == 1

    def has(self, event: PaymentEvent) -> bool:
        """Whether the history has this very report."""
        return any(
            earlier.action == event.action and earlier.booking == event.booking for earlier in self.history
        )

    def surplus_references(self) -> int:
        """Return how many more references than bookings the statements have."""
        references = set()
        bookings = set()
        for (day, action, number), reports in self._bookings().items():
            for report in reports:
                if report.booking.message == _STATEMENT and report.booking.reference:
                    references.add((day, action, report.booking.reference))
                    bookings.add((day, action, number))
        return max(len(references) - len(bookings), 0)

    def add(self, event: PaymentEvent, state: PaymentState) -> ReportEffect:
        """Add a new report about the payment, which has this state. Return what the report changes."""
        transfers_before = self.transfers
        dates_before = self._by_date()
        evidence_before = self._evidence(event.action)
        self._apply(event)

        redated = self._by_date()
        redated.subtract(dates_before)
        redated[event.date] -= self.transfers - transfers_before
        is_confirmed = self._evidence(event.action) != evidence_before
        if self._without_booking():  # a year that was reconciled without dates stays as it was reported
            redated.clear()
            is_confirmed = False

        if self.transfers > transfers_before:
            kind = JournalEntryKind.OVERPAID if transfers_before else JournalEntryKind.PAID
        elif self.transfers < transfers_before:
            kind = JournalEntryKind.REFUNDED if self.transfers else JournalEntryKind.RETURNED
        elif state in OPEN_STATES and (event.action == JournalAction.REJECT or self._count(RETURN)):
            kind = JournalEntryKind.RETURNED
        elif is_confirmed and event.action == DEBIT and state == PaymentState.PAID:
            kind = JournalEntryKind.PAID
        elif is_confirmed and event.action == RETURN and state == PaymentState.RETURNED:
            kind = JournalEntryKind.RETURNED
        else:
            kind = JournalEntryKind.NOTED
        return ReportEffect(kind, {date: count for date, count in sorted(redated.items()) if count})

    def difference(self) -> Difference | None:
        """Return how the bank's reports may differ from the books; None if they agree."""
        if not self.is_debited:
            return (
                Difference(-self.transfers, DifferenceCause.DUPLICATE) if self._unmatched_duplicates else None
            )

        by_cause = {
            DifferenceCause.DUPLICATE: -self._unmatched_duplicates,
            DifferenceCause.REFERENCES: self._further(DEBIT) - self._further(RETURN),
            DifferenceCause.UNDATED: 1 if self._follows_undated() else 0,
            DifferenceCause.BY_HAND: self._reported[DEBIT] - self._reported[RETURN] - self.transfers,
        }
        transfers = max(sum(by_cause.values()), -self.transfers)
        if not transfers:
            return None
        first_cause = next(cause for cause, count in by_cause.items() if count)
        return Difference(transfers, first_cause)

    def _was_corrected_by_hand(self) -> bool:
        return any(event.action in (JournalAction.REVIVE, JournalAction.TAKE_BACK) for event in self.history)

    def _count(self, action: JournalAction) -> int:
        return len(self._booked[action]) + len(self._anticipated[action])

    def _evidence(self, action: JournalAction) -> tuple[int, int]:
        return self._reported.get(action, 0), len(self._booked.get(action, ()))

    def _by_date(self) -> Counter[int]:
        """Return the debits less the returns of each date."""
        transfers = Counter(self._booked[DEBIT] + self._anticipated[DEBIT])
        transfers.subtract(self._booked[RETURN] + self._anticipated[RETURN])
        return transfers

    def _apply(self, event: PaymentEvent) -> None:
        self.history.append(event)
        if event.action in (DEBIT, RETURN):
            self._recount(event.date)
        elif event.action == JournalAction.REJECT:
            if not self.is_debited and not self._was_corrected_by_hand():
                self._anticipated[DEBIT] = []
        elif event.action == JournalAction.REOPEN:
            self._anticipated[DEBIT] = []
        elif event.action in _BY_HAND:
            if not self.transfers:
                self._anticipated[DEBIT].append(event.date)
            if event.action == JournalAction.TAKE_BACK:
                self._anticipated[RETURN].append(event.date)

    def _recount(self, date: int) -> None:
        """Let the bookings replace what has anticipated them. One report adds at most one transfer."""
        transfers_before = self.transfers
        for action, dates in self._count_bookings().items():
            unbooked = max(self._count(action), self._reported[action]) - len(dates)
            anticipated = self._anticipated[action]
            while len(anticipated) < unbooked:
                anticipated.append(date)
            replaced = len(anticipated) - unbooked
            del anticipated[:replaced]
            self._booked[action] = dates

        while self.transfers > transfers_before + 1:
            self._anticipated[RETURN].append(date)

    def _count_bookings(self) -> dict[JournalAction, list[int]]:
        """Return the dates of the bookings that count, and set `_reported` and `_unmatched_duplicates`.

        A return without an earlier debit proves that there was one. The return of a duplicate does not undo
        the only known debit."""
        bookings = self._bookings()
        days_with_failure = set()
        for (day, action, _number), reports in bookings.items():
            if action == RETURN and not all(report.booking.is_duplicate for report in reports):
                days_with_failure.add(day)

        booked: dict[JournalAction, list[int]] = {DEBIT: [], RETURN: []}
        undated = {event.action for event in self._without_booking()}
        sent = 0
        self._unmatched_duplicates = 0
        for (day, action, _number), reports in sorted(bookings.items()):
            if action == RETURN and sent < 2 and day not in days_with_failure:
                self._unmatched_duplicates += 1
            elif day:
                booked[action].append(reports[0].date)
                if action == DEBIT:
                    sent += 1
                elif sent > 0:
                    sent -= 1
            else:
                undated.add(action)

        returns = len(booked[RETURN])
        debits = sent + returns
        if undated:
            debits = max(debits, 1)
        if RETURN in undated:
            returns = max(returns, 1)
        self._reported = {DEBIT: debits, RETURN: returns}
        return booked

    def _bookings(self) -> dict[tuple[str, JournalAction, int], list[_DatedReport]]:
        """Return the reports of each booking with their dates, by day, action and number."""
        reports: dict[tuple[str, JournalAction, int], list[_DatedReport]] = defaultdict(list)
        by_reference: dict[tuple[JournalAction, str], list[Booking]] = defaultdict(list)
        for event in self.history:
            booking = event.booking
            if booking is None or event.action == JournalAction.REJECT:
                continue

            day = booking.day
            if day and booking.reference:
                same_reference = by_reference[event.action, booking.reference]
                days = {earlier.day for earlier in same_reference}
                if len(days) == 1 and all(earlier.message != booking.message for earlier in same_reference):
                    day = same_reference[0].day  # two messages disagree about the day of one booking
                same_reference.append(msgspec.structs.replace(booking, day=day))
            reports[day, event.action, booking.number].append(_DatedReport(event.date, booking))
        return reports

    def _further(self, action: JournalAction) -> int:
        """Return how many more references than counted bookings one kind of message has for the same day."""
        counted: Counter[str] = Counter()
        references: dict[str, dict[str, set[str]]] = defaultdict(dict)  # by day and kind of message
        for (day, booked_action, _number), reports in self._bookings().items():
            if booked_action != action:
                continue
            counted[day] += 1
            for report in reports:
                in_message = references[day].setdefault(report.booking.message, set())
                if report.booking.reference:
                    in_message.add(report.booking.reference)

        further = 0
        for day, by_message in references.items():
            if _STATEMENT not in by_message:  # a statement would have had both bookings
                most_complete = max(by_message.values(), key=len)
                further += max(len(most_complete) - counted[day], 0)
        return further

    def _without_booking(self) -> list[PaymentEvent]:
        """Return the debits and returns that MONEY RECONCILE has recorded."""
        reports = [event for event in self.history if event.action in (DEBIT, RETURN)]
        return [report for report in reports if report.booking is None]

    def _follows_undated(self) -> bool:
        """Whether all known debits are of a later day than a report of MONEY RECONCILE."""
        earlier = self._without_booking()
        debits = self._booked[DEBIT]
        if not earlier or len(debits) != self._reported[DEBIT]:
            return False
        return min(debits) > earlier[0].date + DAY_MS // 2  # a booking counts at noon


def late_rejection(payment_id: str, history: Sequence[PaymentEvent]) -> int | None:
    """Return the place of the rejection after which a debited payment has yet to come back, if there is one.

    Replies are read in any order, so a transfer's rejection counts before its debit too. A file's rejection
    does not, because a rejected file is often uploaded again."""
    place = None
    is_debited = False
    for position, event in enumerate(history):
        booking = event.booking
        if event.action == RETURN and not (booking and booking.is_duplicate):
            return None
        if event.action == DEBIT:
            is_debited = True
        elif event.action in DECISIONS:
            place = None
        elif (
            event.action == JournalAction.REJECT and booking and (is_debited or booking.subject == payment_id)
        ):
            place = position
    return place if is_debited else None
