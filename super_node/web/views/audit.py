"""The audit trail, newest first. It continues in MongoDB where the ledger's entries end."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import msgspec
from flask import request
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.database.report import Records
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.audit_commands import ENTRIES_A_PAGE
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger_client import LedgerClient
from super_node.runtime.wording import owner_label, service_label
from super_node.web.audit_text import SENTENCES, AuditDescription, describe_entry, topic_of
from super_node.web.fleet_view import searchable
from super_node.web.forms import show
from super_node.web.pages import number
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

ROWS_A_PAGE = 50
MAX_EXAMINED = 100_000
_FILTERS = ("q", "topic", "owner", "service")

pages = Routes("audit")


class _Trail:
    """Reads backwards. before: the serial number that was read last. problem: why MongoDB was not read."""

    def __init__(self, before: int) -> None:
        self.before = before
        self.problem = ""

    def __iter__(self) -> Iterator[ListedAuditEntry]:
        while self.before != 1 and (entries := self._from_ledger() or self._from_mongodb()):
            visit.progress("reading the audit trail", 0, 0)
            for entry in entries:
                self.before = entry.serial
                yield entry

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
            self.problem = str(error)
            return []
        return msgspec.convert(documents, list[ListedAuditEntry])


@pages.get("/audit", Needs("FLEET AUDIT", "FLEET LIST", "OWNER LIST"), slow=True)
def index() -> Response:
    filters = {name: value for name in _FILTERS if (value := request.args.get(name, "").strip())}
    trail = _Trail(number(request.args, "before", 0))
    rows: list[AuditDescription] = []
    older = None
    for examined, entry in enumerate(trail):
        row = _if_wanted(entry, filters)
        if (row and len(rows) == ROWS_A_PAGE) or examined == MAX_EXAMINED:
            older = entry.serial + 1
            break
        if row:
            rows.append(row)
    return show(
        "audit.html",
        rows=rows,
        older=older,
        trail=trail,
        filters=filters,
        topics=SENTENCES,
        labels={"owner": owner_label, "service": service_label},
    )


def _if_wanted(entry: ListedAuditEntry, filters: dict[str, str]) -> AuditDescription | None:
    owners = [entry.owner, entry.new] if entry.action == AuditAction.OWNER else [entry.owner]
    values: dict[str, list[str | None]] = {
        "topic": [topic_of(entry)],
        "owner": owners,
        "service": [entry.follower],
    }
    if any(filters[name] not in values[name] for name in values.keys() & filters):
        return None
    row = describe_entry(entry)
    text = searchable(" ".join([row.user, row.sentence, *row.details]))
    return row if searchable(filters.get("q", "")) in text else None
