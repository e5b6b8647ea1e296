"""Compares where each owner's money goes with where it went in the previous payout."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.journal import as_decimal, decimals_of, exact, is_zero
from super_node.ledger.money.payments import Payment
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Change, Changes
from super_node.operations.payouts.changes.trail import authors_of
from super_node.operations.payouts.concern import ConcernCode


def of_accounts(baseline: Baseline) -> Changes:
    """Return a row for each other account or account holder, with the amount that goes there."""
    accounts = _previous_accounts(baseline)
    previous = baseline.previous
    since = (previous.begun_at or 0) if previous else 0

    changes = Changes([], [])
    for payment in baseline.payout.listed.payments:
        before = accounts.get(payment.owner)
        all_entries = baseline.trail.by_owner.get(payment.owner, [])
        if before == payment.account and not all_entries:  # nearly always
            continue

        entries = [entry for entry in all_entries if entry.action == AuditAction.OWNER_ACCOUNT]
        if previous is None and before is None:
            before = (entries[0].old or "") if entries else payment.account
        if (before or "") != payment.account:
            changes.rows.append(_other_account(payment, before, entries))
        elif _is_reverted(recent := [entry for entry in entries if entry.at >= since]):
            changes.cancelled.append(_restored(payment, "account", recent))

        if len(all_entries) > len(entries):
            _add_names(changes, payment, [entry for entry in all_entries if entry.at >= since])
    return changes


def _add_names(changes: Changes, payment: Payment, entries: Sequence[ListedAuditEntry]) -> None:
    """A payment file names the account holder, or else the owner. Only the audit trail has their past."""
    for action, field in ((AuditAction.OWNER_HOLDER, "account holder"), (AuditAction.OWNER_NAME, "name")):
        steps = [entry for entry in entries if entry.action == action and (entry.old or entry.new)]
        if _is_reverted(steps):
            changes.cancelled.append(_restored(payment, field, steps))
        elif steps:
            summary = f"{field} of {payment.name}: {steps[-1].new or 'none'}, was {steps[0].old or 'none'}"
            changes.rows.append(_row(payment, summary, payment.amount, steps))


def _previous_accounts(baseline: Baseline) -> dict[str, str]:
    """Return the accounts by owner. A changed account stays a difference until a payout has paid it."""
    accounts = {}
    for row in baseline.previous_result.payments if baseline.previous_result else ():
        if not (row.account_changed_at and is_zero(row.amount)):
            accounts[row.owner] = row.account

    for payout in reversed(baseline.latest):
        for payment in baseline.scope.payments_of(payout.name):
            if payment.state.is_sent:
                accounts[payment.owner] = payment.account
    return accounts


def _is_reverted(entries: Sequence[ListedAuditEntry]) -> bool:
    return len(entries) > 1 and entries[0].old == entries[-1].new


def _restored(payment: Payment, field: str, entries: Sequence[ListedAuditEntry]) -> Change:
    """Return the row of a value that is as before. If undos alone have restored it, it needs no attention."""
    undos = [entry for entry in entries if entry.act_kind == ActKind.UNDO]
    row = _row(payment, f"{field} of {payment.name} is as before", "0", entries)
    return replace(row, is_routine=2 * len(undos) == len(entries))


def _other_account(payment: Payment, before: str | None, entries: Sequence[ListedAuditEntry]) -> Change:
    summary = f"account of {payment.name}: {payment.account or 'none'}, "
    summary += "which the previous payout did not pay" if before is None else f"was {before or 'none'}"
    amount = payment.amount
    if not payment.account:
        amount = as_decimal(-exact(payment.amount) - exact(payment.carried), decimals_of(payment.amount))
    return _row(payment, summary, amount, entries)


def _row(payment: Payment, summary: str, amount: str, entries: Sequence[ListedAuditEntry]) -> Change:
    return Change(ConcernCode.PAYEE, summary, amount, [payment.owner], authors=authors_of(entries))
