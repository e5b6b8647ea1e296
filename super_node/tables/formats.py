"""Applies an xlsx number format (ECMA-376 part 1, 18.8.31) to a number, as far as it carries meaning.

Leading zeros, trailing zeros and literal text are kept, so 42 with the format 0000 is 0042. Nothing is
rounded: 2.5 with the format 0 stays 2.5. Thousands separators are left out, and dates are written in ISO
8601, because their look depends on the reader's locale.
"""

from __future__ import annotations

import math
import re
from datetime import datetime, timedelta
from decimal import Decimal
from functools import lru_cache

from super_node.tables.cells import Value

# The formats that a file may use without defining them (18.8.30). All other ids show the plain number.
BUILT_IN = {
    **dict.fromkeys((2, 4, 39, 40), "0.00"),
    9: "0%",
    10: "0.00%",
    **dict.fromkeys((*range(14, 18), 22, *range(27, 32), 36, *range(50, 59)), "yyyy-mm-dd"),
    **dict.fromkeys((*range(18, 22), *range(32, 36), 45, 46, 47), "h:mm:ss"),
}
_TOKEN = re.compile(r'"[^"]*"|\[[^\]]*\]|[\\_*].|general|.', re.IGNORECASE | re.DOTALL)
_SHORT = re.compile(r"[0-9]{1,8}\.[0-9]{0,6}[1-9]")
_DIGITS = ("0", "#", "?")


def formatted(stored: str, code: str, from_1904: bool) -> Value:
    """Returns the cell for a stored number and its format. Raises ValueError and OverflowError."""
    exact = stored if stored.isascii() and stored.isdigit() else _without_noise(stored)
    kind, tokens = _parsed(code)
    if kind == "plain":
        return Value(exact, exact)
    if kind == "digits":
        return Value(_filled(tokens, exact), exact)
    if kind == "percent":
        shown = _filled(tokens, f"{Decimal(exact).scaleb(2):f}")
    elif kind == "time":
        minutes, seconds = divmod(round(float(exact) * 86_400), 60)
        shown = f"{minutes // 60}:{minutes % 60:02}:{seconds:02}"
    else:
        start = datetime(1904, 1, 1) if from_1904 else datetime(1899, 12, 30)
        shown = str(start + timedelta(seconds=round(float(exact) * 86_400))).removesuffix(" 00:00:00")
    return Value(shown, shown)


def _without_noise(stored: str) -> str:
    """Spreadsheets store 17 digits of a binary fraction, and show 15."""
    if _SHORT.fullmatch(stored):
        return stored
    number = float(stored)
    if not math.isfinite(number):
        raise ValueError("not a finite number")
    return f"{Decimal(f'{number + 0.0:.15g}'):f}"


@lru_cache(maxsize=256)
def _parsed(code: str) -> tuple[str, tuple[str, ...]]:
    """Returns the kind of a format, and the tokens of its section for positive numbers."""
    tokens = _TOKEN.findall(code[:255])  # Excel allows no longer format
    tokens = tokens[: tokens.index(";")] if ";" in tokens else tokens
    tokens = ["0" if token.lower() == "general" else token for token in tokens]
    letters = {token.lower().strip("[]")[:1] for token in tokens if re.fullmatch(r"(?i)\w|\[[hms]+\]", token)}
    if letters & {"y", "d"} or letters & {"h", "m", "s"} == {"m"}:
        return "date", ()
    if letters & {"h", "s"}:
        return "time", ()
    if tokens == ["0"] or "e" in letters or "/" in tokens or not any(token in _DIGITS for token in tokens):
        return "plain", ()
    shown = tuple(token for token in tokens if token[0] not in "[_*,")
    return "percent" if "%" in tokens else "digits", shown


def _filled(tokens: tuple[str, ...], number: str) -> str:
    """Puts the digits in the format's places, from the decimal point outward."""
    whole, _, fraction = number.removeprefix("-").partition(".")
    places = [at for at, token in enumerate(tokens) if token in _DIGITS]
    point = tokens.index(".") if "." in tokens else places[-1] + 1
    before = [at for at in places if at < point]
    fraction = fraction.ljust(tokens[point:].count("0"), "0")
    shown = ["" if token in (*_DIGITS, ".") else token.strip('"').removeprefix("\\") for token in tokens]
    shown.append("")
    for at in reversed(before):
        shown[at], whole = whole[-1:] or ("0" if tokens[at] == "0" else ""), whole[:-1]
    shown[point] = (f".{fraction}" if fraction else "") + shown[point]
    first = before[0] if before else point
    shown[first] = whole + shown[first]
    return ("-" if number.startswith("-") else "") + "".join(shown).strip()
