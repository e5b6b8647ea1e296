"""The pay periods: those that have ended, the running one, and those that the leader has planned.

The leader writes each boundary into the log long before it is reached (fleet/calendar.py). So no node
evaluates time zone rules, and a boundary holds even if the cluster is down at that moment.
"""

from __future__ import annotations

from bisect import bisect_right
from copy import copy
from typing import Literal

import msgspec

from super_node.ledger.field_types import Long, OpenEnum, Spans, Time

Unit = Literal["month", "week", "day"]

MAX_LISTED = 1000  # periods or payouts in one reply
MAX_KEPT = 100  # closed periods whose figures the ledger keeps
MIN_KEPT = 2
ALL_KEPT = 2_000_000  # periods × followers, within those two bounds


class PeriodState(OpenEnum):
    """The state of a period that has begun."""

    RUNNING = "running"
    CLOSING = "closing"  # it has ended, but some followers' figures are not complete yet
    CLOSED = "closed"
    EXPIRED = "expired"  # the ledger has dropped its figures


class Period(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="period", kw_only=True):
    """One pay period: a document of `periods`. It begins when the one before it ends."""

    number: int  # its place among all periods, from 0
    name: str = msgspec.field(name="period")
    begins_at: Time = msgspec.field(name="from")
    until: Time
    zone: str
    length_ms: Long  # of the whole month, week or day
    planned_at: Time
    closed_at: Time | None = None  # since then, every follower's figures are complete
    corrected_at: Time | None = None  # when a correction last changed its figures
    expired_at: Time | None = None  # when the ledger dropped its figures
    applied_index: Long

    def state(self, at_ms: int) -> PeriodState:
        """Return the state of a period that has begun."""
        if self.closed_at is None:
            return PeriodState.RUNNING if at_ms < self.until else PeriodState.CLOSING
        return PeriodState.EXPIRED if self.expired_at else PeriodState.CLOSED


def unit_of(period_name: str) -> Unit:
    """Return a period's unit, as payouts.period names it: month, week or day."""
    if "W" in period_name:
        return "week"
    if period_name.count("-") == 2:
        return "day"
    return "month"


class Periods:
    """in_order: all periods, for ever. swept: the ordinal at which the closing of a period continues.

    Rebuilt when a snapshot is loaded: ends, each period's `until`; closed, how many periods are closed; and
    the index of names."""

    def __init__(self) -> None:
        self.in_order: list[Period] = []
        self.swept = 0
        self.ends: list[int] = []
        self.closed = 0
        self._numbers: dict[str, int] = {}  # by name; a coming period may since have got another name

    @property
    def points_from(self) -> int:
        """The moment from which points belong to a period; 0 if there are no periods yet."""
        return self.in_order[0].planned_at + 1 if self.in_order else 0

    def number_at(self, at_ms: int) -> int:
        """Return the number of the period that contains a moment. That period may not be planned yet."""
        return bisect_right(self.ends, at_ms)

    def running(self, at_ms: int) -> Period | None:
        """Return the period that contains a moment, if it is planned."""
        number = self.number_at(at_ms)
        return self.in_order[number] if number < len(self.in_order) else None

    def last_boundary(self, at_ms: int) -> int:
        """Return the latest end of a period up to a moment, or else points_from."""
        number = bisect_right(self.ends, at_ms)
        return self.ends[number - 1] if number else self.points_from

    def ending(self, after: int, until: int) -> list[Period]:
        """Return the periods that end after one moment, and not later than another."""
        return self.in_order[bisect_right(self.ends, after) : bisect_right(self.ends, until)]

    def overlapping(self, spans: Spans) -> list[Period]:
        """Return the periods from the first of these spans to the last, except those that have expired."""
        first = self.number_at(spans[0][0])
        last = self.number_at(spans[-1][1] - 1)
        return [period for period in self.in_order[first : last + 1] if not period.expired_at]

    def begun(self, at_ms: int) -> list[Period]:
        """Return the periods that have begun at a moment, oldest first."""
        return self.in_order[: self.number_at(at_ms) + 1]

    def closing(self, at_ms: int) -> Period | None:
        """Return the oldest period that has ended and is not closed."""
        return self.in_order[self.closed] if self.closed < self.number_at(at_ms) else None

    def named(self, name: str) -> Period | None:
        """Return the period with this name."""
        number = self._numbers.get(name)
        if number is None or number >= len(self.in_order):
            return None
        period = self.in_order[number]
        return period if period.name == name else None

    def put(self, period: Period) -> None:
        """Add the next period, or replace the one with its number."""
        self.in_order[period.number : period.number + 1] = [period]
        self.ends[period.number : period.number + 1] = [period.until]
        self._numbers[period.name] = period.number
        if period.closed_at is not None:
            self.closed = max(self.closed, period.number + 1)

    def copy(self) -> Periods:
        """Return a copy that can change by itself."""
        periods = copy(self)
        periods.in_order = self.in_order.copy()
        periods.ends = self.ends.copy()
        periods._numbers = self._numbers.copy()
        return periods

    def rebuild_derived(self) -> None:
        """Make what a snapshot leaves out."""
        self.ends = [period.until for period in self.in_order]
        self._numbers = {period.name: number for number, period in enumerate(self.in_order)}
        self.closed = sum(1 for period in self.in_order if period.closed_at is not None)
