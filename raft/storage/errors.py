"""The errors of a node's storage.

A message about a file names that file, and the byte offset if there is one. An error that a node survives is
not a StorageError.
"""

from __future__ import annotations

from pathlib import Path

from ..version import OtherReleaseError


class StorageError(Exception):
    """The disk has failed, or the data directory is unusable. The node stops, or does not start.

    A failed write or fsync is never retried on the same file. The kernel may have dropped the bytes and
    marked the pages clean, so a second fsync could succeed without writing them.
    """


class DamageError(StorageError):
    """Data that was durable on this node's disk is lost or unreadable.

    The node must not continue, because it could contradict its earlier votes and acknowledgements.
    Replace the node, so that it receives all data again from the other members."""


class CorruptFileError(DamageError):
    """A file of this node is damaged."""

    def __init__(self, file: Path, offset: int, reason: str) -> None:
        self.file = file
        self.offset = offset  # the byte at which the damage was detected
        self.reason = reason
        super().__init__(f"{file}: damaged at byte {offset}: {reason}. The file was left as it is")


class CorruptLogError(CorruptFileError):
    """A segment of the log is damaged, or entries are missing."""


class CorruptSnapshotError(CorruptFileError):
    """A snapshot is damaged, and no older snapshot or log on this disk can replace it."""


class SnapshotRefusedError(Exception):
    """A snapshot received from the leader is invalid.

    The node discards the received data and continues. It can receive the same snapshot again from the start.
    """


class CompactedError(IndexError):
    """The entry is no longer in the log, because a snapshot covers it.

    A request for such an entry's term also raises this error, instead of returning a default such as 0."""


class FormatVersionError(StorageError, OtherReleaseError):
    """A file has a different format version. The message names both versions and the fix."""

    def __init__(self, file: Path, version: int, supported_version: int) -> None:
        self.file = file
        self.version = version
        self.supported_version = supported_version
        super().__init__(
            f"{file}: has format version {version}, this program reads version {supported_version}: "
            "install the release that wrote it, or a newer one"
        )


class OutdatedMachineError(StorageError, OtherReleaseError):
    """The code of a user's StateMachine cannot read the cluster's data. The message names what it lacks."""


class IdentityError(StorageError):
    """The data directory belongs to another node or cluster, or its identity file is missing or unusable."""


class DivergedError(StorageError):
    """This node's data differs from the cluster's, so the node stops, and refuses to start again.

    See raft/storage/diverged.py."""


class DirectoryLockedError(StorageError):
    """Another process has the data directory open."""


class HungDiskError(Exception):
    """A disk call has hung for too long. The node must stop.

    This class is not a StorageError, and is handled differently. After a StorageError, the thread that runs
    the Raft loop fails the clients' requests. After this error it must not touch them, because the watchdog
    thread has taken them over (raft/worker/disk_trouble.py)."""


class DiskFullError(Exception):
    """No space is left (ENOSPC or EDQUOT), and none of the affected data has been acknowledged.

    The node can recover. The log is as it was before the failed call, and the same call succeeds once there
    is space. This class is not a StorageError, because a StorageError stops the node."""


class NoSnapshotError(Exception):
    """The state machine cannot provide its state for a snapshot now.

    The node continues, and keeps its log."""


class SnapshotFormatError(ValueError):
    """A snapshot's content is not a state of this application, or belongs to another cluster."""
