"""Finds the values of a fleet file that would replace a change made elsewhere: by a form or a command.

A file does not say how old it is, so every such value is a conflict. ledger/enrollment/edits.py records the
changes. A health check counts as one value, and so does a postal address.

An owner's former accounts are known. So a former account is a conflict even if another file has replaced it,
and an account that the owner has never had is none.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.edits import FORMER_ACCOUNTS, EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_fields import OwnerField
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
        if field == OwnerField.ACCOUNT:
            edit = _account_edit(current, *fields[field])
        else:
            edit = _edit_of(current, field)
        if edit is None or not fields:
            return False

        kind = EditSubject.OWNER if isinstance(current, ListedOwner) else EditSubject.FOLLOWER
        conflict = Conflict(kind, current.id, current.name, row, edit, fields)
        is_kept = not self._overwrite(conflict)
        self._conflicts.append(conflict._replace(is_kept=is_kept))
        return is_kept


def _edit_of(current: ListedFollower | ListedOwner, field: str) -> Edit | None:
    return next((edit for edit in current.edits if edit.field == field), None)


def _account_edit(owner: ListedFollower | ListedOwner, old: str | None, new: str | None) -> Edit | None:
    """Return the change that another account would take back, if there is one."""
    edit = _edit_of(owner, OwnerField.ACCOUNT)
    history = _edit_of(owner, FORMER_ACCOUNTS)
    if history is None or not new:
        return edit

    former = replaced(owner, OwnerField.ACCOUNT) + history.former
    if new.lower() not in map(str.lower, former):
        return None
    return edit or (history if old else None)  # a file may enter an account again that a file has emptied


def replaced(current: ListedFollower | ListedOwner, field: str) -> tuple[str, ...]:
    """Return the former values that the field's Edit has."""
    edit = _edit_of(current, field)
    return edit.former if edit else ()
