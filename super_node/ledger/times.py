"""Moments as commands take them, and the calendar in UTC. All times are in ms since the epoch."""

from __future__ import annotations

import re

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.state import Context
from super_node.runtime.rules import Rules

YEAR_S = 366 * 86_400
JUST_NOW_MS = 2000  # a time in whole seconds is over when it arrives
_FIRST_MS = 10**11  # a lower number is in seconds
_OFFSET = re.compile(rb"[+-]\d.*[A-Za-z]")
_DATE = re.compile(
    rb"(\d{4})-(0[1-9]|1[0-2])-([0-3]\d)[T ]([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(?:\.\d+)?)?"
    rb"(?:Z|([+-])([01]\d):?([0-5]\d))",
    re.IGNORECASE,
)


def moment(raw: bytes, context: Context) -> int:
    """Return the moment that an argument names. Raises RefusedError."""
    now_ms, takes_units = context.at_ms, context.rules >= Rules.TYPED_ARGUMENTS
    if raw.lower() == b"now":
        return now_ms
    if raw.removeprefix(b"+").isdigit() and len(raw) < 16:
        number = int(raw)
        return (
            now_ms + number * 1000 if raw.startswith(b"+") else number * (1000 if number < _FIRST_MS else 1)
        )
    if takes_units and _OFFSET.fullmatch(raw):
        offset_ms = 1000 * arguments.duration(raw[1:], "the offset", 0, 100 * YEAR_S)
        return now_ms + (offset_ms if raw.startswith(b"+") else -offset_ms)
    if parts := _DATE.fullmatch(raw):
        year, month, day, hour, minute, second = (int(each or 0) for each in parts.groups()[:6])
        months = year * 12 + month - 1
        midnight = month_begins(months) + (day - 1) * DAY_MS
        ahead = (int(parts[8] or 0) * 60 + int(parts[9] or 0)) * (-1 if parts[7] == b"-" else 1)
        if day and midnight < month_begins(months + 1):
            return midnight + ((hour * 60 + minute - ahead) * 60 + second) * 1000
    offset = "an offset such as +2h" if takes_units else "+seconds"
    wanted = f"now, {offset}, Unix time, or a date with its zone such as 2027-01-31T02:00Z"
    raise RefusedError(f"ERR invalid time '{arguments.shown(raw)}': {wanted} wanted")


def is_relative(raw: bytes) -> bool:
    """Whether the argument names another moment each time that it is sent."""
    return raw.lower() == b"now" or raw.startswith((b"+", b"-"))


def month_begins(months: int) -> int:
    """Return the first millisecond of a month. months: since January of the year 0."""
    year, month = divmod(months - 2, 12)  # a year that begins in March has its leap day last
    days = 365 * year + year // 4 - year // 100 + year // 400 + (153 * month + 2) // 5
    return (days - 719_468) * DAY_MS  # of 1970-01-01
