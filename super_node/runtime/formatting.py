"""Formats counts, durations, times and addresses for people."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta

_CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def printable(text: str) -> str:
    """Return a user's text with escapes for the characters that control a terminal or reorder a line."""
    return _CONTROLS.sub(lambda found: ascii(found[0])[1:-1], text)


def capitalized(text: str) -> str:
    """Return the text with its first letter in upper case, and the others as they are."""
    return text[:1].upper() + text[1:]


def counted(number: int, thing: str) -> str:
    """Return the number with its noun, as in "1 follower" and "1,200 followers"."""
    return f"{number:,} {thing}{'' if number == 1 else 's'}"


def figure(number: float, *, signed: bool = False) -> str:
    """Format -1200 as "−1,200". signed: put a plus before a positive number."""
    return (f"{number:+,}" if signed and number else f"{number:,}").replace("-", "−")


def listed(items: Sequence[str]) -> str:
    """Return one or more items as in "a, b and c"."""
    *others, last = items
    return f"{', '.join(others)} and {last}" if others else last


def numbered(thing: str, numbers: Iterable[int | str]) -> str:
    """Return the noun with its numbers, as in "node 1" and "nodes 1, 2 and 3"."""
    items = [*map(str, numbers)] or ["(none)"]
    return f"{thing}{'s' if len(items) > 1 else ''} {listed(items)}"


def duration(seconds: str) -> str:
    """Format "3725.2" as "1 h 2 min". Return "?" if the text is not a number."""
    try:
        whole = int(float(seconds))
    except (ValueError, OverflowError):
        return "?"
    days, hours, minutes = whole // 86400, whole // 3600 % 24, whole // 60 % 60
    if days:
        return f"{days} d {hours} h"
    if hours:
        return f"{hours} h {minutes} min"
    return f"{minutes} min {whole % 60} s" if minutes else f"{whole} s"


def short_duration(seconds: int) -> str:
    """Format a duration for a sentence, as in "30 min", "2 h 5 min" and "4 days"."""
    days, hours = divmod(seconds // 3600, 24)
    if days > 0:
        return f"{counted(days, 'day')} {hours} h" if hours else counted(days, "day")
    return duration(str(seconds)).partition(" 0 ")[0]


def utc_minute(at_ms: int | None) -> str:
    """Format milliseconds since the epoch as "2026-11-01 08:30 UTC"."""
    if at_ms is None:
        return "an unknown time"
    return f"{datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=at_ms):%Y-%m-%d %H:%M} UTC"


def shown_address(address: object) -> str:
    """host:port of a socket's address, or what there is instead (a socket pair has none)."""
    if isinstance(address, tuple) and len(address) >= 2:
        return f"[{address[0]}]:{address[1]}" if ":" in str(address[0]) else f"{address[0]}:{address[1]}"
    return str(address) or "unix:0"
