"""Keeps one owner's pay and details from passing to another owner by mistake.

A sale and a rename look the same in a file, a copied row keeps the cells that nobody has replaced, and a
partial sort moves details to other rows. Such a file is refused until the operator says what is meant.
"""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.enrollment.edits import FORMER_ACCOUNTS, EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.operations.fleet.conflicts import Conflict, replaced
from super_node.operations.fleet.owner_columns import owner_column
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.sheet import SheetProblem
from super_node.runtime.wording import worded

# A row's number, its follower as the cluster has it, and its owner as the file has it.
Move = tuple[int, ListedFollower | None, ListedOwner | None]

RENAMED_LABEL = "Same owner, new name"
SOLD_LABEL = "Sold to another owner"
SHARED_LABEL = "Shared on purpose"
CHECK_ROWS = "check whether cells were sorted or shifted without their rows"
_PERSONAL = (OwnerField.ACCOUNT, OwnerField.EMAIL, OwnerField.HOLDER, OwnerField.STREET)


class NameChange(NamedTuple):
    """A name in the file that replaces an owner's name, which may be a rename or a sale."""

    row: int
    former: ListedOwner
    name: str
    has_id: bool = False  # the row has the former owner's id


class SharedDetail(NamedTuple):
    """A detail that an owner would get, although it is another owner's."""

    row: int
    field: OwnerField
    owner: ListedOwner
    other: ListedOwner
    is_moved: bool = False  # the other owner has had it, or loses it


# --- A rename or a sale


def undecided(change: NameChange) -> SheetProblem:
    """Return the error for a change that has no answer."""
    name = shlex.quote(change.name)
    rename = worded(f"add --renamed-to {name}", page=f"choose “{RENAMED_LABEL}”")
    sale = worded(f"add --sold-to {name}", page=f"choose “{SOLD_LABEL}”")
    if change.has_id:
        sale = "enter a new id in the column owner id"
    message = (
        f"{change.name!r} replaces {change.former.name!r}, which may be a rename or a sale. For a rename, "
        f"which keeps all pay and history, {rename}. For a sale, {sale}"
    )
    return SheetProblem(change.row, "owner", message)


# --- Shared details


def shared_details(
    moves: Collection[Move], conflicts: Iterable[Conflict], roster: Roster
) -> list[SharedDetail]:
    """Return the details that owners would get from other owners: any account, whatever changes places, and
    all that a buyer would inherit."""
    details: dict[tuple[str, OwnerField], SharedDetail] = {}
    for detail in (*_taken_over(_as_asked(moves, conflicts), roster), *_inherited(moves, roster)):
        details.setdefault((detail.owner.id, detail.field), detail)
    return list(details.values())


def not_allowed(detail: SharedDetail) -> SheetProblem:
    """Return the error for a detail that may not be shared."""
    column = owner_column(detail.field)
    allow = worded(
        f"add --allow-shared {shlex.quote(detail.owner.name)} once", page=f"choose “{SHARED_LABEL}”"
    )
    noun = column.noun
    if detail.is_moved:
        if detail.field.of(detail.other).lower() != detail.field.of(detail.owner).lower():
            noun = f"former {noun}"
        fix = f"{CHECK_ROWS}. If this is right, {allow}"
    else:
        fix = f"enter their own {column.noun}, or leave it empty. If both use it, {allow}"
    message = f"{detail.owner.name!r} would get the {noun} of {detail.other.name!r}: {fix}"
    return SheetProblem(detail.row, column.name, message)


def _inherited(moves: Collection[Move], roster: Roster) -> Iterator[SharedDetail]:
    in_file = {owner.id: owner for _, _, owner in moves if owner}
    for row, seller, buyer in _sales(moves, roster):
        seller_in_file = in_file.get(seller.id, seller)
        for field in _PERSONAL:
            value = _new_value(buyer, roster, field)
            if value and value in (field.of(seller).lower(), field.of(seller_in_file).lower()):
                yield SharedDetail(row, field, buyer, seller)


def _as_asked(moves: Iterable[Move], conflicts: Iterable[Conflict]) -> list[tuple[int, ListedOwner]]:
    """Return each owner's first row, and the owner with all of the file's details. A kept value does not make
    the other rows of a partial sort right."""
    in_file: dict[str, tuple[int, ListedOwner]] = {}
    for row, _, owner in moves:
        if owner:
            in_file.setdefault(owner.id, (row, owner))

    for conflict in conflicts:
        if conflict.kind == EditSubject.OWNER and conflict.id in in_file:
            row, owner = in_file[conflict.id]
            details = {field: new or "" for field, (_, new) in conflict.fields.items()}
            in_file[owner.id] = (row, replace(owner, **details))
    return list(in_file.values())


def _taken_over(in_file: Collection[tuple[int, ListedOwner]], roster: Roster) -> Iterator[SharedDetail]:
    """Yield each detail that the file moves from another owner, and each account that is or was another's."""
    for field in _PERSONAL:
        changed = {}
        for row, owner in in_file:
            if field.of(owner).lower() != _stored_value(owner, roster, field):
                changed[owner.id] = (row, owner)
        if not changed:
            continue

        is_exclusive = field == OwnerField.ACCOUNT
        stored = [owner for owner in roster.current_owners() if is_exclusive or owner.id in changed]
        holders = {field.of(owner).lower(): owner for owner in stored}
        former_holders = _former_holders(roster) if is_exclusive else {}
        for row, owner in changed.values():
            value = field.of(owner).lower()
            if value and value in holders:
                holder = holders[value]
                is_moved = holder.id in changed and _stored_value(holder, roster, field) == value
                yield SharedDetail(row, field, owner, holder, is_moved)
            elif value in former_holders and owner.id not in former_holders[value]:
                yield SharedDetail(row, field, owner, roster.owners[former_holders[value][0]], is_moved=True)
            elif is_exclusive:
                holders[value] = owner


def _former_holders(roster: Roster) -> dict[str, list[str]]:
    """Return the ids of the owners who have had each account, by the account in lower case."""
    holders = defaultdict(list)
    for owner in roster.current_owners():
        for account in replaced(owner, FORMER_ACCOUNTS):
            holders[account.lower()].append(owner.id)
    return holders


def _sales(moves: Iterable[Move], roster: Roster) -> Iterator[tuple[int, ListedOwner, ListedOwner]]:
    """Yield each row with a seller and the buyer. The transfer may have been made in the browser already."""
    for row, follower, buyer in moves:
        if not follower or not buyer:
            continue

        owner_ids = [follower.owner]
        owner_ids += replaced(follower, "owner")
        for owner_id in dict.fromkeys(owner_ids):
            if not owner_id or owner_id == buyer.id:
                continue
            if (seller := roster.owners.get(owner_id)) and not seller.removed:
                yield row, seller, buyer


def _new_value(owner: ListedOwner, roster: Roster, field: OwnerField) -> str:
    """Return an owner's field in lower case, or "" if the cluster already has it."""
    value = field.of(owner).lower()
    return "" if value == _stored_value(owner, roster, field) else value


def _stored_value(owner: ListedOwner, roster: Roster, field: OwnerField) -> str:
    stored = roster.owners.get(owner.id)
    return field.of(stored).lower() if stored and not stored.removed else ""
