"""Writes a table as an .xlsx file.

A spreadsheet shows each name in an .xlsx file unchanged. In a CSV file, it would take 0042 for a number,
12:30 for a time and =A1 for a formula.

The XML (ECMA-376, part 1) is streamed into the ZIP file. openpyxl is too slow for a million rows. It also
writes each sheet to a temporary file, which fails in a container with a read-only file system.
"""

from __future__ import annotations

import io
import re
import zipfile
from collections.abc import Iterable, Iterator, Sequence
from datetime import date
from decimal import Decimal
from html import escape
from itertools import chain, islice
from pathlib import Path
from typing import IO

Cell = str | int | float | Decimal | date | None  # a Decimal is money, and is shown with all of its decimals

XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
MAX_ROWS = 1_048_575  # Excel's limit, without the header row
# The ZIP file's comment is this prefix and the title. A spreadsheet drops the comment when it saves the file,
# so own_title() can tell whether the file is still as to_xlsx wrote it.
_COMMENT_PREFIX = b"super node: "
_SAMPLE_ROWS = 1000  # the number of rows from which the columns' widths are computed
_MAX_WIDTH = 255  # of a column in Excel, in characters
_MAX_DIGITS = 15  # a spreadsheet keeps this many significant digits of a number
_MAX_DECIMALS = 30  # Excel's number formats can show this many decimals
_NOT_IN_XML = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")

# Positions in the list of cell styles. _MONEY + n is the style with n decimals.
_BOLD, _TEXT, _WHOLE, _FRACTION, _DATE, _MONEY = range(1, 7)
_FIRST_OWN_FORMAT = 164  # lower ids are built in: 1 is 0, 2 is 0.00, 3 is #,##0, 14 is a date and 49 is text
_DAY_ZERO = date(1899, 12, 30)  # a date is stored as the number of days since this day

_SCHEMAS = "http://schemas.openxmlformats.org"
_MAIN = f"{_SCHEMAS}/spreadsheetml/2006/main"
_RELATIONS = f"{_SCHEMAS}/officeDocument/2006/relationships"
_DECLARATION = b'<?xml version="1.0" encoding="UTF-8" standalone="yes"?>\n'
_FROZEN_HEAD = (
    '<sheetViews><sheetView workbookViewId="0">'
    '<pane ySplit="1" topLeftCell="A2" activePane="bottomLeft" state="frozen"/></sheetView></sheetViews>'
)
# Turns off Excel's offer to convert text such as 0042 to a number.
_NO_WARNING = '<ignoredErrors><ignoredError sqref="A1:XFD1048576" numberStoredAsText="1"/></ignoredErrors>'


class TooManyRowsError(Exception):
    """The table has more rows than a spreadsheet can hold."""


def to_xlsx(
    file: IO[bytes],
    title: str,
    head: Sequence[str],
    rows: Iterable[Sequence[Cell]],
    notes: Iterable[tuple[str, Cell]] = (),
    *,
    thousands: bool = True,
) -> None:
    """Write the header row `head` and the rows into a sheet named `title`.

    The notes, which are pairs of a label and a value, go into a second sheet. Below the table, they would get
    mixed into the rows when somebody sorts the sheet, or when a program reads it.

    thousands: whether whole numbers have separators. In a CSV file that is saved from it, 8.000 is ambiguous.

    Raises TooManyRowsError for more than MAX_ROWS rows, and OSError if the file cannot be written.
    """
    rows = iter(rows)
    sample = list(islice(rows, _SAMPLE_ROWS))
    longest = [max(map(_width, column)) for column in zip(head, *sample, strict=True)]
    widths = [min(max(14, length + 2), _MAX_WIDTH) for length in longest]

    head_row = f"<row>{''.join(_text(name, _BOLD) for name in head)}</row>"
    name = re.sub(r"[\\/?*\[\]:']", "-", title)[:31]  # Excel's limits for the name of a sheet
    sheets = {name: _sheet(widths, chain([head_row], _rows(chain(sample, rows))), _FROZEN_HEAD)}
    if note_rows := [f"<row>{_text(label, _BOLD)}{_cell(value)}</row>" for label, value in notes]:
        sheets["notes"] = _sheet((24, 24), note_rows)

    parts: dict[str, Iterable[str]] = {path: [xml] for path, xml in _package(list(sheets), thousands).items()}
    parts |= {f"xl/worksheets/sheet{n}.xml": sheet for n, sheet in enumerate(sheets.values(), 1)}

    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.comment = _COMMENT_PREFIX + title.encode(errors="replace")
        for path, pieces in parts.items():
            with archive.open(path, "w") as part, io.BufferedWriter(part, 2**16) as buffer:
                buffer.write(_DECLARATION)
                buffer.writelines(map(str.encode, pieces))


def own_title(path: Path) -> str | None:
    """Return the title that to_xlsx gave the file, or None if another program has written or saved it."""
    try:
        with zipfile.ZipFile(path) as archive:
            comment = archive.comment
    except OSError, zipfile.BadZipFile:
        return None
    return (
        comment.removeprefix(_COMMENT_PREFIX).decode(errors="replace")
        if comment.startswith(_COMMENT_PREFIX)
        else None
    )


def _package(names: Sequence[str], thousands: bool) -> dict[str, str]:
    """Return all parts of a workbook except its sheets, by path."""
    parts = [("worksheet", f"worksheets/sheet{n}.xml") for n in range(1, len(names) + 1)]
    parts.append(("styles", "styles.xml"))

    types = "".join(
        f'<Override PartName="/xl/{path}" '
        f'ContentType="application/vnd.openxmlformats-officedocument.spreadsheetml.{kind}+xml"/>'
        for kind, path in (("sheet.main", "workbook.xml"), *parts)
    )

    from xml.sax.saxutils import quoteattr  # imported late, because it loads urllib.request

    sheets = "".join(
        f'<sheet name={quoteattr(_NOT_IN_XML.sub("-", name))} sheetId="{n}" r:id="rId{n}"/>'
        for n, name in enumerate(names, 1)
    )

    return {
        "[Content_Types].xml": f'<Types xmlns="{_SCHEMAS}/package/2006/content-types">'
        '<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>'
        f'<Default Extension="xml" ContentType="application/xml"/>{types}</Types>',
        "_rels/.rels": _relationships([("officeDocument", "xl/workbook.xml")]),
        "xl/workbook.xml": f'<workbook xmlns="{_MAIN}" xmlns:r="{_RELATIONS}">'
        f"<bookViews><workbookView/></bookViews><sheets>{sheets}</sheets></workbook>",
        "xl/_rels/workbook.xml.rels": _relationships(parts),
        "xl/styles.xml": _styles(thousands),
    }


def _relationships(parts: Iterable[tuple[str, str]]) -> str:
    elements = "".join(
        f'<Relationship Id="rId{n}" Type="{_RELATIONS}/{kind}" Target="{path}"/>'
        for n, (kind, path) in enumerate(parts, 1)
    )
    return f'<Relationships xmlns="{_SCHEMAS}/package/2006/relationships">{elements}</Relationships>'


def _styles(thousands: bool) -> str:
    money = {_FIRST_OWN_FORMAT + n: f"#,##{0:.{n}f}" for n in range(_MAX_DECIMALS + 1)}
    formats = "".join(f'<numFmt numFmtId="{number}" formatCode="{code}"/>' for number, code in money.items())
    styles = [
        f'<xf numFmtId="{number}" fontId="{int(position == _BOLD)}" fillId="0" borderId="0" xfId="0" '
        'applyNumberFormat="1" applyFont="1"/>'
        # The number formats of the default style, _BOLD, _TEXT, _WHOLE, _FRACTION, _DATE and _MONEY.
        for position, number in enumerate((0, 49, 49, 3 if thousands else 1, 2, 14, *money))
    ]

    font = '<sz val="11"/><name val="Calibri"/>'
    return (
        f'<styleSheet xmlns="{_MAIN}"><numFmts count="{len(money)}">{formats}</numFmts>'
        f'<fonts count="2"><font>{font}</font><font><b/>{font}</font></fonts>'
        '<fills count="2"><fill><patternFill patternType="none"/></fill>'
        '<fill><patternFill patternType="gray125"/></fill></fills>'
        '<borders count="1"><border><left/><right/><top/><bottom/><diagonal/></border></borders>'
        '<cellStyleXfs count="1"><xf numFmtId="0" fontId="0" fillId="0" borderId="0"/></cellStyleXfs>'
        f'<cellXfs count="{len(styles)}">{"".join(styles)}</cellXfs>'
        '<cellStyles count="1"><cellStyle name="Normal" xfId="0" builtinId="0"/></cellStyles></styleSheet>'
    )


def _sheet(widths: Sequence[int], rows: Iterable[str], views: str = "") -> Iterator[str]:
    columns = "".join(
        f'<col min="{n}" max="{n}" width="{min(width, 255)}" customWidth="1"/>'
        for n, width in enumerate(widths, 1)
    )
    yield f'<worksheet xmlns="{_MAIN}">{views}<cols>{columns}</cols><sheetData>'
    yield from rows
    yield f"</sheetData>{_NO_WARNING}</worksheet>"


def _width(value: Cell) -> int:
    if isinstance(value, Decimal):
        return len(f"{value:,f}")
    if isinstance(value, date):
        return len(value.isoformat())
    return len(value if isinstance(value, str) else f"{value or 0:,}")


def _rows(rows: Iterable[Sequence[Cell]]) -> Iterator[str]:
    for count, row in enumerate(rows, 1):
        if count > MAX_ROWS:
            raise TooManyRowsError(f"a spreadsheet holds at most {MAX_ROWS:,} rows: use --csv")
        yield f"<row>{''.join(map(_cell, row))}</row>"


def _cell(value: Cell) -> str:
    if isinstance(value, str):
        return _text(value, _TEXT)
    if value is None:
        return "<c/>"
    if isinstance(value, Decimal):
        return _money(value)
    if isinstance(value, date):
        return f'<c s="{_DATE}"><v>{(value - _DAY_ZERO).days}</v></c>'
    if isinstance(value, int) and abs(value) >= 10**_MAX_DIGITS:  # a spreadsheet would round the number
        return _text(str(value), _TEXT)
    return f'<c s="{_WHOLE if isinstance(value, int) else _FRACTION}"><v>{value}</v></c>'


def _money(value: Decimal) -> str:
    """Return a cell with a number, or with text if a spreadsheet would round the number."""
    exact = f"{value:f}"
    whole, _, decimals = exact.partition(".")
    if len((whole + decimals).strip("-0")) > _MAX_DIGITS or len(decimals) > _MAX_DECIMALS:
        return _text(exact, _TEXT)
    return f'<c s="{_MONEY + len(decimals)}"><v>{exact}</v></c>'


def _text(value: str, style: int) -> str:
    """Return a text cell.

    Excel reads _x0041_ as an escape for the letter A. To prevent that, the text is split between each "_" and
    "x", and the pieces are written as separate runs (<r>), which Excel shows joined."""
    pieces = escape(_NOT_IN_XML.sub("\ufffd", value), quote=False).replace("_x", "_\0x").split("\0")
    if len(pieces) == 1:
        text = f'<t xml:space="preserve">{pieces[0]}</t>'
    else:
        text = "".join(f'<r><t xml:space="preserve">{piece}</t></r>' for piece in pieces)
    return f'<c s="{style}" t="inlineStr"><is>{text}</is></c>'
