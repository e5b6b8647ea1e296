"""Recovers the records of the corrections, excuses and withdrawals that were made after a backup."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.measurement.excuse_commands import keep_excuse
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.money.corrections import CORRECTED, EXCUSED_AGAIN, WITHDRAWN, Correction, Withdrawal
from super_node.ledger.state import Ledger


def take_corrections(ledger: Ledger, audit: Sequence[AuditEntry], rows: Sequence[ExcuseRow]) -> None:
    """The audit trail has every record in order, but only `corrections` has an excuse's outages."""
    excuses = {(each.node, each.id): each for each in rows if each.spans and each.outages}
    for entry in audit:
        name = entry.follower or ""
        if (
            entry.action not in (CORRECTED, WITHDRAWN, EXCUSED_AGAIN, "excuse")
            or name not in ledger.followers.by_id
        ):
            continue
        its_id = msgspec.json.decode(entry.new)["id"]
        if entry.action in (CORRECTED, EXCUSED_AGAIN):
            ledger.corrections.add(name, msgspec.json.decode(entry.new, type=Correction), ledger.periods)
        elif entry.action == WITHDRAWN:
            if correction := ledger.corrections.find(name, its_id):
                ledger.corrections.withdraw(name, correction, msgspec.json.decode(entry.new, type=Withdrawal))
        elif row := excuses.get((name, its_id)):
            keep_excuse(ledger, row, entry.user)
