"""Counts each follower's enrolled time as up, down, in maintenance or unmeasured.

A turn's measurement covers the time since the follower's previous turn. Two kinds of time are cut out of that
span exactly: announced maintenance, and gaps in which the cluster ran no interval. Points, waived penalties
and bans never change a timesheet. Only an admin's excuse does (ledger/money/excuse_commands.py).
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from fractions import Fraction
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec

from super_node.ledger.enrollment.terms import Away
from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.descriptions import describe
from super_node.ledger.measurement.uptime_replies import OutageSpan, ServiceHealth
from super_node.ledger.measurement.why import Trail
from super_node.runtime.rules import NEWEST, Rules

UNKNOWN: Final = 0
UP: Final = 1
DOWN: Final = 2
MAINTENANCE: Final = 3
HEALTH_BY_NUMBER = tuple(ServiceHealth)
HEALTH_NAMES = tuple(health.value for health in ServiceHealth)

# Why a follower is down: a finding's code and number (see reason_of), or one of these.
NO_REPORT = 1
HAS_LEFT = 2
IS_BANNED = 3
NO_PUSH = 4
REPORTED_DOWN = 5
_REASONS = {
    NO_REPORT: ("no_report", "it did not report"),
    HAS_LEFT: ("left", "it left, or an admin removed it"),
    IS_BANNED: ("banned", "it cannot report while it is banned"),
    NO_PUSH: ("no_push", "no push arrived in time"),
    REPORTED_DOWN: ("reported_down", "its push reported a failure"),
}

MAX_OUTAGES = 100  # kept for each follower
MIN_OUTAGES = 2
ALL_OUTAGES = 2_000_000  # shared by all followers, within those two bounds
DISPUTED_OUTAGES = 1000  # instead, while a dispute about the follower waits for its decision
MAX_GAPS = 1000
_OUTAGE = struct.Struct("<qqI")
_SPAN = struct.Struct("<qq4x")
_gap_end = itemgetter(1)


def reason_of(code: int, number: int) -> int:
    """Return the reason of an outage that a finding has shown."""
    return code << 16 | number


def split_reason(reason: int) -> tuple[int, int]:
    """Return the finding's code and number in a reason. The code is 0 if no finding has shown the outage."""
    return divmod(reason, 1 << 16)


def describe_reason(reason: int, part: str = "") -> tuple[str, str]:
    """Return the public code and the description of an outage's reason."""
    return _REASONS.get(reason) or describe(*split_reason(reason), part)


def percent(up: float, down: float, rules: int = NEWEST, steps: Sequence[Fraction] = ()) -> float | None:
    """Return up ÷ (up + down) in percent, or None if nothing was measured. Every view rounds an uptime here.

    The result is the nearest hundredth, but is never rounded up onto or across a threshold: a multiple of
    0.5%, a hundredth above 99%, or one of the pay plan's `steps`, which are in percent.

    A command's reply is replicated, so a command must pass the rules in force."""
    nearest = _nearest_percent(up, down)
    if nearest is None or not down or rules < Rules.UPTIME_THRESHOLDS:
        return nearest

    hundredths = round(100 * nearest)
    whole = up + down
    if hundredths * whole <= 10_000 * up:
        return nearest
    is_general = hundredths % 50 == 0 or hundredths > 9900
    if is_general or any(100 * up < step * whole and 100 * step <= hundredths for step in steps):
        return (hundredths - 1) / 100
    return nearest


def unmeasured_percent(others: int, unmeasured: int) -> float | None:
    """Return the unmeasured share of the enrolled time. It is 0 only if all of that time was measured."""
    if not unmeasured:
        return 0.0 if others else None
    return round(100 - (_nearest_percent(others, unmeasured) or 0.0), 2)


def _nearest_percent(part: float, rest: float) -> float | None:
    """Return part ÷ (part + rest), rounded to the nearest hundredth. It is 100 only if there is no rest."""
    if not rest:
        return 100.0 if part else None
    return min(round(100 * part / (part + rest), 2), 99.99)


def overlap_ms(spans: Iterable[tuple[int, int]], until: int) -> int:
    """Return how much of these spans lies before a moment."""
    total_ms = 0
    for begin, end in spans:
        if begin < end and begin < until:
            total_ms += min(end, until) - begin
    return total_ms


def outside_maintenance_ms(begin: int, end: int, away: Iterable[Away]) -> int:
    """Return how much of the time from begin to end lies in none of these windows, which may overlap."""
    total_ms = 0
    for first, last in sorted((window.begins_at, window.until) for window in away):
        total_ms += max(0, min(first, end) - begin)
        begin = max(begin, last)
    return total_ms + max(0, end - begin)


def without(
    spans: Iterable[tuple[int, int]], removed: Sequence[tuple[int, int]]
) -> Iterator[tuple[int, int]]:
    """Yield what is left of some spans. The removed spans are in order, and do not overlap."""
    for begin, end in spans:
        reached = begin
        for first, last in removed[bisect_right(removed, begin, key=_gap_end) :]:
            if first >= end:
                break
            if reached < first:
                yield reached, first
            reached = last
        if reached < end:
            yield reached, end


class Measured(NamedTuple):
    """A follower's health for a span of time. probed: a health check has passed."""

    health: int
    reason: int = 0
    probed: bool = False


class Outage(NamedTuple):
    """A span of downtime. until: None while it lasts."""

    begins_at: int
    until: int | None
    reason: int

    def with_latest_reason(self, trail: Trail | None) -> Outage:
        """Return the current outage with the reason of the latest probes. The stored reason is the first."""
        is_probed = split_reason(self.reason)[0] != 0
        failure = trail.latest_failure(self.begins_at) if trail and is_probed else None
        return self._replace(reason=reason_of(*failure)) if failure else self

    def as_reply(self, trail: Trail | None = None) -> OutageSpan:
        """Return the outage as replies have it. trail: the follower's, to name the check that has failed."""
        part = trail.part(*split_reason(self.reason), self.begins_at, self.until) if trail else ""
        code, description = describe_reason(self.reason, part)
        return OutageSpan(begins_at=self.begins_at, until=self.until, code=code, reason=description)


class Untimed(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A follower's turns from before Rules.UPTIME. turn_ms: the time between two turns at the upgrade."""

    answered: int
    missed: int
    turn_ms: int


class Totals(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A follower's counted time."""

    up_ms: int = 0
    down_ms: int = 0
    maintenance_ms: int = 0
    unmeasured_ms: int = 0
    untimed: Untimed | None = None

    def uptime_ratio(self) -> float | None:
        """Return up ÷ (up + down) without rounding, or None if nothing was measured."""
        measured_ms = self.up_ms + self.down_ms
        return self.up_ms / measured_ms if measured_ms else None

    def seconds(self) -> dict[str, float]:
        """Return the four times under their public names."""
        return {
            "up_s": self.up_ms / 1000,
            "down_s": self.down_ms / 1000,
            "maintenance_s": self.maintenance_ms / 1000,
            "unmeasured_s": self.unmeasured_ms / 1000,
        }

    def shown(self, rules: int = NEWEST, steps: Sequence[Fraction] = ()) -> dict[str, float | None]:
        """Return the four times and the two percentages under their public names."""
        return {**self.seconds(), **self.percentages(rules, steps)}

    def percentages(self, rules: int = NEWEST, steps: Sequence[Fraction] = ()) -> dict[str, float | None]:
        """Return the uptime, and the unmeasured share of the enrolled time, under their public names."""
        return {
            "uptime_percent": self.uptime_percent(rules, steps),
            "unmeasured_percent": self.unmeasured_percent(),
        }

    def uptime_percent(self, rules: int = NEWEST, steps: Sequence[Fraction] = ()) -> float | None:
        """Return the uptime as `percent` rounds it."""
        return percent(self.up_ms, self.down_ms, rules, steps)

    def unmeasured_percent(self) -> float | None:
        """Return the unmeasured share of the enrolled time."""
        return unmeasured_percent(self.up_ms + self.down_ms + self.maintenance_ms, self.unmeasured_ms)


class Timesheet(msgspec.Struct, array_like=True, gc=False):
    """One follower's time and health. Follower.timesheet keeps it packed, which saves memory."""

    until: int  # all enrolled time before this moment is counted
    health: int = UNKNOWN
    lasted_ms: int = 0  # how long the follower has had this health at `until`
    up_ms: int = 0
    unmeasured_ms: int = 0
    down_ms: int = 0
    maintenance_ms: int = 0
    reason: int = 0  # of the current outage
    outages: bytes = b""  # the latest that have ended, oldest first
    passed: bool = False  # a health check has passed at least once
    retired: bool = False
    untimed: Untimed | None = None
    removed: bool = False  # by an admin's LEAVE, which only an admin can reverse

    @staticmethod
    def decode(data: bytes) -> Timesheet:
        """Return the timesheet that encode() has packed."""
        return _decode(data)

    def encode(self) -> bytes:
        """Return the timesheet packed. The copy has no spare room, unlike the encoder's result."""
        return bytes(memoryview(_encode(self)))

    @property
    def since(self) -> int:
        """When the current health began."""
        return self.until - self.lasted_ms

    @property
    def times(self) -> tuple[int, int, int, int]:
        """The time that is counted as up, down, in maintenance and unmeasured."""
        return self.up_ms, self.down_ms, self.maintenance_ms, self.unmeasured_ms

    @property
    def totals(self) -> Totals:
        """The time that is counted so far."""
        return Totals(self.up_ms, self.down_ms, self.maintenance_ms, self.unmeasured_ms, self.untimed)

    @property
    def outage(self) -> Outage | None:
        """The current outage."""
        return Outage(self.since, None, self.reason) if self.health == DOWN else None

    def past_outages(self) -> list[Outage]:
        """Return the kept outages that have ended, oldest first."""
        return list(map(Outage._make, _OUTAGE.iter_unpack(self.outages)))

    def keep(self, outage: Outage, followers: int, *, disputed: bool = False) -> None:
        """Keep an outage that has ended. followers: how many the ledger holds."""
        most = min(max(ALL_OUTAGES // followers, MIN_OUTAGES), MAX_OUTAGES)
        if disputed:
            most = DISPUTED_OUTAGES
        self.outages = (self.outages + _OUTAGE.pack(*outage))[-most * _OUTAGE.size :]

    def past_spans(self) -> list[tuple[int, int]]:
        """Return when the kept outages that have ended began and ended, oldest first."""
        return list(_SPAN.iter_unpack(self.outages))

    def may_lack_outages_after(self, at_ms: int, past: Sequence[tuple[int, int]]) -> bool:
        """Whether outages after this moment may have been dropped. past: past_spans()."""
        if not self.down_ms or at_ms >= (past[0][0] if past else self.since):
            return False

        kept_ms = sum(last - first for first, last in past)
        if self.health == DOWN:
            kept_ms += self.lasted_ms
        return kept_ms < self.down_ms

    def excuse(self, begin: int, end: int, *, totals: bool = True) -> tuple[Outage | None, Spans]:
        """Remove a window from the kept outages. totals: count that downtime as maintenance.

        The current outage ends with the window, and another begins there. Return the outage that has ended
        thereby, as it was measured, and the spans that were removed."""
        end = min(end, self.until)
        outages = self.outages
        ended = None
        if self.health == DOWN and max(begin, self.since) < end:
            ended = Outage(self.since, end, self.reason)
            self.lasted_ms = self.until - end
            outages += _OUTAGE.pack(*ended)

        kept = []
        spans = []
        for first, last, reason in _OUTAGE.iter_unpack(outages):
            remainders = [(first, last)]
            if max(first, begin) < min(last, end):
                spans.append((max(first, begin), min(last, end)))
                remainders = [(first, begin), (end, last)]
            kept += [_OUTAGE.pack(start, stop, reason) for start, stop in remainders if start < stop]
        self.outages = b"".join(kept)

        if totals:
            self.down_ms -= overlap_ms(spans, end)
            self.maintenance_ms += overlap_ms(spans, end)
        return ended, tuple(spans)

    def outages_within(self, begin: int, end: int) -> list[tuple[int, int, int]]:
        """Return the parts of the kept outages and of the current outage that lie in a window."""
        outages = list(_OUTAGE.iter_unpack(self.outages))
        if self.health == DOWN:
            outages.append((self.since, self.until, self.reason))
        clipped = ((max(first, begin), min(last, end), reason) for first, last, reason in outages)
        return [(first, last, reason) for first, last, reason in clipped if first < last]

    def reinstate(self, outages: Sequence[tuple[int, int, int]], *, totals: bool = True) -> None:
        """Reverse `excuse` for these outages, and join them with what it had left of them."""
        kept: list[tuple[int, int, int]] = []
        for first, last, reason in sorted([*_OUTAGE.iter_unpack(self.outages), *outages]):
            if kept and kept[-1][1:] == (first, reason):  # it continues the previous outage
                first, _, _ = kept.pop()
            kept.append((first, last, reason))
        self.outages = b"".join(_OUTAGE.pack(*outage) for outage in kept)

        if totals:
            down_ms = sum(last - first for first, last, _ in outages)
            self.down_ms += down_ms
            self.maintenance_ms -= down_ms

    def extend(self, until: int, health: int, reason: int = 0) -> Outage | None:
        """Count the time up to `until` as this health. Return the outage that ends thereby."""
        ended = None
        if health != self.health:
            if self.health == DOWN and self.lasted_ms:
                ended = Outage(self.since, self.until, self.reason)
            self.health = health
            self.reason = reason
            self.lasted_ms = 0

        span_ms = until - self.until
        self.until = until
        self.lasted_ms += span_ms
        if health == UP:
            self.up_ms += span_ms
        elif health == DOWN:
            self.down_ms += span_ms
        elif health == MAINTENANCE:
            self.maintenance_ms += span_ms
        else:
            self.unmeasured_ms += span_ms
        return ended


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Timesheet).decode


class Timeline(msgspec.Struct, array_like=True):
    """What all timesheets share."""

    began: int = 0  # when the ledger began to count time; 0: not yet
    turn_ms: int = 0  # the time between two turns at that moment
    gaps: list[tuple[int, int]] = []  # the latest spans in which no interval ran, in order
    swept: int = 0  # the ordinal at which the sweep over absent followers continues

    def add_gap(self, begin: int, end: int) -> None:
        """Note that no interval ran from begin to end."""
        if self.gaps and begin <= self.gaps[-1][1]:
            begin = min(begin, self.gaps.pop()[0])
        self.gaps.append((begin, end))
        del self.gaps[:-MAX_GAPS]

    def last_gap_end(self, at_ms: int) -> int:
        """Return the end of the latest gap that began before `at_ms`, or 0."""
        return next((end for begin, end in reversed(self.gaps) if begin < at_ms), 0)

    def spans(self, begin: int, end: int, health: int, away: Sequence[Away]) -> Iterator[tuple[int, int]]:
        """Split the time from begin to end, which was measured as `health`, at maintenance windows and gaps.
        Yield the end and the health of each part."""
        for window in away:
            first = max(window.begins_at, begin)
            last = min(window.until, end)
            if first < last:
                yield from self.spans(begin, first, health, ())
                yield last, MAINTENANCE
                begin = last
        if self.gaps and begin < self.gaps[-1][1]:
            for gap_begin, gap_end in self.gaps[bisect_right(self.gaps, begin, key=_gap_end) :]:
                if max(gap_begin, begin) >= end:
                    break
                if begin < gap_begin:
                    yield gap_begin, health
                begin = min(gap_end, end)
                yield begin, UNKNOWN
        if begin < end:
            yield end, health
