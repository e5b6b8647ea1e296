"""A service's outages as the pages list them, each with its open dispute."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from super_node.commands import RefusedError
from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.enrollment.requests import RequestKind
from super_node.ledger.measurement.uptime_replies import OutageSpan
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
    def of(cls, follower: str, parts: Sequence[OutageSpan], now_ms: int, owned_since: int = 0) -> OutageRow:
        """Join the parts of an outage, without the time of a former owner."""
        begins_at = max(parts[0].begins_at, owned_since)
        length_ms = max(0, (parts[-1].until or now_ms) - begins_at)
        down_ms = sum(max(0, (part.until or now_ms) - max(part.begins_at, begins_at)) for part in parts)
        reason = "; ".join(dict.fromkeys(part.reason for part in parts))
        return cls(follower, begins_at, parts[-1].until, length_ms, reason, max(0, length_ms - down_ms))

    def dispute_among(self, disputes: Sequence[ListedRequest]) -> ListedRequest | None:
        """Return the dispute that covers any of this outage."""
        for dispute in disputes:
            overlaps = dispute.begins_at < self.begins_at + self.length_ms and self.begins_at < dispute.until
            if overlaps and dispute.follower == self.follower:
                return dispute
        return None


def open_disputes(owner: str | None) -> list[ListedRequest]:
    """Return an owner's undecided disputes; none if they cannot be read now."""
    if not owner or not visit.is_logged_in:
        return []
    try:
        page = read_requests(visit.site.reader, is_open=True, owner=owner)
    except RefusedError:
        return []
    return [request for request in page.requests if request.kind == RequestKind.DISPUTE]
