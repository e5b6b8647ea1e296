"""The snapshot files of one node, which this module writes, receives, verifies and prunes (thesis chapter 5).

raft/storage/snapshot_format.py specifies the disk format, and the files that a crash can leave.

The newest complete snapshot replaces the log's prefix. The last two snapshots are kept. If the newest
snapshot is damaged, the node falls back to the previous snapshot, or to no snapshot if the log begins at
index 1. The fallback is allowed only if the log still has all entries in between. Otherwise the node would
lose entries that it has acknowledged.

The worker, the one thread that runs the Raft loop, owns the store. A child or a thread writes one snapshot
through a store of its own. The worker then registers that snapshot with adopt().
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from ..core.invariants import require
from . import segments
from .disk import Disk, is_full
from .errors import (
    CorruptSnapshotError,
    DiskFullError,
    FormatVersionError,
    IdentityError,
    SnapshotRefusedError,
    StorageError,
)
from .record import FormatError, VersionMismatchError
from .snapshot_format import (
    FOOTER_SIZE,
    VERSION,
    SnapshotEncoder,
    SnapshotHeader,
    index_of,
    is_temporary,
    read_chunks,
    read_footer,
    read_header,
    snapshot_name,
    temporary_name,
)

logger = logging.getLogger(__name__)

KEEP = 2  # the number of snapshots that prune() keeps
# The bytes written between two fsyncs, so that the log's fsyncs never wait behind a whole snapshot.
SYNC_BYTES = 1 << 20
Progress = Callable[[int, int], None]  # a callback that receives the bytes done and the total bytes
PIECE_BYTES = 256 << 10  # the bytes that a client receives per command when it downloads a backup


class SnapshotStore:
    """The snapshot files of a data directory. Create it with SnapshotStore.open()."""

    def __init__(self, disk: Disk, directory: Path, cluster: str) -> None:
        self._disk = disk
        self._directory = directory
        self.cluster = cluster
        self._latest: SnapshotInfo | None = None
        self._damaged: dict[int, CorruptSnapshotError] = {}  # by the snapshot's index

    @classmethod
    def open(cls, directory: Path, cluster: str, *, disk: Disk | None = None) -> SnapshotStore:
        """Remove unfinished snapshots, find the newest snapshot, and verify every byte of it.

        If the newest snapshot is damaged, report that and fall back as the module's docstring describes. Call
        check_log() once the log is open.

        Raise CorruptSnapshotError, FormatVersionError or StorageError on failure. Raise IdentityError for a
        snapshot of another cluster.
        """
        store = cls(disk or Disk(), directory, cluster)
        with _as_storage_error(directory, "read the snapshots"):
            store._remove_leftovers()
            store._recover()
        return store

    def latest(self) -> SnapshotInfo | None:
        """Return the newest complete snapshot, or None if there is no snapshot."""
        return self._latest

    def check_log(self, last_index: int) -> None:
        """Raise CorruptSnapshotError if the log, which ends at `last_index`, ends before a damaged snapshot.

        The fallback to an older snapshot would then lose entries that this node has acknowledged."""
        for index, error in self._damaged.items():
            if index > last_index and (self._latest is None or index > self._latest.index):
                raise CorruptSnapshotError(
                    error.file, error.offset, f"{error.reason}; the log ends at {last_index}, before it"
                )

    def for_job(self) -> SnapshotStore:
        """Return a store of the same directory, with which a child or a thread writes one snapshot."""
        return SnapshotStore(self._disk, self._directory, self.cluster)

    def writer(self, index: int, term: int, configuration: bytes) -> SnapshotWriter:
        """Begin a snapshot that covers all entries up to `index`.

        Raise DiskFullError or StorageError on failure."""
        return SnapshotWriter(self, SnapshotHeader(index, term, self.cluster, configuration))

    def new_file(self, index: int, *, incoming: bool) -> NewSnapshotFile:
        """Create an empty temporary file for the snapshot at `index`.

        `incoming` is true if the snapshot is received from a leader. Raise DiskFullError or StorageError on
        failure."""
        return NewSnapshotFile(self._disk, self._directory / temporary_name(index, incoming=incoming))

    def verify_incoming(self, new_file: NewSnapshotFile, index: int, term: int) -> SnapshotFile:
        """Verify every byte of a snapshot that a leader has sent. Any thread may call this method.

        Raise SnapshotRefusedError unless the file is a valid snapshot with this cluster, index and term.
        Raise StorageError if the disk fails."""
        refused = f"snapshot of entry {index}, term {term} refused"
        try:
            file = SnapshotFile(self._disk, new_file.path)
            header = file.verify()
        except CorruptSnapshotError as error:
            raise SnapshotRefusedError(f"{refused}: at byte {error.offset}: {error.reason}") from error
        except FormatVersionError as error:
            raise SnapshotRefusedError(f"{refused}: it has format version {error.version}") from error

        if (header.cluster, header.index, header.term) != (self.cluster, index, term):
            raise SnapshotRefusedError(
                f"{refused}: it covers entry {header.index}, term {header.term} of cluster {header.cluster!r}"
            )
        return file

    def put_in_place(self, file: NewSnapshotFile, header: SnapshotHeader) -> SnapshotInfo:
        """Durably give a complete, valid file its final name, and return the newest snapshot.

        If the same or a newer snapshot has been stored in the meantime, discard the file instead. Raise
        DiskFullError or StorageError on failure."""
        latest = self._latest
        if latest is not None and header.index <= latest.index:
            is_consistent = header.index < latest.index or header.term == latest.term
            require(is_consistent, f"{latest.path}: has term {latest.term}, the new one term {header.term}")
            file.discard()
            return latest

        path = self._directory / snapshot_name(header.index)
        file.put_in_place(path)
        self._damaged.pop(header.index, None)
        self._latest = SnapshotInfo(header.index, header.term, header.configuration, path, file.size)
        return self._latest

    def adopt(self, index: int) -> SnapshotInfo:
        """Register the snapshot at `index`, which a job has finished. Return the newest one.

        Normally only the header and the footer are verified, because the file was written a moment ago. If
        a file with this name was damaged earlier, every byte is verified.

        Raise StorageError if the file is invalid or the disk fails.
        """
        if self._latest is not None and self._latest.index >= index:
            return self._latest

        path = self._directory / snapshot_name(index)
        info = self._inspect(path, every_byte=index in self._damaged)
        with _as_storage_error(path, "fsync its directory"):
            # The writer has already done this, but the worker does not rely on a job's fsync.
            self._disk.fsync_dir(self._directory)

        self._damaged.pop(index, None)
        self._latest = info
        return info

    def give_up_latest(self, reason: str) -> None:
        """Stop using the newest snapshot, because it is damaged.

        latest() is then None until the next snapshot, which may cover the same entry and replace the file."""
        if self._latest is not None:
            self._damaged[self._latest.index] = CorruptSnapshotError(self._latest.path, 0, reason)
            self._latest = None

    def discard_unfinished(self) -> None:
        """Remove the temporary file that a failed writer has left. Raise StorageError if the disk fails."""
        with _as_storage_error(self._directory, "remove an unfinished snapshot"):
            self._remove_leftovers(incoming=False)

    def open_chunks(self, info: SnapshotInfo) -> Iterator[bytes]:
        """Return an iterator over the verified data of the snapshot's chunks.

        The iterator can raise CorruptSnapshotError or StorageError. Rely on the data only once the iterator
        is exhausted."""
        return SnapshotFile(self._disk, info.path).chunks()

    def reader(self, info: SnapshotInfo) -> RawReader:
        """Open the snapshot's raw bytes, for a follower or a backup. Raise StorageError if that fails."""
        return RawReader(self._disk, info.path)

    def has_before(self, index: int) -> bool:
        """Return whether a snapshot older than `index` is on disk. Raise StorageError if the disk fails."""
        with _as_storage_error(self._directory, "list the snapshots"):
            return any(snapshot_index < index for snapshot_index, _ in self._list())

    def prune(self, keep: int = KEEP) -> None:
        """Keep the newest `keep` undamaged snapshots, and remove the other snapshots older than latest().

        Raise StorageError if the disk fails."""
        if self._latest is None:
            return

        older = [(index, path) for index, path in self._list() if index < self._latest.index]
        kept_indexes = [index for index, _ in older if index not in self._damaged][: keep - 1]
        obsolete = [(index, path) for index, path in older if index not in kept_indexes]

        with _as_storage_error(self._directory, "remove old snapshots"):
            for index, path in obsolete:
                self._disk.unlink(path)
                self._damaged.pop(index, None)
            if obsolete:
                self._disk.fsync_dir(self._directory)

    # --- internals

    def _list(self) -> list[tuple[int, Path]]:
        """Return the index and the path of each snapshot, newest first."""
        snapshots = []
        for name in self._disk.listdir(self._directory):
            index = index_of(name)
            if index is not None:
                snapshots.append((index, self._directory / name))
        return sorted(snapshots, reverse=True)

    def _remove_leftovers(self, *, incoming: bool = True) -> None:
        """Remove the unfinished snapshots. If `incoming` is false, keep a snapshot that is being received."""
        for name in self._disk.listdir(self._directory):
            if is_temporary(name) and (incoming or ".taking." in name):
                self._disk.unlink(self._directory / name)
        self._disk.fsync_dir(self._directory)  # The listed files must not vanish in a later power loss.

    def _recover(self) -> None:
        """Find the newest snapshot that is not damaged."""
        for index, path in self._list():
            try:
                self._latest = self._inspect(path, every_byte=True)
                break
            except CorruptSnapshotError as error:
                self._damaged[index] = error

        if self._damaged:
            self._fall_back(max(self._damaged))

    def _fall_back(self, damaged_index: int) -> None:
        """Fall back from a damaged snapshot to the newest valid snapshot, or to no snapshot.

        Raise CorruptSnapshotError if there is a gap between that fallback and the start of the log."""
        error = self._damaged[damaged_index]
        base_index = 0 if self._latest is None else self._latest.index
        fallback = f"the snapshot of entry {base_index}" if base_index else "no snapshot at all"

        segment_indexes = [segments.first_index_of(name) for name in self._disk.listdir(self._directory)]
        first_index = min((index for index in segment_indexes if index is not None), default=None)
        if first_index is None or first_index > base_index + 1:
            log_start = "there is no log" if first_index is None else f"the log begins at entry {first_index}"
            reason = f"{error.reason}; {fallback} could replace it, but {log_start}"
            raise CorruptSnapshotError(error.file, error.offset, reason)

        logger.error(
            "%s. Continuing with %s and the log, which still covers the entries after it", error, fallback
        )

    def _inspect(self, path: Path, *, every_byte: bool) -> SnapshotInfo:
        """Verify a snapshot and return its description. Raise the same errors as open().

        If `every_byte` is false, verify only the header and the footer."""
        file = SnapshotFile(self._disk, path)
        header = file.verify() if every_byte else file.verify_end()
        if header.cluster != self.cluster:
            raise IdentityError(
                f"{path}: is a snapshot of cluster {header.cluster!r}, but this node belongs to "
                f"{self.cluster!r}"
            )
        if path.name != snapshot_name(header.index):
            raise CorruptSnapshotError(path, 16, f"its header says that it covers entry {header.index}")
        return SnapshotInfo(header.index, header.term, header.configuration, path, file.size)


@dataclass(frozen=True, slots=True)
class SnapshotInfo:
    """The description of a complete snapshot."""

    index: int  # the last entry that the snapshot covers
    term: int  # the term of that entry
    configuration: bytes
    path: Path
    bytes: int  # the file's size


class NewSnapshotFile:
    """A snapshot file that still has its temporary name. After any error, the file is closed and removed."""

    def __init__(self, disk: Disk, path: Path) -> None:
        self._disk = disk
        self.path = path
        self.size = 0
        self._unsynced = 0  # the bytes written since the last fsync
        self._fd: int | None = None
        with self._guard():
            with contextlib.suppress(FileNotFoundError):
                disk.unlink(path)
            self._fd = disk.open(path, create=True)

    @contextlib.contextmanager
    def _guard(self) -> Iterator[None]:
        """On an OSError, discard the file, and raise DiskFullError or StorageError."""
        try:
            yield
        except OSError as error:
            self.discard()
            if is_full(error):
                raise DiskFullError(f"{self.path}: the disk is full") from error
            raise StorageError(f"{self.path}: cannot write the snapshot: {error}") from error

    def write(self, data: bytes) -> None:
        """Append `data`, and fsync after every SYNC_BYTES. Raise DiskFullError or StorageError on failure."""
        fd = self._descriptor()
        with self._guard():
            sync = self._unsynced + len(data) >= SYNC_BYTES
            self._disk.write(fd, data, self.size, sync=sync)
            self.size += len(data)
            self._unsynced = 0 if sync else self._unsynced + len(data)

    def put_in_place(self, path: Path) -> None:
        """Fsync the file, and durably rename it to `path`. Raise DiskFullError or StorageError on failure."""
        fd = self._descriptor()
        with self._guard():
            self._disk.fsync(fd)
            self._close()
            self._disk.rename(self.path, path)
        with _as_storage_error(path, "fsync its directory"):
            self._disk.fsync_dir(path.parent)

    def discard(self) -> None:
        """Close and remove the file, and ignore errors. The next start removes any leftover."""
        with contextlib.suppress(OSError):
            self._close()
        with contextlib.suppress(OSError):
            self._disk.unlink(self.path)

    def _descriptor(self) -> int:
        if self._fd is None:
            raise StorageError(f"{self.path}: the snapshot was finished or given up before")
        return self._fd

    def _close(self) -> None:
        fd = self._fd
        self._fd = None
        if fd is not None:
            self._disk.close(fd)


class SnapshotWriter:
    """The writer of one snapshot. It ends with one commit() or abort(), or with an error in write()."""

    def __init__(self, store: SnapshotStore, header: SnapshotHeader) -> None:
        self._store = store
        self._header = header
        self._encoder = SnapshotEncoder(header)
        self._file = store.new_file(header.index, incoming=False)
        self._file.write(self._encoder.header())

    def write(self, chunk: bytes) -> None:
        """Add a chunk. Raise ValueError unless it has 1 to 262,144 bytes.

        Raise DiskFullError or StorageError if the write fails."""
        self._file.write(self._encoder.chunk(chunk))

    def commit(self) -> SnapshotInfo:
        """Finish the file. SnapshotStore.put_in_place() describes the result and the errors."""
        self._file.write(self._encoder.footer())
        return self._store.put_in_place(self._file, self._header)

    def abort(self) -> None:
        """Discard the unfinished snapshot. A second call, or a call after commit(), does nothing."""
        self._file.discard()


class SnapshotFile:
    """A snapshot file at any path, such as a backup or a node's own snapshot. One thread owns this object.

    The constructor and all methods can raise CorruptSnapshotError, FormatVersionError or StorageError."""

    def __init__(self, disk: Disk, path: Path) -> None:
        """Read the file's size and header."""
        self._disk = disk
        self.path = path
        with self._open() as reader:
            self.size = reader.size()
            self.header = read_header(reader.read_at)[0]

    def chunks(self, on_progress: Progress | None = None) -> Iterator[bytes]:
        """Yield the data of each chunk.

        Rely on the data only once the iterator is exhausted. Only then is the file known to be complete."""
        bytes_done = 0
        with self._open() as reader:
            for data in read_chunks(reader.read_at):
                yield data
                bytes_done += len(data)
                if on_progress is not None:
                    on_progress(bytes_done, self.size)

        if on_progress is not None:
            on_progress(self.size, self.size)

    def verify(self, on_progress: Progress | None = None) -> SnapshotHeader:
        """Verify every byte of the file, and return its header."""
        for _ in self.chunks(on_progress):
            pass
        return self.header

    def verify_end(self) -> SnapshotHeader:
        """Verify that the file ends with a valid footer, and return its header."""
        with self._open() as reader:
            read_footer(reader.read_at, self.size - FOOTER_SIZE)
        return self.header

    @contextlib.contextmanager
    def _open(self) -> Iterator[RawReader]:
        try:
            with contextlib.closing(RawReader(self._disk, self.path)) as reader:
                yield reader
        except FormatError as error:
            raise CorruptSnapshotError(self.path, error.offset, error.reason) from error
        except VersionMismatchError as error:
            raise FormatVersionError(self.path, error.version, VERSION) from error


class RawReader:
    """A reader of a snapshot file's raw bytes. All methods can raise StorageError.

    The bytes stay readable until close(), even if the file is pruned."""

    def __init__(self, disk: Disk, path: Path) -> None:
        self._disk = disk
        self._path = path
        with _as_storage_error(path, "read the snapshot"):
            self._fd = disk.open(path)

    def size(self) -> int:
        with _as_storage_error(self._path, "read the snapshot"):
            return self._disk.size(self._fd)

    def read_at(self, offset: int, size: int) -> bytes:
        """Read `size` bytes at `offset`. The result is shorter only at the end of the file."""
        with _as_storage_error(self._path, "read the snapshot"):
            return self._disk.pread(self._fd, size, offset)

    def close(self) -> None:
        """Close the file. Call this method only once."""
        with _as_storage_error(self._path, "close the snapshot"):
            self._disk.close(self._fd)


@contextlib.contextmanager
def _as_storage_error(path: Path, action: str) -> Iterator[None]:
    """Convert an OSError into a StorageError that names the file and the `action` that failed."""
    try:
        yield
    except OSError as error:
        raise StorageError(f"{error.filename or path}: cannot {action}: {error.strerror or error}") from error
