"""What the readers of both file formats share: cells, limits and the error."""

from __future__ import annotations

from typing import NamedTuple

MB = 1_000_000
MAX_COLUMNS = 256  # filled cells in one row


class TableError(Exception):
    """The table cannot be used. The message has a line for each of the `problems`.

    It names neither the file, which the caller adds, nor the content of a cell, which might be a secret.
    """

    def __init__(self, *problems: str) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


class NoHeaderError(TableError):
    """No row names any of the wanted columns, so the file may be another kind of table."""


class TableLimits(NamedTuple):
    """The largest table that is read. Empty rows and cells do not count."""

    rows: int = 100_000
    cells: int = 3_000_000
    file_bytes: int = 32 * MB
    unpacked_bytes: int = 128 * MB  # of an xlsx file, which is a ZIP archive


class Value(NamedTuple):
    """A cell of an xlsx file that holds no text: what it shows, and its number without the format."""

    shown: str
    exact: str


# The result of a formula that refers to an empty cell. Only its identity tells it from a typed 0.
COMPUTED_ZERO = Value("0", "0")


class Unreadable(NamedTuple):
    """A cell without a usable value. It is an error only in a column that the caller reads."""

    why: str
    begins: str = ""  # its first character, if that is known


Cell = str | Value | Unreadable
Line = tuple[int, dict[int, Cell]]  # a row's number, and its filled cells by column, counted from 0


def column_letters(column: int) -> str:
    """Returns the name that a spreadsheet gives to a column: A for 0, AA for 26."""
    before, last = divmod(column, 26)
    return (column_letters(before - 1) if before else "") + chr(ord("A") + last)


def too_large(limit: int, unit: str) -> TableError:
    """Returns the error for a file that exceeds a limit."""
    return TableError(f"has more than the limit of {limit:,} {unit}: remove what is not needed")
