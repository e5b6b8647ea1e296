"""Reads the address file, a CSV file that maps followers to notification addresses.

    follower,address,daily
    (operator),ops@example.org,
    (mail server),mailtos://user:secret@example.org,
    gateway-*,jsons://example.net/hook,yes

Error messages never quote a cell, because any cell might hold a misplaced address with a password.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from notify.delivery import AddressError, service_for
from settings import decode_text

OPERATOR, MAIL_SERVER = "(operator)", "(mail server)"
_COLUMNS = ("follower", "address")
_SEPARATORS = ",;\t|"
_NAMES = re.compile(r"[A-Za-z0-9_.:*?-]{1,64}")
_DAILY = {
    **dict.fromkeys(("yes", "y", "true", "1", "x", "daily", "on"), True),
    **dict.fromkeys(("no", "n", "false", "0", "", "-", "off"), False),
}


class Row(NamedTuple):
    """A row of the file. `followers` is a name, a pattern with * and ?, OPERATOR or MAIL_SERVER."""

    line: int
    followers: str
    address: str
    daily: bool


class Addresses:
    """The file's content: the `operators`' addresses, the owners' `rows`, and `skipped` line numbers."""

    def __init__(self, rows: Sequence[Row] = ()) -> None:
        self.skipped = [row.line for row in rows if not row.address]
        rows = [row for row in rows if row.address]
        self.operators = list(dict.fromkeys(row.address for row in rows if row.followers == OPERATOR))
        self.mail_server = next((row.address for row in rows if row.followers == MAIL_SERVER), None)
        self.rows = [row for row in rows if row.followers not in (OPERATOR, MAIL_SERVER)]
        self._named: dict[str, list[Row]] = {}
        self._patterns: list[Row] = []
        for row in self.rows:
            if "*" in row.followers or "?" in row.followers:
                self._patterns.append(row)
            else:
                self._named.setdefault(row.followers, []).append(row)

    def rows_of(self, follower: str) -> list[Row]:
        """All that fit."""
        fitting = [row for row in self._patterns if fnmatchcase(follower, row.followers)]
        return self._named.get(follower, []) + fitting

    def of(self, follower: str, own: str, own_daily: bool = False) -> dict[str, bool]:
        """A follower's addresses, and whether each wants a daily summary. own: that of FOLLOWER NOTIFY."""
        found = {own: own_daily} if own else {}
        for row in self.rows_of(follower):
            found[row.address] = row.daily or found.get(row.address, False)
        return found


def read_addresses(path: Path) -> Addresses:
    """Raises AddressError, which names the file and the line."""
    try:
        content = path.read_bytes()
        if content.startswith(b"PK"):
            raise AddressError("is a spreadsheet's own format: save it as CSV")
        rows = list(_rows(decode_text(content)))
        found = Addresses(rows)
        for row in sorted(rows, key=lambda row: row.followers != MAIL_SERVER):
            if row.address:
                _check(row, found.mail_server)
    except OSError as problem:
        raise AddressError(f"{path}: cannot read it: {problem.strerror}") from None
    except csv.Error as problem:
        raise AddressError(f"{path}: is no CSV file: {problem}") from None
    except AddressError as problem:
        raise AddressError(f"{path}: {problem}") from None
    return found


def _check(row: Row, mail_server: str | None) -> None:
    try:
        if row.followers != MAIL_SERVER:
            service_for(row.address, mail_server)
        elif row.address != mail_server:
            raise AddressError("there can be one mail server only")
        elif not row.address.lower().startswith(("mailto://", "mailtos://")):
            raise AddressError("the mail server wants a URL such as mailtos://user:secret@example.org")
        else:
            service_for("somebody@example.org", mail_server)
    except AddressError as problem:
        raise AddressError(f"line {row.line}: {problem}") from None


def _rows(text: str) -> Iterator[Row]:
    for separator in _SEPARATORS:
        reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, skipinitialspace=True)
        head = next(
            filter(set(_COLUMNS).issubset, ([cell.strip().lower() for cell in row] for row in reader)), []
        )
        if head:
            break
    else:
        raise AddressError(f"has no row that names the columns {' and '.join(_COLUMNS)}")
    if twice := [name for name in (*_COLUMNS, "daily") if head.count(name) > 1]:
        raise AddressError(f"has two columns named {twice[0]}: keep one. A second address takes a second row")
    last = reader.line_num
    for cells in reader:
        line, last = last + 1, reader.line_num
        if any(_holds_a_row(cell, separator, head.index("address")) for cell in cells):
            raise AddressError(f"line {line}: a quote is not closed, and hides the rows after it")
        cells = [cell.strip() for cell in cells]
        named = dict(zip(head, cells, strict=False))
        if not any(cells) or [cell.lower() for cell in cells] == head:
            continue
        if (named.get("follower") or named.get("address") or cells[0]).startswith("#"):
            continue
        if any(cells[len(head) :]):
            problem = f"has more cells than there are columns: put an address with {separator!r} in quotes"
            raise AddressError(f"line {line}: {problem}")
        yield _row(line, named)


def _holds_a_row(cell: str, separator: str, column: int) -> bool:
    """Whether a later line of the cell has an address where rows have theirs."""
    lines = (line.split(separator) for line in cell.splitlines()[1:])
    return any(re.search("@|://", each[column]) for each in lines if len(each) > max(column, 1))


def _row(line: int, cells: dict[str, str]) -> Row:
    followers = cells.get("follower", "").removeprefix("'")  # as in spreadsheets: this is no number
    daily = _DAILY.get(cells.get("daily", "").lower())
    if followers.lower() in (OPERATOR, MAIL_SERVER):
        followers = followers.lower()
    elif not _NAMES.fullmatch(followers):
        wanted = f"a follower's name, a pattern with * and ?, {OPERATOR} or {MAIL_SERVER}"
        raise AddressError(f"line {line}: the column follower wants {wanted}")
    if daily is None:
        raise AddressError(f"line {line}: the column daily wants yes, no or nothing")
    if daily and followers in (OPERATOR, MAIL_SERVER):
        raise AddressError(f"line {line}: a daily summary is of followers: add a row with the pattern *")
    return Row(line, followers, cells.get("address", ""), daily)
