"""Decides since when an owner's account counts as changed. A change and its undo cancel out."""

from __future__ import annotations

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import ActKind
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def account_changed_at(ledger: Ledger, context: Context, owner_id: str) -> int | None:
    """Return Owner.account_changed_at, after a change that the audit trail already has."""
    if context.act_kind != ActKind.UNDO or context.rules < Rules.UNDONE_ACCOUNTS:
        return context.at_ms

    standing: list[AuditEntry] = []
    for entry in ledger.audit_trail.accounts_of(owner_id):
        if standing and _cancels(ledger, entry, standing[-1]):
            standing.pop()
        else:
            standing.append(entry)
    return standing[-1].at if standing else None


def _cancels(ledger: Ledger, undo: AuditEntry, change: AuditEntry) -> bool:
    """A payout between the two has the wrong account, so the restored account is a change again."""
    if undo.act_kind != ActKind.UNDO or undo.new != change.old:
        return False
    payouts = (record for record in ledger.payout_records.values() if record.undone_at is None)
    return not any(change.at <= (record.begun_at or 0) <= undo.at for record in payouts)
