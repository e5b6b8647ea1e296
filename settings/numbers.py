"""Reads numbers exactly, as people type them: +120, 1,000, 1 000, 2,5 and 1.234,5."""

from __future__ import annotations

import re
from fractions import Fraction

_MAX_LENGTH = 60
_PLAIN = re.compile(r"(\d+[.,]?\d*|[.,]\d+)(e[+-]?\d{1,2})?", re.ASCII | re.IGNORECASE)
_TWO_READINGS = re.compile(r"([1-9]\d{0,2})([.,])(\d{3})", re.ASCII)
# Groups of three digits, or India's 12,34,567. A fraction follows after another mark.
_GROUPED = re.compile(r"([1-9]\d{0,2}([ ,.'’_])(?:(?:\d{3}\2)*|(?:\d\d,)+)\d{3})(?!\2)([.,]\d+)?", re.ASCII)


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


def decimal_mark(text: str) -> str:
    """Returns the decimal mark that a number's spelling proves, or "" if it proves none."""
    digits = " ".join(text.split()).lstrip("+-\u2212 ")
    if _TWO_READINGS.fullmatch(digits):
        return ""
    if grouped := _GROUPED.fullmatch(digits):
        return (grouped[3] or "")[:1] or {",": ".", ".": ","}.get(grouped[2], "")
    return re.sub("[^.,]", "", digits) if _PLAIN.fullmatch(digits) else ""


def _plain(digits: str, sign: str, whole: bool, thousands: str) -> str | None:
    """Returns the digits as Python writes a number, or None if they are no number."""
    if found := _TWO_READINGS.fullmatch(digits):
        before, mark, after = found.groups()
        if mark in thousands or (whole and after != "000"):
            return before + after
        if thousands and after != "000":
            return f"{before}.{after}"
        small = before if after == "000" else f"{before}.{after.rstrip('0')}"
        small += "0" if _TWO_READINGS.fullmatch(small) else ""
        raise ValueError(f"can be read in two ways: type {sign}{before}{after} or {sign}{small}")
    if found := _GROUPED.fullmatch(digits):
        return found[1].replace(found[2], "").replace(",", "") + (found[3] or "").replace(",", ".")
    return digits.replace(",", ".") if _PLAIN.fullmatch(digits) else None
