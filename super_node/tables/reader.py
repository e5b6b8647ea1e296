"""Reads a table from a CSV, TSV or xlsx file. The content decides the format, not the file's name.

The header is the row that names the most known columns, so titles may precede it, and it may be on any sheet.
Case, spaces and punctuation in a header do not matter. Empty rows, repeated headers and merged headings are
skipped. Every cell is returned as text: numbers.py reads numbers from it.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from super_node.raft.settings.files import read_limited
from super_node.tables.cells import (
    COMPUTED_ZERO,
    MAX_COLUMNS,
    MB,
    Cell,
    Line,
    NoHeaderError,
    TableError,
    TableLimits,
    Unreadable,
    Value,
    column_letters,
    too_large,
)
from super_node.tables.delimited import Delimited, separators_of
from super_node.tables.encodings import decode
from super_node.tables.xlsx import SAVE_AS_XLSX, Sheet, Workbook

__all__ = [
    "LIMITS",
    "UNREADABLE",
    "WHOLE_LEDGER",
    "NoHeaderError",
    "Row",
    "Table",
    "TableError",
    "TableLimits",
    "check_size",
    "column_of",
    "parse_table",
    "protect",
    "read_file",
    "read_table",
]

LIMITS = TableLimits()
# For a table with a row for each follower, of which a cluster can have a million.
WHOLE_LEDGER = TableLimits(rows=2_000_000, cells=10_000_000, file_bytes=256 * MB, unpacked_bytes=512 * MB)
UNREADABLE = "\0"  # see `tolerated` of parse_table
_NO_VALUES: Mapping[str, str] = MappingProxyType({})
_HEADER_WITHIN = 200  # filled rows
_MAX_LINES = 3_000_000  # with the empty ones, of which a spreadsheet may write a million
_MAX_PROBLEMS = 100
_OTHER_FORMATS = {
    b"\xd0\xcf\x11\xe0": f"is an old Excel file (.xls) or has a password: {SAVE_AS_XLSX}, without a password",
    b"%PDF": f"is a PDF file: open the table in a spreadsheet and {SAVE_AS_XLSX}",
    b"\x1f\x8b": "is compressed with gzip: unpack it",
}
# What a spreadsheet would take for a formula, a number, a time or a date, unless an apostrophe precedes it.
# The apostrophe of 's-Hertogenbosch is part of the name.
_NEEDS_APOSTROPHE = re.compile(r"'*([=+@-]|[\d.][\d.,:/ eE+-]*\Z|[^\W\d]{3,4}\.?[- ]\d\d?\Z)")

Columns = Mapping[str, Sequence[str]]  # a column's canonical name, and its synonyms


class Row(NamedTuple):
    """A row. `cells` has the stripped text of each known column that the file has, by canonical name."""

    line: int  # in an xlsx file, the row's number
    cells: dict[str, str]
    values: Mapping[str, str] = _NO_VALUES  # of xlsx cells that hold no text: the unformatted value
    protected: tuple[str, ...] = ()  # the columns from which a leading apostrophe was removed
    zeros: tuple[str, ...] = ()  # the columns with a formula whose result is 0, as for an empty cell


class Table(NamedTuple):
    """A table. Show its `unknown` columns and its `warnings` to the user."""

    columns: dict[str, str]  # the header as typed, by canonical name
    unknown: list[str]  # the other headers as typed; "(column C)" for a filled column without a header
    rows: list[Row]
    warnings: Sequence[str] = ()  # each can follow the file's name, and quotes no cell
    separator: str = ""  # "" in an xlsx file
    notes: Mapping[str, str] = MappingProxyType({})  # columns A and B at the top of the other sheets
    sheet: str = ""  # the name of the sheet that was read
    # The known columns of each other sheet that could be the table, unless the caller has chosen the sheet.
    rivals: Mapping[str, Collection[str]] = MappingProxyType({})


def read_table(
    path: Path,
    columns: Columns,
    required: Collection[str],
    *,
    comments: bool = False,
    limits: TableLimits = LIMITS,
    encoding: str | None = None,
) -> Table:
    """Reads the table in a file. Raises TableError if the file is invalid or cannot be read."""
    content = read_file(path, limits)
    return parse_table(content, columns, required, comments=comments, limits=limits, encoding=encoding)


def read_file(path: Path, limits: TableLimits = LIMITS) -> bytes:
    """Returns the content of a file or a pipe. Raises TableError if it is too large or cannot be read."""
    try:
        return read_limited(path, limits.file_bytes)
    except OSError as problem:
        if problem.errno == errno.EFBIG:
            raise too_large(limits.file_bytes // MB, "MB") from None
        raise TableError(f"cannot be read: {problem.strerror or problem}") from None


def check_size(content: bytes, limits: TableLimits = LIMITS) -> None:
    """Raises TableError if a file's content is too large."""
    if len(content) > limits.file_bytes:
        raise too_large(limits.file_bytes // MB, "MB")


def parse_table(
    content: bytes,
    columns: Columns,
    required: Collection[str],
    *,
    comments: bool = False,
    lenient: bool = False,
    limits: TableLimits = LIMITS,
    split: Collection[str] = (),
    tolerated: Collection[str] = (),
    sheet: str | None = None,
    encoding: str | None = None,
) -> Table:
    """Returns the table in a file's content. Raises TableError with the problems of all rows.

    comments: skip a row if its first filled required cell, or else its first cell, begins with #.
    lenient: a repeated column, and text beyond the last column, count as unknown columns and not as errors.
    split: the columns of which a file may have several synonyms, if each row fills only one of them.
    tolerated: columns that cause no error. If repeated they are unknown, and a cell like #N/A is UNREADABLE.
    sheet: the sheet of an xlsx file to read. encoding: that of a text file which is not UTF-8.
    """
    for magic, problem in _OTHER_FORMATS.items():
        if content.startswith(magic):
            raise TableError(problem)
    reader = _Reader(columns, required, comments, lenient, limits, split, tolerated)
    if content.startswith(b"PK\x03\x04"):
        return reader.from_xlsx(content, sheet)
    return reader.from_text(content, encoding)


def protect(text: str) -> str:
    """Returns the cell to write, so that a spreadsheet keeps the text and this reader returns it."""
    return f"'{text}" if _NEEDS_APOSTROPHE.match(text) else text


def column_of(header: str, columns: Columns) -> str | None:
    """Returns the canonical name of the column that a header names, if any."""
    return _names(columns).get(_key(header))


def _names(columns: Columns) -> dict[str, str]:
    """Returns the canonical name for the key of each known header."""
    names = {_key(synonym): name for name, synonyms in columns.items() for synonym in synonyms}
    return names | {_key(name): name for name in columns}


def _key(header: Cell) -> str:
    if not isinstance(header, str) or len(header) > 100:
        return ""
    return re.sub(r"[\s_.:*?'\u2010-\u2015-]", "", header.casefold())


def _shown(cell: Cell) -> str:
    return cell if isinstance(cell, str) else cell.shown if isinstance(cell, Value) else cell.begins


class _Header(NamedTuple):
    line: int
    cells: dict[int, Cell]
    places: dict[str, list[int]]  # of each known column


class _Reader:
    def __init__(
        self,
        columns: Columns,
        required: Collection[str],
        comments: bool,
        lenient: bool,
        limits: TableLimits,
        split: Collection[str],
        tolerated: Collection[str],
    ) -> None:
        self._split, self._tolerated = split, tolerated
        self._columns, self._comments, self._lenient, self._limits = columns, comments, lenient, limits
        self._most_characters = limits.file_bytes
        self._required = [name for name in columns if name in required]
        self._names = _names(columns)

    def from_text(self, content: bytes, encoding: str | None) -> Table:
        text = decode(content, encoding)
        if max(text.count("\n"), text.count("\r")) > _MAX_LINES:
            raise too_large(_MAX_LINES, "lines")
        found: list[tuple[_Header, str]] = []
        failures: list[str] = []  # an exception would keep the file in memory through its traceback
        for separator in separators_of(text):
            lines: list[Line] = []
            try:
                lines.extend(islice(Delimited(text[:MB], separator).lines(), _HEADER_WITHIN))
            except TableError as problem:
                failures.append(str(problem))
            header = self._header(lines)
            if separator not in ": " or len(header.places) > 1:  # both also occur in titles
                found.append((header, separator))
        header, separator = max(found, key=lambda each: self._rank(each[0]))
        if failures and not header.places:
            raise TableError(failures[0])
        self._check(header)
        Delimited(text, separator).check_limits(header.line, self._limits)
        source = Delimited(text, separator)
        rows = source.lines([header.places[name][0] for name in self._required])
        next((line for line, _ in rows if line == header.line), None)
        return self._table(header, rows, source.width, separator)

    def from_xlsx(self, content: bytes, name: str | None) -> Table:
        book = Workbook(content, self._limits)
        sheets = book.sheets if name is None else [_named(book.sheets, name)]
        headers: list[_Header] = []
        notes: list[dict[str, str]] = []
        for sheet in sheets:
            top = book.first_lines(sheet, _HEADER_WITHIN)
            headers.append(self._header(top))
            notes.append({_shown(cells[0]): _shown(cells.get(1, "")) for _, cells in top if 0 in cells})
        fitting = [at for at, header in enumerate(headers) if self._rank(header)[0]]
        if not fitting:
            self._check(max(headers, key=self._rank, default=_Header(0, {}, {})))
        header, sheet = headers[fitting[0]], sheets[fitting[0]]
        self._check(header)
        book.check_rows(sheet, header.line, _HEADER_WITHIN)
        lines, headings = book.lines(sheet, self._limits.rows + _HEADER_WITHIN, header.cells)
        if len(lines) > self._limits.rows + _HEADER_WITHIN:
            raise too_large(self._limits.rows, "rows")
        lines.reverse()
        taken = (lines.pop() for _ in range(len(lines)))  # each is freed once it has become a Row
        self._most_characters = book.most_bytes  # many cells can share one long text
        data = (each for each in taken if each[0] > header.line and each[0] not in headings)
        warnings = [
            f"only the sheet {sheet.name!r} was read, although {sheets[at].name!r} has a similar "
            "table: if those rows belong to the table, move them"
            for at in fitting[1:]
        ]
        if skipped := sorted(line for line in headings if line > header.line):
            listed = ", ".join(map(str, skipped[:10])) + ", …" * (len(skipped) > 10)
            warnings.append(f"merged headings were skipped (row {listed}): unmerge a row that has data")
        return self._table(header, data, None, "")._replace(
            warnings=warnings,
            sheet=sheet.name,
            rivals={
                sheets[at].name: [*each.places]
                for at, each in enumerate(headers)
                if at in fitting[1:] or len(each.places) > len(header.places)
            },
            notes={
                key: note for at, each in enumerate(notes) if at != fitting[0] for key, note in each.items()
            },
        )

    def _header(self, lines: Iterable[Line]) -> _Header:
        """Returns the first of the rows that name the most columns."""
        best = _Header(0, {}, {})
        for line, cells in lines:
            keys = {at: _key(cell) for at, cell in islice(cells.items(), MAX_COLUMNS)}
            places: dict[str, list[int]] = {}
            for at, key in keys.items():
                if key and key in self._names:
                    places.setdefault(self._names[key], []).append(at)
            for name, found in places.items():  # beside a column's own name, a synonym means something else
                places[name] = [at for at in found if keys[at] == _key(name)] or found
            places = {name: at for name, at in places.items() if not (at[1:] and name in self._tolerated)}
            best = max(best, _Header(line, cells, places), key=self._rank)
        return best

    def _rank(self, header: _Header) -> tuple[bool, int]:
        return bool(header.places) and all(name in header.places for name in self._required), len(
            header.places
        )

    def _check(self, header: _Header) -> None:
        if not header.places:
            wanted = " and ".join(self._required or list(self._columns)[:2])
            raise NoHeaderError(f"has no row that names the columns {wanted}: add one above the data")
        problems = [
            f"line {header.line}: has no column {name}: add it, or rename the column that has this data"
            for name in self._required
            if name not in header.places
        ]
        for name, found in () if self._lenient else header.places.items():
            both = " and ".join(map(column_letters, found[:2]))
            if len({_key(header.cells[at]) for at in found}) < len(found):
                problems.append(f"line {header.line}: has two columns named {name}, {both}: keep one")
            elif len(found) > 1 and name not in self._split:
                typed = " and ".join(repr(header.cells[at]) for at in found[:2])
                fix = f"rename the intended column to {name}"
                problems.append(f"line {header.line}: the columns {typed} both mean {name}: {fix}")
        if problems:
            raise TableError(*problems)

    def _table(self, header: _Header, lines: Iterable[Line], width: int | None, separator: str) -> Table:
        """Builds the table from the rows below the header. width: that of a CSV file's header."""
        places = {name: found[0] for name, found in header.places.items()}
        split = {name: found for name, found in header.places.items() if name in self._split and found[1:]}
        filled = set(header.cells)
        rows: list[Row] = []
        problems: list[str] = []
        for line, cells in self._data(header, lines):
            filled.update(cells)
            try:
                if width is not None and max(cells) >= width:
                    self._check_surplus(line, cells, width, separator)
                chosen = {name: _filled_place(line, cells, header, found) for name, found in split.items()}
                rows.append(_row(line, cells, places | chosen if chosen else places, self._tolerated))
            except TableError as problem:
                problems += problem.problems
                if len(problems) >= _MAX_PROBLEMS:
                    raise TableError(*problems, f"the rows after line {line} were not checked") from None
        if problems:
            raise TableError(*problems)
        if len(filled) > MAX_COLUMNS:
            raise too_large(MAX_COLUMNS, "columns")
        names = {at: cell for at, cell in header.cells.items() if not isinstance(cell, Unreadable)}
        unknown = sorted(filled.difference(places.values(), *split.values()))
        return Table(
            {
                name: "/".join(_shown(names[it]) for it in split.get(name, [at]))
                for name, at in places.items()
            },
            [_shown(names.get(at, f"(column {column_letters(at)})")) for at in unknown],
            rows,
            separator=separator,
        )

    def _data(self, header: _Header, lines: Iterable[Line]) -> Iterator[Line]:
        """Yields the rows that are neither comments nor repeated headers, and applies the limits."""
        limits = self._limits
        telling = [header.places[name][0] for name in self._required] + [0]
        keys = {found[0]: _key(header.cells[found[0]]) for found in header.places.values()}
        count = characters = 0
        for number, (line, cells) in enumerate(lines, 1):
            count += len(cells)
            characters += sum(map(len, cells.values()))
            for amount, limit, unit in (
                (number, limits.rows, "rows"),
                (len(cells), MAX_COLUMNS, "columns"),
                (count, limits.cells, "cells"),
                (characters, self._most_characters, "characters"),
            ):
                if amount > limit:
                    raise too_large(limit, unit)
            if self._comments and _shown(next((cells[at] for at in telling if at in cells), ""))[:1] == "#":
                continue
            if not all(_key(cells.get(at, "")) == key for at, key in keys.items()):
                yield line, cells

    def _check_surplus(self, line: int, cells: dict[int, Cell], width: int, separator: str) -> None:
        split_number = separator == "," and all(
            _shown(cells.get(at, "")).isdigit() for at in (width - 1, width)
        )
        if split_number or not self._lenient:
            problem = (
                f"has more cells than there are columns: put a cell that contains {separator!r} in quotes"
            )
            raise TableError(f"line {line}: {problem}")


def _named(sheets: Sequence[Sheet], name: str) -> Sheet:
    for sheet in sheets:
        if sheet.name.strip().casefold() == name.strip().casefold():
            return sheet
    raise TableError(f"has no sheet {name!r}: choose one of {', '.join(repr(each.name) for each in sheets)}")


def _filled_place(line: int, cells: dict[int, Cell], header: _Header, places: list[int]) -> int:
    """Returns the one of several synonymous columns that a row fills, or else the first."""
    filled = {cells[at]: at for at in places if at in cells}
    if len(filled) > 1:
        both = " and ".join(repr(header.cells[at]) for at in filled.values())
        raise TableError(
            f"line {line}: fills the columns {both}: keep the one that applies, and clear the rest"
        )
    return next(iter(filled.values()), places[0])


def _row(line: int, cells: dict[int, Cell], places: dict[str, int], tolerated: Collection[str]) -> Row:
    texts: dict[str, str] = {}
    values: dict[str, str] = {}
    protected: tuple[str, ...] = ()
    zeros: tuple[str, ...] = ()
    problems = []
    for name, at in places.items():
        cell = cells.get(at, "")
        if isinstance(cell, str):
            if cell[:1] == "'" and _NEEDS_APOSTROPHE.match(cell):
                cell, protected = cell[1:], (*protected, name)
            texts[name] = cell
        elif isinstance(cell, Value):
            texts[name], values[name] = cell
            zeros += (name,) * (cell is COMPUTED_ZERO)
        elif name in tolerated:
            texts[name] = UNREADABLE
        else:
            problems.append(f"line {line}: the column {name} {cell.why}")
    if problems:
        raise TableError(*problems)
    return Row(line, texts, values or _NO_VALUES, protected, zeros)
