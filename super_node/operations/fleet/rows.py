"""Joins the rows of a follower that has several checks: the rows with the same id, or the same name."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.measurement.check_types import target_of
from super_node.operations.fleet.matching import grouped
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.sheet import SheetEntry, SheetProblem, follower_noun


def join_rows(rows: list[SheetEntry], roster: Roster, errors: list[SheetProblem]) -> list[SheetEntry]:
    """Return one entry for each follower, with its further rows in `also`."""
    ids_by_name = _ids_by_name(rows, roster)

    def identity(entry: SheetEntry) -> tuple[str, str]:
        follower_id = entry.fields.get("id") or ids_by_name.get(_name(entry), "")
        if follower_id:
            return follower_id, ""
        return "", _name(entry)

    entries = []
    for follower_rows in grouped(rows, identity).values():
        if len(follower_rows) > 1:
            entries.append(_joined(follower_rows, errors))
        else:
            entries.append(follower_rows[0])
    return entries


def doubtful_join(entry: SheetEntry, current: ListedFollower | None) -> SheetProblem | None:
    """Return a problem if only their name newly joins rows with different hosts, as after a copied row."""
    if not entry.also or not entry.url or entry.fields.get("id"):
        return None
    if current and len(current.checks) > 1:
        return None

    for row in entry.also:
        if row.url and target_of(row.url).host != target_of(entry.url).host:
            noun = follower_noun()
            id_to_enter = current.id if current else "one id"
            message = (
                f"{_name(entry)!r} is also the name in row {entry.row}, which has another host. That makes "
                f"two checks of one {noun}, which is paid once. To confirm that, enter {id_to_enter} in the "
                f"column id; for two {noun}s, rename one"
            )
            return SheetProblem(row.row, "name", message)
    return None


def _name(entry: SheetEntry) -> str:
    return entry.fields.get("name", "")


def _ids_by_name(rows: list[SheetEntry], roster: Roster) -> dict[str, str]:
    """Return the id for each name that can mean only one follower, and that has an id in some row."""
    listed_ids = {row.fields["id"] for row in rows if row.fields.get("id")}
    taken_names = {follower.name for follower in roster.followers.values() if follower.id not in listed_ids}
    ids_by_name = unambiguous_ids(rows, name_column="name", id_column="id")
    return {name: follower_id for name, follower_id in ids_by_name.items() if name not in taken_names}


def unambiguous_ids(rows: list[SheetEntry], *, name_column: str, id_column: str) -> dict[str, str]:
    """Return the id of each name that has exactly one id in these rows."""
    rows_with_id = [row for row in rows if row.fields.get(id_column)]
    rows_by_name = grouped(rows_with_id, lambda row: row.fields.get(name_column, ""))

    ids_by_name = {}
    for name, namesakes in rows_by_name.items():
        ids = {row.fields[id_column] for row in namesakes}
        if name and len(ids) == 1:
            ids_by_name[name] = ids.pop()
    return ids_by_name


def _cells(entry: SheetEntry) -> Iterator[tuple[str, str]]:
    """Yield the column and the value of each cell that all rows of a follower share."""
    for column, value in entry.fields.items():
        if column != "url":
            yield column, value
    if entry.has_weight:
        yield "weight", str(entry.weight)


def _joined(rows: list[SheetEntry], errors: list[SheetProblem]) -> SheetEntry:
    """Return one entry for a follower's rows. One filled cell suffices, and filled cells must agree."""
    noun = follower_noun()
    fields = dict(rows[0].fields)
    sources: dict[str, int] = {}  # the first row that fills each column
    for entry in rows:
        for column, value in _cells(entry):
            if column not in sources:
                fields[column] = value
                if value:
                    sources[column] = entry.row
            elif value and value != fields[column]:
                if column == "name":
                    message = (
                        f"row {sources[column]} also has the id {entry.fields['id']}: clear this cell to get "
                        f"a new id, or use the same name for a further check of that {noun}"
                    )
                    errors.append(SheetProblem(entry.row, "id", message))
                else:
                    message = (
                        f"{value!r} differs from {fields[column]!r} in row {sources[column]}, which has the "
                        f"same name or id: use the same value, or give a separate {noun} its own name"
                    )
                    errors.append(SheetProblem(entry.row, column, message))

    fields.pop("weight", None)
    weighted = max(rows, key=lambda entry: (entry.has_weight, entry.weight is not None))
    return replace(rows[0], fields=fields, weight=weighted.weight, also=tuple(rows[1:]))
