"""FLEET POST, UNPOST and POSTS. The audit entry of a command makes its change: see announcements.py."""

from __future__ import annotations

import re
from functools import partial
from typing import Annotated

from super_node.commands import OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.notification.announcements import Announcement, Posts
from super_node.ledger.state import Context, Ledger

MAX_TEXT_BYTES = 4000
_ID = re.compile(rb"[A-Za-z0-9_-]{1,64}")

_admin = partial(handler, group="fleet", admin=True)


def parse_title(raw: bytes) -> str:
    """Return an announcement's title. Raises RefusedError."""
    if not (title := arguments.label(raw, "the title")):
        raise RefusedError("ERR the title is empty: summarize the announcement in one line")
    return title


def parse_text(raw: bytes) -> str:
    """Return an announcement's text, which may be empty or have several lines. Raises RefusedError."""
    raw = raw.replace(b"\r\n", b"\n").replace(b"\t", b" ").strip()
    arguments.line(raw.replace(b"\n", b" "), "the text", MAX_TEXT_BYTES)
    return raw.decode()


def _parse_id(raw: bytes) -> str:
    if _ID.fullmatch(raw) is None:
        raise RefusedError("ERR invalid announcement id: use 1 to 64 of A-Z a-z 0-9 _ -")
    return raw.decode()


AnnouncementId = Annotated[str, _parse_id]
Title = Annotated[str, parse_title]
Text = Annotated[str, parse_text]


@_admin("FLEET POST id title text", WRITE, help="Posts or corrects a public announcement")
def post(
    ledger: Ledger, context: Context, announcement_id: AnnouncementId, title: Title, text: Text
) -> Reply:
    """A retry changes nothing."""
    before = ledger.announcements.by_id.get(announcement_id)
    if before is not None and before.title == title and before.text == text:
        return OK

    posted_at = before.posted_at if before else context.at_ms
    announcement = Announcement(announcement_id, title, text, posted_at, context.at_ms)
    ledger.audit(context, AuditAction.ANNOUNCEMENT, before, announcement)
    return OK


@_admin("FLEET UNPOST id", WRITE, help="Removes a public announcement")
def unpost(ledger: Ledger, context: Context, announcement_id: AnnouncementId) -> Reply:
    """A retry is OK again."""
    announcement = ledger.announcements.by_id.get(announcement_id)
    if announcement is not None:
        ledger.audit(context, AuditAction.ANNOUNCEMENT, announcement, None)
    return OK


@_admin(
    "FLEET POSTS",
    READ,
    as_json=True,
    slow=True,
    nested=False,
    help="Returns the public announcements as JSON",
)
def list_posts(ledger: Ledger, _context: Context) -> Posts:
    return Posts(ledger.announcements.newest_first())
