"""The values that were last set by a form or a command, which a fleet file must not revert unnoticed.

The table follows the audit trail, so every command that audits a change is covered. Unlike the trail, it
never drops an entry. It has at most one Edit for each field of a follower or an owner.

An owner's replaced accounts are recorded too, unless an undo has replaced them: a file with such an account
may be an old copy.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS
from super_node.runtime.rules import Rules


class EditSubject(StrEnum):
    """Whose field was edited. The values are stored."""

    FOLLOWER = "follower"
    OWNER = "owner"

    def id_in(self, entry: AuditEntry | ListedAuditEntry) -> str:
        """Return the id of this kind of subject in an audit entry."""
        return (entry.owner if self == EditSubject.OWNER else entry.follower) or ""


# The values of Edit.field that are not the name of an attribute.
ENROLLED = "enrolled"
RETIRED = "retired"
ADDRESS = "address"
FORMER_ACCOUNTS = "former_accounts"

MAX_FORMER_VALUES = 8


def _edited_field(attribute: str) -> str:
    """Return the Edit.field of an attribute. The postal address is edited as a whole."""
    return ADDRESS if attribute in ADDRESS_LENGTHS else attribute


# The subject and the field that each action of the audit trail changes.
CHANGED_FIELDS: dict[str, tuple[EditSubject, str]] = {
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

    def note(self, entry: AuditEntry, rules: int) -> None:
        """Record a change from a form or a command. A sheet's change of the field removes the record.

        An undo is neither: the corrected file that follows an undone sheet must apply."""
        if entry.action == AuditAction.OWNER_REMOVE:
            self.forget(EditSubject.OWNER, entry.owner or "")

        if rules >= Rules.OUTSIDE_EDITS:
            self._note_field(entry, is_edit=entry.act_kind != ActKind.SHEET)
            self._note_former_account(entry)
        elif entry.action != AuditAction.PARDON:
            self._note_field(entry, is_edit=entry.in_browser)

    def catch_up(self, trail: Sequence[AuditEntry]) -> None:
        """Add what Rules.OUTSIDE_EDITS would have recorded. Before the first act, a sheet's entry looks like
        a command's."""
        latest: dict[tuple[EditSubject, str, str], AuditEntry] = {}
        has_acts = False
        for entry in trail:
            has_acts = has_acts or bool(entry.act)
            self._note_former_account(entry)
            if has_acts and (changed := _changed(entry)):
                latest[changed] = entry

        for entry in latest.values():
            if entry.act_kind != ActKind.SHEET and not entry.in_browser:
                self._note_field(entry, is_edit=True)

    def _note_field(self, entry: AuditEntry, *, is_edit: bool) -> None:
        changed = _changed(entry)
        if changed is None:
            return

        kind, subject_id, field = changed
        edits = {edit.field: edit for edit in self.of(kind, subject_id)}
        replaced = edits.pop(field, None)

        if entry.in_browser and entry.action in (AuditAction.ADD, AuditAction.OWNER_ADD):
            entered = [_edited_field(attribute) for attribute in msgspec.json.decode(entry.new)]
            edits = {name: Edit(name, entry.user, entry.at) for name in (field, *entered)}
        elif is_edit and (entry.in_browser or replaced or not _is_first_value(entry)):
            former = list(replaced.former if replaced else ())
            if field in ("name", "owner"):  # the first value stays, because a file has set it
                unset = subject_id if field == "name" else ""
                former[MAX_FORMER_VALUES - 1 :] = [msgspec.json.decode(entry.old) or unset]
            edits[field] = Edit(field, entry.user, entry.at, tuple(former))

        self._put(kind, subject_id, edits)

    def _note_former_account(self, entry: AuditEntry) -> None:
        if entry.action != AuditAction.OWNER_ACCOUNT or entry.act_kind == ActKind.UNDO:
            return
        if not (account := msgspec.json.decode(entry.old)):
            return

        owner_id = entry.owner or ""
        edits = {edit.field: edit for edit in self.of(EditSubject.OWNER, owner_id)}
        earlier = edits.pop(FORMER_ACCOUNTS).former if FORMER_ACCOUNTS in edits else ()
        former = [other for other in earlier if other != account] + [account]
        edits[FORMER_ACCOUNTS] = Edit(
            FORMER_ACCOUNTS, entry.user, entry.at, tuple(former[-MAX_FORMER_VALUES:])
        )
        self._put(EditSubject.OWNER, owner_id, edits)

    def _put(self, kind: EditSubject, subject_id: str, edits: dict[str, Edit]) -> None:
        if edits:
            self.by_subject[f"{kind} {subject_id}"] = tuple(edits.values())
        else:
            self.forget(kind, subject_id)


def _changed(entry: AuditEntry) -> tuple[EditSubject, str, str] | None:
    """Return the kind and id of the subject that an entry has changed, and the field. None for an undo."""
    action = entry.action
    if action == AuditAction.PARDON and msgspec.json.decode(entry.old) == RETIRED:
        action = AuditAction.ENROLL
    if action not in CHANGED_FIELDS or entry.act_kind == ActKind.UNDO:
        return None

    kind, field = CHANGED_FIELDS[action]
    return kind, kind.id_in(entry), field


def _is_first_value(entry: AuditEntry) -> bool:
    """Return whether an entry adds an owner or a first check. A file may take those over from a script, and
    cannot empty the account or the URL unnoticed anyway."""
    is_first_check = entry.action == AuditAction.CHECK and msgspec.json.decode(entry.old) is None
    return is_first_check or entry.action == AuditAction.OWNER_ADD
