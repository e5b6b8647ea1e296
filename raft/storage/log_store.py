"""The durable log of one node: append, truncate, read. Format and crash rules: record.py.

Owned by the raft worker; only the segment preparer runs beside it. Every change is durable on return. Entries
are read from the files: the newest ones are in the core's memory (raft/core/log.py).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from super_node.raft.core.invariants import InvariantViolation, require
from super_node.raft.core.messages import Entry, EntryKind
from super_node.raft.storage import segments
from super_node.raft.storage.disk import Disk, SyncError, is_full
from super_node.raft.storage.errors import CompactedError, DiskFullError, StorageError
from super_node.raft.storage.preparer import SegmentPreparer
from super_node.raft.storage.record import HEADER_SIZE, RECORD_OVERHEAD, encode_records, record_size
from super_node.raft.storage.recovery import Recovery, remove_all
from super_node.raft.storage.segments import Segment, TermIndex

SEGMENT_BYTES = 16 << 20
LOW_BYTES = 2 << 20  # a full disk leaves the log less than this: a leader should hand over
_CONFIGURATION: Final[int] = EntryKind.CONFIGURATION.value


class LogStore:
    """The log on disk. Satisfies raft.core.log.LogReader.

    first_index: of the oldest entry that can be read; one after the snapshot's when the log is empty.
    last_index: of the newest entry; first_index - 1 when the log is empty.

    After any StorageError out of append, truncate_* or reset the store is dead: each of them raises
    StorageError from then on. Reading goes on working.
    """

    def __init__(
        self,
        directory: Path,
        *,
        segment_bytes: int = SEGMENT_BYTES,
        fsync: bool = True,
        snapshot_index: int = 0,
        snapshot_term: int = 0,
        disk: Disk | None = None,
        prepare_ahead: bool = True,
    ) -> None:
        """Open the log in an existing directory, verifying every record; all that is found is durable then.

        segment_bytes: size of a segment file. fsync=False: append() does not sync, and a power loss may cost
        acknowledged entries (segment files are still made and cut durably). prepare_ahead=False: no thread.
        snapshot_index, snapshot_term: the last entry that the snapshot in force covers; the log must reach
        back to it. A log that ends before it, or has another entry there, is emptied: the snapshot came from
        a leader, and a crash left the log (paper figure 13).

        Raises CorruptLogError, FormatVersionError, StorageError.
        """
        if segment_bytes < HEADER_SIZE + RECORD_OVERHEAD:
            raise ValueError(f"segment_bytes {segment_bytes} has no room for a record")
        self._disk = disk = disk or Disk()
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._fsync = fsync
        self._sealed_index = 0
        self._failure: StorageError | None = None
        found = Recovery(disk, directory, snapshot_index, snapshot_term)
        found.run(fsync)
        self.first_index = found.base_index + 1
        self.last_index = found.last_index
        self.torn_tail = found.torn  # what was cut, for people
        self._segments = found.segments  # only the last one's file is open
        self._terms = found.terms
        self._preparer = SegmentPreparer(disk, directory, segment_bytes) if prepare_ahead else None

    def close(self) -> None:
        """Stop the preparer, close the files."""
        self._failure = self._failure or StorageError(f"{self._directory}: the log is closed")
        if self._preparer is not None:
            self._preparer.close()
            self._preparer = None
        for segment in self._segments:
            segments.close(self._disk, segment)

    def check_alive(self) -> None:
        """Raises StorageError if a write, a sync or the thread that makes files ahead has failed. Cheap,
        for housekeeping: else a node that writes nothing would outlive a fault."""
        if self._preparer is not None and self._failure is None:
            self._failure = self._preparer.failure
        if self._failure is not None:
            raise StorageError(str(self._failure)) from self._failure

    def room(self) -> tuple[int | None, bool]:
        """How many bytes the log can still take, and whether that is next to nothing. None while there is
        space for another segment; else what the last one has left."""
        if self._preparer is None or not self._preparer.full:
            return None, False
        left = self._segments[-1].capacity - self._segments[-1].end if self._segments else 0
        return left, left < min(LOW_BYTES, self._segment_bytes // 4)

    # --- writing

    def append(self, entries: Sequence[Entry]) -> tuple[int, float]:
        """Write entries that follow directly on the last one: one write and one fdatasync for each segment
        that they reach, normally one. Returns the bytes written, and the seconds spent in fdatasync.

        Raises DiskFullError (the log is as before, try again later), InvariantViolation (entries do not
        follow; the log is as before) or StorageError (the store is dead: a failed fsync is never tried
        again).
        """
        if self._failure is not None or (self._preparer is not None and self._preparer.failure is not None):
            self.check_alive()
        terms, before = self._terms, self.last_index
        index, term = before, terms.terms[-1]
        for entry in entries:
            if entry.index != index + 1 or entry.term < term:
                what = f"entry {entry.index}, term {entry.term}"
                raise InvariantViolation(f"append of {what}, after {index}, term {term}")
            index, term = index + 1, entry.term

        size, seconds = 0, 0.0
        while self.last_index < index:
            rest, synced = entries[self.last_index - before :], self.last_index if self._fsync else 0
            if not self._segments or self._is_sealed():
                self._roll(rest[0], synced, before)
            segment = self._segments[-1]
            pieces, offsets, end = encode_records(rest, synced, segment.end, segment.capacity)
            if not offsets:
                self._roll(rest[0], synced, before)
                continue
            assert segment.fd is not None
            try:
                seconds += self._disk.write(segment.fd, b"".join(pieces), segment.end, sync=self._fsync)
            except OSError as error:
                raise self._write_failed(segment, error, before) from error
            size += end - segment.end
            segment.offsets.extend(offsets)
            segment.end = end
            self.last_index += len(offsets)
            for entry in rest[: len(offsets)]:
                if entry.term != terms.terms[-1]:
                    terms.add(entry.index, entry.term)
                if entry.kind == _CONFIGURATION:
                    terms.configurations.append(entry.index)
        return size, seconds

    def seal(self) -> None:
        """Have the next entry begin a new file, so that truncate_prefix can remove all present entries."""
        self._sealed_index = self.last_index

    def _is_sealed(self) -> bool:
        """On a full disk, the rest of the last file is still used."""
        ends_here = self._segments[-1].first_index <= self._sealed_index <= self.last_index
        return ends_here and self.room()[0] is None

    def _write_failed(self, segment: Segment, error: OSError, before: int) -> Exception:
        """What append() raises. A full disk is outlived unless the fdatasync told of it: then bytes that
        were taken are lost. before: the last index when the append began."""
        if is_full(error) and not isinstance(error, SyncError):
            self._cut(before + 1)
            return DiskFullError(f"{segment.path}: the disk is full")
        what = "fsync failed" if isinstance(error, SyncError) else "cannot write"
        self._failure = StorageError(f"{segment.path}: {what}: {error}")
        return self._failure

    def _roll(self, entry: Entry, synced: int, before: int) -> None:
        """Begin a new segment with this entry. A segment without records that is too small is replaced."""
        size = segments.size_for(self._segment_bytes, record_size(len(entry.data)))
        with self._change():
            try:
                file = self._preparer.take() if self._preparer and size == self._segment_bytes else None
                self.check_alive()
                file = file or segments.new_file(self._disk, self._directory / "prealloc-now.tmp", size)
                segment = segments.put_in_place(self._disk, self._directory, file, entry.index, synced)
            except OSError as error:
                path = self._directory / segments.segment_name(entry.index)
                if not is_full(error):
                    raise StorageError(f"{path}: cannot create the segment: {error}") from error
                self.truncate_suffix(before + 1)
                raise DiskFullError(f"{path}: the disk is full") from error
            if self._segments:
                segments.close(self._disk, self._segments[-1])
                if self._segments[-1].first_index == entry.index:
                    self._segments.pop()
            self._segments.append(segment)

    def truncate_suffix(self, from_index: int) -> None:
        """Remove every entry from from_index on; none for last_index + 1.

        Raises InvariantViolation for an index outside the log, StorageError (the store is dead).
        """
        self.check_alive()
        in_log = self.first_index <= from_index <= self.last_index + 1
        require(in_log, f"truncation from {from_index}, log is {self.first_index} to {self.last_index}")
        if from_index <= self.last_index:
            self._cut(from_index)

    def _cut(self, from_index: int) -> None:
        """Remove from_index and all bytes behind it: whole files newest first, then one is cut."""
        with self._change():
            while len(self._segments) > 1 and self._segments[-1].first_index >= from_index:
                segments.remove(self._disk, self._directory, self._segments[-1])
                self._segments.pop()
            segments.cut(self._disk, self._segments[-1], from_index)
        self.last_index = from_index - 1
        self._terms.cut(from_index)

    def truncate_prefix(self, upto_index: int, *, max_files: int | None = None) -> bool:
        """Give up entries up to upto_index, which a durable snapshot covers: whole files only, oldest first,
        never the one that is being written, so that entries up to upto_index may stay.

        max_files: how many to remove at most now (each takes an fsync of the directory). Returns whether
        more could go. Nothing changes for an upto_index before the log. Raises InvariantViolation for one
        behind it, StorageError (the store is dead).
        """
        self.check_alive()
        require(upto_index <= self.last_index, f"prefix to {upto_index}, log ends at {self.last_index}")
        removed = 0
        while len(self._segments) > 1 and self._segments[0].last_index <= upto_index:
            if max_files is not None and removed >= max_files:
                return True
            with self._change():
                segments.remove(self._disk, self._directory, self._segments[0])
            del self._segments[0]
            self.first_index = max(self.first_index, self._segments[0].first_index)
            self._terms.cut_prefix(self.first_index - 1)
            removed += 1
        return False

    def reset(self, index: int, term: int) -> None:
        """Empty the log: a durable snapshot, whose last entry is this one, stands for it (figure 13, step 7).

        The log goes on at index + 1; a crash in here is put right by the next open. Raises StorageError (the
        store is dead).
        """
        with self._change():
            remove_all(self._disk, self._directory, self._segments)
        self._terms = TermIndex(index, term)
        self.first_index, self.last_index = index + 1, index

    @contextmanager
    def _change(self) -> Iterator[None]:
        """Around a change of the files: a dead store makes none, and one that fails kills the store."""
        self.check_alive()
        try:
            yield
        except StorageError as error:
            self._failure = error
            raise

    # --- reading

    def term(self, index: int) -> int:
        """The term of the entry at index, from first_index - 1 (0 if that is 0) to last_index.

        Raises CompactedError before, IndexError behind.
        """
        if self.first_index - 1 <= index <= self.last_index:
            return self._terms.term(index)
        raise self._outside(index, index + 1)

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        """Entries lo to hi - 1: at least one if lo < hi, then as many as fit into max_bytes of data.

        Checksums are verified. Raises CompactedError for what is before the log, IndexError for what is
        behind it, CorruptLogError, StorageError.
        """
        if lo >= hi:
            return ()
        if lo < self.first_index or hi > self.last_index + 1:
            raise self._outside(lo, hi)
        chosen: list[Entry] = []
        while lo < hi:
            segment = self._segments[bisect_right(self._segments, lo, key=lambda each: each.first_index) - 1]
            for entry in segments.read(self._disk, segment, lo, hi, max_bytes):
                max_bytes -= len(entry.data)
                if max_bytes < 0 and chosen:
                    return tuple(chosen)
                chosen.append(entry)
                lo += 1
        return tuple(chosen)

    def configurations(self) -> list[Entry]:
        """All entries of kind CONFIGURATION in the log, oldest first; a snapshot carries the one before.

        Raises as entries().
        """
        return [entry for index in self._terms.configurations for entry in self.entries(index, index + 1, 0)]

    def _outside(self, lo: int, hi: int) -> IndexError:
        what = f"entry {lo}" if hi == lo + 1 else f"entries {lo} to {hi - 1}"
        text = f"{what}: the log has {self.first_index} to {self.last_index}"
        return CompactedError(text) if lo < self.first_index else IndexError(text)
