"""Finds the values of a fleet file that would replace a change made in a browser form.

A file does not say how old it is, so every such value is a conflict. ledger/enrollment/edits.py records the
changes. A health check counts as one value, and so does a postal address.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.operations.fleet.check_change import Fields


class Conflict(NamedTuple):
    """fields: the cluster's value and the file's value, by column, without secrets."""

    kind: EditSubject
    id: str
    name: str
    row: int | None
    edit: Edit
    fields: Fields
    is_kept: bool = True

    @property
    def key(self) -> str:
        """Identifies the edit, so that a decision about it does not apply to a later edit."""
        return f"{self.kind}/{self.id}/{self.edit.field}/{self.edit.at}"


Overwrite = Callable[[Conflict], bool]  # whether the file's value wins


def keep_all(_conflict: Conflict) -> bool:
    """Overwrite nothing."""
    return False


class Conflicts:
    """Decides the conflicts of one plan, and appends them to `conflicts`."""

    def __init__(self, conflicts: list[Conflict], overwrite: Overwrite) -> None:
        self._conflicts = conflicts
        self._overwrite = overwrite

    def keeps(
        self, current: ListedFollower | ListedOwner, field: str, row: int | None, fields: Fields
    ) -> bool:
        """Return whether the plan must leave out these changes to a field."""
        edit = next((edit for edit in current.edits if edit.field == field), None)
        if edit is None or not fields:
            return False
        kind = EditSubject.OWNER if isinstance(current, ListedOwner) else EditSubject.FOLLOWER
        conflict = Conflict(kind, current.id, current.name, row, edit, fields)
        is_kept = not self._overwrite(conflict)
        self._conflicts.append(conflict._replace(is_kept=is_kept))
        return is_kept


def replaced(current: ListedFollower | ListedOwner, field: str) -> tuple[str, ...]:
    """Return the names or the owner ids that were replaced in a browser."""
    former_values: list[str] = []
    for edit in current.edits:
        if edit.field == field:
            former_values += edit.former
    return tuple(former_values)
