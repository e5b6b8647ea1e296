"""Prints who gains and who loses by a change."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from super_node.cli.output import print_json, print_table
from super_node.operations.corrections import Outlook
from super_node.operations.effects import Preview
from super_node.pay.currency_units import display
from super_node.runtime.formatting import printable

_HEAD = ("owner", "before", "after", "change")


def add_dry_run(parser: argparse.ArgumentParser) -> None:
    """Add --dry-run."""
    parser.add_argument(
        "--dry-run", action="store_true", help="print who gains and loses, and change nothing"
    )


def print_previews(previews: Sequence[Preview]) -> None:
    """Print a table for each period."""
    for preview in previews:
        total = display(preview.after, preview.currency)
        print(f"{preview.title}: {total} in all, {display(preview.before)} before")

        rows = []
        for effect in preview.owners:
            amounts = (effect.before or "0", effect.after, effect.change)
            rows.append((effect.name, *map(display, amounts)))
        print_table(_HEAD, rows, right=_HEAD[1:])
        print()


def print_outcome(options: argparse.Namespace, record_id: str, outlook: Outlook, applied: str = "") -> None:
    """Print the result of a command with an ID, --dry-run and --json. applied: its last line."""
    previews = outlook.previews
    warnings = outlook.warnings
    for warning in warnings:
        print(printable(f"warning: {warning}"), file=sys.stderr)
    if options.json:
        print_json(
            {
                "id": record_id,
                "applied": not options.dry_run,
                "effects": previews or [],
                "warnings": warnings,
            }
        )
        return
    print_previews(previews or [])
    if previews == []:
        print("No amount changes in any period that has a pay plan, if there is no further downtime.")
    print("Dry run, nothing changed." if options.dry_run else applied)
