"""A node's automatic backups: a daily backup for each UTC day, and an extra backup soon after a change.

Only an accounting transaction or an audited action counts as a change (see has_changed).

A backup is a verified copy of a new snapshot. The node derives which backup is due from the existing files
and the replicated state, so a restart neither repeats nor skips a backup.

File operations run through a Disk object, and a node exits if an operation on the node's own Disk hangs. The
backups use a separate Disk, because a hanging backup directory must not stop the node.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import takewhile
from pathlib import Path
from queue import SimpleQueue

from super_node.clients.request import ClientRequest
from super_node.commands import Error
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.state import Ledger
from super_node.machine.machine import Machine
from super_node.raft.application.failures import BUSY
from super_node.raft.storage.disk import Disk, ensure_directory
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.storage.snapshots import SYNC_BYTES, NewSnapshotFile, RawReader, SnapshotFile
from super_node.raft.worker.access import NodeAccess
from super_node.runtime.formatting import utc_minute
from super_node.server import retention
from super_node.server.later_backups import LaterBackups
from super_node.server.retention import DAILY, EXTRA, DatedBackup, Origin
from super_node.settings import Settings
from super_node.status import LOW_DISK_BYTES, NodeStatus, why_not_ready
from super_node.status.problems import Code, Problem

log = logging.getLogger(__name__)

CHECK_S = 5.0  # how often the thread checks whether a backup is due
_STARTUP_POLL_S = 0.1  # how often the thread checks whether a starting node has its cluster id yet
GAP_S = 30.0  # the shortest time between two backups
# The gap doubles after each failure, up to this limit, because each attempt may cost a snapshot.
MAX_GAP_S = 600.0
EXTRAS = 10  # how many extra backups are kept
DAY_S = 86_400
GRACE_S = 3600  # how long a backup may be overdue before that is reported as a problem
COPY_PAUSE_S = 0.025  # the pause after each copied MiB, which leaves disk bandwidth for the Raft log
_NO_SPACE_FIX = "Free some space, lower backup.keep, or set backup.dir to another disk"
_CHECK_DISK_FIX = (
    "Check the node's log, that backup.dir is mounted, and that the node may write there. For a mount below "
    "/mnt, the systemd unit needs ReadWritePaths=-/mnt (docs/operating/backup.md)"
)


class AutomaticBackups:
    """Makes this node's backups, on the backup thread.

    Any thread may call the methods from problems() to why_not_paying(), and read `newest` and `later`."""

    def __init__(
        self,
        raft: NodeAccess,
        machine: Machine,
        settings: Callable[[], Settings],
        status: Callable[[], NodeStatus],
        wall: Callable[[], float] = time.time,
    ) -> None:
        self._raft = raft
        self._machine = machine
        self._settings = settings
        self._status = status
        self._wall = wall
        self._node_id = raft.node_id
        self.directory = settings().backup_dir / f"node-{self._node_id}"
        self.later = LaterBackups(raft, machine, settings(), self.directory)
        self._has_looked = threading.Event()  # set after the first attempt to compare the backups
        self._disk = Disk()
        self.newest: DatedBackup | None = None  # the newest backup of either kind
        self._newest_daily: DatedBackup | None = None
        self._enabled_since_s: float | None = None  # None while this process makes no backups
        self._failure: Problem | None = None
        self._foreign_backup = ""  # the path of the newest backup of another cluster in the directory, or ""
        self._gap_s = GAP_S

    def run(self, stopping: threading.Event) -> None:
        """Make each backup that is due, until the node stops."""
        with suppress(StorageError, OSError):  # the first step() reports the error
            try:
                self.later.compare(catch_up=lambda: False)
            finally:
                self._has_looked.set()

            # Wait briefly for the cluster id, which _find_newest() needs, and for a leader if payouts do.
            for _ in range(int(CHECK_S / _STARTUP_POLL_S)):
                if self._raft.published.cluster_id and (self.later.is_compared or self.later.successor):
                    break
                if stopping.wait(_STARTUP_POLL_S):
                    return
                self.later.compare(self._catch_up)
            self._find_newest()

        pause_s = CHECK_S
        while not stopping.wait(pause_s):
            pause_s = self.step()

    def step(self) -> float:
        """Make a backup if one is due. Return the seconds until the next step."""
        # A superseded cluster (ledger/lineage.py) makes no backups. Its outdated backup would appear to be
        # the newest, and would displace an older backup. `keep` 0 disables backups.
        if not self._settings().backup.keep or self._machine.ledger.lineage.successor is not None:
            self._enabled_since_s = None
            self._failure = None
            return CHECK_S

        self._enabled_since_s = self._enabled_since_s or self._wall()
        try:
            self.later.compare(self._catch_up)
            kind = self._due_kind() if self.later.is_compared else None
            if kind is None or not self._catch_up():
                return CHECK_S
            if keep := self._settings().backup.keep:
                self._back_up(kind, keep)
        except (DiskFullError, StorageError, OSError) as error:
            self._record_failure(error)
            if not self.later.is_compared:  # payouts are waiting, and no snapshot was taken
                return CHECK_S
            self._gap_s = min(2 * self._gap_s, MAX_GAP_S)
        else:
            self._failure = None
            self._gap_s = GAP_S
        return self._gap_s

    def problems(self) -> list[Problem]:
        """Return the problems with this node's backups."""
        enabled_since_s = self._enabled_since_s
        newest = self.newest
        failure = self._failure
        if enabled_since_s is None or not self._settings().backup.keep:
            return []

        problems = [failure] if failure else []
        due_s = newest.at_s + DAY_S if newest else enabled_since_s
        # A node that has just started gets MAX_GAP_S to make up for a missed backup.
        if self._wall() > max(due_s + GRACE_S, enabled_since_s + MAX_GAP_S):
            detail = f"the last one is from {utc_minute(newest.at_s * 1000)}" if newest else "it has none"
            text = f"{self._label('Node')} has no recent backup"
            fix = f"Check that the node has a leader, and that it can write to {self.directory}"
            problems.append(
                Problem(code=Code.BACKUP_OLD, subject=str(self._node_id), text=text, detail=detail, fix=fix)
            )

        if foreign := self._foreign_backup:
            text = f"{self._label('Node')} has the backups of another cluster"
            fix = f"If this cluster has lost its data, restore {foreign}. Otherwise move those backups away"
            problems.append(Problem(code=Code.BACKUP_FOREIGN, subject=str(self._node_id), text=text, fix=fix))
        return problems

    def wait_for_first_look(self, timeout_s: float) -> None:
        """Block until the node has tried to compare its backups with its log."""
        self._has_looked.wait(timeout_s)

    def why_not_paying(self) -> Error | None:
        """Return the error for a command that pays, unless the backups are known to have no later history."""
        if self.later.is_compared or self.later.successor or not self._settings().backup.keep:
            return None
        if self._machine.ledger.lineage.successor is not None:  # the ledger refuses
            return None

        unread = f"{self._label('node')} has not yet compared the backups in {self.directory} with its log"
        if failure := self._failure:
            return Error(
                f"ERR {unread}, so a payout in one of them could be made again: {failure.detail}. Mount "
                "that directory, and make it readable. If its backups are lost for good, create it again, or "
                "change backup.dir"
            )
        return Error(f"BUSY {unread}. If this lasts, check that the directory can be read")

    def _catch_up(self) -> bool:
        """Wait until this node has applied every acknowledged write, and return whether it has."""
        if why_not_ready(self._status()):
            return False
        return not self._run_command(b"DBSIZE", writes=False)  # a linearizable read

    def _label(self, noun: str) -> str:
        return self._status().label(self._node_id, noun)

    def _record_failure(self, error: Exception) -> None:
        failure = Problem(
            code=Code.BACKUP_FAILED,
            subject=str(self._node_id),
            text=f"The backup of {self._label('node')} failed",
            detail=str(error),
            fix=_NO_SPACE_FIX if isinstance(error, DiskFullError) else _CHECK_DISK_FIX,
        )
        if failure != self._failure:
            log.warning("%s", failure.sentence())
        self._failure = failure

    def _find_newest(self) -> None:
        """Find the newest backups, so that a restarted node reports them. Raise OSError on failure."""
        status = self._status()
        if not status.cluster_id or not self.directory.is_dir():
            return

        origin = Origin(status.cluster_name, status.cluster_id)
        self._newest_daily = retention.newest_intact(self.directory, origin, DAILY, self._wall())
        extra = retention.newest_intact(self.directory, origin, EXTRA, self._wall())
        self.newest = max(filter(None, (self._newest_daily, extra)), default=None)
        self._find_foreign()

    def _due_kind(self) -> str | None:
        """Return the kind of backup that is due (DAILY or EXTRA), or None if no backup is due."""
        status = self._status()
        if not status.cluster_id:
            return None

        if self.newest is None:
            self._find_newest()
        elif self._foreign_backup and not Path(self._foreign_backup).exists():
            self._find_foreign()

        if why_not_ready(status):
            return None
        if self.newest is None or self._newest_daily is None:
            return DAILY
        if self._newest_daily.at_s // DAY_S != self._wall() // DAY_S:
            return DAILY
        if self._failure or has_changed(self._machine.ledger, self.newest.entry):
            return EXTRA
        return None

    def _back_up(self, kind: str, keep: int) -> None:
        """Take a snapshot, copy it to a new backup, and delete old backups.

        `keep` is the number of daily backups to keep. Raise DiskFullError, StorageError or OSError on
        failure."""
        ensure_directory(self._disk, self.directory)
        # The daily backup may have disappeared, for example because the disk was replaced.
        if self._newest_daily is not None and not self._newest_daily.file.exists():
            self._newest_daily = None
            kind = DAILY

        self._make_room(kind, keep)  # the snapshot needs space too
        error = self._run_command(b"RAFT", b"SNAPSHOT", writes=True)
        snapshot = self._raft.snapshots.latest()
        if error or snapshot is None:
            raise StorageError(error)

        self._make_room(kind, keep)  # again, because the new snapshot may be larger
        now_s = self._wall()
        file = self.directory / retention.new_name(now_s, kind)
        self._copy(snapshot.path, file)
        log.info("backup of entry %d written and verified: %s", snapshot.index, file)

        self.newest = DatedBackup(int(now_s), snapshot.index, file)
        if kind == DAILY:
            self._newest_daily = self.newest
            self._find_foreign()
        self._rotate(keep, EXTRAS)

    def _find_foreign(self) -> None:
        """Search the directory for the backups of another cluster, unless this cluster was restored.

        A single node that has lost its data directory founds a new, empty cluster, which appears healthy. The
        old cluster's backups reveal the loss. After a restore, such backups are expected."""
        is_restored = self._raft.identity.cluster_id  # only a restore sets this id
        if self._newest_daily is not None and not is_restored:
            foreign_backups = retention.backups_of_other_clusters(self._newest_daily.file)
            self._foreign_backup = foreign_backups[0] if foreign_backups else ""

    def _make_room(self, kind: str, keep: int) -> None:
        """Ensure that a new backup leaves enough space for the log and its snapshots, or raise DiskFullError.

        If space is short, first delete all extra backups but the newest. The space is reserved even if the
        backups are on another file system than the log, because two file systems may share one pool."""
        snapshot = self._raft.snapshots.latest()
        snapshot_bytes = snapshot.bytes if snapshot else 0
        copies = 3 if kind == DAILY else 4  # the backup itself, and a reserve of two or three times its size
        needed = LOW_DISK_BYTES + copies * snapshot_bytes

        if self._disk.free_bytes(self.directory) < needed:
            self._rotate(keep, extras=1)
        if (free := self._disk.free_bytes(self.directory)) < needed:
            sizes = f"{free // 10**6:,} MB free, and a backup requires {needed // 10**6:,} MB"
            raise DiskFullError(f"{self.directory} has {sizes}")

    def _rotate(self, keep: int, extras: int) -> None:
        """Delete old backups, so that at most `keep` daily backups and `extras` extra backups remain."""
        if self._newest_daily is not None:
            retention.drop_oldest(self._newest_daily.file, keep)
            retention.drop_extras(self._newest_daily.file, extras)

    def _copy(self, snapshot: Path, file: Path) -> None:
        """Copy the snapshot to a temporary file, verify the copy, and rename it to `file`."""
        # The temporary name is always the same, so the next backup overwrites a file left by a crash.
        copy = NewSnapshotFile(self._disk, self.directory / ".partial")
        try:
            with closing(RawReader(self._disk, snapshot)) as reader:
                while piece := reader.read_at(copy.size, SYNC_BYTES):
                    copy.write(piece)
                    time.sleep(COPY_PAUSE_S)
            SnapshotFile(self._disk, copy.path).verify()
            copy.put_in_place(file)
        finally:
            copy.discard()

    def _run_command(self, *arguments: bytes, writes: bool) -> str:
        """Run a command on the node's worker thread. Return its error, or "" if it succeeded."""
        replies: SimpleQueue[list[bytes]] = SimpleQueue()
        request = ClientRequest([list(arguments)], writes, 2, replies.put)
        request.must_read_locally = True  # the read must show that this node, not the leader, has caught up
        if not self._raft.submit(request):
            return BUSY

        (reply,) = replies.get()
        return reply[1:].decode(errors="replace").strip() if reply.startswith(b"-") else ""


def has_changed(ledger: Ledger, index: int) -> bool:
    """Return whether the accounting journal or the audit trail has changed after the log entry `index`.

    Announced maintenance does not count, because any owner can announce it arbitrarily often. Any thread may
    call this."""
    journal = ledger.books.journal
    if journal and journal[-1].applied_index > index:
        return True

    later_entries = takewhile(lambda entry: entry.applied_index > index, reversed(ledger.audit_trail.entries))
    return any(entry.action != AuditAction.MAINTENANCE for entry in later_entries)
