"""FLEET CORRECT changes what a follower counts for in unpaid periods. FLEET WITHDRAW takes back a correction
or an excuse. Both are for one follower, so that each entry is small; many followers can share an id.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import pairwise

import msgspec

from super_node.commands import OK, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments, times
from super_node.ledger.enrollment import owner_commands, request_commands, roster
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.services import MAX_WEIGHT
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement import excuse_commands
from super_node.ledger.money import corrections
from super_node.ledger.money.corrections import MAX_KEPT, Correction, Values, Withdrawal
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.money.tally import Figures, Part, Tally
from super_node.ledger.notification import notices
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_WORK = 10  # of a command in each period, in followers of an interval

_admin = partial(
    command, kind=WRITE, on=Ledger, group="fleet", admin=True, nested=False, rules=Rules.DRAFT_PERIODS
)


@_admin(
    "FLEET CORRECT id name period reason [FROM time] [WEIGHT n] [GROUP text] [OWNER owner] [ENROLLED] "
    "[ONWARD]",
    words=(6, 16),
    help="Corrects a follower's weight, group, owner or enrollment in an unpaid period, once per id",
)
def correct(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Everything is validated before anything changes."""
    follower, correction, is_onward = parse_correction(ledger, context, words)
    if is_recorded(ledger, follower, correction):
        return OK
    periods = ledger.periods.overlapping(((correction.begins_at, correction.until),))
    if correction.begins_at >= correction.until or not periods:
        return OK  # the follower was added after that time
    require_correctable(ledger, follower, correction)
    require_divisible(ledger, follower, correction, PeriodReader(ledger, periods[0]).measured(follower))
    if is_onward:
        _set_terms(ledger, context, follower, correction.values or Values())
    ledger.count_time(follower, context)
    ledger.changed(follower, context)
    ledger.cut_running(follower, context)
    tally, terms = Tally.of(follower, ledger.periods), ledger.terms.of(follower.id)
    for period in periods:
        figures = aligned(ledger, follower, correction, period, tally.figures(period, terms))
        if correction.until < period.until:  # later time must not join a corrected part
            figures.parts.append(Part(terms.owner, correction.until, group=terms.group))
        tally.keep(period, figures)
    ledger.keep_tally(follower, context, tally, periods)
    ledger.mark_corrected(periods, context)
    ledger.events.worked_on += _WORK * len(periods)
    _notify(ledger, context, follower, correction, periods)
    ledger.corrections.add(follower.id, correction, ledger.periods)
    ledger.audit(context, corrections.CORRECTED, None, correction, follower=follower.id)
    return OK


def parse_correction(ledger: Ledger, context: Context, words: Words) -> tuple[Follower, Correction, bool]:
    """Return what FLEET CORRECT asks for, and whether it also holds from now on. Raises RefusedError."""
    its_id, reason = arguments.claim_id(words[2], "correction"), arguments.reason(words[5])
    follower = ledger.known(arguments.outside_id(words[3]))
    period = readable_period(ledger, context, words[4])
    given = arguments.options(words[6:], ("from", "weight", "group", "owner"), ("enrolled", "onward"))
    values = Values(
        context.whole(given["weight"], "weight", 0, MAX_WEIGHT) if "weight" in given else None,
        arguments.label(given["group"], "the group") if "group" in given else None,
        owner_commands.known_owner(ledger, given["owner"]) if "owner" in given else None,
        "enrolled" in given,
    )
    if values == Values():
        raise RefusedError("ERR there is nothing to correct: give WEIGHT, GROUP, OWNER or ENROLLED")
    begins_at = times.moment(given["from"], context) if "from" in given else period.begins_at
    if not period.begins_at <= begins_at < min(period.until, context.at_ms):
        raise RefusedError(f"ERR the start must be in the past, and within period {period.name}")
    begins_at = max(begins_at, ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower)))
    is_onward = "onward" in given or context.at_ms < period.until
    until = context.at_ms if is_onward else period.until
    weight = ledger.terms.of(follower.id).weight
    user = context.actor.user
    return (
        follower,
        Correction(its_id, context.at_ms, user, reason, begins_at, until, values, weight),
        is_onward,
    )


def is_recorded(ledger: Ledger, follower: Follower, wanted: Correction) -> bool:
    """Whether a correction is a retry. Raises RefusedError if its id is taken."""
    known = ledger.corrections.find(follower.id, wanted.id)
    if known is None and wanted.id not in ledger.excuses:
        return False
    number_at = ledger.periods.number_at
    is_same_period = known is not None and number_at(known.begins_at) == number_at(wanted.begins_at)
    if known is None or known.withdrawal or known.values != wanted.values or not is_same_period:
        raise RefusedError(f"ERR the id '{wanted.id}' was used for another correction: take a new id")
    return True


def require_correctable(ledger: Ledger, follower: Follower, correction: Correction) -> None:
    """Raise RefusedError if a period has a payout, or if the follower has no room for a correction."""
    payouts = payouts_by_period(ledger)
    for period in ledger.periods.overlapping(((correction.begins_at, correction.until),)):
        if period.name in payouts:
            raise RefusedError(
                f"ERR period {period.name} has the payout '{payouts[period.name].name}': take that payout "
                "back first, or enter a bonus and a deduction"
            )
    kept = ledger.corrections.unexpired(follower.id, ledger.periods)
    if sum(each.values is not None for each in kept) >= MAX_KEPT:
        raise RefusedError(f"ERR {follower.id} has {MAX_KEPT} corrections: enter a bonus or a deduction")


def _divided_at(
    ledger: Ledger, follower: Follower, period: Period, figures: Figures, at_ms: int
) -> tuple[int, int] | None:
    """Return the position and the start of the part that has this moment inside it."""
    since = ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower))
    bounds = pairwise([max(period.begins_at, since), *(each.until for each in figures.parts)])
    return next(((at, begin) for at, (begin, end) in enumerate(bounds) if begin < at_ms < end), None)


def require_divisible(ledger: Ledger, follower: Follower, correction: Correction, figures: Figures) -> None:
    """Raise RefusedError if a period's figures do not tell what came before the correction's start."""
    period, at_ms = ledger.periods.named(figures.period), correction.begins_at
    if period is None or (found := _divided_at(ledger, follower, period, figures, at_ms)) is None:
        return
    position, begin = found
    part = corrections.corrected(figures, period, ledger.corrections.of(follower.id)).parts[position]
    timesheet = ledger.timesheet_of(follower)
    if part.down_ms and timesheet.may_lack_outages_after(at_ms, timesheet.past_spans()):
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
    ledger: Ledger, follower: Follower, correction: Correction, period: Period, figures: Figures
) -> Figures:
    """Return figures with the same sums, whose parts begin and end where the correction does."""
    parts, end = [*figures.parts], min(correction.until, period.until)
    terms = ledger.terms.of(follower.id)
    if not parts:
        parts = [Part(terms.owner_at(end), end, group=terms.group)]
    elif parts[-1].until < end:
        parts.append(Part(parts[-1].owner, end, group=parts[-1].group))
    figures = Figures(figures.period, figures.gained_before, parts)
    if found := _divided_at(ledger, follower, period, figures, correction.begins_at):
        at, begin = found
        down = tuple(each[:2] for each in ledger.timesheet_of(follower).outages_within(begin, end))
        excused = tuple(each[:2] for each in ledger.corrections.excused(follower.id, begin, end))
        parts[at : at + 1] = corrections.divided(parts[at], begin, correction.begins_at, down, excused)
    return figures


def _set_terms(ledger: Ledger, context: Context, follower: Follower, values: Values) -> None:
    """A correction that reaches the present also holds from now on. Weight 0 holds only for the past."""
    words = ["FOLLOWER", "SET", follower.id]
    if values.enrolled and ledger.timesheet_of(follower).retired:
        words.append("ENROLL")
    for option, value in (
        ("WEIGHT", values.weight or None),
        ("GROUP", values.group),
        ("OWNER", values.owner),
    ):
        if value is not None:
            words += [option, str(value)]
    roster.set_follower(ledger, context, [each.encode() for each in words])


def _notify(
    ledger: Ledger, context: Context, follower: Follower, correction: Correction, periods: Sequence[Period]
) -> None:
    """Add a notice for each owner of that time, with or without the corrections."""
    owners = {correction.values.owner} if correction.values and correction.values.owner else set()
    tally, terms = Tally.of(follower, ledger.periods), ledger.terms.of(follower.id)
    for period in periods:
        measured = tally.figures(period, terms)
        parts = (
            measured.parts + corrections.corrected(measured, period, ledger.corrections.of(follower.id)).parts
        )
        owners.update(each.owner for each in parts if each.until > correction.begins_at)
    for email in sorted({ledger.owners[each].email for each in owners if each in ledger.owners} - {""}):
        since = max(correction.begins_at, periods[0].begins_at)
        ledger.notices.add(context, notices.CORRECTED, follower.id, since, text=terms.name, to=email)


# --- Withdrawals


@_admin(
    "FLEET WITHDRAW id name reason",
    words=5,
    help="Withdraws a follower's excuse or correction, for the periods that no payout has paid with it",
)
def withdraw(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A retry is OK again."""
    follower, correction, withdrawal = parse_withdrawal(ledger, context, words)
    if withdrawal is None:
        return OK
    outages = ledger.corrections.uncovered(follower.id, correction, withdrawal.begins_at)
    periods = ledger.periods.overlapping(((withdrawal.begins_at, correction.until),))
    if outages or correction.values:
        _notify(ledger, context, follower, correction, periods)
    ledger.corrections.withdraw(follower.id, correction, withdrawal)
    ledger.events.worked_on += _WORK
    shown = {"id": correction.id, "until": correction.until, **msgspec.to_builtins(withdrawal)}
    shown["kind"] = "excuse" if correction.outages else "correction"
    ledger.audit(context, corrections.WITHDRAWN, None, shown, follower=follower.id)
    if outages:
        excuse_commands.reinstate(ledger, context, follower, correction.id, withdrawal.reason, outages)
        request_commands.reject_after_all(ledger, context, correction.id, withdrawal.reason)
    if correction.values:
        ledger.mark_corrected(periods, context)
    return OK


def parse_withdrawal(
    ledger: Ledger, context: Context, words: Words
) -> tuple[Follower, Correction, Withdrawal | None]:
    """Return what FLEET WITHDRAW asks for. A retry has no withdrawal. Raises RefusedError."""
    its_id, reason = arguments.claim_id(words[2], "correction"), arguments.reason(words[4])
    follower = ledger.known(arguments.follower_id(words[3]))
    correction = ledger.corrections.find(follower.id, its_id)
    if correction is None:
        raise RefusedError(f"ERR {follower.id} has no excuse or correction '{its_id}' on record")
    if correction.withdrawal:
        return follower, correction, None
    begins_at = Payouts(ledger).unpaid_from(correction)
    if begins_at >= correction.until:
        raise RefusedError("ERR a payout already includes it: take that payout back first")
    records = ledger.corrections.of(follower.id)
    for later in records[records.index(correction) + 1 :] if correction.values else ():
        # The later correction may have divided a part that only this correction has made steady.
        is_inside = begins_at < later.begins_at < min(correction.until, later.counts_until)
        if later.values and is_inside and later.begins_at not in ledger.periods.ends:
            raise RefusedError(f"ERR the later correction '{later.reason}' builds on it: withdraw that first")
    return follower, correction, Withdrawal(context.at_ms, context.actor.user, reason, begins_at)


class Payouts:
    """What the payouts have settled, for as long as the ledger does not change."""

    def __init__(self, ledger: Ledger) -> None:
        self._periods, self._by_period = ledger.periods, payouts_by_period(ledger)
        self._settled_at = 0  # a payout may have the back pay for an excuse up to this moment
        for each in ledger.payout_records.values():
            result = each.of_period
            if result is None or each.undone_at is not None:
                continue
            if result.period or result.totals is None or not is_zero(result.totals.back_pay):
                self._settled_at = max(self._settled_at, each.complete_at or LAST_MS)

    def unpaid_from(self, correction: Correction) -> int:
        """Return the moment from which no payout includes a correction or an excuse."""
        begins_at, periods = correction.begins_at, self._periods
        first, last = periods.number_at(begins_at), periods.number_at(correction.until - 1)
        for period in periods.in_order[first : last + 1]:
            if period.expired_at or (period.name in self._by_period and correction.at <= self._settled_at):
                begins_at = period.until
        return begins_at
