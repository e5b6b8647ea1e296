"""A node's data directory, whose parts are opened in this order:

1. The lock, which keeps a second process out.
2. The identity file, which names the node that owns the directory.
3. The hard state, which is the term and the vote.
4. The confirmed indexes, which include how far the log must reach.
5. The snapshots.
6. The log.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from ..core.configuration import ConfigurationFormatError, Server, decode_configuration
from ..core.effects import HardState
from ..settings.modes import LIBRARY, Mode
from .confirmed import ConfirmedFile
from .disk import Disk, ensure_directory
from .errors import DamageError
from .hard_state import HardStateFile
from .identity import DirectoryLock, Identity, check_identity, correct_addresses
from .log_store import SEGMENT_BYTES, LogStore
from .snapshots import SnapshotStore


@dataclass(eq=False)
class NodeStorage:
    """A node's open data directory. Create it with open(). The thread that runs the Raft loop owns it."""

    _lock: DirectoryLock
    identity: Identity
    _hard_state: HardStateFile
    confirmed: ConfirmedFile
    snapshots: SnapshotStore
    log: LogStore

    @classmethod
    def open(
        cls,
        directory: Path,
        cluster: str,
        node_id: int,
        *,
        founding: Sequence[Server] = (),
        fsync: bool = True,
        segment_bytes: int = SEGMENT_BYTES,
        disk: Disk | None = None,
        prepare_ahead: bool = True,
        mode: Mode = LIBRARY,
    ) -> NodeStorage:
        """Open the data directory of node `node_id`, and create the directory if it does not exist.

        `founding` has the cluster's initial members, which a new directory records. In an existing directory
        only their addresses are updated, and only while there is neither a log entry nor a snapshot. `mode`
        has the advice for errors. LogStore describes the other arguments.

        On failure, raise DirectoryLockedError, IdentityError, FormatVersionError, DamageError or
        StorageError. Raise DiskFullError if there is no space to write the identity file. After an error, no
        file stays open.
        """
        disk = disk or Disk()
        ensure_directory(disk, directory)
        lock = DirectoryLock(directory, disk)

        log = None
        try:
            identity = check_identity(directory, cluster, node_id, founding=founding, disk=disk)
            hard_state = HardStateFile(directory, disk)
            hard_state.load()
            confirmed = ConfirmedFile(directory, disk)

            snapshots = SnapshotStore.open(directory, cluster, disk=disk)
            snapshot = snapshots.latest()
            log = LogStore(
                directory,
                segment_bytes=segment_bytes,
                fsync=fsync,
                snapshot_index=0 if snapshot is None else snapshot.index,
                snapshot_term=0 if snapshot is None else snapshot.term,
                committed_index=confirmed.committed_index,
                disk=disk,
                prepare_ahead=prepare_ahead,
            )

            snapshots.check_log(log.last_index)
            _check_terms(hard_state, log)
            _check_configurations(directory, log)
            if snapshot is None and log.last_index == 0:
                identity = correct_addresses(directory, identity, founding, mode, disk)
        except BaseException:
            if log is not None:
                log.close()
            lock.release()
            raise

        return cls(lock, identity, hard_state, confirmed, snapshots, log)

    @property
    def hard_state(self) -> HardState:
        """The term and the vote that are on disk."""
        return self._hard_state.state

    def save_hard_state(self, state: HardState) -> None:
        """Store the term and the vote durably. HardStateFile.save() describes the errors."""
        self._hard_state.save(state)

    def close(self) -> None:
        """Close the files and release the directory's lock."""
        try:
            self.log.close()
        finally:
            self._lock.release()


def _check_configurations(directory: Path, log: LogStore) -> None:
    """Raise DamageError if a configuration in the log cannot be decoded.

    No leader proposes such an entry, and no follower accepts it. Its checksum is correct, so the cause is a
    bug in a program."""
    for entry in log.configurations():
        try:
            decode_configuration(entry.data)
        except ConfigurationFormatError as error:
            raise DamageError(
                f"{directory}: entry {entry.index} of the log, whose checksum is right: {error}. A node "
                "cannot run without knowing its cluster's members"
            ) from error


def _check_terms(hard_state: HardStateFile, log: LogStore) -> None:
    """Raise DamageError if the log's last term is higher than the stored term.

    A term is saved before any entry of that term, so such a log means that the hard state was lost."""
    last_term = log.term(log.last_index)
    if last_term > hard_state.state.term:
        raise DamageError(
            f"{hard_state.path}: has term {hard_state.state.term} (0: no file), but the log's last entry "
            f"has term {last_term}: the file was lost or replaced by an older one. A node cannot run "
            "without the record of its vote"
        )
