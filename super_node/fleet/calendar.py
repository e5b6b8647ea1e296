"""Computes the pay periods: the months, weeks or days in a time zone for which the services' owners are paid.

The leader writes the periods into the Raft log in advance, so applying an entry needs no time zone data.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import UTC, date, datetime, time, timedelta
from zoneinfo import ZoneInfo

import msgspec

from super_node.commands import Arguments
from super_node.ledger.money.period_commands import PlannedPeriod
from super_node.ledger.money.periods import Periods
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings

PLANNED = 36  # how many periods are stored in advance, including the running period


def due_plan(
    periods: Periods, settings: PayoutSettings, now_ms: int, *, afresh: bool = False
) -> Arguments | None:
    """Return the internal command ~PERIODS that updates the stored periods, or None if they are up to date.

    The command has the running period and the future periods. Normally the running period keeps its name if
    the settings change. With `afresh`, it is computed anew like the future periods. That is only safe while
    nothing refers to its name."""
    number = periods.number_at(now_ms)
    unit = settings.period
    zone = zone_named(settings.timezone)
    stored = [PlannedPeriod.of(period) for period in periods.in_order[number:]]

    planned = [_continued(stored[0], now_ms, unit, zone)] if stored and not afresh else []
    used_names = {period.name for period in periods.in_order[: number + len(planned)]}
    while len(planned) < max(PLANNED, len(stored)):
        following = period_at(planned[-1].until if planned else now_ms, unit, zone)
        planned.append(msgspec.structs.replace(following, name=_unique_name(following.name, used_names)))
        used_names.add(planned[-1].name)

    if planned == stored:
        return None
    return [b"~PERIODS", b"%d" % number, msgspec.json.encode(planned)]


def _continued(running: PlannedPeriod, now_ms: int, unit: str, zone: ZoneInfo) -> PlannedPeriod:
    """Return the running period, adjusted to settings that may have changed.

    If the unit has changed, for example from months to weeks, the period ends at its stored end or at the
    next boundary of the new unit, whichever comes first.

    If the unit is unchanged, the period 2026-03 ends when March ends in `zone`. After a move to a zone
    further west, it is still March at `end`, so period_at(end) has the period's name and its new, later end.
    Otherwise March is over at `end`, and period_at(end - 1) is the one to have the name."""
    end = min(running.until, period_at(now_ms, unit, zone).until)
    for period in (period_at(end, unit, zone), period_at(end - 1, unit, zone)):
        if period.name == running.name.partition(".")[0]:  # without the suffix of _unique_name
            return msgspec.structs.replace(period, name=running.name)
    return msgspec.structs.replace(running, until=end)


def _unique_name(name: str, used_names: Collection[str]) -> str:
    """Return the name if it is unused, and otherwise NAME.2, NAME.3 and so on.

    A name can recur if the unit changes, for example from months to days and back within one month."""
    unique_name = name
    suffix = 1
    while unique_name in used_names:
        suffix += 1
        unique_name = f"{name}.{suffix}"
    return unique_name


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
