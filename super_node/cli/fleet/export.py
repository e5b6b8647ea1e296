"""`super-node fleet export [FILE]`: writes the enrolled followers as a file that applies without a change."""

from __future__ import annotations

import argparse
import csv
import io
import sys
from collections import Counter
from pathlib import Path
from typing import Any

import yaml

from super_node.cli.output import failed, progress_bar
from super_node.cli.private_files import write_private
from super_node.database.xlsx import to_xlsx
from super_node.operations.fleet.cells import (
    COLUMNS,
    OPTION_COLUMNS,
    UNCHANGED,
    encode,
    join_option,
    options_of,
)
from super_node.operations.fleet.roster import RETRY_S, Follower, Owner, Roster, folded, read_roster
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import counted
from super_node.tables.reader import protect

Cells = dict[str, str | int]
_DUMPER: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet export`."""
    parser.description = (
        "Write the enrolled followers and their owners as a fleet file. Header values and the credentials in "
        "URLs are written as `${unchanged}`."
    )
    text = "the file to write, ending in .csv, .xlsx or .yaml (default: CSV on standard output)"
    parser.add_argument("file", type=_target, nargs="?", metavar="FILE", help=text)
    parser.add_argument("--force", action="store_true", help="overwrite FILE if it exists")


def _target(text: str) -> Path:
    if Path(text).suffix.lower() not in _WRITERS:
        raise argparse.ArgumentTypeError(f"the name must end in one of {', '.join(_WRITERS)}")
    return Path(text)


def run(options: argparse.Namespace) -> int:
    """Write the file, and return the exit code. Raises ClusterError and ConfigError."""
    path: Path | None = options.file
    with connect(client_settings(options.config), RETRY_S) as cluster, progress_bar() as (stage, advance):
        stage("reading the fleet", None)
        roster = read_roster(cluster, advance)
        stage("writing", None)
        content = export(roster, path.suffix.lower() if path else ".csv")
    if path is None:
        sys.stdout.buffer.write(content)
        return 0
    try:
        if path.exists() and not options.force:
            return failed("fleet export", f"{path} exists: give another name, or add --force to overwrite it")
        # Without a byte order mark, Excel reads a CSV file in the system's legacy encoding.
        needs_mark = path.suffix.lower() == ".csv" and not content.isascii()
        # Half a file, applied with --prune, would retire the other half of the fleet.
        write_private(path, b"\xef\xbb\xbf" * needs_mark + content)
    except OSError as error:
        return failed("fleet export", f"cannot write {path}: {error.strerror or error}")
    print(
        f"Wrote {counted(sum(not each.retired for each in roster.followers.values()), 'follower')} to {path}."
    )
    return 0


def export(roster: Roster, suffix: str) -> bytes:
    """Return the content of a fleet file with this suffix.

    An owner's id is written only if its name does not identify it. So a transfer is an edit of the owner's
    own cells, and a forgotten id cannot turn it into a rename of the former owner."""
    names = Counter(folded(each.name) for each in roster.owners.values())
    rows = []
    for follower in roster.followers.values():
        if not follower.retired:
            owner = roster.owner_of(follower) or Owner("")
            rows.append(_cells(follower, owner, owner.id if names[folded(owner.name)] > 1 else ""))
    optional = {"owner id"} | (OPTION_COLUMNS.keys() if _WRITERS[suffix] is _yaml else set())
    head = [column for column in COLUMNS if column not in optional or any(row.get(column) for row in rows)]
    return _WRITERS[suffix](head, [[row.get(column, "") for column in head] for row in rows])


def _cells(follower: Follower, owner: Owner, owner_id: str) -> Cells:
    check = follower.check or {}
    scheme, slashes, rest = follower.url.partition("//")
    rest += "#" * rest.endswith(" ")  # the ledger strips spaces first, and then the fragment
    url = scheme + slashes + (f"{UNCHANGED}@" if check.get("credentials") else "") + encode("url", rest)
    texts = {"name": follower.name, "owner": owner.name, "group": follower.group}
    cells: Cells = {column: encode(column, text) for column, text in texts.items()}
    cells |= {"url": url, "email": owner.email, "account": owner.account, "weight": follower.weight}
    cells |= {"id": follower.id, "owner id": owner_id}
    for column, uses in options_of(check).items():
        value = check[OPTION_COLUMNS[column].field]
        cells[column] = value if isinstance(value, int) else join_option(column, uses)
    return cells


def _csv(head: list[str], rows: list[list[str | int]]) -> bytes:
    protected = ([protect(each) if isinstance(each, str) else each for each in row] for row in rows)
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows([head, *protected])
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
    document = {"followers": [dict(zip(head, row, strict=True)) for row in rows]}
    text: str = yaml.dump(document, Dumper=_DUMPER, allow_unicode=True, sort_keys=False, width=10_000)
    return text.encode()


_WRITERS = {".csv": _csv, ".xlsx": _xlsx, ".yaml": _yaml, ".yml": _yaml}
