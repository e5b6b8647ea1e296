"""Recovery of the log at a node's start. It verifies all records, and truncates a torn tail.

A *torn tail* consists of records whose write a crash has interrupted. Any other damage is an error. To tell
the two apart, each record and segment header has the field `synced`: the last index known to be durable when
it was written. The section "Recovery" in raft/storage/record.py specifies the details. For the last records,
which no later record vouches for, the evidence is the committed index in raft/storage/confirmed.py.
"""

from __future__ import annotations

import logging
from array import array
from dataclasses import dataclass
from pathlib import Path

from . import confirmed, segments
from .disk import Disk, read_part
from .errors import CorruptLogError, DamageError, FormatVersionError, StorageError
from .record import (
    HEADER_SIZE,
    VERSION,
    FormatError,
    VersionMismatchError,
    decode_header,
    find_evidence,
    scan_segment,
)
from .segments import Segment, TermIndex

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Fault:
    """The first bad record of the log."""

    file: int  # the position of its segment in Recovery._files
    offset: int  # its byte offset in that segment
    bad_index: int
    reason: str


class Recovery:
    """One pass over the log in a data directory. After run(), the public attributes describe the log.

    `snapshot_index` and `snapshot_term` identify the last entry that the current snapshot covers. Both are 0
    if there is no snapshot.
    """

    def __init__(self, disk: Disk, directory: Path, snapshot_index: int, snapshot_term: int) -> None:
        self._disk = disk
        self._directory = directory
        self._snapshot_index = snapshot_index
        self._snapshot_term = snapshot_term
        self._files: list[tuple[int, Path]] = []  # the first index and the path of each segment, sorted

        self.segments: list[Segment] = []  # The oldest is first. Only the last segment's file is open.
        self.terms = TermIndex()
        self.base_index = 0  # the index before the first usable entry
        self.last_index = 0  # the index of the last entry, or base_index if the log is empty
        self.durable_index = 0  # the highest index that a `synced` field in the files proves durable
        self.torn_tail: str | None = None  # a description of the torn tail that was truncated

    def run(self, fsync: bool, committed_index: int) -> None:
        """Verify the log, truncate a torn tail, and reconcile the log with the snapshot.

        If `fsync` is true, also make the remaining records durable. The snapshot or the log must reach
        `committed_index`. On failure, raise DamageError, FormatVersionError or StorageError. After an error,
        no file stays open.
        """
        try:
            self._list_files()
            fault = self._verify()
            if fault is not None:
                self._raise_if_corrupt(fault)
            self._raise_if_shortened(committed_index)
            if fault is not None:
                self._truncate_torn_tail(fault)

            self._reconcile_with_snapshot()
            if fsync:
                self._make_durable()
            if self.segments:
                segments.descriptor(self._disk, self.segments[-1])  # Open the last segment for appends.
        except BaseException as error:
            for segment in self.segments:
                segments.close(self._disk, segment)
            if isinstance(error, OSError):
                raise StorageError(
                    f"{error.filename or self._directory}: cannot read the log: {error}"
                ) from error
            raise

    def _make_durable(self) -> None:
        """Rewrite and fsync every record that the files do not prove to be durable.

        Such records may exist only in the page cache. An fsync alone is not enough, because after a failed
        fsync the kernel marks pages as clean although they never reached the disk.
        """
        for segment in reversed(self.segments):
            if segment.last_index <= self.durable_index:
                break

            start = segment.cut_position(max(self.durable_index + 1, segment.first_index))
            fd = segments.descriptor(self._disk, segment)
            try:
                self._disk.write(fd, self._disk.pread(fd, segment.end - start, start), start, sync=True)
            except OSError as error:
                raise StorageError(f"{segment.path}: cannot make the log durable: {error}") from error
            segments.close(self._disk, segment)

    def _list_files(self) -> None:
        """Collect the segment files, and delete the temporary files."""
        for name in self._disk.listdir(self._directory):
            first_index = segments.first_index_of(name)
            if first_index is not None:
                self._files.append((first_index, self._directory / name))
            elif segments.is_temporary(name):
                self._disk.unlink(self._directory / name)

        self._disk.fsync_dir(self._directory)  # The listed files must not vanish in a later power loss.
        self._files.sort()

    def _check_beginning(self) -> None:
        """Raise CorruptLogError if there is a gap between the snapshot and the log.

        Without a snapshot, the log must begin at index 1."""
        needed_index = self._snapshot_index + 1
        if not self._files or self._files[0][0] <= needed_index:
            return

        first_index, path = self._files[0]
        problem = f"entries {needed_index} to {first_index - 1} are missing before it"
        if self._snapshot_index:
            problem += f"; the snapshot ends at {self._snapshot_index}"
        raise CorruptLogError(path, 0, problem)

    def _check_header(self, path: Path, blob: bytes, first_index: int) -> int:
        """Verify a segment's header, and return its field `synced`.

        Raise CorruptLogError if the header is damaged or does not match the file's name. Raise
        FormatVersionError if it has another version."""
        try:
            header_index, synced = decode_header(blob)
        except VersionMismatchError as error:
            raise FormatVersionError(path, error.version, VERSION) from error
        except FormatError as error:
            raise CorruptLogError(path, error.offset, error.reason) from error

        if header_index != first_index:
            raise CorruptLogError(path, 0, f"its header says that it begins with entry {header_index}")
        return synced

    def _verify(self) -> _Fault | None:
        """Read the segments in order, and return the first fault, or None if there is no fault.

        Raise CorruptLogError for damage that no crash can cause."""
        self._check_beginning()

        expected_index = 0
        for position, (first_index, path) in enumerate(self._files):
            if position > 0 and first_index != expected_index:
                previous = self.segments[-1]
                if first_index < expected_index:
                    raise CorruptLogError(
                        path, 0, f"begins again with {first_index}, which {previous.path} has"
                    )
                reason = f"record {expected_index} is missing, the next file is {path.name}"
                return _Fault(position - 1, previous.end, expected_index, reason)

            blob = read_part(self._disk, path)
            segment = Segment(path, first_index, array("Q"), HEADER_SIZE, len(blob), None)
            self.segments.append(segment)
            synced = self._check_header(path, blob, first_index)
            try:
                scan = scan_segment(blob, first_index, self.terms.terms[-1])
            except FormatError as error:
                raise CorruptLogError(path, error.offset, error.reason) from error

            segment.offsets = scan.offsets
            segment.end = scan.end
            self.durable_index = max(self.durable_index, synced, scan.synced)
            for index, term in scan.runs:
                self.terms.add(index, term)
            self.terms.configurations += scan.configurations

            expected_index = segment.last_index + 1
            if scan.fault is not None:
                return _Fault(position, scan.end, expected_index, scan.fault)
        return None

    def _raise_if_corrupt(self, fault: _Fault) -> None:
        """Raise CorruptLogError if a later record or header proves that the bad record had been durable.

        If this method returns, the fault is a torn tail."""
        path = self._files[fault.file][1]
        for position in range(fault.file, len(self._files)):
            first_index, later_path = self._files[position]
            blob = read_part(self._disk, later_path)
            start = fault.offset if position == fault.file else HEADER_SIZE
            evidence = find_evidence(blob, start, fault.bad_index)
            if evidence is not None:
                offset, index = evidence
                proof = (
                    f"record {index} at byte {offset} of {later_path.name} shows that it had been "
                    "synced to disk"
                )
                raise CorruptLogError(path, fault.offset, f"{fault.reason}; {proof}")

            if position > fault.file and self._check_header(later_path, blob, first_index) >= fault.bad_index:
                proof = f"the header of {later_path.name} shows that it had been synced to disk"
                raise CorruptLogError(path, fault.offset, f"{fault.reason}; {proof}")

    def _raise_if_shortened(self, committed_index: int) -> None:
        """Raise DamageError if the snapshot and the valid records end before `committed_index`.

        Damage to the end of the log also removes the later records that _raise_if_corrupt() looks for."""
        last_index = max(self._snapshot_index, self.segments[-1].last_index if self.segments else 0)
        if last_index < committed_index:
            raise DamageError(
                f"{self._directory}: the log ends at entry {last_index}, but {confirmed.NAME} shows that it "
                f"had the committed entries up to {committed_index}. The files were left as they are, and "
                "the node must be replaced. Only if no other node or backup has those writes, delete "
                f"{confirmed.NAME} to continue without them"
            )

    def _truncate_torn_tail(self, fault: _Fault) -> None:
        """Delete the segments after the fault, newest first, and then truncate the fault's segment."""
        segment = self.segments[fault.file]
        removed = [path.name for _, path in self._files[fault.file + 1 :]]
        self.torn_tail = f"{segment.path}: torn tail cut at byte {fault.offset}: {fault.reason}"
        if removed:
            self.torn_tail += f"; removed {', '.join(removed)}"
        logger.warning("%s", self.torn_tail)

        for _, path in reversed(self._files[fault.file + 1 :]):
            self._disk.unlink(path)
            self._disk.fsync_dir(self._directory)
        segments.cut(self._disk, segment, fault.bad_index)

    def _reconcile_with_snapshot(self) -> None:
        """Discard the log if the snapshot replaces it, and set `base_index` and `last_index`.

        A crash can occur after a received snapshot is stored, and before the old log is discarded. That log
        ends before the snapshot's index, or has a different, uncommitted entry at that index. None of its
        entries is valid any more (paper figure 13, step 7).
        """
        index = self._snapshot_index
        term = self._snapshot_term
        first_index = self.segments[0].first_index if self.segments else index + 1
        self.last_index = self.segments[-1].last_index if self.segments else index

        if self.last_index < index or (first_index <= index and self.terms.term(index) != term):
            mismatch = f"ends at {self.last_index}" if self.last_index < index else "differs there"
            logger.warning(
                "%s: the log (%d to %d) is replaced by the snapshot of entry %d, term %d: it %s",
                self._directory,
                first_index,
                self.last_index,
                index,
                term,
                mismatch,
            )
            remove_all(self._disk, self._directory, self.segments)
            self.terms = TermIndex()
            self.last_index = index
            self.durable_index = index
            first_index = index + 1

        if first_index == index + 1:
            self.base_index = index
            self.terms.firsts[0] = index
            self.terms.terms[0] = term
        elif first_index > 1:
            # The term before the first stored entry is unknown. That entry therefore becomes the base:
            # its term is still used, but the usable entries begin after it.
            self.base_index = first_index
            self.terms.cut_prefix(first_index)


def remove_all(disk: Disk, directory: Path, log_segments: list[Segment]) -> None:
    """Delete all segments and empty the list. Raise StorageError if the disk fails.

    The newest segment is deleted first, so a crash leaves a prefix of the old log. That prefix still ends
    before the snapshot's index or differs there, so the next recovery discards it too."""
    while log_segments:
        segments.remove(disk, directory, log_segments[-1])
        log_segments.pop()
