"""FLEET EXCUSE: turns past downtime into maintenance, on record. Points stay as they are.

A correction for a group or for all followers is made in pieces, so that it holds nothing up. The ledger keeps
how far it got, so it does not matter who repeats the command.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

import msgspec

from super_node.commands import WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments, times
from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.enrollment.terms import FormerOwner
from super_node.ledger.measurement import windows
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.excuses import Excuse, ExcuseRow
from super_node.ledger.measurement.uptime import DOWN, overlap_ms
from super_node.ledger.money.corrections import EXCUSED_AGAIN, Correction, Downtime
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_EXCUSES = 100_000
# The work of one piece. A follower counts 1, more for its kept outages, and _CHANGE more if it changes.
_PIECE, _CHANGE, _TIMESHEET_BYTES = 2000, 20, 150


@command(
    "FLEET EXCUSE id from until reason [FOLLOWER name | GROUP text]",
    WRITE,
    on=Ledger,
    words=(6, 8),
    admin=True,
    group="fleet",
    rules=Rules.OWNERS,
    bulk=True,
    help="Turns past downtime into maintenance, once per id; repeat it until done equals total",
)
def excuse(ledger: Ledger, context: Context, words: Words) -> Reply:
    correction_id, wanted = arguments.claim_id(words[2], "correction"), parse_excuse(ledger, context, words)
    correction = ledger.excuses.get(correction_id)
    if correction is None:
        correction = _begin(ledger, context, correction_id, wanted)
    elif _request(correction) != _request(wanted):
        raise RefusedError(f"ERR the id '{correction_id}' was used for another correction: take a new id")
    was_complete = correction.done == correction.total
    work, end = 0, min(correction.done + _PIECE, correction.total)
    for follower in ledger.followers.in_order[correction.done : end]:
        correction.done += 1
        in_group = follower.kind == OUTSIDE and correction.group in ("", ledger.terms.of(follower.id).group)
        if follower.id == correction.follower or (in_group and not correction.follower):
            work += 1 + len(follower.timesheet) // _TIMESHEET_BYTES
            covered = ledger.corrections.excused(follower.id, correction.begins_at, correction.until)
            work += _CHANGE * _correct(ledger, context, follower, correction_id, correction)
            if covered:
                _excuse_again(ledger, context, follower.id, correction_id, correction)
                work += _CHANGE + len(covered)
            if work >= _PIECE:
                break
    ledger.events.worked_on += work // _CHANGE
    counts = ("done", "total", "followers", "excused_ms", "incomplete")
    return {"from": correction.begins_at, "until": correction.until, "repeated": int(was_complete)} | {
        name: getattr(correction, name) for name in counts
    }


def parse_excuse(ledger: Ledger, context: Context, words: Words) -> Excuse:
    """Return what FLEET EXCUSE asks for. Raises RefusedError."""
    begins_at, until = times.moment(words[3], context), times.moment(words[4], context)
    reason = arguments.reason(words[5])
    given = arguments.options(words[6:], ("follower", "group"))
    if not 0 <= begins_at < min(until, context.at_ms) or until > context.at_ms + times.JUST_NOW_MS:
        raise RefusedError(
            "ERR a correction begins before it ends, and ends now at the latest: "
            "`fleet window` and FLEET ANNOUNCE set a future window"
        )
    name = ledger.known(arguments.follower_id(given["follower"])).id if "follower" in given else ""
    typed = [
        word if times.is_relative(word) else b"%d" % at
        for word, at in zip(words[3:5], (begins_at, until), strict=True)
    ]
    group = "" if name else windows.parse_group(given)
    return new_excuse(ledger, (begins_at, min(until, context.at_ms)), b" ".join(typed), reason, name, group)


def new_excuse(
    ledger: Ledger, window: tuple[int, int], typed: bytes, reason: str, name: str, group: str
) -> Excuse:
    """Return a correction that has not begun. name: of a known follower, or empty."""
    first = ledger.followers.by_id[name].ordinal if name else 0
    return Excuse(
        *window, typed, reason, name, group, first, first + 1 if name else len(ledger.followers.in_order)
    )


_request = attrgetter("typed", "reason", "follower", "group")  # the same for a retry


def _begin(ledger: Ledger, context: Context, correction_id: str, correction: Excuse) -> Excuse:
    windows.require_group(ledger, correction.group)
    if len(ledger.excuses) >= MAX_EXCUSES:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_EXCUSES} corrections")
    ledger.excuses[correction_id] = correction
    shown = {"id": correction_id, "from": correction.begins_at, "until": correction.until}
    shown |= {"reason": correction.reason, "group": correction.group or None}
    ledger.audit(context, "correction", None, shown, follower=correction.follower or None)
    return correction


def _correct(
    ledger: Ledger, context: Context, follower: Follower, correction_id: str, correction: Excuse
) -> bool:
    """Excuse one follower's downtime in the window. Return whether its row has changed."""
    begin, end, timesheet = correction.begins_at, correction.until, ledger.timesheet_of(follower)
    past = timesheet.past_spans()
    correction.incomplete += timesheet.may_lack_outages_after(begin, past)
    is_down = timesheet.health == DOWN and not timesheet.retired and timesheet.since < end
    if not is_down and not any(first < end and begin < last for first, last in past):
        return False
    ledger.begin_day(follower, context)
    if is_down and timesheet.until < end:
        ledger.note_gap(context)
        ledger.count_until(follower, context, end)
    if context.rules >= Rules.BOOKS and ledger.periods.in_order:
        ledger.cut_running(follower, context)  # only a part of a period records its excused time
    timesheet = ledger.timesheet_of(follower)
    old = {"down_s": timesheet.down_ms / 1000}
    outages = timesheet.outages_within(begin, end)
    ended, spans = timesheet.excuse(begin, end)
    if ended:
        ledger.note_outage(follower, context, ended)
    follower.timesheet = timesheet.encode()
    ledger.changed(follower, context)
    if spans:
        correction.followers += 1
        correction.excused_ms += overlap_ms(spans, end)
        row = ExcuseRow(follower.id, correction_id, context.at_ms, correction.reason, spans, context.index)
        if context.rules >= Rules.DRAFT_PERIODS:
            row = _with_details(ledger, row, outages)
            keep_excuse(ledger, row, context.actor.user)
        _apply(ledger, context, follower, row)
        new = {"down_s": timesheet.down_ms / 1000, "id": correction_id, "reason": correction.reason}
        ledger.audit(context, "excuse", old, new, follower=follower.id)
    return True


def _excuse_again(
    ledger: Ledger, context: Context, name: str, correction_id: str, correction: Excuse
) -> None:
    """Add the downtime that was excused already to an excuse's record, so that it outlasts the withdrawal of
    the earlier excuse."""
    known = ledger.corrections.find(name, correction_id)
    if known and known.at < context.at_ms:  # a retry after a restore
        return
    outages = tuple(ledger.corrections.excused(name, correction.begins_at, correction.until))
    span = outages[0][0], outages[-1][1]
    record = Correction(
        correction_id, context.at_ms, context.actor.user, correction.reason, *span, outages=outages
    )
    ledger.corrections.add(name, record, ledger.periods)
    ledger.audit(context, EXCUSED_AGAIN, None, record, follower=name)


def keep_excuse(ledger: Ledger, row: ExcuseRow, user: str) -> None:
    """Keep what a withdrawal of this excuse would need."""
    span = row.spans[0][0], row.spans[-1][1]
    record = Correction(row.id, row.at, user, row.reason, *span, outages=row.outages)
    ledger.corrections.add(row.node, record, ledger.periods)


def reinstate(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    correction_id: str,
    reason: str,
    outages: Sequence[Downtime],
) -> None:
    """Count excused outages as downtime again."""
    ledger.changed(follower, context)
    timesheet = ledger.timesheet_of(follower)
    timesheet.reinstate(outages)
    follower.timesheet = timesheet.encode()
    spans = tuple(each[:2] for each in outages)
    row = ExcuseRow(follower.id, correction_id, context.at_ms, reason, (), context.index, withdrawn=spans)
    _apply(ledger, context, follower, _with_details(ledger, row, outages))


def _with_details(ledger: Ledger, row: ExcuseRow, outages: Sequence[Downtime]) -> ExcuseRow:
    has_withdrawal = any(each.withdrawal for each in ledger.corrections.of(row.node))
    revision = ledger.audit_trail.newest if has_withdrawal else 0
    return msgspec.structs.replace(row, reason_ids=tuple(each[2] for each in outages), revision=revision)


def _apply(ledger: Ledger, context: Context, follower: Follower, row: ExcuseRow) -> None:
    """Make MongoDB, the periods, the days and the former owners follow a changed timesheet."""
    ledger.for_mongodb(row)
    ledger.correct_periods(follower, context, row.changed, row.sign)
    if follower.daily:
        daily = DailyTotals.decode(follower.daily)
        daily.excuse(row.changed, row.sign)
        follower.daily = daily.encode()
    formers = ledger.terms.of(follower.id).former_owners
    ledger.put_terms(follower, context, former_owners=tuple(_corrected(each, row) for each in formers))


def _corrected(former: FormerOwner, row: ExcuseRow) -> FormerOwner:
    excused_ms = row.sign * overlap_ms(row.changed, former.until)
    return msgspec.structs.replace(
        former, down_ms=former.down_ms - excused_ms, maintenance_ms=former.maintenance_ms + excused_ms
    )
