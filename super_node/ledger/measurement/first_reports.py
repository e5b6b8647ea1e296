"""Excuses a service until its first report after an undo, or after its last check was removed.

`Ledger.awaited` has each such service's id, with the time from which its silence is downtime again.
"""

from __future__ import annotations

from collections.abc import Container, Mapping

from super_node.ledger.enrollment.followers import ACTIVE, MISSED, Follower
from super_node.ledger.measurement import counting, pushes
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.measurement.uptime import DOWN
from super_node.ledger.state import Context, Ledger

EXCUSE = "waiting for its first report since an undo or the removal of its check; start its reporting program"


def await_report(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Give a service as much time as for installing a push token, unless it was already down."""
    is_down = ledger.timesheet_of(follower).health == DOWN
    if follower.state == ACTIVE and _reports(ledger, follower) and not is_down:
        ledger.awaited[follower.id] = context.at_ms + 1000 * pushes.SETUP_S


def _reports(ledger: Ledger, follower: Follower) -> bool:
    return not counting.is_probed(ledger, follower) and follower.id not in ledger.pushes.jobs


def close_turns(
    ledger: Ledger, interval: OpenInterval, outcomes: Mapping[str, int], probed: Container[str]
) -> dict[str, str]:
    """End the waits that are over, and return the excuse of each turn that is still awaited.

    probed: the check that a service had when the interval opened still decides its turn."""
    excuses = {}
    for name, until in list(ledger.awaited.items()):
        has_reported = interval.turns.get(name) is not None
        if has_reported or until <= interval.opened_at or not _reports(ledger, ledger.known(name)):
            del ledger.awaited[name]
        elif name in interval.turns and name not in probed and outcomes.get(name, MISSED) == MISSED:
            excuses[name] = EXCUSE
    return excuses
