"""What a plan for the fleet means for the pay: its forecast, and the correction that backdates it."""

from __future__ import annotations

from msgspec.structs import replace

from super_node.ledger.money.amendments import Values
from super_node.operations.corrections import Correction, preview_correction
from super_node.operations.effects import Basis
from super_node.operations.fleet.forecast import SAME_TERMS, forecast
from super_node.operations.fleet.plan import ADD, OWNER, Plan
from super_node.operations.fleet.roster import Owner, Roster
from super_node.operations.fleet.sheet import Problem
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import counted
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded


def add_previews(cluster: Asker, roster: Roster, plan: Plan, progress: Progress = quiet) -> None:
    """Set the plan's `previews`. Raises ClusterError."""
    owners = {each.id: Owner(each.id, each.name) for each in plan.changes if each.kind == OWNER}
    changes = {each.id: each.terms for each in plan.changes if each.terms != SAME_TERMS}
    plan.previews = forecast(cluster, replace(roster, owners=roster.owners | owners), changes, progress)


def backdate(cluster: Asker, roster: Roster, plan: Plan, correction: Correction, progress: Progress) -> None:
    """Make the plan's weights, groups, owners and re-enrollments count from a time in an unpaid period.

    Each correction also sets its values from now on, so planning again after an interruption gives the
    rest. Raises ClusterError."""
    correction = correction._replace(onward=True)
    corrected: dict[str, Values] = {}
    for change in plan.changes:
        weight, group, owner, enrolled = change.terms
        values = Values(weight, group, owner, bool(enrolled))
        if change.action == ADD or values == Values():
            continue
        if owner is not None and owner not in roster.owners:
            problem = "a correction needs an owner who already exists: apply this row without a correction"
            plan.errors.append(Problem(change.row, "owner", problem))
        change.correction = correction.command(change.id, values)
        corrected[change.id] = values
    scope = (
        f"the correction covers {counted(len(corrected), 'service')}: those that this sheet changes or "
        "enrolls again. Additions and retirements count from now on. For any other service, use "
        + worded("`fleet correct`", page="“Correct a period”")
    )
    plan.warnings.append(Problem(None, None, scope))
    if corrected and not plan.errors:
        later = [each for each in plan.previews if each.basis == Basis.NEXT]
        past, warnings = preview_correction(cluster, correction, corrected, progress)
        plan.previews = past + later
        plan.warnings += [Problem(None, None, each) for each in warnings]
