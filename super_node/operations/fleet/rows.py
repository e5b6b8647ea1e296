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
    ids = _ids_by_name(rows, roster)

    def identity(entry: SheetEntry) -> tuple[str, str]:
        its_id = entry.fields.get("id") or ids.get(_name(entry), "")
        return its_id, "" if its_id else _name(entry)

    return [_joined(each, errors) if each[1:] else each[0] for each in grouped(rows, identity).values()]


def doubtful_join(entry: SheetEntry, current: ListedFollower | None) -> SheetProblem | None:
    """Return a problem if only their name newly joins rows with different hosts, as after a copied row."""
    if not entry.also or not entry.url or entry.fields.get("id") or (current and current.checks[1:]):
        return None
    for row in entry.also:
        if row.url and target_of(row.url).host != target_of(entry.url).host:
            noun, its_id = follower_noun(), current.id if current else "one id"
            message = (
                f"{_name(entry)!r} is also the name in row {entry.row}, which has another host. That makes "
                f"two checks of one {noun}, which is paid once. To confirm that, enter {its_id} in the "
                f"column id; for two {noun}s, rename one"
            )
            return SheetProblem(row.row, "name", message)
    return None


def _name(entry: SheetEntry) -> str:
    return entry.fields.get("name", "")


def _ids_by_name(rows: list[SheetEntry], roster: Roster) -> dict[str, str]:
    """Return the id for each name that can mean only one follower, and that has an id in some row."""
    with_id = [each for each in rows if each.fields.get("id")]
    listed = {each.fields["id"] for each in with_id}
    taken = {each.name for each in roster.followers.values() if each.id not in listed}
    return {
        name: found[0].fields["id"]
        for name, found in grouped(with_id, _name).items()
        if name not in taken and len({each.fields["id"] for each in found}) == 1
    }


def _cells(entry: SheetEntry) -> Iterator[tuple[str, str]]:
    yield from (each for each in entry.fields.items() if each[0] != "url")
    if entry.has_weight:
        yield "weight", str(entry.weight)


def _joined(rows: list[SheetEntry], errors: list[SheetProblem]) -> SheetEntry:
    """One filled cell suffices, and filled cells must agree."""
    fields, sources, noun = dict(rows[0].fields), dict[str, int](), follower_noun()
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
                else:
                    message = (
                        f"{value!r} differs from {fields[column]!r} in row {sources[column]}, which has the "
                        f"same name or id: use the same value, or give a separate {noun} its own name"
                    )
                errors.append(SheetProblem(entry.row, "id" if column == "name" else column, message))
    fields.pop("weight", None)
    weighted = max(rows, key=lambda each: (each.has_weight, each.weight is not None))
    ignored = tuple(column for each in rows for column in each.ignored)
    return replace(rows[0], fields=fields, weight=weighted.weight, ignored=ignored, also=tuple(rows[1:]))
