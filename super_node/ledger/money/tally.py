"""Divides a follower's time and points among the pay periods.

A follower's timesheet and points are running totals. A *cut* stores what they have gained since the previous
cut as a part of a period. The ledger cuts at the end of each period, and before a change of owner or weight.

A correction can start only within a part whose weight was steady. So a new weight, or a retirement, begins a
new part. To bound the memory, that ends at MAX_STEADY_PARTS, and parts are joined after DETAILED_PERIODS.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import reduce
from typing import Annotated

import msgspec

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import MAX_LONG, Long, Spans, Time
from super_node.ledger.measurement.uptime import Timesheet, Totals, overlap_ms
from super_node.ledger.money.periods import Period, Periods
from super_node.runtime.rules import Rules

MAX_STEADY_PARTS = 8
DETAILED_PERIODS = 3


class Cut(msgspec.Struct, array_like=True, gc=False):
    """A follower's running totals at its latest cut. points: earned − penalties + adjusted.

    gained: the points of all periods that have ended, without their losses. Claims are set against it."""

    at: Time = 0
    up_ms: Long = 0
    down_ms: Long = 0
    maintenance_ms: Long = 0
    unmeasured_ms: Long = 0
    points: Long = 0
    gained: Long = 0

    @property
    def times(self) -> tuple[int, int, int, int]:
        """The four times, as Timesheet.times has them."""
        return self.up_ms, self.down_ms, self.maintenance_ms, self.unmeasured_ms


class Part(msgspec.Struct, array_like=True, gc=False):
    """A follower's figures for a span of a period with one owner. It begins where the previous part ends."""

    owner: str
    until: Time
    weight_ms: Long = 0  # weight × time enrolled, up to MAX_LONG
    up_ms: Long = 0
    down_ms: Long = 0
    maintenance_ms: Long = 0
    unmeasured_ms: Long = 0
    points: Long = 0
    excused_ms: Annotated[Long, Rules.BOOKS] = 0  # the part of the maintenance that was measured as down
    group: Annotated[str | None, Rules.BOOKS] = None  # the follower's at the part's end; None: not recorded
    large_weight_ms: Annotated[str, Rules.LARGE_WEIGHTS] = ""  # the exact decimal if weight_ms cannot hold it

    @property
    def exact_weight_ms(self) -> int:
        """The weight × the time enrolled, at any size."""
        return int(self.large_weight_ms or self.weight_ms)

    @property
    def enrolled_ms(self) -> int:
        """The sum of the four times."""
        return self.up_ms + self.down_ms + self.maintenance_ms + self.unmeasured_ms

    @property
    def weight(self) -> int:
        """The average weight, rounded down; 0 without enrolled time."""
        return self.exact_weight_ms // (self.enrolled_ms or 1)

    def add_weight_ms(self, more: int) -> None:
        """Add to exact_weight_ms."""
        total = self.exact_weight_ms + more
        self.weight_ms = min(total, MAX_LONG)
        self.large_weight_ms = str(total) if total > MAX_LONG else ""

    def plus(self, other: Part, sign: int = 1) -> Part:
        """Return this part with the figures of another added, or with sign -1 subtracted."""
        total = msgspec.structs.replace(
            self,
            up_ms=self.up_ms + sign * other.up_ms,
            down_ms=self.down_ms + sign * other.down_ms,
            maintenance_ms=self.maintenance_ms + sign * other.maintenance_ms,
            unmeasured_ms=self.unmeasured_ms + sign * other.unmeasured_ms,
            points=self.points + sign * other.points,
            excused_ms=self.excused_ms + sign * other.excused_ms,
        )
        total.add_weight_ms(sign * other.exact_weight_ms)
        return total

    def packed(self) -> tuple[object, ...]:
        """Return the fields for a tally. Under older rules, it must not have the last three."""
        fields = msgspec.structs.astuple(self)
        return fields[:-3] if fields[-3:] == (0, None, "") else fields


class PeriodFigures(msgspec.Struct, array_like=True, gc=False):
    """A follower's parts of one period, in order. gained_before: Cut.gained when the period began."""

    period: str
    gained_before: Long
    parts: list[Part]

    def gained(self) -> int:
        """Return Cut.gained at the period's end. One owner's loss does not reduce another owner's points."""
        if len(self.parts) == 1:  # nearly always
            return self.gained_before + max(0, self.parts[0].points)
        by_owner: Counter[str] = Counter()
        for part in self.parts:
            by_owner[part.owner] += part.points
        return self.gained_before + sum(max(0, points) for points in by_owner.values())

    def excuse(self, spans: Spans, period: Period, rules: int, sign: int = 1) -> bool:
        """Count these spans of downtime as maintenance; with sign -1, as downtime again. Return whether
        anything has changed."""
        begin = period.begins_at
        has_changed = False
        for part in self.parts:
            within_ms = overlap_ms(spans, part.until) - overlap_ms(spans, begin)
            available_ms = part.down_ms if sign > 0 else part.excused_ms
            excused_ms = sign * min(within_ms, available_ms)

            part.down_ms -= excused_ms
            part.maintenance_ms += excused_ms
            if rules >= Rules.BOOKS:
                part.excused_ms += excused_ms
            if excused_ms:
                has_changed = True
            begin = part.until
        return has_changed


class FiguresRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="figures"):
    """A follower's figures for one period, and its latest cut: a document of `shares`."""

    node: str
    figures: PeriodFigures
    cut: Cut
    applied_index: Long

    @classmethod
    def kept(cls, follower: Follower) -> list[FiguresRow]:
        """Return the rows of all periods that the ledger keeps for a follower."""
        tally = _decode(follower.tally) if follower.tally else Tally()
        all_figures = map(_decode_figures, tally.kept.values())
        return [cls(follower.id, figures, tally.cut, follower.applied_index) for figures in all_figures]


def counted_until(follower: Follower, timesheet: Timesheet) -> int:
    """Return up to when a follower's totals are complete. A retired follower gains only points."""
    return max(timesheet.until, follower.updated_at) if timesheet.retired else timesheet.until


def period_times(follower: Follower, timesheet: Timesheet, period: Period) -> Totals:
    """Return a follower's times in the running period. This is faster than to sum its figures."""
    tally = _decode(follower.tally) if follower.tally else _NO_TALLY
    up = down = maintenance = unmeasured = 0
    if timesheet.until >= period.begins_at:  # otherwise its time since the last cut is in an earlier period
        cut = tally.cut
        up = timesheet.up_ms - cut.up_ms
        down = timesheet.down_ms - cut.down_ms
        maintenance = timesheet.maintenance_ms - cut.maintenance_ms
        unmeasured = timesheet.unmeasured_ms - cut.unmeasured_ms

    if period.number in tally.kept:
        for part in _decode_figures(tally.kept[period.number]).parts:
            up += part.up_ms
            down += part.down_ms
            maintenance += part.maintenance_ms
            unmeasured += part.unmeasured_ms
    return Totals(up, down, maintenance, unmeasured)


class Tally(msgspec.Struct, array_like=True, gc=False):
    """Follower.tally, unpacked. kept: packed PeriodFigures by period number, oldest first."""

    cut: Cut = msgspec.field(default_factory=Cut)
    kept: dict[int, bytes] = {}

    @staticmethod
    def of(follower: Follower, periods: Periods) -> Tally:
        """Return a copy of a follower's tally. Points from before the first period belong to no period."""
        tally = _decode(follower.tally) if follower.tally else Tally()
        if follower.updated_at < periods.points_from:
            tally.cut.points = follower.balance + follower.claimed
            tally.cut.gained = max(tally.cut.points, follower.claimed)
        return tally

    def encode(self, periods: Periods) -> bytes:
        """Return the tally packed, without the periods that have expired. The copy has no spare room, unlike
        the encoder's result."""
        self.kept = {
            number: packed for number, packed in self.kept.items() if not periods.in_order[number].expired_at
        }
        return bytes(memoryview(_encode(self)))

    def figures(self, period: Period, terms: Terms) -> PeriodFigures:
        """Return a copy of a period's figures. The first owner gets the parts from before it was named."""
        if period.number not in self.kept:
            return PeriodFigures(period.name, self.cut.gained, [])
        figures = _decode_figures(self.kept[period.number])
        for part in figures.parts:
            if not part.owner:
                part.owner = terms.owner_at(part.until)
        return figures

    def keep(self, period: Period, figures: PeriodFigures) -> None:
        """Store the figures of a period."""
        self.kept[period.number] = _encode(
            (figures.period, figures.gained_before, [part.packed() for part in figures.parts])
        )

    def join_parts(self, period: Period, terms: Terms) -> bool:
        """Join a period's parts if there are several, and all have one owner. Return whether there were."""
        figures = self.figures(period, terms)
        if len(figures.parts) < 2 or len({part.owner for part in figures.parts}) > 1:
            return False
        figures.parts = [reduce(Part.plus, reversed(figures.parts))]
        self.keep(period, figures)
        return True

    def cut_at(
        self, at_ms: int, period: Period, follower: Follower, timesheet: Timesheet, terms: Terms, rules: int
    ) -> PeriodFigures:
        """Add what the follower has gained since the latest cut to a period, and return that period's
        figures. at_ms: the moment up to which the timesheet is counted."""
        figures = self.figures(period, terms)
        if self.add_uncut(figures, at_ms, follower, timesheet, terms, rules):
            total_points = follower.balance + follower.claimed
            self.cut = Cut(figures.parts[-1].until, *timesheet.times, total_points, self.cut.gained)
            self.keep(period, figures)
        return figures

    def add_uncut(
        self,
        figures: PeriodFigures,
        at_ms: int,
        follower: Follower,
        timesheet: Timesheet,
        terms: Terms,
        rules: int,
    ) -> bool:
        """Change the figures as `cut_at` does, but not the tally. Return whether they have changed."""
        last_cut = self.cut
        up_ms = max(0, timesheet.up_ms - last_cut.up_ms)
        down_ms = max(0, timesheet.down_ms - last_cut.down_ms)
        maintenance_ms = max(0, timesheet.maintenance_ms - last_cut.maintenance_ms)
        unmeasured_ms = max(0, timesheet.unmeasured_ms - last_cut.unmeasured_ms)
        enrolled_ms = up_ms + down_ms + maintenance_ms + unmeasured_ms
        total_points = follower.balance + follower.claimed
        if not enrolled_ms and total_points == last_cut.points:
            return False

        if _needs_new_part(figures.parts, terms, at_ms, enrolled_ms, rules):
            figures.parts.append(Part(terms.owner, at_ms))
        part = figures.parts[-1]
        part.until = max(part.until, at_ms)
        part.add_weight_ms(terms.weight * enrolled_ms)
        part.group = terms.group if rules >= Rules.BOOKS else None
        part.up_ms += up_ms
        part.down_ms += down_ms
        part.maintenance_ms += maintenance_ms
        part.unmeasured_ms += unmeasured_ms
        part.points += total_points - last_cut.points
        return True

    def excuse(
        self, spans: Spans, periods: Iterable[Period], terms: Terms, rules: int, sign: int = 1
    ) -> list[Period]:
        """Apply PeriodFigures.excuse to these periods, and return those that have changed."""
        excused_ms = sign * overlap_ms(spans, self.cut.at)
        self.cut.down_ms -= excused_ms
        self.cut.maintenance_ms += excused_ms

        changed = []
        for period in periods:
            figures = self.figures(period, terms)
            if figures.excuse(spans, period, rules, sign):
                self.keep(period, figures)
                changed.append(period)
        return changed


def _needs_new_part(parts: list[Part], terms: Terms, at_ms: int, enrolled_ms: int, rules: int) -> bool:
    """Whether the time since the latest cut has another owner or weight, or follows a retirement."""
    if not parts or parts[-1].owner != terms.owner:
        return True
    if rules < Rules.DRAFT_PERIODS or len(parts) >= MAX_STEADY_PARTS:
        return False

    last_part = parts[-1]
    was_retired = at_ms - last_part.until > enrolled_ms
    if not enrolled_ms:  # only points, such as those of a turn that was open at the retirement
        return was_retired and last_part.enrolled_ms > 0
    return was_retired or last_part.exact_weight_ms != terms.weight * last_part.enrolled_ms


_NO_TALLY = Tally()
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Tally).decode
_decode_figures = msgspec.msgpack.Decoder(PeriodFigures).decode
