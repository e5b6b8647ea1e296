"""The FLEET commands."""

from __future__ import annotations

from super_node.ledger.notification.announcements import Posts
from super_node.ledger_client.section import Section


class FleetCommands(Section):
    """The commands about the fleet as a whole."""

    def post(self, announcement_id: str, title: str, text: str) -> None:
        """Post an announcement, or correct the announcement with this id."""
        self._send("FLEET", "POST", announcement_id, title, text)

    def unpost(self, announcement_id: str) -> None:
        """Remove an announcement from the page and the feed. The audit trail keeps its text."""
        self._send("FLEET", "UNPOST", announcement_id)

    def posts(self) -> Posts:
        """Return the announcements."""
        return self._json(Posts, "FLEET", "POSTS")
