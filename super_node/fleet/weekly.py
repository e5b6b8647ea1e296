"""Computes the occurrences of weekly maintenance windows, during which a service's downtime is not penalized.

The leader writes each occurrence into the Raft log in advance, with the internal command ~REPEAT. Applying an
entry thus needs no time zone data.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import count
from zoneinfo import ZoneInfo

from super_node.commands import Arguments
from super_node.ledger.enrollment.terms import Window
from super_node.ledger.field_types import DAY_MS
from super_node.runtime.zones import zone_named

log = logging.getLogger(__name__)

AHEAD_MS = 15 * DAY_MS  # an occurrence is written into the log this long before it begins
_WEEK_MS = 7 * DAY_MS


def due_repeats(windows: Iterable[Window], now_ms: int) -> Iterator[Arguments]:
    """Yield ~REPEAT for each occurrence that is not stored yet, and that is running or begins soon."""
    for window in windows:
        # Only a weekly window has a zone. `next_week` is the first week, from 0, that is not stored yet.
        if not window.zone or window.begins_at + window.next_week * _WEEK_MS > now_ms + AHEAD_MS:
            continue
        try:
            zone = zone_named(window.zone)
        except ValueError:
            log.error("window %s: the time zone %s is unknown here: upgrade tzdata", window.id, window.zone)
            continue

        # Skip the weeks that are over. The division ignores daylight saving time, so go back one more week.
        first_week = max(window.next_week, (now_ms - window.begins_at) // _WEEK_MS - 1)
        for week in count(first_week):
            begin_ms = occurrence(window.begins_at, zone, week)
            if begin_ms > now_ms + AHEAD_MS:
                break
            if begin_ms + window.seconds * 1000 > now_ms:
                yield [b"~REPEAT", window.id.encode(), b"%d" % week, b"%d" % begin_ms]


def occurrence(first_ms: int, zone: ZoneInfo, week: int) -> int:
    """Return the moment `week` weeks after `first_ms` that has the same local time in the zone.

    If a change of the clocks skips that local time, the offset from before the change applies. If the local
    time occurs twice, the earlier moment is returned."""
    local = datetime.fromtimestamp(first_ms // 1000, UTC).astimezone(zone) + timedelta(weeks=week)
    return int(local.timestamp()) * 1000 + first_ms % 1000
