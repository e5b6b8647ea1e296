"""The pages that come from MongoDB: a follower's record and turns, and the report of rewards."""

from __future__ import annotations

import io
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

from super_node.commands import RefusedError
from super_node.database.documents import to_date
from super_node.database.report import (
    DAY,
    RECORD_KINDS,
    DatabaseUnreachableError,
    FollowerReport,
    Records,
    ReportError,
    lines_as_csv,
    notes,
    total,
)
from super_node.database.xlsx import XLSX, to_xlsx
from super_node.ledger.enrollment.tenure_spans import Tenure
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import observations
from super_node.ledger.measurement.daily import DAYS
from super_node.ledger.measurement.uptime import percent
from super_node.raft.application.failures import BUSY
from super_node.runtime.node_names import Sites
from super_node.runtime.program import PROGRAM
from super_node.runtime.threads import DaemonThreads
from super_node.web.computations import Computations
from super_node.web.lanes import aside
from super_node.web.pages import Page, PageError
from super_node.web.reader import PATIENCE_S

MOST_LINES = 10_000  # of a file: a megabyte as CSV
PERIODS = (1, 7, 30)  # days
ON_RECORD = 10  # of each kind, for the owner of a follower
TURNS_A_PAGE = 100
STORED_FRESH_S = 30.0
STORED_PATIENCE_S = 0.2  # then a service's page opens without MongoDB's part
_KEPT = 32  # results for services' pages
CSV = "text/csv; charset=utf-8"
_READERS = 4
_NOT_HERE = ("follower", "banned_s")


class HistoryQuery(NamedTuple):
    """What a service's page needs: the turns before an interval, and the days from a midnight. 0: none."""

    name: str
    tenure: Tenure
    before: int
    days_from: int


class StoredHistory(NamedTuple):
    """MongoDB's part of a service's page. problem: why some of it is missing. events: the time, the kind and
    the document, newest first. before: where earlier turns continue. uptimes: by day."""

    problem: str | None
    periods: Sequence[dict[str, Any]] = ()
    events: Sequence[tuple[int, str, dict[str, Any]]] = ()
    turns: Sequence[dict[str, Any]] = ()
    before: int | None = None
    uptimes: Mapping[int, float | None] = {}
    is_pending: bool = False


class HistoryReader:
    """Reads MongoDB on a few threads, so that no request waits for it without a deadline."""

    def __init__(self, records: Records | None) -> None:
        self._records, self._readers = records, threading.Semaphore(_READERS)
        self._stored = Computations[StoredHistory](
            threading.Lock(), _KEPT, STORED_FRESH_S, cpu_clock=time.thread_time
        )

    def stored(self, wanted: HistoryQuery, sites: Sites) -> StoredHistory:
        """Return a recent result without waiting long."""
        if self._records is None:
            return StoredHistory("this node has no database")
        read = partial(_read_stored, wanted, sites, self._records)
        try:
            found = self._stored.recent(repr(wanted), read, STORED_PATIENCE_S)
        except PageError:
            return StoredHistory("this node cannot read MongoDB now")
        return found or StoredHistory("MongoDB has not responded yet", is_pending=True)

    def read[Result](self, read: Callable[[Records], Result]) -> Result:
        """Return read(records). Raises RefusedError."""
        if self._records is None:
            raise RefusedError("NODATABASE this node has no database")
        if not self._readers.acquire(blocking=False):
            raise RefusedError(BUSY)
        future = DaemonThreads().submit(read, self._records)
        future.add_done_callback(lambda _: self._readers.release())
        try:
            with aside():
                return future.result(PATIENCE_S)
        except TimeoutError:
            raise RefusedError("NODATABASE MongoDB did not respond in time") from None
        except ReportError as problem:
            raise RefusedError(f"NODATABASE {_told(problem)}") from None


def _told(problem: ReportError) -> str:
    return problem.public if isinstance(problem, DatabaseUnreachableError) else str(problem)


def _read_stored(wanted: HistoryQuery, sites: Sites, records: Records) -> StoredHistory:
    name, tenure, before, days_from = wanted
    found = record(name, tenure, records)
    events = [(each.get("from") or each["at"], kind, each) for kind in RECORD_KINDS for each in found[kind]]
    events.sort(key=lambda each: -each[0])
    stored = StoredHistory(found["problem"], found["periods"], events[:ON_RECORD])
    if before and not stored.problem:
        page = turns(name, before, TURNS_A_PAGE, tenure, sites, records)
        stored = stored._replace(problem=page["problem"], turns=page["turns"], before=page["before"])
    if not days_from or stored.problem:
        return stored
    try:
        days = records.daily_uptime([name], to_date(days_from), DAYS)[name]
    except ReportError as problem:
        return stored._replace(problem=_told(problem))
    by_day = {days_from + number * DAY_MS: percent(*times) for number, times in enumerate(days)}
    return stored._replace(uptimes={at: up for at, up in by_day.items() if tenure.contains(at, at + DAY_MS)})


def record(name: str, tenure: Tenure, records: Records) -> dict[str, Any]:
    """What MongoDB has on one follower, for its owner. problem: why there is nothing."""
    found: dict[str, Any] = {"id": name, "problem": None, "periods": []}
    found |= {kind: [] for kind in RECORD_KINDS}
    try:
        record = records.record(name, PERIODS, ON_RECORD, tenure)
        for days, line in zip(PERIODS, record.periods, strict=False):
            shown = {"days": days, "points": line.points, **line._asdict()}
            found["periods"].append({key: shown[key] for key in shown if key not in _NOT_HERE})
        found |= record.newest
    except ReportError as problem:
        found["problem"] = _told(problem)
    return found


def turns(
    name: str, before: int, count: int, tenure: Tenure, sites: Sites, records: Records
) -> dict[str, Any]:
    """A page of one follower's turns. problem: why there is nothing."""
    found: list[dict[str, Any]] = []
    problem = None
    try:
        found = records.turns(name, before, count + 1, tenure)
    except ReportError as reason:
        problem = _told(reason)
    for turn in found:
        if sites and turn["seen"]:  # MongoDB has only the ids
            observations.add_sites(turn["seen"], sites)
            turn["why"] = observations.sentence(turn["seen"], turn["excuse"])
    last = found[count - 1]["interval"] if len(found) > count else None
    return {"id": name, "problem": problem, "before": last, "turns": found[:count]}


def rewards(
    records: Records, first: datetime, last: datetime, members: bool, all_columns: bool, kind: str
) -> Page:
    """The days from first to last as a file. kind: csv or xlsx."""
    if not records.has_all_until(last + DAY):
        raise RefusedError("NODATABASE MongoDB does not have all of these days yet: try again later")
    report = records.report(first, last + DAY, members=members)
    lines = list(islice(report.lines, MOST_LINES + 1))
    if len(lines) > MOST_LINES:
        raise RefusedError(f"ERR more than {MOST_LINES} followers: use {PROGRAM} rewards --{kind}")
    together = total(lines)
    name = f"rewards-{first:%Y-%m-%d}-{last:%Y-%m-%d}.{kind}"
    disposition = ("Content-Disposition", f'attachment; filename="{name}"')
    if kind == "csv":
        return Page(200, CSV, "".join(lines_as_csv(lines, all_columns=all_columns)).encode(), (disposition,))
    file, period = io.BytesIO(), f"{first:%Y-%m-%d} to {last:%Y-%m-%d} UTC"
    to_xlsx(file, "rewards", FollowerReport._fields, lines, notes(period, together, report.warnings))
    return Page(200, XLSX, file.getvalue(), (disposition,))
