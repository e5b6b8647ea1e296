"""Works out the changes to owners that a fleet file asks for. planning.py does the same for the services."""

from __future__ import annotations

import msgspec

from super_node.ledger import arguments
from super_node.ledger.enrollment.edits import ADDRESS, EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_commands import MAX_OWNERS
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS, Address
from super_node.ledger_client import owner as owner_commands
from super_node.operations.fleet.answers import SheetAnswers, is_among
from super_node.operations.fleet.check_change import (
    Fields,
)
from super_node.operations.fleet.conflicts import Conflicts, Overwrite, replaced
from super_node.operations.fleet.handover import (
    Move,
    NameChange,
    not_allowed,
    shared_details,
    undecided,
)
from super_node.operations.fleet.ids import new_ids
from super_node.operations.fleet.matching import (
    MatchedKind,
    Matching,
    SubjectInCluster,
    SubjectInFile,
    grouped,
)
from super_node.operations.fleet.owner_columns import ADDRESS_COLUMNS, OWNER_COLUMNS
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.roster import Roster, folded
from super_node.operations.fleet.rows import unambiguous_ids
from super_node.operations.fleet.sheet import SheetEntry, SheetProblem

_OWNERS = MatchedKind(EditSubject.OWNER, "owner", "owner id", arguments.owner_id)


class _OwnerInFile(msgspec.Struct, gc=False):
    """An owner's rows, and what they say by column. id: existing or new, once the owner is matched."""

    typed_id: str
    rows: list[SheetEntry]
    cells: dict[str, str]
    id: str = ""

    @property
    def row(self) -> int:
        return self.rows[0].row

    @property
    def name(self) -> str:
        return self.cells.get("owner", "")


def plan_owners(
    plan: FleetPlan,
    entries: list[SheetEntry],
    services: list[ListedFollower | None],
    roster: Roster,
    answers: SheetAnswers,
    overwrite: Overwrite,
) -> list[ListedOwner | None]:
    """Add the owners' changes to the plan, and return each entry's owner as it will be.

    services: each entry's follower as the cluster has it."""
    id_by_name = unambiguous_ids(entries, name_column="owner", id_column="owner id")

    def identity(entry: SheetEntry) -> tuple[str, str]:
        owner_id = entry.fields.get("owner id") or id_by_name.get(_owner_name(entry), "")
        return owner_id, "" if owner_id else _owner_name(entry)

    rows_of = grouped(entries, identity)
    rows_of.pop(("", ""), None)
    in_file = [
        _OwnerInFile(typed_id, rows, _owner_cells(plan, rows)) for (typed_id, _), rows in rows_of.items()
    ]
    absent_ids = _match_owners(plan, in_file, roster)

    owner_ids = {
        entry.row: service.owner for entry, service in zip(entries, services, strict=True) if service
    }
    for owner in in_file:
        if not owner.typed_id and owner.id not in roster.owners:
            former_ids = dict.fromkeys(owner_ids.get(entry.row, "") for entry in owner.rows)
            replaced_owners = [roster.owners[former] for former in former_ids if former in absent_ids]
            _decide_replacement(plan, owner, replaced_owners, answers)
    _refuse_double_renames(plan, in_file)
    plan.owners = [ListedOwner(owner.id, owner.name) for owner in in_file]

    if len(roster.owners.keys() | {owner.id for owner in in_file}) > MAX_OWNERS:
        message = f"exceeds the limit of {MAX_OWNERS:,} owners: split the fleet"
        plan.errors.append(SheetProblem(None, "owner", message))

    owners = {}
    for key, owner in zip(rows_of, in_file, strict=True):
        owners[key] = _plan_owner(plan, owner, roster, answers, overwrite)
    return [owners.get(identity(entry)) for entry in entries]


def _match_owners(plan: FleetPlan, in_file: list[_OwnerInFile], roster: Roster) -> set[str]:
    """Give each owner in the file an existing or a new id. Return the owners that the file lacks."""
    wanted = [SubjectInFile(owner.row, owner.typed_id, owner.name) for owner in in_file]
    in_cluster = (
        SubjectInCluster(owner.id, owner.name, retired=owner.removed, former_names=replaced(owner, "name"))
        for owner in roster.owners.values()
    )
    matching = Matching(_OWNERS, wanted, in_cluster, prune=False)
    plan.errors += matching.errors
    for owner, owner_id in zip(in_file, matching.ids, strict=True):
        owner.id = owner_id
    absent = [roster.owners[owner_id] for owner_id in matching.absent]
    return {owner.id for owner in absent if not (owner.erased or owner.removed)}


def _is_answered(change: NameChange, answers: SheetAnswers) -> bool:
    named = ListedOwner(change.name)
    return is_among(named, answers.renamed_to) != is_among(named, answers.sold_to)


def _decide_replacement(
    plan: FleetPlan, owner: _OwnerInFile, replaced_owners: list[ListedOwner], answers: SheetAnswers
) -> None:
    """Decide whether a new name is a former owner of its services, whom the file lacks, or a buyer.

    No other cell decides that: a marriage can change the name, the account and the email address at once."""
    if not replaced_owners:
        return

    is_renamed = is_among(ListedOwner(owner.name), answers.renamed_to)
    change = NameChange(owner.row, replaced_owners[0], owner.name)
    plan.name_changes.append(change)
    if not _is_answered(change, answers):
        plan.errors.append(undecided(change))
    elif is_renamed and len(replaced_owners) > 1:
        ids = " or ".join(former.id for former in replaced_owners[:5])
        message = f"{owner.name!r} replaces several owners: enter the renamed one, {ids}, as the owner id"
        plan.errors.append(SheetProblem(owner.row, "owner", message))
    elif is_renamed:
        owner.id = change.former.id


def _refuse_double_renames(plan: FleetPlan, in_file: list[_OwnerInFile]) -> None:
    for first, *others in grouped(in_file, lambda owner: owner.id).values():
        for other in others:
            message = f"{other.name!r} and {first.name!r} cannot both be the same owner's new name"
            plan.errors.append(SheetProblem(other.row, "owner", f"{message}: choose one"))


def _plan_owner(
    plan: FleetPlan, owner: _OwnerInFile, roster: Roster, answers: SheetAnswers, overwrite: Overwrite
) -> ListedOwner:
    """Add one owner's change to the plan, and return the owner as they will be."""
    stored = roster.owners.get(owner.id)
    is_new = stored is None or stored.removed
    old = stored if stored and not is_new else ListedOwner(owner.id)

    details = {OWNER_COLUMNS[column]: value for column, value in owner.cells.items()}
    if owner.cells.get("owner") == "":  # an empty cell keeps the name
        del details[OwnerField.NAME]
    changed = {field: value for field, value in details.items() if value != field.of(old)}
    if old.edits:
        changed = _without_kept(changed, old, owner.row, Conflicts(plan.conflicts, overwrite))

    new = msgspec.structs.replace(old, **{str(field): value for field, value in changed.items()})
    if not (changed or is_new):
        return new

    _refuse_incomplete_address(plan, owner.row, new)
    if erased := _erased_owner(owner, roster):
        message = (
            f"would store the details of the erased owner {erased.id} again: remove their rows. If they "
            "have returned, or this is somebody else, enter a new id in the column owner id"
        )
        plan.errors.append(SheetProblem(owner.row, "owner", message))
    elif owner.typed_id and not is_new:
        _refuse_unconfirmed_name(plan, NameChange(owner.row, old, new.name, has_id=True), answers)

    cleared = {}
    if stored and stored.removed:  # nothing of the wrong sheet may return
        cleared = {field: "" for field in OwnerField if field.of(stored) != field.of(old)}
    change = FleetChange(
        kind=EditSubject.OWNER,
        action=ChangeAction.ADD if is_new else ChangeAction.CHANGE,
        id=owner.id,
        name=new.name,
        command=list(owner_commands.set_command(owner.id, cleared | changed)),
        fields=_owner_differences(old, changed),
        row=owner.row,
    )
    plan.changes.append(change)
    return new


def _refuse_incomplete_address(plan: FleetPlan, row: int, owner: ListedOwner) -> None:
    address = Address(**{field.value: field.of(owner) for field in ADDRESS_COLUMNS.values()})
    if address == Address() or not address.lacking:
        return

    column = f"owner {address.lacking[0]}"
    is_invalid = any((error.row, error.column) == (row, column) for error in plan.errors)
    if not is_invalid:
        message = "is missing: give a town and a country, or clear the whole postal address"
        plan.errors.append(SheetProblem(row, column, message))


def _erased_owner(owner: _OwnerInFile, roster: Roster) -> ListedOwner | None:
    """Return the erased owner whom the file seems to describe. Only the id is left to compare."""
    stored = roster.owners.get(owner.id)
    if stored is None and not owner.typed_id:
        stored = roster.owners.get(new_ids([owner.name], (), arguments.owner_id)[0])
    return stored if stored and stored.erased else None


def _refuse_unconfirmed_name(plan: FleetPlan, change: NameChange, answers: SheetAnswers) -> None:
    """Refuse a new name beside an owner's id, because whoever records a sale easily overlooks that id."""
    own_names = (change.former.name, *replaced(change.former, "name"))
    if folded(change.name) in map(folded, own_names):
        return

    plan.name_changes.append(change)
    named = ListedOwner(change.name)
    if is_among(named, answers.sold_to) or not is_among(named, answers.renamed_to):
        plan.errors.append(undecided(change))


def _without_kept(
    changed: dict[OwnerField, str], old: ListedOwner, row: int, conflicts: Conflicts
) -> dict[OwnerField, str]:
    """Return an owner's changed details without those that must not replace a change made elsewhere."""
    by_edit = grouped(changed, lambda field: ADDRESS if field in ADDRESS_LENGTHS else field.value)
    remaining: dict[OwnerField, str] = {}
    for edited_field, fields in by_edit.items():
        details = {field: changed[field] for field in fields}
        if not conflicts.keeps(old, edited_field, row, _owner_differences(old, details)):
            remaining |= details
    return remaining


def _owner_differences(old: ListedOwner, changed: dict[OwnerField, str]) -> Fields:
    return {str(field): (field.of(old) or None, value or None) for field, value in changed.items()}


def _owner_name(entry: SheetEntry) -> str:
    return entry.fields.get("owner", "")


def _owner_cells(plan: FleetPlan, rows: list[SheetEntry]) -> dict[str, str]:
    """Return what an owner's rows say about it. One filled cell suffices, and filled cells must agree."""
    cells = {}
    for column in OWNER_COLUMNS:
        first_row = 0
        for entry in rows:
            value = entry.fields.get(column)
            if value is not None and not first_row:
                cells[column] = value
                if value:
                    first_row = entry.row
            elif value and value != cells[column]:
                fix = "or change the owner id" if column == "owner" else "because an owner has only one"
                message = f"{value!r} differs from {cells[column]!r} in row {first_row} for the same owner"
                plan.errors.append(SheetProblem(entry.row, column, f"{message}: use the same value, {fix}"))
    return cells


def refuse_shared(plan: FleetPlan, moves: list[Move], roster: Roster, answers: SheetAnswers) -> None:
    """Add the errors about owners who would get another owner's details."""
    undecided_names = {change.name for change in plan.name_changes if not _is_answered(change, answers)}
    for detail in shared_details(moves, plan.conflicts, roster):
        if detail.owner.name in undecided_names:  # a renamed owner keeps their details
            continue
        plan.shared.append(detail)
        if not is_among(detail.owner, answers.sharing):
            plan.errors.append(not_allowed(detail))
