"""The FOLLOWER commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class FollowerCommands(Section):
    """The commands about one follower."""
