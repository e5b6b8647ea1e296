"""`super-node fleet apply FILE`: validates a fleet file, prints what it changes, and applies it.

sheet.py reads the file, plan.py compares it with the roster, lease.py runs the plan, and plan_text.py prints.
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import os
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from super_node.cli.fleet.plan_text import as_json, print_plan, print_problems, summary
from super_node.cli.options import Between, add_json
from super_node.cli.output import ended_by_sigterm, failed, print_json, progress_bar
from super_node.ledger.arguments import member_name
from super_node.ledger.enrollment.services import MAX_WEIGHT
from super_node.ledger.enrollment.terms import MOST_POINTS
from super_node.operations.fleet.lease import Lease, RejectedError
from super_node.operations.fleet.plan import Plan, make_plan
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.operations.fleet.sheet import Problem, Sheet, SheetError, read_fleet_table, validate
from super_node.operations.fleet.undialable import address_warnings
from super_node.remote.cluster import ClusterClient, ClusterError, connect
from super_node.remote.link import client_settings, fields
from super_node.runtime.formatting import counted
from super_node.settings import Settings

_RESUME = "a part of the plan may be applied: run the command again to finish it"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet apply`."""
    parser.description = (
        "Validate a fleet file, print what it changes, and apply it. If the file has an error, "
        "nothing is applied and the exit code is 2. Running the command again finishes an interrupted run."
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="a CSV, xlsx or YAML file")
    parser.add_argument("--dry-run", action="store_true", help="print the plan, and change nothing")
    parser.add_argument("--prune", action="store_true", help="retire the followers that the file lacks")
    parser.add_argument(
        "--scale-weights",
        type=Between(1, MAX_WEIGHT),
        default=1,
        metavar="N",
        help="multiply the file's weights by N, so that a weight such as 2.5 becomes whole",
    )
    parser.add_argument(
        "--sheet", metavar="NAME", help="the sheet of an xlsx file to read (default: the first)"
    )
    parser.add_argument(
        "--encoding",
        type=_encoding,
        metavar="NAME",
        help="the encoding of a CSV file that is not Unicode, such as windows-1250",
    )
    parser.add_argument(
        "--allow-shared",
        action="append",
        default=[],
        metavar="OWNER",
        help="let this owner get the account or e-mail address of a follower's former owner; can be repeated",
    )
    add_json(parser)


def _encoding(name: str) -> str:
    try:
        b"\xe4".decode(name, "replace")
    except (LookupError, ValueError):
        raise argparse.ArgumentTypeError(f"{name!r} is unknown: give a name such as windows-1250") from None
    return name


def run(options: argparse.Namespace) -> int:
    """Apply the file, and return the exit code. Raises ClusterError and ConfigError."""
    gc.disable()  # a large file makes a million objects that all stay in use
    try:
        return _run(options)
    finally:
        gc.enable()


def _run(options: argparse.Namespace) -> int:
    settings = client_settings(options.config)
    try:
        with progress_bar() as (stage, advance):
            stage("reading the file", None)
            table = read_fleet_table(options.file, options.sheet, options.encoding)
            stage("validating", len(table.rows))
            sheet = validate(table, os.environ, options.scale_weights, advance)
    except SheetError as error:
        return _refuse(options, Sheet(), Plan(errors=error.problems))
    if sheet.errors:  # the cluster can reveal more of them, but is not worth waiting for
        plan = Plan(errors=sheet.errors, warnings=sheet.warnings)
        with contextlib.suppress(ClusterError), connect(settings, 0) as cluster:
            plan = _plan(options, settings, sheet, cluster, lambda: None)
        return _refuse(options, sheet, plan)
    with (
        ended_by_sigterm(),
        connect(settings, RETRY_S, leader_first=True) as cluster,
        Lease(cluster) as lease,
    ):
        planning = partial(_plan, options, settings, sheet, cluster, lease.renew)
        plan = planning() if options.dry_run else lease.hold(planning, _tell_waiting)
        if plan.errors:
            return _refuse(options, sheet, plan)
        checks = {each.name: each.check for each in plan.changes if each.check}
        plan.warnings += [
            Problem(None, None, each) for each in address_warnings(checks, settings.checks.networks)
        ]
        return _carry_out(options, sheet, plan, lease)


def _tell_waiting() -> None:
    print("Waiting for another `fleet apply` to finish…", file=sys.stderr, flush=True)


def _plan(
    options: argparse.Namespace,
    settings: Settings,
    sheet: Sheet,
    cluster: ClusterClient,
    renew: Callable[[], None],
) -> Plan:
    def step(count: int) -> None:
        advance(count)
        renew()

    with progress_bar() as (stage, advance):
        stage("reading the cluster's fleet", None)
        max_weight, roster = _max_weight(cluster, settings), read_roster(cluster, step)
        stage("comparing", len(sheet.entries))
        return make_plan(
            sheet,
            roster,
            prune=options.prune,
            max_weight=max_weight,
            sharing=options.allow_shared,
            advance=step,
        )


def _max_weight(cluster: ClusterClient, settings: Settings) -> int:
    """Return the highest weight under the reward policy in force, which any member's FOLLOWER INFO has."""
    for member in settings.cluster.nodes:
        policy = fields(fields(cluster.reply_to("FOLLOWER", "INFO", member_name(member.id))).get("policy"))
        if policy:
            return min(MAX_WEIGHT, MOST_POINTS // max(1, int(policy["reward"]), int(policy["penalty"])))
    return MAX_WEIGHT


def _refuse(options: argparse.Namespace, sheet: Sheet, plan: Plan) -> int:
    if options.json:
        print_json(as_json(plan, sheet.variables, applied=False))
    else:
        print_problems(f"warning: {options.file}", plan.warnings, sheet.headers)
        print_problems(str(options.file), plan.errors, sheet.headers)
    failed("fleet apply", f"{counted(len(plan.errors), 'error')} in the file; nothing was changed")
    return 2


def _carry_out(options: argparse.Namespace, sheet: Sheet, plan: Plan, lease: Lease) -> int:
    if not options.json:
        print_plan(plan, prune=options.prune)
        if sheet.variables:
            print(f"Environment variables used: {', '.join(sorted(sheet.variables))}", flush=True)
        print_problems(f"warning: {options.file}", plan.warnings, sheet.headers)
    if not options.dry_run:
        try:
            with progress_bar() as (stage, advance):
                stage("applying", len(plan.changes))
                lease.apply([each.command for each in plan.changes], advance)
        except RejectedError as error:
            change = plan.changes[error.position]
            problem = Problem(change.row, None, f"the cluster rejected {change.name!r}: {error}")
            print_problems(str(options.file), [problem], sheet.headers)
            return failed("fleet apply", f"correct this; {_RESUME}")
        except ClusterError as error:
            return failed("fleet apply", f"{error}; {_RESUME}")
        except KeyboardInterrupt:
            failed("fleet apply", f"interrupted; {_RESUME}")
            raise
    if options.json:
        print_json(as_json(plan, sheet.variables, applied=not options.dry_run))
    else:
        outcome = (
            "No changes" if not plan.changes else "Dry run, not applied" if options.dry_run else "Applied"
        )
        print(f"{outcome}: {summary(plan, prune=options.prune)}.")
    return 0
