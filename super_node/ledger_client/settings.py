"""The SETTINGS commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class SettingsCommands(Section):
    """The commands about the shared settings."""
