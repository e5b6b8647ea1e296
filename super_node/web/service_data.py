"""Reads one service for its page and for /api/v1, without what the user may not see.

The functions raise RefusedError.
"""

from __future__ import annotations

from typing import Any

import msgspec

from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.measurement.check_types import without_private
from super_node.web.owners import OWNERS
from super_node.web.routes import Needs
from super_node.web.visit import visit

CHANGES = Needs("FOLLOWER AUDIT", owner=["FOLLOWER AUDIT"])


def read_service(follower: str) -> dict[str, Any]:
    """Return /api/v1/followers/NAME."""
    shown: dict[str, Any] = msgspec.json.decode(visit.read("~FOLLOWER", follower))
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
    return msgspec.json.decode(visit.read("~TENURE", follower), type=Tenure) if visit.user.owner else ALWAYS


def read_audit(*command: str) -> dict[str, Any]:
    """Return a page of the audit trail. Owners' data, addresses and permissions require a login."""
    shown: dict[str, Any] = msgspec.json.decode(visit.read(*command))
    for entry in shown["entries"] if _is_anybody() else ():
        if entry["action"].startswith(("owner.", "notify", "user")):
            entry |= {field: entry[field] and "…" for field in ("old", "new")}
    return shown


def _is_anybody() -> bool:
    return visit.user is visit.site.users.default and not visit.has_session
