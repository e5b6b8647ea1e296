"""The two sources of a backup: the snapshot that a running node sends, and a stopped node's directory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from ..core.messages import Entry
from ..settings.modes import configured_name, is_library_cluster, title_of
from ..storage import diverged, identity
from ..storage.disk import ReadOnlyDisk
from ..storage.errors import DamageError, DirectoryLockedError, StorageError
from ..storage.log_store import LogStore
from ..storage.node_storage import NodeStorage
from ..storage.record import FormatError, VersionMismatchError
from ..storage.snapshot_format import read_chunks, read_header
from ..storage.snapshots import SnapshotFile
from ..version import VERSION as RELEASE
from .errors import BackupError, TransferError
from .file import VERSION, Contents, Manifest, Progress

_READ_BYTES = 1 << 20  # how much of the log is in memory at a time


def _manifest(
    cluster_id: str, node_id: int, snapshot_index: int, snapshot_term: int, *, has_diverged: bool = False
) -> Manifest:
    return Manifest(
        format_version=VERSION,
        release=RELEASE,
        taken_at=datetime.now(UTC).replace(microsecond=0),
        cluster_id=cluster_id,
        node_id=node_id,
        snapshot_index=snapshot_index,
        snapshot_term=snapshot_term,
        diverged=has_diverged,
    )


# --- a running node -------------------------------------------------------------------------------------


def contents_of_stream(
    pieces: Iterator[bytes], size: int, cluster_id: str, node_id: int, progress: Progress
) -> Contents:
    """Return the contents for a snapshot file of `size` bytes, which a node is sending in `pieces`.

    This function and the returned iterator raise TransferError if the stream breaks or is damaged."""
    stream = _Stream(pieces, size, progress)
    with _receiving():
        header, _ = read_header(stream.read_at)

    def chunks() -> Iterator[bytes]:
        with _receiving():
            yield from read_chunks(stream.read_at)

    manifest = _manifest(cluster_id, node_id, header.index, header.term)
    return Contents(configured_name(header.cluster), header.index, header.term, manifest, (), chunks())


class _Stream:
    """Lets a stream be read like a file, provided that the offsets of the reads never decrease."""

    def __init__(self, pieces: Iterator[bytes], size: int, progress: Progress) -> None:
        self._pieces = pieces
        self._size = size
        self._progress = progress
        self._buffer = bytearray()
        self._offset = 0  # of the buffer's first byte

    def read_at(self, offset: int, size: int) -> bytes:
        while self._offset + len(self._buffer) < offset + size:
            piece = next(self._pieces, None)
            if piece is None:
                break
            self._buffer += piece
            self._progress("receiving", self._offset + len(self._buffer), self._size)

        del self._buffer[: offset - self._offset]
        self._offset = offset
        return bytes(self._buffer[:size])


@contextmanager
def _receiving() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise TransferError(str(error)) from error
    except FormatError as error:
        raise TransferError(f"its snapshot is damaged at byte {error.offset}: {error.reason}") from error
    except VersionMismatchError as error:
        raise TransferError(f"its snapshot has format version {error.version}: upgrade super-raft") from error


# --- a stopped node -------------------------------------------------------------------------------------


@contextmanager
def contents_of_directory(directory: Path, progress: Progress) -> Iterator[Contents]:
    """Yield a stopped node's newest snapshot and all later entries of its log, committed or not.

    The directory is never changed, and no node can start in it meanwhile. Raise BackupError on failure."""
    try:
        with closing(_open_read_only(directory)) as storage:
            yield _contents_of(directory, storage, progress)
    except DirectoryLockedError as error:
        raise BackupError(
            f"{directory}: its node is running. Stop the node, or omit --from to back up the running cluster"
        ) from error
    except DamageError as error:
        raise BackupError(f"{error}. Use another node's directory, or an earlier backup") from error
    except StorageError as error:
        raise BackupError(str(error)) from error


def _open_read_only(directory: Path) -> NodeStorage:
    """Open and verify the directory as a start would."""
    path = directory / identity.NAME
    try:
        names = sorted(child.name for child in directory.iterdir())
        if identity.NAME not in names:
            nodes = [str(directory / name) for name in names if name.startswith("node-")]
            choices = ", ".join(nodes) or "a directory node-N below storage.data_dir"
            raise BackupError(f"{directory}: is not a node's data directory: choose {choices}")
        owner = identity.decode_identity(path.read_bytes(), path)
    except OSError as error:
        raise BackupError(f"{error.filename or path}: cannot be read: {error.strerror}") from error

    if not is_library_cluster(owner.cluster):
        raise BackupError(f"{directory}: belongs to {title_of(owner.cluster)}: use its command `restore`")
    return NodeStorage.open(
        directory, owner.cluster, owner.node_id, fsync=False, disk=ReadOnlyDisk(), prepare_ahead=False
    )


def _contents_of(directory: Path, storage: NodeStorage, progress: Progress) -> Contents:
    log = storage.log
    if not log.last_index:
        raise BackupError(f"{directory}: has no snapshot and no log: choose another node's directory")

    snapshot = storage.snapshots.latest()
    snapshot_index = 0
    snapshot_term = 0
    chunks: Iterator[bytes] = iter(())
    if snapshot is not None:
        snapshot_index = snapshot.index
        snapshot_term = snapshot.term
        file = SnapshotFile(ReadOnlyDisk(), snapshot.path)
        chunks = file.chunks(lambda done, total: progress("copying the snapshot", done, total))

    owner = storage.identity
    manifest = _manifest(
        storage.confirmed.cluster_id or owner.cluster_id,
        owner.node_id,
        snapshot_index,
        snapshot_term,
        has_diverged=(directory / diverged.NAME).exists(),
    )
    entries = _entries_after(log, snapshot_index, progress)
    last_term = log.term(log.last_index)
    return Contents(configured_name(owner.cluster), log.last_index, last_term, manifest, entries, chunks)


def _entries_after(log: LogStore, snapshot_index: int, progress: Progress) -> Iterator[Entry]:
    index = snapshot_index
    while entries := log.entries(index + 1, log.last_index + 1, _READ_BYTES):
        yield from entries
        index = entries[-1].index
        progress("copying the log", index - snapshot_index, log.last_index - snapshot_index)
