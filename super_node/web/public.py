"""The data of the status page, its feed and its badges, which anybody may read.

It has names, groups, health, times and announcements. It has no reasons, because some quote an admin or a
configuration.

The days come from the ledger's daily totals. MongoDB adds the days that these lack: those from before an
upgrade or a restore, and those of followers that report.

Visitors cannot load the cluster: the only parameter is the page number, each page is rendered once for a
board, and computing the days has the CPU budget of web/computations.py.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import tzinfo
from functools import cached_property, lru_cache, partial
from itertools import count
from typing import Any, NamedTuple

import msgspec
from markupsafe import Markup

from super_node.commands import RefusedError
from super_node.database.documents import to_date
from super_node.database.report import Records, ReportError
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.daily import DAYS, DailyTotals, first_day
from super_node.ledger.measurement.interruptions import downtime_ms, interruptions_of, whole_outages
from super_node.ledger.measurement.uptime import HEALTH_NAMES, percent
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.money.corrections import outages_without, spans_of
from super_node.ledger.views.board import RETIRED, Board, BoardRow
from super_node.status import NodeStatus
from super_node.web.badge import badge_key, draw_badge
from super_node.web.boards import Boards
from super_node.web.computations import Computations
from super_node.web.day_bars import DayBar, Measurements
from super_node.web.feed import Publisher, atom_feed, planned_maintenance, service_maintenance
from super_node.web.fleet_view import naturally, newest_outages
from super_node.web.outlook import maintenance_of
from super_node.web.overview import is_measuring
from super_node.web.pages import Page, PageError, json_page, refusal

PAGE = 100  # services
OUTAGES = 20  # of each service
FRESH_S = 5  # of the health
HISTORY_FRESH_S = 15.0
HISTORY_PATIENCE_S = 2.0  # then the health is shown without the history
_KEPT = 200  # pages
_CACHED = ("Cache-Control", f"public, max-age={FRESH_S}")
_OF_A_BADGE = (("Cache-Control", "public, max-age=60"), ("Content-Security-Policy", "default-src 'none'"))


class _History(msgspec.Struct, frozen=True, eq=False):
    """The days of one page. services: by id, the uptime of all days, the ms that it is based on,
    and the uptime of each day as JSON. incomplete: the ids for which the ledger lacks some days."""

    first_day: int
    services: dict[str, tuple[float | None, int, msgspec.Raw]]
    incomplete: list[str]


class _Fleet(NamedTuple):
    """What all pages share until `fresh_until_s`. rows: the services in the order of the pages."""

    board: Board
    rows: Sequence[BoardRow]
    summary: dict[str, Any]
    fresh_until_s: float


class StatusPage:
    """One page of services, as all visitors share it. html: its part of /public, once that is rendered."""

    def __init__(self, fleet: _Fleet, page: int, history: _History | None) -> None:
        self.summary = fleet.summary
        self.page = page
        self.history = history
        self.html: Markup | None = None
        self._rows = fleet.rows[(page - 1) * PAGE : page * PAGE]
        self.services = [_shown(row, fleet.board, history) for row in self._rows]

    @cached_property
    def as_json(self) -> Page:
        """The response of /api/v1/public, whose days are UTC days."""
        begin = self.history.first_day if self.history else None
        shown = {"page": self.page, "first_day": begin, "services": self.services}
        return json_page(self.summary | shown, 200, _CACHED)

    def groups(self, zone: tzinfo) -> dict[str, list[tuple[dict[str, Any], list[DayBar]]]]:
        """Return the services of each group, each with its bars for the days of this time zone."""
        at_ms = self.summary["at"]
        groups: dict[str, list[tuple[dict[str, Any], list[DayBar]]]] = {}
        for row, service in zip(self._rows, self.services, strict=True):
            bars = []
            if self.history and service["days"]:
                starts = count(self.history.first_day, DAY_MS)
                uptimes = dict(zip(starts, msgspec.json.decode(service["days"]), strict=False))
                bars = Measurements.of_row(row, uptimes, at_ms).bars(at_ms, DAYS, zone)
            groups.setdefault(row.group, []).append((service, bars))
        return groups


class PublicStatus:
    """Use it in the shared lane (web/lanes.py). records: None is without MongoDB."""

    def __init__(
        self,
        boards: Boards,
        status: Callable[[], NodeStatus],
        records: Records | None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._boards, self._status, self._records, self._clock = boards, status, records, clock
        self._from_ledger = Computations[_History](threading.Lock(), _KEPT, FRESH_S, clock=clock)
        self._completed = Computations[_History](threading.Lock(), _KEPT, HISTORY_FRESH_S, clock=clock)
        self._fleet: _Fleet | None = None
        self._labels: list[tuple[str, str, str]] = []  # the group, name and id of each row of the board
        self._order: list[int] = []
        self._pages = lru_cache(_KEPT)(self._new_page)
        self._places: dict[str, int] = {}  # in _Fleet.rows, by id and by badge_key; filled on demand
        self._feed = lru_cache(1)(atom_feed)

    def page(self, page: int) -> StatusPage:
        """Return the page with this number. Raises RefusedError."""
        fleet = self._current()
        page = min(page, fleet.summary["pages"])
        return self._pages(page, self._history(fleet, page))

    def feed(self, publisher: Publisher) -> Page:
        """Return the Atom feed. Raises RefusedError."""
        return self._feed(self._current().board, publisher)

    def badge(self, service: str) -> Page:
        """Return the badge of the service with this id or badge_key. Raises RefusedError."""
        fleet = self._current()
        if not self._places:  # a key comes last, so that no follower can take another's by choosing its id
            self._places = {key(row.id): at for key in (str, badge_key) for at, row in enumerate(fleet.rows)}
        if service not in self._places:
            return refusal("NOFOLLOWER there is no such service")
        row = fleet.rows[self._places[service]]
        picture = draw_badge(row.name, row.health if fleet.summary["measuring"] else ServiceHealth.UNKNOWN)
        return Page(200, "image/svg+xml", picture, _OF_A_BADGE)

    def _current(self) -> _Fleet:
        if self._fleet is None or self._clock() >= self._fleet.fresh_until_s:
            return self._renewed(self._boards.recent())
        return self._fleet

    def _renewed(self, board: Board) -> _Fleet:
        fleet = self._fleet
        if fleet is not None and fleet.board is board and self._clock() < fleet.fresh_until_s:
            return fleet  # for the other requests that waited for this board
        rows = fleet.rows if fleet is not None and fleet.board is board else self._in_order(board)
        status = self._status()
        down = newest_outages(rows)
        summary = {
            "cluster": status.cluster_name,
            "at": board.at,
            "measuring": is_measuring(status),
            "counts": {name: board.summary.counts[name] for name in HEALTH_NAMES},
            "outages": [_current_outage(row, board.at) for row in down],
            "announcements": board.announcements,
            "maintenance": planned_maintenance(board),
            "service_maintenance": service_maintenance(board),
            "pages": max(1, -(-len(rows) // PAGE)),
        }
        self._fleet = _Fleet(board, rows, summary, self._clock() + FRESH_S)
        self._pages.cache_clear()
        self._feed.cache_clear()
        return self._fleet

    def _in_order(self, board: Board) -> list[BoardRow]:
        """Return the services by group and name. Names seldom change, so the order is kept."""
        rows = [row for row in board.rows if row.health != RETIRED]
        labels = [(row.group, row.name, row.id) for row in rows]
        if labels != self._labels:
            keys = [(not group, naturally(group), group, naturally(name)) for group, name, _ in labels]
            self._places = {}
            self._labels, self._order = labels, sorted(range(len(keys)), key=keys.__getitem__)
        return [rows[place] for place in self._order]

    def _history(self, fleet: _Fleet, page: int) -> _History | None:
        rows, begin = fleet.rows[(page - 1) * PAGE : page * PAGE], first_day(fleet.board.at)
        history = None
        with suppress(PageError):
            history = self._from_ledger.result(str(page), partial(_days, rows, begin, {}), HISTORY_PATIENCE_S)
            if history.incomplete and self._records is not None and self._records.is_enabled():
                read = partial(_with_mongodb, self._records, history.incomplete, rows, begin)
                history = self._completed.result(str(page), read, HISTORY_PATIENCE_S)
        return history if history and history.services else None

    def _new_page(self, page: int, history: _History | None) -> StatusPage:
        fleet = self._fleet
        assert fleet is not None
        return StatusPage(fleet, min(page, fleet.summary["pages"]), history)


def _with_mongodb(records: Records, names: Sequence[str], rows: Sequence[BoardRow], begin: int) -> _History:
    """Return the rows' days, with those that MongoDB has for `names`. Raises RefusedError."""
    try:
        return _days(rows, begin, records.daily_uptime(names, to_date(begin), DAYS))
    except ReportError:
        raise RefusedError("NODATABASE") from None


def _days(rows: Sequence[BoardRow], begin: int, stored: Mapping[str, list[tuple[int, int]]]) -> _History:
    """Return the days from `begin` on. stored: by id, MongoDB's ms up and down on each of these days."""
    history = _History(begin, {}, [])
    starts = range(begin, begin + DAYS * DAY_MS, DAY_MS)
    for row in rows:
        known = dict(zip(starts, stored.get(row.id, ()), strict=False))
        daily = DailyTotals.decode(row.follower.daily) if row.follower.daily else None
        if daily is None or daily.complete_from > begin:
            history.incomplete.append(row.id)
        if daily is not None:
            for start, day in daily.by_day(row.timesheet).items():
                if start >= daily.complete_from or not any(known.get(start, ())):
                    known[start] = day.up_ms, day.down_ms
        if known:
            days = [known.get(start, (0, 0)) for start in starts]
            each_day = msgspec.Raw(msgspec.json.encode([percent(*day) for day in days]))
            up_ms, down_ms = sum(up for up, _ in days), sum(down for _, down in days)
            history.services[row.id] = (percent(up_ms, down_ms), up_ms + down_ms, each_day)
    return history


def _shown(row: BoardRow, board: Board, history: _History | None) -> dict[str, Any]:
    """Return a service. Its outages come from the ledger, which has applied the admins' corrections."""
    outages = _outages(row, board.at)
    recent = [
        outage for outage in outages if outage["until"] is None or outage["until"] > first_day(board.at)
    ]
    uptime, measured_ms, days = (history.services.get(row.id) if history else None) or (None, None, None)
    own_windows = [window for window in board.windows if window.follower == row.id]
    is_down = row.health == ServiceHealth.DOWN
    planned = next(iter(maintenance_of(row, own_windows, board.at)), None)
    return {
        "name": row.name,
        "group": row.group,
        "health": row.health,
        "health_since": _current_outage(row, board.at)["from"] if is_down else row.since,
        "uptime_percent": uptime,
        "measured_ms": measured_ms,
        "days": days,
        "maintenance": planned and {"from": planned.begins_at, "until": planned.until},
        "badge": badge_key(row.id),
        "outages": recent[:OUTAGES],
    }


def _current_outage(row: BoardRow, at_ms: int) -> dict[str, Any]:
    """Return the outage of a service that is down."""
    outage = {"from": row.since, "down_ms": row.lasted_ms(at_ms), "excused_ms": 0}
    for latest in _outages(row, at_ms)[:1]:
        if latest["until"] is None:
            outage = {key: latest[key] for key in outage}
    return {"name": row.name, "group": row.group, **outage}


def _outages(row: BoardRow, at_ms: int) -> list[dict[str, Any]]:
    """Return a service's outages, newest first. An outage that outlasts an excuse keeps its beginning."""
    excused: list[tuple[int, int]] = []
    for record in row.corrections:
        withdrawn = record.withdrawal.spans if record.withdrawal else ()
        excused += spans_of(outages_without(record.outages, withdrawn))
    excused.sort(key=lambda span: -span[1])

    interruptions = interruptions_of(row.follower)
    outages: list[dict[str, Any]] = []
    for counted_from, until in whole_outages(row.follower, row.timesheet):
        began_at = counted_from
        for excused_from, excused_until in excused:
            if excused_from < began_at <= excused_until:
                began_at = excused_from
        down_ms = downtime_ms(counted_from, until or at_ms, interruptions)
        outage = {"from": began_at, "until": until, "down_ms": down_ms, "excused_ms": counted_from - began_at}

        if outage["excused_ms"] and outages and outages[-1]["until"] == began_at:  # its middle is excused
            earlier = outages.pop()
            outage["from"] = earlier["from"]
            outage["down_ms"] += earlier["down_ms"]
            outage["excused_ms"] += earlier["excused_ms"]
        outages.append(outage)
    return outages[::-1]
