"""The outbox: what MongoDB may not have yet, trimmed by ~PROJECTED.

Outcomes wait as one packed record per piece of an interval; claims, adjustments, bans, outages and the ends
of days are rows of their own. A follower's applied_index tells whether it has changed; only the order is kept
here. Of its terms only the latest wait.

When full, the outbox drops the oldest outcomes, and does not take new days, bans, outages, shares, audit
entries and refused claims. All of these are counted. Totals stay right: a day without a row counts for the
next one. Accepted claims and their marks as paid, adjustments, payouts, periods, plans, the books, owners,
windows and corrections are always kept.

While database.enabled is false, nothing is queued: every entry counts as projected. That time is a Pause.
Afterwards MongoDB is behind `projected_index`, so the projector writes all that the ledger keeps.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, groupby, takewhile
from operator import attrgetter
from typing import Annotated

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.followers import OUTCOME_NAMES, Follower
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import Terms, Window
from super_node.ledger.field_types import DAY_MS, Long, Time, day_of
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.uptime import Outage, Timesheet, Totals
from super_node.ledger.measurement.why import Why
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.payments import PageRow
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange
from super_node.ledger.money.tally import FiguresRow
from super_node.ledger.paged_list import PagedList
from super_node.ledger.points.claims import Adjustment, Claim, OwnClaim, PaidClaim, PayoutClaim, PayoutRecord
from super_node.runtime.rules import Rules

DEFAULT_BYTES = 256 * 2**20
MAX_ROWS = 2_000_000  # waiting ones; a payout alone can make a million
# Likewise for intervals, which may have no outcomes for MongoDB. The pieces of an interval count once.
MAX_RECORDS = 100_000
ENTRIES_A_DICT = 16  # in Outbox.touched
_applied_index = attrgetter("applied_index")

PackedOutcome = tuple[str, int, int, int, bytes | None]  # follower id, outcome, delta, balance after, data
ExplainedOutcome = tuple[str, int, int, int, bytes | None, bytes]  # the same, and a packed Why


class IntervalRow(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One follower's outcome in one interval: a document of `intervals`. amount: the balance after it."""

    interval: int
    node: str
    opened_at: Time
    due_at: Time
    closed_at: Time
    outcome: str  # hit | missed | excused
    delta: Long
    amount: Long
    data: bytes | None
    leader: int
    term: Long
    applied_index: Long


class ExplainedRow(IntervalRow, frozen=True, array_like=True, gc=False):
    """The same of a turn that the nodes have tested, or that fell into a maintenance."""

    why: Why


class BanRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="ban"):
    """A ban as it began, and again as it ended: a document of `bans`."""

    node: str
    begun_at: Time = msgspec.field(name="from")
    until: Time
    reason: str  # misses | spam
    ended_by: str | None  # time | probe | retirement | pardon: and its reason
    applied_index: Long


class OutageRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="outage"):
    """An outage that has ended: a document of `outages`. reason: see ledger/measurement/uptime.py."""

    node: str
    begins_at: Time = msgspec.field(name="from")
    until: Time
    reason: int = msgspec.field(name="reason_id")
    applied_index: Long

    @classmethod
    def of(cls, node: str, outage: Outage, index: int) -> OutageRow:
        """Return the row of an outage that has ended."""
        assert outage.until is not None
        return cls(node, outage.begins_at, outage.until, outage.reason, index)

    @classmethod
    def kept(cls, follower: Follower) -> list[OutageRow]:
        """Return the rows of the ended outages that the ledger keeps for a follower."""
        outages = Timesheet.decode(follower.timesheet).past_outages() if follower.timesheet else []
        return [cls.of(follower.id, each, follower.applied_index) for each in outages]


class DayRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="day"):
    """A follower's sums and turns, ever, as they were at a day's last change: a document of `days`."""

    node: str
    day: Time  # its first millisecond, UTC
    amount: Long
    earned: Long
    penalties: Long
    claimed: Long
    adjusted: Long
    answered: Long
    missed: Long
    excused: Long
    applied_index: Long
    time: Annotated[Totals | None, Rules.UPTIME] = None

    @classmethod
    def of(cls, each: Follower, index: int, day: int | None = None) -> DayRow:
        """The row of a day as known at index; by default of the day on which the follower last changed."""
        return cls(
            each.id,
            day_of(each.updated_at) if day is None else day,
            *(each.balance, each.earned, each.penalties, each.claimed, each.adjusted),
            *(each.answered, each.missed, each.excused, index),
            Timesheet.decode(each.timesheet).totals if each.timesheet else None,
        )


class Pause(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A time whose history MongoDB did not get, because it was disabled: a document of `pauses`."""

    begins_at: Time = msgspec.field(name="from")
    until: Time | None  # None while it lasts
    applied_index: Long


_OfBooks = PlanChange | Transaction
_AlwaysKept = PayoutRecord | PaidClaim | Adjustment | Owner | Window | ExcuseRow | Period | PageRow | _OfBooks
Row = Claim | PayoutClaim | OwnClaim | _AlwaysKept | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow


class IntervalRecord(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An interval with the outcomes that one entry gave it: msgpack of a list of PackedOutcome, and from
    version 8 of the rules on of ExplainedOutcome too."""

    applied_index: int
    interval: ClosedInterval
    outcome_count: int
    outcomes: bytes

    def rows(self) -> Iterator[IntervalRow]:
        """The outcomes as documents of `intervals`."""
        closed = self.interval
        for node, outcome, delta, amount, data, *why in msgspec.msgpack.decode(self.outcomes):
            fields = (
                closed.number,
                node,
                closed.opened_at,
                closed.due_at,
                closed.closed_at,
                OUTCOME_NAMES[outcome],
                delta,
                amount,
                data,
                closed.leader,
                closed.term,
                self.applied_index,
            )
            yield ExplainedRow(*fields, Why.decode(why[0])) if why else IntervalRow(*fields)

    @property
    def size(self) -> int:
        """How many documents it makes: its outcomes and the summary."""
        return self.outcome_count + 1


class ProjectionBatch(msgspec.Struct, frozen=True, gc=False):
    """What the projector is to write next: everything up to upto_index that MongoDB may not have yet.

    rewards: copies, which another thread may read. Outcomes stay packed until the projector's thread asks for
    them. next_ordinal: of a part of the whole register, where the next part begins; None after the last.
    """

    upto_index: int
    rewards: tuple[Follower, ...]
    records: tuple[IntervalRecord, ...] = ()
    rows: Sequence[Row | Terms] = ()
    next_ordinal: int | None = None

    @property
    def intervals(self) -> tuple[IntervalRow, ...]:
        """The outcomes."""
        return tuple([row for record in self.records for row in record.rows()])

    @property
    def claims(self) -> tuple[Claim, ...]:
        """The claims among the rows."""
        return tuple([row for row in self.rows if isinstance(row, Claim)])


class Outbox:
    """max_bytes is part of the state machine: it must be the same on every node, so it is no setting."""

    def __init__(self, max_bytes: int = DEFAULT_BYTES) -> None:
        self.max_bytes = max_bytes
        self.records: deque[IntervalRecord] = deque()
        self.rows = PagedList[Row](Row)  # very many, if MongoDB stays unreachable
        self.terms: dict[str, Terms] = {}  # by follower, in the order of their last changes
        # What changed() tells, by ordinal. Each dict has the changes of so many entries: a single one of a
        # million followers would be made anew now and then, while everything waits.
        self.touched: dict[int, dict[int, Follower]] = {}
        self.touched_rows = 0
        self.bytes = 0  # of the records' outcomes
        self.record_rows = 0
        self.projected_index = 0  # MongoDB has everything up to here
        self.dropped_rows = 0  # documents given up because the outbox was full, ever
        self.overflowing = False
        self.pauses: tuple[Pause, ...] = ()

    @property
    def is_paused(self) -> bool:
        """Whether MongoDB is disabled."""
        return bool(self.pauses) and self.pauses[-1].until is None

    def set_enabled(self, index: int, at_ms: int, *, enabled: bool) -> None:
        """End or begin a pause. A pause discards the queue, so it begins with the oldest queued history."""
        if enabled != self.is_paused:
            return
        if enabled:
            self.pauses = (*self.pauses[:-1], Pause(self.pauses[-1].begins_at, at_ms, index))
        else:
            first_turn = self.records[0].interval.closed_at if self.records else at_ms
            day_ends = (row.day + DAY_MS - 1 for row in self.rows if isinstance(row, DayRow))
            self.pauses += (Pause(min(first_turn, next(day_ends, at_ms)), None, index),)
        self.trim(index)

    def _skip(self, index: int) -> bool:
        """Count an entry as projected if it lies in a pause or has ended one. Return whether it does."""
        if not self.pauses:
            return False
        if self.is_paused:
            self.projected_index = max(self.projected_index, index)
        return index <= self.projected_index

    def touch(self, index: int, followers: Iterable[Follower]) -> None:
        """Make index, the highest so far, the applied_index of these followers: their rows have changed."""
        if self._skip(index):
            for follower in followers:
                follower.applied_index = index
            return
        newest = self.touched.setdefault(index // ENTRIES_A_DICT, {})
        for follower in followers:
            if self.lacks(follower):
                before = follower.applied_index // ENTRIES_A_DICT
                others = self.touched[before]
                del others[follower.ordinal]
                if others is not newest:
                    if not others:
                        del self.touched[before]
                    elif len(others) == 100:  # a dict keeps the room of those that have gone
                        self.touched[before] = dict(others)
            else:
                self.touched_rows += 1
            follower.applied_index = index
            newest[follower.ordinal] = follower

    def add_row(self, row: Row) -> bool:
        """Keep a row if there is room, or if it is of a kind that is always kept. True: the outbox
        began to drop something now."""
        if self._skip(row.applied_index):
            return False
        has_room = len(self.rows) < MAX_ROWS  # tested first, because isinstance is slow to reject a Struct
        if has_room or isinstance(row, _AlwaysKept) or (isinstance(row, Claim) and row.accepted):
            self.rows.append(row)
            return False
        return self._dropped(1)

    def add_terms(self, terms: Terms) -> None:
        """They take the place of the follower's earlier ones."""
        if self._skip(terms.applied_index):
            return
        self.terms.pop(terms.node, None)
        self.terms[terms.node] = terms

    def add_outcomes(
        self, index: int, interval: ClosedInterval, outcomes: Sequence[PackedOutcome | ExplainedOutcome]
    ) -> bool:
        """Keep a closed interval and these of its outcomes; drop the oldest past the bound.

        Returns True when the outbox began to drop something now: told once, until the projection moves on.
        """
        if self._skip(index):
            return False
        record = IntervalRecord(index, interval, len(outcomes), msgspec.msgpack.encode(outcomes))
        self.records.append(record)
        self.bytes += len(record.outcomes)
        self.record_rows += record.size
        before = self.record_rows
        while self.bytes > self.max_bytes or self._has_too_many_intervals():
            self._forget_oldest()
        return before > self.record_rows and self._dropped(before - self.record_rows)

    def _has_too_many_intervals(self) -> bool:
        records = self.records
        if len(records) <= MAX_RECORDS:
            return False
        return records[-1].interval.number - records[0].interval.number >= MAX_RECORDS

    def _dropped(self, rows: int) -> bool:
        self.dropped_rows += rows
        began, self.overflowing = not self.overflowing, True
        return began

    def _forget_oldest(self) -> None:
        record = self.records.popleft()
        self.bytes -= len(record.outcomes)
        self.record_rows -= record.size

    def trim(self, index: int) -> None:
        """MongoDB has everything up to index."""
        if index <= self.projected_index:
            return
        self.projected_index = index
        self.overflowing = False
        while self.records and self.records[0].applied_index <= index:
            self._forget_oldest()
        self.rows.drop_first(bisect_right(self.rows, index, key=_applied_index))
        for terms in list(takewhile(lambda each: each.applied_index <= index, self.terms.values())):
            del self.terms[terms.node]
        for number in list(takewhile(lambda each: each <= index // ENTRIES_A_DICT, self.touched)):
            followers = self.touched[number]
            left = {ordinal: each for ordinal, each in followers.items() if each.applied_index > index}
            self.touched[number] = left
            self.touched_rows -= len(followers) - len(left)
            if not left:
                del self.touched[number]

    def lacks(self, follower: Follower) -> bool:
        """Whether MongoDB may not have the follower as it is now."""
        return follower.applied_index > self.projected_index

    def changed(self) -> Iterator[Follower]:
        """The followers that MongoDB may lack as they are now, in the order of their last changes."""
        return chain.from_iterable(followers.values() for followers in self.touched.values())

    def rebuild_derived(self, followers: list[Follower]) -> None:
        """Rebuild the index of changed followers, which a snapshot leaves out."""
        changed = [follower for follower in followers if follower.applied_index > self.projected_index]
        changed.sort(key=lambda follower: follower.applied_index)

        for follower in changed:
            bucket = self.touched.setdefault(follower.applied_index // ENTRIES_A_DICT, {})
            bucket[follower.ordinal] = follower
        self.touched_rows = len(changed)

    def end_of_batch(self, max_rows: int) -> int:
        """Up to which index the oldest whole entries have at most max_rows documents; at least one entry."""
        sizes = merge(
            ((record.applied_index, record.size) for record in self.records),
            ((row.applied_index, 1) for row in self.rows),
            ((each.applied_index, 1) for each in self.terms.values()),
            ((index, len(list(its))) for index, its in groupby(map(_applied_index, self.changed()))),
        )
        complete = current = rows = 0
        for index, size in sizes:
            if index != current:
                complete, current = current, index
            rows += size
            if rows > max_rows and complete:
                return complete
        return current or self.projected_index

    def lag(self) -> int:
        """How many documents wait. 0 exactly if there is nothing to pull."""
        return self.record_rows + len(self.rows) + len(self.terms) + self.touched_rows
