"""Decides whether each of the AMBIGUOUS_COLUMNS is a check option, or holds the operator's own data.

A column is read, ignored or refused as a whole. Under one of the EXPLICIT_NAMES it is always read. A column
is ignored if no cell resembles the option. It is refused if some cell does not fit, and nothing else in the
file suggests that the option is meant. In a column that is read, an invalid cell is an error.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from msgspec.structs import replace

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.measurement.check_replies import EndpointReply
from super_node.ledger.measurement.check_types import TYPES, target_of
from super_node.operations.fleet.sheet import SheetEntry, SheetProblem
from super_node.operations.fleet.sheet_cells import AMBIGUOUS_COLUMNS, EXPLICIT_NAMES, RENAME_COLUMN

_UNMISTAKABLE = ("age", "pin")  # other data does not resemble a JSONPath or a digest
_USUAL_SCHEMES = ("http", "https", "tcp")
_EFFECTS = {  # of the options that other data can be valid for
    "connect": "probes go to this address in place of the URL's host",
    "insecure": "the certificate is not verified",
}
_STORED_OPTIONS: dict[str, Callable[[EndpointReply], object]] = {
    "peers": lambda check: check.peers,
    "age": lambda check: check.age,
    "connect": lambda check: check.connect,
    "pin": lambda check: check.pin,
    "insecure": lambda check: check.insecure,
}

Services = Sequence[tuple[SheetEntry, ListedFollower]]


def ignored_options(
    services: Services, explicit: Collection[str], errors: list[SheetProblem], warnings: list[SheetProblem]
) -> set[str]:
    """Return the AMBIGUOUS_COLUMNS to ignore, and append the errors and warnings of every such column."""
    doubtful_rows = []
    for entry, current in services:
        doubtful_rows += [(row, current) for row in entry.rows if row.doubts]

    ignored = set()
    for column in AMBIGUOUS_COLUMNS:
        filled = [(row, current) for row, current in doubtful_rows if column in row.doubts]
        if not filled:
            continue

        is_in_use = any(_has(column, current) for _, current in services)
        if column not in explicit and (problem := _why_ignored(column, filled, services, is_in_use)):
            ignored.add(column)
            if any(row.doubts[column].resembles for row, _ in filled):
                errors.append(problem)
            else:
                warnings.append(problem._replace(message=f"is ignored, and {problem.message}"))
            continue

        for row, _ in filled:
            if error := row.doubts[column].error:
                errors.append(SheetProblem(row.row, column, error))

        has_path = any(_has_json_path(row, column) for row, _ in filled)
        if column in (*_EFFECTS, "age") and not (is_in_use or has_path or column in explicit):
            first_row, _ = filled[0]
            if column == "age":  # prose such as "about 5m" is a valid path and duration
                errors.append(_in_doubt(first_row, column, "no path begins with $"))
            else:
                message = f"is read as the check option {column.upper()}, so {_EFFECTS[column]}"
                warnings.append(SheetProblem(first_row.row, column, f"{message}. {RENAME_COLUMN}"))
    return ignored


def _has_json_path(row: SheetEntry, column: str) -> bool:
    """Return whether a use of the option in this column begins with a JSONPath."""
    return any(values[0][0] == "$" for values in row.options.get(column, ()) if values)


def _why_ignored(column: str, filled: Services, services: Services, is_in_use: bool) -> SheetProblem | None:
    values = [(row, current) for row, current in filled if not row.doubts[column].is_placeholder]
    is_meant = any(row.doubts[column].resembles for row, _ in values) and (
        column in _UNMISTAKABLE or is_in_use or any(_has_advanced_checks(entry) for entry, _ in services)
    )
    for row, current in () if is_meant else values or filled:
        if why := _misfit(column, row, current):
            return _in_doubt(row, column, f"this cell is not the check option {column.upper()}: {why}")
    return None


def _in_doubt(row: SheetEntry, column: str, why: str) -> SheetProblem:
    fix = f"{RENAME_COLUMN}; otherwise name it {EXPLICIT_NAMES[column]!r}"
    return SheetProblem(row.row, column, f"may have other data, because {why}. {fix}")


def _has(column: str, follower: ListedFollower) -> bool:
    """Return whether a follower uses the option in one of the AMBIGUOUS_COLUMNS."""
    return any(map(_STORED_OPTIONS[column], follower.checks))


def without(entry: SheetEntry, columns: set[str]) -> SheetEntry:
    """Return an entry as if the file lacked these columns."""
    return replace(
        entry,
        fields={column: value for column, value in entry.fields.items() if column not in columns},
        options={column: uses for column, uses in entry.options.items() if column not in columns},
        also=tuple(without(row, columns) for row in entry.also),
    )


def _has_advanced_checks(entry: SheetEntry) -> bool:
    """Whether a service has several checks, or an unusual type of check. Its author knows the options."""
    return bool(entry.also or (entry.url and target_of(entry.url).scheme not in _USUAL_SCHEMES))


def _misfit(column: str, row: SheetEntry, current: ListedFollower) -> str:
    """Return why a filled cell is probably not the option, or ""."""
    resembles, error, _ = row.doubts[column]
    if not resembles:
        return f"write {AMBIGUOUS_COLUMNS[column].form}"
    if error or row.has_invalid_url:
        return error
    if not (url := row.url if "url" in row.fields else current.url):
        return "it requires a URL"
    if column.upper() not in TYPES[scheme := target_of(url).scheme].options:
        return f"{scheme}:// does not support it"
    if column == "peers" and not row.options.get("fresh", any(check.fresh for check in current.checks)):
        return "it requires a value in the column fresh"
    return ""
