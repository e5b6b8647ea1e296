"""A list and a dict for immutable rows that accumulate for years and are seldom read.

Only the newest rows are objects. Older rows are packed into *pages*, each a CRC-32 and a msgpack array, which
move to a temporary file without a name. The file only saves memory: snapshots and digests have all rows, and
a restart fills a new file. So it is never synced, and pages that cannot be written stay in memory.

The file is only appended to, and is read through a memory map. So a forked child sees the rows as they were,
and a read does not release the GIL, for which the worker would then wait.
"""

from __future__ import annotations

import logging
import mmap
import os
import tempfile
import weakref
import zlib
from array import array
from collections.abc import Iterable, Iterator, MutableMapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, TypeVar, overload

import msgspec

log = logging.getLogger(__name__)

KEPT_PAGES = 64  # the rows of this many pages stay objects
WRITE_BYTES = 128 << 10  # that are collected for one write
SPARED_BYTES = 128 << 20  # of the disk, for the log and the snapshots

_Row = TypeVar("_Row")
_decoder = cache(msgspec.msgpack.Decoder)
_split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


class PageFile:
    """Pages by their number."""

    directory: Path | None = None  # a node sets it for its process; without one, pages stay in memory

    def __init__(self) -> None:
        self._offsets = array("Q", [0])
        self._fd = -1
        self._written: mmap.mmap | bytes = b""
        self._unwritten = bytearray()
        self._write_at = WRITE_BYTES

    def append(self, content: bytes) -> None:
        """Add the next page."""
        self._unwritten += _crc(content) + content
        self._offsets.append(len(self._written) + len(self._unwritten))
        if self.directory is None or len(self._unwritten) < self._write_at:
            return
        try:
            self._write()
        except OSError as error:
            log.warning("old rows stay in memory until %s can be written: %s", self.directory, error)
        self._write_at = max(WRITE_BYTES, 2 * len(self._unwritten))

    def _write(self) -> None:
        if self._fd < 0:
            with tempfile.TemporaryFile(dir=self.directory) as file:
                self._fd = os.dup(file.fileno())
            weakref.finalize(self, os.close, self._fd)
        size = len(self._written)
        disk = os.fstatvfs(self._fd)
        if disk.f_bavail * disk.f_frsize < SPARED_BYTES + len(self._unwritten):
            raise OSError("the disk is nearly full")
        if os.pwrite(self._fd, self._unwritten, size) < len(self._unwritten):
            os.ftruncate(self._fd, size)
            raise OSError("the disk is full")
        self._written = mmap.mmap(self._fd, self._offsets[-1], prot=mmap.PROT_READ)
        self._unwritten = bytearray()

    def read(self, number: int) -> bytes:
        """Return a page's content. Raises RuntimeError, which stops a node, if the disk has changed it."""
        begin, end, size = self._offsets[number], self._offsets[number + 1], len(self._written)
        page = self._written[begin:end] if begin < size else bytes(self._unwritten[begin - size : end - size])
        if page[:4] != _crc(content := page[4:]):
            raise RuntimeError(
                f"a temporary file in {self.directory} is damaged: check the disk, and start the node again"
            )
        return content


def _crc(content: bytes) -> bytes:
    return zlib.crc32(content).to_bytes(4)


class PagedList(Sequence[_Row]):
    """A list that grows at its end, and may shrink at its front. kind: the rows' type, for msgspec."""

    def __init__(self, kind: Any, rows_a_page: int = 32) -> None:
        self._decode_row, self._decode_page = _decoder(kind).decode, _decoder(list[kind]).decode
        self._rows_a_page, self._most_newest = rows_a_page, (KEPT_PAGES + 1) * rows_a_page
        self._file = PageFile()
        self._begin = self._end = 0  # the file's rows that are still in the list
        self._newest: list[_Row] = []

    def append(self, row: _Row) -> None:
        """Add a row, which must not change afterwards."""
        self._newest.append(row)
        if len(self._newest) == self._most_newest:
            self._file.append(msgspec.msgpack.encode(self._newest[: self._rows_a_page]))
            self._end += self._rows_a_page
            del self._newest[: self._rows_a_page]

    def extend(self, rows: Iterable[_Row]) -> None:
        """Append each row."""
        for row in rows:
            self.append(row)

    def drop_first(self, count: int) -> None:
        """Remove the oldest rows. The file is released with its last row."""
        self._begin += count
        if count and self._begin >= self._end:
            del self._newest[: self._begin - self._end]
            self._file, self._begin, self._end = PageFile(), 0, 0

    def __len__(self) -> int:
        return self._end - self._begin + len(self._newest)

    def __iter__(self) -> Iterator[_Row]:
        first, skipped = divmod(self._begin, self._rows_a_page)
        for number in range(first, self._end // self._rows_a_page):
            yield from self._decode_page(self._file.read(number))[skipped:]
            skipped = 0
        yield from self._newest

    @overload
    def __getitem__(self, at: int) -> _Row: ...

    @overload
    def __getitem__(self, at: slice) -> list[_Row]: ...

    def __getitem__(self, at: int | slice) -> _Row | list[_Row]:
        if isinstance(at, int) and at >= self._end - self._begin:  # as a payout reads its own claims
            return self._newest[at + self._begin - self._end]
        places = range(self._begin, self._end + len(self._newest))
        return [*map(self._row, places[at])] if isinstance(at, slice) else self._row(places[at])

    def _row(self, place: int) -> _Row:
        if place >= self._end:
            return self._newest[place - self._end]
        number, at = divmod(place, self._rows_a_page)
        row: _Row = self._decode_row(_split(self._file.read(number))[at])
        return row


class PagedDict(MutableMapping[str, _Row]):
    """A dict of large rows, each a page. A replaced row takes its room in the file until the next restart."""

    def __init__(self, kind: Any) -> None:
        self._rows = PagedList[_Row](kind, rows_a_page=1)
        self._places: dict[str, int] = {}

    def __getitem__(self, key: str) -> _Row:
        return self._rows[self._places[key]]

    def __setitem__(self, key: str, row: _Row) -> None:
        self._places[key] = len(self._rows)
        self._rows.append(row)

    def __delitem__(self, key: str) -> None:
        del self._places[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._places)

    def __len__(self) -> int:
        return len(self._places)
