"""FLEET EXCUSE: turns past downtime into maintenance, on record. Points stay as they are.

An excuse for a group or for all followers is made in pieces, so that it holds nothing up. The ledger keeps
how far it got, so it does not matter who repeats the command.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import Annotated, NamedTuple

import msgspec

from super_node.commands import WRITE, RefusedError
from super_node.ledger import arguments, timekeeping, times
from super_node.ledger.arguments import Reason
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.enrollment.tenure_spans import Tenure
from super_node.ledger.enrollment.term_changes import put_terms
from super_node.ledger.enrollment.terms import FormerOwner
from super_node.ledger.field_types import Spans
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.measurement import counting, windows
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.excuses import Excuse, ExcuseRow
from super_node.ledger.measurement.interruptions import rejoin
from super_node.ledger.measurement.uptime import DOWN, overlap_ms
from super_node.ledger.money import cuts, group_excuses
from super_node.ledger.money.correction_replies import ExcuseProgress
from super_node.ledger.money.corrections import Correction, Downtime, spans_of
from super_node.ledger.notification.notice_kinds import CorrectedNotice, NoticeDetails, PayChange
from super_node.ledger.outbox import OutageRow
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_EXCUSES = 100_000
MAX_NOTIFIED = 5000  # services of one excuse; more notices could displace unsent ones about payments
DISPUTE_PREFIX = "dispute "  # of the id of an excuse that accepts a dispute
# The work of one piece. A follower counts 1, more for its kept outages, and _CHANGE more if it changes.
_PIECE = 2000
_CHANGE = 20
_TIMESHEET_BYTES = 150


class WindowBound(NamedTuple):
    """The start or the end of an excuse. typed: the form in which a retry is recognized."""

    at_ms: int
    typed: bytes


def parse_bound(_ledger: Ledger, context: Context, raw: bytes) -> WindowBound:
    """Return the start or the end of an excuse. Raises RefusedError."""
    at_ms = times.moment(raw, context)
    return WindowBound(at_ms, raw if times.is_relative(raw) else b"%d" % at_ms)


Bound = Annotated[WindowBound, WithLedger(parse_bound)]
CorrectionId = Annotated[str, arguments.id_named("correction")]  # excuses and corrections share their ids


@handler(
    "FLEET EXCUSE id from until reason [FOLLOWER name | GROUP text]",
    WRITE,
    arity=(6, 8),
    admin=True,
    group="fleet",
    bulk=True,
    help="Turns past downtime into maintenance, once per id; repeat it until done equals total",
)
def excuse_downtime(
    ledger: Ledger,
    context: Context,
    excuse_id: CorrectionId,
    begin: Bound,
    end: Bound,
    reason: Reason,
    *,
    follower: bytes | None = None,
    group: bytes | None = None,
) -> ExcuseProgress:
    requested = _requested_excuse(ledger, context, begin, end, reason, follower, group)
    excuse = ledger.excuses.get(excuse_id)
    if excuse is None:
        excuse = requested
        _begin(ledger, context, excuse_id, excuse)
    elif _request(excuse) != _request(requested):
        raise RefusedError(f"ERR the id '{excuse_id}' was used for another correction: take a new id")

    was_complete = excuse.done == excuse.total
    _excuse_next_followers(ledger, context, excuse_id, excuse)
    return ExcuseProgress(
        begins_at=excuse.begins_at,
        until=excuse.until,
        repeated=was_complete,
        done=excuse.done,
        total=excuse.total,
        followers=excuse.followers,
        excused_ms=excuse.excused_ms,
        incomplete=excuse.incomplete,
    )


def _requested_excuse(
    ledger: Ledger,
    context: Context,
    begin: WindowBound,
    end: WindowBound,
    reason: str,
    raw_follower: bytes | None,
    raw_group: bytes | None,
) -> Excuse:
    """Return what FLEET EXCUSE asks for. Raises RefusedError."""
    until = min(end.at_ms, context.at_ms)
    if not 0 <= begin.at_ms < until or end.at_ms > context.at_ms + times.JUST_NOW_MS:
        raise RefusedError(
            "ERR a correction begins before it ends, and ends now at the latest: "
            "`fleet window` and FLEET ANNOUNCE set a future window"
        )

    name = ""
    group = ""
    if raw_follower is not None:
        name = ledger.known(arguments.follower_id(raw_follower)).id
    elif raw_group is not None:
        group = windows.parse_group(raw_group)
    return new_excuse(ledger, (begin.at_ms, until), begin.typed + b" " + end.typed, reason, name, group)


def new_excuse(
    ledger: Ledger, window: tuple[int, int], typed: bytes, reason: str, name: str, group: str
) -> Excuse:
    """Return an excuse that has not begun. name: of a known follower, or empty."""
    if name:
        first_ordinal = ledger.followers.by_id[name].ordinal
        end_ordinal = first_ordinal + 1
    else:
        first_ordinal = 0
        end_ordinal = len(ledger.followers.in_order)

    begins_at, until = window
    return Excuse(begins_at, until, typed, reason, name, group, done=first_ordinal, total=end_ordinal)


_request = attrgetter("typed", "reason", "follower", "group")  # the same for a retry


def _begin(ledger: Ledger, context: Context, excuse_id: str, excuse: Excuse) -> None:
    windows.require_group(ledger.real, excuse.group)
    if excuse.group and context.rules >= Rules.PAST_GROUPS:
        group_excuses.require_members(ledger.real, excuse)
    if len(ledger.excuses) >= MAX_EXCUSES:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_EXCUSES} corrections")

    ledger.excuses[excuse_id] = excuse
    details = {
        "id": excuse_id,
        "from": excuse.begins_at,
        "until": excuse.until,
        "reason": excuse.reason,
        "group": excuse.group or None,
    }
    ledger.audit(context, AuditAction.EXCUSE_BEGIN, None, details, follower=excuse.follower or None)


def _excuse_next_followers(ledger: Ledger, context: Context, excuse_id: str, excuse: Excuse) -> None:
    """Do one piece of the work."""
    work = 0
    end = min(excuse.done + _PIECE, excuse.total)
    for follower in ledger.followers.in_order[excuse.done : end]:
        excuse.done += 1
        covered = _covered_time(ledger, context, excuse, follower)
        if not covered:
            continue

        work += 1 + len(follower.timesheet) // _TIMESHEET_BYTES
        already_excused = _excused_within(ledger, follower.id, covered)
        if _excuse_follower(ledger, context, follower, excuse_id, excuse, covered):
            work += _CHANGE
        if already_excused:
            _excuse_again(ledger, context, follower.id, excuse_id, excuse, covered)
            work += _CHANGE + len(already_excused)
        if work >= _PIECE:
            break
    ledger.events.worked_on += work // _CHANGE


def _covered_time(ledger: Ledger, context: Context, excuse: Excuse, follower: Follower) -> Spans:
    if excuse.group and follower.kind == OUTSIDE and context.rules >= Rules.PAST_GROUPS:
        return group_excuses.time_in_group(ledger, follower.id, ledger.corrections.of(follower.id), excuse)
    return ((excuse.begins_at, excuse.until),) if _covers(ledger, excuse, follower) else ()


def _excused_within(ledger: Ledger, name: str, spans: Spans) -> tuple[Downtime, ...]:
    return tuple(outage for begin, end in spans for outage in ledger.corrections.excused(name, begin, end))


def _covers(ledger: Ledger, excuse: Excuse, follower: Follower) -> bool:
    if excuse.follower:
        return follower.id == excuse.follower
    return follower.kind == OUTSIDE and excuse.group in ("", ledger.terms.of(follower.id).group)


def _excuse_follower(
    ledger: Ledger, context: Context, follower: Follower, excuse_id: str, excuse: Excuse, covered: Spans
) -> bool:
    """Excuse one follower's downtime in the covered time. Return whether its row has changed."""
    begin, _ = covered[0]
    _, end = covered[-1]
    timesheet = ledger.timesheet_of(follower)
    past_outages = timesheet.past_spans()
    if timesheet.may_lack_outages_after(begin, past_outages):
        excuse.incomplete += 1

    is_down = timesheet.health == DOWN and not timesheet.retired and timesheet.since < end
    if not is_down and not any(first < end and begin < last for first, last in past_outages):
        return False

    timekeeping.pass_boundaries(ledger, context, follower)
    if is_down and timesheet.until < end:
        counting.note_gap(ledger, context)
        timekeeping.count_until(ledger, context, follower, end)
    if context.rules >= Rules.BOOKS and ledger.periods.in_order:
        timekeeping.cut_running(ledger, context, follower)  # only a part of a period records its excused time

    timesheet = ledger.timesheet_of(follower)
    old = {"down_s": timesheet.down_ms / 1000}
    outages = []
    spans: Spans = ()
    for window in covered:
        outages += timesheet.outages_within(*window)
        ended, excused = timesheet.excuse(*window)
        spans += excused
        if ended:
            ledger.for_mongodb(OutageRow.of(follower.id, ended, context.index))
    follower.timesheet = timesheet.encode()
    timekeeping.note_change(ledger, context, follower)

    if spans:
        excuse.followers += 1
        excuse.excused_ms += overlap_ms(spans, end)
        row = ExcuseRow(follower.id, excuse_id, context.at_ms, excuse.reason, spans, context.index)
        if context.rules >= Rules.DRAFT_PERIODS:
            row = _with_details(ledger, row, outages)
            keep_excuse(ledger, row, context.actor.user)
        _apply(ledger, context, follower, row)
        new = {"down_s": timesheet.down_ms / 1000, "id": excuse_id, "reason": excuse.reason}
        ledger.audit(context, AuditAction.EXCUSE, old, new, follower=follower.id)
        if excuse.followers <= MAX_NOTIFIED:
            _notify_owners(ledger, context, row)
    return True


def _notify_owners(ledger: Ledger, context: Context, row: ExcuseRow) -> None:
    """An accepted dispute has a notice of its own."""
    if row.id.startswith(DISPUTE_PREFIX) or not ledger.notices.sends_details(context):
        return

    terms = ledger.terms.of(row.node)
    owner_ids = {former.owner for former in terms.former_owners if former.until > row.spans[0][0]}
    for owner_id in sorted(owner_ids | {terms.owner}):
        owner = ledger.owners.get(owner_id)
        spans = _owned_spans(row, Tenure.of(terms, owner_id))
        if not (owner and owner.email and spans):
            continue

        name = terms.name if owner_id == terms.owner else ""  # a former owner does not learn the new name
        since = spans[0][0]
        until = spans[-1][1]
        details = NoticeDetails(owner=owner_id, change=str(PayChange.EXCUSE), until=until, reason=row.reason)
        notice = CorrectedNotice(row.node, name, since)
        ledger.notices.announce(context, notice, to=owner.email, details=details)


def _owned_spans(row: ExcuseRow, tenure: Tenure) -> list[tuple[int, int]]:
    spans = []
    for begin, end in row.spans:
        for owned_from, owned_until in tenure.spans:
            if begin < owned_until and owned_from < end:
                spans.append((max(begin, owned_from), min(end, owned_until)))
    return spans


def _excuse_again(
    ledger: Ledger, context: Context, name: str, excuse_id: str, excuse: Excuse, covered: Spans
) -> None:
    """Add the downtime that was excused already to an excuse's record, so that it outlasts the withdrawal of
    the earlier excuse."""
    recorded = ledger.corrections.find(name, excuse_id)
    if recorded and recorded.at < context.at_ms:  # a retry after a restore
        return

    outages = _excused_within(ledger, name, covered)
    record = Correction(
        id=excuse_id,
        at=context.at_ms,
        user=context.actor.user,
        reason=excuse.reason,
        begins_at=outages[0][0],
        until=outages[-1][1],
        outages=outages,
    )
    ledger.corrections.add(name, record, ledger.periods)
    ledger.audit(context, AuditAction.EXCUSE_AGAIN, None, record, follower=name)


def keep_excuse(ledger: Ledger, row: ExcuseRow, user: str) -> None:
    """Keep what a withdrawal of this excuse would need."""
    record = Correction(
        id=row.id,
        at=row.at,
        user=user,
        reason=row.reason,
        begins_at=row.spans[0][0],
        until=row.spans[-1][1],
        outages=row.outages,
    )
    ledger.corrections.add(row.node, record, ledger.periods)


def reinstate(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    excuse_id: str,
    reason: str,
    outages: Sequence[Downtime],
) -> None:
    """Count excused outages as downtime again."""
    timekeeping.note_change(ledger, context, follower)
    timesheet = ledger.timesheet_of(follower)
    timesheet.reinstate(outages)
    if context.rules >= Rules.REJOINED_OUTAGES:
        rejoin(follower, timesheet)
    follower.timesheet = timesheet.encode()

    spans = spans_of(outages)
    row = ExcuseRow(follower.id, excuse_id, context.at_ms, reason, (), context.index, withdrawn=spans)
    _apply(ledger, context, follower, _with_details(ledger, row, outages))


def _with_details(ledger: Ledger, row: ExcuseRow, outages: Sequence[Downtime]) -> ExcuseRow:
    has_withdrawal = any(record.withdrawal for record in ledger.corrections.of(row.node))
    revision = ledger.audit_trail.newest if has_withdrawal else 0
    reason_ids = tuple(reason for _begin, _end, reason in outages)
    return msgspec.structs.replace(row, reason_ids=reason_ids, revision=revision)


def _apply(ledger: Ledger, context: Context, follower: Follower, row: ExcuseRow) -> None:
    """Make MongoDB, the periods, the days and the former owners follow a changed timesheet."""
    ledger.for_mongodb(row)
    cuts.excuse_in_periods(ledger, context, follower, row.changed, row.sign)
    if follower.daily:
        daily = DailyTotals.decode(follower.daily)
        daily.excuse(row.changed, row.sign)
        follower.daily = daily.encode()

    if former_owners := ledger.terms.of(follower.id).former_owners:
        excused = tuple(_with_excuse(former, row) for former in former_owners)
        put_terms(ledger, context, follower, former_owners=excused)


def _with_excuse(former: FormerOwner, row: ExcuseRow) -> FormerOwner:
    excused_ms = row.sign * overlap_ms(row.changed, former.until)
    return msgspec.structs.replace(
        former, down_ms=former.down_ms - excused_ms, maintenance_ms=former.maintenance_ms + excused_ms
    )
