"""Announcements on the public status page. All functions are idempotent, and raise ClusterError."""

from __future__ import annotations

from super_node.ledger.notification.announcements import Announcement
from super_node.runtime.asking import Asker, ask_json


def list_announcements(cluster: Asker) -> list[Announcement]:
    """Return the announcements, newest first."""
    return ask_json(cluster, dict[str, list[Announcement]], "FLEET", "POSTS")["announcements"]


def post_announcement(cluster: Asker, its_id: str, title: str, text: str) -> None:
    """Post an announcement, or correct the announcement with this id."""
    cluster.ask("FLEET", "POST", its_id, title, text)


def remove_announcement(cluster: Asker, its_id: str) -> None:
    """Remove an announcement from the page and the feed. The audit trail keeps its text."""
    cluster.ask("FLEET", "UNPOST", its_id)
