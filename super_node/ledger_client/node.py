"""The NODE commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class NodeCommands(Section):
    """The commands about nodes."""
