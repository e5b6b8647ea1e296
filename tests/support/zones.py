"""A time zone whose midnight is near, and a calendar with short days: nodes close periods during a test."""

from __future__ import annotations

import struct
import sys
import time
from collections.abc import Callable
from datetime import date, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

from super_node.ledger.money.period_commands import PlannedPeriod

ZONE = "Test/Soon"
_DAY_S = 86_400


def zone_with_midnight(folder: Path, at_s: int) -> dict[str, str]:
    """Write ZONE, in which a day begins at this Unix time. Return the environment that finds it."""
    write_zone(folder / "zones" / ZONE, offset_with_midnight(at_s))
    return {"PYTHONTZPATH": str(folder / "zones")}


def offset_with_midnight(at_s: int) -> int:
    """Return how far a zone is ahead of UTC if a day begins there at this Unix time."""
    return (_DAY_S // 2 - at_s) % _DAY_S - _DAY_S // 2


def write_zone(path: Path, offset_s: int) -> None:
    """Write a time zone that is always this far ahead of UTC."""
    path.parent.mkdir(parents=True, exist_ok=True)
    # RFC 8536, version 1: no transitions, and one local time type.
    counts = struct.pack(">6i", 0, 0, 0, 0, 1, 4)
    path.write_bytes(b"TZif" + bytes(16) + counts + struct.pack(">ibb", offset_s, 0, 0) + b"TST\0")


def short_days(origin_ms: int, length_ms: int) -> Callable[..., PlannedPeriod]:
    """Return a replacement for fleet.calendar.period_at, with days of this length from 2000-01-01 on."""

    def period_at(at_ms: int, unit: str, zone: ZoneInfo) -> PlannedPeriod:
        number = (at_ms - origin_ms) // length_ms
        name = (date(2000, 1, 1) + timedelta(days=number)).isoformat()
        return PlannedPeriod(name, origin_ms + (number + 1) * length_ms, zone.key, length_ms)

    return period_at


def ending_on_demand(file: Path) -> Callable[..., PlannedPeriod]:
    """Return a replacement for period_at. Once the file exists, the next leader ends the first day."""

    def period_at(at_ms: int, unit: str, zone: ZoneInfo) -> PlannedPeriod:
        if file.exists() and not file.read_text():
            file.write_text(str(at_ms + 3000))
        until = int(file.read_text()) if file.exists() else started_ms + 500 * _DAY_S
        return short_days(until - 1000 * _DAY_S, 1000 * _DAY_S)(at_ms, unit, zone)

    started_ms = round(1000 * time.time())
    return period_at


def node_ending_on_demand(file: Path) -> list[str]:
    """Return the command of a node with that calendar."""
    return node_with_calendar("ending_on_demand", file)


def node_with_calendar(function: str, file: Path) -> list[str]:
    """Return the command of a node with one of this module's calendars."""
    program = f"""
import pathlib, runpy, super_node.fleet.calendar, tests.support.zones
super_node.fleet.calendar.period_at = tests.support.zones.{function}(pathlib.Path({str(file)!r}))
runpy.run_path("super_node.py", run_name="__main__")
"""
    return [sys.executable, "-c", program]
