"""Searches a node's backup directory for a backup that is ahead of the cluster's log.

Such a backup is the cluster's *later history* (ledger/lineage.py): the machines have returned to a VM
snapshot, but their backups on another machine have not. server/successor_watch.py records it in the log.

A log that was set back grows again, and eventually passes the backup. So while backup.dir cannot be read, the
node keeps the end of its log from the first start in a file.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from super_node.ledger.lineage import LATER_BACKUP, Successor
from super_node.machine.machine import Machine
from super_node.raft.storage.disk import Disk, replace_file
from super_node.raft.storage.errors import DiskFullError
from super_node.raft.worker.parts import Parts
from super_node.server import retention
from super_node.server.retention import DatedBackup, Origin

LOG_END = "log-end-at-start"


class LaterBackups:
    """Compares the backups with the log, on the backup thread. Any thread may read the public attributes."""

    def __init__(self, parts: Parts, machine: Machine, directory: Path, node_dir: Path) -> None:
        self._parts = parts
        self._machine = machine
        self._directory = directory
        self._file = node_dir / LOG_END
        self._disk = Disk()

        # The log's last index when the node started; None once the backups have been compared with it.
        self._log_end: int | None = parts.core.state.log.last_index
        with suppress(OSError, ValueError):
            self._log_end = int(self._file.read_bytes())
        self._compared_files: set[Path] = set()
        self._furthest: DatedBackup | None = None  # of the backups that are ahead
        self.is_compared = False  # whether the log has everything that the backups have

    @property
    def successor(self) -> Successor | None:
        """The backup that is furthest ahead of the log. Its id is the file's path below backup.dir."""
        backup = self._furthest
        if backup is None or self._is_overruled(backup):
            return None
        return Successor(f"{backup.file.parent.name}/{backup.file.name}", backup.at_s * 1000, LATER_BACKUP)

    def keep_log_end(self) -> None:
        """Save the end of the log until compare() succeeds. Raise StorageError on failure."""
        if self._log_end is not None:
            with suppress(DiskFullError):  # then the log does not grow either
                replace_file(self._disk, self._file, b"%d" % self._log_end)

    def compare(self, catch_up: Callable[[], bool]) -> None:
        """Update `successor` and `is_compared`. Raise OSError if the directory cannot be read.

        `catch_up` waits until this node has applied every committed entry, and returns whether it has."""
        files = retention.complete_files(self._directory)
        later = self._ahead_of_log(files - self._compared_files, catch_up)
        if later is None:
            return

        if later and self._is_overruled(later[0]):
            for backup in later:
                backup.file.rename(f"{backup.file}.overruled")
        elif later:
            self.is_compared = False
            self._furthest = later[0]
            return

        if self._log_end is not None and self._file.exists():
            self._file.unlink()
            self._disk.fsync_dir(self._file.parent)
        self._log_end = None
        self._compared_files = files
        self._furthest = None
        self.is_compared = True

    def _ahead_of_log(self, files: set[Path], catch_up: Callable[[], bool]) -> list[DatedBackup] | None:
        """Return this cluster's backups that are ahead, the furthest first; None if that is not known yet."""
        log_end = self._machine.applied_index if self._log_end is None else self._log_end
        ahead = retention.dated_beyond(files, log_end)

        status = self._parts.board.current
        if ahead and not status.cluster_id:
            return None
        origin = Origin(status.cluster_name, status.cluster_id)
        ahead = [backup for backup in ahead if retention.origin_of(backup.file) == origin]
        if not ahead:
            return []

        if not catch_up():
            return None
        # A node that was replaced gets the entries from its peers. The only node has nobody to get them from.
        if len(self._parts.board.current.members) > 1 or not log_end:
            return [backup for backup in ahead if backup.entry > self._machine.applied_index]
        return ahead

    def _is_overruled(self, backup: DatedBackup) -> bool:
        """NODE OVERRULE declares that this cluster continues without the backups that exist by then."""
        lineage = self._machine.ledger.lineage
        return bool(lineage.overruled) and backup.at_s * 1000 < lineage.restored_at
