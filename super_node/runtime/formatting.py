"""Formats counts, durations and times for people."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from super_node.raft.text.formatting import duration_units

_CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def printable(text: str) -> str:
    """Return a user's text with escapes for the characters that control a terminal or reorder a line."""
    return _CONTROLS.sub(lambda found: ascii(found[0])[1:-1], text)


def figure(number: float, *, signed: bool = False) -> str:
    """Format -1200 as "−1,200". signed: put a plus before a positive number."""
    return (f"{number:+,}" if signed and number else f"{number:,}").replace("-", "−")


@lru_cache(maxsize=256)  # most services in a statement have the same times
def exact_duration(ms: int) -> str:
    """Format a duration to the second, as in "4 days 5 min 3 s". No time at all is a dash."""
    if ms < 1000:
        return f"{ms / 1000:g}\u00a0s" if ms else "–"
    return " ".join(text for count, text in duration_units((ms + 500) // 1000, "\u00a0") if count)


def utc_minute(at_ms: int | None) -> str:
    """Format milliseconds since the epoch as "2026-11-01 08:30 UTC"."""
    if at_ms is None:
        return "an unknown time"
    return f"{datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=at_ms):%Y-%m-%d %H:%M} UTC"
