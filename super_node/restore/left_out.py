"""Accounts for the log entries that a restore leaves out, because MongoDB has another continuation.

A cluster that has returned to an older state can pay before it finds its later history. That money has left
the bank, so the restore deducts it from the owners' balances. A deduction is right whether or not MongoDB's
history has paid the same amount. Every other change is only listed, for the operator to repeat.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.owner_commands import change_owner
from super_node.ledger.money import book_commands, doubts
from super_node.ledger.money.books import BookedPayment
from super_node.ledger.money.journal import LEFT_OUT, Transaction
from super_node.ledger.money.journal_kinds import JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.claims import PayoutRecord
from super_node.ledger.projection import unprojected_payouts
from super_node.ledger.state import Context, Ledger
from super_node.runtime.formatting import utc_minute
from super_node.runtime.rules import Rules

_NOT_TO_REPEAT = (
    *(AuditAction.PAYOUT, AuditAction.PAYOUT_APPROVE, AuditAction.PAYOUT_TOKEN, AuditAction.PAYOUT_EXPORT),
    *(AuditAction.PAYOUT_REPEAT, AuditAction.PAYOUT_POOL, AuditAction.PAYOUT_PLAN),
    *(AuditAction.SUPERSEDED, AuditAction.USER_LINK, AuditAction.USER_LOGOUT),
)


class Deduction(msgspec.Struct, frozen=True):
    """A payment that only the left-out entries have. id: for `money undo`."""

    payout: str
    owner: str
    amount: str
    currency: str
    id: str


class LeftOut(msgspec.Struct, frozen=True):
    """What the left-out entries had, and the restored ledger lacks.

    not_deducted: the payouts with points or with payments that are not deducted. changes: one line each."""

    deductions: tuple[Deduction, ...] = ()
    not_deducted: tuple[str, ...] = ()
    changes: tuple[str, ...] = ()


class Unprojected(NamedTuple):
    """The part of a ledger that MongoDB may lack."""

    records: dict[str, PayoutRecord]
    payments: list[BookedPayment]
    audit: list[AuditEntry]

    @classmethod
    def of(cls, ledger: Ledger) -> Unprojected:
        """Collect it before the ledger is replaced by an earlier state."""
        records = {name: ledger.payout_records[name] for name in unprojected_payouts(ledger)}
        payments = [payment for payment in ledger.books.payments if payment.payout in records]
        projected_index = ledger.outbox.projected_index
        audit = [entry for entry in ledger.audit_trail.entries if entry.applied_index > projected_index]
        return cls(records, payments, audit)


def settle(ledger: Ledger, context: Context, unprojected: Unprojected) -> LeftOut:
    """Deduct the payments that the restored ledger lacks, and return all that it lacks."""
    changes = _changes(ledger, unprojected.audit)
    lacking = {name for name, record in unprojected.records.items() if not _has_payout(ledger, record)}
    not_deducted = {name for name in lacking if unprojected.records[name].of_period is None}

    deductions = []
    for payment in unprojected.payments:
        kept = None if payment.payout in lacking else _counterpart(ledger, payment)
        if kept is None and payment.state == PaymentState.DUE:  # it may have been paid by hand
            not_deducted.add(payment.payout)
        if not payment.state.is_sent:
            continue

        if kept is None or _is_sent_although_cancelled(payment, kept):
            if deduction := _deduct(ledger, context, payment):
                deductions.append(deduction)
            else:
                not_deducted.add(payment.payout)
        elif kept.state == PaymentState.DUE:
            doubts.record_doubt(
                ledger, context, JournalEntryKind.MAYBE_SENT, [kept.owner], payout=kept.payout
            )
    return LeftOut(tuple(deductions), tuple(sorted(not_deducted)), changes)


def _has_payout(ledger: Ledger, record: PayoutRecord) -> bool:
    """Both histories may have made a payout of the same name. A payout from its list has a new time."""
    kept = ledger.payout_records.get(record.name)
    if kept is None:
        return False
    return kept.of_period is None or kept.of_period.is_from_list or kept.begun_at == record.begun_at


def _counterpart(ledger: Ledger, payment: BookedPayment) -> BookedPayment | None:
    book = ledger.books.payouts.get(payment.payout)
    return book.payments.get(payment.owner) if book else None


def _is_sent_although_cancelled(payment: BookedPayment, kept: BookedPayment) -> bool:
    """Whether MongoDB's history has undone the payout, and knows nothing of this transfer."""
    return kept.state == PaymentState.CANCELLED and _sending(kept).at != _sending(payment).at


def _sending(payment: BookedPayment) -> Transaction:
    return payment.export or payment.changed


def _deduct(ledger: Ledger, context: Context, payment: BookedPayment) -> Deduction | None:
    """Return None if the books refuse the deduction."""
    if context.rules < Rules.BOOKS:
        return None

    currency = payment.changed.currency
    key = LEFT_OUT + payment.id
    reason = f"sent by payout {payment.payout}, which a restore has left out"
    try:
        if payment.owner not in ledger.owners:
            change_owner(ledger, context, payment.owner, {})
        book_commands.adjust(
            ledger, context, payment.owner, f"-{payment.amount}", currency, reason.encode(), key.encode()
        )
    except RefusedError:
        return None
    return Deduction(payment.payout, payment.owner, payment.amount, currency, key)


def _changes(ledger: Ledger, audit: list[AuditEntry]) -> tuple[str, ...]:
    """Describe the audit entries that the restored ledger lacks."""
    kept = {(entry.serial, entry.at) for entry in ledger.audit_trail.entries}
    lines = []
    for entry in audit:
        if (entry.serial, entry.at) in kept or entry.action in _NOT_TO_REPEAT:
            continue
        subject = entry.follower or entry.owner
        words = (utc_minute(entry.at), f"{entry.user}:", entry.action, subject, entry.new.decode())
        lines.append(" ".join(filter(None, words)))
    return tuple(lines)
