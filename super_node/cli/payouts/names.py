"""Warns of a new payout whose name looks like an existing payout's name."""

from __future__ import annotations

import sys

from super_node.pay.reading import list_payouts
from super_node.remote.cluster import ClusterClient


def warn_of_similar_names(cluster: ClusterClient, name: str) -> None:
    """Print a warning if no payout has this name, but a name differs from it only in case or spacing. Call it
    before the payout starts. Raises ClusterError."""
    similar = [each for each in list_payouts(cluster) if _folded(each.name) == _folded(name)]
    if similar and not list_payouts(cluster, name):
        others = ", ".join(f"'{each.name}' ({each.state})" for each in similar)
        print(
            f"warning: '{name}' is a new payout, although its name differs only in case or spacing from "
            f"{others}. To print an existing payout's list, type its name exactly",
            file=sys.stderr,
        )


def _folded(name: str) -> str:
    return "".join(name.lower().split())
