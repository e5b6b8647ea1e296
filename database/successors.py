"""Derives the id of a restored cluster, so that only that cluster may take over its predecessor's database.

A cluster's id is a random number of 128 bits. `restore` gives the new cluster, the *successor*, a slightly
higher id. A cluster thus recognizes the data of all its predecessors without a list of them, and no
predecessor can take the database back.
"""

from __future__ import annotations

import secrets

_ID_COUNT = 2**128
_MAX_STEP = 2**48  # the largest difference between a cluster's id and its successor's id
# The largest difference between related ids. It allows 65,536 restores. The chance that two unrelated ids are
# this close is 1 in 2**64.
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
