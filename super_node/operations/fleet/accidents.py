"""Finds the changes of a plan that a spreadsheet makes by accident: emptied cells, and cells that a partial
sort or a deleted cell has moved to other rows. handover.py finds the moved details of owners.

Such a file is refused until the operator confirms the column.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.measurement.check_types import SECRET_PART
from super_node.operations.fleet.handover import CHECK_ROWS
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.sheet import SheetEntry, SheetProblem
from super_node.runtime.wording import abridged, worded

CONFIRMABLE = ("url", "header", "owner", "account", "weight", "group")
CONFIRMED_LABEL = "Changed on purpose"

# Returns a service's values in one column before and after its change.
_Values = Callable[[ListedFollower, FleetChange], tuple[set[str], set[str]]]
_OF_EXISTING = (ChangeAction.CHANGE, ChangeAction.ENROLL)


class _Accident(NamedTuple):
    rows: list[int | None]  # all that are involved; the error names the first
    column: str
    message: str


def refuse_accidents(
    plan: FleetPlan,
    entries: Sequence[SheetEntry],
    asked: Iterable[FleetChange],
    roster: Roster,
    confirmed: Collection[str],
) -> None:
    """Add the columns with such changes to `plan.doubtful_columns`, and an error unless they are confirmed.

    asked: the rows' changes before any value was kept. A kept value does not make the other rows of a partial
    sort right. But where every row has a conflict, the decision about those conflicts suffices."""
    changes = [change for change in plan.changes if change.action in _OF_EXISTING]
    by_id = {change.id: change for change in (*changes, *asked) if change.kind == EditSubject.FOLLOWER}
    services = list(by_id.values())
    rows_without_weight = {entry.row for entry in entries if not any(row.has_weight for row in entry.rows)}
    conflicts = {(conflict.row, column) for conflict in plan.conflicts for column in conflict.fields}

    for rows, column, message in (
        *_emptied(changes, rows_without_weight),
        *_moved(services, roster, "url", "URL", _urls),
        *_moved(services, roster, "owner", "owner", _owners),
        *_reordered(services, "weight"),
        *_reordered(services, "group"),
    ):
        if column not in confirmed and all((row, column) in conflicts for row in rows):
            continue
        if column not in plan.doubtful_columns:
            plan.doubtful_columns.append(column)
        if column not in confirmed:
            confirm = worded(f"add --confirm {column}", page=f"choose “{CONFIRMED_LABEL}”")
            plan.errors.append(SheetProblem(rows[0], column, f"{message}. If this is right, {confirm}"))


def _emptied(changes: Sequence[FleetChange], rows_without_weight: set[int]) -> Iterator[_Accident]:
    for change in changes:
        cleared = [column for column, (old, new) in change.fields.items() if old and new is None]
        losses = {}
        if OwnerField.ACCOUNT in cleared:
            losses["account"] = "could no longer be paid: enter the account in one of this owner's rows"
        if "owner" in cleared:
            losses["owner"] = "would earn pay for nobody: enter its owner"
        if "url" in cleared:
            losses["url"] = "would no longer be checked, and would have to report by itself: enter its URL"
        elif "url" not in change.fields and any(column.endswith("header") for column in cleared):
            losses["header"] = "would be checked without its stored headers: enter ${unchanged} as each value"
        if "weight" in change.fields and change.row in rows_without_weight:
            old, new = change.fields["weight"]
            losses["weight"] = f"would have the weight {new:,} instead of {old:,}: enter its weight"

        for column, loss in losses.items():
            yield _Accident([change.row], column, f"is empty, so {change.name!r} {loss}")


def _moved(
    changes: Sequence[FleetChange], roster: Roster, column: str, noun: str, values: _Values
) -> Iterator[_Accident]:
    """Yield each service that gets a value which the same file takes from another service."""
    losers: dict[str, FleetChange] = {}
    gains = []
    for change in changes:
        before, after = values(roster.followers[change.id], change)
        losers |= dict.fromkeys(before - after, change)
        gains += [(change, value) for value in sorted(after - before)]

    for change, value in gains:
        if value in losers:
            message = f"{change.name!r} would get the {noun} that {losers[value].name!r} loses: {CHECK_ROWS}"
            yield _Accident([change.row, losers[value].row], column, message)


def _reordered(changes: Sequence[FleetChange], column: str) -> Iterator[_Accident]:
    """Yield a problem if a column's changes only exchange its values. Many services have equal weights and
    groups, so a single value that passes to another service is no evidence."""
    changed = [change for change in changes if column in change.fields]
    old_values = Counter(change.fields[column][0] for change in changed)
    new_values = Counter(change.fields[column][1] for change in changed)
    if changed and old_values == new_values:
        names = abridged([change.name for change in changed], repr)
        rows = [change.row for change in changed]
        yield _Accident(rows, column, f"{names} would exchange their {column}s: {CHECK_ROWS}")


def _urls(service: ListedFollower, change: FleetChange) -> tuple[set[str], set[str]]:
    before = {url for url in service.urls if SECRET_PART not in url}  # different URLs may look the same
    if change.check:
        return before, {endpoint.url for endpoint in change.check.endpoints}
    return before, set() if "url" in change.fields else before


def _owners(service: ListedFollower, change: FleetChange) -> tuple[set[str], set[str]]:
    after = service.owner if change.terms.owner is None else change.terms.owner
    return {service.owner} - {""}, {after}
