"""Loads the state from which a restore begins: a backup, a snapshot, or a stopped node's data directory."""

from __future__ import annotations

from pathlib import Path

from super_node.ledger.lineage import LATER_BACKUP
from super_node.raft.storage.errors import (
    CorruptFileError,
    DirectoryLockedError,
    SnapshotFormatError,
    StorageError,
)
from super_node.raft.version import OtherReleaseError
from super_node.restore.errors import RestoreError
from super_node.restore.survivor import ReplayedLog, load_directory
from super_node.restore.verification import LoadedFile, load_file
from super_node.runtime.progress import Advance, Stage


def load_state(
    file: Path, stage: Stage, advance: Advance, upto: int | None = None
) -> tuple[LoadedFile, ReplayedLog | None]:
    """Verify a file or a data directory, and return its state. upto: see load_directory."""
    try:
        if file.is_dir():
            return load_directory(file, stage, advance, upto)
        size = file.stat().st_size
        stage("reading and verifying", size)
        return load_file(file, advance), None
    except DirectoryLockedError as error:
        raise RestoreError(f"{file}: a node is running here; stop it first. Nothing was changed") from error
    except CorruptFileError as error:
        raise RestoreError(
            f"{error.file}: damaged at byte {error.offset}: {error.reason}. Nothing was changed; use another "
            "backup, or a snapshot-….snap file from a node's data directory"
        ) from error
    except OSError as error:
        raise RestoreError(f"{file}: cannot read it: {error.strerror}") from error
    except StorageError as error:
        raise RestoreError(str(error)) from error
    except (OtherReleaseError, SnapshotFormatError) as error:
        raise RestoreError(f"{file}: {error}. Nothing was changed") from error


def refuse_superseded(file: Path, loaded: LoadedFile) -> None:
    """Raise RestoreError if the file's cluster had found its successor, which this restore would stop."""
    lineage = loaded.machine.ledger.lineage
    successor = lineage.successor
    if successor is not None and successor.place == LATER_BACKUP:
        raise RestoreError(
            f"{file}: is from a cluster that had returned to an older state. Restore the later backup "
            f"{successor.cluster_id} in its backup.dir. Only if that file is lost, add --overrule, and "
            "--paid with the list of each later payout. Nothing was changed"
        )
    if successor is not None and not lineage.is_behind:
        raise RestoreError(
            f"{file}: is from a superseded cluster, and lacks all that its successor {successor.cluster_id} "
            "has paid. Restore the successor's data directory or backup. Only if none is left, add "
            "--overrule. Nothing was changed"
        )
