"""Writes the .xlsx files that commands make with --xlsx FILE."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from super_node.database.xlsx import Cell, TooManyRowsError, own_title, to_xlsx


class SpreadsheetError(Exception):
    """The file was not written, and any existing file is unchanged. The message says why."""


def write_xlsx(
    path: Path,
    title: str,
    head: Sequence[str],
    rows: Iterable[Sequence[Cell]],
    notes: Iterable[tuple[str, Cell]] = (),
    *,
    private: bool = False,
) -> None:
    """Writes the table as to_xlsx does. Raises SpreadsheetError, also where check_target does.

    private: only its owner may read the file, as every file with accounts requires."""
    check_target(path, title)
    partial, mode = _partial(path), 0o600 if private else 0o666
    try:
        with open(partial, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            to_xlsx(file, title, head, rows, notes)
        partial.replace(path)
    except OSError as problem:
        raise SpreadsheetError(f"{path}: {problem.strerror or problem}") from problem
    except TooManyRowsError as problem:
        raise SpreadsheetError(f"{path}: {problem}") from problem
    finally:
        partial.unlink(missing_ok=True)


def check_target(path: Path, title: str) -> None:
    """Raises SpreadsheetError unless the table of that title may be written there. It replaces only a file of
    this program's that nobody has saved since, and never another payout's list: `restore` may need it."""
    if not path.parent.is_dir():
        raise SpreadsheetError(f"{path}: there is no directory {path.parent}")
    _check_replaceable(path, title)
    try:
        try:
            with _partial(path).open("wb", buffering=0) as file:
                file.write(b"\0")  # a full disk still accepts an empty file
        finally:
            _partial(path).unlink(missing_ok=True)
    except OSError as problem:
        raise SpreadsheetError(f"{path}: cannot be written: {problem.strerror}") from problem


def _partial(path: Path) -> Path:
    return path.with_name(path.name + ".partial")


def _check_replaceable(path: Path, title: str) -> None:
    try:
        path.stat()
    except FileNotFoundError:
        return
    except OSError as problem:
        raise SpreadsheetError(f"{path}: cannot tell whether it exists: {problem.strerror}") from problem
    found = own_title(path)
    if found is None:
        raise SpreadsheetError(f"{path}: exists, and it is not as this program wrote it: give another name")
    if found.startswith("payout ") and title not in (found, f"undone {found}"):
        raise SpreadsheetError(f"{path}: is the list of {found}: give another name")
