"""Dates the bookings for which a bank gives a time.

A time with an offset is the bank's own time, so the booking keeps its written day. A time in UTC does not
show the bank's day. Such a booking has two days. For 2030-12-31T23:00:00Z and books in Berlin:

    the written day, 31 December   identifies the booking (`Booking.day`), in every release and time zone
    the local day, 1 January       dates its transaction, and so decides the year

Another message may give the same booking under its local day. `StatementBookings` counts it once.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime, tzinfo
from functools import cached_property

from msgspec.structs import replace

from super_node.ledger.money.journal import Booking
from super_node.ledger.money.transfer_count import PaymentEvent
from super_node.operations.books import zone_of_books
from super_node.pay.bank_reports import BankReport
from super_node.runtime.asking import Asker

_Key = tuple[str, int]  # a booking's written day and number


def _has_offset(report: BankReport) -> bool:
    """Whether the report has a time in another zone than UTC."""
    return bool(report.time) and bool(datetime.fromisoformat(report.time).utcoffset())


class LocalDays:
    """Converts booking times. It reads the books' time zone only if a report has a time in UTC."""

    def __init__(self, cluster: Asker) -> None:
        self._cluster = cluster

    def localized(self, report: BankReport) -> BankReport:
        """Return the report with its local day as the date."""
        if not report.time or _has_offset(report):
            return report
        day = datetime.fromisoformat(report.time).astimezone(self._zone).date()
        return replace(report, date=day.isoformat())

    @cached_property
    def _zone(self) -> tzinfo:
        return zone_of_books(self._cluster)


class StatementBookings:
    """Pairs one statement's debits of a payment, or its returns, with those in the payment's history."""

    def __init__(self) -> None:
        self._paired: dict[_Key, _Key] = {}  # the key in the history, by the key in the statement

    def identify(self, event: PaymentEvent, local: BankReport, history: Sequence[PaymentEvent]) -> Booking:
        """Return the event's booking with the day and the number that it has, or gets, in the history.

        local: the event's report, with its local day."""
        booking = event.booking
        assert booking is not None
        written = (booking.day, booking.number)
        if written not in self._paired:
            self._paired[written] = self._pair(written, event, local, history)

        day, number = self._paired[written]
        return replace(booking, day=day, number=number)

    def _pair(
        self, written: _Key, event: PaymentEvent, local: BankReport, history: Sequence[PaymentEvent]
    ) -> _Key:
        day, number = written
        # Release 0.11.0 has converted no time, and 0.12.0 has converted every time.
        may_have_other_date = day != local.date or _has_offset(local)

        dates: dict[_Key, set[int]] = defaultdict(set)
        for earlier in history:
            if earlier.action != event.action or earlier.booking is None:
                continue
            if may_have_other_date and earlier.booking == event.booking and earlier.date != event.date:
                return written
            dates[earlier.booking.day, earlier.booking.number].add(earlier.date)

        taken = set(self._paired.values())
        while (day, number) in taken:
            number += 1

        of_local_day = [key for key in dates if dates[key] == {event.date}]
        if (day, number) not in of_local_day:
            for other_day, other_number in of_local_day:
                if other_day != day and (other_day, other_number) not in taken:
                    return other_day, other_number
        return day, number
