"""Plans the pay periods, for which the services' owners are paid. pay/calendar.py has their dates.

The leader writes the periods into the Raft log in advance, so applying an entry needs no time zone data.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from super_node.commands import Arguments
from super_node.ledger.money.period_commands import PlannedPeriod
from super_node.ledger.money.periods import Periods
from super_node.pay.calendar import adjusted, period_at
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

    def calendar(at_ms: int) -> PlannedPeriod:
        return period_at(at_ms, unit, zone)

    planned = [adjusted(stored[0], now_ms, calendar)] if stored and not afresh else []
    used_names = {period.name for period in periods.in_order[: number + len(planned)]}
    while len(planned) < max(PLANNED, len(stored)):
        following = calendar(planned[-1].until if planned else now_ms)
        planned.append(msgspec.structs.replace(following, name=_unique_name(following.name, used_names)))
        used_names.add(planned[-1].name)

    if planned == stored:
        return None
    return [b"~PERIODS", b"%d" % number, msgspec.json.encode(planned)]


def _unique_name(name: str, used_names: Collection[str]) -> str:
    """Return the name if it is unused, and otherwise NAME.2, NAME.3 and so on.

    A name can recur if the unit changes, for example from months to days and back within one month."""
    unique_name = name
    suffix = 1
    while unique_name in used_names:
        suffix += 1
        unique_name = f"{name}.{suffix}"
    return unique_name
