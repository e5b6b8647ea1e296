"""Finds the pay period that a user has named."""

from __future__ import annotations

import re
import time
from collections.abc import Callable

from super_node.cli.output import printable
from super_node.pay.reading import Period, list_periods
from super_node.remote.cluster import ClusterClient, ClusterError

CURRENT = "current"
CLOSING_WAIT_S = 180.0
_POLL_S = 0.2


def period_name(typed: str) -> str:
    """Return a period's name as the ledger spells it: 2026-W05 for 2026-w5, and 2026-03 for 2026/3."""
    found = re.fullmatch(r"([0-9]{4})[-/]?([Ww]?)([0-9]{1,2})(?:[-/]([0-9]{1,2}))?(\.[0-9]+)?", typed.strip())
    if found is None:
        return typed.strip().lower()
    year, week, number, day, repeat = found.groups("")
    return f"{year}-{week.upper()}{number:0>2}" + (f"-{day:0>2}" if day else "") + repeat


def find_period(cluster: ClusterClient, typed: str, on_wait: Callable[[], None] = lambda: None) -> Period:
    """Return the period with this name, or the running one for `current`. Wait for a period that has ended
    and is not closed yet. Raises ClusterError."""
    name, deadline = period_name(typed), time.monotonic() + CLOSING_WAIT_S
    while True:
        periods = list_periods(cluster)
        wanted = (each for each in periods if each.name == name or (name, each.state) == (CURRENT, "running"))
        found = next(wanted, None)
        if found is None:
            known = ", ".join(each.name for each in periods[:6]) or "none"
            raise ClusterError(
                f"no period '{printable(typed)}' has begun; the latest are {known}. "
                "payouts.period and payouts.timezone in the nodes' config.yaml define them"
            )
        if found.state != "closing":
            return found
        if time.monotonic() > deadline:
            raise ClusterError(
                f"period {name} closes once every follower has had a turn after its end: run this again then"
            )
        on_wait()
        time.sleep(_POLL_S)
