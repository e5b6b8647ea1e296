"""What a plan for the fleet means for the pay: its forecast, and the correction that backdates it."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.money.corrections import Values
from super_node.operations.corrections import CorrectionRequest, preview_correction, span_of
from super_node.operations.effects import Basis
from super_node.operations.fleet.forecast import SAME_TERMS, forecast
from super_node.operations.fleet.plan import ADD, RETIRE, Plan
from super_node.operations.fleet.regrouping import lost_maintenance
from super_node.operations.fleet.roster import Owner, Roster
from super_node.operations.fleet.sheet import Problem
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.statement_facts import read_audit
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import counted
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import worded


def add_previews(cluster: Asker, roster: Roster, plan: Plan, progress: Progress = quiet) -> None:
    """Set the plan's `previews`, and warn of what they cannot show. Raises ClusterError."""
    owners = {each.id: Owner(each.id, each.name) for each in plan.changes if each.kind == EditSubject.OWNER}
    changes = {each.id: each.terms for each in plan.changes if each.terms != SAME_TERMS}
    plan.previews = forecast(cluster, replace(roster, owners=roster.owners | owners), changes, progress)
    groups = {its_id: each.group for its_id, each in changes.items()}
    plan.warnings += [Problem(None, None, each) for each in lost_maintenance(cluster, roster, groups)]


def backdate(
    cluster: Asker, roster: Roster, plan: Plan, correction: CorrectionRequest, progress: Progress
) -> None:
    """Make the plan's weights, groups, owners and re-enrollments count from a time in an unpaid period.

    A service that was added since then, and that the plan retires, earns nothing. Each correction also sets
    its values from now on, so planning again after an interruption gives the rest. Raises ClusterError."""
    correction = correction._replace(onward=True)
    corrected: dict[str, Values] = {}
    added = _added_since(cluster, span_of(cluster, correction)[0])
    for change in plan.changes:
        weight, group, owner, enrolled = change.terms
        if change.action == RETIRE and change.id in added:
            weight = 0
        values = Values(weight, group, owner, bool(enrolled))
        if change.action == ADD or values == Values():
            continue
        if owner is not None and owner not in roster.owners:
            problem = "a correction needs an owner who already exists: apply this row without a correction"
            plan.errors.append(Problem(change.row, "owner", problem))
        change.correction = correction.command(change.id, values)
        corrected[change.id] = values
    scope = (
        f"the correction covers {counted(len(corrected), 'service')}: those that this sheet changes. "
        "Its additions count from now on. For any other service, use "
        + worded("`fleet correct`", page="“Correct a period”")
    )
    plan.warnings += [Problem(None, None, each) for each in (scope, *_retirement_warnings(plan))]
    if corrected and not plan.errors:
        later = [each for each in plan.previews if each.basis == Basis.NEXT]
        past, warnings = preview_correction(cluster, correction, corrected, progress)
        plan.previews = past + later
        plan.warnings += [Problem(None, None, each) for each in warnings]


def _added_since(cluster: Asker, since_ms: int) -> set[str]:
    """Return the services that were not enrolled at a moment, and have been enrolled only once since."""
    entries, _ = read_audit(cluster, since_ms)
    added, retired = set[str](), set[str]()
    for each in entries:
        if each.follower and each.at >= since_ms:
            if each.action == "add" or (each.action, each.old) == ("enroll", "retired"):
                added.add(each.follower)
            elif each.action == "retire":
                retired.add(each.follower)
    free_in_steps(entries)
    return added - retired


def _retirement_warnings(plan: Plan) -> Iterator[str]:
    retired = [each for each in plan.changes if each.action == RETIRE]
    if names := [each.name for each in retired if each.correction]:
        yield f"these services were added after the start, and lose their pay since then: {some(names)}"
    if names := [each.name for each in retired if not each.correction]:
        yield f"these services are retired from now on, and keep what they have earned: {some(names)}"
