"""The reply to REQUEST LIST."""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.requests import OwnerRequest, RequestState
from super_node.ledger.measurement.evidence_replies import ProbedTurn


class ListedRequest(OwnerRequest, frozen=True, kw_only=True):
    """A row of REQUEST LIST. A field that has its default is left out."""

    state: RequestState
    email_replaced: bool = False  # the request may come from the owner's former address
    excused_ms: int = 0  # the downtime that an accepted dispute has excused
    owner_name: str
    name: str  # of the service
    obstacle: str  # why the request cannot be accepted now
    downtime: list[tuple[int, int]]  # the spans that accepting it would excuse
    probes: list[ProbedTurn]


class RequestListPage(msgspec.Struct):
    """A page of REQUEST LIST, newest first. cursor: None on the last page. total: on all pages."""

    cursor: int | None
    total: int
    requests: list[ListedRequest]
