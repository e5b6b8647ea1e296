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
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.measurement.check_types import SECRET_PART
from super_node.operations.fleet.owner_columns import OPTIONAL_COLUMNS, OWNER_COLUMNS
from super_node.operations.fleet.pairing import stored_checks
from super_node.operations.fleet.roster import Roster, folded
from super_node.operations.fleet.sheet_cells import (
    AMBIGUOUS_COLUMNS,
    COLUMNS,
    OPTION_COLUMNS,
    UNCHANGED,
    encode,
    join_option,
    quoted,
    resembles_option,
)
from super_node.operations.fleet.yaml_table import LISTS
from super_node.tables.reader import protect

Cells = dict[str, str | int]
_VERBATIM = (OwnerField.EMAIL, OwnerField.ACCOUNT)
_DUMPER: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


def export_file(roster: Roster, suffix: str) -> bytes:
    """Return what `export` does, for a file that a spreadsheet may open."""
    content = export(roster, suffix)
    # Without a byte order mark, Excel reads a CSV file in the system's legacy encoding.
    return codecs.BOM_UTF8 + content if suffix == ".csv" and not content.isascii() else content


def export(roster: Roster, suffix: str) -> bytes:
    """Return the content of a fleet file with one of the SUFFIXES.

    An owner's id is written only if their name is not unique. So a transfer is an edit of the owner's
    own cells, and a forgotten id cannot turn it into a rename of the former owner.
    Each check has a row with all cells of its follower, so that any row can be deleted."""
    write = _WRITERS[suffix]
    rows = _rows(roster)

    optional = {"owner id", *OPTIONAL_COLUMNS}
    optional.update(OPTION_COLUMNS if write is _yaml else AMBIGUOUS_COLUMNS)
    head = [column for column in COLUMNS if column not in optional or any(row.get(column) for row in rows)]
    return write(head, [[row.get(column, "") for column in head] for row in rows])


def _rows(roster: Roster) -> list[Cells]:
    """Return a row for each check, and for each follower without a check."""
    name_counts = Counter(folded(owner.name) for owner in roster.current_owners())
    cells_by_owner: dict[str, Cells] = {}

    rows = []
    for follower in roster.select():
        if follower.owner not in cells_by_owner:
            owner = roster.owner_of(follower) or ListedOwner("")
            owner_id = owner.id if name_counts[folded(owner.name)] > 1 else ""
            cells_by_owner[follower.owner] = {**owner_cells(owner), "owner id": owner_id}

        cells = follower_cells(follower) | cells_by_owner[follower.owner]
        rows += [cells | check for check in check_cells(follower, for_file=True)] or [cells]
    return rows


def follower_cells(follower: ListedFollower) -> Cells:
    """Return a follower's cells by column, without those of its owner and its checks."""
    return {
        "name": encode("name", follower.name),
        "group": encode("group", follower.group),
        "weight": follower.weight,
        "id": follower.id,
    }


def owner_cells(owner: ListedOwner) -> dict[str, str]:
    """Return the cell of each of the OWNER_COLUMNS."""
    cells = {}
    for column, field in OWNER_COLUMNS.items():
        value = field.of(owner)
        cells[column] = value if field in _VERBATIM else encode(column, value)
    return cells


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


def check_cells(follower: ListedFollower, *, for_file: bool = False) -> list[Cells]:
    """Return the filled cells of each check. for_file: quote an option that would be taken for other data."""
    rows = []
    for stored in stored_checks(follower):
        endpoint = stored.endpoint
        scheme, slashes, rest = endpoint.url.partition("//")
        if rest.endswith(" "):
            rest += "#"  # the ledger strips spaces first, and then the fragment
        credentials = "" if endpoint.credentials is None else f"{UNCHANGED}@"
        parts = [rest] if endpoint.secret_url is None else rest.split(SECRET_PART)
        encoded = UNCHANGED.join(encode("url", part) for part in parts)
        cells: Cells = {"url": scheme + slashes + credentials + encoded}

        for column, uses in stored.options.items():
            value = getattr(endpoint, OPTION_COLUMNS[column].field)
            cell = join_option(column, uses)
            if for_file and column in AMBIGUOUS_COLUMNS and not resembles_option(column, cell):
                arguments = list(uses[0])
                arguments[0] = quoted(arguments[0])
                cell = " ".join(arguments)
            cells[column] = value if type(value) is int else cell
        rows.append(cells)
    return rows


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
    to_xlsx(file, "fleet", head, cells, thousands=False)
    return file.getvalue()


def _yaml(head: list[str], rows: list[list[str | int]]) -> bytes:
    """Each follower is dumped by itself, because libyaml holds the GIL for a whole document."""
    items = ([dict(map(_yaml_item, head, row, strict=False))] for row in rows)
    texts = (yaml.dump(it, Dumper=_DUMPER, allow_unicode=True, sort_keys=False, width=10_000) for it in items)
    return f"followers:\n{''.join(texts)}".encode() if rows else b"followers: []\n"


def _yaml_item(column: str, cell: str | int) -> tuple[str, object]:
    return column, str(cell).split("\n") if column in LISTS and "\n" in str(cell) else cell


_WRITERS = {".csv": as_csv, ".xlsx": _xlsx, ".yaml": _yaml, ".yml": _yaml}
SUFFIXES = tuple(_WRITERS)
