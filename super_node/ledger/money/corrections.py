"""The records of corrections and excuses, for each follower.

A correction of weight, group, owner or enrollment never changes the follower's tally, beyond dividing a part
in two: corrected_figures.py applies it whenever a period is read. An excuse does change the timesheet and the
tally, so its record keeps the outages that a withdrawal puts back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Annotated

import msgspec
from msgspec.structs import replace

from super_node.ledger.field_types import LAST_MS, OpenEnum, Spans
from super_node.ledger.measurement.uptime import Timesheet, without
from super_node.ledger.money.periods import Period, Periods
from super_node.runtime.rules import Rules

MAX_KEPT = 100  # corrections of one follower, and as many excuses that can be withdrawn

Downtime = tuple[int, int, int]  # the fields of an Outage that has ended


def spans_of(outages: Iterable[Downtime]) -> Spans:
    """Return outages without their reasons."""
    return tuple((begin, end) for begin, end, _reason in outages)


def outages_without(outages: Iterable[Downtime], removed: Spans) -> list[Downtime]:
    """Return what is left of some outages. The removed spans are in order, and do not overlap."""
    remaining = []
    for outage_begin, outage_end, reason in outages:
        for begin, end in without([(outage_begin, outage_end)], removed):
            remaining.append((begin, end, reason))
    return remaining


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
            phrases.append(f"owner {name_of(self.owner)}" if self.owner else "no owner")
        if self.enrolled:
            phrases.append("not retired")
        return ", ".join(phrases)


class PayTerms(msgspec.Struct, frozen=True, gc=False):
    """What a follower is paid by at one moment."""

    weight: int
    group: str
    owner: str
    enrolled: bool


class WithdrawnKind(OpenEnum):
    """What the audit entry of a withdrawal is about. The values are stored."""

    CORRECTION = "correction"
    EXCUSE = "excuse"
    SETTING = "corrected setting"
    ADJUSTMENT = "adjustment of points"


class Withdrawal(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """The end of a correction or an excuse. It stays in force before `begins_at` and in the spans of `kept`,
    because payouts included that time."""

    at: int
    user: str
    reason: str
    begins_at: int = msgspec.field(name="from")
    kept: Annotated[Spans, Rules.FULL_WITHDRAWALS] = ()

    @property
    def spans(self) -> Spans:
        """The time that is withdrawn."""
        return tuple(without([(self.begins_at, LAST_MS)], self.kept))


class Correction(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """A correction, which has `values`, or an excuse, which has `outages`. An adjustment of `points` gets a
    record only when it is withdrawn."""

    id: str
    at: int
    user: str
    reason: str
    begins_at: int = msgspec.field(name="from")
    until: int
    values: CorrectedValues | None = None
    usual_weight: int = 1  # the follower's at that moment
    outages: tuple[Downtime, ...] = ()
    withdrawal: Withdrawal | None = None
    points: Annotated[int, Rules.FULL_WITHDRAWALS] = 0

    # For ENROLLED: the end and the weight of each part that retired time may follow.
    past_weights: Annotated[tuple[tuple[int, int], ...], Rules.WEIGHTS_IN_TIME] = ()

    # A correction that reaches the present also sets its values from then on. `reversal` withdraws them.
    replaced: Annotated[PayTerms | None, Rules.FULL_WITHDRAWALS] = None
    names_first_owner: Annotated[bool, Rules.FULL_WITHDRAWALS] = False
    reversal: Annotated[Withdrawal | None, Rules.FULL_WITHDRAWALS] = None

    # It restores the values from before a change. If a correction had set those, its reversal ends them.
    is_undo: Annotated[bool, Rules.UNDONE_CHANGES] = False

    @property
    def in_force(self) -> Spans:
        """The time for which it is not withdrawn."""
        whole = ((self.begins_at, self.until),)
        return tuple(without(whole, self.withdrawal.spans)) if self.withdrawal else whole

    @property
    def settings_from(self) -> int:
        """The moment from which its settings count. A first owner also gets all earlier time."""
        return 0 if self.names_first_owner else self.at

    @property
    def heir(self) -> str:
        """The owner whom it has given a follower without an owner, and so that follower's balance; or ""."""
        if self.values and self.replaced and not self.replaced.owner:
            return self.values.owner or ""
        return ""

    def withdrawn(self, withdrawal: Withdrawal, kind: WithdrawnKind) -> Correction:
        """Return the record with a withdrawal, of itself or of its settings."""
        if kind == WithdrawnKind.SETTING:
            return replace(self, reversal=withdrawal)
        return replace(self, withdrawal=withdrawal)

    def periods_in(self, periods: Periods) -> list[Period]:
        """Return the periods that it concerns, except those that have expired."""
        until = self.reversal.at if self.reversal else self.until
        return periods.overlapping(((self.begins_at, until),))

    def corrects(self, period: Period) -> bool:
        """Whether it is a correction that is in force for some of a period."""
        if self.values is None:
            return False
        if self.withdrawal is None:  # nearly always
            return self.begins_at < period.until and period.begins_at < self.until
        return any(begin < period.until and period.begins_at < end for begin, end in self.in_force)


class Corrections:
    """by_follower: oldest first. first_enrolled: when each follower began that has since been retired and
    enrolled again. back_paid: not replicated; see paid_time.py."""

    def __init__(self) -> None:
        self.by_follower: dict[str, tuple[Correction, ...]] = {}
        self.first_enrolled: dict[str, int] = {}
        self.back_paid: dict[str, set[tuple[str, str, str]]] = {}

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

    def update(self, name: str, old: Correction, new: Correction) -> None:
        """Replace one of a follower's records."""
        self.by_follower[name] = tuple(new if record is old else record for record in self.of(name))

    def excused(self, name: str, begin: int, end: int) -> list[Downtime]:
        """Return the outages in a window that a follower's excuses cover. Excuses may overlap."""
        if not self.of(name):  # nearly always
            return []

        outages = []
        for record in self.of(name):
            if record.begins_at < end and begin < record.until:
                withdrawn = record.withdrawal.spans if record.withdrawal else ()
                outages += outages_without(record.outages, withdrawn)
        outages = outages_without(outages, ((end, LAST_MS),))

        disjoint = []
        covered_until = begin
        for outage_begin, outage_end, reason in sorted(outages):
            new_from = max(outage_begin, covered_until)
            if new_from < outage_end:
                disjoint.append((new_from, outage_end, reason))
                covered_until = outage_end
        return disjoint

    def enrolled_since(self, name: str, timesheet: Timesheet) -> int:
        """Return when a follower's time was first counted."""
        return self.first_enrolled.get(name, timesheet.until - sum(timesheet.times))

    def forget(self, name: str) -> None:
        """The ledger forgets a follower."""
        self.by_follower.pop(name, None)
        self.first_enrolled.pop(name, None)
