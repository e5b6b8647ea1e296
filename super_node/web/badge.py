"""A picture of one service's name and health, for other websites."""

from __future__ import annotations

import hashlib
from unicodedata import east_asian_width
from xml.etree.ElementTree import Element, SubElement

from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.web.feed import as_xml

_COLORS = {
    ServiceHealth.UP: "#1d6b58",
    ServiceHealth.DOWN: "#a62a1c",
    ServiceHealth.MAINTENANCE: "#2f63a8",
    ServiceHealth.UNKNOWN: "#66706d",
}
_NAME_COLOR = "#343d3a"
_LONGEST_NAME = 32
_HEIGHT, _PADDING, _LETTER = 20, 7, 6.6  # pixels


def badge_key(follower_id: str) -> str:
    """Return what the status page uses in place of an id, which is also a login name and is not published."""
    return hashlib.sha256(follower_id.encode()).hexdigest()[:16]


def draw_badge(name: str, health: str) -> bytes:
    """Return an SVG file. Its font is monospaced, so a text's width is known without the reader's fonts."""
    svg, left = Element("svg", xmlns="http://www.w3.org/2000/svg", role="img", height=str(_HEIGHT)), 0
    svg.attrib |= {"font-family": "Menlo,DejaVu Sans Mono,Consolas,monospace", "font-size": "11"}
    SubElement(svg, "title").text = f"{name}: {health}"
    label = name if len(name) <= _LONGEST_NAME else f"{name[: _LONGEST_NAME - 1]}…"
    for text, color in ((label, _NAME_COLOR), (health, _COLORS[ServiceHealth(health)])):
        letters = sum(2 if east_asian_width(each) in ("W", "F") else 1 for each in text)
        width = round(_LETTER * letters) + 2 * _PADDING
        SubElement(svg, "rect", x=str(left), width=str(width), height=str(_HEIGHT), fill=color)
        SubElement(
            svg, "text", {"text-anchor": "middle"}, x=str(left + width / 2), y="14", fill="#fff"
        ).text = text
        left += width
    svg.set("width", str(left))
    return as_xml(svg)
