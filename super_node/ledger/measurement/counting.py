"""Counts a follower's time as up, down, maintenance or unmeasured. uptime.py describes the timesheet.

Nothing here depends on points or money. The caller notes the change of the follower's row.
"""

from __future__ import annotations

from super_node.ledger.enrollment.followers import ACTIVE, BANNED, LEFT, MEMBER, Follower
from super_node.ledger.measurement.interruptions import note_interruption
from super_node.ledger.measurement.uptime import (
    DOWN,
    HAS_LEFT,
    IS_BANNED,
    MAINTENANCE,
    UNKNOWN,
    Measured,
    Outage,
    Timesheet,
)
from super_node.ledger.outbox import OutageRow
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MIN_GAP_MS = 1000  # a shorter delay between intervals is no gap; nor is a tenth of an interval


def is_probed(ledger: Ledger, follower: Follower) -> bool:
    """Whether the nodes probe or ping the follower, so that it need not report."""
    return follower.kind == MEMBER or follower.id in ledger.terms.checked


def is_measured_in_ban(ledger: Ledger, follower: Follower) -> bool:
    """Whether probes or pushes continue during a ban, and end it without a JOIN."""
    return is_probed(ledger, follower) or follower.id in ledger.pushes.jobs


def is_pushing(ledger: Ledger, name: str) -> bool:
    """Whether pushes decide a follower's turn in the open interval. A health check takes precedence."""
    return name in ledger.pushes.jobs and ledger.terms.in_force(name).check is None


def absence_of(ledger: Ledger, follower: Follower) -> Measured | None:
    """Return the downtime of a follower that has no turns; None if it has turns."""
    if follower.state == LEFT or (follower.state == BANNED and follower.departed):
        return Measured(DOWN, HAS_LEFT)
    if follower.state == BANNED and not is_measured_in_ban(ledger, follower):
        return Measured(DOWN, IS_BANNED)
    return None


def response_points(ledger: Ledger, follower: Follower) -> bytes:
    """Return the follower's recent response times: see response_times.py."""
    trail = ledger.trails.get(follower.id)
    return trail.points if trail else b""


def note_gap(ledger: Ledger, context: Context) -> None:
    """Note a gap if the next ~OPEN or ~CLOSE is overdue. Call it before time is counted."""
    policy = ledger.policy
    if context.rules < Rules.UPTIME or policy is None:
        return

    timeline = ledger.timeline
    if not timeline.began:
        timeline.began = context.at_ms
        timeline.turn_ms = policy.interval_ms * policy.turn_every

    intervals = ledger.intervals
    if intervals.open is not None:
        due_at = intervals.verdict.closed.closed_at if intervals.verdict else intervals.open.due_at
    elif intervals.closed:
        due_at = next(reversed(intervals.closed.values())).closed_at
    else:
        due_at = timeline.began

    delay_ms = context.at_ms - due_at
    if delay_ms > MIN_GAP_MS and delay_ms > policy.interval_ms // 10:
        timeline.add_gap(due_at, context.at_ms)
        ledger.pushes.interrupt(context.at_ms)


def count_span(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    timesheet: Timesheet,
    until: int,
    measured: Measured | None,
) -> None:
    """Extend a timesheet up to `until`. measured: a turn's result; without one, the health continues."""
    absence = None if follower.state == ACTIVE else absence_of(ledger, follower)
    health, reason, probed = absence or measured or Measured(timesheet.health, timesheet.reason)

    if probed:
        timesheet.passed = True
    if timesheet.retired or timesheet.until >= until:
        return

    terms = ledger.terms.of(follower.id)
    if measured and context.rules < Rules.LATE_WINDOWS:
        terms = ledger.terms.in_force(follower.id)
    windows = ledger.terms.away_of(follower.id, terms, timesheet.until, until)
    if health == MAINTENANCE:  # only a window is maintenance
        health = UNKNOWN
    for span_end, span_health in ledger.timeline.spans(timesheet.until, until, health, windows):
        span_reason = reason if span_health == DOWN else 0
        extend(ledger, context, follower, timesheet, span_end, span_health, span_reason)


def extend(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    timesheet: Timesheet,
    until: int,
    health: int,
    reason: int,
) -> None:
    """Extend a timesheet by a span of one health, and record an outage that this ends."""
    if health == DOWN and timesheet.health == UNKNOWN and context.rules >= Rules.WHOLE_OUTAGES:
        note_interruption(follower, timesheet)

    ended = timesheet.extend(until, health, reason)
    if ended is not None:
        keep_outage(ledger, follower, timesheet, ended)
        ledger.for_mongodb(OutageRow.of(follower.id, ended, context.index))


def keep_outage(ledger: Ledger, follower: Follower, timesheet: Timesheet, ended: Outage) -> None:
    """Add an ended outage to the follower's timesheet. Only kept outages can be excused."""
    timesheet.keep(ended, len(ledger.followers.in_order), disputed=ledger.requests.is_disputed(follower.id))
