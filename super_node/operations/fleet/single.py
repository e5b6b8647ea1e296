"""Changes one service or owner, with the validation and the plan of a fleet file that has only its rows.

Values are cells by column, as in an export; a further check has columns such as "url 2". The commands are not
sent as a sheet, so the ledger records them as edits (conflicts.py).
All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import ActKind
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.followers import ACTIVE
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.measurement.check_parser import MAX_ENDPOINTS
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.accidents import CONFIRMABLE
from super_node.operations.fleet.answers import SheetAnswers
from super_node.operations.fleet.check_change import CheckError, check_change
from super_node.operations.fleet.export import check_cells, follower_cells, owner_cells
from super_node.operations.fleet.handover import RENAMED_LABEL
from super_node.operations.fleet.ids import new_ids
from super_node.operations.fleet.lease import FleetLease
from super_node.operations.fleet.owner_planning import plan_owners, refuse_shared
from super_node.operations.fleet.plan import FleetPlan
from super_node.operations.fleet.planning import make_plan
from super_node.operations.fleet.roster import NotFoundError, Roster, folded
from super_node.operations.fleet.sheet import FleetSheet, SheetProblem, validate
from super_node.operations.fleet.sheet_cells import OPTION_COLUMNS
from super_node.operations.fleet.trial import TrialResult, probe_from_all
from super_node.runtime.asking import Asker, BatchAsker
from super_node.runtime.rules import Rules
from super_node.tables.reader import Row, Table

CHECK_COLUMNS = ("url", *OPTION_COLUMNS)
SERVICE_COLUMNS = ("name", "owner", "group", "weight")
CHECK_NUMBERS = range(1, MAX_ENDPOINTS + 1)
_DRAFT = ListedFollower("draft")  # stands in where a row needs a service

Cells = Mapping[str, str]


class CellsError(Exception):
    """Some cells are invalid, and nothing has changed. A problem's row is the number of its check."""

    def __init__(self, *problems: SheetProblem) -> None:
        super().__init__(*(problem.message for problem in problems))
        self.problems = problems


def numbered(column: str, number: int) -> str:
    """Return the name of a column in one of a service's checks."""
    return f"{column} {number}" if number > 1 and column in CHECK_COLUMNS else column


def service_cells(service: ListedFollower, roster: Roster) -> dict[str, str]:
    """Return a service's SERVICE_COLUMNS and those of its checks, with ${unchanged} for each secret."""
    owner = roster.owner_of(service) or ListedOwner("")
    cells = follower_cells(service) | owner_cells(owner)
    return {column: str(cells.get(column, "")) for column in SERVICE_COLUMNS} | _check_cells(service)


def new_service_id(roster: Roster, name: str) -> str:
    """Return the id for a service to be added. Raises CellsError if the name is taken."""
    key = folded(name)
    for service in roster.followers.values():
        if folded(service.name) == key:
            fix = "enroll that retired service again" if service.retired else "edit that service"
            message = f"{service.name!r} already exists: {fix}, or use another name"
            raise CellsError(SheetProblem(1, "name", message))

    return new_ids([name], roster.followers, arguments.outside_id)[0]


def plan_service(
    roster: Roster,
    service_id: str,
    changed: Cells,
    *,
    new_owner: bool = False,
    is_shared: bool = False,
) -> FleetPlan:
    """Return the plan that adds a service, or that changes only these cells. Raises CellsError.

    new_owner: the cell `owner` names an owner to add, instead of an existing owner.
    is_shared: the new owner may get another owner's details."""
    cells = {"id": service_id, **changed}
    problems = []
    if current := roster.followers.get(service_id):
        cells = _check_cells(current) | cells
        # An edit does not enroll a retired service again, as a file's row does.
        enrolled = msgspec.structs.replace(current, retired=False, removed=False, state=ACTIVE)
        roster = msgspec.structs.replace(roster, followers=roster.followers | {service_id: enrolled})

    if cells.get("owner") and not new_owner:
        try:
            owners = Roster(owners={owner.id: owner for owner in roster.current_owners()})
            cells["owner id"] = owners.owner(cells.pop("owner")).id
        except NotFoundError as error:
            problems.append(SheetProblem(1, "owner", str(error)))
    elif new_owner:
        cells["owner id"] = _new_owner_id(roster, cells.get("owner", ""))

    sheet = _sheet(cells)
    answers = SheetAnswers(
        sharing=[cells["owner id"]] if new_owner and is_shared else (),
        confirmed=CONFIRMABLE,  # whoever empties a form's field has seen its value
    )
    plan = make_plan(sheet, roster, answers=answers, overwrite=lambda _conflict: True)
    if problems or plan.errors:
        raise CellsError(*problems, *plan.errors)
    return plan


def _new_owner_id(roster: Roster, name: str) -> str:
    """Return an id that no owner has. Raises CellsError if the name is empty or taken."""
    key = folded(name)
    owners = [owner for owner in roster.current_owners() if not owner.erased]
    if not key or any(key in (folded(owner.name), owner.id) for owner in owners):
        problem = "enter the name of a new owner, or empty the fields under “Only for a new owner”"
        raise CellsError(SheetProblem(1, "owner", problem))
    removed = [owner for owner in roster.owners.values() if owner.removed and folded(owner.name) == key]
    return removed[0].id if removed else new_ids([name], roster.owners, arguments.owner_id)[0]


def plan_owner(
    roster: Roster,
    owner_id: str,
    changed: Cells,
    *,
    is_renamed: bool = False,
    is_shared: bool = False,
) -> FleetPlan:
    """Return the plan that changes only these cells of an owner. Raises CellsError.

    is_renamed: a new name is the same owner's. is_shared: as for plan_service."""
    current = roster.owners[owner_id]
    sheet = _sheet({"id": _DRAFT.id, "owner id": owner_id, **changed})
    plan = FleetPlan(errors=sheet.errors, warnings=sheet.warnings)

    # Unlike an old file, the form enters an erased owner's details on purpose.
    unerased = msgspec.structs.replace(current, erased_if_true=msgspec.UNSET, removed_if_true=msgspec.UNSET)
    roster = msgspec.structs.replace(roster, owners=roster.owners | {owner_id: unerased})
    answers = SheetAnswers(
        renamed_to=[entry.fields.get("owner", "") for entry in sheet.entries],
        sharing=[owner_id] if is_shared else (),
    )
    (owner,) = plan_owners(plan, sheet.entries, [None], roster, answers, lambda _conflict: True)
    refuse_shared(plan, [(1, None, owner)], roster, answers)

    if plan.name_changes and not (is_renamed or current.erased):
        message = (
            f"this may be a rename or a sale. For a rename, which keeps all pay and history, choose "
            f"“{RENAMED_LABEL}”. For a sale, edit each service instead, and enter the buyer as its new owner"
        )
        plan.errors.append(SheetProblem(1, "owner", message))
    if plan.errors:
        raise CellsError(*plan.errors)
    return plan


def save(cluster: BatchAsker, plan: FleetPlan, rules: int) -> None:
    """Apply a plan of this module as one act, after any file that is being applied.

    rules: the version in force."""
    commands = [change.command for change in plan.changes]
    with FleetLease(cluster) as lease:
        lease.hold(lambda: None, lambda: None)
        if rules >= Rules.ACTS:
            lease.apply(commands, lambda _count: None, ActKind.FORM)
        else:
            for command in commands:
                cluster.ask(*command)


def probe_service(cluster: Asker, current: ListedFollower | None, changed: Cells) -> list[TrialResult]:
    """Return every node's probe, as if the cells were saved. Raises CellsError."""
    service = current or _DRAFT
    cells = {column: changed.get(column, cell) for column, cell in _check_cells(service).items()}
    sheet = _sheet({"id": service.id, **cells})
    if sheet.errors:
        raise CellsError(*sheet.errors)
    first, *others = sheet.entries
    if not first.url:
        raise CellsError(SheetProblem(1, "url", "is empty: enter the URL to test"))
    entry = msgspec.structs.replace(first, also=tuple(others))
    try:
        change = check_change(entry, service)
    except CheckError as error:
        raise CellsError(error.problem) from None

    return probe_from_all(cluster, service.id, change.arguments, keep_secrets=change.keeps_secrets)


def enroll_service(cluster: Asker, service_id: str) -> None:
    """Enroll a service again that was retired or removed, or that has left."""
    client = LedgerClient(cluster)
    client.follower.set(service_id)  # fails for an unknown id, which ENROLL would add
    client.follower.set(service_id, enroll=True)


def _check_cells(service: ListedFollower) -> dict[str, str]:
    checks = dict(enumerate(check_cells(service), 1))
    return {
        numbered(column, number): str(checks.get(number, {}).get(column, ""))
        for number in CHECK_NUMBERS
        for column in CHECK_COLUMNS
    }


def _sheet(cells: Cells) -> FleetSheet:
    """Return a sheet with a row for each check that has a filled cell. Raises CellsError."""
    other_cells = dict(cells)
    check_rows = []
    for number in CHECK_NUMBERS:
        row_cells = {}
        for column in CHECK_COLUMNS:
            row_cells[column] = other_cells.pop(numbered(column, number), "")
        check_rows.append(Row(number, row_cells))

    rows = [row for row in check_rows if any(row.cells.values())]
    if not rows:
        rows = check_rows[:1]

    for row in rows:
        if len(rows) > 1 and not row.cells["url"]:
            raise CellsError(SheetProblem(row.line, "url", "is empty: enter a URL, or remove this check"))
        if row is rows[0]:
            row.cells.update(other_cells)
        else:
            row.cells["id"] = other_cells["id"]

    headers = {column: column for column in cells}
    sheet = validate(Table(headers, [], rows), {}, can_scale=False)

    # A form's fields are never ambiguous.
    for entry in sheet.entries:
        for column, doubt in entry.doubts.items():
            if doubt.error:
                sheet.errors.append(SheetProblem(entry.row, column, doubt.error))
        entry.doubts = {}
        entry.position = entry.row - 1
    return sheet
