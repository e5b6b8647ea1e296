"""Targets: CSV and xlsx files, and typed numbers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from super_node.raft.text.quantities import UNITS, parse_whole
from super_node.tables.numbers import number_reader
from super_node.tables.reader import TableError, parse_table
from tests.proof.fuzz.target import Feed, Target, check
from tests.support.workbooks import text_cell, text_row, workbook_parts, zipped

SECRET = "Geheim7"
_CSV = f'Title\n\nName,URL,size\n"Café, 1",https://{SECRET}@a/,"5,000"\n\'0042,"b\nc",2.5\n# x\n'
_PARTS = workbook_parts(
    text_row("name", "url", "size")
    + f'<row r="3"><c r="A3" s="1"><v>42</v></c>{text_cell(SECRET)}<c><f>1/3</f><v>0.33</v></c></row>'
    + '<row><c t="s"><v>0</v></c><c s="2"><v>46000</v></c></row>',
    after='<mergeCells><mergeCell ref="C3:C4"/></mergeCells>',
    strings="<si><r><t>a_x000A_</t></r><rPh><t>b</t></rPh></si>",
)


def table(data: bytes) -> None:
    """Any file: a table whose rows have all of its columns, or an error that quotes no cell."""
    try:
        found = parse_table(
            data, {"name": (), "url": (), "weight": ("size",)}, ("name", "url"), comments=True
        )
    except TableError as error:
        check(SECRET not in str(error), f"a cell in an error: {error}")
        raise
    weight_of = number_reader(found, "weight")
    for row in found.rows:
        check(row.cells.keys() == found.columns.keys(), f"other columns in line {row.line}")
        check(all(cell == cell.strip() for cell in row.cells.values()), f"spaces in line {row.line}")
        with suppress(ValueError):
            weight_of(row)


def _table_seeds() -> Iterator[bytes]:
    yield _CSV.encode()
    yield _CSV.replace(",", "\t").encode()
    yield ("sep=;\n" + _CSV.replace(",", ";")).replace("\n", "\r").encode()
    yield zipped(_PARTS)


def xlsx_part(data: bytes) -> None:
    """An intact archive, one part of which holds anything."""
    feed = Feed(data)
    name = list(_PARTS)[feed.byte() % len(_PARTS)]
    table(zipped(_PARTS | {name: feed.rest()}))


def _part_seeds() -> Iterator[bytes]:
    return (bytes([number]) + content for number, content in enumerate(_PARTS.values()))


def typed_number(data: bytes) -> None:
    """Any text: an integer, or an error of one short line."""
    feed = Feed(data)
    unit = ["", *UNITS][feed.byte() % (len(UNITS) + 1)]
    try:
        check(type(parse_whole(feed.rest().decode("utf-8", "replace"), unit)) is int, "no integer")
    except ValueError as error:
        check("type " in str(error) and len(str(error)) < 250, f"an error without a fix: {error}")
        raise


def _number_seeds() -> Iterator[bytes]:
    yield from (b"\0+1,000", b"\0-1.234.567,0", b"\x011.5 s", b"\x021h 30m", b"\x021:30:00", b"\x0416MiB")


TARGETS = (
    Target("table", table, (TableError,), _table_seeds),
    Target("xlsx-part", xlsx_part, (TableError,), _part_seeds, suite_inputs=200),
    Target("typed-number", typed_number, (ValueError,), _number_seeds, max_bytes=200),
)
