"""Works out an owner's optional details, such as the account holder, from the owner's rows in a fleet file.

Every problem is a warning (see OPTIONAL_COLUMNS), and leaves the detail, or the whole address, unchanged.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.enrollment.owners import Address
from super_node.operations.fleet.owner_columns import ADDRESS_COLUMNS, OPTIONAL_COLUMNS, owner_column
from super_node.operations.fleet.sheet import SheetEntry, SheetProblem


def payee_fields(
    rows: Sequence[SheetEntry], old: ListedOwner, warnings: list[SheetProblem]
) -> dict[OwnerField, str]:
    """Return the optional details that the rows set."""
    details: dict[OwnerField, str] = {}
    for column in OPTIONAL_COLUMNS:
        if column not in ADDRESS_COLUMNS:
            details |= _agreed(rows, [column], warnings)

    parts = _agreed(rows, ADDRESS_COLUMNS, warnings)
    if not parts:
        return details

    address = Address(**{field.value: parts.get(field, field.of(old)) for field in ADDRESS_COLUMNS.values()})
    if address != Address() and address.lacking:
        message = "is missing, so the owner's postal address is unchanged: give a town and a country"
        warnings.append(SheetProblem(rows[0].row, f"owner {address.lacking[0]}", message))
        return details
    return details | parts


def _agreed(
    rows: Sequence[SheetEntry], columns: Collection[str], warnings: list[SheetProblem]
) -> dict[OwnerField, str]:
    """Return the columns' values by field; nothing if a cell is invalid, or if two filled cells differ."""
    values: dict[OwnerField, str] = {}
    for entry in rows:
        for column in columns:
            if column in entry.ignored:
                return {}
            if (value := entry.fields.get(column)) is None:
                continue

            field = OPTIONAL_COLUMNS[column]
            earlier = values.get(field)
            if earlier and value and value != earlier:
                noun = owner_column(field).noun
                message = f"{value!r} differs from {earlier!r} for the same owner, so the {noun} is unchanged"
                warnings.append(SheetProblem(entry.row, column, f"{message}: use the same value"))
                return {}
            values[field] = earlier or value
    return values
