"""--xlsx FILE: a whole file or none, and nobody's work is overwritten."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import openpyxl
import pytest

from super_node.cli.payouts.spreadsheet import SpreadsheetError, write_xlsx


def test_it_overwrites_only_what_nobody_has_saved_since(tmp_path: Path) -> None:
    file = tmp_path / "list.xlsx"
    write_xlsx(file, "x", ("follower",), [("a",)])
    write_xlsx(file, "x", ("follower",), [("b",)])
    book = openpyxl.load_workbook(file)
    assert book.active["A2"].value == "b"
    book.save(file)
    other = tmp_path / "notes.txt"
    other.write_text("mine")
    for taken in (file, other, tmp_path):
        with pytest.raises(SpreadsheetError, match=f"{taken.name}: "):
            write_xlsx(taken, "x", ("follower",), [("c",)])
    assert openpyxl.load_workbook(file).active["A2"].value == "b" and other.read_text() == "mine"


def test_a_failure_leaves_what_was_there(tmp_path: Path) -> None:
    def breaking() -> Iterator[tuple[str]]:
        yield ("b",)
        raise KeyboardInterrupt

    file = tmp_path / "list.xlsx"
    write_xlsx(file, "x", ("follower",), [("a",)])
    before = file.read_bytes()
    with pytest.raises(KeyboardInterrupt):
        write_xlsx(file, "x", ("follower",), breaking())
    assert file.read_bytes() == before and list(tmp_path.iterdir()) == [file]
    with pytest.raises(SpreadsheetError, match="no directory"):
        write_xlsx(tmp_path / "none" / "list.xlsx", "x", ("follower",), [])


def test_the_list_of_a_payout_is_overwritten_by_that_payout_alone(tmp_path: Path) -> None:
    file = tmp_path / "list.xlsx"
    for title in ("dry run of payout a&b", "payout a&b", "payout a&b"):
        write_xlsx(file, title, ("follower",), [("a",)])
    before = file.read_bytes()
    for title in ("rewards", "payout c", "dry run of payout a&b"):
        with pytest.raises(SpreadsheetError, match="list of payout a&b"):
            write_xlsx(file, title, ("follower",), [("b",)])
    assert file.read_bytes() == before


def test_a_list_is_private_whatever_the_umask(tmp_path: Path) -> None:
    umask = os.umask(0o027)
    try:
        write_xlsx(tmp_path / "list.xlsx", "x", ("follower",), [("a",)])
    finally:
        os.umask(umask)
    assert (tmp_path / "list.xlsx").stat().st_mode & 0o777 == 0o600
