"""Converts exactly between decimal strings, such as "12.50", and integers in a currency's smallest unit."""

from __future__ import annotations

import re
from decimal import Decimal
from functools import lru_cache

_DECIMAL = re.compile(r"([0-9]+)(?:\.([0-9]+))?")


@lru_cache(maxsize=256)  # most balances are zero, and most factors are 1
def to_units(amount: str, decimals: int) -> int:
    """Return the amount in the smallest unit: 1250 for "12.5" with 2 decimals.

    Raises ValueError if the text is not a plain decimal, or if digits would be lost."""
    found = _DECIMAL.fullmatch(amount)
    if found is None:
        raise ValueError(f"{amount!r} is not a decimal number")
    fraction = (found[2] or "").rstrip("0")
    if len(fraction) > decimals:
        raise ValueError(f"{amount} has more than {decimals} decimals")
    return int(found[1] + fraction.ljust(decimals, "0"))


@lru_cache(maxsize=256)  # most amounts of a payment are zero, and most factors are 1
def to_money(units: int, decimals: int) -> str:
    """Return the decimal string with all decimals: "12.50" for 1250. Raises ValueError below zero."""
    if units < 0:
        raise ValueError(f"an amount cannot be negative, got {units}")
    digits = str(units).zfill(decimals + 1)
    return f"{digits[:-decimals]}.{digits[-decimals:]}" if decimals else digits


def signed_money(units: int, decimals: int) -> str:
    """As `to_money`, with a minus sign below zero."""
    amount = to_money(abs(units), decimals)
    return f"-{amount}" if units < 0 else amount


@lru_cache(maxsize=256)  # most factors are 1
def trimmed(amount: str, keep: int = 0) -> str:
    """Return the decimal string without trailing zeros, except within the first `keep` decimals."""
    whole, _, fraction = amount.partition(".")
    fraction = fraction[:keep] + fraction[keep:].rstrip("0")
    return f"{whole}.{fraction}" if fraction else whole


@lru_cache(maxsize=256)  # a statement shows most amounts several times
def display(amount: str, currency: str = "") -> str:
    """Return the exact amount for people: "5,000.00 EUR". It omits trailing zeros after two decimals."""
    whole, point, fraction = trimmed(amount.removeprefix("-"), keep=2).partition(".")
    sign = "-" if amount.startswith("-") else ""
    return f"{sign}{int(whole):,}{point}{fraction} {currency}".rstrip()


def as_percent(factor: str) -> str:
    """Return "87.5%" for "0.875"."""
    return f"{Decimal(f'{factor}e2'):f}%"
