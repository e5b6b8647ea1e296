"""Searches the backup directory for books that are newer than the cluster's. See ledger/lineage.py.

A backup that is ahead of the log is the cluster's *later history*: the machines have returned to a VM
snapshot, but their backups on another machine have not. A backup may also be that of a *successor*, a cluster
that was restored from this one. server/successor_watch.py records either in the log.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from super_node.ledger.lineage import IN_BACKUPS, LATER_BACKUP, Successor
from super_node.machine.machine import Machine
from super_node.raft.storage.disk import Disk, replace_file
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.worker.access import NodeAccess
from super_node.runtime.mounts import missing_mount
from super_node.server import retention
from super_node.server.retention import DatedBackup, Origin
from super_node.settings import Settings

MEMORY = "backups.json"


class _Memory(msgspec.Struct, frozen=True):
    """What a node with a backup.dir keeps across restarts, because that directory may be unmounted.

    directory: where the node has had backups.
    log_end: the log's last index at the first start since the backups were last compared. A log that was set
    back grows again, and eventually passes the backup."""

    directory: str = ""
    log_end: int | None = None


class LaterBackups:
    """Compares the backups with the log, on the backup thread. Any thread may read the public attributes."""

    def __init__(self, raft: NodeAccess, machine: Machine, settings: Settings, directory: Path) -> None:
        self._raft = raft
        self._machine = machine
        self._directory = directory
        self._may_be_unmounted = bool(settings.backup.dir)
        self._file = settings.storage.node_dir(raft.node_id) / MEMORY

        self._memory = _Memory()
        with suppress(OSError, ValueError):
            self._memory = msgspec.json.decode(self._file.read_bytes(), type=_Memory)
        # As in _Memory; None once the backups have been compared with it.
        self._log_end = self._memory.log_end
        if self._log_end is None:
            self._log_end = raft.last_index

        self._compared_files: set[Path] = set()
        self._furthest: DatedBackup | None = None  # of the backups that are ahead
        self._restored: Successor | None = None
        self.is_compared = False  # whether the log has everything that the backups have

    @property
    def successor(self) -> Successor | None:
        """The cluster that was restored from this one, or else the backup that is furthest ahead of the log.

        The id of such a backup is its path below backup.dir."""
        restored = self._restored
        if restored is not None and restored.restored_at > self._machine.ledger.lineage.restored_at:
            return restored

        backup = self._furthest
        if backup is None or self._is_overruled(backup):
            return None
        return Successor(f"{backup.file.parent.name}/{backup.file.name}", backup.at_s * 1000, LATER_BACKUP)

    def compare(self, catch_up: Callable[[], bool]) -> None:
        """Update `successor` and `is_compared`. Raise StorageError or OSError if the backups cannot be read.

        `catch_up` waits until this node has applied every committed entry, and returns whether it has."""
        self._remember(self._memory.directory)
        self._require_mounted()
        own_files = retention.complete_files(self._directory)
        files = self._files_of_all_nodes()
        later = self._ahead_of_log(own_files - self._compared_files, catch_up)
        if later is None or not self._search_restored(files - self._compared_files, catch_up):
            return

        if later and self._is_overruled(later[0]):
            for backup in later:
                backup.file.rename(f"{backup.file}.overruled")
            later = []
        self._furthest = later[0] if later else None
        if self.successor is not None:
            self.is_compared = False
            return

        self._log_end = None
        self._remember(str(self._directory) if own_files else self._memory.directory)
        self._compared_files = files
        self.is_compared = True

    def _remember(self, directory: str) -> None:
        memory = _Memory(directory, self._log_end) if self._may_be_unmounted else _Memory()
        if memory != self._memory:
            with suppress(DiskFullError):  # then the log does not grow either
                replace_file(Disk(), self._file, msgspec.json.encode(memory))
                self._memory = memory

    def _require_mounted(self) -> None:
        if not self._may_be_unmounted:
            return
        if mount_point := missing_mount(self._directory):
            raise StorageError(f"{mount_point} is in /etc/fstab, but is not mounted")
        if self._memory.directory == str(self._directory) and not self._directory.exists():
            raise StorageError(f"{self._directory} had this node's backups, but is missing")

    def _files_of_all_nodes(self) -> set[Path]:
        """Return the readable backups of all nodes, because a successor's nodes may have other ids."""
        files: set[Path] = set()
        for directory in self._directory.parent.glob("node-*"):
            with suppress(OSError):
                files |= retention.complete_files(directory)
        return files

    def _search_restored(self, files: set[Path], catch_up: Callable[[], bool]) -> bool:
        """Search the newest backup of each other cluster for a successor. Return False to retry later."""
        newest: dict[str, Path] = {}
        for file in sorted(files, key=lambda file: file.name):
            with suppress(OSError):
                if origin := retention.origin_of(file):
                    newest[origin.cluster_id] = file

        own_id = self._raft.published.cluster_id
        if newest and not own_id:
            return False

        for cluster_id, file in newest.items():
            if cluster_id == own_id:
                continue
            lineage = retention.lineage_of(file)
            own = self._machine.ledger.lineage
            if own.secret and not lineage.succeeds(own):
                continue
            if not catch_up():  # the log may set the secret, or overrule that cluster
                return False
            if lineage.succeeds(self._machine.ledger.lineage):
                self._restored = Successor(cluster_id, lineage.restored_at, IN_BACKUPS)
        return True

    def _ahead_of_log(self, files: set[Path], catch_up: Callable[[], bool]) -> list[DatedBackup] | None:
        """Return this cluster's backups that are ahead, the furthest first; None if that is not known yet."""
        log_end = self._machine.applied_index if self._log_end is None else self._log_end
        ahead = retention.dated_beyond(files, log_end)

        status = self._raft.published
        if ahead and not status.cluster_id:
            return None
        origin = Origin(status.cluster_name, status.cluster_id)
        ahead = [backup for backup in ahead if retention.origin_of(backup.file) == origin]
        if not ahead:
            return []

        if not catch_up():
            return None
        # A node that was replaced gets the entries from its peers. The only node has nobody to get them from.
        if len(self._raft.published.members) > 1 or not log_end:
            return [backup for backup in ahead if backup.entry > self._machine.applied_index]
        return ahead

    def _is_overruled(self, backup: DatedBackup) -> bool:
        """NODE OVERRULE declares that this cluster continues without the backups that exist by then."""
        lineage = self._machine.ledger.lineage
        return bool(lineage.overruled) and backup.at_s * 1000 < lineage.restored_at
