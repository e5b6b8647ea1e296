"""The NOTICE commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class NoticeCommands(Section):
    """The commands about notices."""
