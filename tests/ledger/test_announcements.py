"""FLEET POST, UNPOST and POSTS."""

from __future__ import annotations

import json
from typing import Any

import pytest

from super_node.ledger.notification.announcement_commands import MAX_TEXT_BYTES
from super_node.ledger.notification.announcements import MAX_ANNOUNCEMENTS
from tests.ledger.ledger_driver import Driver


def posts(book: Driver) -> list[dict[str, Any]]:
    return json.loads(book.do("FLEET POSTS"))["announcements"]


def test_each_change_applies_and_is_audited_once(book: Driver) -> None:
    began = book.at_ms
    for text in ("one", "one", "two\r\nlines", "two\nlines"):
        book.ok("FLEET POST", "a", "Störung", text)
        book.at_ms += 1
    assert posts(book) == [
        {"id": "a", "title": "Störung", "text": "two\nlines", "posted_at": began, "updated_at": began + 2}
    ]
    book.ok("FLEET UNPOST", "a")
    book.ok("FLEET UNPOST", "a")
    assert posts(book) == []
    assert [each["action"] for each in json.loads(book.do("FLEET AUDIT"))["entries"]] == ["announcement"] * 3


def test_the_oldest_announcement_makes_room(book: Driver) -> None:
    for number in range(MAX_ANNOUNCEMENTS + 1):
        book.ok("FLEET POST", number, "title", "")
    assert [int(each["id"]) for each in posts(book)] == list(range(MAX_ANNOUNCEMENTS, 0, -1))


@pytest.mark.parametrize(
    "words",
    [
        ("a/b", "t", ""),
        ("a", " ", ""),
        ("a", "t\nt", ""),
        ("a", "t", b"\xff"),
        ("a", "t", "x" * (MAX_TEXT_BYTES + 1)),
    ],
)
def test_invalid_text_is_rejected(book: Driver, words: tuple[object, ...]) -> None:
    assert str(book.do("FLEET POST", *words)).startswith("ERR") and posts(book) == []
