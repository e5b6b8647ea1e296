"""The INTERVAL commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class IntervalCommands(Section):
    """The commands about intervals."""
