"""Which cluster may go on in the database of another one: only one that `restore` made from that database.

A cluster's id is a random number of 128 bits. A successor gets a slightly higher one. So a cluster knows the
dumps of all its predecessors without a list of them, and none of those takes the database back.
"""

from __future__ import annotations

import secrets

_IDS = 2**128
_STEP = 2**48  # at most, from a cluster to its successor
_NEAR = 2**64  # room for 65,536 restores; one pair of strangers in 2**64 is as near


def successor_of(cluster_id: str) -> str:
    """A new id for a cluster that goes on where that one has ended."""
    return f"{(int(cluster_id, 16) + 1 + secrets.randbelow(_STEP)) % _IDS:032x}"


def succeeds(cluster_id: str, other_id: str) -> bool:
    """Whether the first cluster came from the other one, through one restore or several."""
    try:
        return 0 < (int(cluster_id, 16) - int(other_id, 16)) % _IDS <= _NEAR
    except ValueError:  # somebody has edited the checkpoint
        return False


def are_related(cluster_id: str, other_id: str) -> bool:
    """Whether both are the same cluster, or one came from the other."""
    return cluster_id == other_id or succeeds(cluster_id, other_id) or succeeds(other_id, cluster_id)
