"""Writes the .xlsx files that commands make with --xlsx FILE."""

from __future__ import annotations

import io
from collections.abc import Iterable, Sequence
from pathlib import Path

from super_node.database.xlsx import Cell, TooManyRowsError, own_title, to_xlsx
from super_node.runtime.private_files import check_writable, write_private


class SpreadsheetError(Exception):
    """The file was not written, and any existing file is unchanged. The message says why."""


def write_xlsx(
    path: Path,
    title: str,
    head: Sequence[str],
    rows: Iterable[Sequence[Cell]],
    notes: Iterable[tuple[str, Cell]] = (),
) -> None:
    """Write the table as to_xlsx does. Raises SpreadsheetError, also where check_target does."""
    check_target(path, title)
    content = io.BytesIO()
    try:
        to_xlsx(content, title, head, rows, notes)
        write_private(path, content.getvalue())
    except OSError as problem:
        raise SpreadsheetError(f"{path}: {problem.strerror or problem}") from problem
    except TooManyRowsError as problem:
        raise SpreadsheetError(f"{path}: {problem}") from problem


def check_target(path: Path, title: str) -> None:
    """Raise SpreadsheetError unless a table with this title may be written there.

    Only an unedited file from this program may be replaced, and never another payout's list, which `restore`
    may need."""
    if not path.parent.is_dir():
        raise SpreadsheetError(f"{path}: there is no directory {path.parent}")
    _check_replaceable(path, title)
    try:
        check_writable(path.parent)
    except OSError as problem:
        raise SpreadsheetError(f"{path}: cannot be written: {problem.strerror}") from problem


def _check_replaceable(path: Path, title: str) -> None:
    try:
        path.stat()
    except FileNotFoundError:
        return
    except OSError as problem:
        raise SpreadsheetError(f"{path}: cannot check whether it exists: {problem.strerror}") from problem
    found = own_title(path)
    if found is None:
        raise SpreadsheetError(
            f"{path}: exists, and was edited or is not from this program: choose another name"
        )
    if found.startswith("payout ") and title not in (found, f"undone {found}"):
        raise SpreadsheetError(f"{path}: is the list of {found}: choose another name")
