"""Reads the list that `payout NAME` wrote with --csv, --json or --xlsx.

The list may since have been saved from a spreadsheet, with other separators, empty rows, a title or a total.
Spreadsheets alter names in CSV files: 0042 becomes 42, and 1e5 becomes 1E+05. A name that may have been
altered is rejected, unless it is prefixed with '. Names in JSON and xlsx files are not altered.
"""

from __future__ import annotations

import csv
import io
import re
import zipfile
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from commands import RefusedError
from ledger import arguments

_COLUMNS = ("follower", "points")
_SEPARATORS = ",;\t|"
_CURE = "take the file as `payout` wrote it"
# What spreadsheets make of a name: a number, a time, a date or #NAME?. No other name becomes one like w-1.
_MADE_BY_SPREADSHEETS = re.compile(r"[\d#+.-]|[^\W\d]{3,4}\.?[- ]\d\d?\Z")
_NUMBER = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?", re.ASCII)  # which it would write another way
_WHOLE = re.compile(r"(\d+)([.,]0{1,2})?")
# What people call a row with the sum of all others.
_SUM = re.compile(r"((total|sum|gesamt|somme|suma)\w*)?", re.IGNORECASE)
_THOUSANDS = re.compile(r"\d{1,3}(?:([ ,.'’])\d{3})(?:\1\d{3})*")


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
    except OSError as problem:
        raise PaidListError(f"{path}: cannot read it: {problem.strerror or problem}") from problem


def _read(path: Path, name: str, known: Collection[str]) -> PaidList:
    content = path.read_bytes()
    if content.startswith(b"PK"):
        told, rows = _xlsx(content)
    else:
        wide = content.startswith((b"\xff\xfe", b"\xfe\xff"))
        text = content.decode("utf-16" if wide else "utf-8-sig", "replace")
        told, rows = _json(text) if text.lstrip().startswith("{") else ("", _csv(text))
    if not (name or told):
        raise PaidListError(f"does not tell the payout's name: say --paid NAME={path}")
    if name and told and name != told:
        raise PaidListError(f"is the list of payout {told}, not of {name}")
    payout = arguments.claim_id((name or told).encode("utf-8", "replace"), "payout")
    listed = _claims(rows, known)
    if not told:
        _check_names(listed, known)
    claims = [(follower.removeprefix("'"), points) for _, follower, points in listed]
    twice = [follower for follower, count in Counter(name for name, _ in claims).items() if count > 1]
    if twice:
        raise PaidListError(f"{twice[0]} stands there twice: {_CURE}")
    return PaidList(payout, claims)


# --- the three kinds: the payout's name, "" if it does not tell, and its rows


def _json(text: str) -> tuple[str, list[list[Any]]]:
    try:
        told = msgspec.json.decode(text, type=_Printed)
    except msgspec.MsgspecError as problem:
        raise PaidListError(f"is not what `payout NAME --json` prints: {problem}") from problem
    _check_state(told.state)
    return told.payout, [[*_COLUMNS], *([each.follower, each.points] for each in told.claims)]


class _PrintedClaim(msgspec.Struct):
    follower: str
    points: int


class _Printed(msgspec.Struct):
    payout: str
    claims: list[_PrintedClaim]
    state: str = ""


def _xlsx(content: bytes) -> tuple[str, list[list[Any]]]:
    from openpyxl import load_workbook
    from openpyxl.utils.exceptions import InvalidFileException

    try:
        book = load_workbook(io.BytesIO(content), read_only=True, data_only=True)
        table, *others = ([list(row) for row in sheet.iter_rows(values_only=True)] for sheet in book)
    except (InvalidFileException, zipfile.BadZipFile, KeyError, ValueError) as problem:
        raise PaidListError(f"is no spreadsheet that can be read: {problem}") from problem
    notes = {row[0]: row[1] for sheet in others for row in sheet if len(row) > 1}
    for what in notes:
        _check_state(str(what).removesuffix(" of payout").removesuffix(" payout"))
    return str(notes.get("payout") or ""), table


def _check_state(state: str) -> None:
    if state in ("dry run", "undone"):
        raise PaidListError(f"is of a payout that was not made ({state})")


def _csv(text: str) -> list[list[Any]]:
    tables = (list(csv.reader(io.StringIO(text, newline=""), delimiter=each)) for each in _SEPARATORS)
    try:
        return next((rows for rows in tables if any(map(_is_head, rows))), [])
    except csv.Error as problem:
        raise PaidListError(f"is no CSV file ({problem}): {_CURE}") from problem


# --- the rows


def _is_head(row: Iterable[Any]) -> bool:
    return set(_COLUMNS) <= {_text(cell).lower() for cell in row}


def _text(cell: Any) -> str:
    return "" if cell is None else " ".join(str(cell).split())


def _claims(rows: Sequence[Sequence[Any]], known: Collection[str]) -> list[tuple[int, str, int]]:
    """(line, follower, points) of each row below the head."""
    head = next((number for number, row in enumerate(rows) if _is_head(row)), None)
    if head is None:
        raise PaidListError(f"has no columns {' and '.join(_COLUMNS)}: is it the list of a payout?")
    names = [_text(cell).lower() for cell in rows[head]]
    places = [names.index(column) for column in _COLUMNS]
    found: list[tuple[int, str, int]] = []
    filled = [(line, row) for line, row in enumerate(rows[head + 1 :], head + 2) if any(map(_text, row))]
    for line, row in filled:
        follower, points = (row[place] if place < len(row) else None for place in places)
        name, amount = _text(follower), _points(points)
        last = line == filled[-1][0]
        if last and name not in known and _SUM.fullmatch(name) and amount == sum(n for *_, n in found):
            break
        if not isinstance(follower, str) or not _is_name(name.removeprefix("'")):
            raise PaidListError(f"line {line}: {name or 'nothing'!r} is no follower's name: {_CURE}")
        if amount is None or amount > arguments.MAX_ADJUSTMENT:
            raise PaidListError(f"line {line}: {name} got {_text(points)!r}, which is no number of points")
        found.append((line, name, amount))
    return found


def _is_name(text: str) -> bool:
    """Whether a follower can have that name."""
    try:
        arguments.follower_id(text.encode("utf-8", "replace"))
    except RefusedError:
        return False
    return True


def _points(cell: Any) -> int | None:
    """Reads a whole number above 0, with or without separators. None: the cell has none, or could mean two
    numbers, as 5.000 could."""
    text = _text(cell)
    if whole := _WHOLE.fullmatch(text):
        return int(whole[1]) or None
    if _THOUSANDS.fullmatch(text) and not re.fullmatch(r"\d+[.,]000", text):
        return int(re.sub(r"\D", "", text)) or None
    return None


def _check_names(claims: Sequence[tuple[int, str, int]], known: Collection[str]) -> None:
    """Refuses a name in a CSV file that a spreadsheet may have made of another one."""
    listed = {name.removeprefix("'") for _, name, _ in claims}
    unlisted = {_in_spreadsheet(name): name for name in known if name not in listed}
    for line, name, _ in claims:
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
