"""The records of corrections and excuses, for each follower.

A correction of weight, group, owner or enrollment never changes the follower's tally, beyond dividing a part
in two. `corrected` applies it whenever a period is read. An excuse does change the timesheet and the tally,
so its record keeps the outages that a withdrawal puts back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from copy import copy
from itertools import accumulate, pairwise

import msgspec
from msgspec.structs import replace

from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.uptime import Timesheet, overlap_ms, without
from super_node.ledger.money.periods import Period, Periods
from super_node.ledger.money.tally import Part, PeriodFigures

MAX_PREVIEWED = 50  # commands in one FLEET PREVIEW
MAX_KEPT = 100  # corrections of one follower, and as many excuses that can be withdrawn

Downtime = tuple[int, int, int]  # the fields of an Outage that has ended


def spans_of(outages: Iterable[Downtime]) -> Spans:
    """Return outages without their reasons."""
    return tuple((begin, end) for begin, end, _reason in outages)


class CorrectedValues(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """What a follower should have had. None leaves a value as it was. Weight 0 earns nothing.

    enrolled: the time in which the follower was retired counts as maintenance."""

    weight: int | None = None
    group: str | None = None
    owner: str | None = None
    enrolled: bool = False

    def in_words(self, name_of: Callable[[str], str] = str) -> str:
        """Return the values as in "weight 1, owner ann". name_of: for the owner's id."""
        phrases = [] if self.weight is None else [f"weight {self.weight}"]
        if self.group is not None:
            phrases.append(f"group {self.group}" if self.group else "no group")
        if self.owner is not None:
            phrases.append(f"owner {name_of(self.owner)}")
        if self.enrolled:
            phrases.append("not retired")
        return ", ".join(phrases)


class Withdrawal(msgspec.Struct, frozen=True, gc=False):
    """The end of a correction or an excuse. begins_at: the time before that was already paid with it."""

    at: int
    user: str
    reason: str
    begins_at: int = msgspec.field(name="from")


class Correction(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """A correction, which has `values`, or an excuse, which has `outages`.

    usual_weight: the follower's at that moment, for a part of a period in which it was never enrolled."""

    id: str
    at: int
    user: str
    reason: str
    begins_at: int = msgspec.field(name="from")
    until: int
    values: CorrectedValues | None = None
    usual_weight: int = 1
    outages: tuple[Downtime, ...] = ()
    withdrawal: Withdrawal | None = None

    @property
    def counts_until(self) -> int:
        """The end of the time for which it is in force."""
        return self.withdrawal.begins_at if self.withdrawal else self.until

    def periods_in(self, periods: Periods) -> list[Period]:
        """Return the periods that it concerns, except those that have expired."""
        return periods.overlapping(((self.begins_at, self.until),))

    def corrects(self, period: Period) -> bool:
        """Whether it is a correction that is in force for some of a period."""
        overlaps = max(self.begins_at, period.begins_at) < min(self.counts_until, period.until)
        return self.values is not None and overlaps


class Corrections:
    """by_follower: oldest first. first_enrolled: when each follower began that has since been retired and
    enrolled again."""

    def __init__(self) -> None:
        self.by_follower: dict[str, tuple[Correction, ...]] = {}
        self.first_enrolled: dict[str, int] = {}

    def of(self, name: str) -> tuple[Correction, ...]:
        """Return a follower's records."""
        return self.by_follower.get(name, ())

    def find(self, name: str, record_id: str) -> Correction | None:
        """Return a follower's latest record with this id."""
        return next((record for record in reversed(self.of(name)) if record.id == record_id), None)

    def unexpired(self, name: str, periods: Periods) -> list[Correction]:
        """Return a follower's records that concern a period whose figures are kept."""
        return [record for record in self.of(name) if record.periods_in(periods)]

    def add(self, name: str, correction: Correction, periods: Periods) -> None:
        """Keep a new record, and forget the expired records and the oldest excuse beyond the bound."""
        key = (correction.id, correction.at)  # a restore finds two forms of an excuse that overlaps another
        records = [record for record in self.unexpired(name, periods) if (record.id, record.at) != key]
        records.append(correction)

        excuses = [record for record in records if record.outages and not record.withdrawal]
        if len(excuses) > MAX_KEPT:
            records.remove(excuses[0])
        self.by_follower[name] = tuple(records)

    def withdraw(self, name: str, correction: Correction, withdrawal: Withdrawal) -> None:
        """Add a withdrawal to one of a follower's records."""
        self.by_follower[name] = self.after_withdrawal(name, correction, withdrawal)

    def after_withdrawal(
        self, name: str, correction: Correction, withdrawal: Withdrawal
    ) -> tuple[Correction, ...]:
        """Return the records that a follower would have after a withdrawal."""
        withdrawn = replace(correction, withdrawal=withdrawal)
        return tuple(withdrawn if record is correction else record for record in self.of(name))

    def excused(self, name: str, begin: int, end: int, besides: Correction | None = None) -> list[Downtime]:
        """Return the outages in a window that a follower's excuses cover. Excuses may overlap."""
        outages = []
        for record in self.of(name):
            if record is not besides and record.begins_at < end and begin < record.until:
                for outage_begin, outage_end, reason in record.outages:
                    outages.append((outage_begin, min(outage_end, record.counts_until, end), reason))

        disjoint = []
        covered_until = begin
        for outage_begin, outage_end, reason in sorted(outages):
            new_from = max(outage_begin, covered_until)
            if new_from < outage_end:
                disjoint.append((new_from, outage_end, reason))
                covered_until = outage_end
        return disjoint

    def uncovered(self, name: str, excuse: Correction, begin: int) -> list[Downtime]:
        """Return an excuse's outages from a moment on, without what another excuse covers too."""
        covered = [(0, begin), *spans_of(self.excused(name, begin, excuse.until, besides=excuse))]
        outages = []
        for outage_begin, outage_end, reason in excuse.outages:
            for span_begin, span_end in without([(outage_begin, outage_end)], covered):
                outages.append((span_begin, span_end, reason))
        return outages

    def enrolled_since(self, name: str, timesheet: Timesheet) -> int:
        """Return when a follower's time was first counted."""
        return self.first_enrolled.get(name, timesheet.until - sum(timesheet.times))

    def forget(self, name: str) -> None:
        """The ledger forgets a follower."""
        self.by_follower.pop(name, None)
        self.first_enrolled.pop(name, None)


def corrected(figures: PeriodFigures, period: Period, corrections: Iterable[Correction]) -> PeriodFigures:
    """Return a follower's figures with its corrections. The result has the same number of parts."""
    parts = [copy(part) for part in figures.parts]
    for correction in corrections:
        if not correction.corrects(period):
            continue
        begin = max(period.begins_at, correction.begins_at)
        for part in parts:
            if correction.begins_at < part.until <= correction.counts_until:
                _correct(part, part.until - begin, correction)
                begin = part.until
    return PeriodFigures(figures.period, figures.gained_before, parts)


def _correct(part: Part, length_ms: int, correction: Correction) -> None:
    values = correction.values or CorrectedValues()
    enrolled_ms = part.enrolled_ms
    if values.enrolled and length_ms > enrolled_ms:
        retired_ms = length_ms - enrolled_ms
        part.maintenance_ms += retired_ms
        if enrolled_ms:
            part.add_weight_ms(part.exact_weight_ms * retired_ms // enrolled_ms)
        else:
            part.add_weight_ms(correction.usual_weight * retired_ms)

    if values.weight is not None:
        part.add_weight_ms(values.weight * part.enrolled_ms - part.exact_weight_ms)
    if values.group is not None:
        part.group = values.group
    if values.owner is not None:
        part.owner = values.owner


def divided(part: Part, begin: int, at_ms: int, down: Spans, excused: Spans) -> tuple[Part, Part]:
    """Divide a part that starts at `begin`. Downtime and excused time go to their own side of at_ms.

    The ledger does not keep when the other figures arose, so they are divided in proportion."""

    def after(spans: Spans, total_ms: int, room_before_ms: int) -> int:
        known_ms = overlap_ms(spans, part.until) - overlap_ms(spans, at_ms)
        return min(max(known_ms, total_ms - room_before_ms), total_ms)

    late = Part(part.owner, part.until, group=part.group)
    early_ms = at_ms - begin
    late.down_ms = after(down, part.down_ms, early_ms)
    early_down_ms = part.down_ms - late.down_ms
    late.excused_ms = after(excused, part.excused_ms, early_ms - early_down_ms)

    announced_ms = part.maintenance_ms - part.excused_ms
    late.up_ms, late_announced_ms, late.unmeasured_ms, late.points = _in_proportion(
        (part.up_ms, announced_ms, part.unmeasured_ms, part.points),
        share=part.until - at_ms - late.down_ms - late.excused_ms,
        whole=part.until - begin - part.down_ms - part.excused_ms,
    )
    late.maintenance_ms = late_announced_ms + late.excused_ms
    late.add_weight_ms(part.exact_weight_ms * late.enrolled_ms // (part.enrolled_ms or 1))

    early = replace(part.plus(late, sign=-1), until=at_ms)
    return early, late


def _in_proportion(amounts: Sequence[int], share: int, whole: int) -> list[int]:
    """Return share ÷ whole of each amount. The running sum is rounded, so that no millisecond is lost."""
    sums = (total * share // (whole or 1) for total in accumulate(amounts, initial=0))
    return [second - first for first, second in pairwise(sums)]
