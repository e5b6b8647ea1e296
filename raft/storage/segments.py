"""Functions that create, truncate, remove and read one segment file of the log.

raft/storage/record.py specifies the format. Each segment belongs to one thread: to the preparer's thread
(raft/storage/preparer.py) while new_file() creates it there, and otherwise to the log store's thread.
"""

from __future__ import annotations

import contextlib
import re
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from ..core.messages import Entry
from .disk import Disk, read_part
from .errors import CorruptLogError, StorageError
from .record import HEADER_SIZE, RECORD_OVERHEAD, FormatError, decode_records, encode_header

_NAME = re.compile(r"log-(\d{16,20})\.seg")
_TEMPORARY = re.compile(r"prealloc-\w+\.tmp")
_BLOCK = 4096  # The size of an oversized segment is a multiple of this.
_ZEROS = bytes(256 << 10)
# One read() returns at most this many bytes of data, and at most this many bytes of record overhead.
# A single larger record is still read whole.
READ_BYTES = 1 << 20


def segment_name(first_index: int) -> str:
    """Return the file name of the segment that begins with this entry."""
    return f"log-{first_index:016d}.seg"


def first_index_of(name: str) -> int | None:
    """Return the first index in a segment's file name, or None if `name` is not the name of a segment."""
    match = _NAME.fullmatch(name)
    return int(match[1]) if match else None


def is_temporary(name: str) -> bool:
    """Return whether `name` is the name of a future segment, which holds no entries and may be deleted."""
    return _TEMPORARY.fullmatch(name) is not None


@dataclass(slots=True, eq=False)
class Segment:
    """A segment file, and the positions of its records."""

    path: Path
    first_index: int
    offsets: array[int]  # offsets[i] is the byte at which the record first_index + i begins.
    end: int  # the offset after the last record
    capacity: int  # the offset up to which records may be written
    fd: int | None  # None while the file is closed

    @property
    def last_index(self) -> int:
        """The index of the segment's last entry, or first_index - 1 if the segment is empty."""
        return self.first_index + len(self.offsets) - 1

    def cut_position(self, from_index: int) -> int:
        """Return the offset of the record `from_index`, or `end` if the segment ends before that record.

        Truncating the file at this offset removes that record and all later records."""
        position = from_index - self.first_index
        return self.offsets[position] if position < len(self.offsets) else self.end


def new_file(disk: Disk, path: Path, size: int, has_time: Callable[[], bool] = lambda: False) -> Segment:
    """Create a zero-filled, fsynced file, and return it as a Segment that is not part of the log yet.

    On failure, remove the file and raise OSError, with ENOSPC if the disk is full.

    The zeros make each later fdatasync cheaper. Unlike a write that extends the file, a write to blocks that
    are already allocated and fsynced changes no metadata.

    While has_time() is true, each small piece is synced, so that the log's writes need not wait for the whole
    file. Otherwise there is only one sync, because many would keep a node with a slow disk waiting too long.
    """
    with contextlib.suppress(FileNotFoundError):
        disk.unlink(path)
    fd = disk.open(path, create=True)
    file = Segment(path, 0, array("Q"), HEADER_SIZE, size, fd)

    try:
        for offset in range(0, size, len(_ZEROS)):
            disk.write(fd, _ZEROS[: size - offset], offset, sync=has_time())
        disk.fsync(fd)
    except BaseException:
        discard(disk, file)
        raise
    return file


def discard(disk: Disk, file: Segment) -> None:
    """Close and remove a temporary file, and ignore errors. The next start removes any leftover."""
    with contextlib.suppress(StorageError):
        close(disk, file)
    with contextlib.suppress(OSError):
        disk.unlink(file.path)


def size_for(segment_bytes: int, first_record_bytes: int) -> int:
    """Return the size for a new segment: `segment_bytes`, or more if its first record needs more."""
    needed = HEADER_SIZE + first_record_bytes
    if needed <= segment_bytes:
        return segment_bytes
    return (needed + _BLOCK - 1) // _BLOCK * _BLOCK  # rounded up to whole blocks


def put_in_place(disk: Disk, directory: Path, file: Segment, first_index: int, synced: int) -> Segment:
    """Write the header of a prepared file, and durably rename the file to the log's next segment.

    If the write or the rename fails, remove the file and raise OSError. The log is then unchanged. Raise
    StorageError if it is unknown whether the new name is durable.
    """
    path = directory / segment_name(first_index)
    try:
        disk.write(descriptor(disk, file), encode_header(first_index, synced), 0, sync=True)
        disk.rename(file.path, path)
    except BaseException:
        discard(disk, file)
        raise

    try:
        disk.fsync_dir(directory)
    except OSError as error:
        raise StorageError(f"{path}: cannot fsync its directory: {error}") from error
    file.path = path
    file.first_index = first_index
    return file


def cut(disk: Disk, segment: Segment, from_index: int) -> None:
    """Durably remove the records from `from_index` on. The segment accepts no more records afterwards.

    This also removes any bytes that a failed write has left after the last record. Raise StorageError if the
    disk fails.
    """
    position = segment.cut_position(from_index)
    try:
        fd = descriptor(disk, segment)
        disk.truncate(fd, position)
        disk.fsync(fd)
    except OSError as error:
        raise StorageError(f"{segment.path}: cannot cut the file at byte {position}: {error}") from error

    del segment.offsets[max(0, from_index - segment.first_index) :]
    segment.end = position
    segment.capacity = position


def remove(disk: Disk, directory: Path, segment: Segment) -> None:
    """Durably delete a whole segment. Raise StorageError if the disk fails."""
    close(disk, segment)
    try:
        disk.unlink(segment.path)
        disk.fsync_dir(directory)
    except OSError as error:
        raise StorageError(f"{segment.path}: cannot remove the file: {error}") from error


def descriptor(disk: Disk, segment: Segment) -> int:
    """Return the segment's descriptor, and open the file if necessary. It stays open until close().

    Raise OSError if the file cannot be opened."""
    if segment.fd is None:
        segment.fd = disk.open(segment.path)
    return segment.fd


def close(disk: Disk, segment: Segment) -> None:
    """Close the file if it is open. The descriptor is closed even if this function raises StorageError."""
    fd = segment.fd
    segment.fd = None
    if fd is not None:
        try:
            disk.close(fd)
        except OSError as error:
            raise StorageError(f"{segment.path}: cannot close the file: {error}") from error


def read(disk: Disk, segment: Segment, lo: int, hi: int, max_bytes: int) -> list[Entry]:
    """Read and verify the entries from `lo` on. Raise CorruptLogError or StorageError on failure.

    Stop before `hi`, at the segment's end, or after about `max_bytes` of data, whichever comes first. Always
    return at least one entry."""

    def data_before(index: int) -> int:
        # The difference between this function's results for two indexes is the size of the data between
        # those two records, including its padding.
        return segment.cut_position(index) - RECORD_OVERHEAD * index

    # Limit the range before reading, so that only about `max_bytes` are read and decoded.
    hi = min(hi, segment.last_index + 1, lo + READ_BYTES // RECORD_OVERHEAD)
    limit = data_before(lo) + min(max(max_bytes, 0), READ_BYTES)
    hi = lo + max(1, bisect_right(range(lo + 1, hi + 1), limit, key=data_before))

    start = segment.cut_position(lo)
    count = segment.cut_position(hi) - start
    fd = segment.fd
    try:
        blob = read_part(disk, segment.path, count, start) if fd is None else disk.pread(fd, count, start)
    except OSError as error:
        raise StorageError(f"{segment.path}: cannot read at byte {start}: {error}") from error

    try:
        return decode_records(blob, 0, hi - lo, lo)
    except FormatError as error:
        raise CorruptLogError(segment.path, start + error.offset, error.reason) from error


class TermIndex:
    """The term of each entry in the log, and of the *base*, which is the entry before the first.

    Terms never decrease along the log, so the index stores only the first entry of each term. It also lists
    the CONFIGURATION entries. The log store's thread owns this object.
    """

    def __init__(self, base_index: int = 0, base_term: int = 0) -> None:
        # Two parallel lists that are never empty. terms[i] is the term of the entries from firsts[i] on.
        self.firsts = [base_index]
        self.terms = [base_term]
        self.configurations: list[int] = []  # the indexes of the CONFIGURATION entries, ascending

    def add(self, index: int, term: int) -> None:
        """Record the term of the entry at `index`, which comes after all recorded entries."""
        if term != self.terms[-1]:
            self.firsts.append(index)
            self.terms.append(term)

    def cut(self, from_index: int) -> None:
        """Forget all entries from `from_index` on. `from_index` must be greater than the base."""
        keep = bisect_left(self.firsts, from_index)
        del self.firsts[keep:]
        del self.terms[keep:]
        del self.configurations[bisect_left(self.configurations, from_index) :]

    def cut_prefix(self, base_index: int) -> None:
        """Make the entry at `base_index` the new base, and forget all earlier entries."""
        drop = bisect_right(self.firsts, base_index) - 1
        del self.firsts[:drop]
        del self.terms[:drop]
        del self.configurations[: bisect_right(self.configurations, base_index)]

    def term(self, index: int) -> int:
        """Return the term at `index`. The caller must check that `index` is the base or in the log."""
        return self.terms[bisect_right(self.firsts, index) - 1]
