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
from super_node.ledger.enrollment.terms import audited
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.roster import Roster
from super_node.runtime.asking import Asker, NoPermissionError

_Subject = tuple[EditSubject, str]


def protect_undos(cluster: Asker, roster: Roster, plan: FleetPlan, advance: Callable[[int], None]) -> bool:
    """Add an edit to the roster for each value of an undo that the plan takes back as a whole.

    Return whether there is such an undo, so that the plan must be made again. `advance` counts entries.
    Raises ClusterError."""
    changes = {
        (change.kind, change.id): change for change in plan.changes if change.action != ChangeAction.ADD
    }
    if not changes:
        return False

    is_taken_back = False
    for entries in _standing_undos(cluster, advance):
        if all(_takes_back(changes.get(_subject_of(entry)), entry) for entry in entries):
            is_taken_back = True
            for entry in entries:
                _add_edit(roster, entry)
    return is_taken_back


def _standing_undos(cluster: Asker, advance: Callable[[int], None]) -> list[list[ListedAuditEntry]]:
    """Return the entries of each undo, without those whose field was changed again."""
    undos = defaultdict(list)
    seen = set()
    with suppress(NoPermissionError):
        for page in LedgerClient(cluster).fleet.audit_pages():
            for entry in page.entries:
                if entry.action not in CHANGED_FIELDS:
                    continue
                is_enrollment = entry.action in (AuditAction.ENROLL, AuditAction.RETIRE)
                field = (_subject_of(entry), AuditAction.ENROLL if is_enrollment else entry.action)
                if field not in seen and entry.act_kind == ActKind.UNDO:
                    undos[entry.act].append(entry)
                seen.add(field)
            advance(len(page.entries))
    return list(undos.values())


def _subject_of(entry: ListedAuditEntry) -> _Subject:
    kind, _ = CHANGED_FIELDS[entry.action]
    return kind, (entry.owner if kind == EditSubject.OWNER else entry.follower) or ""


def _takes_back(change: FleetChange | None, entry: ListedAuditEntry) -> bool:
    """Return whether a change sets the value that an entry has replaced."""
    if change is None:
        return False

    match entry.action:
        case AuditAction.RETIRE:
            return change.action == ChangeAction.ENROLL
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

    _, field = CHANGED_FIELDS[entry.action]
    return field in change.fields and change.fields[field][1] == entry.old


def _add_edit(roster: Roster, entry: ListedAuditEntry) -> None:
    kind, subject_id = _subject_of(entry)
    _, field = CHANGED_FIELDS[entry.action]
    edit = Edit(field, entry.user, entry.at)
    if kind == EditSubject.OWNER:
        owner = roster.owners[subject_id]
        roster.owners[subject_id] = replace(owner, edits_if_any=(*owner.edits, edit))
    else:
        service = roster.followers[subject_id]
        roster.followers[subject_id] = replace(service, edits_if_any=(*service.edits, edit))
