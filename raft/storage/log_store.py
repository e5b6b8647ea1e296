"""The durable log of one node. raft/storage/record.py specifies the file format and the crash rules.

The log is a sequence of *segment* files. The thread that runs the Raft loop owns the log. Only the *preparer*
(raft/storage/preparer.py), which creates the next segment file in advance, runs in another thread. Unless
fsync is turned off, every change is durable when its method returns.

The store caches no entries, because the Raft core keeps the newest entries in memory (raft/core/log.py).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ..core.invariants import InvariantViolation, require
from ..core.messages import Entry, EntryKind
from . import segments
from .disk import Disk, SyncError, is_full
from .errors import CompactedError, DiskFullError, StorageError
from .preparer import SegmentPreparer
from .record import HEADER_SIZE, RECORD_OVERHEAD, encode_records, record_size
from .recovery import Recovery, remove_all
from .segments import Segment, TermIndex

SEGMENT_BYTES = 16 << 20
# With less space than this left for the log, the disk is nearly full and a leader should transfer leadership.
LOW_BYTES = 2 << 20
_CONFIGURATION: Final[int] = EntryKind.CONFIGURATION.value


class LogStore:
    """The log on disk. This class implements raft.core.log.LogReader.

    Once a change of the log has raised StorageError, the store has *failed*. From then on append(),
    truncate_prefix(), truncate_suffix() and reset() all raise StorageError. Reading still works.
    """

    def __init__(
        self,
        directory: Path,
        *,
        segment_bytes: int = SEGMENT_BYTES,
        fsync: bool = True,
        snapshot_index: int = 0,
        snapshot_term: int = 0,
        committed_index: int = 0,
        disk: Disk | None = None,
        prepare_ahead: bool = True,
    ) -> None:
        """Open the log in an existing directory, verify every record, and make all records durable.

        `segment_bytes` is the size of a segment file. If `prepare_ahead` is false, no thread creates segment
        files in advance.

        If `fsync` is false, append() does not sync, so a power loss can lose acknowledged entries. Segment
        files are still created and truncated durably.

        `snapshot_index` and `snapshot_term` identify the last entry that the current snapshot covers. There
        must be no gap between that entry and the log. If the log ends before that entry, or has a different
        entry at that index, the log is discarded. Such a log remains when a crash interrupts the installation
        of a leader's snapshot (paper figure 13).

        The snapshot or the log must reach `committed_index`, which was committed and durable earlier.

        Raise DamageError, FormatVersionError or StorageError on failure.
        """
        if segment_bytes < HEADER_SIZE + RECORD_OVERHEAD:
            raise ValueError(f"segment_bytes {segment_bytes} has no room for a record")

        disk = disk or Disk()
        self._disk = disk
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._fsync = fsync
        self._sealed_index = 0  # the last index at the latest seal()
        self._failure: StorageError | None = None

        recovery = Recovery(disk, directory, snapshot_index, snapshot_term)
        recovery.run(fsync, committed_index)
        # The oldest entry that can be read. In an empty log, this is the index after the snapshot's.
        self.first_index = recovery.base_index + 1
        self.last_index = recovery.last_index  # In an empty log, this is first_index - 1.
        # A description of the partly written records that recovery has truncated, or None.
        self.torn_tail = recovery.torn_tail
        self._segments = recovery.segments  # Only the last segment's file is open.
        self._terms = recovery.terms
        self._preparer = SegmentPreparer(disk, directory, segment_bytes) if prepare_ahead else None

    def close(self) -> None:
        """Stop the preparer and close the files."""
        # Make later changes raise StorageError. An earlier failure keeps its message.
        self._failure = self._failure or StorageError(f"{self._directory}: the log is closed")
        if self._preparer is not None:
            self._preparer.close()
            self._preparer = None
        for segment in self._segments:
            segments.close(self._disk, segment)

    def check_alive(self) -> None:
        """Raise StorageError if a write, an fsync or the segment preparer has failed.

        The check is cheap, and the node runs it periodically. Otherwise a node that writes nothing would
        keep running after a failure."""
        if self._preparer is not None and self._failure is None:
            self._failure = self._preparer.failure
        if self._failure is not None:
            raise StorageError(str(self._failure)) from self._failure

    def free_space(self) -> tuple[int | None, bool]:
        """Return how many more bytes the log can take, and whether the disk is nearly full.

        The number is None while the disk has space for another segment. Otherwise it is the space that is
        left in the last segment."""
        if self._preparer is None or not self._preparer.full:
            return None, False

        free_bytes = self._segments[-1].capacity - self._segments[-1].end if self._segments else 0
        return free_bytes, free_bytes < min(LOW_BYTES, self._segment_bytes // 4)

    # --- writing

    def append(self, entries: Sequence[Entry]) -> tuple[int, float]:
        """Write entries that directly follow the last entry.

        Each segment that receives entries gets one write and one fdatasync. Normally that is one segment.
        Return the number of bytes written, and the seconds spent in fdatasync.

        Raise DiskFullError if the disk is full. The log is then unchanged, and the caller may retry later.
        Raise InvariantViolation, also with the log unchanged, if the entries do not follow the last entry.
        Raise StorageError if the store has failed. A failed fsync is never retried.
        """
        if self._failure is not None or (self._preparer is not None and self._preparer.failure is not None):
            self.check_alive()  # This raises the failure.

        terms = self._terms
        old_last_index = self.last_index
        index = old_last_index
        term = terms.terms[-1]
        for entry in entries:
            if entry.index != index + 1 or entry.term < term:
                new_entry = f"entry {entry.index}, term {entry.term}"
                raise InvariantViolation(f"append of {new_entry}, after {index}, term {term}")
            index += 1
            term = entry.term

        size = 0
        seconds = 0.0
        while self.last_index < index:
            remaining = entries[self.last_index - old_last_index :]
            # Each record stores the last index known to be durable. Without fsync, it stores 0.
            synced = self.last_index if self._fsync else 0
            if not self._segments or self._is_sealed():
                self._roll(remaining[0], synced, old_last_index)

            segment = self._segments[-1]
            pieces, offsets, end = encode_records(remaining, synced, segment.end, segment.capacity)
            if not offsets:  # The next record does not fit into this segment.
                self._roll(remaining[0], synced, old_last_index)
                continue

            assert segment.fd is not None
            try:
                seconds += self._disk.write(segment.fd, b"".join(pieces), segment.end, sync=self._fsync)
            except OSError as error:
                raise self._write_failed(segment, error, old_last_index) from error

            size += end - segment.end
            segment.offsets.extend(offsets)
            segment.end = end
            self.last_index += len(offsets)
            for entry in remaining[: len(offsets)]:
                if entry.term != terms.terms[-1]:
                    terms.add(entry.index, entry.term)
                if entry.kind == _CONFIGURATION:
                    terms.configurations.append(entry.index)
        return size, seconds

    def seal(self) -> None:
        """Make the next entry begin a new segment, so that all current entries can later be compacted."""
        self._sealed_index = self.last_index

    def _is_sealed(self) -> bool:
        """Return whether seal() requires a new segment for the next entry.

        On a full disk the seal is ignored, so that the rest of the last segment is still used."""
        has_sealed_entry = self._segments[-1].first_index <= self._sealed_index <= self.last_index
        return has_sealed_entry and self.free_space()[0] is None

    def _write_failed(self, segment: Segment, error: OSError, old_last_index: int) -> Exception:
        """Handle a failed write, and return the exception that append() raises.

        If the write found the disk full, truncate the log to `old_last_index`, where the append began. Any
        other error fails the store. That includes a full disk reported by fdatasync, because bytes that the
        kernel had accepted are then lost."""
        if is_full(error) and not isinstance(error, SyncError):
            self._cut(old_last_index + 1)
            return DiskFullError(f"{segment.path}: the disk is full")

        problem = "fsync failed" if isinstance(error, SyncError) else "cannot write"
        self._failure = StorageError(f"{segment.path}: {problem}: {error}")
        return self._failure

    def _roll(self, entry: Entry, synced: int, old_last_index: int) -> None:
        """Begin a new segment for `entry`. If the last segment has no records, the new one replaces it.
        If the disk is full, truncate the log to `old_last_index` and raise DiskFullError."""
        size = segments.size_for(self._segment_bytes, record_size(len(entry.data)))
        with self._changing_files():
            try:
                # A prepared file has the standard size, so an oversized entry cannot use it.
                file = self._preparer.take() if self._preparer and size == self._segment_bytes else None
                self.check_alive()
                if file is None:
                    file = segments.new_file(self._disk, self._directory / "prealloc-now.tmp", size)
                segment = segments.put_in_place(self._disk, self._directory, file, entry.index, synced)
            except OSError as error:
                path = self._directory / segments.segment_name(entry.index)
                if not is_full(error):
                    raise StorageError(f"{path}: cannot create the segment: {error}") from error
                self.truncate_suffix(old_last_index + 1)
                raise DiskFullError(f"{path}: the disk is full") from error

            if self._segments:
                segments.close(self._disk, self._segments[-1])
                if self._segments[-1].first_index == entry.index:
                    self._segments.pop()
            self._segments.append(segment)

    def truncate_suffix(self, from_index: int) -> None:
        """Remove all entries from `from_index` on. Remove nothing if `from_index` is last_index + 1.

        Raise InvariantViolation for any other index outside the log, or StorageError if the store fails.
        """
        self.check_alive()
        in_log = self.first_index <= from_index <= self.last_index + 1
        require(in_log, f"truncation from {from_index}, log is {self.first_index} to {self.last_index}")
        if from_index <= self.last_index:
            self._cut(from_index)

    def _cut(self, from_index: int) -> None:
        """Remove the entry at `from_index` and all later bytes.

        Delete the later segments, newest first, and then truncate the last remaining segment."""
        with self._changing_files():
            while len(self._segments) > 1 and self._segments[-1].first_index >= from_index:
                segments.remove(self._disk, self._directory, self._segments[-1])
                self._segments.pop()
            segments.cut(self._disk, self._segments[-1], from_index)

        self.last_index = from_index - 1
        self._terms.cut(from_index)

    def truncate_prefix(self, upto_index: int, *, max_files: int | None = None) -> bool:
        """Remove entries up to `upto_index`, which a durable snapshot must cover.

        Only whole segments are removed, oldest first, and the last segment always stays. Some entries up to
        `upto_index` may therefore remain. An `upto_index` before the log's start changes nothing.

        `max_files` limits the segments that this call removes, because each needs an fsync of the directory.
        Return True if the call stopped at that limit, so that another call would remove more.

        Raise InvariantViolation if `upto_index` is beyond the log's end, or StorageError if the store fails.
        """
        self.check_alive()
        require(upto_index <= self.last_index, f"prefix to {upto_index}, log ends at {self.last_index}")

        removed = 0
        while len(self._segments) > 1 and self._segments[0].last_index <= upto_index:
            if max_files is not None and removed >= max_files:
                return True
            with self._changing_files():
                segments.remove(self._disk, self._directory, self._segments[0])
            del self._segments[0]
            self.first_index = max(self.first_index, self._segments[0].first_index)
            self._terms.cut_prefix(self.first_index - 1)
            removed += 1
        return False

    def reset(self, index: int, term: int) -> None:
        """Discard the whole log, which a durable snapshot replaces (paper figure 13, step 7).

        `index` and `term` identify the snapshot's last entry, and the log continues at `index` + 1. If a
        crash interrupts this method, the next start completes it. Raise StorageError if the store fails.
        """
        with self._changing_files():
            remove_all(self._disk, self._directory, self._segments)
        self._terms = TermIndex(index, term)
        self.first_index = index + 1
        self.last_index = index

    @contextmanager
    def _changing_files(self) -> Iterator[None]:
        """Refuse a change of the files if the store has failed, and record a StorageError as its failure."""
        self.check_alive()
        try:
            yield
        except StorageError as error:
            self._failure = error
            raise

    # --- reading

    def term(self, index: int) -> int:
        """Return the term of the entry at `index`, which ranges from first_index - 1 to last_index.

        Raise CompactedError below that range, and IndexError above it. Index 0 has term 0.
        """
        if self.first_index - 1 <= index <= self.last_index:
            return self._terms.term(index)
        raise self._range_error(index, index + 1)

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        """Return the entries from `lo` to `hi` - 1, as many as fit into `max_bytes` of data.

        Unless the range is empty, the result has at least one entry. The checksums are verified.

        Raise CompactedError if the range begins before the log, and IndexError if it ends after the log.
        Raise CorruptLogError or StorageError if the files cannot be read.
        """
        if lo >= hi:
            return ()
        if lo < self.first_index or hi > self.last_index + 1:
            raise self._range_error(lo, hi)

        entries: list[Entry] = []
        while lo < hi:
            position = bisect_right(self._segments, lo, key=lambda segment: segment.first_index) - 1
            for entry in segments.read(self._disk, self._segments[position], lo, hi, max_bytes):
                max_bytes -= len(entry.data)
                if max_bytes < 0 and entries:
                    return tuple(entries)
                entries.append(entry)
                lo += 1
        return tuple(entries)

    def configurations(self) -> list[Entry]:
        """Return the log's CONFIGURATION entries, oldest first. Raise the same errors as entries().

        The configuration that precedes these entries is in the snapshot.
        """
        return [entry for index in self._terms.configurations for entry in self.entries(index, index + 1, 0)]

    def _range_error(self, lo: int, hi: int) -> IndexError:
        requested = f"entry {lo}" if hi == lo + 1 else f"entries {lo} to {hi - 1}"
        text = f"{requested}: the log has {self.first_index} to {self.last_index}"
        return CompactedError(text) if lo < self.first_index else IndexError(text)
