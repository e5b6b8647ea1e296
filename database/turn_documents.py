"""Creates the three documents that each turn of a follower changes: in `intervals`, `rewards` and `days`.

These are by far the most frequent documents, so this module is written for speed, and mypyc compiles it. The
followers of an interval have most values in common. So the first row is converted whole, and of every other
row only the values that differ from the first row's.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Any, Final

from bson import DatetimeMS
from msgspec.structs import asdict, astuple

from super_node.database.documents import Document, fields_of, reason_fields, to_date
from super_node.ledger.enrollment.followers import Follower, FollowerRow
from super_node.ledger.field_types import day_of
from super_node.ledger.measurement.uptime import HEALTH_NAMES, Timesheet, percent, unmeasured_percent
from super_node.ledger.outbox import DayRow, ExplainedRow, IntervalRow

# The names of a document's fields in order, each with its conversion, or None if the value is stored as it is.
_Layout = dict[str, Callable[[Any], Any] | None]


def _layout(kind: Any) -> _Layout:
    return {name: convert for _, name, convert in fields_of(kind)}


def _seconds(ms: int) -> float:
    return ms / 1000


_INTERVAL: Final = _layout(IntervalRow)
_REWARD: Final = _layout(FollowerRow)
# A document of `days` has the fields of _TIME in place of DayRow.time.
_DAY: Final = dict(takewhile(lambda field: field[0] != "time", _layout(DayRow).items()))
_TIME: Final[_Layout] = {
    **dict.fromkeys(("up_s", "down_s", "maintenance_s", "unmeasured_s"), _seconds),
    **dict.fromkeys(("uptime_percent", "unmeasured_percent")),
    "untimed": lambda untimed: untimed and asdict(untimed),
}
_HEALTH: Final[_Layout] = {
    "counted_until": to_date,
    "health": HEALTH_NAMES.__getitem__,
    "health_since": to_date,
    "outage": lambda outage: outage and reason_fields(outage),
    **dict.fromkeys(("passed", "retired", "removed", "departed")),
}


class _Converter:
    """Converts the values of similar rows to document fields. It converts only what differs between rows."""

    def __init__(self, layout: _Layout) -> None:
        self._names, self._conversions = list(layout), list(layout.values())
        self._first_values: tuple[Any, ...] = ()
        self.first: Document = {}

    def add_differences(self, document: Document, values: tuple[Any, ...]) -> Document:
        """Add those of a row's fields to the document that differ from the first row's. Return the document."""
        if not self._first_values:
            self._first_values = values
            self.first = {name: self._converted(at, values[at]) for at, name in enumerate(self._names)}
        for at in range(len(self._names)):
            value, first = values[at], self._first_values[at]
            if value is not first and value != first:
                document[self._names[at]] = self._converted(at, value)
        return document

    def _converted(self, at: int, value: Any) -> Any:
        convert = self._conversions[at]
        return value if convert is None else convert(value)


class SimilarDocuments:
    """One document for each of several followers. Fields that the documents have in common are stored once."""

    def __init__(self, nodes: list[str], ids: Sequence[Any], shared: Document, own: list[Document]) -> None:
        self.nodes, self.ids, self.shared, self.own = nodes, ids, shared, own

    def whole(self) -> list[Document]:
        """Return the complete documents."""
        return [{"_id": self.ids[at], **self.shared, **each} for at, each in enumerate(self.own)]


def follower_documents(followers: Sequence[Follower]) -> tuple[SimilarDocuments, SimilarDocuments]:
    """Return the followers' documents of `rewards`, and those of `days` for the day of their last change.
    Either all of the followers have a timesheet, or none."""
    row, sums, time, health = _Converter(_REWARD), _Converter(_DAY), _Converter(_TIME), _Converter(_HEALTH)
    nodes, rewards, days, day_ids = [each.id for each in followers], [], [], []
    for each in followers:
        reward = row.add_differences({}, astuple(each))
        day = sums.add_differences({}, _sums(each))
        day_ids.append({"node": each.id, "day": day.get("day") or sums.first["day"]})
        if each.timesheet:
            timesheet = Timesheet.decode(each.timesheet)
            times = time.add_differences({}, _times(timesheet))
            day.update(times)
            reward.update(times)
            health.add_differences(reward, _health(each, timesheet))
        rewards.append(reward)
        days.append(day)
    return (
        SimilarDocuments(nodes, nodes, row.first | time.first | health.first, rewards),
        SimilarDocuments(nodes, day_ids, sums.first | time.first, days),
    )


def _sums(each: Follower) -> tuple[Any, ...]:
    """Return a follower's values in the order of _DAY."""
    return (
        each.id, day_of(each.updated_at),
        each.balance, each.earned, each.penalties, each.claimed, each.adjusted,
        each.answered, each.missed, each.excused, each.applied_index,
    )  # fmt: skip


def _times(timesheet: Timesheet) -> tuple[Any, ...]:
    """Return a timesheet's values in the order of _TIME."""
    up, down, maintenance, unmeasured = timesheet.times
    share = unmeasured_percent(up + down + maintenance, unmeasured)
    return up, down, maintenance, unmeasured, percent(up, down), share, timesheet.untimed


def _health(follower: Follower, timesheet: Timesheet) -> tuple[Any, ...]:
    """Return a follower's values in the order of _HEALTH."""
    return (
        timesheet.until, timesheet.health, timesheet.since, timesheet.outage,
        timesheet.passed, timesheet.retired, timesheet.removed, follower.departed,
    )  # fmt: skip


def interval_documents(rows: Sequence[IntervalRow]) -> list[Document]:
    """Return the documents of `intervals`: each is one follower's outcome in one interval."""
    converter, documents = _Converter(_INTERVAL), []
    if rows:
        converter.add_differences({}, astuple(rows[0]))
    first = {"_id": None} | converter.first
    for row in rows:
        document = converter.add_differences(first.copy(), astuple(row))
        # MongoDB treats an _id with these two fields in the other order as a different _id.
        document["_id"] = {"interval": row.interval, "node": row.node}
        if isinstance(row, ExplainedRow):
            why = row.why
            seen = why.seen()
            document["excuse"], document["why"] = why.excuse, why.sentence(seen)
            document["seen"] = seen
            for each in seen:
                if (at_ms := each["at"]) is not None:
                    each["at"] = DatetimeMS(at_ms)  # a date in BSON, at half the cost of a datetime
        documents.append(document)
    return documents
