"""Recovers the records of the corrections, excuses and withdrawals that were made after a backup."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.measurement.correction_commands import keep_excuse
from super_node.ledger.measurement.corrections import CorrectionRow
from super_node.ledger.money.amendments import CORRECTED, EXCUSED_AGAIN, WITHDRAWN, Amendment, Withdrawal
from super_node.ledger.state import Ledger


def take_amendments(ledger: Ledger, audit: Sequence[AuditEntry], rows: Sequence[CorrectionRow]) -> None:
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
            ledger.amendments.add(name, msgspec.json.decode(entry.new, type=Amendment), ledger.periods)
        elif entry.action == WITHDRAWN:
            if amendment := ledger.amendments.find(name, its_id):
                ledger.amendments.withdraw(name, amendment, msgspec.json.decode(entry.new, type=Withdrawal))
        elif row := excuses.get((name, its_id)):
            keep_excuse(ledger, row, entry.user)
