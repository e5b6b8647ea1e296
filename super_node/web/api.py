"""/api/v1: what the client port's commands answer, as JSON. docs and schema: openapi.json."""

from __future__ import annotations

import io
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from typing import Any
from urllib.parse import parse_qsl, unquote_to_bytes

import msgspec

from super_node.commands import Error, RefusedError
from super_node.database.report import (
    DAY,
    RECORD_KINDS,
    AwayError,
    Line,
    Records,
    ReportError,
    lines_as_csv,
    midnight,
    notes,
    total,
)
from super_node.database.xlsx import to_xlsx
from super_node.ledger.arguments import follower_id
from super_node.ledger.enrollment.tenure import ALWAYS, Tenure
from super_node.ledger.measurement.check_types import PRIVATE_FIELDS
from super_node.runtime.program import PROGRAM
from super_node.web.fleet_view import FleetView
from super_node.web.overview import Overview
from super_node.web.pages import JSON, MAX_NUMBER, Later, Page, json_page, number, refusal

PATH = "/api/v1/"
MOST = 1000  # rows on a page
MOST_LINES = 10_000  # of a file: a megabyte as CSV
PERIODS = (1, 7, 30)  # days
ON_RECORD = 10  # of each kind, for the owner of a follower
CSV = "text/csv; charset=utf-8"
XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
LATE = "CLUSTERDOWN this node's worker does not respond"
_NOT_HERE = ("follower", "banned_s")


def ask(page: Callable[..., Page | Later], *commands: list[bytes]) -> Later:
    """Has the worker answer the commands; page(*replies) makes the page, unless one of them is an error."""
    return Later(list(commands), partial(_unless_refused, page), lambda: refusal(LATE))


def _unless_refused(page: Callable[..., Page | Later], replies: list[Any]) -> Page | Later:
    errors = [refusal(each) for each in replies if isinstance(each, Error)]
    return errors[0] if errors else page(*replies)


class Api:
    """Owned by the HTTP thread."""

    def __init__(self, overview: Overview, fleet: FleetView, records: Records | None = None) -> None:
        self._fleet = fleet
        self._overview = overview
        self._records = records

    def answer(
        self, path: str, query: str, *, addresses: bool, logged_in: bool = False, owner: str = ""
    ) -> Page | Later:
        """The answer to GET PATH + path. addresses: whether to show those of followers. logged_in: whether to
        show the private parts of checks. owner: the owner whose login asks."""
        try:
            given = dict(parse_qsl(query, keep_blank_values=True, max_num_fields=16))
        except ValueError:
            return refusal("ERR too many parameters")
        try:
            if path == "fleet":
                return self._fleet.answer(given, owner)
            return self._find(path, given, addresses, logged_in, owner)
        except RefusedError as refused:
            return refusal(refused.error)

    def _find(
        self, path: str, given: dict[str, str], addresses: bool, logged_in: bool, owner: str
    ) -> Page | Later:
        if path == "overview":
            return self._overview.answer(number(given, "since", 0))
        if path == "members":
            return self._members()
        if path.startswith("followers/"):
            words = [b"~FOLLOWER", unquote_to_bytes(path.removeprefix("followers/"))]
            return _ready_made(*words) if logged_in else ask(partial(_for_anybody, addresses), words)
        if path.startswith("records/"):
            name = follower_id(unquote_to_bytes(path.removeprefix("records/")))
            return self._read_history(name, owner, partial(_record, name))
        if path.startswith("turns/"):
            name = follower_id(unquote_to_bytes(path.removeprefix("turns/")))
            before, most = number(given, "before", MAX_NUMBER), number(given, "count", 100, 1, MOST)
            return self._read_history(name, owner, partial(_turns, name, before, most))
        if path == "audit" or path.startswith("audit/"):
            words = _audit_command(path, given)
            return _ready_made(*words) if logged_in else ask(_audit_for_anybody, words)
        if path in ("rewards.csv", "rewards.xlsx"):
            first, last = _days(given)
            if not first <= last < midnight(datetime.now(UTC)):
                return refusal(
                    "ERR from and to must be the first and last day (UTC), and both must have ended", 404
                )
            members, all_columns = _yes(given, "members", "yes"), _yes(given, "all_columns", "no")
            return self._read(lambda records: _rewards(records, first, last, members, all_columns, path))
        count = b"%d" % number(given, "count", 100, 1, MOST)
        if path == "followers":
            state = given.get("state")
            if state not in (None, "active", "banned", "left"):
                raise RefusedError("ERR state must be active, banned or left")
            cursor = b"%d" % number(given, "cursor", 0)
            return _ready_made(b"~FOLLOWERS", cursor, count, *([state.encode()] if state else []))
        if path in ("intervals", "claims"):
            return _ready_made(
                b"~" + path.upper().encode(), b"%d" % number(given, "before", MAX_NUMBER), count
            )
        return refusal(f"ERR there is no such path: see {PATH}openapi.json", 404)

    def _members(self) -> Later:
        """The read proves that this node knows the latest members."""
        return ask(lambda _version: json_page({"members": self._overview.members()}), [b"~VERSION"])

    def _read_history(self, name: str, owner: str, read: Callable[[Tenure, Records], Page]) -> Later:
        """Return a page of a follower's history in MongoDB. An owner's login gets only its own time."""
        if not owner:
            return self._read(partial(read, ALWAYS))

        def within(text: str) -> Page | Later:
            try:
                return self._read(partial(read, msgspec.json.decode(text, type=Tenure)))
            except RefusedError as refused:
                return refusal(refused.error)

        return ask(within, [b"~TENURE", name.encode()])

    def _read(self, read: Callable[[Records], Page]) -> Later:
        """The page that a thread of its own makes of what MongoDB has."""
        records = self._records
        if records is None:
            raise RefusedError("NODATABASE this node has no database")
        return Later(
            [],
            partial(_unless_refused, lambda page: page),
            lambda: refusal("NODATABASE MongoDB did not respond in time"),
            read=partial(_try, read, records),
        )


def _try(read: Callable[[Records], Page], records: Records) -> Page | Error:
    try:
        return read(records)
    except ReportError as problem:
        return Error(f"NODATABASE {_told(problem)}")
    except RefusedError as refused:
        return refused.error


def _told(problem: ReportError) -> str:
    return problem.public if isinstance(problem, AwayError) else str(problem)


def _for_anybody(address: bool, text: str) -> Page:
    """Return a follower as a client sees it that has not logged in. address: whether to show that field."""
    shown = msgspec.json.decode(text)
    if not address:
        del shown["address"]
    if check := shown.get("check"):
        check |= {field: hide(check[field]) for field, hide in PRIVATE_FIELDS.items() if check.get(field)}
    return json_page(shown)


def _audit_command(path: str, given: dict[str, str]) -> list[bytes]:
    before = b"%d" % number(given, "before", 0)
    if path != "audit":
        return [b"FOLLOWER", b"AUDIT", unquote_to_bytes(path.removeprefix("audit/")), before]
    return [b"FLEET", b"AUDIT", before, *([given["owner"].encode()] if "owner" in given else [])]


def _audit_for_anybody(text: str) -> Page:
    """Return audit entries without owners' data, addresses and permissions, for a client that has not logged
    in."""
    shown = msgspec.json.decode(text)
    for entry in shown["entries"]:
        if entry["action"].startswith(("owner.", "notify", "user")):
            entry |= {field: entry[field] and "…" for field in ("old", "new")}
    return json_page(shown)


def _record(name: str, tenure: Tenure, records: Records) -> Page:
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
    return json_page(found)


def _turns(name: str, before: int, count: int, tenure: Tenure, records: Records) -> Page:
    """A page of one follower's turns. problem: why there is nothing."""
    found: list[dict[str, Any]] = []
    problem = None
    try:
        found = records.turns(name, before, count + 1, tenure)
    except ReportError as reason:
        problem = _told(reason)
    last = found[count - 1]["interval"] if len(found) > count else None
    return json_page({"id": name, "problem": problem, "before": last, "turns": found[:count]})


def _rewards(
    records: Records, first: datetime, last: datetime, members: bool, all_columns: bool, path: str
) -> Page:
    """The days from first to last as the file that path names."""
    kind = path.removeprefix("rewards.")
    if not records.has_all_until(last + DAY):
        raise RefusedError("NODATABASE MongoDB does not have all of these days yet: try again later")
    lines = list(islice(records.lines(first, last + DAY, members=members), MOST_LINES + 1))
    if len(lines) > MOST_LINES:
        raise RefusedError(f"ERR more than {MOST_LINES} followers: use {PROGRAM} rewards --{kind}")
    together = total(lines)
    name = f"rewards-{first:%Y-%m-%d}-{last:%Y-%m-%d}.{kind}"
    disposition = ("Content-Disposition", f'attachment; filename="{name}"')
    if kind == "csv":
        return Page(200, CSV, "".join(lines_as_csv(lines, all_columns=all_columns)).encode(), (disposition,))
    file, period = io.BytesIO(), f"{first:%Y-%m-%d} to {last:%Y-%m-%d} UTC"
    to_xlsx(file, "rewards", Line._fields, lines, notes(period, together))
    return Page(200, XLSX, file.getvalue(), (disposition,))


def _yes(given: dict[str, str], name: str, default: str) -> bool:
    text = given.get(name, default)
    if text not in ("yes", "no"):
        raise RefusedError(f"ERR {name} must be yes or no")
    return text == "yes"


def _days(given: dict[str, str]) -> tuple[datetime, datetime]:
    """The days from= and to= ; by default yesterday, and the first of its month."""
    last = _day(given, "to", midnight(datetime.now(UTC)) - DAY)
    return _day(given, "from", last.replace(day=1)), last


def _day(given: dict[str, str], name: str, default: datetime) -> datetime:
    text = given.get(name)
    try:
        return default if text is None else datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC)
    except ValueError:
        raise RefusedError(f"ERR {name} must be a date such as 2026-11-30") from None


def _ready_made(*words: bytes) -> Later:
    """A read that answers JSON."""
    return ask(lambda text: Page(200, JSON, text.encode() + b"\n"), list(words))
