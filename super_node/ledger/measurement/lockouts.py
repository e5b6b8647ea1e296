"""Excuses the self-reporting services that a restore has locked out, because its CA is new.

Such a service is unmeasured until its first report arrives or its pushes are regular, and for a week at
most. A job that pushes through a reverse proxy needs no CA. But a backup does not show which URL a job's cron
line has, so every job is included.

`Ledger.lockouts` has each service's id with the time of the restore. `Lineage.restored_at` cannot serve
instead, because NODE OVERRULE and later restores change it.
"""

from __future__ import annotations

from collections.abc import Mapping

from super_node.ledger.enrollment.followers import ACTIVE, HIT
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import counting, pushes
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.measurement.unmeasured import LOCKOUT_DAYS
from super_node.ledger.measurement.uptime import DOWN
from super_node.ledger.measurement.uptime_replies import PushState
from super_node.ledger.state import Ledger


def affected_services(ledger: Ledger) -> list[str]:
    """Return the services that may need the CA to report, except those that were already down."""
    names = []
    for follower in ledger.followers.in_order:
        if follower.state != ACTIVE or counting.is_probed(ledger, follower):
            continue
        job = ledger.pushes.jobs.get(follower.id)
        if job is not None and not job.key:
            continue  # pushes.py excuses a lost token
        if ledger.timesheet_of(follower).health != DOWN:
            names.append(follower.id)
    return names


def note_push(ledger: Ledger, job: pushes.Job) -> None:
    """Before a push is recorded: a job's first push may be a trial, so wait for regular pushes."""
    restored_at = ledger.lockouts.get(ledger.pushes.by_key[job.key])
    if restored_at is not None and (job.pushed_at or 0) <= restored_at:
        job.waits_until = max(job.waits_until, restored_at + LOCKOUT_DAYS * DAY_MS)
        job.steady_from = 0


def close_turns(
    ledger: Ledger, interval: OpenInterval, outcomes: Mapping[str, int], push_states: Mapping[str, PushState]
) -> list[str]:
    """End the lockouts that are over, and return the services whose turn a lockout excuses."""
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
        is_regular = has_pushed and job is not None and not job.waits_until
        has_reported = report is not None and interval.opened_at > restored_at
        if is_regular or has_reported or name in ledger.terms.checked:
            del ledger.lockouts[name]
            continue

        state = push_states.get(name)
        if has_pushed and state != PushState.WAITING:
            continue  # its push is still valid, or has reported a failure

        is_silent = report is None and outcomes.get(name) != HIT  # the backup may have a report or a push
        if is_silent and not (job and _has_other_excuse(ledger, job, state)):
            excused.append(name)
    return excused


def _has_other_excuse(ledger: Ledger, job: pushes.Job, state: PushState | None) -> bool:
    """Whether the job's next push is not due yet, or web.url fails its test. The CA is then not the cause."""
    if state == PushState.BLOCKED:
        return ledger.pushes.ingress.is_failing
    return state == PushState.INTERRUPTED and not job.was_overdue
