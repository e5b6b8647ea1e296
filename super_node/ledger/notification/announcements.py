"""The operator's announcements for the public status page.

Each change is an entry of the audit trail, so a restore recovers the announcements from MongoDB's `audit`.
"""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.field_types import Time

MAX_ANNOUNCEMENTS = 20


class Announcement(msgspec.Struct, frozen=True, gc=False):
    """Plain text that anybody may read."""

    id: str
    title: str
    text: str
    posted_at: Time
    updated_at: Time


class Posts(msgspec.Struct, frozen=True):
    """The reply to FLEET POSTS, newest first."""

    announcements: list[Announcement]


class Announcements:
    """by_id: oldest first."""

    def __init__(self) -> None:
        self.by_id: dict[str, Announcement] = {}

    def newest_first(self) -> list[Announcement]:
        """Return all announcements. A correction does not change the order."""
        return list(reversed(self.by_id.values()))

    def note(self, entry: AuditEntry) -> None:
        """Make the change that an audit entry describes, if it concerns an announcement."""
        if entry.action != AuditAction.ANNOUNCEMENT:
            return
        if entry.new == b"null":
            self.by_id.pop(msgspec.json.decode(entry.old, type=Announcement).id, None)
            return
        posted = msgspec.json.decode(entry.new, type=Announcement)
        self.by_id[posted.id] = posted
        if len(self.by_id) > MAX_ANNOUNCEMENTS:
            del self.by_id[next(iter(self.by_id))]
