"""Reads the changes of a service's weight, group, owner and enrollment from audit entries."""

from __future__ import annotations

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations.service_history import term_change
from super_node.runtime.wording import owner_label


def can_be_corrected(entry: ListedAuditEntry) -> bool:
    """Whether a correction can restore the value from before an entry."""
    return term_change(entry) is not None


def corrected_value(values: CorrectedValues, entry: ListedAuditEntry) -> int | str | None:
    """Return a correction's weight, group or owner, whichever an audit entry has changed; or else None."""
    match entry.action:
        case AuditAction.WEIGHT:
            return values.weight
        case AuditAction.GROUP:
            return values.group
        case AuditAction.OWNER:
            return values.owner
    return None


def old_and_new(entry: ListedAuditEntry) -> tuple[str, str]:
    """Return the weight, group or owner before and after a change, for a sentence."""
    label = owner_label if entry.action == AuditAction.OWNER else str
    old = label(entry.old) if entry.old else "none"
    new = label(entry.new) if entry.new else "none"
    return old, new


def change_in_words(entry: ListedAuditEntry) -> str:
    """Return a change that can be corrected, as in "weight 11, was 1"."""
    match entry.action:
        case AuditAction.RETIRE:
            return "retired"
        case AuditAction.ADD:
            return "added"
        case AuditAction.ENROLL | AuditAction.PARDON:
            return "enrolled again"
    old, new = old_and_new(entry)
    return f"{entry.action} {new}, was {old}"
