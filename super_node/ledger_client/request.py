"""The REQUEST commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class RequestCommands(Section):
    """The commands about owners' requests."""
