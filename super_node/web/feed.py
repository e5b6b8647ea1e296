"""The public list of planned maintenance, and the Atom feed (RFC 4287) of maintenance and announcements.

A window's id and reason are for owners, so neither is published.
"""

from __future__ import annotations

import html
import re
import uuid
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from heapq import nsmallest
from typing import Any, NamedTuple
from xml.etree.ElementTree import Element, SubElement, tostring
from zoneinfo import ZoneInfo

from super_node.ledger.enrollment.terms import Window
from super_node.ledger.field_types import day_of
from super_node.ledger.measurement.windows import KEPT_MS
from super_node.ledger.views.board import RETIRED, Board
from super_node.web.files import tagged
from super_node.web.pages import Page

ATOM = "application/atom+xml"
MAX_OWN_WINDOWS = 100  # of all owners together
_NOT_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


class Publisher(NamedTuple):
    """identity: the same on all nodes. page_url: of the status page; a path if web.url is not set."""

    identity: str
    title: str
    page_url: str
    zone: ZoneInfo


class _Entry(NamedTuple):
    updated_at: int
    key: str  # never changes
    title: str
    text: str
    anchor: str


def planned_maintenance(board: Board) -> list[dict[str, Any]]:
    """Return the current or next occurrence of each window for a group or for all, earliest first."""
    return _coming(
        [(window, window.group) for window in board.windows if not window.follower], "group", board
    )


def service_maintenance(board: Board) -> list[dict[str, Any]]:
    """Return the current or next occurrence of each window for one service, earliest first."""
    return _coming(_service_windows(board), "name", board)


def _coming(windows: Iterable[tuple[Window, str]], key: str, board: Board) -> list[dict[str, Any]]:
    """windows: each with its subject, which the result has under this key."""
    coming = []
    for window, subject in windows:
        if span := _next(window, board.at):
            coming.append((span, subject, bool(window.zone)))
    return [
        {key: subject, "from": begin, "until": end, "weekly": weekly}
        for (begin, end), subject, weekly in sorted(coming)
    ]


def _next(window: Window, at_ms: int) -> tuple[int, int] | None:
    return next((each for each in window.spans if each[1] > at_ms), None)


def atom_feed(board: Board, publisher: Publisher) -> Page:
    """Return the feed. A corrected announcement and a canceled window keep the ids of their entries."""
    entries = sorted(_entries(board, publisher.zone), reverse=True)
    feed = Element("feed", xmlns="http://www.w3.org/2005/Atom")
    updated_at = entries[0].updated_at if entries else day_of(board.at)
    _describe(feed, publisher.identity, f"{publisher.title}: status", updated_at, publisher.page_url)
    SubElement(feed, "link", rel="self", type=ATOM, href=f"{publisher.page_url}/feed.atom")
    SubElement(SubElement(feed, "author"), "name").text = publisher.title
    for each in entries:
        entry = SubElement(feed, "entry")
        _describe(entry, each.key, each.title, each.updated_at, f"{publisher.page_url}#{each.anchor}")
        SubElement(entry, "content", type="html").text = html.escape(each.text).replace("\n", "<br>")
    return tagged(f"{ATOM}; charset=utf-8", as_xml(feed))


def as_xml(root: Element) -> bytes:
    """Return a document in UTF-8, without the characters that XML cannot represent."""
    return b'<?xml version="1.0" encoding="utf-8"?>\n' + _NOT_XML.sub("", tostring(root, "unicode")).encode()


def _describe(parent: Element, key: str, title: str, updated_at: int, url: str) -> None:
    SubElement(parent, "id").text = uuid.uuid5(uuid.NAMESPACE_URL, f"super-node:{key}").urn
    SubElement(parent, "title").text = title
    updated = datetime.fromtimestamp(updated_at / 1000, UTC)
    SubElement(parent, "updated").text = updated.isoformat(timespec="milliseconds")
    SubElement(parent, "link", rel="alternate", type="text/html", href=url)


def _entries(board: Board, zone: ZoneInfo) -> Iterator[_Entry]:
    for each in board.announcements:
        key = f"announcement {each.posted_at} {each.id}"
        yield _Entry(each.updated_at, key, each.title, each.text or each.title, f"post-{each.id}")
    wide = [(window, window.group or "all services") for window in board.windows if not window.follower]
    for window, subject in wide + _service_windows(board):
        changed_at = window.changed_at or min(window.begins_at, day_of(board.at))
        if _next(window, board.at) or (window.changed_at and board.at - changed_at < KEPT_MS):
            yield _window_entry(window, subject, changed_at, board.at, zone)


def _window_entry(window: Window, subject: str, changed_at: int, at_ms: int, zone: ZoneInfo) -> _Entry:
    spans = [each for each in window.spans if each[0] >= window.begins_at]  # an id can be used again
    coming, first = _next(window, at_ms), (window.begins_at, window.begins_at + 1000 * window.seconds)
    span = coming or (spans[-1] if spans else first)
    state = "Planned" if coming else "Completed" if spans else "Canceled"
    begin, end = (f"{datetime.fromtimestamp(each / 1000, zone):%a %-d %b %Y, %H:%M %Z}" for each in span)
    return _Entry(
        max(changed_at, span[1]) if spans and not coming else changed_at,
        f"window {window.begins_at} {window.id}",
        f"{state} maintenance: {subject}",
        f"From {begin} to {end}{', and then every week' if window.zone else ''}.",
        "planned-section",
    )


def _service_windows(board: Board) -> list[tuple[Window, str]]:
    """Return the windows for one service that is not retired, each with the service's name."""
    return _operators_windows(board) + _owners_windows(board)


def _owners_windows(board: Board) -> list[tuple[Window, str]]:
    """Return the next windows that owners have announced. The ledger forgets a canceled one."""
    planned = []
    for row in board.rows:
        if row.own_away and row.health != RETIRED:
            planned += [(away, row) for away in row.own_away if away.until > board.at]

    windows = []
    for away, row in nsmallest(MAX_OWN_WINDOWS, planned, key=lambda pair: pair[0].begins_at):
        window = Window(
            id=f"of {row.id}",
            group="",
            reason=away.reason,
            begins_at=away.begins_at,
            seconds=(away.until - away.begins_at) // 1000,
            zone="",
            next_week=0,
            spans=((away.begins_at, away.until),),
            follower=row.id,
        )
        windows.append((window, row.name))
    return windows


def _operators_windows(board: Board) -> list[tuple[Window, str]]:
    followers = {window.follower for window in board.windows if window.follower}
    if not followers:
        return []
    names = {row.id: row.name for row in board.rows if row.id in followers and row.health != RETIRED}
    return [(window, names[window.follower]) for window in board.windows if window.follower in names]
