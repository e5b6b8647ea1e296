"""Splits the text of a CSV or TSV file into rows."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from operator import countOf

from super_node.tables.cells import MB, Cell, Line, TableError, TableLimits, Unreadable, too_large

SEPARATORS = ",;\t|: "  # LibreOffice also offers the last two
_DECLARED = re.compile(r'"?sep=(.)"?[,;\t]*[\r\n]', re.IGNORECASE)  # Excel's first line
_INVISIBLE = "\ufeff\u200b\u2060"
_REPLACEMENT = "\ufffd"  # what another program has saved for a character that it could not decode
_MISREAD = Unreadable("has lost a character in an earlier conversion: type the cell again")
_OPEN_QUOTE = (
    'a quote is not closed, and hides the rows after it: remove it, or type it twice (""). '
    "If the cell is meant to have several lines, save the file as xlsx"
)


def separators_of(text: str) -> str:
    """Returns the separators that the text may have."""
    declared = _DECLARED.match(text)
    if declared and declared[1] not in '"\r\0':
        return declared[1] + SEPARATORS.replace(declared[1], "")
    return SEPARATORS


class Delimited:
    """The filled rows of a text, read with one separator."""

    def __init__(self, text: str, separator: str) -> None:
        self.separator = separator
        self.width = 0  # of the latest row, with its empty cells
        self._text = text
        self._ended = False
        self._taken = 0  # characters of the row that is being read

    def lines(self, telling: Collection[int] = ()) -> Iterator[Line]:
        """Yields the rows. telling: the columns by which a row that is hidden inside a cell is recognized."""
        reader = csv.reader(self._source(), delimiter=self.separator, skipinitialspace=self.separator != " ")
        misread = _REPLACEMENT in self._text
        last = 0
        above: list[str] = []
        try:
            for row in reader:
                line, last, self._taken = last + 1, reader.line_num, 0
                if not any(row):
                    continue
                if last > line and self._hides_rows(row, above, telling):
                    raise TableError(f"line {line}: {_OPEN_QUOTE}")
                cells: dict[int, Cell] = {at: text for at, cell in enumerate(row) if (text := trimmed(cell))}
                if misread:
                    cells |= {at: _misread(row[at]) for at in cells if _REPLACEMENT in row[at]}
                if cells:
                    self.width, above = len(row), row
                    yield line, cells
        except csv.Error:
            limit = f"{csv.field_size_limit():,} characters"
            problem = f"line {last + 1} has a cell of more than {limit}, or a quote that is not closed"
            raise TableError(f"is not a valid CSV file: {problem}") from None

    def check_limits(self, header_line: int, limits: TableLimits) -> None:
        """Raises TableError if too many rows or cells follow the header. It is much faster than `lines`."""
        line_ends = max(self._text.count("\n"), self._text.count("\r"))
        if line_ends <= limits.rows and line_ends + self._text.count(self.separator) <= limits.cells:
            return

        reader = csv.reader(self._source(), delimiter=self.separator, skipinitialspace=self.separator != " ")
        has_invisible = any(character in self._text for character in _INVISIBLE)
        trim = trimmed if has_invisible else str.strip
        rows = 0
        cells = 0
        with suppress(csv.Error):  # `lines` explains it
            while reader.line_num < header_line and next(reader, None) is not None:
                self._taken = 0
            for row in reader:
                self._taken = 0
                if filled := len(row) - countOf(map(trim, row), ""):
                    rows += 1
                    cells += filled
                if rows > limits.rows:
                    raise too_large(limits.rows, "rows")
                if cells > limits.cells:
                    raise too_large(limits.cells, "cells")

    def _source(self) -> Iterator[str]:
        self._ended = False
        for line in io.StringIO(self._text, newline=""):
            self._taken += len(line)
            if self._taken > MB:  # csv.reader limits a cell, but not a row
                raise too_large(MB, "characters in one row")
            yield line
        self._ended = True  # csv.reader asks for more before it returns a row only inside quotes

    def _hides_rows(self, row: list[str], above: list[str], telling: Collection[int]) -> bool:
        """Whether a row of several lines comes from a stray quote, and not from a cell with line breaks."""
        if self._ended:
            return len(row[-1].rstrip().splitlines()) > 1
        kinds = {(at, _kind(each[at])) for each in (row, above) for at in telling if at < len(each)}
        for column, cell in enumerate(row):
            parts = cell.splitlines()
            for number, part in enumerate(parts if len(parts) > 1 else ()):
                fields = part.split(self.separator)
                placed = enumerate(fields, 0 if number else column)
                if len(fields) > 1 and any(_kind(text) and (at, _kind(text)) in kinds for at, text in placed):
                    return True
        return False


def trimmed(text: str) -> str:
    """Returns the text without the spaces and invisible characters around it."""
    return text.strip() if text.isascii() else text.strip().strip(_INVISIBLE).strip()


def _misread(cell: str) -> Unreadable:
    return _MISREAD._replace(begins=trimmed(cell)[:1])


def _kind(text: str) -> str:
    return "address" if "@" in text or "://" in text else "number" if text.strip().isdigit() else ""
