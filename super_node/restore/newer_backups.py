"""Refuses to restore a state if a newer backup of the same cluster has changes that the state lacks."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshot_format import SnapshotHeader
from super_node.raft.storage.snapshots import SnapshotFile
from super_node.restore.errors import RestoreError
from super_node.restore.saved_state import load_state
from super_node.runtime.progress import Advance, Stage
from super_node.server.backups import has_changed
from super_node.settings import Settings


def refuse_outdated(
    source: Path, header: SnapshotHeader, index: int, settings: Settings, stage: Stage, advance: Advance
) -> None:
    """Raise RestoreError if an intact backup of the source's cluster has changes after the entry `index`."""
    cluster_id = _cluster_id(header)
    newer = []
    for file in _backups_near(source, settings):
        with suppress(StorageError, OSError):
            other = SnapshotFile(ReadOnlyDisk(), file).header
            if other.index > index and cluster_id and _cluster_id(other) == cluster_id:
                newer.append((other.index, file))

    for _, file in sorted(newer, reverse=True):
        try:
            loaded, _ = load_state(file, stage, advance)
        except RestoreError:  # a damaged backup is no alternative
            continue
        if not has_changed(loaded.machine.ledger, index):
            return
        raise RestoreError(
            f"{source}: lacks later changes, which may include payouts. Restore the newer backup {file}. "
            "Only if you must discard those changes, add --overrule, and --paid with the list of each later "
            "payout. Nothing was restored"
        )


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
