"""The PLAN commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class PlanCommands(Section):
    """The commands about pay plans."""
