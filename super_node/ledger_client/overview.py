"""The NOTICE commands that `status` sends. notice.py has the others, whose replies are slow to import."""

from __future__ import annotations

import msgspec

from super_node.ledger.notification.overview_replies import FleetHealth, WaitingMoney
from super_node.ledger_client.section import ClientSection


class OverviewCommands(ClientSection):
    """The commands that sum up the services and the money."""

    def health(self, cursor: int) -> FleetHealth | None:
        """Return the health of a page of services; None when superseded."""
        reply = self._cluster.ask("NOTICE", "HEALTH", str(cursor))
        page: FleetHealth | None = msgspec.json.decode(reply, type=FleetHealth | None)
        return page

    def fleet_health(self) -> FleetHealth | None:
        """Return the sum of all pages of `health`."""
        total = self.health(0)
        while total and total.cursor:
            page = self.health(total.cursor)
            if page is None:
                return None
            total.add(page)
        return total

    def waiting_money(self) -> WaitingMoney | None:
        """Return the part of NOTICE WORK that concerns payouts."""
        reply = self._cluster.ask("NOTICE", "WORK")
        money: WaitingMoney | None = msgspec.json.decode(reply, type=WaitingMoney | None)
        return money
