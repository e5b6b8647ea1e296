"""An excuse for a group covers each follower for the time in which it was in that group.

An excuse changes timesheets, so it cannot follow a later correction of a group. Such a correction is refused.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain, pairwise

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.excuses import Excuse
from super_node.ledger.measurement.uptime import without
from super_node.ledger.money.corrected_figures import value_with
from super_node.ledger.money.corrections import Correction, outages_without
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def time_in_group(ledger: Ledger, name: str, records: Sequence[Correction], excuse: Excuse) -> Spans:
    """Return the part of an excuse's window in which a follower with these records was in its group."""
    moves = ledger.real.audit_trail.moves_of(name, AuditAction.GROUP)
    latest_group = ledger.real.terms.of(name).group
    if not moves and not records:  # nearly always
        return ((excuse.begins_at, excuse.until),) if latest_group == excuse.group else ()

    moments = {move.at for move in moves}
    for record in records:
        moments.update(chain(*record.in_force, *(record.reversal.spans if record.reversal else ())))
    inside = sorted(at_ms for at_ms in moments if excuse.begins_at < at_ms < excuse.until)

    elsewhere = []
    for begin, end in pairwise([excuse.begins_at, *inside, excuse.until]):
        next_move = next((move for move in moves if begin < move.at), None)
        recorded_group = (msgspec.json.decode(next_move.old) or "") if next_move else latest_group
        if value_with(records, "group", recorded_group, begin) != excuse.group:
            elsewhere.append((begin, end))
    return tuple(without([(excuse.begins_at, excuse.until)], elsewhere))


def require_members(ledger: Ledger, excuse: Excuse) -> None:
    """Raise RefusedError if nobody was in an excuse's group at that time, as before the group was renamed."""
    if not any(
        time_in_group(ledger, name, ledger.corrections.of(name), excuse) for name in ledger.terms.latest
    ):
        raise RefusedError(
            "ERR no follower was in that group at that time: excuse each follower by name, or first correct "
            "their group for that time"
        )


def require_same_excuses(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    record: Correction,
    new_records: Sequence[Correction],
) -> None:
    """Raise RefusedError if a group's excuse would have covered other downtime with the new records.

    record: the correction that they add or withdraw."""
    if context.rules < Rules.PAST_GROUPS or record.values is None or record.values.group is None:
        return

    name = follower.id
    for excuse_id, excuse in ledger.real.excuses.items():
        if not excuse.group or excuse.until <= record.begins_at:
            continue
        before = time_in_group(ledger, name, ledger.corrections.of(name), excuse)
        after = time_in_group(ledger, name, new_records, excuse)
        subject = f"the excuse '{excuse_id}' ({excuse.reason}) for group {excuse.group}"

        if _has_excused(ledger.corrections.find(name, excuse_id), tuple(without(before, after))):
            raise RefusedError(f"ERR {subject} would still cover {name}: first undo that excuse for {name}")

        timesheet = ledger.timesheet_of(follower)
        was_down = any(timesheet.outages_within(begin, end) for begin, end in without(after, before))
        if was_down and _stands(ledger.real, excuse_id):
            raise RefusedError(f"ERR {subject} would not cover {name}: first excuse {name} for the same time")


def _has_excused(record: Correction | None, spans: Spans) -> bool:
    """Whether an excuse is in force for some downtime in these spans."""
    if record is None:
        return False
    outages = outages_without(record.outages, record.withdrawal.spans if record.withdrawal else ())
    return outages_without(outages, spans) != outages


def _stands(ledger: Ledger, excuse_id: str) -> bool:
    """Whether any follower has this excuse, and it was not withdrawn."""
    records = chain.from_iterable(ledger.corrections.by_follower.values())
    return any(record.id == excuse_id and not record.withdrawal for record in records)
