"""Reads amounts exactly, and finds out which decimal mark a number has."""

from __future__ import annotations

import re

from super_node.raft.text.quantities import GROUPED, PLAIN, TWO_READINGS, parse_number

# An amount's maximum digits before and after the decimal point. Their sum is within parse_number's limit.
_MOST_DIGITS, _MOST_DECIMALS = 22, 36


def parse_decimal(text: str) -> str:
    """Returns an amount as exact plain digits without trailing zeros: "5000.1" for 5,000.10.

    Raises ValueError as parse_number does."""
    whole, fraction = divmod(parse_number(text) * 10**_MOST_DECIMALS, 10**_MOST_DECIMALS)
    if whole < 0:
        raise ValueError("is negative: type 0 or more")
    if whole >= 10**_MOST_DIGITS or fraction.denominator != 1:
        raise ValueError(f"is too long: type at most {_MOST_DIGITS} digits and {_MOST_DECIMALS} decimals")
    return f"{whole}.{int(fraction):0{_MOST_DECIMALS}}".rstrip("0").rstrip(".")


def has_two_readings(text: str) -> bool:
    """Whether a number's only mark may separate either thousands or decimals, as in 2.500 and 1,125."""
    return TWO_READINGS.fullmatch(text) is not None


def decimal_mark(text: str) -> str:
    """Returns the decimal mark that a number's spelling proves, or "" if it proves none."""
    digits = " ".join(text.split()).lstrip("+-\u2212 ")
    if TWO_READINGS.fullmatch(digits):
        return ""
    if grouped := GROUPED.fullmatch(digits):
        return (grouped[3] or "")[:1] or {",": ".", ".": ","}.get(grouped[2], "")
    return re.sub("[^.,]", "", digits) if PLAIN.fullmatch(digits) else ""
