"""Reads the nodes' site names."""

from __future__ import annotations

from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import Asker, NoPermissionError


def read_sites(cluster: Asker) -> dict[int, str]:
    """Return the site names by node id, including those of removed nodes.

    The result is empty for a user who may not read it. Raises ClusterError."""
    try:
        return LedgerClient(cluster).node.sites().sites
    except NoPermissionError:
        return {}
