"""What owners ask of the operator: disputes of outages, and proposals of an account or a URL."""

from __future__ import annotations

from typing import Any

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.field_types import OpenEnum
from super_node.ledger.measurement.check_types import PRIVATE_FIELDS

# Limits for one owner
MAX_OPEN_EACH = 20
MAX_A_DAY = 30
MAX_KEPT_EACH = 100

# Limits for all owners together
MAX_OPEN = 5000
MAX_KEPT = 20_000


class RequestKind(OpenEnum):
    """What an owner asks for. The values are stored."""

    DISPUTE = "dispute"
    ACCOUNT = "account"
    URL = "url"


class RequestState(OpenEnum):
    """Whether a request is decided, and how. The values are stored."""

    OPEN = "open"
    ACCEPTED = "accepted"
    REJECTED = "rejected"
    WITHDRAWN = "withdrawn"


class OwnerRequest(msgspec.Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """One request. serial: that of its first entry in the audit trail. note: the owner's explanation.

    value, holder: the proposed account or URL. old, old_holder: what was set at the time of the proposal.
    evidence: packed Whys of a disputed outage. reason: the operator's explanation of the decision."""

    id: str
    kind: RequestKind
    owner: str
    serial: int = 0
    at: int = 0
    user: str = ""
    note: str = ""
    follower: str = ""
    begins_at: int = msgspec.field(name="from", default=0)
    until: int = 0
    evidence: tuple[bytes, ...] = ()
    value: str = ""
    holder: str = ""
    old: str = ""
    old_holder: str = ""
    # A RequestState. msgspec omits a default only if it is the same object, so a restored request has "open"
    # in its stored form. Decoding that as the enum would drop the key, and change the digest.
    state: str = RequestState.OPEN
    closed_at: int = 0
    closed_by: str = ""
    reason: str = ""

    def audited(self) -> dict[str, Any]:
        """Return the state and the fields that are set, without the evidence and without the query of a URL,
        which may hold a key."""
        fields: dict[str, Any] = msgspec.to_builtins(msgspec.structs.replace(self, evidence=()))
        fields["state"] = str(self.state)
        if self.kind == RequestKind.URL:
            hide_query = PRIVATE_FIELDS["url"]
            fields["value"] = hide_query(self.value)
            fields["old"] = hide_query(self.old)
        return fields


class OwnerRequests:
    """by_id: the open requests and the latest closed ones, oldest first. The rest is derived."""

    def __init__(self) -> None:
        self.by_id: dict[str, OwnerRequest] = {}
        self.rebuild_derived()

    def rebuild_derived(self) -> None:
        """Derive what a snapshot leaves out."""
        self.open: dict[str, OwnerRequest] = {}
        self._by_owner: dict[str, dict[str, OwnerRequest]] = {}
        self._disputed: set[str] | None = None  # followers; derived when it is needed
        for request in self.by_id.values():
            self._index(request)

    def _index(self, request: OwnerRequest) -> None:
        self._by_owner.setdefault(request.owner, {})[request.id] = request
        self._disputed = None
        if request.state == RequestState.OPEN:
            self.open[request.id] = request
        else:
            self.open.pop(request.id, None)

    def is_disputed(self, follower: str) -> bool:
        """Whether a dispute about the follower is open."""
        if self._disputed is None:
            self._disputed = {
                request.follower for request in self.open.values() if request.kind == RequestKind.DISPUTE
            }
        return follower in self._disputed

    def of(self, owner: str) -> list[OwnerRequest]:
        """Return an owner's requests, oldest first."""
        return [*self._by_owner.get(owner, {}).values()]

    def put(self, request: OwnerRequest) -> None:
        """Add or replace a request. Beyond a bound, forget the oldest closed request."""
        self.by_id[request.id] = request
        self._index(request)

        if len(self._by_owner[request.owner]) > MAX_KEPT_EACH:
            self._forget_oldest_closed(self._by_owner[request.owner])
        if len(self.by_id) > MAX_KEPT:
            self._forget_oldest_closed(self.by_id)

    def _forget_oldest_closed(self, candidates: dict[str, OwnerRequest]) -> None:
        oldest = next((request for request in candidates.values() if request.id not in self.open), None)
        if oldest is not None:
            del self.by_id[oldest.id]
            del self._by_owner[oldest.owner][oldest.id]

    def forget(self, owner: str) -> None:
        """Remove all requests of an owner."""
        for request_id in self._by_owner.pop(owner, {}):
            del self.by_id[request_id]
            self.open.pop(request_id, None)
        self._disputed = None

    def recover(self, entry: AuditEntry) -> None:
        """Take over a request from an audit entry that is newer than the backup."""
        request = msgspec.json.decode(entry.new, type=OwnerRequest)
        if earlier := self.by_id.get(request.id):
            request = msgspec.structs.replace(request, evidence=earlier.evidence)
        elif (
            request.kind == RequestKind.URL
            and request.state == RequestState.OPEN
            and "?" in request.value + request.old
        ):
            reason = "A restore lost the query of the URL. Please propose the URL again."
            request = msgspec.structs.replace(
                request, state=RequestState.REJECTED, closed_at=entry.at, reason=reason
            )
        self.put(request)
