"""Excuses the self-reporting services that a restore has locked out, because its CA is new.

Such a service is unmeasured until its first report or push arrives, and for a week at most.
`Ledger.lockouts` has each service's id with the time of the restore. `Lineage.restored_at` cannot serve
instead, because NODE OVERRULE and later restores change it.
"""

from __future__ import annotations

from collections.abc import Mapping

from super_node.ledger.enrollment.followers import ACTIVE, HIT
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.measurement.unmeasured import LOCKOUT_DAYS
from super_node.ledger.measurement.uptime import DOWN
from super_node.ledger.state import Ledger


def affected_services(ledger: Ledger, *, has_proxy: bool) -> list[str]:
    """Return the services that need the CA to report, except those that were already down.

    has_proxy: jobs push to a web.url whose certificate is not from the cluster's CA."""
    names = []
    for follower in ledger.followers.in_order:
        if follower.state != ACTIVE or counting.is_probed(ledger, follower):
            continue
        job = ledger.pushes.jobs.get(follower.id)
        if job is not None and (has_proxy or not job.key):
            continue  # pushes.py excuses an unreachable web.url and a lost token
        if ledger.timesheet_of(follower).health != DOWN:
            names.append(follower.id)
    return names


def close_turns(ledger: Ledger, interval: OpenInterval, outcomes: Mapping[str, int]) -> list[str]:
    """End the lockouts that are over, and return the services whose turn in this interval is excused."""
    if not ledger.lockouts:
        return []
    restored_at = next(iter(ledger.lockouts.values()))
    if interval.opened_at >= restored_at + LOCKOUT_DAYS * DAY_MS:
        ledger.lockouts.clear()
        return []

    excused = []
    for name, report in interval.turns.items():
        if name not in ledger.lockouts:
            continue
        job = ledger.pushes.jobs.get(name)
        has_pushed = job is not None and (job.pushed_at or 0) > restored_at
        has_reported = report is not None and interval.opened_at > restored_at
        if has_pushed or has_reported or name in ledger.terms.checked:
            del ledger.lockouts[name]
        elif report is None and outcomes.get(name) != HIT:  # the backup may have a report or a valid push
            excused.append(name)
    return excused
