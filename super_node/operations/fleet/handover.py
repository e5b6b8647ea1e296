"""Keeps a buyer from inheriting the seller's payment account or e-mail address.

Whoever records a sale changes the cell `owner`, and easily overlooks the cells beside it. If the seller has
other rows, the result is a second owner with the same account. That is an error. If not, the file
is the same as for a renamed owner, so it only causes a warning.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator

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

_DETAILS = {OwnerField.ACCOUNT: "account", OwnerField.EMAIL: "e-mail address"}


def inherited(moves: Collection[Move], roster: Roster, sharing: Collection[str]) -> Iterator[SheetProblem]:
    """Yield an error for each transfer that gives the new owner a detail of the former owner."""
    in_file = {owner.id: owner for _, _, owner in moves if owner}
    for row, seller, buyer in _sales(moves, roster, sharing):
        seller_in_file = in_file.get(seller.id, seller)
        for field, noun in _DETAILS.items():
            value = _new_value(buyer, roster, field)
            if value and value in (field.of(seller).lower(), field.of(seller_in_file).lower()):
                allow = worded(
                    f"add --allow-shared {shlex.quote(buyer.name)} once",
                    page=f"enter {buyer.name} as “Owners who share an account” under “More options”",
                )
                message = (
                    f"{buyer.name!r} would get the {noun} of the former owner {seller.name!r}: enter the new "
                    f"owner's {noun}, or clear the cell. If both use it, {allow}"
                )
                if seller.id not in in_file:
                    message += f". If the owner is only renamed, enter {seller.id} in the column owner id"
                yield SheetProblem(row, owner_column(field).name, message)


def inherited_details(
    moves: Iterable[Move], roster: Roster, sharing: Collection[str]
) -> Iterator[SheetProblem]:
    """Yield a warning for each transfer that gives the new owner the former owner's holder or street."""
    for row, seller, buyer in _sales(moves, roster, sharing):
        for field in (OwnerField.HOLDER, OwnerField.STREET):
            value = _new_value(buyer, roster, field)
            if value and value == field.of(seller).lower():
                message = f"{buyer.name!r} gets the same {field} as the former owner {seller.name!r}"
                yield SheetProblem(row, owner_column(field).name, f"{message}: check that this is intended")


def newly_shared(moves: Iterable[Move], roster: Roster, sharing: Collection[str]) -> Iterator[SheetProblem]:
    """Yield a warning for each account of the cluster that another owner gets, as from a copied row."""
    holders = {owner.account.lower(): owner for owner in roster.owners.values() if owner.account}
    for row, _, owner in moves:
        if owner is None or not owner.account:
            continue
        holder = holders.pop(_new_value(owner, roster, OwnerField.ACCOUNT), None)
        if holder and not may_share(owner, sharing):
            message = f"{owner.name!r} gets the same account as {holder.name!r}: check that this is intended"
            yield SheetProblem(row, "account", message)


def renamed(row: int, old: ListedOwner, new: ListedOwner) -> Iterator[SheetProblem]:
    """Yield a warning if an owner gets another name, because a sale of all its followers looks the same."""
    if folded(old.name) != folded(new.name):
        kept = ""
        for field, noun in _DETAILS.items():
            if field.of(old) and field.of(new) == field.of(old):
                kept += f"{noun}, "

        message = (
            f"{old.name!r} is renamed to {new.name!r}, and keeps their {kept}"
            "history and pay. If this is a sale, give the buyer their own e-mail address and account, and no "
            f"owner id. If the rename is already applied, first apply the file with {old.name!r} again"
        )
        yield SheetProblem(row, "owner", message)


def may_share(owner: ListedOwner, sharing: Collection[str]) -> bool:
    """Return whether --allow-shared has the owner's name or id."""
    return any(name_or_id == owner.id or folded(name_or_id) == folded(owner.name) for name_or_id in sharing)


def _sales(
    moves: Iterable[Move], roster: Roster, sharing: Collection[str]
) -> Iterator[tuple[int, ListedOwner, ListedOwner]]:
    """Yield each row with a seller and the buyer. The transfer may have been made in the browser already."""
    for row, follower, buyer in moves:
        if not follower or not buyer or may_share(buyer, sharing):
            continue

        owner_ids = [follower.owner]
        owner_ids += replaced(follower, "owner")
        for owner_id in dict.fromkeys(owner_ids):
            if not owner_id or owner_id == buyer.id:
                continue
            if seller := roster.owners.get(owner_id):
                yield row, seller, buyer


def _new_value(owner: ListedOwner, roster: Roster, field: OwnerField) -> str:
    """Return an owner's field in lower case, or "" if the cluster already has it."""
    value = field.of(owner).lower()
    stored = roster.owners.get(owner.id)
    if stored and field.of(stored).lower() == value:
        return ""
    return value
