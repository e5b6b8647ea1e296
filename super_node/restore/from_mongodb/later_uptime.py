"""Recovers the followers' timesheets, outages and daily totals."""

from __future__ import annotations

from collections.abc import Mapping
from operator import attrgetter

import msgspec

from super_node.ledger.enrollment.followers import LEFT
from super_node.ledger.field_types import day_of
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.uptime import Outage, Timesheet, overlap_ms
from super_node.ledger.outbox import OutageRow
from super_node.ledger.state import Context, Ledger
from super_node.restore.from_mongodb.later import LaterRows, in_log_order
from super_node.runtime.rules import Rules


def take_timesheets(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Take the later timesheets and outages.

    A follower's row may be older than its last outcomes and outages. The time after the row is then
    unmeasured, and these outages are not kept."""
    outages: dict[str, list[OutageRow]] = {}
    for row in sorted(later.outages, key=attrgetter("begins_at")):
        outages.setdefault(row.node, []).append(row)

    for follower in ledger.followers.in_order:
        if not follower.timesheet and follower.id not in later.timesheets:
            continue
        before = ledger.timesheet_of(follower)
        timesheet = msgspec.structs.replace(later.timesheets.get(follower.id, before), outages=before.outages)

        since = ledger.corrections.enrolled_since(follower.id, before)
        was_retired = since < ledger.corrections.enrolled_since(follower.id, timesheet)
        if was_retired and context.rules >= Rules.DRAFT_PERIODS:
            ledger.corrections.first_enrolled[follower.id] = since

        kept_until = before.since if follower.timesheet else 0
        for row in outages.get(follower.id, ()):
            if kept_until <= row.begins_at and row.until <= timesheet.since:
                counting.keep_outage(
                    ledger, follower, timesheet, Outage(row.begins_at, row.until, row.reason)
                )
                kept_until = row.until  # a rewritten database also has what an excuse left of an outage

        if follower.state != LEFT and not follower.departed:
            timesheet.removed = False
        if timesheet.retired and follower.state != LEFT:  # FOLLOWER CHECK has enrolled it again
            timesheet.retired = False
            timesheet.until = context.at_ms
            timesheet.lasted_ms = 0
        follower.timesheet = timesheet.encode()


def take_excuses(ledger: Ledger, later: LaterRows) -> None:
    """Apply the later excuses and withdrawals to the timesheets.

    The database has the outages as they were measured. A follower's row that is older than an excuse
    also has the uncorrected totals."""
    row_indexes = {row.id: row.applied_index for row in later.followers}
    for row in in_log_order(later.excuses):
        follower = ledger.followers.by_id.get(row.node)
        if row.spans and (excuse := ledger.excuses.get(row.id)):
            excuse.followers += 1
            excuse.excused_ms += overlap_ms(row.spans, row.at)
        if follower is None or not follower.timesheet:
            continue

        timesheet = ledger.timesheet_of(follower)
        is_newer = row.applied_index > row_indexes.get(row.node, 0)
        for begin, end in row.spans:
            timesheet.excuse(begin, end, totals=is_newer)
        if row.withdrawn:
            counted = [(begin, end, reason) for begin, end, reason in row.outages if end <= timesheet.until]
            timesheet.reinstate(counted, totals=is_newer)
        follower.timesheet = timesheet.encode()


def continue_daily_totals(ledger: Ledger, later: LaterRows, in_backup: Mapping[str, Timesheet]) -> None:
    """Leave recovered time out of the daily totals if it passes a midnight. The pages read those days from
    the database."""
    excuses = later.excuses_by_follower()
    for name, old in in_backup.items():
        follower = ledger.known(name)
        daily = DailyTotals.decode(follower.daily)
        timesheet = ledger.timesheet_of(follower)
        last_day = day_of(max(follower.updated_at, timesheet.until))
        passes_midnight = last_day > daily.open_day

        daily.close_day(old, counting.response_points(ledger, follower), last_day)
        for row in excuses.get(name, ()):
            daily.excuse(row.changed, row.sign)
        if passes_midnight:
            daily.complete_from = max(timesheet.until, last_day)
            daily.before = timesheet.times
        follower.daily = daily.encode()
