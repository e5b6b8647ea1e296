"""Shows a pay period's dates in its own time zone."""

from __future__ import annotations

from datetime import UTC, datetime

from super_node.ledger.money.period_replies import ListedPeriod
from super_node.runtime.zones import zone_named


def local_time(period: ListedPeriod, at_ms: int) -> str:
    """Return a moment as the clocks in the period's time zone show it."""
    try:
        return f"{datetime.fromtimestamp(at_ms // 1000, zone_named(period.zone)):%Y-%m-%d %H:%M}"
    except ValueError:  # this machine's time zone data is older than the leader's
        return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d %H:%M} UTC"


def period_span(period: ListedPeriod) -> str:
    """Return the period's beginning and end for people."""
    if not period.until:
        return "dates unknown"
    return f"{local_time(period, period.begins_at)} to {local_time(period, period.until)} ({period.zone})"
