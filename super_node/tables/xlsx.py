"""Streams the filled cells of an xlsx file (ECMA-376 part 1, SpreadsheetML).

The XML is read with expat, because the libraries do not fit: openpyxl is several times slower and pads rows
to the sheet's `dimension`; calamine allocates the rectangle around all cells and ignores number formats.
"""

from __future__ import annotations

import io
import posixpath
import re
import zipfile
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import IO, NamedTuple
from xml.parsers import expat

from super_node.tables.cells import (
    COMPUTED_ZERO,
    MB,
    Cell,
    Line,
    TableError,
    TableLimits,
    Unreadable,
    Value,
    too_large,
)
from super_node.tables.delimited import trimmed
from super_node.tables.formats import BUILT_IN, formatted

SAVE_AS_XLSX = "save it as xlsx or CSV"
_CHUNK = 1 << 16
_MAX_DEPTH = 64
_MAX_TAG_BYTES = MB
_MAX_DEFINITIONS = 200_000  # Excel allows 65,490 cell formats
_MAX_SHEETS = 256
_MAX_RATIO = 200  # of the unpacked size to the file's; real sheets stay below 100
_LEAST_CELL_BYTES = len("<c><v>1</v></c>")
_NOT_CALCULATED = Unreadable("has a formula without a result: open the file in a spreadsheet and save it")
_FAILED = Unreadable("has an error in place of a value: correct its formula")
_ESCAPE = re.compile(r"_x(00[01][0-9A-Fa-f]|005[Ff])_")  # control characters, and the underscore itself
# The usual forms of a cell that is certainly filled, and of a cell that refers to a shared string.
_NUMBER_OR_TEXT = rb'<c(?: [rs]="\w+"){0,2}(?:(?: t="n")?><v>[-\d]| t="inlineStr"><is><t[^<>/]*>[^\W_])'
_SHARED_TEXT = rb'<c(?: [rs]="\w+"){0,2} t="s"><v>\d'
_MAY_HIDE_ROWS = re.compile(rb"<[!?](?!xml\s)")  # a comment, CDATA or a processing instruction

Attributes = dict[str, str]


class Sheet(NamedTuple):
    """A sheet's name, and the part of the archive that holds its cells."""

    name: str
    part: str


class _Area(NamedTuple):
    """The columns and rows of a merged cell."""

    left: int
    top: int
    right: int
    bottom: int


@contextmanager
def _reading() -> Iterator[None]:
    """Converts what zipfile, zlib, expat and int raise for a damaged file. Their messages may quote cells."""
    try:
        yield
    except (
        *(zipfile.BadZipFile, zlib.error, expat.ExpatError, EOFError, OSError),
        *(ValueError, LookupError, ArithmeticError, RuntimeError),
    ):
        raise TableError("is a damaged xlsx file: save it again, or use another copy") from None


class Workbook:
    """An xlsx file. `sheets` lists the visible sheets first. All methods raise TableError."""

    def __init__(self, content: bytes, limits: TableLimits) -> None:
        self._limits = limits
        self._unpacked = 0
        self.most_bytes = min(limits.unpacked_bytes, MB + _MAX_RATIO * len(content))
        with _reading():
            self._archive = zipfile.ZipFile(io.BytesIO(content))
            self._parts = {part.filename.replace("\\", "/").lower(): part for part in self._archive.filelist}
            if "mimetype" in self._parts:
                raise TableError(f"is an OpenDocument file (.ods): {SAVE_AS_XLSX}")
            books = [part for kind, part in self._related("").values() if kind == "officeDocument"]
            if not books or not books[0].endswith("workbook.xml"):
                raise TableError(f"is a ZIP archive, but not an xlsx file: {SAVE_AS_XLSX}")
            related = self._related(books[0])
            used = {part for kind, part in related.values() if kind in ("worksheet", "sharedStrings")}
            if sum(self._parts[part].file_size for part in used & self._parts.keys()) > self.most_bytes:
                raise self._too_large()
            self._read_book(books[0], related)
            by_kind = dict(related.values())
            self.formats = self._formats(by_kind["styles"]) if by_kind.get("styles") in self._parts else {}
            self.strings: list[str] = []
            if by_kind.get("sharedStrings") in self._parts:
                self._read_strings(by_kind["sharedStrings"])

    def first_lines(self, sheet: Sheet, count: int) -> list[Line]:
        """Returns the first filled rows of a sheet."""
        cells = _Cells(self)
        with _reading():
            for _ in self._parse(sheet.part, cells):
                if len(cells.lines) > count:
                    break
        return cells.lines[:count]

    def lines(self, sheet: Sheet, most: int, columns: Collection[int]) -> tuple[list[Line], set[int]]:
        """Returns the filled rows of a sheet, but stops soon after `most`, and the numbers of its headings.

        A heading is a row whose only cell is merged across several of the `columns`."""
        cells = _Cells(self)
        with _reading():
            self._refuse_many_cells(sheet.part)
            for _ in self._parse(sheet.part, cells):
                if cells.count > self._limits.cells:
                    raise too_large(self._limits.cells, "cells")
                if len(cells.lines) > most:
                    break
            headings = _headings(cells.lines, cells.merged, sorted(columns))
            _fill_merged(cells.lines, cells.merged, self._limits.cells)
        return cells.lines, headings

    def check_rows(self, sheet: Sheet, header_line: int, spare: int) -> None:
        """Refuses a sheet with too many filled rows, which it counts in the bytes instead of parsing them.

        spare: how many more rows a sheet may have for its titles, its header and its merged headings."""
        limit = self._limits.rows
        with _reading():
            if sum(chunk.count(b"</row>") for chunk in self._whole_rows(sheet.part)) <= limit:
                return

            forms = [_NUMBER_OR_TEXT] if "" in self.strings else [_NUMBER_OR_TEXT, _SHARED_TEXT]
            filled_cell = re.compile(b"|".join(forms))
            rows = 0
            has_merged = False
            for chunk in self._whole_rows(sheet.part):
                if _MAY_HIDE_ROWS.search(chunk):
                    return
                rows += sum(1 for row in chunk.split(b"</row>")[:-1] if filled_cell.search(row))
                has_merged = has_merged or b"mergeCell" in chunk
                if rows > limit + spare:
                    raise too_large(limit, "rows")

        if not has_merged and rows > limit + header_line:
            raise too_large(limit, "rows")

    def _whole_rows(self, name: str) -> Iterator[bytes]:
        """Yields a sheet's XML in chunks that end with a row, unless the row is longer than a chunk."""
        unfinished = b""
        with self._open(name) as file:
            while chunk := file.read(MB):
                rows, row_end, rest = chunk.rpartition(b"</row>")
                yield unfinished + rows + row_end
                unfinished = rest
        yield unfinished

    def _refuse_many_cells(self, name: str) -> None:
        """Counts the usual forms of a filled cell in the bytes, which is many times faster than parsing."""
        if self._parts[name].file_size <= _LEAST_CELL_BYTES * self._limits.cells or "" in self.strings:
            return
        count = 0
        with self._open(name) as file:
            while chunk := file.read(MB):
                for end in (b"</v></c>", b"</t></is></c>"):
                    count += chunk.count(end) - chunk.count(b">" + end) - chunk.count(b" " + end)
                if count > self._limits.cells:
                    raise too_large(self._limits.cells, "cells")

    def _open(self, name: str) -> IO[bytes]:
        part = self._parts[name]
        if part.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
            raise ValueError("zipfile unpacks other methods without a bound")
        return self._archive.open(part)

    def _parse(self, name: str, handler: _Text) -> Iterator[None]:
        """Feeds a part to the handler, and yields after each chunk."""
        parser = expat.ParserCreate()
        parser.buffer_text = True
        parser.StartElementHandler, parser.EndElementHandler = handler.start, handler.end
        parser.CharacterDataHandler = handler.pieces.append
        parser.StartDoctypeDeclHandler = _refuse_doctype
        fed = 0
        with self._open(name) as file:
            while chunk := file.read(_CHUNK):
                parser.Parse(chunk)
                fed += len(chunk)
                self._unpacked += len(chunk)
                if handler.depth > _MAX_DEPTH or fed - parser.CurrentByteIndex > _MAX_TAG_BYTES:
                    raise ValueError("no spreadsheet writes such XML")
                if self._unpacked > 2 * self.most_bytes:  # a sheet's beginning is read twice
                    raise self._too_large()
                yield
        parser.Parse(b"", True)
        yield

    def _too_large(self) -> TableError:
        limit = f"{self._limits.unpacked_bytes // MB} MB or {_MAX_RATIO} times its own size"
        return TableError(f"unpacks to more than the limit of {limit}: save the table as CSV")

    def _elements(self, part: str, *tags: str) -> list[tuple[str, Attributes]]:
        """Returns the elements with these tags, in order."""
        found = _Elements(tags)
        for _ in self._parse(part, found):
            if len(found.elements) > _MAX_DEFINITIONS:
                raise too_large(_MAX_DEFINITIONS, "styles or sheets")
        return found.elements

    def _related(self, part: str) -> dict[str, tuple[str, str]]:
        """Returns the kind and the name of each part that a part refers to, by the reference's id."""
        folder, name = posixpath.split(part)
        listing = posixpath.join(folder, "_rels", f"{name}.rels")
        return {
            each["Id"]: (
                each["Type"].rpartition("/")[2],
                posixpath.normpath(posixpath.join("/", folder, each["Target"])).lstrip("/").lower(),
            )
            for _, each in (self._elements(listing, "Relationship") if listing in self._parts else ())
        }

    def _read_book(self, part: str, related: dict[str, tuple[str, str]]) -> None:
        elements = self._elements(part, "sheet", "workbookPr")
        self.from_1904 = any(each.get("date1904") in ("1", "true") for _, each in elements)
        sheets = [each for tag, each in elements if tag == "sheet"]
        if len(sheets) > _MAX_SHEETS:
            raise too_large(_MAX_SHEETS, "sheets")
        self.sheets: list[Sheet] = []
        for each in sorted(sheets, key=lambda each: each.get("state", "visible") != "visible"):
            kind, target = related[{_local(key): value for key, value in each.items()}["id"]]
            if kind == "worksheet":
                self.sheets.append(Sheet(each["name"], target))

    def _formats(self, part: str) -> dict[str, str]:
        """Returns the number format of each cell style, by the style's index."""
        codes = dict(BUILT_IN)
        styles: list[int] = []
        section = ""
        for tag, each in self._elements(part, "numFmts", "cellStyleXfs", "cellXfs", "dxfs", "numFmt", "xf"):
            if tag == "numFmt" and section == "numFmts":
                codes[int(each["numFmtId"])] = each["formatCode"]
            elif tag == "xf" and section == "cellXfs":
                styles.append(int(each.get("numFmtId", "0")))
            elif tag not in ("numFmt", "xf"):
                section = tag
        return {str(index): codes.get(number, "") for index, number in enumerate(styles)}

    def _read_strings(self, part: str) -> None:
        for _ in self._parse(part, _Strings(self.strings.append)):
            if len(self.strings) > self._limits.cells:
                raise too_large(self._limits.cells, "cells")


def _refuse_doctype(*_: object) -> None:
    raise ValueError("entities can expand without a bound")


@lru_cache(maxsize=256)
def _local(tag: str) -> str:
    """Returns a name without its namespace prefix."""
    return tag.rpartition(":")[2]


class _Text:
    """Handles expat's events, and collects the text of the elements `t` and `v`."""

    def __init__(self) -> None:
        self.depth = 0
        self.pieces: list[str] = []  # the characters since the latest start tag
        self._texts: list[str] = []
        self._phonetic = False

    def start(self, tag: str, attributes: Attributes) -> None:
        self.depth += 1
        self.pieces.clear()
        if tag != "v" and tag != "t":
            self.opened(_local(tag), attributes)

    def end(self, tag: str) -> None:
        self.depth -= 1
        tag = _local(tag)
        if tag != "v" and tag != "t":
            self.closed(tag)
        elif self.pieces and not self._phonetic:
            text = "".join(self.pieces)
            self._texts.append(_ESCAPE.sub(lambda at: chr(int(at[1], 16)), text) if "_x" in text else text)

    def opened(self, tag: str, attributes: Attributes) -> None:
        raise NotImplementedError

    def closed(self, tag: str) -> None:
        """Does nothing, unless a subclass needs the end of an element."""

    def take_text(self) -> str:
        text = trimmed("".join(self._texts))
        self._texts.clear()
        self._phonetic = False
        return text


class _Elements(_Text):
    def __init__(self, tags: tuple[str, ...]) -> None:
        super().__init__()
        self._tags = tags
        self._phonetic = True  # no text is needed
        self.elements: list[tuple[str, Attributes]] = []

    def opened(self, tag: str, attributes: Attributes) -> None:
        if tag in self._tags:
            self.elements.append((tag, attributes))


class _Strings(_Text):
    def __init__(self, found: Callable[[str], None]) -> None:
        super().__init__()
        self._found = found

    def opened(self, tag: str, _: Attributes) -> None:
        if tag == "rPh":  # the pronunciation of Japanese text, which follows the text
            self._phonetic = True

    def closed(self, tag: str) -> None:
        if tag == "si":
            self._found(self.take_text())


class _Cells(_Text):
    def __init__(self, book: Workbook) -> None:
        super().__init__()
        self.lines: list[Line] = []
        self.merged: list[_Area] = []
        self.count = 0
        self._book = book
        self._line, self._column = 0, -1
        self._row: dict[int, Cell] = {}
        self._cell: Attributes = {}
        self._formula = False

    def opened(self, tag: str, attributes: Attributes) -> None:
        if tag == "c":
            self._cell, self._formula = attributes, False
            place = attributes.get("r")
            self._column = _column(place.rstrip("0123456789")) if place else self._column + 1
        elif tag == "row":
            self._line, self._column = int(attributes.get("r", self._line + 1)), -1
        elif tag == "f":
            self._formula = True
        elif tag == "rPh":
            self._phonetic = True
        elif tag == "is" and self._texts:  # the cell also has a `v`, and its type says which one counts
            if self._cell.get("t") == "inlineStr":
                self._texts.clear()
            else:
                self._phonetic = True
        elif tag == "mergeCell":
            if at := re.fullmatch(r"([A-Z]+)(\d+):([A-Z]+)(\d+)", attributes["ref"]):
                self.merged.append(_Area(_column(at[1]), int(at[2]), _column(at[3]), int(at[4])))
            self.count += 1

    def closed(self, tag: str) -> None:
        if tag == "c":
            if cell := self._value(self.take_text(), self._cell.get("t", "n")):
                self._row[self._column] = cell
                self.count += 1
        elif tag == "row" and self._row:
            self.lines.append((self._line, self._row))
            self._row = {}

    def _value(self, text: str, kind: str) -> Cell:
        if not text:
            return _NOT_CALCULATED if self._formula and kind != "str" else ""
        if kind == "s":
            return self._book.strings[int(text)]
        if kind == "n":
            try:
                value = formatted(
                    text, self._book.formats.get(self._cell.get("s", "0"), ""), self._book.from_1904
                )
            except ValueError, ArithmeticError:
                return _FAILED
            return COMPUTED_ZERO if self._formula and value == COMPUTED_ZERO else value
        if kind in ("b", "d"):
            shown = {"0": "FALSE", "1": "TRUE"}.get(text, text)
            return Value(shown, shown)
        return _FAILED if kind == "e" else text


@lru_cache(maxsize=1024)
def _column(letters: str) -> int:
    if not re.fullmatch("[A-Z]{1,3}", letters):
        raise ValueError("no column")
    return sum((ord(each) - 64) * unit for each, unit in zip(letters[::-1], (1, 26, 676), strict=False)) - 1


def _headings(lines: list[Line], merged: list[_Area], columns: list[int]) -> set[int]:
    """Returns the numbers of the rows that only have a cell which is merged across several columns."""
    wide = {
        (area.top, area.left)
        for area in merged
        if bisect_right(columns, area.right) - bisect_left(columns, area.left) > 1
    }
    if not wide:
        return set()
    shared = {(area.top, area.left) for area in merged if area.bottom > area.top} - wide
    return {
        number
        for number, cells in lines
        if len(own := [at for at in cells if (number, at) not in shared]) == 1 and (number, own[0]) in wide
    }


def _fill_merged(lines: list[Line], merged: list[_Area], most: int) -> None:
    """Gives the value of a cell that is merged downward to each filled row beside it."""
    numbers = [number for number, _ in lines]
    for column, top, _, bottom in merged:
        rows = lines[bisect_left(numbers, top) : bisect_right(numbers, bottom)]
        most -= len(rows)
        if most < 0:
            raise ValueError("merged cells overlap")
        if rows and rows[0][0] == top and column in rows[0][1]:
            for _, cells in rows:
                cells[column] = rows[0][1][column]
