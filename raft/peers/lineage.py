"""The id of a library cluster that is restored from a backup shows which clusters it replaces.

A cluster that a first leader founds has 32 random hex digits. A restored cluster's id has the first 12 digits
of its backup's cluster, the letter "r", the time of the restore in ms as 11 hex digits, and 8 random digits.
Among the clusters with the same first 12 digits, the one that was restored last *supersedes* the others.
"""

from __future__ import annotations

import re
import secrets

_FAMILY_DIGITS = 12
_RESTORED = re.compile(r"[0-9a-f]{12}r([0-9a-f]{11})[0-9a-f]{8}")


def restored_id(backup_id: str, now_ms: int) -> str:
    """Return a new id for a cluster that is restored from the cluster with this id, which may be ""."""
    family = (backup_id or secrets.token_hex(16))[:_FAMILY_DIGITS]
    restored_ms = max(now_ms, _restored_ms(backup_id) + 1)  # even if this machine's clock is behind
    return f"{family}r{restored_ms:011x}{secrets.token_hex(4)}"


def supersedes(cluster_id: str, other_id: str) -> bool:
    """Return whether the first cluster was restored in place of the second."""
    is_related = cluster_id[:_FAMILY_DIGITS] == other_id[:_FAMILY_DIGITS]
    return is_related and _restored_ms(cluster_id) > _restored_ms(other_id)


def _restored_ms(cluster_id: str) -> int:
    """Return when the cluster was restored, or 0 if it was founded empty."""
    match = _RESTORED.fullmatch(cluster_id)
    return 0 if match is None else int(match[1], 16)
