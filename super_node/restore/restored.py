"""The result of a restore, which `restore --json` prints."""

from __future__ import annotations

from datetime import datetime

import msgspec

from super_node.restore.left_out import LeftOut
from super_node.restore.restored_settings import RestoredSettings
from super_node.restore.roll_forward import RecoveredChanges
from super_node.restore.survivor import ReplayedLog


class RestoredNode(msgspec.Struct, frozen=True):
    """One node's new directory."""

    id: int
    directory: str
    identity: str


class Restored(msgspec.Struct, frozen=True):
    """A new cluster that is ready to start, with the state of `backup_of` at entry `index` and `backup_at`.

    later: the changes recovered from after the backup, or None if recovery was skipped.
    leftovers: directories of earlier, interrupted restores, which the operator should remove.
    users, addresses: how many cluster users and FOLLOWER NOTIFY addresses the backup contains.
    push_tokens: the followers whose push token from the backup is valid.
    followers: with the nodes. services: without them.
    locked_out: the services that a new CA may keep from reporting. They are unmeasured.
    log: what was read from a data directory; None for a file.
    left_out: what the entries had that were left out of that log.
    """

    file: str
    cluster: str
    backup_of: str
    cluster_id: str
    index: int
    term: int
    keys: int
    followers: int
    nodes: tuple[RestoredNode, ...]
    leftovers: tuple[str, ...]
    backup_at: datetime
    later: RecoveredChanges | None
    users: int = 0
    addresses: int = 0
    push_tokens: tuple[str, ...] = ()
    log: ReplayedLog | None = None
    settings: RestoredSettings = RestoredSettings()
    services: int = 0
    owners: int = 0
    locked_out: tuple[str, ...] = ()
    left_out: LeftOut = LeftOut()
