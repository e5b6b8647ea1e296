"""A time zone whose midnight is near, and a calendar with short days: nodes close periods during a test."""

from __future__ import annotations

import struct
from collections.abc import Callable
from datetime import date, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

from super_node.ledger.money.period_commands import Planned

ZONE = "Test/Soon"
_DAY_S = 86_400


def zone_with_midnight(folder: Path, at_s: int) -> dict[str, str]:
    """Write ZONE, in which a day begins at this Unix time. Return the environment that finds it."""
    offset_s = (_DAY_S // 2 - at_s) % _DAY_S - _DAY_S // 2
    path = folder / "zones" / ZONE
    path.parent.mkdir(parents=True, exist_ok=True)
    # RFC 8536, version 1: no transitions, and one local time type.
    counts = struct.pack(">6i", 0, 0, 0, 0, 1, 4)
    path.write_bytes(b"TZif" + bytes(16) + counts + struct.pack(">ibb", offset_s, 0, 0) + b"TST\0")
    return {"PYTHONTZPATH": str(folder / "zones")}


def short_days(origin_ms: int, length_ms: int) -> Callable[..., Planned]:
    """Return a replacement for fleet.calendar.period_at, with days of this length from 2000-01-01 on."""

    def period_at(at_ms: int, unit: str, zone: ZoneInfo) -> Planned:
        number = (at_ms - origin_ms) // length_ms
        name = (date(2000, 1, 1) + timedelta(days=number)).isoformat()
        return Planned(name, origin_ms + (number + 1) * length_ms, zone.key, length_ms)

    return period_at
