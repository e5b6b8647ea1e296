"""Reads the address file, a table that maps followers to notification addresses.

    follower,address,daily
    (operator),ops@example.org,
    (mail server),mailtos://user:secret@example.org,
    gateway-*,jsons://example.net/hook,yes

Error messages never quote a cell, because any cell might hold a misplaced address with a password.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from copy import copy
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from super_node.ledger.enrollment.account_syntax import MAIL
from super_node.notify.delivery import AddressError, service_for
from super_node.raft.text.formatting import numbered
from super_node.tables.reader import WHOLE_LEDGER, Table, TableError, read_table

OPERATOR, MAIL_SERVER = "(operator)", "(mail server)"
# Not `url`: in the fleet's file, that column holds the health checks.
_COLUMNS = {
    "follower": ("followers", "id", "follower id"),
    "address": ("addresses", "email", "email address", "mail", "webhook", "recipient"),
    "daily": ("daily summary", "daily report"),
}
_BEFORE_URL = re.compile(r"(?<![\s,;|])[\s,;|]+(?=[A-Za-z][A-Za-z0-9]{1,31}://)")
_NAMES = re.compile(r"[A-Za-z0-9_.:*?-]{1,64}")
_LITERAL = re.compile(r"[^*?]+")
_DAILY = {
    **dict.fromkeys(("yes", "y", "true", "1", "x", "daily", "on"), True),
    **dict.fromkeys(("no", "n", "false", "0", "", "-", "off"), False),
}


class AddressRow(NamedTuple):
    """A row of the file. `followers` is a name, a pattern with * and ?, OPERATOR or MAIL_SERVER."""

    line: int
    followers: str
    address: str
    daily: bool


class _Patterns:
    """Finds the rows with patterns that match a name, without trying all of them.

    Each row is filed under the rarest literal part of its pattern, which a matching name must contain."""

    def __init__(self, rows: Sequence[AddressRow]) -> None:
        parts = [_LITERAL.findall(row.followers) or [""] for row in rows]
        counts = Counter(part for its in parts for part in its)
        self._rows: dict[str, list[AddressRow]] = {}
        for row, its in zip(rows, parts, strict=True):
            self._rows.setdefault(min(its, key=lambda part: (counts[part], -len(part))), []).append(row)
        self._lengths = set(map(len, self._rows))

    def matching(self, name: str) -> list[AddressRow]:
        """Return the rows in the order of the file."""
        parts = {name[at : at + length] for length in self._lengths for at in range(len(name) - length + 1)}
        candidates = (row for part in parts for row in self._rows.get(part, ()))
        return sorted(row for row in candidates if fnmatchcase(name, row.followers))


class Addresses:
    """The file's content: the `operators`' addresses, the owners' `rows`, and `warnings` for the log.

    mail_server: the one to use if no row names one.
    """

    def __init__(self, rows: Sequence[AddressRow] = (), mail_server: str | None = None) -> None:
        skipped = [row.line for row in rows if not row.address]
        self.warnings = [f"skipped {numbered('line', skipped)}: no address"] if skipped else []
        rows = [row for row in rows if row.address]
        self.operators = list(dict.fromkeys(row.address for row in rows if row.followers == OPERATOR))
        self._own_server = next((row.address for row in rows if row.followers == MAIL_SERVER), None)
        self.mail_server = self._own_server or mail_server
        self.has_file_recipients = any(row.followers != MAIL_SERVER for row in rows)
        self.rows = [row for row in rows if row.followers not in (OPERATOR, MAIL_SERVER)]
        self._named: dict[str, list[AddressRow]] = {}
        patterns = []
        for row in self.rows:
            if "*" in row.followers or "?" in row.followers:
                patterns.append(row)
            else:
                self._named.setdefault(row.followers, []).append(row)
        self._patterns = _Patterns(patterns)

    def with_settings(self, operators: Sequence[str], mail_server: str | None) -> Addresses:
        """Return a copy with further operators, and with this mail server unless a row names one."""
        merged = copy(self)
        merged.mail_server = self._own_server or mail_server
        by_mailbox: dict[str, str] = {}
        for each in (*self.operators, *operators):
            by_mailbox.setdefault(each.lower() if MAIL.fullmatch(each) else each, each)
        merged.operators = [*by_mailbox.values()]
        return merged

    def rows_of(self, follower: str) -> list[AddressRow]:
        """Return the rows that match a follower."""
        return self._named.get(follower, []) + self._patterns.matching(follower)

    def of(self, follower: str, own: str, own_daily: bool = False) -> dict[str, bool]:
        """A follower's addresses, and whether each wants a daily summary. own: that of FOLLOWER NOTIFY."""
        found = {own: own_daily} if own else {}
        for row in self.rows_of(follower):
            found[row.address] = row.daily or found.get(row.address, False)
        return found


def read_addresses(path: Path, mail_server: str | None = None, encoding: str | None = None) -> Addresses:
    """Raises AddressError, which names the file and the line. mail_server: that of the settings."""
    try:
        table = read_table(
            path, _COLUMNS, ("follower", "address"), comments=True, limits=WHOLE_LEDGER, encoding=encoding
        )
        warnings = [*table.warnings, *_unknown_columns(table)]
        rows = list(_rows(table))
        found = Addresses(rows, mail_server)
        found.warnings += warnings
        for row in sorted(rows, key=lambda row: row.followers != MAIL_SERVER):
            if row.address:
                _check(row, found.mail_server)
    except TableError as problem:
        raise AddressError(f"{path}: {'; '.join(problem.problems[:5])}") from None
    except AddressError as problem:
        raise AddressError(f"{path}: {problem}") from None
    return found


def check_mail_server(url: str) -> None:
    """Raises AddressError unless email can be sent through this URL. Opens no connection."""
    if not url.lower().startswith(("mailto://", "mailtos://")):
        raise AddressError("the mail server must be a URL such as mailtos://user:secret@example.org")
    service_for("somebody@example.org", url)


def _check(row: AddressRow, mail_server: str | None) -> None:
    try:
        if row.followers != MAIL_SERVER:
            service_for(row.address, mail_server)
        elif row.address != mail_server:
            raise AddressError("only one mail server is allowed")
        else:
            check_mail_server(row.address)
    except AddressError as problem:
        raise AddressError(f"line {row.line}: {problem}") from None


def _unknown_columns(table: Table) -> Iterator[str]:
    """Names a column only if its header consists of words, and so is no misplaced address."""
    for header in table.unknown:
        named = f" {header!r}" if re.fullmatch(r"[\w ()-]{1,30}", header) else ""
        yield f"an unknown column{named} is ignored: the columns are {', '.join(_COLUMNS)}"


def _rows(table: Table) -> Iterator[AddressRow]:
    for row in table.rows:
        followers = row.cells["follower"].removeprefix("'")
        if followers.lower() in (OPERATOR, MAIL_SERVER):
            followers = followers.lower()
        elif not _NAMES.fullmatch(followers):
            wanted = f"a follower's id, a pattern with * and ?, {OPERATOR} or {MAIL_SERVER}"
            raise AddressError(f"line {row.line}: the column follower must be {wanted}")
        daily = _DAILY.get(row.cells.get("daily", "").lower())
        if daily is None:
            raise AddressError(f"line {row.line}: the column daily must be yes, no or empty")
        if daily and followers in (OPERATOR, MAIL_SERVER):
            raise AddressError(
                f"line {row.line}: a daily summary covers followers, not the operator: add a row with the "
                "pattern *"
            )
        for address in _split(row.cells["address"]):
            yield AddressRow(row.line, followers, address, daily)


def _split(cell: str) -> Iterator[str]:
    """Yields the addresses in a cell. A URL can contain commas and email addresses of its own."""
    for piece in _BEFORE_URL.split(cell):
        first, *others = re.split(r"[\s,;|]+", piece.rstrip(",;| "))
        is_webhook = re.fullmatch(r"(?i)https?://[^/?]*/[^?]*", first)
        if (is_webhook or MAIL.fullmatch(first)) and all(map(MAIL.fullmatch, others)):
            yield from (first, *others)
        else:
            yield piece
