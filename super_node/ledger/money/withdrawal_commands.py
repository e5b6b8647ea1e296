"""FLEET WITHDRAW undoes a follower's correction, excuse or adjustment of points.

It leaves the time that a standing payout includes (paid_time.py). Once that payout is undone, the same
command withdraws the rest.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

import msgspec
from msgspec.structs import replace

from super_node.commands import OK, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import Reason
from super_node.ledger.enrollment import admission, request_commands, transfers
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.field_types import LAST_MS, MAX_LONG, Spans
from super_node.ledger.measurement.uptime import without
from super_node.ledger.money import booking, cuts, excuse_commands, group_excuses, heirs
from super_node.ledger.money.corrected_figures import corrected, reverted_terms
from super_node.ledger.money.correction_commands import (
    WORK,
    correcting,
    cut_now,
    is_steady,
    notify_owners,
    pay_terms,
    set_values,
)
from super_node.ledger.money.corrections import (
    CorrectedValues,
    Correction,
    Withdrawal,
    WithdrawnKind,
    outages_without,
    spans_of,
)
from super_node.ledger.money.excuse_commands import CorrectionId
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.paid_time import PaidTime
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.points.claims import Adjustment, key
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_INCLUDED = "ERR a payout already includes it: take that payout back first"


@correcting(
    "FLEET WITHDRAW id name reason",
    help="Withdraws a follower's excuse, correction or adjustment of points, as far as no payout includes it",
)
def withdraw(
    ledger: Ledger, context: Context, correction_id: CorrectionId, raw_name: bytes, reason: Reason
) -> Reply:
    """A retry is OK again."""
    follower = ledger.known(arguments.follower_id(raw_name))
    record = _known_record(ledger, context, follower, correction_id)
    if record.withdrawal and context.rules < Rules.FULL_WITHDRAWALS:
        return OK

    final = PaidTime(ledger, context.rules).including(follower, record)
    spans = tuple(without(record.in_force, final))
    if not spans and record.withdrawal:
        return OK
    if not spans:
        raise RefusedError(_INCLUDED)
    if record.values:
        _require_no_dependent(ledger, context, follower, record, spans)

    withdrawal = _new_withdrawal(context, reason, record.begins_at, tuple(without(record.in_force, spans)))
    if record.outages:
        _withdraw_excuse(ledger, context, follower, record, withdrawal)
    else:
        records = _records_after(ledger, follower, record, withdrawal, WithdrawnKind.CORRECTION)
        group_excuses.require_same_excuses(ledger, context, follower, record, records)
        heir_changes = heirs.heir_changes(ledger, context, follower.id, records)

        periods = ledger.periods.overlapping(spans)
        notify_owners(ledger, context, follower, record, periods, withdrawal)
        kind = WithdrawnKind.ADJUSTMENT if record.points else WithdrawnKind.CORRECTION
        _keep(ledger, context, follower, record, withdrawal, kind)
        _mark_corrected(ledger, context, spans)
        heirs.move_to_heirs(ledger, context, follower.id, heir_changes, reason)
    return OK


def _records_after(
    ledger: Ledger, follower: Follower, record: Correction, withdrawal: Withdrawal, kind: WithdrawnKind
) -> list[Correction]:
    """Return the records that a follower would have after a withdrawal."""
    withdrawn = record.withdrawn(withdrawal, kind)
    return [withdrawn if other is record else other for other in ledger.corrections.of(follower.id)]


def _known_record(ledger: Ledger, context: Context, follower: Follower, record_id: str) -> Correction:
    record = ledger.corrections.find(follower.id, record_id)
    if record is not None:
        return record

    adjustment = ledger.adjustments.get(key(follower.id, record_id))
    if (
        adjustment
        and context.rules >= Rules.FULL_WITHDRAWALS
        and _is_in_a_period(ledger, follower, adjustment)
    ):
        return adjustment_record(adjustment)
    raise RefusedError(f"ERR {follower.id} has no excuse or correction '{record_id}' on record")


def _is_in_a_period(ledger: Ledger, follower: Follower, adjustment: Adjustment) -> bool:
    if follower.kind != OUTSIDE or not adjustment.amount:
        return False
    return adjustment.at >= ledger.periods.points_from and ledger.periods.running(adjustment.at) is not None


def adjustment_record(adjustment: Adjustment) -> Correction:
    """Return the record of an adjustment of points. Only the audit trail has its user."""
    at_ms = adjustment.at
    return Correction(adjustment.id, at_ms, "", adjustment.reason, at_ms, at_ms + 1, points=adjustment.amount)


def _new_withdrawal(context: Context, reason: str, begin: int, stays: Spans) -> Withdrawal:
    """Return the withdrawal of all time from `begin` on, except the spans that stay."""
    begins_at, _ = next(without([(begin, LAST_MS)], stays))
    kept = tuple(without(stays, [(0, begins_at)]))
    return Withdrawal(context.at_ms, context.actor.user, reason, begins_at, kept)


def store_withdrawal(
    ledger: Ledger, name: str, record: Correction, withdrawal: Withdrawal, kind: WithdrawnKind
) -> None:
    """Add a new or restored withdrawal to a follower's record."""
    if kind == WithdrawnKind.ADJUSTMENT:
        ledger.corrections.add(name, record.withdrawn(withdrawal, kind), ledger.periods)
    else:
        ledger.corrections.update(name, record, record.withdrawn(withdrawal, kind))


def _keep(
    ledger: Ledger,
    context: Context,
    follower: Follower,
    record: Correction,
    withdrawal: Withdrawal,
    kind: WithdrawnKind,
) -> None:
    """Store and audit a withdrawal."""
    store_withdrawal(ledger, follower.id, record, withdrawal, kind)
    ledger.events.worked_on += WORK

    details: dict[str, Any] = {"id": record.id, "until": record.until, **msgspec.to_builtins(withdrawal)}
    details["kind"] = kind
    if kind == WithdrawnKind.SETTING:
        details["until"] = withdrawal.at
    if kind == WithdrawnKind.ADJUSTMENT:
        details["points"] = record.points
    ledger.audit(context, AuditAction.WITHDRAW, None, details, follower=follower.id)


def _mark_corrected(ledger: Ledger, context: Context, spans: Spans) -> None:
    payouts = payouts_by_period(ledger)
    for span in spans:
        unpaid = [period for period in ledger.periods.overlapping((span,)) if period.name not in payouts]
        cuts.mark_corrected(ledger, context, unpaid)


def _withdraw_excuse(
    ledger: Ledger, context: Context, follower: Follower, excuse: Correction, withdrawal: Withdrawal
) -> None:
    """Count the outages as downtime again, unless another excuse covers them."""
    outages = outages_without(excuse.outages, excuse.withdrawal.spans if excuse.withdrawal else ())
    _keep(ledger, context, follower, excuse, withdrawal, WithdrawnKind.EXCUSE)
    still_excused = ledger.corrections.excused(follower.id, excuse.begins_at, excuse.until)
    outages = outages_without(outages, spans_of(still_excused))
    if not outages:
        return

    periods = ledger.periods.overlapping(((withdrawal.begins_at, excuse.until),))
    notify_owners(ledger, context, follower, excuse, periods, withdrawal)
    excuse_commands.reinstate(ledger, context, follower, excuse.id, withdrawal.reason, outages)
    request_commands.reject_after_all(ledger, context, excuse.id, withdrawal.reason)


def _require_no_dependent(
    ledger: Ledger, context: Context, follower: Follower, correction: Correction, spans: Spans
) -> None:
    """Refuse if a later correction has divided a part that only this correction has made steady."""
    records = ledger.corrections.of(follower.id)
    for later in records[records.index(correction) + 1 :]:
        start = later.begins_at
        is_inside = any(begin < start < end for begin, end in spans)
        is_in_force = any(begin == start for begin, _ in later.in_force)
        has_divided = later.values and not later.is_undo and start not in ledger.periods.ends
        if not (has_divided and is_inside and is_in_force):
            continue
        if context.rules < Rules.FULL_WITHDRAWALS:
            raise RefusedError(f"ERR the later correction '{later.reason}' builds on it: withdraw that first")
        if not _is_steady_without(ledger, follower, correction, start):
            raise RefusedError(f"ERR the later correction '{later.id}' builds on it: withdraw that first")


def _is_steady_without(ledger: Ledger, follower: Follower, correction: Correction, until: int) -> bool:
    """Whether the part that ends at this moment is steady without one of the corrections."""
    period = ledger.periods.in_order[ledger.periods.number_at(until)]
    others = [record for record in ledger.corrections.of(follower.id) if record is not correction]
    enrolled_since = ledger.corrections.enrolled_since(follower.id, ledger.timesheet_of(follower))

    begin = max(period.begins_at, enrolled_since)
    for part in corrected(PeriodReader(ledger, period).measured(follower), period, others).parts:
        if part.until == until:
            return is_steady(part, begin)
        begin = part.until
    return True


# --- The settings of a correction


@correcting(
    "FLEET REVERT id name reason",
    granted_with="fleet|correct",
    help="Withdraws the values that a correction has set from its moment on, except in paid periods",
)
def revert(
    ledger: Ledger, context: Context, correction_id: CorrectionId, raw_name: bytes, reason: Reason
) -> Reply:
    """A value that was changed again since the correction stays. A retry is OK again."""
    follower = ledger.known(arguments.follower_id(raw_name))
    record = _known_record(ledger, context, follower, correction_id)
    _require_revertible(ledger, context, follower, record)

    earlier = record.reversal
    final = PaidTime(ledger, context.rules).final_periods(record.settings_from, context.at_ms, record.at)
    stays = tuple(without(final, earlier.spans if earlier else ()))
    begin = max(record.settings_from, ledger.periods.in_order[0].begins_at)
    reversal = _new_withdrawal(context, reason, begin, stays)
    if earlier:
        reversal = replace(reversal, at=earlier.at)
    records = _records_after(ledger, follower, record, reversal, WithdrawnKind.SETTING)
    group_excuses.require_same_excuses(ledger, context, follower, record, records)

    if earlier is None:
        cut_now(ledger, context, follower)
        _keep(ledger, context, follower, record, reversal, WithdrawnKind.SETTING)
        _reset_terms(ledger, context, follower)
    elif reversal.spans != earlier.spans:
        _keep(ledger, context, follower, record, reversal, WithdrawnKind.SETTING)
    _mark_corrected(ledger, context, tuple(without(reversal.spans, earlier.spans if earlier else ())))

    if heir := record.heir:
        _return_balances(ledger, context, follower, heir, (record.at, reversal.at), reason)
    return OK


def _require_revertible(ledger: Ledger, context: Context, follower: Follower, record: Correction) -> None:
    if record.replaced is None:
        raise RefusedError(f"ERR no settings of '{record.id}' are on record: enter a new correction")
    if ledger.periods.running(context.at_ms) is None:
        raise RefusedError("BUSY the running period is not planned yet: try again")

    terms = ledger.terms.of(follower.id)
    transfers.require_room(terms)

    if heir := record.heir:
        booking.require_current(ledger)
        booking.require_no_unfinished_payout(ledger)
        if terms.owner != heir and not record.reversal:
            raise RefusedError(f"ERR {follower.id} has got another owner since: undo that transfer first")


def _reset_terms(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Give the follower the terms that it would have without the reversed corrections."""
    terms = reverted_terms(pay_terms(ledger, follower), ledger.corrections.of(follower.id), context.at_ms)
    set_values(ledger, context, follower, CorrectedValues(terms.weight, terms.group, terms.owner))
    if not terms.enrolled:
        admission.retire(ledger, context, follower)

    period = ledger.periods.in_order[ledger.periods.number_at(context.at_ms)]
    cuts.begin_part(ledger, context, follower, period, context.at_ms)


def _return_balances(
    ledger: Ledger, context: Context, follower: Follower, heir: str, span: tuple[int, int], reason: str
) -> None:
    """Move back the follower's balances that have passed to the heir in a span, as far as they are unpaid."""
    since_ms, until_ms = span
    books = ledger.books
    payee = UNOWNED + follower.id
    passed = Counter[str]()  # by currency
    first_serial = MAX_LONG
    for transaction, entry in books.entries_of(payee, 0, MAX_LONG):
        if transaction.at < since_ms or (transaction.at > until_ms and entry.lowers_owed):
            continue
        is_automatic = transaction.action == JournalAction.MOVE and not transaction.key
        if is_automatic and heirs.counterpart(transaction.entries(), payee) == heir:
            passed[transaction.currency] -= entry.owed_units
            first_serial = min(first_serial, transaction.serial)

    for book in books.payouts.values():
        if book.opened.serial > first_serial and heir in book.payments and not book.undone:
            del passed[book.opened.currency]

    for currency in passed:
        units = min(passed[currency], books.owed(heir, currency))
        if units > 0:
            decimals = books.decimals[currency]
            entries = booking.move_entries(heir, payee, units, decimals)
            booking.post_transaction(
                ledger,
                context,
                JournalAction.MOVE,
                entries,
                currency=currency,
                decimals=decimals,
                reason=reason,
            )
            booking.pass_to_owners(ledger, context, currency, [payee])
