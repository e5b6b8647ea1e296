"""Creates the documents of `intervals`, `rewards` and `days`, which change whenever a follower is scored.

A *follower* is a service that the cluster scores, and its *turn* is its one test in a scoring interval.

These are by far the most frequent documents, so this module is written for speed, and mypyc compiles it. The
followers of an interval have most values in common, such as the time and the reward. So all values of the
first follower are converted to BSON types. For the others, only the values that differ are converted.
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

# The names of a document's fields in order, each with its conversion, or None if it needs none.
_Layout = dict[str, Callable[[Any], Any] | None]


def _layout(kind: Any) -> _Layout:
    return {name: convert for _, name, convert in fields_of(kind)}


def _seconds(ms: int) -> float:
    return ms / 1000


_INTERVAL: Final = _layout(IntervalRow)
_REWARD: Final = _layout(FollowerRow)
# The fields of DayRow that precede `time`. In place of `time`, a document of `days` has the fields of _TIME.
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
        self._names = list(layout)
        self._conversions = list(layout.values())
        self._first_values: tuple[Any, ...] = ()
        self.first: Document = {}  # all fields of the first row

    def add_differences(self, document: Document, values: tuple[Any, ...]) -> Document:
        """Add each of a row's values that differs from the first row's to the document. Return the document.

        The first call defines the first row: it sets `first`, and adds nothing to the document."""
        if not self._first_values:
            self._first_values = values
            self.first = {
                name: self._converted(position, values[position]) for position, name in enumerate(self._names)
            }

        for position in range(len(self._names)):
            value = values[position]
            first_value = self._first_values[position]
            if value is not first_value and value != first_value:
                document[self._names[position]] = self._converted(position, value)
        return document

    def _converted(self, position: int, value: Any) -> Any:
        convert = self._conversions[position]
        return value if convert is None else convert(value)


class SimilarDocuments:
    """One document for each of several followers. The values that they have in common are stored once."""

    def __init__(self, nodes: list[str], ids: Sequence[Any], shared: Document, own: list[Document]) -> None:
        self.nodes = nodes  # the followers' ids
        self.ids = ids  # each document's _id
        self.shared = shared  # the fields of the first document
        self.own = own  # for each document, the fields that differ from `shared`

    def whole(self) -> list[Document]:
        """Return the complete documents."""
        return [{"_id": self.ids[n], **self.shared, **fields} for n, fields in enumerate(self.own)]


def follower_documents(followers: Sequence[Follower]) -> tuple[SimilarDocuments, SimilarDocuments]:
    """Return the followers' documents of `rewards`, and of `days` for the day of each follower's last change.

    A follower's timesheet counts its uptime, and adds fields to both documents. All documents must have the
    same fields, so either every follower must have a timesheet, or none."""
    reward_fields = _Converter(_REWARD)
    day_fields = _Converter(_DAY)
    time_fields = _Converter(_TIME)  # for both collections
    health_fields = _Converter(_HEALTH)  # only for `rewards`

    # Each of these documents has only the fields that differ from the first follower's.
    rewards = []
    days = []
    day_ids = []
    for follower in followers:
        reward = reward_fields.add_differences({}, astuple(follower))
        day = day_fields.add_differences({}, _day_values(follower))
        # `day` lacks the field "day" if the date is the same as the first follower's.
        day_ids.append({"node": follower.id, "day": day.get("day") or day_fields.first["day"]})
        if follower.timesheet:
            timesheet = Timesheet.decode(follower.timesheet)
            times = time_fields.add_differences({}, _time_values(timesheet))
            day.update(times)
            reward.update(times)
            health_fields.add_differences(reward, _health_values(follower, timesheet))
        rewards.append(reward)
        days.append(day)

    nodes = [follower.id for follower in followers]
    first_reward = reward_fields.first | time_fields.first | health_fields.first
    first_day = day_fields.first | time_fields.first
    return (
        SimilarDocuments(nodes, nodes, first_reward, rewards),
        SimilarDocuments(nodes, day_ids, first_day, days),
    )


def _day_values(follower: Follower) -> tuple[Any, ...]:
    """Return a follower's values in the order of _DAY."""
    return (
        follower.id, day_of(follower.updated_at),
        follower.balance, follower.earned, follower.penalties, follower.claimed, follower.adjusted,
        follower.answered, follower.missed, follower.excused, follower.applied_index,
    )  # fmt: skip


def _time_values(timesheet: Timesheet) -> tuple[Any, ...]:
    """Return a timesheet's values in the order of _TIME."""
    up, down, maintenance, unmeasured = timesheet.times
    unmeasured_share = unmeasured_percent(up + down + maintenance, unmeasured)
    return up, down, maintenance, unmeasured, percent(up, down), unmeasured_share, timesheet.untimed


def _health_values(follower: Follower, timesheet: Timesheet) -> tuple[Any, ...]:
    """Return a follower's values in the order of _HEALTH."""
    return (
        timesheet.until, timesheet.health, timesheet.since, timesheet.outage,
        timesheet.passed, timesheet.retired, timesheet.removed, follower.departed,
    )  # fmt: skip


def interval_documents(rows: Sequence[IntervalRow]) -> list[Document]:
    """Return the documents of `intervals`. Each document is one follower's outcome in one interval."""
    converter = _Converter(_INTERVAL)
    if rows:
        converter.add_differences({}, astuple(rows[0]))
    first = {"_id": None} | converter.first

    documents = []
    for row in rows:
        document = converter.add_differences(first.copy(), astuple(row))
        # MongoDB treats an _id with these two fields in the other order as a different _id.
        document["_id"] = {"interval": row.interval, "node": row.node}
        if isinstance(row, ExplainedRow):  # the turn was decided by health checks or a maintenance window
            why = row.why
            probes = why.seen()
            document["excuse"] = why.excuse
            document["why"] = why.sentence(probes)
            document["seen"] = probes
            for probe in probes:
                if (at_ms := probe["at"]) is not None:
                    probe["at"] = DatetimeMS(at_ms)  # also a BSON date, but cheaper than a datetime
        documents.append(document)
    return documents
