"""A service's uptime bars: one for each day in the network's time zone.

The ledger and MongoDB keep totals by UTC day, which cannot be split. But the ledger keeps the exact times of
a service's latest outages, so a bar shows how long the service was down on the local day. Where the outages
are no longer kept, the bar shows the uptime of the nearest UTC day, and says so.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime, time, timedelta, tzinfo
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from super_node.ledger.field_types import DAY_MS, day_of
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.views.board import BoardRow
from super_node.raft.text.formatting import counted, short_duration

LONG_MS = 3_600_000
KINDS = {"up": "No downtime", "partly": "Down under 1 h", "down": "Down 1 h or more", "none": "Not measured"}


class DayBar(NamedTuple):
    """name: as in "3 Nov". kind: one of KINDS. text: what happened on that day."""

    name: str
    kind: str
    text: str


class DayRun(NamedTuple):
    """Consecutive bars that say the same, drawn as one element. first: the position of the first bar."""

    first: int
    length: int
    kind: str
    tooltip: str


class Measurements(NamedTuple):
    """What is stored about a service's days.

    uptimes: in percent, by the start of the UTC day. outages: those that are kept, oldest first.
    down_ms: all downtime, also that of outages which are no longer kept. joined_at: the latest enrollment."""

    uptimes: Mapping[int, float | None]
    outages: Sequence[tuple[int, int]]
    down_ms: int
    joined_at: int = 0

    @classmethod
    def of_row(cls, row: BoardRow, uptimes: Mapping[int, float | None], at_ms: int) -> Measurements:
        """Return these uptimes with the outages of a row of the board."""
        timesheet = row.timesheet
        outages = timesheet.past_spans()
        if timesheet.outage:
            outages.append((timesheet.since, at_ms))
        return cls(uptimes, outages, timesheet.down_ms, row.follower.joined_at)

    def bars(self, at_ms: int, count: int, zone: tzinfo, since_ms: int = 0) -> list[DayBar]:
        """Return a bar for each of the last days, without the outages before since_ms."""
        names, midnights = _calendar(datetime.fromtimestamp(at_ms // 1000, zone).date(), count, zone)
        outages = [(max(begin, since_ms), end) for begin, end in self.outages if end > since_ms]
        downtimes = _by_day(outages, midnights)
        incomplete = self._incomplete_days()
        began = self._first_moment()

        bars = []
        for name, end, down_ms in zip(names, midnights[1:], downtimes, strict=True):
            utc_day = day_of(min(max(end - DAY_MS // 2, began), at_ms))
            uptime = self.uptimes.get(utc_day) if end > began else None
            if uptime is not None and utc_day in incomplete:
                is_long = max(down_ms, (100 - uptime) / 100 * DAY_MS) >= LONG_MS
                bars.append(DayBar(name, "down" if is_long else "partly", f"{uptime:.2f}% up (UTC day)"))
            elif down_ms:
                text = f"down for {short_duration(-(-down_ms // 1000))}"
                bars.append(DayBar(name, "down" if down_ms >= LONG_MS else "partly", text))
            elif uptime is None:
                bars.append(DayBar(name, "none", "not measured"))
            else:
                bars.append(DayBar(name, "up", "no downtime"))
        return bars

    def _first_moment(self) -> int:
        """Return the enrollment, or 0 if an earlier day was measured too."""
        day_joined = day_of(self.joined_at)
        if any(day < day_joined and uptime is not None for day, uptime in self.uptimes.items()):
            return 0
        return self.joined_at

    def _incomplete_days(self) -> set[int]:
        """Return the UTC days with downtime that the kept outages may not account for."""
        days = {day for day, uptime in self.uptimes.items() if uptime is not None and uptime < 100}
        covered = {day for begin, end in self.outages for day in range(day_of(begin), end, DAY_MS)}
        if covered and sum(end - begin for begin, end in self.outages) < self.down_ms:
            covered.remove(min(covered))
        return days - covered


def days_of(row: BoardRow, at_ms: int, count: int, zone: tzinfo) -> list[DayBar]:
    """Return a service's last days, without those of its former owners."""
    if row.follower.daily:
        days = DailyTotals.decode(row.follower.daily).by_day(row.timesheet)
        uptimes = {start: percent(day.up_ms, day.down_ms) for start, day in days.items()}
    else:
        uptimes = dict.fromkeys(_days_with_known_outages(row, at_ms - count * DAY_MS), 100.0)

    owned = {start: uptime for start, uptime in uptimes.items() if start > row.owned_since}
    return Measurements.of_row(row, owned, at_ms).bars(at_ms, count, zone, row.owned_since)


def _days_with_known_outages(row: BoardRow, since_ms: int) -> range:
    """The ledger has no days of a service that reports by itself, so its bars show only its outages."""
    timesheet = row.timesheet
    if not timesheet.up_ms or timesheet.retired:
        return range(0)

    outages = timesheet.past_spans()
    begin = max(since_ms, row.follower.joined_at)
    if timesheet.may_lack_outages_after(begin, outages):
        begin = outages[0][0] if outages else timesheet.until
    return range(day_of(begin), timesheet.until, DAY_MS)


def day_runs(bars: Iterable[DayBar]) -> list[DayRun]:
    """Return the bars in runs. An element for each day would make 9,000 on the status page."""
    runs = []
    position = 0
    for (kind, text), group in groupby(bars, attrgetter("kind", "text")):
        days = list(group)
        name = days[0].name if len(days) == 1 else f"Each day from {days[0].name} to {days[-1].name}"
        runs.append(DayRun(position, len(days), kind, f"{name}: {text}"))
        position += len(days)
    return runs


def days_in_words(bars: Iterable[DayBar]) -> str:
    """Return how many days are of each kind."""
    counts = Counter(map(attrgetter("kind"), bars))
    return " ".join(
        f"{text}: {counted(counts[kind], 'day')}." for kind, text in KINDS.items() if counts[kind]
    )


@lru_cache(maxsize=8)
def _calendar(today: date, count: int, zone: tzinfo) -> tuple[list[str], list[int]]:
    """Return the names of the last days, and the midnights that enclose them."""
    dates = [today + timedelta(days) for days in range(1 - count, 2)]
    midnights = [1000 * int(datetime.combine(day, time(), zone).timestamp()) for day in dates]
    return [f"{day:%-d %b}" for day in dates[:-1]], midnights


def _by_day(spans: Iterable[tuple[int, int]], midnights: Sequence[int]) -> list[int]:
    """Return how many milliseconds of the spans lie between each midnight and the next."""
    totals = [0] * (len(midnights) - 1)
    for begin, end in spans:
        first = max(bisect_right(midnights, begin) - 1, 0)
        for day in range(first, min(bisect_left(midnights, end), len(totals))):
            totals[day] += min(end, midnights[day + 1]) - max(begin, midnights[day])
    return totals
