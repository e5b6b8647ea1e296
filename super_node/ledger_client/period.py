"""The PERIOD commands."""

from __future__ import annotations

from super_node.ledger_client.section import Section


class PeriodCommands(Section):
    """The commands about pay periods."""
