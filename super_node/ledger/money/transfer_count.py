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
from collections.abc import Iterable
from typing import Literal, NamedTuple

import msgspec

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money import journal
from super_node.ledger.money.journal import DEBIT, REJECT, RETURN, Booking

_STATEMENT = "camt.053"  # the only message that has all bookings of its days
Cause = Literal["duplicate", "references", "undated", "by hand"]


class Event(msgspec.Struct, frozen=True, gc=False):
    """A transaction in a payment's history. One of MONEY RECONCILE, or by hand, has no booking."""

    action: str
    date: int
    booking: Booking | None = None


class Step(NamedTuple):
    """What a booking changes. kind: of its entry. redated: the transfers that each date gains or loses."""

    kind: str
    redated: dict[int, int]


class Difference(NamedTuple):
    """How many more transfers than the books the bank may have made, and why that is not decided."""

    transfers: int
    cause: Cause


class TransferCount:
    """The debits and returns that the books have for one payment."""

    def __init__(self, history: Iterable[Event]) -> None:
        self.history: list[Event] = []
        self._booked: dict[str, list[int]] = {DEBIT: [], RETURN: []}  # dates
        self._anticipated: dict[str, list[int]] = {DEBIT: [], RETURN: []}
        self._reported = {DEBIT: 0, RETURN: 0}  # the fewest that explain the bank's reports
        self._held = 0  # returns of duplicates whose second debit is not known
        for event in history:
            self._take(event)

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
        was_returned = any(each.action in (journal.REVIVE, journal.TAKE_BACK) for each in self.history)
        return self.transfers == 1 and not (self.is_debited or self._held or was_returned)

    def has(self, event: Event) -> bool:
        """Whether the history has this very report."""
        return any((each.action, each.booking) == (event.action, event.booking) for each in self.history)

    def add(self, event: Event, state: str) -> Step:
        """Take a new report about the payment, which has this state."""
        before, by_date = self.transfers, self._by_date()
        evidence = self._evidence(event.action)
        self._take(event)
        redated = self._by_date()
        redated.subtract(by_date)
        redated[event.date] -= self.transfers - before
        is_confirmed = self._evidence(event.action) != evidence
        if self._without_booking():  # a year that was reconciled without dates stays as it was reported
            redated.clear()
            is_confirmed = False
        if self.transfers > before:
            kind = journal.OVERPAID if before else journal.PAID
        elif self.transfers < before:
            kind = journal.REFUNDED if self.transfers else journal.RETURNED
        elif state in journal.OPEN_STATES and (event.action == REJECT or self._count(RETURN)):
            kind = journal.RETURNED
        elif is_confirmed and (event.action, state) in ((DEBIT, journal.PAID), (RETURN, journal.RETURNED)):
            kind = state
        else:
            kind = journal.NOTED
        return Step(kind, {date: count for date, count in sorted(redated.items()) if count})

    def difference(self) -> Difference | None:
        """Return how the bank's reports may differ from the books; None if they agree."""
        if not self.is_debited:
            return Difference(-self.transfers, "duplicate") if self._held else None
        doubts: dict[Cause, int] = {
            "duplicate": -self._held,
            "references": self._further(DEBIT) - self._further(RETURN),
            "undated": self._follows_undated(),
            "by hand": self._reported[DEBIT] - self._reported[RETURN] - self.transfers,
        }
        transfers = max(sum(doubts.values()), -self.transfers)
        return Difference(transfers, next(each for each in doubts if doubts[each])) if transfers else None

    def _count(self, action: str) -> int:
        return len(self._booked[action]) + len(self._anticipated[action])

    def _evidence(self, action: str) -> tuple[int, int]:
        return self._reported.get(action, 0), len(self._booked.get(action, ()))

    def _by_date(self) -> Counter[int]:
        found = Counter(self._booked[DEBIT] + self._anticipated[DEBIT])
        found.subtract(self._booked[RETURN] + self._anticipated[RETURN])
        return found

    def _take(self, event: Event) -> None:
        self.history.append(event)
        if event.action in (DEBIT, RETURN):
            self._recount(event.date)
        elif event.action == REJECT:
            is_corrected = any(each.action in (journal.REVIVE, journal.TAKE_BACK) for each in self.history)
            if not self.is_debited and not is_corrected:
                self._anticipated[DEBIT] = []
        elif event.action == journal.REOPEN:
            self._anticipated[DEBIT] = []
        elif event.action in (journal.CONFIRM, journal.SETTLE, journal.REVIVE, journal.TAKE_BACK):
            if not self.transfers:
                self._anticipated[DEBIT].append(event.date)
            if event.action == journal.TAKE_BACK:
                self._anticipated[RETURN].append(event.date)

    def _recount(self, date: int) -> None:
        """Let the bookings replace what has anticipated them. One report adds at most one transfer."""
        before = self.transfers
        for action, dates in self._walk().items():
            lacking = max(self._count(action), self._reported[action]) - len(dates)
            anticipated = self._anticipated[action]
            anticipated += [date] * (lacking - len(anticipated))
            del anticipated[: len(anticipated) - lacking]
            self._booked[action] = dates
        self._anticipated[RETURN] += [date] * (self.transfers - before - 1)

    def _walk(self) -> dict[str, list[int]]:
        """Return the dates of the bookings that count, and set `_reported` and `_held`.

        A return without an earlier debit proves that there was one. The return of a duplicate does not undo
        the only known debit."""
        bookings = self._bookings()
        failed_on = {
            day
            for (day, action, _number), reports in bookings.items()
            if action == RETURN and not all(each.is_duplicate for _, each in reports)
        }
        booked: dict[str, list[int]] = {DEBIT: [], RETURN: []}
        undated = {each.action for each in self._without_booking()}
        sent = self._held = 0
        for (day, action, _number), reports in sorted(bookings.items()):
            if action == RETURN and sent < 2 and day not in failed_on:
                self._held += 1
            elif day:
                booked[action].append(reports[0][0])
                sent = sent + 1 if action == DEBIT else max(sent - 1, 0)
            else:
                undated.add(action)
        self._reported[DEBIT] = max(sent + len(booked[RETURN]), bool(undated))
        self._reported[RETURN] = max(len(booked[RETURN]), RETURN in undated)
        return booked

    def _bookings(self) -> dict[tuple[str, str, int], list[tuple[int, Booking]]]:
        """Return the reports of each booking with their dates, by day, action and number."""
        found = defaultdict(list)
        by_reference: dict[tuple[str, str], list[Booking]] = defaultdict(list)
        for event in self.history:
            if event.action == REJECT or (booking := event.booking) is None:
                continue
            day = booking.day
            if day and booking.reference:
                alike = by_reference[event.action, booking.reference]
                if len({it.day for it in alike}) == 1 and all(it.message != booking.message for it in alike):
                    day = alike[0].day  # two messages disagree about the day of one booking
                alike.append(msgspec.structs.replace(booking, day=day))
            found[day, event.action, booking.number].append((event.date, booking))
        return found

    def _further(self, action: str) -> int:
        """Return how many more references than counted bookings one kind of message has for the same day."""
        counted: Counter[str] = Counter()
        references: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        for (day, its_action, _number), reports in self._bookings().items():
            if its_action == action:
                counted[day] += 1
                for _, each in reports:
                    references[day][each.message] |= {each.reference} - {""}
        further = 0
        for day, by_message in references.items():
            most = by_message.get(_STATEMENT, max(by_message.values(), key=len))
            further += max(len(most) - counted[day], 0)
        return further

    def _without_booking(self) -> list[Event]:
        return [each for each in self.history if each.action in (DEBIT, RETURN) and each.booking is None]

    def _follows_undated(self) -> bool:
        """Whether all known debits are of a later day than a report of MONEY RECONCILE."""
        earlier, debits = self._without_booking(), self._booked[DEBIT]
        if not earlier or len(debits) != self._reported[DEBIT]:
            return False
        return min(debits) > earlier[0].date + DAY_MS // 2  # a booking counts at noon
