"""Derives the id of a restored cluster, so that only that cluster may take over its predecessor's database.

A cluster's id is a random number of 128 bits. The command `restore` creates a new cluster, the *successor*,
from a backup of its *predecessor*. The successor's id is the predecessor's id plus a random step of at most
2**48. So an id that is slightly lower than a cluster's own belongs to one of its predecessors, and no list of
them is needed. A cluster takes over only a predecessor's database, so no predecessor can take it back.
"""

from __future__ import annotations

import secrets

_ID_COUNT = 2**128
_MAX_STEP = 2**48  # the largest difference between a cluster's id and its successor's id
# The largest difference between related ids. It allows 2**64 / 2**48 = 65,536 restores in a row. The chance
# that an unrelated id lies within this distance below a cluster's id is 1 in 2**64.
_MAX_DISTANCE = 2**64


def successor_of(cluster_id: str) -> str:
    """Return a new id for a cluster that is restored from the cluster with this id."""
    return f"{(int(cluster_id, 16) + 1 + secrets.randbelow(_MAX_STEP)) % _ID_COUNT:032x}"


def succeeds(cluster_id: str, other_id: str) -> bool:
    """Return whether the first cluster descends from the second, through one or more restores."""
    try:
        return 0 < (int(cluster_id, 16) - int(other_id, 16)) % _ID_COUNT <= _MAX_DISTANCE
    except ValueError:  # an id that is not a number, because somebody has edited the checkpoint
        return False


def are_related(cluster_id: str, other_id: str) -> bool:
    """Return whether the ids are equal, or one cluster descends from the other."""
    return cluster_id == other_id or succeeds(cluster_id, other_id) or succeeds(other_id, cluster_id)
