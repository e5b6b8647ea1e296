"""What can go wrong with a node's disk. Every message names the file and, where there is one, the byte."""

from __future__ import annotations

from pathlib import Path

from super_node.runtime.rules import OtherReleaseError


class StorageError(Exception):
    """The disk has failed, or the data directory is unusable. The node does not start, or stops.

    After a failed write or fsync nothing is tried again on the same file: the kernel may have dropped the
    bytes and marked the pages clean, so that a second fsync would lie.
    """


class DamageError(StorageError):
    """What this node once had safe on its disk is lost or cannot be read back. It must not go on, or it could
    break its promises to the others. `super-node replace` has them give it everything again."""


class CorruptFileError(DamageError):
    """A file of this node is damaged.

    file: the damaged file; offset: the byte in it at which the damage was noticed; reason: what is wrong.
    """

    def __init__(self, file: Path, offset: int, reason: str) -> None:
        self.file = file
        self.offset = offset
        self.reason = reason
        super().__init__(f"{file}: damaged at byte {offset}: {reason}. The file was left as it is")


class CorruptLogError(CorruptFileError):
    """A segment of the log is damaged, or entries are missing."""


class CorruptSnapshotError(CorruptFileError):
    """A snapshot is damaged and nothing else on this disk can stand in for it."""


class SnapshotRefusedError(Exception):
    """A snapshot that is being received is not what it should be. Nothing of it is kept; the node goes on,
    and the same snapshot may be received again from its beginning."""


class CompactedError(IndexError):
    """The entry is no longer in the log: a snapshot covers it. Never answered with a made-up term."""


class FormatVersionError(StorageError, OtherReleaseError):
    """A file was written in another format version; the message names both versions and the fix."""

    def __init__(self, file: Path, found: int, wanted: int) -> None:
        self.file = file
        self.found = found
        self.wanted = wanted
        super().__init__(
            f"{file}: has format version {found}, this program reads version {wanted}: "
            "install the release that wrote it, or a newer one"
        )


class IdentityError(StorageError):
    """The data directory belongs to another node or cluster, or nobody can tell to whom."""


class DirectoryLockedError(StorageError):
    """Another process has the data directory open."""


class HungDiskError(Exception):
    """The disk does not answer. Fatal."""


class DiskFullError(Exception):
    """No space left (ENOSPC or EDQUOT) before anything was promised. Recoverable: the log is as it was before
    the call that failed, and the same call works once there is space again. Not a StorageError, so that
    `except StorageError` means "stop the node"."""


class NoSnapshotError(Exception):
    """The machine cannot provide its state now. The node continues, and keeps its log."""


class SnapshotFormatError(ValueError):
    """The content of a snapshot is not a state of this application, or not one of this cluster."""
