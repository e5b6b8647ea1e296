"""Formats counts, lists, durations and addresses for messages to people."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import dropwhile


def counted(number: int, thing: str) -> str:
    """Return the number with its noun, as in "1 follower" and "1,200 followers"."""
    return f"{number:,} {thing}{'' if number == 1 else 's'}"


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

    units = list(dropwhile(lambda unit: not unit[0], duration_units(max(0, int(seconds)), " ")))
    return " ".join(text for count, text in units[:2] if count) or "0 s"


def duration_units(seconds: int, space: str) -> list[tuple[int, str]]:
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


def shown_address(address: object) -> str:
    """Return a socket's address as HOST:PORT, with an IPv6 address in brackets. A socket pair has none."""
    if isinstance(address, tuple) and len(address) >= 2:
        host, port = address[:2]
        return f"[{host}]:{port}" if ":" in str(host) else f"{host}:{port}"
    return str(address) or "unix:0"


def capitalized(text: str) -> str:
    """Return the text with its first letter in upper case, and the others as they are."""
    return text[:1].upper() + text[1:]
