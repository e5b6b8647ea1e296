"""Protects an undo from the unchanged file whose changes it has undone.

The ledger records no edit for an undo, because a corrected file must apply, and repeats all changes of the
wrong file that were right. Only a file that takes back the whole of an undo conflicts with it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.edits import CHANGED_FIELDS, EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.enrollment.terms import audited
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.roster import Roster
from super_node.runtime.asking import Asker, NoPermissionError

_Subject = tuple[EditSubject, str]
_FIELDS = CHANGED_FIELDS | {AuditAction.OWNER_REMOVE: (EditSubject.OWNER, "removed")}
_OPPOSITES = {AuditAction.RETIRE: AuditAction.ENROLL, AuditAction.OWNER_REMOVE: AuditAction.OWNER_ADD}


def with_undos(
    cluster: Asker, roster: Roster, plan: FleetPlan, advance: Callable[[int], None]
) -> Roster | None:
    """Return a copy of the roster with an edit for each value of an undo that the plan takes back as a whole.

    Return None if there is no such undo. `advance` counts entries. Raises ClusterError."""
    if all(change.action == ChangeAction.ADD for change in plan.changes):
        return None

    changes = {(change.kind, change.id): change for change in plan.changes}
    taken_back = []
    for entries in _standing_undos(cluster, advance):
        if all(_takes_back(changes.get(_subject_of(entry)), entry, roster) for entry in entries):
            taken_back += entries
    if not taken_back:
        return None

    protected = replace(roster, followers=dict(roster.followers), owners=dict(roster.owners))
    for entry in taken_back:
        _add_edit(protected, entry)
    return protected


def _standing_undos(cluster: Asker, advance: Callable[[int], None]) -> list[list[ListedAuditEntry]]:
    """Return the entries of each undo, without those whose field was changed again."""
    undos = defaultdict(list)
    seen = set()
    with suppress(NoPermissionError):
        for page in LedgerClient(cluster).fleet.audit_pages():
            for entry in page.entries:
                if entry.action not in _FIELDS:
                    continue
                field = (_subject_of(entry), _OPPOSITES.get(entry.action, entry.action))
                if field not in seen and entry.act_kind == ActKind.UNDO:
                    undos[entry.act].append(entry)
                seen.add(field)
            advance(len(page.entries))
    return list(undos.values())


def _subject_of(entry: ListedAuditEntry) -> _Subject:
    kind, _ = _FIELDS[entry.action]
    return kind, kind.id_in(entry)


def _takes_back(change: FleetChange | None, entry: ListedAuditEntry, roster: Roster) -> bool:
    """Return whether a change sets the value that an entry has replaced."""
    if change is None:
        return False

    match entry.action:
        case AuditAction.RETIRE:  # a retired service and a removed owner keep the wrong file's values
            return change.action == ChangeAction.ENROLL and not change.fields
        case AuditAction.OWNER_REMOVE:
            details = {field: new or "" for field, (_, new) in change.fields.items()}
            added = replace(ListedOwner(change.id), **details)
            return all(field.of(added) == field.of(roster.owners[change.id]) for field in OwnerField)
        case AuditAction.ENROLL:
            return change.action == ChangeAction.RETIRE
        case AuditAction.OWNER:
            return change.terms.owner == (entry.old or "")
        case AuditAction.CHECK if entry.old:
            any_secrets = {"secrets_index": 0}
            return bool(change.check and audited(change.check) | any_secrets == entry.old | any_secrets)
        case AuditAction.CHECK:
            return "url" in change.fields and change.check is None
        case AuditAction.OWNER_ADDRESS:
            return any(part in change.fields for part in entry.old or entry.new)

    _, field = _FIELDS[entry.action]
    return field in change.fields and change.fields[field][1] == entry.old


def _add_edit(roster: Roster, entry: ListedAuditEntry) -> None:
    kind, subject_id = _subject_of(entry)
    _, field = _FIELDS[entry.action]
    former = (entry.old,) if entry.action == AuditAction.OWNER_ACCOUNT and entry.old else ()
    edit = Edit(field, entry.user, entry.at, former)
    if kind == EditSubject.OWNER:
        owner = roster.owners[subject_id]
        roster.owners[subject_id] = replace(owner, edits_if_any=(edit, *owner.edits))
    else:
        service = roster.followers[subject_id]
        roster.followers[subject_id] = replace(service, edits_if_any=(edit, *service.edits))
