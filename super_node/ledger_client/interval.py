"""The INTERVAL commands."""

from __future__ import annotations

from super_node.ledger.views.interval_replies import IntervalInfo
from super_node.ledger_client.section import ClientSection, decode_reply


class IntervalCommands(ClientSection):
    """The commands about intervals."""

    def current(self) -> IntervalInfo | None:
        """Return the open or the latest interval; None before the first."""
        reply = self._cluster.ask("INTERVAL", "CURRENT")
        if reply is None:
            return None
        return decode_reply(IntervalInfo, reply, "INTERVAL CURRENT")

    def show(self, number: int) -> IntervalInfo:
        """Return one of the last 1000 intervals."""
        return self._ask(IntervalInfo, "INTERVAL", "SHOW", number)
