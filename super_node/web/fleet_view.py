"""The services' health, searched, filtered, sorted and paged, for /api/v1/fleet and web/service_list.py."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from fractions import Fraction
from functools import cached_property, lru_cache
from heapq import nlargest, nsmallest
from typing import Any, NamedTuple

from anyascii import anyascii
from markupsafe import Markup

from super_node.commands import RefusedError
from super_node.ledger.measurement.uptime import HEALTH_NAMES
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.views.board import RETIRED, Board, BoardRow, Summary
from super_node.operations.unmeasured import FIXES_ON_A_PAGE, parse_unmeasured
from super_node.pay.plan import thresholds
from super_node.status import NodeStatus
from super_node.status.problems import Code, Problem
from super_node.web.boards import Boards
from super_node.web.overview import headline_level, is_measuring
from super_node.web.pages import Page, json_page, number

PAGE = 100  # rows
MOST_PAGES = 200  # a deeper page would mean one long sort, in which no other thread runs
OUTAGES = 20
MOST_CHOICES = 200  # of groups, and of owners
MAX_SEARCH = 200  # characters
_KEPT = 64  # results for each board

_URGENCY = {
    ServiceHealth.DOWN: 0,
    ServiceHealth.UNKNOWN: 1,
    ServiceHealth.MAINTENANCE: 2,
    ServiceHealth.UP: 3,
    RETIRED: 4,
}
_WORDS: dict[str, str] = {ServiceHealth.UNKNOWN: "unknown unmeasured"}
_DIGITS = re.compile(r"[0-9]+")


@lru_cache(1 << 15)  # names seldom change
def naturally(text: str) -> str | None:
    """Return a key that sorts web-9 before web-10."""
    return _DIGITS.sub(lambda digits: digits[0].zfill(20), text.casefold()) or None


@lru_cache(1 << 16)
def searchable(text: str) -> str:
    """Return the text without case and accents, so that "muller" finds "Müller"."""
    return (text if text.isascii() else anyascii(text)).lower()


def newest_outages(rows: Sequence[BoardRow]) -> list[BoardRow]:
    """Return the services that went down most recently, and still are."""
    down = ServiceHealth.DOWN
    return nlargest(OUTAGES, (row for row in rows if row.health == down), key=lambda row: row.since or 0)


# Rows whose key is None come last in either direction.
SORTS: dict[str, Callable[[BoardRow], Any]] = {
    "health": lambda row: _URGENCY[row.health],
    "name": lambda row: naturally(row.name),
    "uptime": lambda row: row.times.uptime_ratio(),
    "response": lambda row: row.response_ms,
    "owner": lambda row: naturally(row.owner),
    "group": lambda row: naturally(row.group),
}


class FleetQuery(NamedTuple):
    """The parameters of a request. An empty one does not filter."""

    q: str
    health: str
    owner: str
    group: str
    scope: str
    sort: str
    page: int

    @classmethod
    def of(cls, given: dict[str, str]) -> FleetQuery:
        """Read the parameters. Raises RefusedError."""
        texts = {name: given.get(name, "") for name in ("q", "health", "owner", "group")}
        texts |= {"scope": given.get("scope", "fleet"), "sort": given.get("sort", "health")}
        query = cls(**texts, page=number(given, "page", 1, 1, MOST_PAGES))
        if query.scope not in ("fleet", "owner"):
            raise RefusedError("ERR scope must be fleet or owner")
        if len(query.q) > MAX_SEARCH:
            raise RefusedError(f"ERR q must have at most {MAX_SEARCH} characters")
        if "health" in given and query.health not in _URGENCY:
            raise RefusedError(f"ERR health must be one of {', '.join((*HEALTH_NAMES, RETIRED))}")
        if query.sort.removeprefix("-") not in SORTS:
            raise RefusedError(f"ERR sort must be one of {', '.join(SORTS)}; put - in front to reverse it")
        return query

    @classmethod
    def of_link(cls, parameters: Mapping[str, str]) -> FleetQuery:
        """Read the parameters of a page's URL, and ignore those that are invalid."""
        valid = {"q": parameters.get("q", "")[:MAX_SEARCH]}
        for name in parameters.keys() & {"health", "owner", "group", "sort", "page"}:
            with suppress(RefusedError):
                cls.of({name: parameters[name]})
                valid[name] = parameters[name]
        return cls.of(valid)


class Affected(NamedTuple):
    """Some of the services that a problem affects, how many more there are, and the fix for a page."""

    rows: list[BoardRow]
    more: int
    fix: str


class FleetView:
    """Use it in the shared lane (web/lanes.py). steps: the thresholds of uptime in config.yaml, for a
    period without a plan."""

    def __init__(
        self,
        boards: Boards,
        status: Callable[[], NodeStatus],
        problems: Callable[[], Sequence[Problem]],
        steps: tuple[Fraction, ...] = (),
    ) -> None:
        self._steps = steps
        self._boards = boards
        self._status = status
        self._problems = problems
        self._board: Board | None = None
        # For one board, so that many dashboards with the same query cost what one does.
        self._scope = lru_cache(_KEPT)(_scope_of)
        self._selection = lru_cache(_KEPT)(Selection)

    def affected_by(self, problem: Problem) -> Affected:
        """Name the services that cannot be measured. A problem names none, because monitoring reads it."""
        if problem.code != Code.UNMEASURED:
            return Affected([], 0, problem.fix)

        rows = []
        with suppress(RefusedError):
            board = self._boards.recent()
            examples = set(board.unmeasured.get(problem.subject, ()))
            rows = [row for row in board.rows if row.id in examples]
        counts = {each.cause: each.services for each in parse_unmeasured(self._status().unmeasured)}
        more = max(0, counts.get(problem.subject, 0) - len(rows))
        return Affected(rows, more, FIXES_ON_A_PAGE.get(problem.subject, problem.fix))

    def answer(self, given: dict[str, str], own: str, *, with_names: bool) -> Page:
        """Return the page for these parameters. own: the owner whose login asks, or "". with_names:
        whether the user may know the owners' names. Raises RefusedError."""
        query = FleetQuery.of(given)
        if own and query.owner not in ("", own):
            raise RefusedError("NOPERM this login has access only to its owner's services")
        if own:
            query = query._replace(owner=own, scope="owner")
        return self._page(self.select(query, with_names=with_names), for_owner=bool(own))

    def select(self, query: FleetQuery, *, with_names: bool) -> Selection:
        """Return what a query finds on a recent board. Raises RefusedError."""
        board = self._boards.recent()
        if board is not self._board:
            self._board = board
            self._scope.cache_clear()
            self._selection.cache_clear()
        scope = self._scope(board, query.owner if query.scope == "owner" else "", with_names)
        return self._selection(board, scope, query, thresholds(board.plan) if board.plan else self._steps)

    def _page(self, selection: Selection, *, for_owner: bool) -> Page:
        status = self._status()
        board = selection.board
        period = board.period
        scope = selection.scope
        problems = self._problems()
        shown = {
            "cluster": status.cluster_name,
            "node": status.node_id,
            "site": status.sites.get(status.node_id),
            "at": board.at,
            "measuring": is_measuring(status),
            "cluster_health": headline_level(status, problems),
            "cluster_troubles": [] if for_owner else [each.sentence() for each in problems],
            "problems": [] if for_owner else [each.to_json() for each in problems],
            "period": period and {"name": period.name, "from": period.begins_at, "until": period.until},
            "owners": [] if for_owner else scope.owners,
            "owner_names": [] if for_owner else [*map(scope.name_of, scope.owners)],
            **selection.as_json,
        }
        return json_page(shown)


class _Scope:
    """The rows of the whole fleet or of one owner, and what all queries on them share."""

    def __init__(
        self, rows: Sequence[BoardRow], names: Mapping[str, str], summary: Summary | None = None
    ) -> None:
        self.rows, self._names = rows, names
        self.summary = summary or Summary().add(rows)
        self.owners = _choices({row.owner for row in rows})
        self.groups = _choices({row.group for row in rows})

    @cached_property
    def outages(self) -> list[BoardRow]:
        return newest_outages(self.rows)

    def name_of(self, owner: str) -> str:
        """Return an owner's name, or else the id."""
        return self._names.get(owner, owner)

    @cached_property
    def _texts(self) -> list[str]:
        names = self._names
        texts = [
            f"{row.id} {row.name} {row.owner} {row.group} {_WORDS.get(row.health, row.health)} "
            f"{row.why or ''} {names.get(row.owner, '')}"
            for row in self.rows
        ]
        return [each.lower() if each.isascii() else searchable(each) for each in texts]

    def matching(self, query: FleetQuery) -> Sequence[BoardRow]:
        """Return the rows that have all words of the search. Retired ones are found only if asked for."""
        rows, words = self.rows, set(searchable(query.q).split())
        places: Sequence[int] = range(len(rows))
        for word in words:
            texts = self._texts
            places = [place for place in places if word in texts[place]]
        rows = [rows[place] for place in places] if words else rows
        if query.owner:
            rows = [row for row in rows if row.owner == query.owner]
        if query.group:
            rows = [row for row in rows if row.group == query.group]
        if query.health:
            return [row for row in rows if row.health == query.health]
        return rows if words else [row for row in rows if row.health != RETIRED]


def _scope_of(board: Board, owner: str, with_names: bool) -> _Scope:
    names = board.owner_names if with_names else {}
    if not owner:
        return _Scope(board.rows, names, board.summary)
    return _Scope([row for row in board.rows if row.owner == owner], names)


class Selection:
    """One page of the rows that match a query. drawn: their HTML, by what else it depends on."""

    def __init__(self, board: Board, scope: _Scope, query: FleetQuery, steps: Sequence[Fraction]) -> None:
        self.board = board
        self.scope = scope
        self.steps = steps
        self.counts = scope.summary.counts
        self.drawn: dict[object, Markup] = {}

        matching = scope.matching(query)
        self.matches = len(matching)
        self.pages = min(max(1, -(-self.matches // PAGE)), MOST_PAGES)
        self.page = min(query.page, self.pages)
        self.rows = first_rows(matching, query.sort, self.page * PAGE)[(self.page - 1) * PAGE :]

    @cached_property
    def as_json(self) -> dict[str, Any]:
        """Its fields of /api/v1/fleet."""
        scope = self.scope
        return {
            "counts": self.counts,
            **scope.summary.times.percentages(steps=self.steps),
            "outages": [
                {"id": row.id, "name": row.name, "since": row.since, "why": row.why} for row in scope.outages
            ],
            "groups": scope.groups,
            "matches": self.matches,
            "page": self.page,
            "pages": self.pages,
            "services": [
                _shown(row, self.steps) | {"owner_name": scope.name_of(row.owner)} for row in self.rows
            ],
        }


def first_rows(rows: Sequence[BoardRow], sort: str, count: int) -> list[BoardRow]:
    """Return the first rows in this order. Equal ones stay in join order."""
    key, choose = SORTS[sort.removeprefix("-")], nlargest if sort.startswith("-") else nsmallest
    keys = [key(row) for row in rows]
    places = choose(count, (place for place, each in enumerate(keys) if each is not None), keys.__getitem__)
    if len(places) < count:
        places += [place for place, each in enumerate(keys) if each is None][: count - len(places)]
    return [rows[place] for place in places]


def _choices(names: set[str]) -> list[str]:
    """Return the names for a menu, or none if they are too many for one."""
    return sorted(names - {""}, key=lambda name: naturally(name) or "") if len(names) <= MOST_CHOICES else []


def _shown(row: BoardRow, steps: Sequence[Fraction]) -> dict[str, Any]:
    return {
        **{
            field: getattr(row, field) for field in ("id", "name", "owner", "group", "health", "since", "why")
        },
        **row.times.percentages(steps=steps),
        "response_ms": row.response_ms,
        "history": row.history(),
    }
