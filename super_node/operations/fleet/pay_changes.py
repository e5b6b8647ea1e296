"""What a plan for the fleet means for the pay: its forecast, and the correction that backdates it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger_client import follower as follower_commands
from super_node.ledger_client import owner as owner_commands
from super_node.ledger_client.section import CommandWords
from super_node.operations.corrections import CorrectionRequest, preview_backdated, span_of
from super_node.operations.fleet.forecast import forecast
from super_node.operations.fleet.plan import SAME_TERMS, ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.regrouping import lost_maintenance
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.sheet import SheetProblem
from super_node.operations.fleet.undo_outlook import not_undoable
from super_node.operations.outdated_files import outdated_file_warnings
from super_node.operations.payouts.statement_facts import read_audit
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import abridged, worded


def add_previews(
    cluster: Asker,
    roster: Roster,
    plan: FleetPlan,
    progress: Progress = quiet,
    correction: CorrectionRequest | None = None,
) -> None:
    """Set the plan's `previews`, and warn of what they cannot show. Raises ClusterError.

    correction: makes the plan's changes count from a time in an unpaid period."""
    if plan.errors:
        return
    groups = {change.id: change.terms.group for change in plan.changes if change.terms != SAME_TERMS}
    _warn(plan, lost_maintenance(cluster, roster, groups))
    warn_of_outdated_files(cluster, plan)
    plan.not_undoable = not_undoable(plan, roster)

    corrected = {}
    if correction:
        correction = correction._replace(onward=True)
        corrected = _backdate(cluster, roster, plan, correction)
    if plan.errors:
        return

    owners = dict(roster.owners)
    commands = {}
    for change in plan.changes:
        if change.kind == EditSubject.OWNER:
            owners[change.id] = ListedOwner(change.id, change.name)
        if change.terms != SAME_TERMS:
            commands[change.id] = _commands_for_pay(change, roster)
    roster = replace(roster, owners=owners)

    if correction and corrected:
        outlook = preview_backdated(cluster, roster, correction, corrected, commands, progress)
        previews = outlook.previews
        _warn(plan, outlook.warnings)
    else:
        previews = forecast(cluster, roster, commands, progress)
    plan.previews = previews or []
    plan.is_priced = previews is not None


def warn_of_outdated_files(cluster: Asker, plan: FleetPlan) -> None:
    """Add the warnings about payment files with an account that the plan replaces. Raises ClusterError."""
    accounts = {
        change.id: str(change.fields[OwnerField.ACCOUNT][1] or "")
        for change in plan.changes
        if change.action == ChangeAction.CHANGE and OwnerField.ACCOUNT in change.fields
    }
    _warn(plan, outdated_file_warnings(cluster, accounts))


def _warn(plan: FleetPlan, warnings: Iterable[str]) -> None:
    plan.warnings += [SheetProblem(None, None, warning) for warning in warnings]


def _commands_for_pay(change: FleetChange, roster: Roster) -> list[CommandWords]:
    """Return a change's commands without the names and the checks, which have secrets and move no money."""
    weight, group, owner, enrolled = change.terms
    commands = []
    if owner and owner not in roster.owners:
        commands.append(owner_commands.set_command(owner, {}))
    if change.correction:
        commands.append(change.correction)

    if change.action == ChangeAction.RETIRE:
        commands.append(tuple(change.command))
    else:
        commands.append(
            follower_commands.set_command(
                change.id, enroll=bool(enrolled), group=group, owner=owner, weight=weight
            )
        )
    return commands


def _backdate(
    cluster: Asker, roster: Roster, plan: FleetPlan, correction: CorrectionRequest
) -> dict[str, CorrectedValues]:
    """Add a correction to each change of a weight, group, owner or enrollment. Return its values by service.

    A service that was added since then, and that the plan retires, earns nothing. Each correction also sets
    its values from now on, so planning again after an interruption gives the rest."""
    corrected: dict[str, CorrectedValues] = {}
    since_ms = span_of(cluster, correction)[0]
    entries, _ = read_audit(cluster, since_ms)
    added = _added_since(entries, since_ms)
    is_repeated = any(_is_part_of(entry, correction) for entry in entries)
    free_in_steps(entries)

    for change in plan.changes:
        weight, group, owner, enrolled = change.terms
        if change.action == ChangeAction.RETIRE and change.id in added:
            weight = 0
        values = CorrectedValues(weight, group, owner, bool(enrolled))
        if change.action == ChangeAction.ADD or values == CorrectedValues():
            continue
        if owner is not None and owner not in roster.owners:
            problem = "a correction needs an owner who already exists: apply this row without a correction"
            plan.errors.append(SheetProblem(change.row, "owner", problem))
        change.correction = correction.command(change.id, values)
        corrected[change.id] = values

    if not corrected and not is_repeated:
        option = worded("--from-period", page="the correction")
        fix = worded("use `fleet correct`", page="add a correction under “Corrections”")
        message = (
            f"{option} matches nothing, because the file changes no weight, group or owner of an existing "
            f"service: omit it. To backdate a change that is already applied, {fix}"
        )
        plan.errors.append(SheetProblem(None, None, message))
        return corrected

    scope = (
        f"the correction covers {counted(len(corrected), 'service')}: those that this sheet changes. "
        "Its additions count from now on. For any other service, use `fleet correct`"
    )
    if worded(scope, page=""):  # the form says this beside its field
        _warn(plan, [scope])
    _warn(plan, _retirement_warnings(plan))
    return corrected


def _is_part_of(entry: ListedAuditEntry, correction: CorrectionRequest) -> bool:
    """Return whether an earlier run of the same command may have made this entry."""
    is_from_sheet = entry.action == AuditAction.CORRECT and entry.act_kind == ActKind.SHEET
    return is_from_sheet and entry.new["reason"] == correction.reason


def _added_since(entries: Iterable[ListedAuditEntry], since_ms: int) -> set[str]:
    """Return the services that were not enrolled at a moment, and have been enrolled only once since."""
    added = set()
    retired = set()
    for entry in entries:
        if not entry.follower or entry.at < since_ms:
            continue
        has_returned = entry.action == AuditAction.ENROLL and entry.old == "retired"
        if entry.action == AuditAction.ADD or has_returned:
            added.add(entry.follower)
        elif entry.action == AuditAction.RETIRE:
            retired.add(entry.follower)
    return added - retired


def _retirement_warnings(plan: FleetPlan) -> Iterator[str]:
    retired = [change for change in plan.changes if change.action == ChangeAction.RETIRE]
    if names := [change.name for change in retired if change.correction]:
        yield f"these services were added after the start, and lose their pay since then: {abridged(names)}"
    if names := [change.name for change in retired if not change.correction]:
        yield f"these services are retired from now on, and keep what they have earned: {abridged(names)}"
