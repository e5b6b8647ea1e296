"""Reads the amounts and steps of `payouts`, and finds those that are ambiguous.

An ambiguous value does not stop a node. The settings keep it as it was typed, and pay/plan.py refuses to make
a plan of it. Every other value becomes plain digits that mean the same when they are read again.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from decimal import Decimal
from functools import cache

from msgspec.structs import asdict, fields, replace

from super_node.raft.settings import ConfigError
from super_node.raft.text.quantities import parse_number
from super_node.runtime.numbers import has_two_readings, parse_decimal
from super_node.runtime.wording import worded
from super_node.settings.keys import Amount, PayoutSettings

_DIGITS = r"(?P<number>[-+0-9.,'’_ ]*[0-9])"
_SYMBOL = r"[A-Za-z0-9._-]{0,15}"
_SIGNS = str.maketrans({"€": " EUR ", "£": " GBP ", "₹": " INR "})
_WITH_CURRENCY = (
    re.compile(rf"{_DIGITS} (?P<currency>[0-9]?[A-Za-z]{_SYMBOL})"),
    re.compile(rf"{_DIGITS}(?P<currency>[A-Za-z]{{3,16}})"),
    re.compile(rf"(?P<currency>[A-Za-z]{_SYMBOL}) {_DIGITS}"),
)


@cache
def amount_keys() -> tuple[str, ...]:
    """Return the keys of `payouts` that are amounts of money."""
    return tuple(field.name for field in fields(PayoutSettings) if field.type in (Amount, Amount | None))


def iso_currency(name: str) -> tuple[str, int | None] | None:
    """Return a currency's ISO 4217 code and its decimals, or None if the standard does not have it."""
    from iso4217 import Currency  # here, because the import parses an XML table

    try:
        known = Currency(name.upper())
    except ValueError:
        return None
    return known.code, known.exponent


def read_amount(typed: str) -> str:
    """Return the amount, followed by its currency if one was typed. Raises ValueError."""
    if "$" in typed or "¥" in typed:
        raise ValueError("has a sign that several currencies use: omit it, or type a code, as in 25 USD")
    number, currency = " ".join(typed.translate(_SIGNS).split())[:200], ""
    if found := next(filter(None, (each.fullmatch(number) for each in _WITH_CURRENCY)), None):
        number, currency = found["number"], found["currency"]
    number = number.removeprefix("+").strip()
    if not has_two_readings(number):
        number = _unambiguous(parse_decimal(number))
    return f"{number} {currency}".rstrip()


def exact_amount(typed: str, payouts: PayoutSettings, *, is_rate: bool = False) -> str:
    """Return the amount as plain digits. Raises ValueError if it is ambiguous or in another currency.

    The comma in 2,500 separates thousands unless the amount can have three decimals, as any rate can. The
    point in 1.125 is a decimal point if the currency has three decimals, or if a rate needs all three."""
    number, _, currency = read_amount(typed).partition(" ")
    if currency and currency.upper() != (payouts.currency or "").upper():
        key = worded("payouts.currency", page="the currency")
        raise ValueError(
            f"is in {currency}, but {key} is {payouts.currency or 'missing'}, and nothing is "
            "converted: correct the amount or the currency"
        )
    decimals = _decimals(payouts)
    has_thousandths = decimals is not None and decimals >= 3
    if "." in number and (has_thousandths or (is_rate and not number.endswith("0"))):
        return parse_decimal(_unambiguous(number))
    may_have_thousandths = is_rate or has_thousandths or decimals is None
    is_grouped = "," in number and (number.endswith(",000") or not may_have_thousandths)
    if not (is_grouped or may_have_thousandths or number.endswith("0")) and has_two_readings(number):
        raise ValueError(
            f"can be read in two ways: type {number.replace('.', '')}, "
            f"or an amount with at most {decimals} decimals"
        )
    if not is_grouped:
        parse_number(number, thousands="")  # raises if there are two readings, and names both
    return parse_decimal(number)


def read_uptime(typed: str) -> str:
    """Return a step's uptime in percent. It keeps its % sign if it could be taken for a fraction."""
    number, has_sign = _percentage(typed)
    return number + "%" * (has_sign and 0 < Decimal(number) <= 1)


def read_factor(typed: str) -> str:
    """Return a step's factor: 0.8 for both 0.8 and 80%."""
    number, has_sign = _percentage(typed)
    return _shifted(number, -2) if has_sign else number


def budgets_of(payouts: PayoutSettings) -> Iterator[tuple[str, str, PayoutSettings]]:
    """Yield each group that has a budget, the budget's key, and a plan with that budget's amounts and
    steps."""
    for group, budget in sorted((payouts.budgets or {}).items()):
        alone = PayoutSettings(currency=payouts.currency, decimals=payouts.decimals, **asdict(budget))
        yield group, f"payouts.budgets[{group}]", alone


def steps_of(payouts: PayoutSettings) -> list[tuple[str, str]]:
    """Return each step's uptime in percent and its factor as plain digits, in ascending order."""
    steps = ((uptime.removesuffix("%"), factor) for uptime, factor in (payouts.steps or {}).items())
    return sorted(steps, key=lambda step: Decimal(step[0]))


def with_exact_amounts(payouts: PayoutSettings) -> PayoutSettings:
    """Return the settings with plain digits for each amount that has one reading."""
    exact: dict[str, str] = {}
    for name in amount_keys():
        if (typed := getattr(payouts, name)) is not None:
            with suppress(ValueError):
                exact[name] = _unambiguous(exact_amount(typed, payouts, is_rate=name == "rate"))
    return replace(payouts, **exact)


def ambiguities(payouts: PayoutSettings, key: str = "payouts") -> Iterator[ConfigError]:
    """Yield an error for each amount without one reading, and for steps that may be meant as fractions."""
    for _, its_key, budget in budgets_of(payouts):
        yield from ambiguities(budget, its_key)
    for name in amount_keys():
        if (typed := getattr(payouts, name)) is not None:
            try:
                exact_amount(typed, payouts, is_rate=name == "rate")
            except ValueError as problem:
                yield ConfigError(f"{key}.{name}", f"{typed!r} {problem}")
    steps = steps_of(payouts)
    if (
        steps
        and Decimal(steps[-1][0]) <= 1
        and any(each != "0" and "%" not in each for each in payouts.steps or ())
    ):
        fractions, percents = (
            ", ".join(f"{_shifted(uptime, places)}%: {factor}" for uptime, factor in steps)
            for places in (2, 0)
        )
        yield ConfigError(
            f"{key}.steps", f"the uptimes can be read in two ways: type {{{fractions}}} or {{{percents}}}"
        )


def _decimals(payouts: PayoutSettings) -> int | None:
    """Return the decimals of the plan's currency, if they are known."""
    if payouts.decimals is None and (known := iso_currency(payouts.currency or "")):
        return known[1]
    return payouts.decimals


def _percentage(typed: str) -> tuple[str, bool]:
    """Return the number, and whether it has a % sign. No percentage has thousands, so 99,950 is 99.95."""
    number = typed.removesuffix("%").strip()
    return parse_decimal(_unambiguous(number)), typed.endswith("%")


def _unambiguous(number: str) -> str:
    """Return a decimal number with a fourth decimal if its third could end a group of thousands."""
    return number + "0" * has_two_readings(number)


def _shifted(number: str, places: int) -> str:
    return parse_decimal(_unambiguous(f"{Decimal(f'{number}e{places}'):f}"))
