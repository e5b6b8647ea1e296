"""Decides which stored check of a follower each of its rows continues.

A row inherits the secrets of that check, and the options for which the file has no column. Rows are paired by
their content and never by their order, so that a sheet can be sorted.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.measurement.check_types import TYPES, Check, Endpoint
from super_node.operations.fleet.sheet import SheetEntry, as_bytes
from super_node.operations.fleet.sheet_cells import OPTION_COLUMNS, UNCHANGED, Options, Values, options_of


class StoredCheck(NamedTuple):
    """A check in the cluster. `endpoint` has empty secrets, and `digest` stands for the real ones."""

    position: int
    endpoint: Endpoint
    options: Options
    digest: str | None


class Pair(NamedTuple):
    """A row and its stored check, if any. is_guess: an equally good pairing would inherit other values."""

    row: SheetEntry
    stored: StoredCheck | None
    is_guess: bool = False


def stored_checks(follower: ListedFollower) -> list[StoredCheck]:
    """Return a follower's checks."""
    check = current_check(follower)
    if check is None:
        return []

    endpoints = check.endpoints
    digests = follower.check_secrets or [follower.secrets] * len(endpoints)
    return [
        StoredCheck(position, endpoint, options_of(endpoint), digests[position])
        for position, endpoint in enumerate(endpoints)
    ]


def current_check(follower: ListedFollower) -> Check | None:
    """Return a follower's check with empty secrets; None if the follower sends its own reports."""
    if follower.check is None:
        return None
    return Check.from_shown(follower.check.as_dict())


def pair(rows: Sequence[SheetEntry], stored: Sequence[StoredCheck]) -> list[Pair]:
    """Return a pair for each row, in the order of the stored checks. New checks come last."""
    if len(rows) == len(stored) == 1 and rows[0].position is None:
        return [Pair(rows[0], stored[0])]

    scores = {}
    for index, row in enumerate(rows):
        for check in stored:
            if row.position in (None, check.position):
                scores[index, check.position] = _similarity(row, check)

    pairs = [Pair(row, None) for row in rows]
    while scores:
        best_index, best_position = max(scores, key=scores.__getitem__)
        best_score = scores[best_index, best_position]
        ties = [key for key, score in scores.items() if score == best_score]
        tied_rows = [rows[index] for index, position in ties if position == best_position]
        tied_checks = [stored[position] for index, position in ties if index == best_index]

        row = rows[best_index]
        check = stored[best_position]
        pairs[best_index] = Pair(row, check, _is_guess(row, check, tied_rows, tied_checks))

        for index, position in list(scores):
            if index == best_index or position == best_position:
                del scores[index, position]

    return sorted(pairs, key=lambda paired: paired.stored.position if paired.stored else len(stored))


def _is_guess(
    row: SheetEntry, check: StoredCheck, tied_rows: list[SheetEntry], tied_checks: list[StoredCheck]
) -> bool:
    """Return whether the row would inherit other values in an equally good pairing.

    tied_rows: the rows that fit the check best. tied_checks: the checks that fit the row best."""
    inherited = _inherited(row, check)
    inherited_options, _ = inherited
    if len(tied_rows) > len(tied_checks) and inherited_options:
        return True  # one of these rows inherits nothing
    if len(tied_rows) == len(tied_checks) and all(_is_like(row, other) for other in tied_rows):
        return False  # the rows are interchangeable
    return any(_inherited(row, other) != inherited for other in tied_checks)


def differing(row: SheetEntry, stored: StoredCheck) -> list[str]:
    """Return the row's option columns that differ from a stored check, apart from header values."""
    return [
        column
        for column, uses in row.options_for(stored.endpoint.target.scheme).items()
        if uses != (old := stored.options.get(column, [])) and _parsed(column, uses) != _parsed(column, old)
    ]


def _parsed(column: str, uses: list[Values]) -> list[object]:
    if column in ("header", "send"):
        return [values[0] for values in uses]
    parse = OPTION_COLUMNS[column].parse
    return list(filter(None, (parse(column.upper(), *map(as_bytes, values)) for values in uses)))


def _similarity(row: SheetEntry, stored: StoredCheck) -> tuple[int, ...]:
    """Return a score that is higher the better a row fits a stored check. Earlier elements matter more."""
    old = stored.endpoint.target
    new = Endpoint(row.url).target
    columns = differing(row, stored)

    has_credentials = row.keeps_credentials or bool(row.bare_check and row.bare_check.credentials)
    had_credentials = stored.endpoint.credentials is not None
    differences = len(columns)
    if has_credentials != had_credentials:
        differences += 1

    return (
        new == old,
        new[:3] == old[:3],
        TYPES[new.scheme].module == TYPES[old.scheme].module,
        "connect" not in columns,
        -differences,
        new.host == old.host,
        new.path == old.path,
        row.url == stored.endpoint.url,
    )


def _is_like(row: SheetEntry, other: SheetEntry) -> bool:
    return (row.url, row.options) == (other.url, other.options)


def _inherited(row: SheetEntry, stored: StoredCheck) -> tuple[Options, str | None]:
    options = {column: uses for column, uses in stored.options.items() if column not in row.options}
    headers = (options | row.options).get("header", [])
    keeps = row.keeps_credentials or row.keeps_url or any(value == UNCHANGED for _, value in headers)
    return options, stored.digest if keeps else None
