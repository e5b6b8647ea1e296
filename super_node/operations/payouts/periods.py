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
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import frozen_plan
from super_node.pay.plan import thresholds
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.settings import PayoutSettings

CURRENT = "current"
PREVIOUS = "previous"
CLOSING_WAIT_S = 180.0
REPORT_HEAD = ("follower", "owners", "weight", *Totals().shown(), "points")
_POLL_S = 0.2


def period_name(typed: str) -> str:
    """Return a period's name as the ledger spells it: 2026-W05 for 2026-w5, and 2026-03 for 2026/3."""
    match = re.fullmatch(r"([0-9]{4})[-/]?([Ww]?)([0-9]{1,2})(?:[-/]([0-9]{1,2}))?(\.[0-9]+)?", typed.strip())
    if match is None:
        return typed.strip().lower()
    year, week, number, day, repeat = match.groups("")
    name = f"{year}-{week.upper()}{number:0>2}"
    if day:
        name += f"-{day:0>2}"
    return name + repeat


def find_period(cluster: Asker, typed: str, progress: Progress = quiet) -> ListedPeriod:
    """Return the period with this name, the running one for `current`, or the latest that has ended for
    `previous`. Wait for a period that has ended and is not closed yet."""
    deadline = time.monotonic() + CLOSING_WAIT_S
    while True:
        period = select_period(LedgerClient(cluster).period.all_periods(), typed)
        if period.state != PeriodState.CLOSING:
            return period
        if time.monotonic() > deadline:
            raise ClusterError(
                f"period {period.name} has ended, but closes only after every follower's next turn: "
                "try again later"
            )
        progress("waiting for the period to close", 0, 0)
        time.sleep(_POLL_S)


def select_period(periods: Sequence[ListedPeriod], typed: str) -> ListedPeriod:
    """As `find_period`, without waiting. periods: newest first."""
    name = period_name(typed)
    for period in periods:
        if period.name == name or (name == CURRENT and period.state == PeriodState.RUNNING):
            return period
        if name == PREVIOUS and period.state != PeriodState.RUNNING:
            return period
    if name == PREVIOUS:
        raise ClusterError("no period has ended yet, so there is no previous period")

    latest = ", ".join(period.name for period in periods[:6]) or "none"
    raise ClusterError(
        f"no period {typed!r} has begun; the latest are {latest}. "
        "the settings payouts.period and payouts.timezone define them"
    )


def report_period(
    cluster: Asker, settings: PayoutSettings, typed: str, progress: Progress = quiet
) -> tuple[ListedPeriod, list[dict[str, Any]]]:
    """Return the period, and the fields of REPORT_HEAD for each follower."""
    client = LedgerClient(cluster)
    period = find_period(cluster, typed, progress)
    by_follower: dict[str, list[Share]] = {}
    for share in client.period.all_shares(period.name, progress):
        by_follower.setdefault(share.follower, []).append(share)

    payout = client.reward.find_payout(period.payout) if period.payout else None
    period_plan = client.plan.show(period.name)
    if payout:
        steps = thresholds(frozen_plan(payout))
    elif period_plan.plan:
        steps = thresholds(period_plan.plan)
    else:
        steps = thresholds(settings)
    return period, [_line(name, by_follower[name], steps) for name in sorted(by_follower)]


def _line(follower: str, shares: Sequence[Share], steps: Sequence[Fraction]) -> dict[str, Any]:
    """Return the fields of REPORT_HEAD. The weight is its average over the time enrolled."""
    up_ms = sum(share.up_ms for share in shares)
    down_ms = sum(share.down_ms for share in shares)
    maintenance_ms = sum(share.maintenance_ms for share in shares)
    unmeasured_ms = sum(share.unmeasured_ms for share in shares)
    enrolled_ms = up_ms + down_ms + maintenance_ms + unmeasured_ms

    weight = Fraction(sum(share.weight_ms for share in shares), enrolled_ms or 1)
    return {
        "follower": follower,
        "owners": [share.owner for share in reversed(shares) if share.owner],
        "weight": round(weight) if weight >= 2**53 else round(float(weight), 2),
        **Totals(up_ms, down_ms, maintenance_ms, unmeasured_ms).shown(steps=steps),
        "points": sum(share.points for share in shares),
    }
