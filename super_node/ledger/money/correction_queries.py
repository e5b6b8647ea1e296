"""Lists the corrections and excuses, and what people have edited in a period's figures."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Annotated

from super_node.commands import READ
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor, LookupKey
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.uptime import without
from super_node.ledger.money.corrected_figures import position_at, reverted
from super_node.ledger.money.correction_replies import (
    AdjustedPoints,
    CorrectionsPage,
    EditedFollower,
    EditsPage,
    FollowerCorrection,
)
from super_node.ledger.money.paid_time import PaidTime
from super_node.ledger.money.period_commands import ReadablePeriod
from super_node.ledger.money.shares import PeriodReader, adjustments_in
from super_node.ledger.money.withdrawal_commands import adjustment_record
from super_node.ledger.state import Context, Ledger

_RECORDS_A_PAGE = 500
_FOLLOWERS_A_PAGE = 20_000  # that have no records

_read = partial(
    handler, kind=READ, as_json=True, admin=True, slow=True, nested=False, granted_with="period|page"
)


_RecordCursor = Annotated[int, arguments.integer_named("cursor", low=0, high=2**31)]


@_read(
    "FLEET CORRECTIONS cursor",
    group="fleet",
    help="Returns the next followers' corrections and excuses that no payout includes yet, as JSON",
)
def list_corrections(ledger: Ledger, context: Context, cursor: _RecordCursor) -> CorrectionsPage:
    return _records_page(ledger, context, cursor, None)


@_read(
    "FLEET RECORDS id cursor",
    group="fleet",
    granted_with="fleet|corrections",
    help="Returns the next followers' records of one correction or excuse, paid or not, as JSON",
)
def list_records(
    ledger: Ledger, context: Context, record_id: LookupKey, cursor: _RecordCursor
) -> CorrectionsPage:
    return _records_page(ledger, context, cursor, record_id)


def _records_page(ledger: Ledger, context: Context, cursor: int, record_id: str | None) -> CorrectionsPage:
    by_follower = ledger.corrections.by_follower
    paid_time = PaidTime(ledger, context.rules)
    rows = []
    examined = 0
    for name, records in islice(by_follower.items(), cursor, None):
        for record in records:
            if record_id not in (None, record.id):
                continue
            paid = paid_time.including(ledger.known(name), record)
            unpaid = tuple(without([(record.begins_at, record.until)], paid))
            if unpaid or record_id:
                rows.append(FollowerCorrection(name, record, final=tuple(without(record.in_force, unpaid))))
        cursor += 1
        examined += len(records)
        if examined >= _RECORDS_A_PAGE:
            break
    return CorrectionsPage(cursor=cursor if cursor < len(by_follower) else None, corrections=rows)


@_read(
    "PERIOD EDITS period cursor",
    group="rewards",
    help="Returns the next followers with corrections or adjusted points in a period, as JSON",
)
def list_edits(ledger: Ledger, context: Context, period: ReadablePeriod, cursor: Cursor) -> EditsPage:
    """The cursor is a place in join order."""
    reader = PeriodReader(ledger, period, context.rules)
    followers = ledger.followers.in_order
    rows = []
    examined = 0
    for follower in followers[cursor : cursor + _FOLLOWERS_A_PAGE]:
        cursor += 1
        records = ledger.corrections.of(follower.id)
        if not (records or follower.id in ledger.adjustments_by_follower):
            continue

        adjustments = _adjusted_points(ledger, reader, follower)
        if adjustments or any(record.corrects(period) for record in records):
            measured = reader.shares_of(follower, reverted(reader.measured(follower), records), full=True)
            rows.append(EditedFollower(follower.id, measured, adjustments))
        examined += 1 + len(records) + len(adjustments)
        if examined >= _RECORDS_A_PAGE:
            break
    return EditsPage(cursor=cursor if cursor < len(followers) else None, followers=rows)


def _adjusted_points(ledger: Ledger, reader: PeriodReader, follower: Follower) -> list[AdjustedPoints]:
    """Return a follower's adjustments in the period that are not withdrawn."""
    withdrawn = {record.id for record in ledger.corrections.of(follower.id) if record.points}
    adjustments = adjustments_in(ledger, follower.id, reader.period)
    if not adjustments:
        return []

    rows = []
    figures = reader.figures(follower)
    for adjustment in adjustments:
        if figures.parts and adjustment.amount and adjustment.id not in withdrawn:
            owner = figures.parts[position_at(figures, adjustment.at)].owner
            rows.append(AdjustedPoints(owner, adjustment_record(adjustment)))
    return rows
