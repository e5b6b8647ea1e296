"""The core's view of the log. The newest entries are in memory, and a LogReader reads the others from disk.

The reader is the node's storage, or a list in a simulation. The core never writes to the storage. It records
each change as an operation, which the node executes later (raft/core/effects.py). An entry stays in memory at
least until the node reports that the entry is durable.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, Protocol

from .effects import AppendLog, LogOperation, ResetLog, TruncateLog
from .invariants import InvariantViolation, require
from .messages import Entry

# The bytes that an entry takes in addition to its data: an estimate for memory, and an upper bound for disk.
ENTRY_OVERHEAD: Final = 120
# About this many bytes of compacted entries are evicted per call of stable_to(). Freeing memory is slow after
# the process has forked to write a snapshot, because the kernel then copies each page that changes.
EVICT_BYTES: Final = 1 << 20


class LogReader(Protocol):
    """The core's read access to the stored log.

    term() accepts the indexes from first_index - 1 to last_index. At first_index - 1 it returns the term of
    the last compacted entry, or 0 for index 0. It raises IndexError for any other index, so the term of a
    compacted entry is never mistaken for 0."""

    @property
    def first_index(self) -> int: ...

    @property
    def last_index(self) -> int: ...

    def term(self, index: int) -> int: ...

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]: ...


class RaftLog:
    """The whole log, including the entries that are not durable yet. The core owns it. Not thread-safe."""

    def __init__(self, reader: LogReader, cache_bytes: int = 0) -> None:
        self.reader = reader
        self.cache_bytes = cache_bytes  # the maximum size of the durable entries that stay in memory
        self.last_index = reader.last_index
        self.last_term = reader.term(reader.last_index)

        # The newest entries, including all entries that the reader may not have yet.
        self.tail: list[Entry] = []
        self.tail_first = reader.last_index + 1  # the index of tail[0]
        self.tail_bytes = 0
        self.operations: list[LogOperation] = []  # the changes that the node has yet to take and execute

        # Where the log begins after the latest reset(), and the term of the entry before that. The reader
        # cannot supply these values until the node has executed the reset.
        self.floor = 1
        self.floor_term = 0

        # The bytes that still fit on the disk, or None while the disk has plenty of space.
        self.free_bytes: int | None = None
        self.is_nearly_full = False  # whether the disk is so full that a leader should accept no more writes

    @property
    def first_index(self) -> int:
        """The index of the first entry in the log. It is 1 unless a snapshot has replaced a prefix."""
        return max(self.reader.first_index, self.floor)

    def term(self, index: int) -> int:
        """Return the term of the entry at `index`, or 0 for index 0. Raise IndexError outside the log."""
        if index == self.last_index:
            return self.last_term
        if self.tail_first <= index < self.last_index:
            return self.tail[index - self.tail_first].term
        if not self.first_index - 1 <= index < self.last_index:
            raise IndexError(f"entry {index} is not in the log, {self.first_index} to {self.last_index}")
        return self.floor_term if index == self.floor - 1 else self.reader.term(index)

    def matches(self, index: int, term: int) -> bool:
        """Return whether the log has an entry with this index and term (the consistency check, paper 5.3)."""
        if index == self.last_index:  # the common case
            return term == self.last_term
        return self.first_index - 1 <= index <= self.last_index and self.term(index) == term

    def is_up_to_date(self, last_log_index: int, last_log_term: int) -> bool:
        """Return whether a candidate's log is at least as up-to-date as this log (paper 5.4.1)."""
        return (last_log_term, last_log_index) >= (self.last_term, self.last_index)

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        """Return the entries from `lo` to `hi` - 1, as many as fit into `max_bytes` of data.

        Unless the range is empty, the result has at least one entry. A result that is read from disk ends
        where the entries in memory begin."""
        if lo >= hi:
            return ()
        if lo < self.tail_first:
            return self.reader.entries(lo, min(hi, self.tail_first), max_bytes)

        size = 0
        entries: list[Entry] = []
        for position in range(lo - self.tail_first, hi - self.tail_first):
            entry = self.tail[position]
            size += len(entry.data)
            if entries and size > max_bytes:
                break
            entries.append(entry)
        return tuple(entries)

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries that directly follow the last entry, and record the operation."""
        size = 0
        for entry in entries:
            if entry.index != self.last_index + 1 or entry.term < self.last_term:
                new_entry = f"entry {entry.index}, term {entry.term}"
                raise InvariantViolation(
                    f"append of {new_entry}, after {self.last_index}, term {self.last_term}"
                )
            self.last_index = entry.index
            self.last_term = entry.term
            size += len(entry.data) + ENTRY_OVERHEAD

        self.tail.extend(entries)
        self.tail_bytes += size
        if self.free_bytes is not None:
            self.free_bytes -= size

        if self.operations and isinstance(self.operations[-1], AppendLog):
            self.operations[-1].entries.extend(entries)
        else:
            self.operations.append(AppendLog(list(entries)))

    def truncate(self, from_index: int) -> None:
        """Remove all entries from `from_index` on, and record the operation."""
        require(self.first_index <= from_index <= self.last_index, f"truncation from {from_index}")

        self.last_term = self.term(from_index - 1)
        self.last_index = from_index - 1

        self.tail_first = min(self.tail_first, from_index)
        self.tail_bytes -= _size(self.tail[from_index - self.tail_first :])
        del self.tail[from_index - self.tail_first :]

        self.operations.append(TruncateLog(from_index))

    def reset(self, index: int, term: int) -> None:
        """Discard the whole log, and record the operation (paper figure 13, step 7).

        A snapshot replaces the log. `index` and `term` identify the last entry that the snapshot covers."""
        self.tail = []
        self.tail_bytes = 0
        self.tail_first = index + 1
        self.floor = index + 1
        self.floor_term = term
        self.last_index = index
        self.last_term = term

        self.operations.append(ResetLog(index, term))

    def set_free_space(self, free_bytes: int | None, is_nearly_full: bool) -> None:
        """Record how many more bytes of the log fit on the disk.

        `free_bytes` is None while the disk has plenty of space. Otherwise the pending appends are subtracted
        from it. If `is_nearly_full` is true, a leader should accept no more writes."""
        if free_bytes is not None:
            for operation in self.operations:
                if isinstance(operation, AppendLog):
                    free_bytes -= _size(operation.entries)

        self.free_bytes = free_bytes
        self.is_nearly_full = is_nearly_full

    def fits(self, entries: Sequence[Entry]) -> bool:
        """Return whether the entries fit on the disk after the pending appends."""
        return self.free_bytes is None or _size(entries) <= self.free_bytes

    def stable_to(self, index: int) -> None:
        """Record that the reader has every entry up to `index`, and evict old entries from memory.

        When the tail exceeds cache_bytes, many entries are evicted at once, so that the average cost per
        entry is constant. Compacted entries are evicted over several calls, so that no call takes long."""
        first_index = self.reader.first_index
        if self.tail_bytes <= self.cache_bytes and self.tail_first >= first_index:
            return

        # Shrink the tail to 1/32 below the limit, so that the next appends need no eviction.
        kept_bytes = self.cache_bytes - self.cache_bytes // 32
        kept_if_compacted = min(kept_bytes, self.tail_bytes - EVICT_BYTES)
        evicted = 0
        for entry in self.tail:
            limit = kept_if_compacted if entry.index < first_index else kept_bytes
            if entry.index > index or self.tail_bytes <= limit:
                break
            self.tail_bytes -= len(entry.data) + ENTRY_OVERHEAD
            evicted += 1

        del self.tail[:evicted]
        self.tail_first += evicted

    def first_index_of_term_at(self, index: int) -> int:
        """Return the first index that has the same term as the entry at `index`.

        A binary search works because terms never decrease along the log."""
        return bisect_left(range(index), self.term(index), lo=self.first_index - 1, key=self.term)

    def last_index_of_term(self, term: int) -> int | None:
        """Return the index of the last entry with this term, or None if the log has no such entry."""
        index = bisect_right(range(self.last_index + 1), term, lo=self.first_index - 1, key=self.term) - 1
        return index if self.matches(index, term) else None


def _size(entries: Sequence[Entry]) -> int:
    return sum([len(entry.data) + ENTRY_OVERHEAD for entry in entries])
