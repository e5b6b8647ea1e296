"""The values that were last set in a browser form, which a fleet file must not revert unnoticed.

The table follows the audit trail, so every command that audits a change is covered. Unlike the trail, it
never drops an entry. It has at most one Edit for each field of a follower or an owner.
"""

from __future__ import annotations

from enum import StrEnum

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS


class EditSubject(StrEnum):
    """Whose field was edited. The values are stored."""

    FOLLOWER = "follower"
    OWNER = "owner"


# The values of Edit.field that are not the name of an attribute.
ENROLLED = "enrolled"
RETIRED = "retired"
ADDRESS = "address"

MAX_FORMER_NAMES = 8


def _edited_field(attribute: str) -> str:
    """Return the Edit.field of an attribute. The postal address is edited as a whole."""
    return ADDRESS if attribute in ADDRESS_LENGTHS else attribute


# The subject and the field that each action of the audit trail changes.
_CHANGED: dict[str, tuple[EditSubject, str]] = {
    AuditAction.NAME: (EditSubject.FOLLOWER, "name"),
    AuditAction.GROUP: (EditSubject.FOLLOWER, "group"),
    AuditAction.OWNER: (EditSubject.FOLLOWER, "owner"),
    AuditAction.WEIGHT: (EditSubject.FOLLOWER, "weight"),
    AuditAction.CHECK: (EditSubject.FOLLOWER, "check"),
    AuditAction.ADD: (EditSubject.FOLLOWER, ENROLLED),
    AuditAction.ENROLL: (EditSubject.FOLLOWER, ENROLLED),
    AuditAction.RETIRE: (EditSubject.FOLLOWER, RETIRED),
    AuditAction.OWNER_ADD: (EditSubject.OWNER, "name"),
    **{field.action: (EditSubject.OWNER, _edited_field(field.value)) for field in OwnerField},
}


class Edits:
    """by_subject: the edits of each follower and owner that has any, by its kind and id."""

    def __init__(self) -> None:
        self.by_subject: dict[str, tuple[Edit, ...]] = {}

    def of(self, kind: EditSubject, subject_id: str) -> tuple[Edit, ...]:
        """Return the edits of a follower or an owner."""
        return self.by_subject.get(f"{kind} {subject_id}", ())

    def forget(self, kind: EditSubject, subject_id: str) -> None:
        """Remove all edits of a follower or an owner."""
        self.by_subject.pop(f"{kind} {subject_id}", None)

    def keep_only(self, kind: EditSubject, subject_id: str, field: str) -> None:
        """Remove the edits of all other fields."""
        kept = tuple(edit for edit in self.of(kind, subject_id) if edit.field == field)
        self.forget(kind, subject_id)
        if kept:
            self.by_subject[f"{kind} {subject_id}"] = kept

    def note(self, entry: AuditEntry) -> None:
        """Record a change from a browser form. Any other change of the field removes the record.

        An undo is neither: the file that follows an undone sheet must apply."""
        if entry.action == AuditAction.OWNER_REMOVE:
            self.forget(EditSubject.OWNER, entry.owner or "")
        if entry.action not in _CHANGED or entry.act_kind == ActKind.UNDO:
            return

        kind, field = _CHANGED[entry.action]
        subject_id = (entry.owner if kind == EditSubject.OWNER else entry.follower) or ""
        edits = {edit.field: edit for edit in self.of(kind, subject_id)}
        replaced = edits.pop(field, None)

        if entry.in_browser and entry.action in (AuditAction.ADD, AuditAction.OWNER_ADD):
            entered = [_edited_field(attribute) for attribute in msgspec.json.decode(entry.new)]
            edits = {name: Edit(name, entry.user, entry.at) for name in (field, *entered)}
        elif entry.in_browser:
            former = list(replaced.former if replaced else ())
            if field in ("name", "owner"):  # the first value stays, because a file has set it
                unset = subject_id if field == "name" else ""
                former[MAX_FORMER_NAMES - 1 :] = [msgspec.json.decode(entry.old) or unset]
            edits[field] = Edit(field, entry.user, entry.at, tuple(former))

        if edits:
            self.by_subject[f"{kind} {subject_id}"] = tuple(edits.values())
        else:
            self.forget(kind, subject_id)
