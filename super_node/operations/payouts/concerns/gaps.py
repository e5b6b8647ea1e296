"""Adds a warning to the first payout after a long gap in the cluster's record.

A machine that has returned to a VM snapshot looks like one that was only switched off. Unless MongoDB has the
later history (ledger/lineage.py), only a person can know whether something was paid during the gap.
"""

from __future__ import annotations

from collections.abc import Iterable

from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.scope import Scope
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import moment_label

LONG_GAP_MS = 3_600_000  # a restart or an upgrade takes less
_NAMED_GAPS = 3


def of_money(scope: Scope) -> list[Concern]:
    """Return the concern about the long gaps since the latest payout of a period that was sent."""
    return _concerns(_long_gaps(scope.client), [payout for payout, _ in scope.sent if payout.period])


def of_points(client: LedgerClient) -> list[Concern]:
    """Return the concern about the long gaps since the latest payout of points or of a period."""
    long_gaps = _long_gaps(client)
    if not long_gaps:
        return []
    in_force = [payout for payout in client.reward.all_payouts() if payout.undone is None]
    return _concerns(long_gaps, [payout for payout in in_force if payout.period or not payout.pays_money])


def _long_gaps(client: LedgerClient) -> list[tuple[int, int]]:
    return [(begin, end) for begin, end in client.period.gaps() if end - begin >= LONG_GAP_MS]


def _concerns(gaps: Iterable[tuple[int, int]], payouts: Iterable[PayoutDescription]) -> list[Concern]:
    last_paid_at = max((payout.begun_at or 0 for payout in payouts), default=0)
    spans = []
    for begin, end in gaps:
        if end > last_paid_at:
            spans.append(f"from {moment_label(begin)} to {moment_label(end)}")
    if not spans:
        return []

    when = ", ".join(spans[-_NAMED_GAPS:])
    if len(spans) > _NAMED_GAPS:
        when += f", and of {counted(len(spans) - _NAMED_GAPS, 'earlier gap')}"
    text = (
        f"the cluster has no record of the time {when}. If it was only switched off, nothing is missing. If "
        "it was restored from a snapshot or a backup, a payout from that time would be paid again: check the "
        "bank's statement first"
    )
    return [Concern(ConcernCode.GAP, text)]
