"""Reading the log again after a stop or a crash: verify everything, cut a torn tail, refuse anything else.

The rules stand in record.py, "How it is read again".
"""

from __future__ import annotations

import logging
from array import array
from dataclasses import dataclass, field
from pathlib import Path

from raft.storage import segments
from raft.storage.disk import Disk
from raft.storage.errors import CorruptLogError, FormatVersionError, StorageError
from raft.storage.record import (
    HEADER_SIZE,
    VERSION,
    FormatError,
    VersionMismatchError,
    decode_header,
    find_evidence,
    scan_segment,
)
from raft.storage.segments import Segment, TermIndex

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Recovered:
    """The log as found: segments oldest first, only the last one's file open.

    base_index: of the entry before the log's first, as far as the log is used. last_index: of its last entry,
    or the base. proven: the highest index that the files themselves say was durable. torn: None, or what the
    cut tail was like, for people.
    """

    segments: list[Segment] = field(default_factory=list)
    terms: TermIndex = field(default_factory=TermIndex)
    base_index: int = 0
    last_index: int = 0
    proven: int = 0
    torn: str | None = None


@dataclass(slots=True)
class _Fault:
    """The log breaks off: the record bad_index, at byte offset of the segment file number `file`, is bad."""

    file: int
    offset: int
    bad_index: int
    reason: str


class Recovery:
    """One pass over a data directory. Used by LogStore.open, on its thread.

    snapshot_index, snapshot_term: the last entry that the snapshot in force covers; 0, 0 without one.
    """

    def __init__(self, disk: Disk, directory: Path, snapshot_index: int, snapshot_term: int) -> None:
        self._disk = disk
        self._directory = directory
        self._snapshot_index = snapshot_index
        self._snapshot_term = snapshot_term
        self._files: list[tuple[int, Path]] = []
        self._found = Recovered()

    def run(self, fsync: bool) -> Recovered:
        """Verify the log, cut a torn tail, fit the log to the snapshot; fsync: make what is left durable.

        Raises CorruptLogError, FormatVersionError, StorageError; nothing stays open then.
        """
        try:
            self._list_files()
            fault = self._verify()
            if fault is not None:
                self._refuse_damage(fault)
                self._cut(fault)
            self._fit_to_snapshot()
            if fsync:
                self._make_durable()
        except BaseException as error:
            self._close_all()
            if isinstance(error, OSError):
                raise StorageError(
                    f"{error.filename or self._directory}: cannot read the log: {error}"
                ) from error
            raise
        return self._found

    def _close_all(self) -> None:
        for segment in self._found.segments:
            segments.close(self._disk, segment)

    def _make_durable(self) -> None:
        """Write again, and fsync, every record that the files do not prove durable.

        They may be in the page cache only; and after a failed fsync the cache calls pages clean that never
        reached the disk, so that a mere fsync would not help.
        """
        for segment in reversed(self._found.segments):
            if segment.last_index <= self._found.proven:
                break
            lo = segment.cut_position(max(self._found.proven + 1, segment.first_index))
            fd = self._disk.open(segment.path) if segment.fd is None else segment.fd
            try:
                self._disk.write(fd, self._disk.pread(fd, segment.end - lo, lo), lo, sync=True)
            except OSError as error:
                raise StorageError(f"{segment.path}: cannot make the log durable: {error}") from error
            finally:
                if fd != segment.fd:
                    self._disk.close(fd)

    def _list_files(self) -> None:
        for name in self._disk.listdir(self._directory):
            first_index = segments.first_index_of(name)
            if first_index is not None:
                self._files.append((first_index, self._directory / name))
            elif segments.is_temporary(name):
                self._disk.unlink(self._directory / name)
        self._disk.fsync_dir(self._directory)  # names found now must not vanish with a later power loss
        self._files.sort()

    def _check_beginning(self) -> None:
        """The log must reach back to the snapshot, or to 1. Raises CorruptLogError."""
        wanted = self._snapshot_index + 1
        if not self._files or self._files[0][0] <= wanted:
            return
        first, path = self._files[0]
        there = f"; the snapshot ends at {self._snapshot_index}" if self._snapshot_index else ""
        raise CorruptLogError(path, 0, f"entries {wanted} to {first - 1} are missing before it{there}")

    def _read(self, path: Path) -> tuple[int, bytes]:
        fd = self._disk.open(path)
        try:
            return fd, self._disk.pread(fd, self._disk.size(fd), 0)
        except BaseException:
            self._disk.close(fd)
            raise

    def _check_header(self, path: Path, blob: bytes, first_index: int) -> int:
        """The header's synced. Raises CorruptLogError if the header is damaged or another file's,
        FormatVersionError."""
        try:
            found, synced = decode_header(blob)
        except VersionMismatchError as error:
            raise FormatVersionError(path, error.found, VERSION) from error
        except FormatError as error:
            raise CorruptLogError(path, error.offset, error.reason) from error
        if found != first_index:
            raise CorruptLogError(path, 0, f"its header says that it begins with entry {found}")
        return synced

    def _verify(self) -> _Fault | None:
        """Read the segments in order up to the first fault. Raises CorruptLogError for what no crash does."""
        found, expected = self._found, 0
        self._check_beginning()
        for position, (first_index, path) in enumerate(self._files):
            if position and first_index != expected:
                last = found.segments[-1]
                if first_index < expected:
                    raise CorruptLogError(path, 0, f"begins again with {first_index}, which {last.path} has")
                reason = f"record {expected} is missing, the next file is {path.name}"
                return _Fault(position - 1, last.end, expected, reason)
            fd, blob = self._read(path)
            if found.segments:
                segments.close(self._disk, found.segments[-1])
            segment = Segment(path, first_index, array("Q"), HEADER_SIZE, len(blob), fd)
            found.segments.append(segment)
            synced = self._check_header(path, blob, first_index)
            try:
                scan = scan_segment(blob, first_index, found.terms.terms[-1])
            except FormatError as error:
                raise CorruptLogError(path, error.offset, error.reason) from error
            segment.offsets, segment.end = scan.offsets, scan.end
            found.proven = max(found.proven, synced, scan.synced)
            for index, term in scan.runs:
                found.terms.add(index, term)
            found.terms.configurations += scan.configurations
            expected = segment.last_index + 1
            if scan.fault is not None:
                return _Fault(position, scan.end, expected, scan.fault)
        return None

    def _refuse_damage(self, fault: _Fault) -> None:
        """Raise CorruptLogError if anything proves that the bad record had been durable; else the log has a
        torn tail."""
        path = self._files[fault.file][1]
        for position in range(fault.file, len(self._files)):
            first_index, later = self._files[position]
            blob = self._content(later)
            start = fault.offset if position == fault.file else HEADER_SIZE
            evidence = find_evidence(blob, start, fault.bad_index)
            if evidence is not None:
                offset, index = evidence
                proof = f"record {index} at byte {offset} of {later.name} says that it had been safe on disk"
                raise CorruptLogError(path, fault.offset, f"{fault.reason}; {proof}")
            if position > fault.file and self._check_header(later, blob, first_index) >= fault.bad_index:
                proof = f"the header of {later.name} says that it had been safe on disk"
                raise CorruptLogError(path, fault.offset, f"{fault.reason}; {proof}")

    def _content(self, path: Path) -> bytes:
        fd, blob = self._read(path)
        self._disk.close(fd)
        return blob

    def _cut(self, fault: _Fault) -> None:
        """Cut the torn tail: later files newest first, then the rest of this one."""
        segment = self._found.segments[fault.file]
        removed = [path.name for _, path in self._files[fault.file + 1 :]]
        more = f"; removed {', '.join(removed)}" if removed else ""
        self._found.torn = f"{segment.path}: torn tail cut at byte {fault.offset}: {fault.reason}{more}"
        logger.warning("%s", self._found.torn)
        for _, path in reversed(self._files[fault.file + 1 :]):
            self._disk.unlink(path)
            self._disk.fsync_dir(self._directory)
        segments.cut(self._disk, segment, fault.bad_index)

    def _fit_to_snapshot(self) -> None:
        """Find the log's base; drop a log that the snapshot replaces.

        A crash between putting a received snapshot in place and emptying the log leaves one that ends before
        the snapshot, or that holds another, never committed entry at its index: none of it counts any more
        (paper figure 13, step 7).
        """
        found, index, term = self._found, self._snapshot_index, self._snapshot_term
        first = found.segments[0].first_index if found.segments else index + 1
        found.last_index = found.segments[-1].last_index if found.segments else index
        if found.last_index < index or (first <= index and found.terms.term(index) != term):
            what = f"ends at {found.last_index}" if found.last_index < index else "differs there"
            logger.warning(
                "%s: the log (%d to %d) is replaced by the snapshot of entry %d, term %d: it %s",
                *(self._directory, first, found.last_index, index, term, what),
            )
            remove_all(self._disk, self._directory, found.segments)
            found.terms, found.last_index, found.proven, first = TermIndex(), index, index, index + 1
        if first == index + 1:
            found.base_index = index
            found.terms.firsts[0], found.terms.terms[0] = index, term
        elif first > 1:  # nobody knows the term before the first entry any more: it only tells its own
            found.base_index = first
            found.terms.cut_prefix(first)


def remove_all(disk: Disk, directory: Path, found: list[Segment]) -> None:
    """Remove all segments, newest first, so that after a crash what is left is still told from a log that
    goes with the snapshot. Empties the list. Raises StorageError."""
    while found:
        segments.remove(disk, directory, found[-1])
        found.pop()
