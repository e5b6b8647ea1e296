"""Prints a plan and its problems, for people or as JSON. Users' text never controls the terminal."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, TextIO

from super_node.cli.fleet.effects import print_previews
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.operations.fleet.check_change import COUNT
from super_node.operations.fleet.conflicts import Conflict
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.sheet import SheetProblem
from super_node.runtime.formatting import printable, utc_minute
from super_node.runtime.wording import user_label

ON_A_TERMINAL = 20  # lines of a section
_ACCOUNTS, _TRANSFERS = "! Changed payment accounts", "! Transfers to another owner"
_RENAMED_OWNERS = "! Renamed owners (they keep their services' history)"
_RENAMED = "Renamed services (they keep their id, history and balance)"
_MISSING = "Missing from the file (they stay enrolled; --prune retires them)"
_LOSING_CHECKS = "Retired services that lose their check, to make room for new checks"
_CHECK_COUNTS = "! Number of checks (rows with the same name are one service, which is paid once)"
_TITLES: dict[tuple[EditSubject, ChangeAction], str] = {
    (EditSubject.OWNER, ChangeAction.ADD): "New owners",
    (EditSubject.FOLLOWER, ChangeAction.ADD): "New services",
    (EditSubject.OWNER, ChangeAction.CHANGE): "Changed owners",
    (EditSubject.FOLLOWER, ChangeAction.CHANGE): "! Changed services (weights, groups and checks decide pay)",
    (EditSubject.FOLLOWER, ChangeAction.ENROLL): "! Retired services that are enrolled again",
    (EditSubject.FOLLOWER, ChangeAction.RETIRE): "! Services to retire",
    (EditSubject.FOLLOWER, ChangeAction.REMOVE_CHECK): _LOSING_CHECKS,
}
_OWN_SECTIONS: dict[tuple[EditSubject, str], str] = {
    (EditSubject.FOLLOWER, "name"): _RENAMED,
    (EditSubject.FOLLOWER, COUNT): _CHECK_COUNTS,
    (EditSubject.OWNER, OwnerField.NAME): _RENAMED_OWNERS,
    (EditSubject.FOLLOWER, "owner"): _TRANSFERS,
    (EditSubject.OWNER, OwnerField.EMAIL): "! Changed e-mail addresses",
    (EditSubject.OWNER, OwnerField.HOLDER): "! Changed account holders",
    (EditSubject.OWNER, OwnerField.ACCOUNT): _ACCOUNTS,
}
_ORDER = (*_TITLES.values(), _MISSING, *_OWN_SECTIONS.values())  # what moves money is nearest to the prompt


def print_plan(plan: FleetPlan, *, prune: bool) -> None:
    """Print the changes in sections. "!" marks those that change an existing owner's pay or account.

    On a terminal, long sections are cut, except the marked sections of a single field."""
    sections = defaultdict(list)
    for change in plan.changes:
        for title, line in _lines(change):
            sections[title].append(line)
    if not prune:
        sections[_MISSING] = [_label(each.name, each.id) for each in plan.missing]
    for title in filter(sections.get, _ORDER):
        lines = [f"  {each}" for each in sections[title]]
        print(f"{title}: {len(lines):,}")
        is_whole = title.startswith("!") and title in _OWN_SECTIONS.values()
        _write(lines, sys.stdout, len(lines) if is_whole else ON_A_TERMINAL)
        print()
    if plan.not_undoable:
        print("If you undo this file later:")
        _write([f"  {sentence}" for sentence in plan.not_undoable], sys.stdout, len(plan.not_undoable))
        print()
    print_previews(plan.previews)
    sys.stdout.flush()


def _lines(change: FleetChange) -> Iterator[tuple[str, str]]:
    """Yield the lines that describe a change, each with the title of its section."""
    label = _label(change.name, change.id)
    details = []
    for column, (old, new) in change.fields.items():
        step = f"{old or '(none)'} -> {new or '(none)'}"
        if change.action == ChangeAction.ADD and column != COUNT:
            if column != "name":
                details.append(f"{column} {new}")
        elif title := _OWN_SECTIONS.get((change.kind, column)):
            yield title, f"{step} [{change.id}]" if column == "name" else f"{label}: {step}"
        else:
            details.append(f"{column} changed (not shown)" if old == new else f"{column} {step}")
    if (change.kind, change.action) == (EditSubject.FOLLOWER, ChangeAction.ADD) and change.check is None:
        details.append("self-reporting")
    if details or change.action != ChangeAction.CHANGE:
        yield _TITLES[change.kind, change.action], f"{label}: {', '.join(details)}" if details else label


def _label(name: str, its_id: str) -> str:
    return name if name == its_id else f"{name} [{its_id}]"


def conflict_problem(conflict: Conflict, *, is_decided: bool) -> SheetProblem:
    """Return the error or warning for a value that differs from a change made elsewhere."""
    steps = "; ".join(
        f"{column} {now or '(none)'}, but the file has {wanted or '(none)'}"
        for column, (now, wanted) in conflict.fields.items()
    )
    outcome = "Update the file, or add --browser-changes with keep or overwrite"
    if is_decided:
        outcome = f"The change is {'kept' if conflict.is_kept else 'overwritten'}"
    who = f"{user_label(conflict.edit.user)} changed {conflict.name!r} on {utc_minute(conflict.edit.at)}"
    return SheetProblem(conflict.row, None, f"{who}: {steps}. {outcome}")


def print_problems(prefix: str, problems: Sequence[SheetProblem], headers: Mapping[str, str]) -> None:
    """Print a line for each problem on standard error. A column is named as the file names it."""
    lines = []
    for row, column, message in problems:
        place = [f"row {row}"] * bool(row) + [f"column {headers.get(column or '', column)}"] * bool(column)
        lines.append(": ".join(filter(None, (prefix, ", ".join(place), message))))
    _write(lines, sys.stderr, 5 * ON_A_TERMINAL)


def _write(lines: Sequence[str], file: TextIO, most: int) -> None:
    if file.isatty() and len(lines) > most + 1:
        lines = [
            *lines[:most],
            f"  … and {len(lines) - most:,} more; redirect the output or use --json to see all",
        ]
    file.writelines(f"{printable(each)}\n" for each in lines)


def as_json(plan: FleetPlan, variables: Iterable[str], *, applied: bool) -> dict[str, Any]:
    """Return what --json prints."""
    changes = [
        {
            "kind": change.kind,
            "action": change.action,
            "id": change.id,
            "name": change.name,
            "row": change.row,
            "fields": {
                column: {"old": None if change.action == ChangeAction.ADD else old, "new": new}
                for column, (old, new) in change.fields.items()
            },
        }
        for change in ([] if plan.errors else plan.changes)
    ]
    return {
        "applied": applied,
        "changes": changes,
        "effects": plan.previews,
        "not_undoable": plan.not_undoable,
        "unchanged": plan.unchanged,
        "missing": [{"id": each.id, "name": each.name} for each in plan.missing],
        "variables": sorted(variables),
        "errors": [each._asdict() for each in plan.errors],
        "warnings": [each._asdict() for each in plan.warnings],
    }
