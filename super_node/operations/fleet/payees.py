"""Works out an owner's account holder and postal address from the owner's rows in a fleet file.

Every problem is a warning (see PAYEE_COLUMNS), and leaves the holder, or the whole address, unchanged.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from super_node.ledger.enrollment.owners import Address
from super_node.operations.fleet.cells import ADDRESS_COLUMNS, PAYEE_COLUMNS
from super_node.operations.fleet.roster import Owner
from super_node.operations.fleet.sheet import Entry, Problem


def payee_fields(rows: Sequence[Entry], old: Owner, warnings: list[Problem]) -> dict[str, str]:
    """Return the holder and the parts of the address that the rows set, by the owner's field."""
    holder = _agreed(rows, ("account holder",), "account holder", warnings)
    parts = _agreed(rows, ADDRESS_COLUMNS, "postal address", warnings)
    if not parts:
        return holder
    address = Address(**{part: parts.get(part, getattr(old, part)) for part in ADDRESS_COLUMNS.values()})
    if address != Address() and address.lacking:
        message = "is missing, so the owner's postal address is unchanged: give a town and a country"
        warnings.append(Problem(rows[0].row, f"owner {address.lacking[0]}", message))
        return holder
    return holder | parts


def _agreed(
    rows: Sequence[Entry], columns: Collection[str], noun: str, warnings: list[Problem]
) -> dict[str, str]:
    """Return the columns' values by field; nothing if a cell is invalid, or if two filled cells differ."""
    values: dict[str, str] = {}
    for entry in rows:
        for column in columns:
            if column in entry.ignored:
                return {}
            if (value := entry.fields.get(column)) is None:
                continue
            earlier = values.get(PAYEE_COLUMNS[column])
            if earlier and value and value != earlier:
                message = f"{value!r} differs from {earlier!r} for the same owner, so the {noun} is unchanged"
                warnings.append(Problem(entry.row, column, f"{message}: use the same value"))
                return {}
            values[PAYEE_COLUMNS[column]] = earlier or value
    return values
