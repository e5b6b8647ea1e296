"""The audit trail, newest first. It continues in MongoDB where the ledger's entries end."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, datetime, time
from functools import partial

import msgspec
from flask import abort, request
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.database.report import Records
from super_node.database.xlsx import Cell
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.audit_commands import ENTRIES_A_PAGE
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger_client import LedgerClient
from super_node.operations.book_tables import BookTable
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import owner_label, service_label
from super_node.web.audit_text import SENTENCES, AuditDescription, describe_entry, topic_of
from super_node.web.audit_undo import undo_actions
from super_node.web.fleet_view import searchable
from super_node.web.forms import download, sentence, show
from super_node.web.pages import number
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

ROWS_A_PAGE = 50
MAX_EXAMINED = 100_000
MAX_DOWNLOADED = 100_000
_FILTERS = ("q", "topic", "owner", "service", "from", "to")
_COLUMNS = ("serial", "time", "user", "change", "details", "action", "service", "owner", "old", "new")

pages = Routes("audit")


class _Trail:
    """Reads backwards, as far as since_ms. before: the serial number that was read last. gap: once the
    reading has ended, a sentence about the entries that could not be read."""

    def __init__(self, before: int, since_ms: float) -> None:
        self.before = before
        self.gap = ""
        self._since_ms = since_ms
        self._problem = "MongoDB does not have them"

    def __iter__(self) -> Iterator[ListedAuditEntry]:
        while self.before != 1 and (entries := self._from_ledger() or self._from_mongodb()):
            visit.progress("reading the audit trail", 0, 0)
            for entry in entries:
                if entry.at < self._since_ms:
                    return
                self.before = entry.serial
                yield entry

        if self.before > 1:
            self.gap = (
                f"This list lacks the oldest {counted(self.before - 1, 'change')}, which the cluster no "
                f"longer keeps. {sentence(self._problem)}"
            )

    def _from_ledger(self) -> list[ListedAuditEntry]:
        return LedgerClient(visit.cluster).fleet.audit(self.before).entries

    def _from_mongodb(self) -> list[ListedAuditEntry]:
        if not self.before:  # the trail is empty
            return []
        try:
            documents = visit.site.history.read(
                partial(Records.audit, before=self.before, count=ENTRIES_A_PAGE)
            )
        except RefusedError as error:
            self._problem = str(error)
            return []
        return msgspec.convert(documents, list[ListedAuditEntry])


@pages.get("/audit", Needs("FLEET AUDIT", "FLEET LIST", "OWNER LIST"), slow=True)
def index() -> Response:
    """Parameters: the filters, of which `from` and `to` are local days; `before`; and `format=csv`."""
    filters = {name: value for name in _FILTERS if (value := request.args.get(name, "").strip())}
    trail = _Trail(number(request.args, "before", 0), _moment(filters.get("from", "1970-01-01"), time.min))
    until_ms = _moment(filters.get("to", "9000-01-01"), time.max.replace(fold=1))
    if request.args.get("format") == "csv":
        return _download(trail, filters, until_ms)

    rows: list[tuple[ListedAuditEntry, AuditDescription]] = []
    older = None
    for examined, entry in enumerate(trail):
        row = _if_wanted(entry, filters, until_ms)
        if (row and len(rows) == ROWS_A_PAGE) or examined == MAX_EXAMINED:
            older = entry.serial + 1
            break
        if row:
            rows.append((entry, row))
    return show(
        "audit.html",
        rows=rows,
        older=older,
        gap=trail.gap,
        undo_actions=partial(undo_actions, [entry for entry, _ in rows]),
        filters=filters,
        topics=SENTENCES,
        labels={"owner": owner_label, "service": service_label},
    )


def _moment(day: str, clock: time) -> float:
    """Return a local time in ms."""
    try:
        return 1000 * datetime.combine(date.fromisoformat(day), clock, visit.zone).timestamp()
    except ValueError:
        abort(400, "enter a date such as 2027-11-30")


def _download(trail: _Trail, filters: dict[str, str], until_ms: float) -> Response:
    """Return all entries that match, in words and with their recorded values."""
    lines: list[list[Cell]] = []
    for entry in trail:
        row = _if_wanted(entry, filters, until_ms)
        if row is None:
            continue
        if len(lines) == MAX_DOWNLOADED:
            abort(400, f"a download holds at most {MAX_DOWNLOADED:,} entries: choose fewer days")
        at = datetime.fromtimestamp(entry.at // 1000, visit.zone).isoformat()
        words = [entry.user, row.sentence, "; ".join(row.details)]
        values = [
            "" if value is None else msgspec.json.encode(value).decode() for value in (entry.old, entry.new)
        ]
        lines.append(
            [entry.serial, at, *words, entry.action, entry.follower or "", entry.owner or "", *values]
        )

    if trail.gap:
        lines.append([trail.gap if column == "change" else "" for column in _COLUMNS])
    table = BookTable("audit", _COLUMNS, lines)
    return download("audit.csv", "".join(table.csv_lines()).encode(), "text/csv")


def _if_wanted(entry: ListedAuditEntry, filters: dict[str, str], until_ms: float) -> AuditDescription | None:
    if entry.at > until_ms:
        return None
    owners = [entry.owner, entry.new] if entry.action == AuditAction.OWNER else [entry.owner]
    values: dict[str, list[str | None]] = {
        "topic": [topic_of(entry)],
        "owner": owners,
        "service": [entry.follower],
    }
    if any(filters[name] not in values[name] for name in values.keys() & filters):
        return None
    row = describe_entry(entry)
    if "q" not in filters:
        return row
    # A search also finds the recorded names and amounts, such as 2027-11 and 2500.00.
    new = entry.new if isinstance(entry.new, dict) else {}
    recorded = [str(new.get(key, "")) for key in ("name", "period", "amount")]
    text = searchable(" ".join([entry.user, row.user, row.sentence, *row.details, *recorded]))
    return row if searchable(filters["q"]) in text else None
