"""Reads the numbers of a column. Its other cells often tell whether 5,000 means 5000 or 5."""

from __future__ import annotations

import re
from collections.abc import Callable
from fractions import Fraction

from super_node.raft.text.quantities import parse_number
from super_node.runtime.numbers import decimal_mark
from super_node.tables.reader import Row, Table

__all__ = ["number_reader", "parse_number"]


def number_reader(table: Table, column: str, *, whole: bool = False) -> Callable[[Row], Fraction]:
    """Returns a function that reads a row's number in this column, and raises as parse_number does.

    Prefer it to parse_number for cells: it also takes the numbers of an xlsx file as they are stored.
    """
    texts = {row.cells.get(column, "") for row in table.rows if column not in row.values}
    thousands = _thousands(texts - {""}, table.separator, whole)

    def read(row: Row) -> Fraction:
        exact = row.values.get(column, "")
        if not re.fullmatch(r"-?[0-9]{1,40}(\.[0-9]{1,40})?", exact):
            return parse_number(exact or row.cells.get(column, ""), whole=whole, thousands=thousands)
        # With four decimals, the point cannot be taken for a thousands separator.
        return parse_number(f"{exact}000" if "." in exact else exact, whole=whole)

    return read


def _thousands(texts: set[str], separator: str, whole: bool) -> str:
    """Returns the marks that are known to separate thousands in these cells."""
    marks = {decimal_mark(text) for text in texts} - {""}
    if marks:
        return "".join({".", ","} - marks)
    if separator == ",":
        # LibreOffice writes this separator in every locale, and by default no zero at the end of a fraction.
        with_comma = [text for text in texts if "," in text]
        return "," if not with_comma or any(text.endswith("0") for text in with_comma) else ""
    # Semicolons, tabs and workbooks are also written where the comma is the decimal mark. A column of whole
    # numbers that shows three decimals has them in every cell.
    return ".," if whole and not all(text.endswith((".000", ",000")) for text in texts) else ""
