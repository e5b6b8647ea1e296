"""The REWARD commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class RewardCommands(Section):
    """The commands about points and their payouts."""
