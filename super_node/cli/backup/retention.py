"""Names the files of `backup --dir DIR`, and deletes old backups for `--keep N`."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path

from super_node.cli.backup.verify import ReadOnlyDisk
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshots import SnapshotFile

_DATED = re.compile(r"\d{4}-\d\d-\d\dT\d{6}\.\d{6}Z\.backup(\.partial)?")
ABANDONED_S = 86_400  # a partial file that nobody has written for so long is of a run that was killed


def new_name() -> str:
    """What a backup that begins now is called. The names sort by time."""
    return f"{datetime.now(UTC):%Y-%m-%dT%H%M%S.%fZ}.backup"


def drop_oldest(new: Path, cluster: str, keep: int) -> tuple[str, ...]:
    """Leaves `keep` dated backups of the cluster, `new` among them; returns what it removed. Raises OSError.

    Files with a later date than `new` stay: else two runs at once could remove each other's."""
    backups, abandoned = [], []
    for file in sorted(new.parent.iterdir(), reverse=True):
        if not _DATED.fullmatch(file.name) or file >= new or file.is_symlink() or not file.is_file():
            continue
        with suppress(StorageError, FileNotFoundError):  # nothing shows that it is ours
            snapshot = SnapshotFile(ReadOnlyDisk(), file)
            if snapshot.header.cluster != cluster:
                continue
            if file.suffix != ".partial":
                list(islice(snapshot.chunks(), 4))  # raises: a damaged one must not push out a sound one
                backups.append(file)
            elif file.stat().st_mtime < time.time() - ABANDONED_S:
                abandoned.append(file)
    dropped = sorted(backups[keep - 1 :] + abandoned)
    for file in dropped:
        file.unlink(missing_ok=True)
    return tuple(map(str, dropped))
