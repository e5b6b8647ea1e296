"""The LOGIN commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class LoginCommands(Section):
    """The commands about logins."""
