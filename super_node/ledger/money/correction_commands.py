"""FLEET CORRECT changes what a follower counts for in unpaid periods. FLEET WITHDRAW takes back a correction
or an excuse. Both are for one follower, so that each entry is small; many followers can share an id.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import msgspec

from super_node.commands import OK, WRITE, RefusedError, Reply
from super_node.ledger import arguments, timekeeping, times
from super_node.ledger.arguments import Reason
from super_node.ledger.enrollment import owner_commands, request_commands, roster
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.services import MAX_WEIGHT
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.handlers import handler
from super_node.ledger.money import corrections, cuts, excuse_commands
from super_node.ledger.money.corrections import MAX_KEPT, CorrectedValues, Correction, Withdrawal, spans_of
from super_node.ledger.money.excuse_commands import CorrectionId
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.money.tally import Part, PeriodFigures, Tally
from super_node.ledger.notification.notice_kinds import CorrectedNotice
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_WORK = 10  # of a command in each period, in followers of an interval

_admin = partial(handler, kind=WRITE, group="fleet", admin=True, nested=False, rules=Rules.DRAFT_PERIODS)


@_admin(
    "FLEET CORRECT id name period reason [FROM time] [WEIGHT n] [GROUP text] [OWNER owner] [ENROLLED] "
    "[ONWARD]",
    words=(6, 16),
    help="Corrects a follower's weight, group, owner or enrollment in an unpaid period, once per id",
)
def correct(
    ledger: Ledger,
    context: Context,
    correction_id: CorrectionId,
    raw_name: bytes,
    raw_period: bytes,
    reason: Reason,
    *raw_options: bytes,
) -> Reply:
    """Everything is validated before anything changes."""
    follower = ledger.known(arguments.outside_id(raw_name))
    period = readable_period(ledger, context, raw_period)
    correction, is_onward = new_correction(
        ledger, context, correction_id, follower, period, reason, raw_options
    )
    if is_recorded(ledger, follower, correction):
        return OK

    periods = correction.periods_in(ledger.periods)
    if correction.begins_at >= correction.until or not periods:
        return OK  # the follower was added after that time
    require_correctable(ledger, follower, correction)
    require_divisible(ledger, follower, correction, PeriodReader(ledger, periods[0]).measured(follower))

    if is_onward:
        _set_terms(ledger, context, follower, correction.values or CorrectedValues())
    _align_periods(ledger, context, follower, correction, periods)

    _notify(ledger, context, follower, correction, periods)
    ledger.corrections.add(follower.id, correction, ledger.periods)
    ledger.audit(context, AuditAction.CORRECT, None, correction, follower=follower.id)
    return OK


def _align_periods(
    ledger: Ledger, context: Context, follower: Follower, correction: Correction, periods: Sequence[Period]
) -> None:
    """Divide the follower's stored figures where the correction begins and ends."""
    timekeeping.count_until_now(ledger, context, follower)
    timekeeping.note_change(ledger, context, follower)
    timekeeping.cut_running(ledger, context, follower)

    tally = Tally.of(follower, ledger.periods)
    terms = ledger.terms.of(follower.id)
    for period in periods:
        figures = aligned(ledger, follower, correction, period, tally.figures(period, terms))
        if correction.until < period.until:  # later time must not join a corrected part
            figures.parts.append(Part(terms.owner, correction.until, group=terms.group))
        tally.keep(period, figures)

    cuts.keep_tally(ledger, context, follower, tally, periods)
    cuts.mark_corrected(ledger, context, periods)
    ledger.events.worked_on += _WORK * len(periods)


def new_correction(
    ledger: Ledger,
    context: Context,
    correction_id: str,
    follower: Follower,
    period: Period,
    reason: str,
    raw_options: Sequence[bytes],
) -> tuple[Correction, bool]:
    """Return what FLEET CORRECT asks for, and whether it also holds from now on. Raises RefusedError."""
    options = arguments.options(raw_options, ("from", "weight", "group", "owner"), ("enrolled", "onward"))
    values = CorrectedValues(
        weight=context.whole(options["weight"], "weight", 0, MAX_WEIGHT) if "weight" in options else None,
        group=arguments.label(options["group"], "the group") if "group" in options else None,
        owner=owner_commands.known_owner(ledger, options["owner"]) if "owner" in options else None,
        enrolled="enrolled" in options,
    )
    if values == CorrectedValues():
        raise RefusedError("ERR there is nothing to correct: give WEIGHT, GROUP, OWNER or ENROLLED")

    begins_at = times.moment(options["from"], context) if "from" in options else period.begins_at
    if not period.begins_at <= begins_at < min(period.until, context.at_ms):
        raise RefusedError(f"ERR the start must be in the past, and within period {period.name}")

    enrolled_since = ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower))
    is_onward = "onward" in options or context.at_ms < period.until
    correction = Correction(
        id=correction_id,
        at=context.at_ms,
        user=context.actor.user,
        reason=reason,
        begins_at=max(begins_at, enrolled_since),
        until=context.at_ms if is_onward else period.until,
        values=values,
        usual_weight=ledger.terms.of(follower.id).weight,
    )
    return correction, is_onward


def is_recorded(ledger: Ledger, follower: Follower, correction: Correction) -> bool:
    """Whether a correction is a retry. Raises RefusedError if its id is taken."""
    earlier = ledger.corrections.find(follower.id, correction.id)
    if earlier is None and correction.id not in ledger.excuses:
        return False

    if earlier is not None and not earlier.withdrawal and earlier.values == correction.values:
        earlier_period = ledger.periods.number_at(earlier.begins_at)
        if earlier_period == ledger.periods.number_at(correction.begins_at):
            return True
    raise RefusedError(f"ERR the id '{correction.id}' was used for another correction: take a new id")


def require_correctable(ledger: Ledger, follower: Follower, correction: Correction) -> None:
    """Raise RefusedError if a period has a payout, or if the follower has no room for a correction."""
    payouts = payouts_by_period(ledger)
    for period in correction.periods_in(ledger.periods):
        if period.name in payouts:
            raise RefusedError(
                f"ERR period {period.name} has the payout '{payouts[period.name].name}': take that payout "
                "back first, or enter a bonus and a deduction"
            )

    records = ledger.corrections.unexpired(follower.id, ledger.periods)
    if len([record for record in records if record.values]) >= MAX_KEPT:
        raise RefusedError(f"ERR {follower.id} has {MAX_KEPT} corrections: enter a bonus or a deduction")


def _divided_at(
    ledger: Ledger, follower: Follower, period: Period, figures: PeriodFigures, at_ms: int
) -> tuple[int, int] | None:
    """Return the position and the start of the part that has this moment inside it."""
    enrolled_since = ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower))
    begin = max(period.begins_at, enrolled_since)
    for position, part in enumerate(figures.parts):
        if begin < at_ms < part.until:
            return position, begin
        begin = part.until
    return None


def require_divisible(
    ledger: Ledger, follower: Follower, correction: Correction, figures: PeriodFigures
) -> None:
    """Raise RefusedError if a period's figures do not tell what came before the correction's start."""
    period = ledger.periods.named(figures.period)
    if period is None:
        return
    division = _divided_at(ledger, follower, period, figures, correction.begins_at)
    if division is None:
        return

    position, begin = division
    part = corrections.corrected(figures, period, ledger.corrections.of(follower.id)).parts[position]
    timesheet = ledger.timesheet_of(follower)
    if part.down_ms and timesheet.may_lack_outages_after(correction.begins_at, timesheet.past_spans()):
        raise RefusedError(
            f"ERR the outages of {follower.id} at that time are no longer kept: correct the whole period"
        )

    is_steady = part.enrolled_ms == part.until - begin and not part.exact_weight_ms % part.enrolled_ms
    if part.enrolled_ms and not is_steady:
        raise RefusedError(
            f"ERR the weight or the enrollment of {follower.id} at that time is not on record: choose an "
            "earlier start, or correct the whole period first"
        )


def aligned(
    ledger: Ledger, follower: Follower, correction: Correction, period: Period, figures: PeriodFigures
) -> PeriodFigures:
    """Return figures with the same sums, whose parts begin and end where the correction does."""
    parts = list(figures.parts)
    end = min(correction.until, period.until)
    terms = ledger.terms.of(follower.id)
    if not parts:
        parts = [Part(terms.owner_at(end), end, group=terms.group)]
    elif parts[-1].until < end:
        parts.append(Part(parts[-1].owner, end, group=parts[-1].group))
    figures = PeriodFigures(figures.period, figures.gained_before, parts)

    division = _divided_at(ledger, follower, period, figures, correction.begins_at)
    if division is not None:
        position, begin = division
        down = spans_of(ledger.timesheet_of(follower).outages_within(begin, end))
        excused = spans_of(ledger.corrections.excused(follower.id, begin, end))
        early, late = corrections.divided(parts[position], begin, correction.begins_at, down, excused)
        parts[position : position + 1] = [early, late]
    return figures


def _set_terms(ledger: Ledger, context: Context, follower: Follower, values: CorrectedValues) -> None:
    """A correction that reaches the present also holds from now on. Weight 0 holds only for the past."""
    options = []
    if values.enrolled and ledger.timesheet_of(follower).retired:
        options.append(b"ENROLL")
    if values.weight:
        options += [b"WEIGHT", b"%d" % values.weight]
    if values.group is not None:
        options += [b"GROUP", values.group.encode()]
    if values.owner is not None:
        options += [b"OWNER", values.owner.encode()]
    roster.change_follower(ledger, context, follower.id, *options)


def _notify(
    ledger: Ledger, context: Context, follower: Follower, correction: Correction, periods: Sequence[Period]
) -> None:
    """Add a notice for each owner of that time, with or without the corrections."""
    owners = set()
    if correction.values and correction.values.owner:
        owners.add(correction.values.owner)

    tally = Tally.of(follower, ledger.periods)
    terms = ledger.terms.of(follower.id)
    for period in periods:
        measured = tally.figures(period, terms)
        corrected = corrections.corrected(measured, period, ledger.corrections.of(follower.id))
        for part in measured.parts + corrected.parts:
            if part.until > correction.begins_at:
                owners.add(part.owner)

    emails = {ledger.owners[owner].email for owner in owners if owner in ledger.owners}
    for email in sorted(emails - {""}):
        since = max(correction.begins_at, periods[0].begins_at)
        ledger.notices.announce(context, CorrectedNotice(follower.id, terms.name, since), to=email)


# --- Withdrawals


@_admin(
    "FLEET WITHDRAW id name reason",
    help="Withdraws a follower's excuse or correction, for the periods that no payout has paid with it",
)
def withdraw(
    ledger: Ledger, context: Context, correction_id: CorrectionId, raw_name: bytes, reason: Reason
) -> Reply:
    """A retry is OK again."""
    follower = ledger.known(arguments.follower_id(raw_name))
    correction = known_correction(ledger, follower, correction_id)
    if correction.withdrawal:
        return OK
    withdrawal = new_withdrawal(ledger, context, follower, correction, reason)

    outages = ledger.corrections.uncovered(follower.id, correction, withdrawal.begins_at)
    periods = ledger.periods.overlapping(((withdrawal.begins_at, correction.until),))
    if outages or correction.values:
        _notify(ledger, context, follower, correction, periods)
    ledger.corrections.withdraw(follower.id, correction, withdrawal)
    ledger.events.worked_on += _WORK

    details = {"id": correction.id, "until": correction.until, **msgspec.to_builtins(withdrawal)}
    details["kind"] = "excuse" if correction.outages else "correction"
    ledger.audit(context, AuditAction.WITHDRAW, None, details, follower=follower.id)

    if outages:
        excuse_commands.reinstate(ledger, context, follower, correction.id, withdrawal.reason, outages)
        request_commands.reject_after_all(ledger, context, correction.id, withdrawal.reason)
    if correction.values:
        cuts.mark_corrected(ledger, context, periods)
    return OK


def known_correction(ledger: Ledger, follower: Follower, correction_id: str) -> Correction:
    """Return a follower's correction or excuse with this id. Raises RefusedError."""
    correction = ledger.corrections.find(follower.id, correction_id)
    if correction is None:
        raise RefusedError(f"ERR {follower.id} has no excuse or correction '{correction_id}' on record")
    return correction


def new_withdrawal(
    ledger: Ledger, context: Context, follower: Follower, correction: Correction, reason: str
) -> Withdrawal:
    """Return the withdrawal of what no payout includes yet. Raises RefusedError."""
    begins_at = PaidPeriods(ledger).unpaid_from(correction)
    if begins_at >= correction.until:
        raise RefusedError("ERR a payout already includes it: take that payout back first")
    if correction.values:
        _require_no_dependent(ledger, follower, correction, begins_at)
    return Withdrawal(context.at_ms, context.actor.user, reason, begins_at)


def _require_no_dependent(ledger: Ledger, follower: Follower, correction: Correction, begins_at: int) -> None:
    """Refuse if a later correction may have divided a part that only this correction has made steady."""
    records = ledger.corrections.of(follower.id)
    for later in records[records.index(correction) + 1 :]:
        is_inside = begins_at < later.begins_at < min(correction.until, later.counts_until)
        if later.values and is_inside and later.begins_at not in ledger.periods.ends:
            raise RefusedError(f"ERR the later correction '{later.reason}' builds on it: withdraw that first")


class PaidPeriods:
    """What the payouts have settled, for as long as the ledger does not change."""

    def __init__(self, ledger: Ledger) -> None:
        self._periods = ledger.periods
        self._payouts = payouts_by_period(ledger)
        self._settled_at = 0  # a payout may have the back pay for an excuse up to this moment
        for payout in ledger.payout_records.values():
            result = payout.of_period
            if result is None or payout.undone_at is not None:
                continue
            if result.period or result.totals is None or not is_zero(result.totals.back_pay):
                self._settled_at = max(self._settled_at, payout.complete_at or LAST_MS)

    def unpaid_from(self, correction: Correction) -> int:
        """Return the moment from which no payout includes a correction or an excuse."""
        first = self._periods.number_at(correction.begins_at)
        last = self._periods.number_at(correction.until - 1)
        begins_at = correction.begins_at
        for period in self._periods.in_order[first : last + 1]:
            is_paid_with_it = period.name in self._payouts and correction.at <= self._settled_at
            if period.expired_at or is_paid_with_it:
                begins_at = period.until
        return begins_at
