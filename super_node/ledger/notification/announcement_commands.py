"""FLEET POST, UNPOST and POSTS. The audit entry of a command makes its change: see announcements.py."""

from __future__ import annotations

import re
from functools import partial

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.notification.announcements import ACTION, Announcement
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_TEXT_BYTES = 4000
_ID = re.compile(rb"[A-Za-z0-9_-]{1,64}")

_admin = partial(command, on=Ledger, group="fleet", admin=True, rules=Rules.ANNOUNCEMENTS)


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


@_admin("FLEET POST id title text", WRITE, words=5, help="Posts or corrects a public announcement")
def post(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A retry changes nothing."""
    its_id, title, text = _parse_id(words[2]), parse_title(words[3]), parse_text(words[4])
    before = ledger.announcements.by_id.get(its_id)
    if before is None or (before.title, before.text) != (title, text):
        posted_at = before.posted_at if before else context.at_ms
        ledger.audit(context, ACTION, before, Announcement(its_id, title, text, posted_at, context.at_ms))
    return OK


@_admin("FLEET UNPOST id", WRITE, words=3, help="Removes a public announcement")
def unpost(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A retry is OK again."""
    if before := ledger.announcements.by_id.get(_parse_id(words[2])):
        ledger.audit(context, ACTION, before, None)
    return OK


@_admin(
    "FLEET POSTS", READ, words=2, slow=True, nested=False, help="Returns the public announcements as JSON"
)
def list_posts(ledger: Ledger, _context: Context, _words: Words) -> Reply:
    return msgspec.json.encode({"announcements": ledger.announcements.newest_first()})
