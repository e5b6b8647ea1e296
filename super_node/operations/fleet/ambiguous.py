"""Decides whether each of the AMBIGUOUS_COLUMNS holds a check option, or the operator's own data.

A column is read or ignored as a whole. It is ignored, with a warning, if no cell resembles the option. It is
also ignored if some cell does not fit, unless the file is evidently meant for a release that has the option.
In a column that is read, an invalid cell is an error.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from super_node.ledger.measurement.check_parser import SCHEMES_9
from super_node.ledger.measurement.check_types import TYPES, target_of
from super_node.operations.fleet.cells import AMBIGUOUS_COLUMNS, RENAME_COLUMN
from super_node.operations.fleet.roster import Follower
from super_node.operations.fleet.sheet import Entry, Problem

_UNMISTAKABLE = ("age", "pin")  # other data does not resemble a JSONPath or a digest
_EFFECTS = {  # of the options that other data can be valid for
    "connect": "probes go to this address in place of the URL's host",
    "insecure": "the certificate is not verified",
    "age": "the response must have a timestamp at this JSONPath",
}


def ignored_columns(
    services: Sequence[tuple[Entry, Follower]], errors: list[Problem], warnings: list[Problem]
) -> set[str]:
    """Return the columns to ignore, and append the problems of all AMBIGUOUS_COLUMNS."""
    ignored = set()
    rows = [(row, current) for entry, current in services for row in entry.rows if row.doubts]
    for column in AMBIGUOUS_COLUMNS:
        if not (filled := [each for each in rows if column in each[0].doubts]):
            continue
        option = f"the check option {column.upper()}"
        misfits = [(row.row, why) for row, current in filled if (why := _misfit(column, row, current))]
        is_in_use = any(each.get(column) for _, current in services for each in current.checks)
        is_meant = any(row.doubts[column].resembles for row, _ in filled) and (
            column in _UNMISTAKABLE or is_in_use or any(_is_recent(entry) for entry, _ in services)
        )
        if misfits and not is_meant:
            ignored.add(column)
            message = f"the whole column is ignored, because this cell is not {option}: {misfits[0][1]}"
            warnings.append(Problem(misfits[0][0], column, f"{message}. {RENAME_COLUMN}"))
            continue
        errors += [Problem(row.row, column, why) for row, _ in filled if (why := row.doubts[column].error)]
        has_path = any(use[0][0] == "$" for row, _ in filled for use in row.options.get(column, ()) if use)
        if column in _EFFECTS and not is_in_use and not has_path:
            message = f"is read as {option}, so {_EFFECTS[column]}. {RENAME_COLUMN}"
            warnings.append(Problem(filled[0][0].row, column, message))
    return ignored


def without(entry: Entry, columns: set[str]) -> Entry:
    """Return an entry as if the file lacked these columns."""
    options = {column: uses for column, uses in entry.options.items() if column not in columns}
    return replace(entry, options=options, also=tuple(without(each, columns) for each in entry.also))


def _is_recent(entry: Entry) -> bool:
    """Whether 0.9.0 would have refused these rows."""
    return bool(entry.also or (entry.url and target_of(entry.url).scheme not in SCHEMES_9))


def _misfit(column: str, row: Entry, current: Follower) -> str:
    """Return why a filled cell is probably not the option, or ""."""
    resembles, error = row.doubts[column]
    if not resembles:
        return f"write {AMBIGUOUS_COLUMNS[column].form}"
    if error or row.has_invalid_url:
        return error
    if not (url := row.url if "url" in row.fields else current.url):
        return "it requires a URL"
    if column.upper() not in TYPES[scheme := target_of(url).scheme].options:
        return f"{scheme}:// does not support it"
    if column == "peers" and not row.options.get("fresh", any(each["fresh"] for each in current.checks)):
        return "it requires a value in the column fresh"
    return ""
