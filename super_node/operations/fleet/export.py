"""Writes the enrolled followers as a fleet file that applies without a change."""

from __future__ import annotations

import codecs
import csv
import io
from collections import Counter
from itertools import chain
from typing import Any

import yaml

from super_node.database.xlsx import to_xlsx
from super_node.operations.fleet.cells import (
    COLUMNS,
    OPTION_COLUMNS,
    PAYEE_COLUMNS,
    UNCHANGED,
    encode,
    join_option,
    options_of,
)
from super_node.operations.fleet.roster import Follower, Owner, Roster, folded
from super_node.tables.reader import protect

Cells = dict[str, str | int]
_DUMPER: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


def export_file(roster: Roster, suffix: str) -> bytes:
    """Return what `export` does, for a file that a spreadsheet may open."""
    content = export(roster, suffix)
    # Without a byte order mark, Excel reads a CSV file in the system's legacy encoding.
    return codecs.BOM_UTF8 + content if suffix == ".csv" and not content.isascii() else content


def export(roster: Roster, suffix: str) -> bytes:
    """Return the content of a fleet file with one of the SUFFIXES.

    An owner's id is written only if their name is not unique. So a transfer is an edit of the owner's
    own cells, and a forgotten id cannot turn it into a rename of the former owner."""
    names = Counter(folded(each.name) for each in roster.owners.values())
    rows = []
    for follower in roster.followers.values():
        if not follower.retired:
            owner = roster.owner_of(follower) or Owner("")
            rows.append(cells_of(follower, owner, owner.id if names[folded(owner.name)] > 1 else ""))
    optional = {"owner id", *PAYEE_COLUMNS} | (OPTION_COLUMNS.keys() if _WRITERS[suffix] is _yaml else set())
    head = [column for column in COLUMNS if column not in optional or any(row.get(column) for row in rows)]
    return _WRITERS[suffix](head, [[row.get(column, "") for column in head] for row in rows])


def example_file() -> bytes:
    """Return a CSV file that shows the usual columns."""
    head = ["name", "url", "owner", "email", "account", "group", "weight"]
    ann = ["Ann Meyer", "ann@example.org", "DE89 3704 0044 0532 0130 00"]
    rows: list[list[str | int]] = [
        ["Town Hall roof", "https://hall.example.org/health", *ann, "North", 2],
        ["Library", "https://library.example.org/", *ann, "North", 1],
        ["Harbor mast", "tcp://harbor.example.org:22", "Bob Novak", "bob@example.org", "", "South", 1],
    ]
    return as_csv(head, rows)


def cells_of(follower: Follower, owner: Owner, owner_id: str = "") -> Cells:
    """Return a follower's row by column, without the options that its check lacks."""
    check = follower.check or {}
    scheme, slashes, rest = follower.url.partition("//")
    rest += "#" * rest.endswith(" ")  # the ledger strips spaces first, and then the fragment
    url = scheme + slashes + (f"{UNCHANGED}@" if check.get("credentials") else "") + encode("url", rest)
    texts = {"name": follower.name, "owner": owner.name, "group": follower.group}
    texts |= {column: getattr(owner, field) for column, field in PAYEE_COLUMNS.items()}
    cells: Cells = {column: encode(column, text) for column, text in texts.items()}
    cells |= {"url": url, "email": owner.email, "account": owner.account, "weight": follower.weight}
    cells |= {"id": follower.id, "owner id": owner_id}
    for column, uses in options_of(check).items():
        value = check[OPTION_COLUMNS[column].field]
        cells[column] = value if isinstance(value, int) else join_option(column, uses)
    return cells


def as_csv(head: list[str], rows: list[list[str | int]]) -> bytes:
    """Return a CSV file in which a spreadsheet reads no text as a formula."""
    protected = ([protect(each) if isinstance(each, str) else each for each in row] for row in rows)
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows(chain([head], protected))  # a list would hold the GIL
    return text.getvalue().encode()


def _xlsx(head: list[str], rows: list[list[str | int]]) -> bytes:
    """Its cells are typed as text, so only an apostrophe that the reader would remove needs protection."""
    file = io.BytesIO()
    cells = (
        [protect(each) if isinstance(each, str) and each[:1] == "'" else each for each in row] for row in rows
    )
    to_xlsx(file, "fleet", head, cells)
    return file.getvalue()


def _yaml(head: list[str], rows: list[list[str | int]]) -> bytes:
    """Each follower is dumped by itself, because libyaml holds the GIL for a whole document."""
    items = ([dict(zip(head, row, strict=True))] for row in rows)
    texts = (yaml.dump(it, Dumper=_DUMPER, allow_unicode=True, sort_keys=False, width=10_000) for it in items)
    return f"followers:\n{''.join(texts)}".encode() if rows else b"followers: []\n"


_WRITERS = {".csv": as_csv, ".xlsx": _xlsx, ".yaml": _yaml, ".yml": _yaml}
SUFFIXES = tuple(_WRITERS)
