"""A spreadsheet shows every name as it is."""

from __future__ import annotations

import io
import tempfile
import tracemalloc
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import openpyxl
import pytest

from super_node.database import xlsx
from super_node.database.xlsx import TooManyRowsError, to_xlsx

ODD = "0042 1e5 12:30 2026-11-01 TRUE =A1 -w1 +1 _x0041_ a_x0041_x0042_"  # Excel reads _x0041_ as A
NAMES = [*ODD.split(), " a<&> "]


def read(file: io.BytesIO) -> Any:
    return openpyxl.load_workbook(file)


def test_names_are_text_and_points_are_numbers() -> None:
    file, rows = io.BytesIO(), [(name, 12345, 99.5, None) for name in NAMES]
    head = ("follower", "points", "uptime", "paid")
    notes: list[tuple[str, xlsx.Cell]] = [("name", "=1"), ("sum", 9)]
    to_xlsx(file, "payout 2026/11", head, rows, notes)
    table, more = read(file).worksheets
    assert [row[0].value for row in table.iter_rows(min_row=2)] == NAMES
    assert {(row[0].data_type, row[0].number_format) for row in table.iter_rows(min_row=2)} == {("s", "@")}
    assert [(each.value, each.number_format) for each in table[2][1:3]] == [(12345, "#,##0"), (99.5, "0.00")]
    assert table[1][0].font.b and table.freeze_panes == "A2" and table.title == "payout 2026-11"
    assert [[each.value for each in row] for row in more.iter_rows()] == [list(note) for note in notes]
    assert more["B1"].data_type == "s"


def test_a_date_is_a_date() -> None:
    to_xlsx(file := io.BytesIO(), "x", ("date",), [(date(2026, 3, 4),)])
    cell = read(file).active["A2"]
    assert cell.is_date and cell.value.date() == date(2026, 3, 4)


@pytest.mark.slow
def test_a_long_table_takes_little_memory_and_has_an_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(xlsx, "MAX_ROWS", 10_000)
    tracemalloc.start()
    try:
        file = io.BytesIO()
        to_xlsx(file, "x", ("follower", "points"), ((f"f-{n}", n) for n in range(10_000)))
        assert tracemalloc.get_traced_memory()[1] < 1_100_000
    finally:
        tracemalloc.stop()
    assert read(file).active.max_row == 10_001
    with pytest.raises(TooManyRowsError, match="--csv"):
        to_xlsx(io.BytesIO(), "x", ("points",), ((n,) for n in range(10_001)))


@pytest.mark.parametrize(
    ("amount", "value", "number_format"),
    [
        ("1234.50", 1234.5, "#,##0.00"),
        ("0.00", 0, "#,##0.00"),
        ("500", 500, "#,##0"),
        ("9999999999999.99", 9999999999999.99, "#,##0.00"),
        ("99999999999999.99", "99999999999999.99", "@"),
        ("1E-18", 1e-18, "#,##0." + "0" * 18),
        ("2.500000000000000000", 2.5, "#,##0." + "0" * 18),
        ("12345678901234.000000000000000001", "12345678901234.000000000000000001", "@"),
    ],
)
def test_money_is_a_number_unless_it_would_be_rounded(amount: str, value: object, number_format: str) -> None:
    to_xlsx(file := io.BytesIO(), "x", ("amount",), [(Decimal(amount),)], [("total", Decimal(amount))])
    table, notes = read(file).worksheets
    for cell in (table["A2"], notes["B1"]):
        assert (cell.value, cell.number_format) == (value, number_format)


def test_it_needs_no_temporary_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    to_xlsx(file := io.BytesIO(), 'a "<&>', ("name",), [("bell\a",)], [("sum", 1)])
    assert read(file)['a "<&>']["A2"].value == "bell\ufffd"
