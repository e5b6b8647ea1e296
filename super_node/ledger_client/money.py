"""The MONEY commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class MoneyCommands(Section):
    """The commands about the books."""
