"""The dates of the pay periods: the months, weeks or days in a time zone."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from zoneinfo import ZoneInfo

import msgspec

from super_node.ledger.money.period_commands import PlannedPeriod


def adjusted(running: PlannedPeriod, now_ms: int, calendar: Callable[[int], PlannedPeriod]) -> PlannedPeriod:
    """Return the running period, adjusted to a calendar that may have changed. calendar: `period_at` with
    the new unit and zone.

    If the unit has changed, for example from months to weeks, the period ends at its stored end or at the
    next boundary of the new unit, whichever comes first.

    If the unit is unchanged, the period 2026-03 ends when March ends in the zone. After a move to a zone
    further west, it is still March at `end`, so calendar(end) has the period's name and its new, later end.
    Otherwise March is over at `end`, and calendar(end - 1) is the one to have the name."""
    end = min(running.until, calendar(now_ms).until)
    for period in (calendar(end), calendar(end - 1)):
        if period.name == running.name.partition(".")[0]:  # without the suffix of a repeated name
            return msgspec.structs.replace(period, name=running.name)
    return msgspec.structs.replace(running, until=end)


def period_at(at_ms: int, unit: str, zone: ZoneInfo) -> PlannedPeriod:
    """Return the calendar month, ISO week or day that contains a moment."""
    day = datetime.fromtimestamp(at_ms // 1000, UTC).astimezone(zone).date()
    while True:
        name, first, following = _days(day, unit)
        until = _midnight(following, zone)
        # `at_ms >= until` only if the clocks were set back across midnight, and show the previous day again.
        if at_ms < until:
            return PlannedPeriod(name, until, zone.key, until - _midnight(first, zone))
        day = following


def _days(day: date, unit: str) -> tuple[str, date, date]:
    """Return the name of the period that contains a day, its first day, and the day after its last."""
    if unit == "month":
        first = day.replace(day=1)
        in_next_month = day.replace(day=28) + timedelta(days=4)
        return f"{day:%Y-%m}", first, in_next_month.replace(day=1)
    if unit == "week":
        year, week, weekday = day.isocalendar()
        monday = day - timedelta(days=weekday - 1)
        return f"{year}-W{week:02}", monday, monday + timedelta(weeks=1)
    return day.isoformat(), day, day + timedelta(days=1)


def _midnight(day: date, zone: ZoneInfo) -> int:
    """Return a day's first moment, even if the clocks skip or repeat midnight."""
    return int(datetime.combine(day, time(), zone).timestamp()) * 1000
