"""A checked or pushing service's uptime and response time on each of its last 90 days (UTC).

A turn does not change these totals. The open day is the difference between the service's timesheet and the
timesheet's totals at the start of that day. The ledger closes the day with the first change after midnight.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.field_types import DAY_MS, Spans, day_of
from super_node.ledger.measurement.response_times import mean_of_day
from super_node.ledger.measurement.uptime import Timesheet, Totals, overlap_ms

DAYS = 90  # including the open day
_MAX_UNPADDED, _MIN_PADDED, _PADDING_STEP = 128, 512, 64  # bytes


class Day(msgspec.Struct, array_like=True, gc=False):
    """One day. The time up is the remainder, so the times of a day without incidents take one byte each.

    uncounted_ms: the time in which the service was not enrolled, or that has not been counted yet."""

    uncounted_ms: int = DAY_MS
    down_ms: int = 0
    maintenance_ms: int = 0
    unmeasured_ms: int = 0
    mean_ms: int | None = None

    @property
    def up_ms(self) -> int:
        """The time that is counted as up."""
        return DAY_MS - self.uncounted_ms - self.down_ms - self.maintenance_ms - self.unmeasured_ms


class DailyTotals(msgspec.Struct, array_like=True, gc=False):
    """One service's days. Follower.daily keeps them packed."""

    complete_from: int  # some of the service's time before this moment is missing here; 0: none is
    open_day: int  # its first millisecond
    before: tuple[int, int, int, int]  # the part of Timesheet.times that does not belong to the open day
    closed: list[Day] = []  # the days before the open day, oldest first

    @staticmethod
    def begin(follower: Follower, timesheet: Timesheet) -> DailyTotals:
        """Return totals that start where the timesheet ends."""
        has_past = any(timesheet.times) or timesheet.untimed is not None
        return DailyTotals(timesheet.until if has_past else 0, day_of(follower.updated_at), timesheet.times)

    @staticmethod
    def decode(data: bytes) -> DailyTotals:
        """Return the totals that encode() has packed."""
        return _decode(data.lstrip(b"\0"))

    def encode(self) -> bytes:
        """Return the totals packed, with leading zeros as padding.

        All services' totals grow a little each day. Without padding they would pass through every size class
        of the allocator, and leave almost as much memory unused as they take."""
        packed = bytes(memoryview(_encode(self)))  # without the encoder's spare room
        if len(packed) <= _MAX_UNPADDED:
            return packed
        size = len(packed) + -len(packed) % _PADDING_STEP
        return packed.rjust(max(size, _MIN_PADDED), b"\0")

    def by_day(self, timesheet: Timesheet, points: bytes = b"") -> dict[int, Day]:
        """Return all days by their first millisecond, oldest first. points: see response_times.py."""
        return self.closed_by_day() | {self.open_day: self._open(timesheet, points)}

    def closed_by_day(self) -> dict[int, Day]:
        """Return the closed days by their first millisecond."""
        starts = range(self.open_day - len(self.closed) * DAY_MS, self.open_day, DAY_MS)
        return dict(zip(starts, self.closed, strict=True))

    def _open(self, timesheet: Timesheet, points: bytes) -> Day:
        up, down, maintenance, unmeasured = (
            now - before for now, before in zip(timesheet.times, self.before, strict=True)
        )
        uncounted = DAY_MS - up - down - maintenance - unmeasured
        return Day(uncounted, down, maintenance, unmeasured, mean_of_day(points, self.open_day))

    def close_day(self, timesheet: Timesheet, points: bytes, next_day: int) -> None:
        """Close the open day, and open a later day. The days between them are empty."""
        if next_day <= self.open_day:
            return
        skipped = min((next_day - self.open_day) // DAY_MS - 1, DAYS)
        self.closed.append(self._open(timesheet, points))
        self.closed += [Day() for _ in range(skipped)]
        del self.closed[: 1 - DAYS]
        self.open_day = next_day
        self.before = timesheet.times

    def excuse(self, spans: Spans, sign: int = 1) -> None:
        """Count these spans of downtime as maintenance, as the timesheet has done. Sign -1 reverses that."""
        for start, day in self.closed_by_day().items():
            if most_ms := day.down_ms if sign > 0 else day.maintenance_ms:
                within_ms = overlap_ms(spans, start + DAY_MS) - overlap_ms(spans, self._counted_from(start))
                excused_ms = sign * min(within_ms, most_ms)
                day.down_ms -= excused_ms
                day.maintenance_ms += excused_ms
        earlier_ms = sign * overlap_ms(spans, self._counted_from(self.open_day))
        up, down, maintenance, unmeasured = self.before
        self.before = up, down - earlier_ms, maintenance + earlier_ms, unmeasured

    def _counted_from(self, day: int) -> int:
        return self.complete_from if day_of(self.complete_from) == day else day


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(DailyTotals).decode


def first_day(at_ms: int, days: int = DAYS) -> int:
    """Return the start of the first of so many days, of which the last contains at_ms."""
    return day_of(at_ms) - (days - 1) * DAY_MS


def sum_of(days: Sequence[Day]) -> Totals:
    """Return the time that is counted on these days."""
    return Totals(
        sum(each.up_ms for each in days),
        sum(each.down_ms for each in days),
        sum(each.maintenance_ms for each in days),
        sum(each.unmeasured_ms for each in days),
    )
