"""The OWNER commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class OwnerCommands(Section):
    """The commands about owners."""
