"""An owner leaves: their services are retired, their money is paid, and their details are erased.

Each step follows from the ledger, so the steps may be weeks apart. All operations raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.owner_replies import Unsettled
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.back_pay import waiting_back_pay
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, begin_step, quiet


class Departure(NamedTuple):
    """What is left to do. back_pay: by currency. The ledger cannot compute it, and so does not check it."""

    unsettled: Unsettled
    periods: list[ListedPeriod]
    back_pay: dict[str, str]

    @property
    def is_settled(self) -> bool:
        """Whether an erasure would strand no money."""
        return not (self.unsettled.obstacle or self.back_pay)


def read_departure(cluster: Asker, owner: str, progress: Progress = quiet) -> Departure:
    """Return what is left to do for an owner."""
    client = LedgerClient(cluster)
    unsettled = client.owner.unsettled(owner)
    periods = [period for period in reversed(client.period.all_periods()) if period.name in unsettled.periods]
    return Departure(unsettled, periods, waiting_back_pay(cluster, progress, owner))


def retire_services(cluster: Asker, services: Sequence[str], progress: Progress = quiet) -> None:
    """Retire each service. A repetition finishes an interrupted run."""
    advance = begin_step(progress, "retiring", len(services))
    for service in services:
        LedgerClient(cluster).follower.retire(service)
        advance(1)
