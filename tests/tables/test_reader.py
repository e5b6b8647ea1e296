"""A table reads the same however it was saved, and what cannot be read is named by its line."""

from __future__ import annotations

import csv
import datetime
import io
import tracemalloc
import zipfile
from fractions import Fraction
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from openpyxl import Workbook

from super_node.tables.numbers import number_reader
from super_node.tables.reader import Table, TableError, TableLimits, parse_table, protect, read_table
from tests.support.examples import examples
from tests.support.workbooks import text_cell, text_row, workbook_parts, zipped

COLUMNS = {"name": (), "url": ("link",), "weight": ("size",)}
CLEAN = "name,url,weight\ncafé-müller,http://a/,2\nJörg,http://b/,\n"
CELLS = [
    {"name": "café-müller", "url": "http://a/", "weight": "2"},
    {"name": "Jörg", "url": "http://b/", "weight": ""},
]
HEAD = text_row("name", "url", "weight")


def read(content: str | bytes, **options: Any) -> Table:
    data = content if isinstance(content, bytes) else content.encode()
    return parse_table(data, COLUMNS, ("name", "url"), **options)


def saved(book: Workbook) -> bytes:
    file = io.BytesIO()
    book.save(file)
    return file.getvalue()


@pytest.mark.parametrize(
    "content",
    [
        CLEAN.replace("\n", "\r\n").encode("utf-8-sig"),
        CLEAN.replace(",", "\t"),
        CLEAN.replace("\n", "\r"),
        CLEAN + "\x1a",
        *(CLEAN.replace(",", each) for each in (";", "|", " ", ", ")),
        "sep=~\n" + CLEAN.replace(",", "~"),
        "Name and URL of all gateways\nName,,\n\n" + CLEAN.replace("\nJ", "\n,,\n\nJ"),
        CLEAN.replace("name,url,weight", " NAME:,Link ,Size\u00a0"),
        "".join(f",{line},,\n" for line in CLEAN.splitlines()),
        CLEAN.replace("\nJ", "\n\ufeffname,url,weight\nJ"),
        CLEAN.removesuffix(",\n"),
    ],
)
def test_a_saved_table_reads_like_the_clean_one(content: str | bytes) -> None:
    table = read(content)
    assert ([row.cells for row in table.rows], table.unknown, [*table.warnings]) == (CELLS, [], [])


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("name", "encoding", "line"),
    [
        ("Jörg", "cp1252", 3),
        ("Jörg", "mac_roman", 3),
        ("Dvořák", "cp1250", 3),
        ("市役所", "shift_jis", 3),
        ("Jörg", "utf-16", 1),
        ("Ann", "utf-16-le", 1),
        ("Ann", "utf-16-be", 1),
    ],
)
def test_another_encoding_is_read_only_if_it_is_named(name: str, encoding: str, line: int, end: str) -> None:
    content = f"name,url{end}a,u{end}{name},u{end}".encode(encoding)
    with pytest.raises(TableError, match=f"line {line} is not UTF-8.*CSV UTF-8.*--encoding"):
        read(content)
    table = read(content, encoding=encoding)
    assert ([row.cells["name"] for row in table.rows], [*table.warnings]) == (["a", name], [])


def test_a_file_that_contradicts_the_named_encoding_is_refused() -> None:
    with pytest.raises(TableError, match="line 2 is not ascii"):
        read(CLEAN.encode("cp1252", "replace"), encoding="ascii")
    with pytest.raises(TableError, match="line 1 is not cp1252"):
        read(CLEAN.encode("utf-16"), encoding="cp1252")
    for saved_as in ("utf-8", "utf-8-sig"):
        with pytest.raises(TableError, match="is UTF-8, not cp1252: omit --encoding"):
            read(CLEAN.encode(saved_as), encoding="cp1252")
    assert [row.cells for row in read(CLEAN.encode("utf-8-sig"), encoding="UTF8").rows] == CELLS


def test_other_columns_are_named() -> None:
    table = read("Name,Note,URL,,size,weight,\na,b,c,d,1,2,\n")
    assert table.unknown == ["Note", "(column D)", "size"]
    assert table.columns == {"name": "Name", "url": "URL", "weight": "weight"}


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("", "no row that names the columns name and url"),
        ("Title\nname,ulr\n", "line 2: has no column url"),
        ("name,url,URL\n", "two columns named url, B and C"),
        ("name,url\na,b,c\nd,e\nf,g,h\n", "line 2: has more cells.*\nline 4: has more cells"),
        ('name,url\n"a,b\nc,d\n', "line 2: a quote"),
        ('name,url,note\na,http://a,"19\nb,http://b,21"\n', "line 2: a quote"),
        ('note,name,url\n"19,a,http://a\n21",b,http://b\n', "line 2: a quote"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", r"\.xls\).*save it as xlsx"),
        (
            zipped({"mimetype": b"application/vnd.oasis.opendocument.spreadsheet"}),
            r"\.ods\).*save it as xlsx",
        ),
        ("name,url\nJ\ufffdrg,u\n", "line 2: the column name has lost a character"),
        pytest.param("name,url\n" + "a," * 600_000, "characters in one row", id="long row"),
        pytest.param("name,url" + "\n" * 3_000_001, "3,000,000 lines", id="many lines"),
        (zipped({"a.csv": b""}), "not an xlsx file"),
    ],
)
def test_an_error_names_the_place_and_the_fix(content: str | bytes, said: str) -> None:
    with pytest.raises(TableError, match=said):
        read(content)


def test_lines_are_counted_as_in_an_editor() -> None:
    assert [row.line for row in read('\nname,url\n"a,\nb",u\n\nc,u').rows] == [3, 6]


def test_a_quote_at_the_end_of_the_file_hides_nothing() -> None:
    assert [row.cells["url"] for row in read('name,url,note\n"a\nb",u,"').rows] == ["u"]


def test_an_apostrophe_is_removed_only_where_it_protects() -> None:
    names = [row.cells["name"] for row in read("name,url\n'0042,u\n'=1+1,u\n's-Hertogenbosch,u").rows]
    assert names == ["0042", "=1+1", "'s-Hertogenbosch"]


@settings(max_examples=examples(100), deadline=None)
@given(st.text("'\"=+-,; 01ae\né", min_size=1, max_size=8).filter(lambda text: text == text.strip()))
def test_a_protected_cell_is_read_as_it_was(text: str) -> None:
    file = io.StringIO()
    csv.writer(file).writerows([("name", "url"), (protect(text), "u")])
    assert [row.cells["name"] for row in read(file.getvalue()).rows] == [text]


def test_xlsx_numbers_are_text_as_shown_and_never_rounded() -> None:
    cases = [
        (42, "0000", "0042"),
        (0.1 + 0.2, "General", "0.3"),
        (1e20, "General", "100000000000000000000"),
        (1.1, "0.00", "1.10"),
        (2.5, "0", "2.5"),
        (-5000, "#,##0;[Red]-#,##0", "-5000"),
        (7, '"gw-"000', "gw-007"),
        (7, '"gw-"General', "gw-7"),
        (1234, "000\\-00", "012-34"),
        (0.125, "0%", "12.5%"),
        (datetime.date(2026, 3, 1), "d-mmm", "2026-03-01"),
        (datetime.time(8, 30), "h:mm", "8:30:00"),
        (True, "General", "TRUE"),
    ]
    book = Workbook()
    book.active.append(["name", "url"])
    for line, (value, code, _) in enumerate(cases, 2):
        book.active.cell(line, 1, value).number_format = code
    assert [row.cells["name"] for row in read(saved(book)).rows] == [shown for *_, shown in cases]


def test_the_table_is_found_on_any_sheet_and_another_is_named() -> None:
    book = Workbook()
    book.active.append(["made by", "Ann"])
    for title in ("hidden", "now", "old"):
        sheet = book.create_sheet(title)
        for row in (["Gateways"], [], [None, "Name", "URL"], [None, title, "u"], [None, "b"]):
            sheet.append(row)
        sheet.merge_cells("C4:C5")
    book["hidden"].sheet_state = "hidden"
    table = read(saved(book))
    assert [(row.line, *row.cells.values()) for row in table.rows] == [(4, "now", "u"), (5, "b", "u")]
    assert "'old'" in table.warnings[0] and table.notes["made by"] == "Ann"


def test_a_formula_needs_a_result_only_in_a_known_column() -> None:
    book = Workbook()
    for row in (["name", "url", "note"], ["a", "u", "=1+1"], ["b", "=A3"], ["#N/A", "u"]):
        book.active.append(row)
    with pytest.raises(
        TableError, match=r"^line 3: the column url has a formula.*\nline 4: .* name has an error"
    ):
        read(saved(book))
    rows = '<row><c t="str"><f>A</f><v>a</v></c><c t="str"><f>B</f><v/></c><c><f>C</f><v>2</v></c></row>'
    assert read(zipped(workbook_parts(HEAD + rows))).rows[0].cells == {"name": "a", "url": "", "weight": "2"}


@pytest.mark.parametrize("dimension", ["A1:A1", "A1:XFD1048576"])
def test_the_dimension_of_a_sheet_does_not_count(dimension: str) -> None:
    rows = HEAD + text_row("a", "u") + f'<row r="1048576">{text_cell("b")}<c r="XFD1048576" s="1"/></row>'
    table = read(zipped(workbook_parts(rows, before=f'<dimension ref="{dimension}"/>')))
    assert [(row.line, row.cells["name"]) for row in table.rows] == [(2, "a"), (1_048_576, "b")]


def test_rich_text_is_joined_without_its_pronunciation() -> None:
    strings = (
        "<si><r><t>東</t></r>\n<r><t>京_x005F_x0041_</t></r><rPh><t>トウ</t></rPh></si><si><t>u</t></si>"
    )
    rows = '<x:row><x:c t="s"><x:v>0</x:v></x:c><x:c t="s"><x:v>1</x:v></x:c></x:row>'
    (row,) = read(zipped(workbook_parts(HEAD + rows, strings=strings))).rows
    assert (row.cells["name"], row.cells["url"]) == ("東京_x0041_", "u")


def test_a_cell_with_an_inline_string_and_a_value_is_read_once() -> None:
    both = "<v>1.0</v><is><t>1.</t></is></c>"
    (row,) = read(zipped(workbook_parts(f'{HEAD}<row><c t="inlineStr">{both}<c t="str">{both}</row>'))).rows
    assert (row.cells["name"], row.cells["url"]) == ("1.", "1.0")


def test_a_merged_heading_is_skipped_but_not_a_wide_column() -> None:
    book = Workbook()
    for row in (
        ["note", "name", None, "url"],
        ["x", "North"],
        [None, "a"],
        ["South"],
        [None, "b", None, "u"],
    ):
        book.active.append(row)
    for area in ("B1:C1", "A2:A3", "B2:D2", "B3:C3", "A4:D4", "B5:C5"):
        book.active.merge_cells(area)
    table = read(saved(book))
    assert [row.cells["name"] for row in table.rows] == ["a", "b"]
    assert "row 2, 4" in table.warnings[0]


def test_too_many_cells_are_refused_before_they_are_parsed() -> None:
    rows = HEAD + text_row("a", "u") * 5000 + "</not-xml>"
    with pytest.raises(TableError, match="9,999 cells"):
        read(zipped(workbook_parts(rows)), limits=TableLimits(cells=9999))
    empty = HEAD + text_row("a", "u", "", " ") * 5
    assert len(read(zipped(workbook_parts(empty)), limits=TableLimits(cells=13)).rows) == 5


def test_too_many_rows_are_refused_before_they_are_parsed() -> None:
    rows = HEAD + text_row("a", "u") * 5000
    with pytest.raises(TableError, match="4,999 rows"):
        read(zipped(workbook_parts(rows + "</not-xml>")), limits=TableLimits(rows=4999))
    for ignored in (text_row("", " ", "\u200b", "_x000D_"), f"<!--{text_row('a', 'u')}-->"):
        assert read(zipped(workbook_parts(rows + ignored * 300)), limits=TableLimits(rows=5000)).rows


@pytest.mark.parametrize("limits", [TableLimits(rows=300), TableLimits(cells=600)])
def test_a_text_is_counted_before_its_rows_are_checked(limits: TableLimits) -> None:
    head = "a title\nname,url\n"
    with pytest.raises(TableError, match="more than the limit"):
        read((head + "a,u,surplus\n" * 301).encode(), limits=limits)
    with_gaps = head + '"a\nb","u,v", \n\n ,\u200b\n' * 300
    assert len(read(with_gaps.encode(), limits=limits).rows) == 300


def _hostile() -> dict[str, bytes]:
    sound = workbook_parts(HEAD + text_row("a", "u"))
    sheet, shared = sound["xl/a.xml"], '<row><c t="s"><v>0</v></c></row>'
    return {
        "cut archive": zipped(sound)[:-30],
        "cut sheet": zipped(sound | {"xl/a.xml": sheet[:-20]}),
        "entities": zipped(sound | {"xl/a.xml": b'<!DOCTYPE a [<!ENTITY a "b">]>' + sheet}),
        "bzip2": zipped(sound, zipfile.ZIP_BZIP2),
        "nested": zipped(workbook_parts("<a>" * 300_000)),
        "spaces": zipped(workbook_parts(HEAD + " " * 5_000_000)),
        "missing string": zipped(workbook_parts(HEAD + shared)),
        "shared text": zipped(
            workbook_parts(HEAD + shared * 5000, strings=f"<si><t>'={'a' * 500_000}</t></si>")
        ),
    }


@pytest.mark.parametrize(("name", "content"), _hostile().items(), ids=list(_hostile()))
def test_a_damaged_or_inflated_xlsx_is_refused_with_little_memory(name: str, content: bytes) -> None:
    tracemalloc.start()
    try:
        with pytest.raises(TableError, match=r"damaged|limit"):
            read(content)
        assert tracemalloc.get_traced_memory()[1] < 20_000_000
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("limits", "said"),
    [(TableLimits(rows=2), "2 rows"), (TableLimits(cells=5), "5 cells"), (TableLimits(file_bytes=10), "MB")],
)
def test_a_limit_is_named(tmp_path: Path, limits: TableLimits, said: str) -> None:
    for content in (b"name,url\n" + b"a,u\n" * 3, zipped(workbook_parts(HEAD + text_row("a", "u") * 3))):
        (tmp_path / "f").write_bytes(content)
        assert len(read_table(tmp_path / "f", COLUMNS, ["name"], limits=TableLimits(rows=3)).rows) == 3
        with pytest.raises(TableError, match=said):
            read_table(tmp_path / "f", COLUMNS, ["name"], limits=limits)


@pytest.mark.parametrize(
    ("separator", "cells", "whole", "meant"),
    [
        (",", ["5,000"], False, "5000"),
        (",", ["1.125"], False, "1.125"),
        (",", ["5.000", "7"], True, None),
        (",", ["5,000", "2,5"], False, None),
        (",", ["1,125", "2"], False, None),
        (",", ["1,125", "2,500"], False, "1125"),
        (";", ["5.000", "2,5"], False, "5000"),
        (";", ["1,125", "2,5"], False, "1.125"),
        (";", ["1,125", "2"], False, None),
        (";", ["5.000", "7"], True, "5000"),
        (";", ["5,000", "7,000"], True, None),
    ],
)
def test_the_column_tells_what_a_separator_means(
    separator: str, cells: list[str], whole: bool, meant: str | None
) -> None:
    table = read("\n".join(separator.join(("name", "url", f'"{cell}"')) for cell in ("weight", *cells)))
    weight_of = number_reader(table, "weight", whole=whole)
    if meant is None:
        with pytest.raises(ValueError, match="two ways"):
            weight_of(table.rows[0])
    else:
        assert weight_of(table.rows[0]) == Fraction(meant)


def test_an_xlsx_number_has_no_thousands_separator() -> None:
    table = read(zipped(workbook_parts(f"{HEAD}<row>{text_cell('a')}<c/><c><v>1.125</v></c></row>")))
    assert number_reader(table, "weight")(table.rows[0]) == Fraction(9, 8)
    with pytest.raises(ValueError, match="not a whole number"):
        number_reader(table, "weight", whole=True)(table.rows[0])
