"""What a plan for the fleet means for the pay: its forecast, and the correction that backdates it."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations.corrections import CorrectionRequest, preview_correction, span_of
from super_node.operations.effects import Basis
from super_node.operations.fleet.forecast import SAME_TERMS, forecast
from super_node.operations.fleet.planning import ChangeAction, FleetPlan
from super_node.operations.fleet.regrouping import lost_maintenance
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.sheet import SheetProblem
from super_node.operations.payouts.money_list import abridged
from super_node.operations.payouts.statement_facts import read_audit
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import counted
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import worded


def add_previews(cluster: Asker, roster: Roster, plan: FleetPlan, progress: Progress = quiet) -> None:
    """Set the plan's `previews`, and warn of what they cannot show. Raises ClusterError."""
    owners = dict(roster.owners)
    new_terms = {}
    for change in plan.changes:
        if change.kind == EditSubject.OWNER:
            owners[change.id] = ListedOwner(change.id, change.name)
        if change.terms != SAME_TERMS:
            new_terms[change.id] = change.terms
    plan.previews = forecast(cluster, replace(roster, owners=owners), new_terms, progress)

    groups = {service_id: terms.group for service_id, terms in new_terms.items()}
    plan.warnings += [
        SheetProblem(None, None, warning) for warning in lost_maintenance(cluster, roster, groups)
    ]


def backdate(
    cluster: Asker, roster: Roster, plan: FleetPlan, correction: CorrectionRequest, progress: Progress
) -> None:
    """Make the plan's weights, groups, owners and re-enrollments count from a time in an unpaid period.

    A service that was added since then, and that the plan retires, earns nothing. Each correction also sets
    its values from now on, so planning again after an interruption gives the rest. Raises ClusterError."""
    correction = correction._replace(onward=True)
    corrected: dict[str, CorrectedValues] = {}
    added = _added_since(cluster, span_of(cluster, correction)[0])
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

    scope = (
        f"the correction covers {counted(len(corrected), 'service')}: those that this sheet changes. "
        "Its additions count from now on. For any other service, use "
        + worded("`fleet correct`", page="“Correct a period”")
    )
    plan.warnings += [SheetProblem(None, None, warning) for warning in (scope, *_retirement_warnings(plan))]

    if corrected and not plan.errors:
        later = [preview for preview in plan.previews if preview.basis == Basis.NEXT]
        past, warnings = preview_correction(cluster, correction, corrected, progress)
        plan.previews = past + later
        plan.warnings += [SheetProblem(None, None, warning) for warning in warnings]


def _added_since(cluster: Asker, since_ms: int) -> set[str]:
    """Return the services that were not enrolled at a moment, and have been enrolled only once since."""
    entries, _ = read_audit(cluster, since_ms)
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

    free_in_steps(entries)
    return added - retired


def _retirement_warnings(plan: FleetPlan) -> Iterator[str]:
    retired = [change for change in plan.changes if change.action == ChangeAction.RETIRE]
    if names := [change.name for change in retired if change.correction]:
        yield f"these services were added after the start, and lose their pay since then: {abridged(names)}"
    if names := [change.name for change in retired if not change.correction]:
        yield f"these services are retired from now on, and keep what they have earned: {abridged(names)}"
