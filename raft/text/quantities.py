"""Reads numbers exactly, as people type them: +120, 1,000, 2,5, 1.234,5, 1h30m and 16MiB."""

from __future__ import annotations

import re
from contextlib import suppress
from fractions import Fraction

MAX_NODE_ID = 2**31 - 1
MAX_PORT = 65_535

_MAX_LENGTH = 60
PLAIN = re.compile(r"\d+(?:[.,]\d*)?|[.,]\d+", re.ASCII)  # not 1.23E+11: a spreadsheet has dropped digits
TWO_READINGS = re.compile(r"([1-9]\d{0,2})([.,])(\d{3})", re.ASCII)
# Groups of three digits, or India's 12,34,567. A fraction follows after another mark.
GROUPED = re.compile(r"([1-9]\d{0,2}([ ,.'’_])(?:(?:\d{3}\2)*|(?:\d\d,)+)\d{3})(?!\2)([.,]\d+)?", re.ASCII)
_CLOCK = re.compile(r"(\d{1,9}):([0-5]?\d)(?::([0-5]?\d))?", re.ASCII)
_PART = re.compile(r"([0-9.,'’_ ]+)([a-z%]+)")

_TIME = {
    **dict.fromkeys(("ms", "msec", "millisecond", "milliseconds"), 1),
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1000),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60_000),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
    **dict.fromkeys(("w", "week", "weeks"), 7 * 86_400_000),
}
_SIZE = {
    **dict.fromkeys(("b", "byte", "bytes"), 1),
    **{f"{prefix}b": 1000**power for power, prefix in enumerate("kmg", 1)},
    **{f"{prefix}ib": 1024**power for power, prefix in enumerate("kmg", 1)},
}
# By the last word of a key: the unit's name, the units that may be typed instead, and examples.
UNITS = {
    "ms": ("milliseconds", _TIME, "500ms or 2s"),
    "s": ("seconds", _TIME, "90s, 30m or 1h30m"),
    "days": ("days", _TIME, "30d or 4w"),
    "bytes": ("bytes", _SIZE, "64KiB or 16MiB"),
    "percent": ("percent", {"percent": 1, "%": 1}, "30%"),
}


def parse_whole(text: str, unit: str = "") -> int:
    """Returns a whole number of a unit in UNITS, or of none. Raises ValueError as parse_number does."""
    with suppress(ValueError):
        return int(text)
    if unit not in UNITS:
        return int(parse_number(text, whole=True))
    name, sizes, examples = UNITS[unit]
    typed = " ".join(text.lower().split()).removeprefix("+")[: _MAX_LENGTH + 1]
    if sizes is _TIME and (clock := _CLOCK.fullmatch(typed)):
        first, second = int(clock[1]), int(clock[2])
        if clock[3] is None:
            hours, minutes = (
                (f"{first}h{second}m", f"{first}m{second}s") if second else (f"{first}h", f"{first}m")
            )
            raise ValueError(f"can be read in two ways: type {hours} or {minutes}")
        typed = f"{first}h{second}m{clock[3]}s"
    if not re.search("[^0-9.,'’_ -]", typed) and re.search("[0-9]", typed):
        return int(parse_number(typed, whole=True))
    parts = _PART.findall(typed)
    if not parts or len(typed) > _MAX_LENGTH or _PART.sub("", typed) or any(u not in sizes for _, u in parts):
        raise ValueError(f"is not a number of {name}: type one, or add a unit, as in {examples}")
    amount = sum(parse_number(number, thousands="") * sizes[suffix] for number, suffix in parts)
    whole, rest = divmod(amount, sizes[name])
    if rest:
        raise ValueError(f"is not a whole number of {name}: type {whole} or {whole + 1}")
    return int(whole)


def parse_number(text: str, *, whole: bool = False, thousands: str = ",") -> Fraction:
    """Returns the exact value. Raises ValueError, whose message says what to type and can follow the text.

    whole: the number must be an integer, so 1.234 can only mean 1234.
    thousands: the marks that are known to separate thousands. They decide whether 5,000 is 5000 or ambiguous.
    """
    typed = " ".join(text.replace("\u2212", "-").split())
    sign, digits = (typed[0], typed[1:].lstrip()) if typed.startswith(("+", "-")) else ("", typed)
    plain = _plain(digits, sign, whole, thousands) if len(digits) <= _MAX_LENGTH else None
    if plain is None:
        raise ValueError(f"is not a number: type digits, such as {'1500' if whole else '1500 or 2.5'}")
    number = Fraction(sign + plain)
    if whole and number.denominator != 1:
        raise ValueError("is not a whole number: type one without a fraction")
    return number


def _plain(digits: str, sign: str, whole: bool, thousands: str) -> str | None:
    """Returns the digits as Python writes a number, or None if they are no number."""
    if found := TWO_READINGS.fullmatch(digits):
        before, mark, after = found.groups()
        if mark in thousands or (whole and after != "000"):
            return before + after
        if thousands and after != "000":
            return f"{before}.{after}"
        small = before if after == "000" else f"{before}.{after.rstrip('0')}"
        small += "0" if TWO_READINGS.fullmatch(small) else ""
        raise ValueError(f"can be read in two ways: type {sign}{before}{after} or {sign}{small}")
    if found := GROUPED.fullmatch(digits):
        return found[1].replace(found[2], "").replace(",", "") + (found[3] or "").replace(",", ".")
    return digits.replace(",", ".") if PLAIN.fullmatch(digits) else None
