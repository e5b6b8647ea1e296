"""FLEET CORRECT changes what a follower counts for in unpaid periods.

It is for one follower, so that each entry is small. Many followers can share an id.

A correction covers the parts of the follower's figures (tally.py) that end within its time. FROM can be any
moment, so the part around it is divided. UNDO names the moments of two changes, which have divided the
figures already.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from super_node.commands import OK, WRITE, RefusedError, Reply
from super_node.ledger import arguments, timekeeping, times
from super_node.ledger.arguments import Reason
from super_node.ledger.enrollment import owner_commands, roster
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.services import MAX_WEIGHT
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.handlers import handler
from super_node.ledger.money import booking, cuts, group_excuses, heirs
from super_node.ledger.money.corrected_figures import corrected, divided, position_at
from super_node.ledger.money.corrections import (
    MAX_KEPT,
    CorrectedValues,
    Correction,
    PayTerms,
    Withdrawal,
    spans_of,
)
from super_node.ledger.money.excuse_commands import CorrectionId
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import PeriodReader, bonuses_in, payouts_by_period
from super_node.ledger.money.tally import Part, PeriodFigures, Tally
from super_node.ledger.notification.notice_kinds import CorrectedNotice, NoticeDetails, PayChange
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

WORK = 10  # of a command in each period, in followers of an interval
_UNDONE_SPAN = re.compile(rb"(?P<begin>\d{1,15})(?:-(?P<end>\d{1,15}))?")

correcting = partial(handler, kind=WRITE, group="fleet", admin=True, nested=False)


@correcting(
    "FLEET CORRECT id name period reason [FROM time | UNDO span] [WEIGHT n] [GROUP text] [OWNER owner] "
    "[ENROLLED] [ONWARD]",
    arity=(6, 16),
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
    options = _options(context, raw_options)
    correction, is_onward = _new_correction(ledger, context, correction_id, follower, period, reason, options)
    if _is_recorded(ledger, follower, correction):
        return OK

    periods = correction.periods_in(ledger.periods)
    if correction.begins_at >= correction.until or not periods:
        return OK  # the follower was added after that time
    _require_correctable(ledger, follower, correction)
    if correction.is_undo:
        _require_whole_parts(ledger, follower, correction, periods)
    else:
        _require_divisible(ledger, follower, correction, PeriodReader(ledger, periods[0]).measured(follower))
        if context.rules >= Rules.WHOLE_FIRST_TENURE:
            _require_whole_first_tenure(ledger, follower, correction)

    records = (*ledger.corrections.of(follower.id), correction)
    group_excuses.require_same_excuses(ledger, context, follower, correction, records)
    heir_changes = heirs.heir_changes(ledger, context, follower.id, records)

    values = correction.values or CorrectedValues()
    if is_onward:
        if context.rules >= Rules.FULL_WITHDRAWALS:
            cut_now(ledger, context, follower)  # the time so far keeps the terms that a withdrawal restores
            correction = _with_replaced_terms(ledger, follower, correction, values)
        set_values(ledger, context, follower, values)
    _align_periods(ledger, context, follower, correction, periods)
    if values.enrolled and context.rules >= Rules.WEIGHTS_IN_TIME:
        correction = replace(correction, past_weights=_past_weights(ledger, follower, correction))

    notify_owners(ledger, context, follower, correction, periods)
    ledger.corrections.add(follower.id, correction, ledger.periods)
    ledger.audit(context, AuditAction.CORRECT, None, correction, follower=follower.id)
    heirs.move_to_heirs(ledger, context, follower.id, heir_changes, reason)
    if values.owner == "" and heir_changes:  # the follower may have got another owner since
        booking.owner_named(ledger, context, follower.id)
    return OK


def pay_terms(ledger: Ledger, follower: Follower) -> PayTerms:
    """Return what a follower is paid by now."""
    terms = ledger.terms.of(follower.id)
    return PayTerms(terms.weight, terms.group, terms.owner, not ledger.timesheet_of(follower).retired)


def _with_replaced_terms(
    ledger: Ledger, follower: Follower, correction: Correction, values: CorrectedValues
) -> Correction:
    terms = ledger.terms.of(follower.id)
    names_first_owner = values.owner is not None and not (terms.owner or terms.former_owners)
    return replace(correction, replaced=pay_terms(ledger, follower), names_first_owner=names_first_owner)


def _past_weights(ledger: Ledger, follower: Follower, correction: Correction) -> tuple[tuple[int, int], ...]:
    """Return the end and the weight of the enrolled parts in a correction's time, and of the last before."""
    tally = Tally.of(follower, ledger.periods)
    terms = ledger.terms.of(follower.id)
    weights = []
    for number in sorted(tally.kept):
        for part in tally.figures(ledger.periods.in_order[number], terms).parts:
            if part.enrolled_ms and part.until <= correction.begins_at:
                weights = [(part.until, part.weight)]
            elif part.enrolled_ms and part.until <= correction.until:
                weights.append((part.until, part.weight))
    return tuple(weights)


def cut_now(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Store the follower's figures up to this moment."""
    timekeeping.count_until_now(ledger, context, follower)
    timekeeping.note_change(ledger, context, follower)
    timekeeping.cut_running(ledger, context, follower)


def _align_periods(
    ledger: Ledger, context: Context, follower: Follower, correction: Correction, periods: Sequence[Period]
) -> None:
    """Divide the follower's stored figures where the correction begins and ends."""
    cut_now(ledger, context, follower)

    tally = Tally.of(follower, ledger.periods)
    terms = ledger.terms.of(follower.id)
    for period in periods:
        figures = _extended(tally.figures(period, terms), terms, min(correction.until, period.until))
        if correction.values and correction.values.enrolled and context.rules >= Rules.UNDONE_CHANGES:
            _divide_retired_time(ledger, follower, correction, period, figures)
        if not correction.is_undo:
            _divide_at_start(ledger, context, follower, correction, period, figures)

        # Later time must not join a corrected part.
        has_later_part = correction.until < min(figures.parts[-1].until, context.at_ms)
        if correction.until < period.until and not has_later_part:
            figures.parts.append(Part(terms.owner, correction.until, group=terms.group))
        tally.keep(period, figures)

    cuts.keep_tally(ledger, context, follower, tally, periods)
    cuts.mark_corrected(ledger, context, periods)
    ledger.events.worked_on += WORK * len(periods)


def _options(context: Context, raw_options: Sequence[bytes]) -> dict[str, bytes]:
    with_value = ["from", "weight", "group", "owner"]
    if context.rules >= Rules.UNDONE_CHANGES:
        with_value.append("undo")
    return arguments.options(raw_options, with_value, ("enrolled", "onward"))


def _new_correction(
    ledger: Ledger,
    context: Context,
    correction_id: str,
    follower: Follower,
    period: Period,
    reason: str,
    options: Mapping[str, bytes],
) -> tuple[Correction, bool]:
    """Return what FLEET CORRECT asks for, and whether it also holds from now on. Raises RefusedError."""
    values = CorrectedValues(
        weight=context.whole(options["weight"], "weight", 0, MAX_WEIGHT) if "weight" in options else None,
        group=arguments.label(options["group"], "the group") if "group" in options else None,
        owner=_owner(ledger, context, options),
        enrolled="enrolled" in options,
    )
    if values == CorrectedValues():
        raise RefusedError("ERR there is nothing to correct: give WEIGHT, GROUP, OWNER or ENROLLED")

    begins_at, ends_at = _span(context, period, options)
    if not period.begins_at <= begins_at < min(period.until, context.at_ms):
        raise RefusedError(f"ERR the start must be in the past, and within period {period.name}")

    enrolled_since = ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower))
    correction = Correction(
        id=correction_id,
        at=context.at_ms,
        user=context.actor.user,
        reason=reason,
        begins_at=max(begins_at, enrolled_since),
        until=ends_at or context.at_ms,
        values=values,
        usual_weight=ledger.terms.of(follower.id).weight,
        is_undo="undo" in options,
    )
    return correction, ends_at is None


def _owner(ledger: Ledger, context: Context, options: Mapping[str, bytes]) -> str | None:
    """Return the value of OWNER. Only an undo can leave a follower without an owner."""
    if "owner" not in options:
        return None
    if not options["owner"] and "undo" in options and context.rules >= Rules.UNDONE_OWNERS:
        return ""
    return owner_commands.known_owner(ledger, options["owner"])


def _span(context: Context, period: Period, options: Mapping[str, bytes]) -> tuple[int, int | None]:
    """Return when a correction begins and ends. It has no end if it holds from now on."""
    if "undo" not in options:
        begins_at = times.moment(options["from"], context) if "from" in options else period.begins_at
        is_onward = "onward" in options or context.at_ms < period.until
        return begins_at, None if is_onward else period.until

    span = _UNDONE_SPAN.fullmatch(options["undo"])
    if span is None or "from" in options or "onward" in options:
        raise RefusedError("ERR UNDO takes begin or begin-end in Unix milliseconds, without FROM and ONWARD")
    begins_at = int(span["begin"])
    ends_at = int(span["end"]) if span["end"] else None
    if ends_at is not None and not begins_at < ends_at <= context.at_ms:
        raise RefusedError("ERR the end must be after the start, and in the past")
    return begins_at, ends_at


def _is_recorded(ledger: Ledger, follower: Follower, correction: Correction) -> bool:
    """Whether a correction is a retry. Raises RefusedError if its id is taken."""
    earlier = ledger.corrections.find(follower.id, correction.id)
    if earlier is None and correction.id not in ledger.excuses:
        return False

    if earlier is not None and not earlier.withdrawal and earlier.values == correction.values:
        earlier_period = ledger.periods.number_at(earlier.begins_at)
        if earlier_period == ledger.periods.number_at(correction.begins_at):
            return True
    raise RefusedError(f"ERR the id '{correction.id}' was used for another correction: take a new id")


def _require_correctable(ledger: Ledger, follower: Follower, correction: Correction) -> None:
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


def _require_whole_first_tenure(ledger: Ledger, follower: Follower, correction: Correction) -> None:
    """Raise RefusedError if a correction replaces a first owner, who would keep the earlier unpaid time."""
    terms = ledger.terms.of(follower.id)
    right_owner = correction.values.owner if correction.values else None
    if right_owner in (None, terms.owner_at(0)):
        return
    if not all(former.owner for former in terms.former_owners):  # the pay for a gap follows by itself
        return

    moves = ledger.real.audit_trail.moves_of(follower.id, AuditAction.OWNER)
    if not any(move.old == b"null" and correction.begins_at <= move.at <= correction.until for move in moves):
        return

    first_period = _earliest_correctable(ledger, correction.begins_at)
    enrolled_since = ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower))
    if max(first_period.begins_at, enrolled_since) < correction.begins_at:
        raise RefusedError(
            f"ERR the wrong first owner would keep the earlier pay of {follower.id}, from the time without "
            f"an owner: correct period {first_period.name} from its start, and onward"
        )


def _earliest_correctable(ledger: Ledger, at_ms: int) -> Period:
    """Return the oldest period from which a correction reaches a moment. It cannot pass a payout."""
    payouts = payouts_by_period(ledger)
    *earlier, earliest = ledger.periods.begun(at_ms)
    for period in reversed(earlier):
        if period.name in payouts or period.expired_at:
            break
        earliest = period
    return earliest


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


def is_steady(part: Part, begin: int) -> bool:
    """Whether a part that starts at `begin` has one weight throughout, or is retired throughout."""
    if not part.enrolled_ms:
        return True
    return part.enrolled_ms == part.until - begin and not part.exact_weight_ms % part.enrolled_ms


def _require_divisible(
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
    part = corrected(figures, period, ledger.corrections.of(follower.id)).parts[position]
    timesheet = ledger.timesheet_of(follower)
    if part.down_ms and timesheet.may_lack_outages_after(correction.begins_at, timesheet.past_spans()):
        raise RefusedError(
            f"ERR the outages of {follower.id} at that time are no longer kept: correct the whole period"
        )

    if not is_steady(part, begin):
        raise RefusedError(
            f"ERR the weight or the enrollment of {follower.id} at that time is not on record: choose an "
            "earlier start, or correct the whole period first"
        )


def _require_whole_parts(
    ledger: Ledger, follower: Follower, correction: Correction, periods: Sequence[Period]
) -> None:
    """Raise RefusedError unless the changes at both ends of an undo have begun new parts.

    A new weight counts from the last turn before it, so such a part may begin a little earlier."""
    values = correction.values or CorrectedValues()
    for period, at_ms in ((periods[0], correction.begins_at), (periods[-1], correction.until)):
        figures = PeriodReader(ledger, period).measured(follower)
        division = _divided_at(ledger, follower, period, figures, at_ms)
        if division is None:
            continue

        position, _ = division
        measured = figures.parts[position]
        is_enrolled_since_then = measured.enrolled_ms in (0, measured.until - at_ms)
        mixes_enrollment = (values.enrolled or values.weight == 0) and not is_enrolled_since_then
        part = corrected(figures, period, ledger.corrections.of(follower.id)).parts[position]
        mixes_weights = values.weight and part.exact_weight_ms != part.weight * part.enrolled_ms
        if mixes_enrollment or mixes_weights:
            raise RefusedError(
                f"ERR the weight or the enrollment of {follower.id} at that time is not on record: correct "
                "the whole period"
            )


def _extended(figures: PeriodFigures, terms: Terms, end: int) -> PeriodFigures:
    """Return figures whose parts reach a moment, although the follower may have been retired before."""
    parts = list(figures.parts)
    if not parts:
        parts = [Part(terms.owner_at(end), end, group=terms.group)]
    elif parts[-1].until < end:
        parts.append(Part(parts[-1].owner, end, group=parts[-1].group))
    return PeriodFigures(figures.period, figures.gained_before, parts)


def _divide_retired_time(
    ledger: Ledger, follower: Follower, correction: Correction, period: Period, figures: PeriodFigures
) -> None:
    """Retired time is the start of the part that follows it. Divide it at each transfer and at the
    correction's end, so that each owner gets only their own time."""
    terms = ledger.terms.of(follower.id)
    transfers = [former.until for former in terms.former_owners if correction.begins_at < former.until]
    for at_ms in sorted({*transfers, correction.until}):
        division = _divided_at(ledger, follower, period, figures, at_ms)
        if division is not None:
            position, _ = division
            group = figures.parts[max(0, position - 1)].group
            figures.parts.insert(position, Part(terms.owner, at_ms, group=group))

    for part in figures.parts:
        if not (part.enrolled_ms or part.points):
            part.owner = terms.owner_at(part.until)


def _divide_at_start(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    correction: Correction,
    period: Period,
    figures: PeriodFigures,
) -> None:
    """Divide the part in which a correction begins. The sums of the figures stay the same."""
    division = _divided_at(ledger, follower, period, figures, correction.begins_at)
    if division is None:
        return

    position, begin = division
    end = min(correction.until, period.until)
    down = spans_of(ledger.timesheet_of(follower).outages_within(begin, end))
    excused = spans_of(ledger.corrections.excused(follower.id, begin, end))
    bonuses = bonuses_in(ledger, follower.id, period, context.rules)
    bonuses = [(at_ms, points) for at_ms, points in bonuses if position_at(figures, at_ms) == position]
    early, late = divided(figures.parts[position], begin, correction.begins_at, down, excused, bonuses)
    figures.parts[position : position + 1] = [early, late]


def set_values(ledger: Ledger, context: Context, follower: Follower, values: CorrectedValues) -> None:
    """Give a follower these values from now on. Weight 0 holds only for the past."""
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


def notify_owners(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    correction: Correction,
    periods: Sequence[Period],
    withdrawal: Withdrawal | None = None,
) -> None:
    """Add a notice for each owner of that time, with or without the corrections."""
    owners = set()
    if correction.values and correction.values.owner:
        owners.add(correction.values.owner)

    tally = Tally.of(follower, ledger.periods)
    terms = ledger.terms.of(follower.id)
    records = ledger.corrections.of(follower.id)
    for period in periods:
        measured = tally.figures(period, terms)
        figures = corrected(measured, period, records) if records else measured
        for part in measured.parts + figures.parts:
            if part.until > correction.begins_at:
                owners.add(part.owner)

    by_email = {ledger.owners[owner].email: owner for owner in sorted(owners) if owner in ledger.owners}
    for email in sorted(by_email.keys() - {""}):
        name = terms.name
        if by_email[email] != terms.owner and context.rules >= Rules.FORMER_DISPUTES:
            name = ""  # a former owner does not learn the new name
        if context.precedes_name and correction.values and correction.values.owner:
            name = ""
        notice = CorrectedNotice(follower.id, name, max(correction.begins_at, periods[0].begins_at))
        details = _details_for(by_email[email], correction, withdrawal)
        ledger.notices.announce(context, notice, to=email, details=details)


def _details_for(owner: str, correction: Correction, withdrawal: Withdrawal | None) -> NoticeDetails:
    """They name no other owner, because OWNER ERASE would not find that name."""
    change = PayChange.POINTS if correction.points else PayChange.EXCUSE
    values = ""
    if correction.values:
        change = PayChange.CORRECTION
        values = correction.values.in_words(lambda new: "is you" if new == owner else "is somebody else")
    return NoticeDetails(
        owner=owner,
        change=str(change),
        values=values,
        until=correction.until,
        reason=(withdrawal or correction).reason,
        is_undo=withdrawal is not None,
    )
