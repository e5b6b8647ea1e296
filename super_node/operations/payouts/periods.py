"""Finds the pay period that a user has named, and reports each follower's time and points in it."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from fractions import Fraction
from typing import Any

from super_node.ledger.measurement.uptime import Totals
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.operations.payouts.lookups import find_payout, frozen_plan, list_periods, read_shares
from super_node.operations.payouts.old_books import read_period_plan
from super_node.pay.plan import thresholds
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.settings import PayoutSettings

CURRENT = "current"
CLOSING_WAIT_S = 180.0
REPORT_HEAD = ("follower", "owners", "weight", *Totals().shown(), "points")
_POLL_S = 0.2


def period_name(typed: str) -> str:
    """Return a period's name as the ledger spells it: 2026-W05 for 2026-w5, and 2026-03 for 2026/3."""
    found = re.fullmatch(r"([0-9]{4})[-/]?([Ww]?)([0-9]{1,2})(?:[-/]([0-9]{1,2}))?(\.[0-9]+)?", typed.strip())
    if found is None:
        return typed.strip().lower()
    year, week, number, day, repeat = found.groups("")
    return f"{year}-{week.upper()}{number:0>2}" + (f"-{day:0>2}" if day else "") + repeat


def find_period(cluster: Asker, typed: str, progress: Progress = quiet) -> ListedPeriod:
    """Return the period with this name, or the running one for `current`. Wait for a period that has ended
    and is not closed yet."""
    name, deadline = period_name(typed), time.monotonic() + CLOSING_WAIT_S
    while True:
        periods = list_periods(cluster)
        wanted = (each for each in periods if each.name == name or (name, each.state) == (CURRENT, "running"))
        found = next(wanted, None)
        if found is None:
            known = ", ".join(each.name for each in periods[:6]) or "none"
            raise ClusterError(
                f"no period {typed!r} has begun; the latest are {known}. "
                "the settings payouts.period and payouts.timezone define them"
            )
        if found.state != "closing":
            return found
        if time.monotonic() > deadline:
            raise ClusterError(
                f"period {name} has ended, but closes only after every follower's next turn: try again later"
            )
        progress("waiting for the period to close", 0, 0)
        time.sleep(_POLL_S)


def report_period(
    cluster: Asker, settings: PayoutSettings, typed: str, progress: Progress = quiet
) -> tuple[ListedPeriod, list[dict[str, Any]]]:
    """Return the period, and the fields of REPORT_HEAD for each follower."""
    period = find_period(cluster, typed, progress)
    by_follower: dict[str, list[Share]] = {}
    for share in read_shares(cluster, period.name, progress):
        by_follower.setdefault(share.follower, []).append(share)
    payout = find_payout(cluster, period.payout) if period.payout else None
    planned = read_period_plan(cluster, period.name)
    steps = thresholds(frozen_plan(payout) if payout else (planned and planned.plan) or settings)
    return period, [_line(name, by_follower[name], steps) for name in sorted(by_follower)]


def _line(follower: str, shares: Sequence[Share], steps: Sequence[Fraction]) -> dict[str, Any]:
    """Return the fields of REPORT_HEAD. The weight is its average over the time enrolled."""
    times = [sum(getattr(each, name) for each in shares) for name in Totals.__struct_fields__[:4]]
    up, down, maintenance, unmeasured = times
    weight = Fraction(sum(each.weight_ms for each in shares), sum(times) or 1)
    return {
        "follower": follower,
        "owners": [each.owner for each in reversed(shares) if each.owner],
        "weight": round(weight) if weight >= 2**53 else round(float(weight), 2),
        **Totals(up, down, maintenance, unmeasured).shown(steps=steps),
        "points": sum(each.points for each in shares),
    }
