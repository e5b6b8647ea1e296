"""Changes a follower's terms, such as its owner, its weight or its health check."""

from __future__ import annotations

from typing import Any

import msgspec

from super_node.ledger import timekeeping
from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.replaced import FormerCheck
from super_node.ledger.enrollment.terms import Terms, audited, hides_a_part
from super_node.ledger.measurement import first_reports
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.money import cuts
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def set_terms(ledger: Ledger, context: Context, follower: Follower, **changes: Any) -> None:
    """Change these fields of the follower's terms, and record each change in the audit trail."""
    before = ledger.terms.of(follower.id)
    for field, new_value in changes.items():
        old_value = getattr(before, field)
        if new_value != old_value:
            unset = follower.id if field == "name" else None
            old = audited(old_value) or unset
            new = audited(new_value) or unset
            ledger.audit(context, AuditAction(field), old, new, follower=follower.id)
            if field == "check" and old_value:
                _keep_for_undo(ledger, context, follower, old_value)

    put_terms(ledger, context, follower, **changes)
    has_lost_check = before.check and not ledger.terms.of(follower.id).check
    if has_lost_check and context.rules >= Rules.AWAITED_REPORTS:
        first_reports.await_report(ledger, context, follower)


def _keep_for_undo(ledger: Ledger, context: Context, follower: Follower, check: Check) -> None:
    """Keep the check that a sheet or a form has just replaced, unless the audit entry has all of it."""
    is_undoable = context.act_kind in (ActKind.SHEET, ActKind.FORM)
    if is_undoable and context.rules >= Rules.KEPT_FOR_UNDO and hides_a_part(audited(check)):
        ledger.replaced.keep_check(follower.id, FormerCheck(ledger.audit_trail.newest, check))


def put_first_terms(ledger: Ledger, context: Context, follower: Follower, **fields: Any) -> None:
    """Do what put_terms does, for a follower that has just been added and so has no time to cut."""
    terms = _changed_terms(ledger, context, follower, fields)
    if terms is not None:
        _store(ledger, terms)


def put_terms(ledger: Ledger, context: Context, follower: Follower, **changes: Any) -> None:
    """Change these fields of the follower's terms, from the next interval on. The caller records that."""
    terms = _changed_terms(ledger, context, follower, changes)
    if terms is None:
        return

    before = ledger.terms.of(follower.id)
    is_regrouped = terms.group != before.group and context.rules >= Rules.BOOKS
    if is_regrouped and context.rules >= Rules.LATE_WINDOWS:
        _count_windows(ledger, context, follower)

    affects_pay = is_regrouped or terms.owner != before.owner or terms.weight != before.weight
    if affects_pay and ledger.periods.in_order:
        if context.rules >= Rules.WEIGHTS_IN_TIME:
            timekeeping.count_before_new_terms(ledger, context, follower)
        timekeeping.cut_running(ledger, context, follower)
        if terms.weight != before.weight:
            cuts.end_corrected_weight(ledger, context, follower)

    _store(ledger, terms)


def _count_windows(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Count the follower's time up to now if it includes a window, which its next group may not have."""
    if ledger.terms.away_between(follower.id, ledger.timesheet_of(follower).until, context.at_ms):
        timekeeping.count_until_now(ledger, context, follower)
        timekeeping.note_change(ledger, context, follower)


def _changed_terms(
    ledger: Ledger, context: Context, follower: Follower, changes: dict[str, Any]
) -> Terms | None:
    """Return the follower's terms with these changes, or None if no field differs."""
    before = ledger.terms.of(follower.id)
    if all(getattr(before, field) == value for field, value in changes.items()):
        return None
    return msgspec.structs.replace(before, node=follower.id, applied_index=context.index, **changes)


def _store(ledger: Ledger, terms: Terms) -> None:
    ledger.terms.put(terms)
    ledger.outbox.add_terms(terms)
