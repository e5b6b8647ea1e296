"""Refuses to restore a state if a backup or data directory of its cluster, or of a successor, is newer."""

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
    """Raise RestoreError if an intact backup or data directory has changes that the restored state lacks."""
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

            if _has_later_changes(ledger, cluster_id, source):
                newer.append((ledger.lineage.restored_at, index, file))
            break

    newer += _newer_directories(source, settings, stage, advance)
    if newer:
        newest = max(newer)[-1]
        kind = "data directory" if newest.is_dir() else "backup"
        raise RestoreError(
            f"{source.path}: lacks later changes, which may include payouts. Restore the newer {kind} "
            f"{newest}. Only if you must discard those changes, add --overrule, and --paid with the "
            "list of each later payout. Nothing was restored"
        )


def _newer_directories(
    source: Source, settings: Settings, stage: Stage, advance: Advance
) -> Iterator[tuple[int, int, Path]]:
    """Yield the directories in storage.data_dir that have later changes, such as node-1.old.

    Each comes after the time of its cluster's restore and its last index."""
    for directory in Path(settings.storage.data_dir).glob("node-*/"):
        if source.path.resolve() == directory.resolve():
            continue
        try:
            loaded = load_state(directory, stage, advance)[0]
        except RestoreError:  # an empty or damaged directory is no alternative
            continue

        ledger = loaded.machine.ledger
        if ledger.lineage.successor is not None:  # its books are outdated, whatever its index
            continue
        cluster_id = _cluster_id(loaded.header)
        is_same_cluster = bool(cluster_id) and cluster_id == _cluster_id(source.header)
        is_related = is_same_cluster or ledger.lineage.succeeds(source.lineage)
        if is_related and _has_later_changes(ledger, cluster_id, source):
            yield ledger.lineage.restored_at, loaded.header.index, directory


def _has_later_changes(ledger: Ledger, cluster_id: str, source: Source) -> bool:
    """Return whether a ledger of the source's cluster, or of a successor, has changes that it lacks."""
    shared = source.last_index
    is_continued = cluster_id == source.continued_id or succeeds(source.continued_id, cluster_id)
    if cluster_id != _cluster_id(source.header) and not is_continued:
        shared = _shared_index(ledger, shared)
    return has_changed(ledger, shared)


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
