"""Makes the cluster's fleet equal to a file.

sheet.py reads and validates the file, planning.py compares it with the roster, and lease.py keeps concurrent
runs apart. The ledger records a run as one act. Repeating an interrupted run finishes it, as a second act.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from super_node.ledger.arguments import member_name
from super_node.ledger.enrollment.terms import MAX_POINTS
from super_node.ledger_client.follower import decode_info, info_command
from super_node.operations.corrections import CorrectionRequest
from super_node.operations.fleet.answers import NO_ANSWERS, SheetAnswers, unmatched_answers
from super_node.operations.fleet.conflicts import Overwrite, keep_all
from super_node.operations.fleet.lease import FleetLease, RejectedError
from super_node.operations.fleet.pay_changes import add_previews
from super_node.operations.fleet.plan import FleetChange, FleetPlan
from super_node.operations.fleet.planning import make_plan
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.fleet.sheet import FleetSheet, SheetProblem
from super_node.operations.fleet.undialable import address_problems
from super_node.operations.fleet.undone import with_undos
from super_node.operations.plans import find_plan
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker, BatchAsker, ClusterError, NoPermissionError, parse_info
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import PayoutSettings, Settings


class PartlyAppliedError(ClusterError):
    """A run failed after it had begun to apply its plan. `problem` is set if the cluster rejected a row."""

    def __init__(self, message: str, problem: SheetProblem | None = None) -> None:
        super().__init__(message)
        self.problem = problem


def plan_sheet(
    cluster: BatchAsker,
    settings: Settings,
    sheet: FleetSheet,
    *,
    prune: bool = False,
    answers: SheetAnswers = NO_ANSWERS,
    overwrite: Overwrite = keep_all,
    correction: CorrectionRequest | None = None,
    progress: Progress = quiet,
) -> FleetPlan:
    """Return what apply_sheet would do now, and change nothing. Raises ClusterError.

    prune: retire the followers that are not in the file. overwrite: see make_plan.
    correction: see `add_previews`."""
    plan, roster = _compare(cluster, settings, sheet, prune, answers, overwrite, progress)
    verify_checks(cluster, plan, settings)
    add_previews(cluster, roster, plan, progress, correction)
    return plan


def apply_sheet(
    cluster: BatchAsker,
    settings: Settings,
    sheet: FleetSheet,
    *,
    prune: bool = False,
    answers: SheetAnswers = NO_ANSWERS,
    overwrite: Overwrite = keep_all,
    correction: CorrectionRequest | None = None,
    progress: Progress = quiet,
    on_wait: Callable[[], None] = lambda: None,
    on_plan: Callable[[FleetPlan], None] = lambda _plan: None,
) -> FleetPlan:
    """Plan as plan_sheet does, apply the plan unless it has errors, and return it.

    on_wait: called when another run must finish first. on_plan: called before the first change, and may raise
    or add an error to cancel the run. Raises PartlyAppliedError, or another ClusterError if nothing has
    changed."""
    with FleetLease(cluster) as lease:

        def renewing(step: str, done: int, total: int) -> None:
            lease.renew()
            progress(step, done, total)

        compare = partial(_compare, cluster, settings, sheet, prune, answers, overwrite, renewing)
        plan, roster = lease.hold(compare, on_wait)
        verify_checks(cluster, plan, settings)
        # For a huge fleet, one step of this can outlast the lease, which would make `hold` fail.
        add_previews(cluster, roster, plan, renewing, correction)
        if plan.errors:
            return plan
        on_plan(plan)
        if plan.errors:
            return plan
        _send_changes(lease, plan, progress)
    return plan


def _send_changes(lease: FleetLease, plan: FleetPlan, progress: Progress) -> None:
    """Send the plan's commands. Raises PartlyAppliedError."""
    steps: list[tuple[FleetChange, Sequence[str]]] = []
    for change in plan.changes:
        if change.correction:
            steps.append((change, change.correction))
        steps.append((change, change.command))

    commands = [command for _, command in steps]
    try:
        lease.apply(commands, begin_step(progress, "applying", len(commands)))
    except RejectedError as error:
        change, _ = steps[error.position]
        message = f"the cluster rejected {change.name!r}: {error}"
        raise PartlyAppliedError(message, SheetProblem(change.row, None, message)) from error
    except ClusterError as error:
        raise PartlyAppliedError(str(error)) from error


def _compare(
    cluster: BatchAsker,
    settings: Settings,
    sheet: FleetSheet,
    prune: bool,
    answers: SheetAnswers,
    overwrite: Overwrite,
    progress: Progress,
) -> tuple[FleetPlan, Roster]:
    """Read the cluster's fleet, and return the plan for the sheet together with that roster."""
    advance = begin_step(progress, "reading the cluster's fleet")
    roster = read_roster(cluster, advance)

    advance = begin_step(progress, "comparing", len(sheet.entries))
    plan_for = partial(make_plan, sheet, prune=prune, answers=answers, overwrite=overwrite)
    plan = plan_for(roster, advance=advance)
    if protected := with_undos(cluster, roster, plan, begin_step(progress, "reading the audit trail")):
        roster = protected
        plan = plan_for(roster, advance=begin_step(progress, "comparing", len(sheet.entries)))
    if plan.errors:
        return plan, roster

    plan.unmatched += unmatched_answers(cluster, plan, answers)
    refuse_capped_points(cluster, settings, plan)
    return plan, roster


def _highest_uncapped_weight(cluster: BatchAsker, settings: Settings) -> int:
    """Return the highest weight whose points are not capped under the reward policy in force, which any
    member's FOLLOWER INFO has."""
    commands = [info_command(member_name(node.id)) for node in settings.cluster.nodes]
    for reply in cluster.ask_all(commands):
        if not isinstance(reply, ClusterError):
            policy = decode_info(reply).policy
            return MAX_POINTS // max(1, policy.reward, policy.penalty)
    return MAX_POINTS


def _pays_points(cluster: BatchAsker, payouts: PayoutSettings) -> bool:
    """Whether the pay depends on points. Without a pay plan, a payout lists points."""
    with suppress(ClusterError):
        if plan := find_plan(cluster, None).plan:
            return plan.basis == "points"
    return payouts.basis == "points" or not (payouts.pool or payouts.rate or payouts.budgets)


def refuse_capped_points(cluster: BatchAsker, settings: Settings, plan: FleetPlan) -> None:
    """Add an error if the pay depends on points, and the points of a new weight would be capped."""
    weighted = [change for change in plan.changes if change.terms.weight]
    if not weighted:
        return

    uncapped = _highest_uncapped_weight(cluster, settings)
    rows = [change.row for change in weighted if (change.terms.weight or 0) > uncapped]
    if rows and _pays_points(cluster, settings.payouts):
        message = (
            f"exceeds {uncapped:,} in {counted(len(rows), 'row')}. A turn is worth at most {MAX_POINTS:,} "
            "points, so pay by points is not proportional to these weights: first set a pay plan with "
            "`basis: time`, or use smaller weights"
        )
        plan.errors.append(SheetProblem(rows[0], "weight", message))


def verify_checks(cluster: Asker, plan: FleetPlan, settings: Settings) -> None:
    """Add an error for each of the plan's checks that the nodes would not run, or could not keep secret."""
    changes = [change for change in plan.changes if change.check]
    if plan.errors or not changes:
        return

    node: dict[str, str] = {}
    with suppress(NoPermissionError):
        node = parse_info(cluster.ask("RAFT", "INFO"))
    # This command's config.yaml need not be a node's.
    networks = node["checks_networks"].split() if "checks_networks" in node else settings.checks.networks
    stores_secret_urls = int(node.get("rules", NEWEST)) >= Rules.SECRET_URLS

    problems = address_problems({change.name: change.check for change in changes if change.check}, networks)
    plan.warnings += [SheetProblem(None, None, message) for message in problems.warnings]
    for change in changes:
        assert change.check is not None
        for position, refusal in problems.refusals.get(change.name, ()):
            plan.errors.append(SheetProblem(change.check_rows[position], "url", refusal))
        for row, endpoint in zip(change.check_rows, change.check.endpoints, strict=True):
            if endpoint.secret_url and not stores_secret_urls:
                message = "a secret in a URL requires release 0.14.0 on every node: upgrade the nodes"
                plan.errors.append(SheetProblem(row, "url", message))
