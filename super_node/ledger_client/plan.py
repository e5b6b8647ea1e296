"""The PLAN commands."""

from __future__ import annotations

import msgspec

from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.money.plans import PlanFile
from super_node.ledger_client.section import ClientSection


class PlanCommands(ClientSection):
    """The commands about pay plans."""

    def set(self, period: str, file: PlanFile, changes: int | None = None) -> None:
        """Set the plan from a period on. changes: from `show`, to refuse a plan that has changed since."""
        condition = [] if changes is None else [changes]
        self._send("PLAN", "SET", period, msgspec.json.encode(file).decode(), *condition)

    def show(self, period: str) -> PeriodPlan:
        """Return a period's plan."""
        return self._json(PeriodPlan, "PLAN", "SHOW", period)
