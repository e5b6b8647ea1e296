"""The snapshots of one node: written, received, verified, kept (thesis chapter 5).

The disk format and what a crash leaves stand in snapshot_format.py.

The newest complete snapshot stands for the log's prefix. The last two are kept. If the newest was damaged on
disk, the one before (or none at all, for a log that begins at 1) may stand in for it, but only while the log
still holds everything in between: anything else would lose entries that this node has acknowledged.

Owned by the raft worker. A forked child or a thread uses its copy of the store to write one snapshot; the
worker then calls adopt().
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from super_node.raft.core.invariants import require
from super_node.raft.storage import segments
from super_node.raft.storage.disk import Disk, is_full
from super_node.raft.storage.errors import (
    CorruptSnapshotError,
    DiskFullError,
    FormatVersionError,
    IdentityError,
    SnapshotRefusedError,
    StorageError,
)
from super_node.raft.storage.record import FormatError, VersionMismatchError
from super_node.raft.storage.snapshot_format import (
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

KEEP = 2
SYNC_BYTES = 1 << 20  # written between two fsyncs: the log's own fsyncs must not wait behind a whole snapshot
Progress = Callable[[int, int], None]  # bytes done, bytes in all
PIECE_BYTES = 256 << 10  # of a snapshot, that a client reads at a time


class SnapshotStore:
    """The snapshot files of a data directory. Make one with SnapshotStore.open."""

    def __init__(self, disk: Disk, directory: Path, cluster: str) -> None:
        self._disk = disk
        self._directory = directory
        self.cluster = cluster
        self._latest: SnapshotInfo | None = None
        self._damaged: dict[int, CorruptSnapshotError] = {}

    @classmethod
    def open(cls, directory: Path, cluster: str, *, disk: Disk | None = None) -> SnapshotStore:
        """Find the newest snapshot, verifying every byte of it; remove what unfinished ones left behind.

        If the newest is damaged, falls back as the module's docstring says, with a warning. Call check_log()
        once the log is open. Raises CorruptSnapshotError, FormatVersionError, IdentityError (a snapshot of
        another cluster), StorageError.
        """
        store = cls(disk or Disk(), directory, cluster)
        with _trying(directory, "read the snapshots"):
            store._remove_leftovers()
            store._recover()
        return store

    def copy_for_writing(self) -> SnapshotStore:
        """Return a store through which another thread writes one snapshot. Call adopt() afterwards."""
        return SnapshotStore(self._disk, self._directory, self.cluster)

    def latest(self) -> SnapshotInfo | None:
        """The newest complete snapshot; None if there is none."""
        return self._latest

    def check_log(self, last_index: int) -> None:
        """The log, now open, ends at last_index. Raises CorruptSnapshotError if it does not reach as far as a
        damaged snapshot did: falling back would forget what this node has acknowledged."""
        for index, error in self._damaged.items():
            if index > last_index and (self._latest is None or index > self._latest.index):
                raise CorruptSnapshotError(
                    error.file, error.offset, f"{error.reason}; the log ends at {last_index}, before it"
                )

    def writer(self, index: int, term: int, configuration: bytes) -> SnapshotWriter:
        """Begin a snapshot that covers all up to index. Raises DiskFullError, StorageError."""
        return SnapshotWriter(self, SnapshotHeader(index, term, self.cluster, configuration))

    def new_file(self, index: int, *, incoming: bool) -> NewSnapshotFile:
        """An empty file for the snapshot of that entry. incoming: a leader sends it. Raises as writer()."""
        return NewSnapshotFile(self._disk, self._directory / temporary_name(index, incoming=incoming))

    def verify_incoming(self, new: NewSnapshotFile, index: int, term: int) -> SnapshotFile:
        """Check every byte that a leader has sent. Any thread. Raises SnapshotRefusedError unless it is a
        sound snapshot of this cluster, index and term; StorageError."""
        refused = f"snapshot of entry {index}, term {term} refused"
        try:
            file = SnapshotFile(self._disk, new.path)
            header = file.verify()
        except CorruptSnapshotError as error:
            raise SnapshotRefusedError(f"{refused}: at byte {error.offset}: {error.reason}") from error
        except FormatVersionError as error:
            raise SnapshotRefusedError(f"{refused}: it has format version {error.found}") from error
        if (header.cluster, header.index, header.term) != (self.cluster, index, term):
            raise SnapshotRefusedError(
                f"{refused}: it covers entry {header.index}, term {header.term} of cluster {header.cluster!r}"
            )
        return file

    def put_in_place(self, file: NewSnapshotFile, header: SnapshotHeader) -> SnapshotInfo:
        """Give a whole and sound file its name, durably. Returns the newest snapshot: this one, unless a
        newer one (or this very one) came meanwhile. Raises DiskFullError, StorageError."""
        latest = self._latest
        if latest is not None and header.index <= latest.index:
            same = header.index < latest.index or header.term == latest.term
            require(same, f"{latest.path}: has term {latest.term}, the new one term {header.term}")
            file.discard()
            return latest
        path = self._directory / snapshot_name(header.index)
        file.put_in_place(path)
        self._damaged.pop(header.index, None)
        self._latest = SnapshotInfo(header.index, header.term, header.configuration, path, file.size)
        return self._latest

    def adopt(self, index: int) -> SnapshotInfo:
        """Take note of the snapshot of entry index, which a forked child has finished; returns the newest.

        Reads only beginning and end: the child wrote the rest a moment ago. Raises StorageError.
        """
        if self._latest is not None and self._latest.index >= index:
            return self._latest
        path = self._directory / snapshot_name(index)
        info = self._describe(path, every_byte=index in self._damaged)
        with _trying(path, "fsync its directory"):
            self._disk.fsync_dir(self._directory)  # the child did; but a child's word is not this node's
        self._damaged.pop(index, None)
        self._latest = info
        return info

    def discard_unfinished(self) -> None:
        """Remove what a child that failed has left. Raises StorageError."""
        with _trying(self._directory, "remove an unfinished snapshot"):
            self._remove_leftovers(incoming=False)

    def open_chunks(self, info: SnapshotInfo) -> Iterator[bytes]:
        """The data of the chunks, each verified. Raises CorruptSnapshotError, StorageError on the way; what
        was read may be relied on only when the iterator has ended."""
        return SnapshotFile(self._disk, info.path).chunks()

    def reader(self, info: SnapshotInfo) -> RawReader:
        """The file's raw bytes, for a follower or a backup. Raises StorageError."""
        return RawReader(self._disk, info.path)

    def has_before(self, index: int) -> bool:
        """Whether a snapshot from before this entry is still on disk. Raises StorageError."""
        with _trying(self._directory, "list the snapshots"):
            return any(each < index for each, _ in self._list())

    def prune(self, keep: int = KEEP) -> None:
        """Remove all but the newest `keep` sound snapshots. Raises StorageError."""
        if self._latest is None:
            return
        older = [(index, path) for index, path in self._list() if index < self._latest.index]
        sound = [index for index, _ in older if index not in self._damaged][: keep - 1]
        doomed = [(index, path) for index, path in older if index not in sound]
        with _trying(self._directory, "remove old snapshots"):
            for index, path in doomed:
                self._disk.unlink(path)
                self._damaged.pop(index, None)
            if doomed:
                self._disk.fsync_dir(self._directory)

    # --- inside

    def _list(self) -> list[tuple[int, Path]]:
        """(index, path) of all snapshots, newest first."""
        found = []
        for name in self._disk.listdir(self._directory):
            index = index_of(name)
            if index is not None:
                found.append((index, self._directory / name))
        return sorted(found, reverse=True)

    def _remove_leftovers(self, *, incoming: bool = True) -> None:
        for name in self._disk.listdir(self._directory):
            if is_temporary(name) and (incoming or ".taking." in name):
                self._disk.unlink(self._directory / name)
        self._disk.fsync_dir(self._directory)  # a name found now must not vanish with a later power loss

    def _recover(self) -> None:
        for index, path in self._list():
            try:
                self._latest = self._describe(path, every_byte=True)
                break
            except CorruptSnapshotError as error:
                self._damaged[index] = error
        if self._damaged:
            self._fall_back(max(self._damaged))

    def _fall_back(self, damaged: int) -> None:
        """The newest snapshot is damaged: refuse unless the log goes back to the one that stands in."""
        error = self._damaged[damaged]
        base = 0 if self._latest is None else self._latest.index
        firsts = [segments.first_index_of(name) for name in self._disk.listdir(self._directory)]
        first = min((each for each in firsts if each is not None), default=None)
        instead = f"the snapshot of entry {base}" if base else "no snapshot at all"
        if first is None or first > base + 1:
            begins = "there is no log" if first is None else f"the log begins at entry {first}"
            reason = f"{error.reason}; {instead} could replace it, but {begins}"
            raise CorruptSnapshotError(error.file, error.offset, reason)
        logger.error(
            "%s. Continuing with %s and the log, which still covers the entries after it", error, instead
        )

    def _describe(self, path: Path, *, every_byte: bool) -> SnapshotInfo:
        """Check a snapshot, or only its beginning and its end. Raises as open()."""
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
    """A complete snapshot: covers all entries up to index, whose term is term. bytes: size of its file."""

    index: int
    term: int
    configuration: bytes
    path: Path
    bytes: int


class NewSnapshotFile:
    """A snapshot under its temporary name. After any error it is closed and removed."""

    def __init__(self, disk: Disk, path: Path) -> None:
        self._disk = disk
        self.path = path
        self.size = 0
        self._unsynced = 0
        self._fd: int | None = None
        with self._guard():
            with contextlib.suppress(FileNotFoundError):
                disk.unlink(path)
            self._fd = disk.open(path, create=True)

    @contextlib.contextmanager
    def _guard(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self.discard()
            if is_full(error):
                raise DiskFullError(f"{self.path}: the disk is full") from error
            raise StorageError(f"{self.path}: cannot write the snapshot: {error}") from error

    def write(self, data: bytes) -> None:
        """Append data; fsync now and then. Raises DiskFullError, StorageError."""
        fd = self._descriptor()
        with self._guard():
            sync = self._unsynced + len(data) >= SYNC_BYTES
            self._disk.write(fd, data, self.size, sync=sync)
            self.size += len(data)
            self._unsynced = 0 if sync else self._unsynced + len(data)

    def put_in_place(self, path: Path) -> None:
        """Make the content durable, then the name, durable too on return. Raises as write()."""
        fd = self._descriptor()
        with self._guard():
            self._disk.fsync(fd)
            self._close()
            self._disk.rename(self.path, path)
        with _trying(path, "fsync its directory"):
            self._disk.fsync_dir(path.parent)

    def discard(self) -> None:
        """Close and remove it as far as possible; what remains is removed at the next start."""
        with contextlib.suppress(OSError):
            self._close()
        with contextlib.suppress(OSError):
            self._disk.unlink(self.path)

    def _descriptor(self) -> int:
        if self._fd is None:
            raise StorageError(f"{self.path}: the snapshot was finished or given up before")
        return self._fd

    def _close(self) -> None:
        fd, self._fd = self._fd, None
        if fd is not None:
            self._disk.close(fd)


class SnapshotWriter:
    """One snapshot being taken. Exactly one commit() or abort() ends it; an error of write() does too."""

    def __init__(self, store: SnapshotStore, header: SnapshotHeader) -> None:
        self._store = store
        self._header = header
        self._encoder = SnapshotEncoder(header)
        self._file = store.new_file(header.index, incoming=False)
        self._file.write(self._encoder.header())

    def write(self, chunk: bytes) -> None:
        """Add a chunk of 1 to 262,144 bytes. Raises ValueError, DiskFullError, StorageError."""
        self._file.write(self._encoder.chunk(chunk))

    def commit(self) -> SnapshotInfo:
        """Finish the file. Returns and raises as SnapshotStore.put_in_place()."""
        self._file.write(self._encoder.footer())
        return self._store.put_in_place(self._file, self._header)

    def abort(self) -> None:
        """Give it up; a second call, or one after commit(), does no harm."""
        self._file.discard()


class SnapshotFile:
    """A snapshot file under any name: a backup, or one of a node's. Owned by one thread."""

    def __init__(self, disk: Disk, path: Path) -> None:
        """Reads the header. Raises CorruptSnapshotError, FormatVersionError, StorageError."""
        self._disk = disk
        self.path = path
        with self._open() as reader:
            self.size = reader.size()
            self.header = read_header(reader.read_at)[0]

    def chunks(self, on_progress: Progress | None = None) -> Iterator[bytes]:
        """The data of all chunks. What was read may be relied on only when the iterator has ended: then every
        byte was checked, and the end was there. Raises as the constructor does."""
        done = 0
        with self._open() as reader:
            for data in read_chunks(reader.read_at):
                yield data
                done += len(data)
                if on_progress is not None:
                    on_progress(done, self.size)
        if on_progress is not None:
            on_progress(self.size, self.size)

    def verify(self, on_progress: Progress | None = None) -> SnapshotHeader:
        """Check every byte. Raises as the constructor does."""
        for _ in self.chunks(on_progress):
            pass
        return self.header

    def verify_end(self) -> SnapshotHeader:
        """Check that it ends with a footer. Raises as the constructor does."""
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
            raise FormatVersionError(self.path, error.found, VERSION) from error


class RawReader:
    """The raw bytes of a snapshot file; it stays readable when it is pruned, until close(). All of it raises
    StorageError."""

    def __init__(self, disk: Disk, path: Path) -> None:
        self._disk = disk
        self._path = path
        with _trying(path, "read the snapshot"):
            self._fd = disk.open(path)

    def size(self) -> int:
        with _trying(self._path, "read the snapshot"):
            return self._disk.size(self._fd)

    def read_at(self, offset: int, size: int) -> bytes:
        """Up to size bytes, fewer only at the end of the file."""
        with _trying(self._path, "read the snapshot"):
            return self._disk.pread(self._fd, size, offset)

    def close(self) -> None:
        """Let go of the file. Once."""
        with _trying(self._path, "close the snapshot"):
            self._disk.close(self._fd)


@contextlib.contextmanager
def _trying(path: Path, what: str) -> Iterator[None]:
    """An OSError becomes a StorageError that names the file and what could not be done."""
    try:
        yield
    except OSError as error:
        raise StorageError(f"{error.filename or path}: cannot {what}: {error.strerror or error}") from error
