"""Formats counts, durations, times and addresses for people."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from itertools import dropwhile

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


def short_duration(seconds: float, *, in_minutes: bool = False) -> str:
    """Format a duration in at most two units, rounded down, as in "30 min", "2 h 5 min" and "4 days".

    in_minutes: leave out the seconds."""
    if in_minutes:
        if seconds < 60:
            return "less than a minute"
        seconds -= seconds % 60

    units = list(dropwhile(lambda unit: not unit[0], _units(max(0, int(seconds)), " ")))
    return " ".join(text for count, text in units[:2] if count) or "0 s"


@lru_cache(maxsize=256)  # most services in a statement have the same times
def exact_duration(ms: int) -> str:
    """Format a duration to the second, as in "4 days 5 min 3 s". No time at all is a dash."""
    if ms < 1000:
        return f"{ms / 1000:g}\u00a0s" if ms else "–"
    return " ".join(text for count, text in _units((ms + 500) // 1000, "\u00a0") if count)


def _units(seconds: int, space: str) -> list[tuple[int, str]]:
    """Return the count and the text of the days, hours, minutes and seconds."""
    minutes, seconds = divmod(seconds, 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    return [
        (days, counted(days, "day")),
        (hours, f"{hours}{space}h"),
        (minutes, f"{minutes}{space}min"),
        (seconds, f"{seconds}{space}s"),
    ]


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
