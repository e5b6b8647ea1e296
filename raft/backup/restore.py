"""Founds a new cluster from a backup, by writing the data directories of all its nodes.

Every directory gets the backup's snapshot and log entries, and the nodes apply those entries when they start.
The cluster's id and the nodes' identities are new. The nodes of the old cluster, and those of an earlier
restore, are therefore rejected, and stop once they reach a restored node (raft/peers/lineage.py).

The snapshot's header and every CONFIGURATION entry get the new configuration. At no index does the log name
an old member, and the other entries keep their indexes.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

from msgspec.structs import replace

from ..core.configuration import Configuration, encode_configuration
from ..core.messages import Entry, EntryKind
from ..peers.lineage import restored_id
from ..settings import Settings
from ..settings.modes import LIBRARY
from ..storage.confirmed import ConfirmedFile
from ..storage.disk import Disk, ReadOnlyDisk
from ..storage.errors import StorageError
from ..storage.log_store import LogStore
from ..storage.node_storage import NodeStorage
from ..storage.record import record_size
from ..storage.snapshots import SnapshotStore
from .directories import begin_directory, check_free, founding_with_identities, new_directories
from .file import BackupFile, Progress

_APPEND_BYTES = 1 << 20  # how much of the log shares one fsync


def restore(backup: BackupFile, settings: Settings, progress: Progress) -> Configuration:
    """Create the directories of all of the settings' nodes, and return the new cluster's configuration.

    Raise RestoreError, or BackupError if the file is damaged. Nothing has changed then."""
    targets = {member.id: settings.storage.node_dir(member.id) for member in settings.cluster.nodes}
    for directory in targets.values():
        check_free(directory, backup.path)
    backup.verify(progress)

    cluster = LIBRARY.prefix + settings.cluster.name
    cluster_id = restored_id(backup.manifest.cluster_id, time.time_ns() // 1_000_000)
    configuration = founding_with_identities(settings.cluster.nodes, cluster_id)
    encoded = encode_configuration(configuration)
    disk = Disk()
    with new_directories(disk, targets) as built:
        for node_id, directory in built.items():
            begin_directory(disk, directory, cluster, node_id, configuration, backup.term)
            # All nodes have all entries, so those are committed. A shorter log then counts as damaged.
            ConfirmedFile(directory, disk).save({}, configuration.cluster_id, backup.index, disk)

        if backup.manifest.snapshot_index:
            _write_snapshots(backup, built.values(), cluster, encoded, progress)
        _write_logs(backup, built.values(), settings.storage.segment_bytes, encoded, progress)

        for done, (node_id, directory) in enumerate(built.items()):
            progress("checking the directories", done, len(built))
            _read_back(backup, directory, cluster, node_id)
    return configuration


def _write_snapshots(
    backup: BackupFile, directories: Iterable[Path], cluster: str, configuration: bytes, progress: Progress
) -> None:
    manifest = backup.manifest
    with ExitStack() as unfinished:
        writers = []
        for directory in directories:
            store = SnapshotStore.open(directory, cluster)
            writer = store.writer(manifest.snapshot_index, manifest.snapshot_term, configuration)
            unfinished.callback(writer.abort)
            writers.append(writer)

        for chunk in backup.snapshot_chunks(lambda done, total: progress("writing snapshots", done, total)):
            for writer in writers:
                writer.write(chunk)
        for writer in writers:
            writer.commit()


def _write_logs(
    backup: BackupFile,
    directories: Iterable[Path],
    segment_bytes: int,
    configuration: bytes,
    progress: Progress,
) -> None:
    snapshot_index = backup.manifest.snapshot_index
    with ExitStack() as opened:
        logs = []
        for directory in directories:
            log = LogStore(
                directory,
                segment_bytes=segment_bytes,
                snapshot_index=snapshot_index,
                snapshot_term=backup.manifest.snapshot_term,
                prepare_ahead=False,
            )
            logs.append(opened.enter_context(closing(log)))

        for entries in _new_entries(backup, configuration):
            for log in logs:
                log.append(entries)
            progress("writing logs", entries[-1].index - snapshot_index, backup.index - snapshot_index)


def _new_entries(backup: BackupFile, configuration: bytes) -> Iterator[list[Entry]]:
    """Yield the backup's entries in batches, with the new configuration in place of each old one."""
    batch = []
    size = 0
    for entry in backup.entries():
        if entry.kind == EntryKind.CONFIGURATION:
            batch.append(replace(entry, data=configuration))
        else:
            batch.append(entry)

        size += record_size(len(entry.data))
        if size >= _APPEND_BYTES or entry.index == backup.index:
            yield batch
            batch = []
            size = 0


def _read_back(backup: BackupFile, directory: Path, cluster: str, node_id: int) -> None:
    """Open and verify the directory as a start would. Raise StorageError if it lacks anything."""
    storage = NodeStorage.open(
        directory, cluster, node_id, fsync=False, disk=ReadOnlyDisk(), prepare_ahead=False
    )
    with closing(storage):
        if storage.log.last_index != backup.index:
            raise StorageError(f"{directory}: lacks entries that were just written: check the disk")
