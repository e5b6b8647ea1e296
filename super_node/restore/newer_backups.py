"""Refuses to restore a state that lacks changes in a backup of its cluster, or of a successor."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from super_node.database.successors import succeeds
from super_node.ledger.lineage import Lineage
from super_node.ledger.state import Ledger
from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshot_format import SnapshotHeader
from super_node.raft.storage.snapshots import SnapshotFile
from super_node.restore.errors import RestoreError
from super_node.restore.saved_state import load_state
from super_node.runtime.progress import Advance, Stage
from super_node.server import retention
from super_node.server.backups import has_changed
from super_node.settings import Settings


class Source(NamedTuple):
    """A file or a data directory, and the state that a restore has made of it.

    last_index: the last entry that the state has, also from MongoDB.
    continued_id: the cluster that has written those later entries to MongoDB, or ""."""

    path: Path
    header: SnapshotHeader
    lineage: Lineage
    last_index: int
    continued_id: str


def refuse_outdated(source: Source, settings: Settings, stage: Stage, advance: Advance) -> None:
    """Raise RestoreError if an intact backup has changes that the restored state lacks."""
    source_id = _cluster_id(source.header)
    by_cluster: dict[str, list[tuple[int, Path]]] = defaultdict(list)
    for file in _backups_near(source.path, settings):
        with suppress(StorageError, OSError):
            header = SnapshotFile(ReadOnlyDisk(), file).header
            cluster_id = _cluster_id(header)
            if cluster_id and (cluster_id != source_id or header.index > source.last_index):
                by_cluster[cluster_id].append((header.index, file))

    newer: list[tuple[int, int, Path]] = []
    for cluster_id, backups in by_cluster.items():
        for index, file in sorted(backups, reverse=True):
            if cluster_id != source_id and not retention.lineage_of(file).succeeds(source.lineage):
                continue
            try:
                ledger = load_state(file, stage, advance)[0].machine.ledger
            except RestoreError:  # a damaged backup is no alternative
                continue

            shared = source.last_index
            is_continued = cluster_id == source.continued_id or succeeds(source.continued_id, cluster_id)
            if cluster_id != source_id and not is_continued:
                shared = _shared_index(ledger, shared)
            if has_changed(ledger, shared):
                newer.append((ledger.lineage.restored_at, index, file))
            break

    if newer:
        raise RestoreError(
            f"{source.path}: lacks later changes, which may include payouts. Restore the newer backup "
            f"{max(newer)[-1]}. Only if you must discard those changes, add --overrule, and --paid with the "
            "list of each later payout. Nothing was restored"
        )


def _shared_index(successor: Ledger, index: int) -> int:
    """Return the last entry up to `index` that precedes all of the successor's own changes."""
    since = successor.lineage.restored_at
    own = [change.applied_index for change in successor.books.journal if change.at >= since]
    own += [change.applied_index for change in successor.audit_trail.entries if change.at >= since]
    return min(index, min(own, default=index + 1) - 1)


def _backups_near(source: Path, settings: Settings) -> Iterator[Path]:
    """Yield the backups beside the source, and the automatic backups of all nodes."""
    beside = source.resolve().parent
    directories = {beside, *settings.backup_dir.resolve().glob("node-*"), *beside.glob("backups/node-*")}
    if beside.name.startswith("node-"):
        directories.update(beside.parent.glob("node-*"))

    for directory in directories:
        yield from (file for file in directory.glob("*.backup") if file.is_file())


def _cluster_id(header: SnapshotHeader) -> str:
    try:
        return decode_configuration(header.configuration).cluster_id
    except ConfigurationFormatError:
        return ""
