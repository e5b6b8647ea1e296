"""`super-node fleet undo [SHEET]`: undoes a sheet, as the page's Undo does."""

from __future__ import annotations

import argparse
import secrets
from collections.abc import Sequence
from typing import Any

from super_node.cli.fleet.effects import add_dry_run, print_previews
from super_node.cli.options import add_json
from super_node.cli.output import ended_by_sigterm, failed, print_json, print_table, step_bar
from super_node.cli.payouts.common import DeclinedError, confirm, warn
from super_node.operations.acts import Act, RecentActs, find_act, latest_sheet
from super_node.operations.corrections import Outlook
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.operations.undo_acts import WRONG_SHEET, ActUndo
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import Asker, BatchAsker
from super_node.runtime.formatting import printable, utc_minute
from super_node.runtime.wording import user_label

_OTHERS = "`fleet undo --list` lists the sheets that can be undone"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet undo`."""
    parser.description = (
        "Undo a sheet from `fleet apply` or from the browser. The command prints what it restores and "
        "what stays, and asks before it changes anything. Running it again finishes an interrupted run."
    )
    which = parser.add_mutually_exclusive_group()
    which.add_argument(
        "sheet",
        nargs="?",
        type=int,
        metavar="SHEET",
        help="the number of a sheet (default: the latest sheet)",
    )
    which.add_argument("--list", action="store_true", help="list the sheets that can be undone")
    parser.add_argument(
        "--reason",
        default=WRONG_SHEET,
        metavar="TEXT",
        help="the reason, which owners can see (default: %(default)s)",
    )
    add_dry_run(parser)
    parser.add_argument("--yes", action="store_true", help="do not ask; required without a terminal")
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Undo or list. Raises ClusterError and ConfigError."""
    with ended_by_sigterm(), connect(client_settings(options.config), RETRY_S) as cluster:
        if options.list:
            _print_list(_undoable_sheets(cluster), as_json=options.json)
            return 0
        try:
            return _undo(cluster, options)
        except DeclinedError as error:
            return failed("fleet undo", f"nothing was changed, because {error}")


def _undo(cluster: BatchAsker, options: argparse.Namespace) -> int:
    sheet = _find_sheet(cluster, options.sheet)
    with step_bar() as bar:
        undo = ActUndo(cluster, read_roster(cluster), sheet.entries)
        outlook = undo.preview(bar)
    if not options.json:
        _print_preview(sheet, undo, outlook)
    for warning in outlook.warnings:
        warn(warning)

    if undo.is_empty and not undo.is_whole:
        return failed("fleet undo", f"the rest of sheet {sheet.number} cannot be undone: {_OTHERS}")

    applies = not (options.dry_run or undo.is_empty)
    if applies:
        confirm(f"Undo sheet {sheet.number}?", is_answered=options.yes)
        if not options.yes and ActUndo(cluster, read_roster(cluster), sheet.entries).lines != undo.lines:
            raise DeclinedError("the fleet has changed since the preview: run the command again")
        _apply(cluster, sheet, undo, options.reason)

    if options.json:
        result = {
            "applied": applies,
            "complete": undo.is_whole,
            "restored": [line.text for line in undo.lines],
            "effects": outlook.previews or [],
            "warnings": outlook.warnings,
        }
        print_json(_as_json(sheet) | result)
    elif undo.is_empty:
        print(f"No changes: the sheet is undone already, or later changes have replaced it. {_OTHERS}.")
    elif applies:
        print(f"Sheet {sheet.number} is undone{'' if undo.is_whole else ' in part: see the warnings'}.")
    else:
        print("Dry run, nothing changed.")
    return 0


def _apply(cluster: BatchAsker, sheet: Act, undo: ActUndo, reason: str) -> None:
    try:
        with step_bar() as bar:
            undo.apply(cluster, f"undo-{secrets.token_hex(6)}", reason, bar)
    except ClusterError as error:
        resume = f"the sheet may be partly undone: `fleet undo {sheet.number}` finishes it"
        raise ClusterError(f"{error}; {resume}") from error


def _undoable_sheets(cluster: Asker) -> list[Act]:
    return [act for act in RecentActs(cluster).undoable() if act.is_sheet]


def _find_sheet(cluster: Asker, number: int | None) -> Act:
    if number is None:
        number = latest_sheet(cluster)  # even if it is undone, so that a repeated command undoes no other
    if number is None:
        raise ClusterError("the audit trail has no sheet to undo")

    act = find_act(cluster, number)
    if act is None or not act.is_sheet:
        raise ClusterError(f"there is no sheet {number}: {_OTHERS}")
    return act


def _print_preview(sheet: Act, undo: ActUndo, outlook: Outlook) -> None:
    first = sheet.entries[0]
    print(
        printable(
            f"Sheet {sheet.number}, by {user_label(first.user)} on {utc_minute(first.at)}: {sheet.summary}"
        )
    )
    if not undo.is_empty:
        print("\nThe undo restores:")
    for line in undo.lines:
        print(printable(f"  {line.text}"))
    print()
    print_previews(outlook.previews or [])


def _print_list(sheets: Sequence[Act], *, as_json: bool) -> None:
    if as_json:
        print_json({"sheets": [_as_json(sheet) for sheet in sheets]})
        return

    rows = []
    for sheet in sheets:
        first = sheet.entries[0]
        rows.append((str(sheet.number), utc_minute(first.at), first.user, sheet.summary))
    print_table(("sheet", "applied", "user", "changes"), rows)


def _as_json(sheet: Act) -> dict[str, Any]:
    first = sheet.entries[0]
    return {"sheet": sheet.number, "at": first.at, "user": first.user, "summary": sheet.summary}
