"""What owners ask of the operator: disputes of outages, and proposals of an account or a URL."""

from __future__ import annotations

from typing import Any

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.measurement.check_types import PRIVATE_FIELDS

DISPUTE, ACCOUNT, URL = "dispute", "account", "url"
OPEN, ACCEPTED, REJECTED, WITHDRAWN = "open", "accepted", "rejected", "withdrawn"
AUDITED = "owner.request"  # the action in the audit trail

MAX_OPEN_EACH, MAX_A_DAY, MAX_KEPT_EACH = 20, 30, 100  # of one owner
MAX_OPEN, MAX_KEPT = 5000, 20_000


class Request(msgspec.Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """One request. serial: that of its first entry in the audit trail. note: the owner's explanation.

    value, holder: the proposed account or URL. old, old_holder: what was set at the time of the proposal.
    evidence: packed Whys of a disputed outage. reason: the operator's explanation of the decision."""

    id: str
    kind: str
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
    state: str = OPEN
    closed_at: int = 0
    closed_by: str = ""
    reason: str = ""

    def shown(self) -> dict[str, Any]:
        """Return the state and the fields that are set, without the evidence."""
        return {**msgspec.to_builtins(msgspec.structs.replace(self, evidence=())), "state": self.state}

    def audited(self) -> dict[str, Any]:
        """Return the same without the query of a URL, which may hold a key."""
        hide = PRIVATE_FIELDS["url"]
        return self.shown() | ({"value": hide(self.value), "old": hide(self.old)} if self.kind == URL else {})


class Requests:
    """by_id: the open requests and the latest closed ones, oldest first. The rest is derived."""

    def __init__(self) -> None:
        self.by_id: dict[str, Request] = {}
        self.restored()

    def restored(self) -> None:
        """Derive what a snapshot leaves out."""
        self.open: dict[str, Request] = {}
        self._by_owner: dict[str, dict[str, Request]] = {}
        self._disputed: set[str] | None = None  # followers; derived when it is needed
        for request in self.by_id.values():
            self._index(request)

    def _index(self, request: Request) -> None:
        self._by_owner.setdefault(request.owner, {})[request.id] = request
        self._disputed = None
        if request.state == OPEN:
            self.open[request.id] = request
        else:
            self.open.pop(request.id, None)

    def is_disputed(self, follower: str) -> bool:
        """Whether a dispute about the follower is open."""
        if self._disputed is None:
            self._disputed = {each.follower for each in self.open.values() if each.kind == DISPUTE}
        return follower in self._disputed

    def of(self, owner: str) -> list[Request]:
        """Return an owner's requests, oldest first."""
        return [*self._by_owner.get(owner, {}).values()]

    def put(self, request: Request) -> None:
        """Add or replace a request. Beyond a bound, forget the oldest closed request."""
        self.by_id[request.id] = request
        self._index(request)
        for kept, most in ((self._by_owner[request.owner], MAX_KEPT_EACH), (self.by_id, MAX_KEPT)):
            if len(kept) > most and (oldest := next((it for it in kept.values() if it.state != OPEN), None)):
                del self.by_id[oldest.id], self._by_owner[oldest.owner][oldest.id]

    def forget(self, owner: str) -> None:
        """Remove all requests of an owner."""
        for request_id in self._by_owner.pop(owner, {}):
            del self.by_id[request_id]
            self.open.pop(request_id, None)
        self._disputed = None

    def recover(self, entry: AuditEntry) -> None:
        """Take over a request from an audit entry that is newer than the backup."""
        request = msgspec.json.decode(entry.new, type=Request)
        if known := self.by_id.get(request.id):
            request = msgspec.structs.replace(request, evidence=known.evidence)
        elif request.kind == URL and request.state == OPEN and "?" in request.value + request.old:
            reason = "A restore lost the query of the URL. Please propose the URL again."
            request = msgspec.structs.replace(request, state=REJECTED, closed_at=entry.at, reason=reason)
        self.put(request)
