"""Keeps one owner's pay and details from passing to another owner by mistake.

A sale and a rename can look the same in a file, and a copied row keeps the cells that nobody has replaced.
Such a file is refused until the operator says what is meant.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.operations.fleet.browser_conflicts import replaced
from super_node.operations.fleet.owner_columns import owner_column
from super_node.operations.fleet.roster import Roster, folded
from super_node.operations.fleet.sheet import SheetProblem
from super_node.runtime.wording import worded

# A row's number, its follower as the cluster has it, and its owner as the file has it.
Move = tuple[int, ListedFollower | None, ListedOwner | None]

RENAMED_LABEL = "Same owner, new name"
SOLD_LABEL = "Sold to another owner"
SHARED_LABEL = "Shared on purpose"
_PERSONAL = (OwnerField.ACCOUNT, OwnerField.EMAIL, OwnerField.HOLDER, OwnerField.STREET)


class OwnerAnswers(NamedTuple):
    """What the operator has said about owners. Each field has names as the file spells them, or ids.

    sharing: these owners may get another owner's account, or a detail of a service's former owner."""

    renamed_to: Collection[str] = ()
    sold_to: Collection[str] = ()
    sharing: Collection[str] = ()


NO_ANSWERS = OwnerAnswers()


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


def is_among(owner: ListedOwner, names_or_ids: Collection[str]) -> bool:
    """Return whether one of the OwnerAnswers names an owner."""
    return any(typed == owner.id or folded(typed) == folded(owner.name) for typed in names_or_ids)


# --- A rename or a sale


def is_evident_sale(seller: ListedOwner, account: str, email: str) -> bool:
    """Return whether a new owner's details are their own. The seller's pay then stays with the account for
    which it was earned."""
    has_own_account = bool(seller.account) and account.lower() not in ("", seller.account.lower())
    return has_own_account and not (email and email.lower() == seller.email.lower())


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


def shared_details(moves: Collection[Move], roster: Roster) -> list[SharedDetail]:
    """Return the details that owners would newly share: any account, and all that a buyer would inherit."""
    details: dict[tuple[str, OwnerField], SharedDetail] = {}
    for detail in (*_inherited(moves, roster), *_shared_accounts(moves, roster)):
        details.setdefault((detail.owner.id, detail.field), detail)
    return list(details.values())


def not_allowed(detail: SharedDetail) -> SheetProblem:
    """Return the error for a detail that may not be shared."""
    column = owner_column(detail.field)
    allow = worded(
        f"add --allow-shared {shlex.quote(detail.owner.name)} once", page=f"choose “{SHARED_LABEL}”"
    )
    message = (
        f"{detail.owner.name!r} would get the {column.noun} of {detail.other.name!r}: enter their own "
        f"{column.noun}, or leave it empty. If both use it, {allow}"
    )
    return SheetProblem(detail.row, column.name, message)


def _inherited(moves: Collection[Move], roster: Roster) -> Iterator[SharedDetail]:
    in_file = {owner.id: owner for _, _, owner in moves if owner}
    for row, seller, buyer in _sales(moves, roster):
        seller_in_file = in_file.get(seller.id, seller)
        for field in _PERSONAL:
            value = _new_value(buyer, roster, field)
            if value and value in (field.of(seller).lower(), field.of(seller_in_file).lower()):
                yield SharedDetail(row, field, buyer, seller)


def _shared_accounts(moves: Iterable[Move], roster: Roster) -> Iterator[SharedDetail]:
    """An account that the file takes from one owner is free for another, so a mistake can be corrected."""
    changed: dict[str, tuple[int, ListedOwner]] = {}
    for row, _, owner in moves:
        if owner and owner.account.lower() != _stored_value(owner, roster, OwnerField.ACCOUNT):
            changed.setdefault(owner.id, (row, owner))
    if not changed:
        return

    holders = {owner.account.lower(): owner for owner in roster.current_owners() if owner.id not in changed}
    for row, owner in changed.values():
        holder = holders.setdefault(owner.account.lower(), owner)
        if owner.account and holder is not owner:
            yield SharedDetail(row, OwnerField.ACCOUNT, owner, holder)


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
