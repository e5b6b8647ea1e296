"""A list and a dict for immutable rows that accumulate for years and are seldom read.

Only the newest rows are objects. Older rows are packed into *pages*, each a msgpack array. A node keeps the
pages in a file (runtime/page_file.py), which only saves memory: snapshots and digests have all rows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, MutableMapping, Sequence
from functools import cache
from typing import Any, Protocol, overload

import msgspec

KEPT_PAGES = 64  # the rows of this many pages stay objects

_decoder = cache(msgspec.msgpack.Decoder)
_split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


class Pages(Protocol):
    """Returns exactly the bytes that were appended, by their number, as a list does."""

    def append(self, content: bytes, /) -> None: ...

    def __getitem__(self, number: int, /) -> bytes: ...


new_pages: Callable[[], Pages] = list  # a node replaces it for its process


class PagedList[Row](Sequence[Row]):
    """A list that grows at its end, and may shrink at its front. kind: the rows' type, for msgspec."""

    def __init__(self, kind: Any, rows_a_page: int = 32) -> None:
        self._decode_row, self._decode_page = _decoder(kind).decode, _decoder(list[kind]).decode
        self._rows_a_page, self._most_newest = rows_a_page, (KEPT_PAGES + 1) * rows_a_page
        self._pages = new_pages()
        self._rewritten: dict[int, bytes] = {}  # these replace the pages with their numbers
        self._begin = self._end = 0  # the pages' rows that are still in the list
        self._newest: list[Row] = []

    def append(self, row: Row) -> None:
        """Add a row, which must not change afterwards."""
        self._newest.append(row)
        if len(self._newest) == self._most_newest:
            self._pages.append(msgspec.msgpack.encode(self._newest[: self._rows_a_page]))
            self._end += self._rows_a_page
            del self._newest[: self._rows_a_page]

    def extend(self, rows: Iterable[Row]) -> None:
        """Append each row."""
        for row in rows:
            self.append(row)

    def drop_first(self, count: int) -> None:
        """Remove the oldest rows. The pages are released with their last row."""
        self._begin += count
        if count and self._begin >= self._end:
            del self._newest[: self._begin - self._end]
            self._pages, self._begin, self._end = new_pages(), 0, 0
            self._rewritten = {}

    def rewrite(self, may_change: Callable[[bytes], bool], change: Callable[[Row], Row]) -> None:
        """Replace each row. may_change: False only for a packed page whose rows would all stay."""
        for number in range(self._begin // self._rows_a_page, self._end // self._rows_a_page):
            page = self._page(number)
            if may_change(page):
                rows = self._decode_page(page)
                if (changed := [*map(change, rows)]) != rows:
                    self._rewritten[number] = msgspec.msgpack.encode(changed)
        self._newest = [*map(change, self._newest)]

    def _page(self, number: int) -> bytes:
        return self._rewritten.get(number) or self._pages[number]

    def __len__(self) -> int:
        return self._end - self._begin + len(self._newest)

    def __iter__(self) -> Iterator[Row]:
        first, skipped = divmod(self._begin, self._rows_a_page)
        for number in range(first, self._end // self._rows_a_page):
            yield from self._decode_page(self._page(number))[skipped:]
            skipped = 0
        yield from self._newest

    @overload
    def __getitem__(self, at: int) -> Row: ...

    @overload
    def __getitem__(self, at: slice) -> list[Row]: ...

    def __getitem__(self, at: int | slice) -> Row | list[Row]:
        if isinstance(at, int) and at >= self._end - self._begin:  # as a payout reads its own claims
            return self._newest[at + self._begin - self._end]
        places = range(self._begin, self._end + len(self._newest))
        return [*map(self._row, places[at])] if isinstance(at, slice) else self._row(places[at])

    def _row(self, place: int) -> Row:
        if place >= self._end:
            return self._newest[place - self._end]
        number, at = divmod(place, self._rows_a_page)
        row: Row = self._decode_row(_split(self._page(number))[at])
        return row


class PagedDict[Row](MutableMapping[str, Row]):
    """A dict of large rows, each a page. A replaced row keeps its page until the next restart."""

    def __init__(self, kind: Any) -> None:
        self._rows = PagedList[Row](kind, rows_a_page=1)
        self._places: dict[str, int] = {}

    def __getitem__(self, key: str) -> Row:
        return self._rows[self._places[key]]

    def __setitem__(self, key: str, row: Row) -> None:
        self._places[key] = len(self._rows)
        self._rows.append(row)

    def __delitem__(self, key: str) -> None:
        del self._places[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._places)

    def __len__(self) -> int:
        return len(self._places)
