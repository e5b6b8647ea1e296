"""A service's outages as the pages list them, each with its dispute."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from super_node.commands import RefusedError
from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.evidence_replies import ListedOutage
from super_node.ledger.measurement.interruptions import interruptions_of, joined
from super_node.ledger.measurement.uptime_replies import OutageSpan, ServiceHealth
from super_node.ledger.views.board import BoardRow
from super_node.operations.requests import read_requests
from super_node.web.visit import visit


class OutageRow(NamedTuple):
    """until: None while it lasts. unchecked_ms: the time between its parts, which is not downtime."""

    follower: str
    begins_at: int
    until: int | None
    length_ms: int
    reason: str
    unchecked_ms: int = 0

    @classmethod
    def of(
        cls, follower: str, parts: Sequence[OutageSpan | ListedOutage], now_ms: int, owned_since: int = 0
    ) -> OutageRow:
        """Join the parts of an outage, without the time of a former owner."""
        begins_at = max(parts[0].begins_at, owned_since)
        length_ms = max(0, (parts[-1].until or now_ms) - begins_at)
        down_ms = sum(max(0, (part.until or now_ms) - max(part.begins_at, begins_at)) for part in parts)
        reason = "; ".join(dict.fromkeys(part.reason for part in parts))
        return cls(follower, begins_at, parts[-1].until, length_ms, reason, max(0, length_ms - down_ms))

    @property
    def down_ms(self) -> int:
        """The time that counts as downtime."""
        return self.length_ms - self.unchecked_ms

    @property
    def seen_until(self) -> int:
        """Its end, or how far it has got while it lasts."""
        return self.begins_at + self.length_ms

    def dispute_among(self, disputes: Sequence[ListedRequest]) -> ListedRequest | None:
        """Return the first open or rejected dispute that covers any of this outage."""
        for dispute in disputes:
            overlaps = dispute.begins_at < self.seen_until and self.begins_at < dispute.until
            if overlaps and dispute.follower == self.follower and dispute.state != RequestState.ACCEPTED:
                return dispute
        return None


def outages_of(row: BoardRow, spans: Spans, at_ms: int) -> list[OutageRow]:
    """Return a service's outages as far as they lie in one owner's spans of time, newest first."""
    timesheet = row.timesheet
    outages = timesheet.past_outages()
    if timesheet.outage:
        outages.append(timesheet.outage)

    rows = []
    interruptions = set(interruptions_of(row.follower))
    for begin, end in spans:
        parts = []
        for outage in outages:
            until = outage.until or at_ms
            if outage.begins_at < end and (begin < until or outage.until is None):
                part = outage.as_reply()
                if end <= until:
                    part = replace(part, until=end)
                elif outage.until is None and row.health == ServiceHealth.DOWN and row.why:
                    part = replace(part, reason=row.why)
                parts.append(part)
        rows += [OutageRow.of(row.id, whole, at_ms, begin) for whole in joined(parts, interruptions)]
    return rows[::-1]


def disputes_of(owner: str | None) -> list[ListedRequest] | None:
    """Return an owner's disputes that were not undone, newest first; None if they cannot be read now."""
    if not owner or not visit.is_logged_in:
        return []
    try:
        page = read_requests(visit.site.reader, owner=owner)
    except RefusedError:
        return None
    disputes = [request for request in page.requests if request.kind == RequestKind.DISPUTE]
    return [dispute for dispute in disputes if dispute.state != RequestState.WITHDRAWN]
