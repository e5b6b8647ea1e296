"""One segment file of the log: how it is made, cut, removed and read. The format stands in record.py.

Owned by the log store's thread, except new_file(), which the preparer thread calls too.
"""

from __future__ import annotations

import contextlib
import re
from array import array
from bisect import bisect_left, bisect_right
from dataclasses import dataclass
from pathlib import Path

from super_node.raft.core.messages import Entry
from super_node.raft.storage.disk import Disk, read_part
from super_node.raft.storage.errors import CorruptLogError, StorageError
from super_node.raft.storage.record import (
    HEADER_SIZE,
    RECORD_OVERHEAD,
    FormatError,
    decode_records,
    encode_header,
)

_NAME = re.compile(r"log-(\d{16,20})\.seg")
_TEMPORARY = re.compile(r"prealloc-\w+\.tmp")
_BLOCK = 4096
_ZEROS = bytes(256 << 10)
READ_BYTES = 1 << 20  # of data at a time, and as much of what is around it; unless one record is larger


def segment_name(first_index: int) -> str:
    """The file name of the segment that begins with this entry."""
    return f"log-{first_index:016d}.seg"


def first_index_of(name: str) -> int | None:
    """The inverse of segment_name; None for any other file name."""
    match = _NAME.fullmatch(name)
    return int(match[1]) if match else None


def is_temporary(name: str) -> bool:
    """Whether a file is a segment to come, which means nothing and may be deleted."""
    return _TEMPORARY.fullmatch(name) is not None


@dataclass(slots=True, eq=False)
class Segment:
    """A segment with its sparse index. offsets[i] is where record first_index + i begins; end is behind the
    last; capacity is how far records may reach. fd is None when the file is not open."""

    path: Path
    first_index: int
    offsets: array[int]
    end: int
    capacity: int
    fd: int | None

    @property
    def last_index(self) -> int:
        """Of its last entry; first_index - 1 when it has none."""
        return self.first_index + len(self.offsets) - 1

    def cut_position(self, from_index: int) -> int:
        """The byte at which the file must be cut to lose from_index and everything behind it."""
        position = from_index - self.first_index
        return self.offsets[position] if position < len(self.offsets) else self.end


def new_file(disk: Disk, path: Path, size: int) -> Segment:
    """Make a zero-filled, fsynced file: a segment without a place in the log. Raises OSError (ENOSPC when
    full), leaving no file behind.

    Overwriting blocks that were written and fsynced before costs the later fdatasync about half of what it
    costs for a file that grows: there is no metadata left to write.
    """
    with contextlib.suppress(FileNotFoundError):
        disk.unlink(path)
    fd = disk.open(path, create=True)
    file = Segment(path, 0, array("Q"), HEADER_SIZE, size, fd)
    try:
        for offset in range(0, size, len(_ZEROS)):  # in steps that leave the disk free for others
            disk.write(fd, _ZEROS[: size - offset], offset, sync=True)
        disk.fsync(fd)
    except BaseException:
        discard(disk, file)
        raise
    return file


def discard(disk: Disk, file: Segment) -> None:
    """Close and remove a temporary file as far as possible; what remains is removed at the next start."""
    with contextlib.suppress(StorageError):
        close(disk, file)
    with contextlib.suppress(OSError):
        disk.unlink(file.path)


def size_for(segment_bytes: int, first_record_bytes: int) -> int:
    """How large a new segment must be: as configured, or larger if its first record needs it."""
    needed = HEADER_SIZE + first_record_bytes
    return segment_bytes if needed <= segment_bytes else (needed + _BLOCK - 1) // _BLOCK * _BLOCK


def put_in_place(disk: Disk, directory: Path, file: Segment, first_index: int, synced: int) -> Segment:
    """Turn a prepared file into the log's next segment, durably.

    Raises OSError with nothing changed in the log (the file is gone), or StorageError if it is unknown
    whether the file has its name.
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
    file.path, file.first_index = path, first_index
    return file


def cut(disk: Disk, segment: Segment, from_index: int) -> None:
    """Remove from_index and everything behind it from this file, durably, and let it grow no more than that.

    Also gets rid of whatever a failed write may have left behind the last record. Raises StorageError.
    """
    position = segment.cut_position(from_index)
    try:
        fd = descriptor(disk, segment)
        disk.truncate(fd, position)
        disk.fsync(fd)
    except OSError as error:
        raise StorageError(f"{segment.path}: cannot cut the file at byte {position}: {error}") from error
    del segment.offsets[max(0, from_index - segment.first_index) :]
    segment.end = segment.capacity = position


def remove(disk: Disk, directory: Path, segment: Segment) -> None:
    """Remove a whole segment, durably. Raises StorageError."""
    close(disk, segment)
    try:
        disk.unlink(segment.path)
        disk.fsync_dir(directory)
    except OSError as error:
        raise StorageError(f"{segment.path}: cannot remove the file: {error}") from error


def descriptor(disk: Disk, segment: Segment) -> int:
    """Open the file, unless it is open, until close(). Raises OSError."""
    if segment.fd is None:
        segment.fd = disk.open(segment.path)
    return segment.fd


def close(disk: Disk, segment: Segment) -> None:
    """Close the file if it is open. The descriptor is gone even if the disk complains."""
    fd, segment.fd = segment.fd, None
    if fd is not None:
        try:
            disk.close(fd)
        except OSError as error:
            raise StorageError(f"{segment.path}: cannot close the file: {error}") from error


def read(disk: Disk, segment: Segment, lo: int, hi: int, max_bytes: int) -> list[Entry]:
    """Entries from lo on, checksums verified: up to hi - 1, the segment's end or about max_bytes of data,
    whichever is first, but at least one. Raises CorruptLogError, StorageError."""

    def data_before(index: int) -> int:
        return segment.cut_position(index) - RECORD_OVERHEAD * index  # padding is data here

    # Whoever reads in small pieces must not have a large one decoded each time.
    hi = min(hi, segment.last_index + 1, lo + READ_BYTES // RECORD_OVERHEAD)
    limit = data_before(lo) + min(max(max_bytes, 0), READ_BYTES)
    hi = lo + max(1, bisect_right(range(lo + 1, hi + 1), limit, key=data_before))
    start = segment.cut_position(lo)
    count, fd = segment.cut_position(hi) - start, segment.fd
    try:
        blob = read_part(disk, segment.path, count, start) if fd is None else disk.pread(fd, count, start)
    except OSError as error:
        raise StorageError(f"{segment.path}: cannot read at byte {start}: {error}") from error
    try:
        return decode_records(blob, 0, hi - lo, lo)
    except FormatError as error:
        raise CorruptLogError(segment.path, start + error.offset, error.reason) from error


class TermIndex:
    """The term of each entry of the log, and of the one before the first, the base. Owned by the log store's
    thread.

    firsts, terms: terms never fall, so a pair for each run of equal terms will do; there is always one.
    configurations: the indexes of the entries of kind CONFIGURATION, ascending.
    """

    def __init__(self, base_index: int = 0, base_term: int = 0) -> None:
        self.firsts = [base_index]
        self.terms = [base_term]
        self.configurations: list[int] = []

    def add(self, index: int, term: int) -> None:
        """The entry at index, which follows on the last, has this term."""
        if term != self.terms[-1]:
            self.firsts.append(index)
            self.terms.append(term)

    def cut(self, from_index: int) -> None:
        """Forget all entries from from_index on, which is behind the base."""
        keep = bisect_left(self.firsts, from_index)
        del self.firsts[keep:], self.terms[keep:]
        del self.configurations[bisect_left(self.configurations, from_index) :]

    def cut_prefix(self, base_index: int) -> None:
        """This entry of the log is the base from now on: forget all before it."""
        drop = bisect_right(self.firsts, base_index) - 1
        del self.firsts[:drop], self.terms[:drop]
        del self.configurations[: bisect_right(self.configurations, base_index)]

    def term(self, index: int) -> int:
        """The term of the base or of an entry of the log; the caller has checked that it is one."""
        return self.terms[bisect_right(self.firsts, index) - 1]
