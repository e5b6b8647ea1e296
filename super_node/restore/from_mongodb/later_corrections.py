"""Recovers the records of the corrections, excuses and withdrawals that were made after a backup."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.money.corrections import Correction, Withdrawal, WithdrawnKind
from super_node.ledger.money.excuse_commands import keep_excuse, new_excuse
from super_node.ledger.money.withdrawal_commands import adjustment_record, store_withdrawal
from super_node.ledger.points.claims import key
from super_node.ledger.state import Ledger


def take_corrections(ledger: Ledger, audit: Sequence[AuditEntry], rows: Sequence[ExcuseRow]) -> None:
    """The audit trail has every record in order, but only `corrections` has an excuse's outages."""
    excuses = {}
    for row in rows:
        if row.spans and row.outages:
            excuses[row.node, row.id] = row

    for entry in audit:
        name = entry.follower or ""
        if name not in ledger.followers.by_id:
            continue
        if entry.action in (AuditAction.CORRECT, AuditAction.EXCUSE_AGAIN):
            ledger.corrections.add(name, msgspec.json.decode(entry.new, type=Correction), ledger.periods)
        elif entry.action == AuditAction.WITHDRAW:
            _take_withdrawal(ledger, name, msgspec.json.decode(entry.new))
        elif entry.action == AuditAction.EXCUSE:
            excuse = excuses.get((name, msgspec.json.decode(entry.new)["id"]))
            if excuse is not None:
                keep_excuse(ledger, excuse, entry.user)


def _take_withdrawal(ledger: Ledger, name: str, details: dict[str, Any]) -> None:
    kind = WithdrawnKind(details["kind"])
    record = ledger.corrections.find(name, details["id"])
    adjustment = ledger.adjustments.get(key(name, details["id"]))
    if adjustment and kind == WithdrawnKind.ADJUSTMENT:
        record = adjustment_record(adjustment)
    if record is not None:
        store_withdrawal(ledger, name, record, msgspec.convert(details, Withdrawal), kind)


def keep_excuse_id(ledger: Ledger, entry: AuditEntry) -> None:
    """Keep the id of a later FLEET EXCUSE taken. A retry begins again, and finds what is not excused yet."""
    name = entry.follower or ""
    if name and name not in ledger.followers.by_id:
        return

    excuse = msgspec.json.decode(entry.new)
    window = (excuse["from"], excuse["until"])
    typed = b"%d %d" % window
    ledger.excuses[excuse["id"]] = new_excuse(
        ledger, window, typed, excuse["reason"], name, excuse["group"] or ""
    )
