"""Reads one service for its page and for /api/v1, without what the user may not see.

The functions raise RefusedError.
"""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import AuditTrailPage
from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.measurement.check_types import without_private
from super_node.ledger.state import OWNER
from super_node.ledger_client.pages import follower_command
from super_node.web.owners import OWNERS
from super_node.web.reader import client_for
from super_node.web.routes import Needs
from super_node.web.visit import visit

CHANGES = Needs("FOLLOWER AUDIT", owner=["FOLLOWER AUDIT"])


def read_service(follower: str) -> dict[str, Any]:
    """Return /api/v1/followers/NAME: FollowerDetails, with only the keys that the rules in force have."""
    shown: dict[str, Any] = msgspec.json.decode(visit.read(*follower_command(follower)))
    if OWNERS.denial(visit.user, {}):
        shown.pop("owner_name", None)
    if _is_anybody():
        if not visit.site.users.digest:
            del shown["address"]
        if check := shown.get("check"):
            shown["check"] = without_private(check)
    return shown


def read_tenure(follower: str) -> Tenure:
    """Return the time whose history the user may read. An owner's login gets only its own."""
    return client_for(visit.read).pages.tenure(follower) if visit.user.owner else ALWAYS


def tenure_of_owner(owner: str, follower: str) -> Tenure:
    """Return the time in which a service was an owner's, whoever asks."""
    as_owner = client_for(partial(visit.site.reader.ask, "~FOR", "http", f"{OWNER}{owner}"))
    return as_owner.pages.tenure(follower)


def read_fleet_audit(before: int, owner: str | None) -> AuditTrailPage:
    """Return a page of the whole audit trail, or of one owner's entries."""
    return _redacted(client_for(visit.read).fleet.audit(before, owner))


def read_follower_audit(follower: str, before: int) -> AuditTrailPage:
    """Return a page of a follower's audit entries."""
    return _redacted(client_for(visit.read).follower.audit(follower, before))


def _redacted(page: AuditTrailPage) -> AuditTrailPage:
    """Hide owners' data, addresses and permissions from a visitor without a login."""
    if not _is_anybody():
        return page
    for position, entry in enumerate(page.entries):
        if entry.action.startswith(("owner.", AuditAction.NOTIFY, AuditAction.USER)):
            old = "…" if entry.old else entry.old
            new = "…" if entry.new else entry.new
            page.entries[position] = msgspec.structs.replace(entry, old=old, new=new)
    return page


def _is_anybody() -> bool:
    return visit.user is visit.site.users.default and not visit.has_session
