"""Reads the list that `payout NAME` wrote with --csv, --json or --xlsx.

The list may since have been saved from a spreadsheet, which tables/ handles, and have a total. Spreadsheets
alter names in CSV files: 0042 becomes 42, and 1e5 becomes 1E+05. A name that may have been altered is
rejected, unless it is prefixed with '. Names in JSON, and text in the xlsx file of `payout`, are not altered.
"""

from __future__ import annotations

import logging
import re
from collections import Counter
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from cli.output import printable
from commands import RefusedError
from ledger import arguments
from settings import decode_text
from tables.numbers import number_reader
from tables.reader import WHOLE_LEDGER, Row, Table, TableError, parse_table, read_file

logger = logging.getLogger(__name__)

_COLUMNS = {"follower": (), "points": ()}
_CURE = "take the file as `payout` wrote it"
# What spreadsheets make of a name: a number, a time, a date or #NAME?. No other name becomes one like w-1.
_MADE_BY_SPREADSHEETS = re.compile(r"[\d#+.-]|[^\W\d]{3,4}\.?[- ]\d\d?\Z")
_NUMBER = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?", re.ASCII)  # which it would write another way
# What people call a row with the sum of all others.
_SUM = re.compile(r"((total|sum|gesamt|somme|suma)\w*)?", re.IGNORECASE)


class PaidListError(Exception):
    """The list cannot be used. The message names the file, the line and the fix."""


class PaidList(NamedTuple):
    """A payout, and what each follower got."""

    payout: str
    claims: Sequence[tuple[str, int]]


def read_paid_list(given: str, known: Collection[str]) -> PaidList:
    """given: FILE, or NAME=FILE. known: all followers of the ledger. Raises PaidListError."""
    name, equals, path = given.partition("=")
    if not equals or Path(given).exists():
        name, path = "", given
    try:
        return _read(Path(path), name, known)
    except (PaidListError, RefusedError) as problem:
        raise PaidListError(f"{path}: {str(problem).removeprefix('ERR ')}") from problem
    except TableError as problem:
        raise PaidListError("\n".join(f"{path}: {each}" for each in problem.problems)) from problem


def _read(path: Path, name: str, known: Collection[str]) -> PaidList:
    content = read_file(path, WHOLE_LEDGER)
    is_json = decode_text(content[:4096]).lstrip().startswith("{")
    told, table = _json(decode_text(content)) if is_json else _table(path, content)
    if not (name or told):
        raise PaidListError(f"does not tell the payout's name: say --paid NAME={path}")
    if name and told and name != told:
        raise PaidListError(f"is the list of payout {told}, not of {name}")
    payout = arguments.claim_id((name or told).encode("utf-8", "replace"), "payout")
    claims = _claims(table, known)
    doubted = [row for row in table.rows[: len(claims)] if not told or "follower" in row.values]
    _check_names(doubted, {follower for follower, _ in claims}, known)
    twice = [follower for follower, count in Counter(name for name, _ in claims).items() if count > 1]
    if twice:
        raise PaidListError(f"{twice[0]} stands there twice: {_CURE}")
    return PaidList(payout, claims)


def _json(text: str) -> tuple[str, Table]:
    """Returns the payout's name, and its claims as a table."""
    try:
        told = msgspec.json.decode(text, type=_Printed)
    except (msgspec.MsgspecError, RecursionError) as problem:
        raise PaidListError(f"is not what `payout NAME --json` prints: {problem}") from problem
    _check_state(told.state)
    cells = ({"follower": each.follower, "points": str(each.points)} for each in told.claims)
    return told.payout, Table({}, [], [Row(line, each) for line, each in enumerate(cells, 2)])


class _PrintedClaim(msgspec.Struct):
    follower: str
    points: int


class _Printed(msgspec.Struct):
    payout: str
    claims: list[_PrintedClaim]
    state: str = ""


def _table(path: Path, content: bytes) -> tuple[str, Table]:
    """Returns the payout's name, or "" if the file does not have it, and the table."""
    table = parse_table(content, _COLUMNS, _COLUMNS, lenient=True, limits=WHOLE_LEDGER)
    for warning in table.warnings:
        logger.warning("%s: %s", path, printable(warning))
    if table.unknown:
        logger.warning("%s: these columns are ignored: %s", path, printable(", ".join(table.unknown)))
    for what in table.notes:
        _check_state(what.removesuffix(" of payout").removesuffix(" payout"))
    return table.notes.get("payout", ""), table


def _check_state(state: str) -> None:
    if state in ("dry run", "undone"):
        raise PaidListError(f"is of a payout that was not made ({state})")


def _claims(table: Table, known: Collection[str]) -> list[tuple[str, int]]:
    """Returns the follower and the points of each row, except for a last row with the total."""
    points_of = number_reader(table, "points", whole=True)
    found: list[tuple[str, int]] = []
    for row in table.rows:
        name = row.cells["follower"].removeprefix("'")
        got = f"line {row.line}: {printable(name[:64]) or 'nobody'} got {row.cells['points'][:40]!r}, which"
        try:
            points = int(points_of(row))
        except ValueError as problem:
            raise PaidListError(f"{got} {problem}") from problem
        is_total = row is table.rows[-1] and name not in known and _SUM.fullmatch(name)
        if is_total and points == sum(each for _, each in found):
            break
        if not _is_name(name):
            raise PaidListError(f"line {row.line}: {name[:80] or 'nothing'!r} is no follower's name: {_CURE}")
        if not 0 < points <= arguments.MAX_ADJUSTMENT:
            raise PaidListError(f"{got} is not from 1 to {arguments.MAX_ADJUSTMENT:,} points: {_CURE}")
        found.append((name, points))
    return found


def _is_name(text: str) -> bool:
    """Whether a follower can have that name."""
    try:
        arguments.follower_id(text.encode("utf-8", "replace"))
    except RefusedError:
        return False
    return True


def _check_names(rows: Sequence[Row], listed: Collection[str], known: Collection[str]) -> None:
    """Refuses a name that a spreadsheet may have made of another one."""
    unlisted = {_in_spreadsheet(name): name for name in known if name not in listed} if rows else {}
    for row in rows:
        line, name = row.line, row.cells["follower"]
        if "follower" in row.protected or name.startswith("'"):
            continue
        other = unlisted.get(_in_spreadsheet(name))
        if other is not None:
            doubt = f"a spreadsheet may have made {name} of {other}"
        elif name not in known and _MADE_BY_SPREADSHEETS.match(name):
            doubt = f"no follower {name} is known, and a spreadsheet may have changed the name"
        else:
            continue
        raise PaidListError(f"line {line}: {doubt}: correct it, or write '{name} there if it is right")


def _in_spreadsheet(name: str) -> float | str:
    """The same for names that a spreadsheet takes for the same."""
    return float(name) if _NUMBER.fullmatch(name) else name.lower()
