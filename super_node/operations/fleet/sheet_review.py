"""Arranges a plan for a person who must approve it: what affects money comes first. No line has a secret."""

from __future__ import annotations

import codecs
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.operations.fleet.check_change import COUNT, Fields
from super_node.operations.fleet.export import as_csv
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.sheet import follower_noun
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import moment_label

_MISSING = "missing"
# By the kind of the subject, and the action or the changed field.
_TITLES: dict[tuple[EditSubject, str], str] = {
    (EditSubject.OWNER, OwnerField.ACCOUNT): "Changed payment accounts",
    (EditSubject.FOLLOWER, ChangeAction.RETIRE): "Services to retire",
    (EditSubject.FOLLOWER, "owner"): "Transfers to another owner",
    (EditSubject.OWNER, OwnerField.EMAIL): "Changed email addresses",
    (EditSubject.OWNER, OwnerField.HOLDER): "Changed account holders",
    (EditSubject.OWNER, OwnerField.NAME): "Renamed owners",
    (EditSubject.FOLLOWER, COUNT): (
        "Number of checks: rows with the same name are one service, which is paid once"
    ),
    (EditSubject.OWNER, ChangeAction.ADD): "New owners",
    (EditSubject.FOLLOWER, ChangeAction.ADD): "New services",
    (EditSubject.FOLLOWER, ChangeAction.ENROLL): "Retired services to enroll again",
    (EditSubject.FOLLOWER, ChangeAction.CHANGE): "Changed services",
    (EditSubject.OWNER, ChangeAction.CHANGE): "Changed owners",
    (EditSubject.FOLLOWER, ChangeAction.REMOVE_CHECK): (
        "Retired services that lose their check, to make room for new checks"
    ),
    (EditSubject.FOLLOWER, _MISSING): "Services that are missing from the sheet and stay enrolled",
}
# The sections that can change an existing owner's pay, or who receives it.
_MARKED_PARTS: dict[EditSubject, tuple[str, ...]] = {
    EditSubject.OWNER: (OwnerField.ACCOUNT, OwnerField.HOLDER, OwnerField.EMAIL, OwnerField.NAME),
    EditSubject.FOLLOWER: ("owner", COUNT, ChangeAction.RETIRE, ChangeAction.ENROLL, ChangeAction.CHANGE),
}
MARKED_TITLES = {title for (kind, part), title in _TITLES.items() if part in _MARKED_PARTS[kind]}


class ReviewLine(NamedTuple):
    """A service or an owner in a section. is_new: its fields have no old values."""

    name: str
    row: int | None
    fields: Fields
    is_new: bool = False


def sections_of(plan: FleetPlan, *, prune: bool) -> dict[str, list[ReviewLine]]:
    """Return the lines of each section that has any, by its title."""
    sections: dict[tuple[EditSubject, str], list[ReviewLine]] = {key: [] for key in _TITLES}
    for change in plan.changes:
        for key, fields in _parts(change):
            is_new = key == ChangeAction.ADD
            sections[change.kind, key].append(ReviewLine(change.name, change.row, fields, is_new))

    if not prune:
        missing_lines = [ReviewLine(follower.name, None, {}) for follower in plan.missing]
        sections[EditSubject.FOLLOWER, _MISSING] = missing_lines

    return {_TITLES[key]: lines for key, lines in sections.items() if lines}


def _parts(change: FleetChange) -> Iterator[tuple[str, Fields]]:
    if change.action == ChangeAction.ADD:
        yield (
            ChangeAction.ADD,
            {field: (None, new) for field, (_, new) in change.fields.items() if field not in ("name", COUNT)},
        )
        if COUNT in change.fields:
            yield COUNT, {COUNT: change.fields[COUNT]}
        return
    rest = dict(change.fields)
    for field in change.fields:
        if (change.kind, field) in _TITLES:
            yield field, {field: rest.pop(field)}
    if rest or change.action != ChangeAction.CHANGE:
        yield change.action, rest


def summary(plan: FleetPlan, *, prune: bool) -> str:
    """Return the plan in one line, such as "3 followers added, 1 owner changed, 20 unchanged"."""
    counts = Counter((change.kind, change.action) for change in plan.changes)
    verbs = {
        ChangeAction.ADD: "added",
        ChangeAction.CHANGE: "changed",
        ChangeAction.ENROLL: "enrolled again",
        ChangeAction.RETIRE: "retired",
    }

    parts = []
    for kind, noun in ((EditSubject.FOLLOWER, follower_noun()), (EditSubject.OWNER, "owner")):
        for action, verb in verbs.items():
            if counts[kind, action]:
                parts.append(f"{counted(counts[kind, action], noun)} {verb}")

    parts.append(f"{counted(plan.unchanged, follower_noun())} unchanged")
    if plan.missing and not prune:
        parts.append(f"{len(plan.missing):,} missing from the file")
    return ", ".join(parts)


def review_file(plan: FleetPlan, *, prune: bool) -> bytes:
    """Return all problems, conflicts and changes as a CSV file for a spreadsheet."""
    rows: list[list[str | int]] = []
    for title, problems in (("Error", plan.errors), ("Warning", plan.warnings)):
        for problem in problems:
            row_number = problem.row or ""
            column = problem.column or ""
            rows.append([title, row_number, "", column, "", "", problem.message])

    def add(title: str, line: ReviewLine, note: str = "") -> None:
        fields = line.fields or {"": ("", "")}  # a line without fields still gets a row
        for field, (old, new) in fields.items():
            rows.append([title, line.row or "", line.name, field, old or "", new or "", note])

    for conflict in plan.conflicts:
        outcome = "kept" if conflict.is_kept else "overwritten"
        line = ReviewLine(conflict.name, conflict.row, conflict.fields)
        note = f"{conflict.edit.user}, {moment_label(conflict.edit.at)}"
        add(f"Changed elsewhere, {outcome}", line, note)

    if not plan.errors:
        for title, lines in sections_of(plan, prune=prune).items():
            for line in lines:
                add(title, line)

    return codecs.BOM_UTF8 + as_csv(["section", "row", "name", "column", "now", "in the sheet", "note"], rows)
