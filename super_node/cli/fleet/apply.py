"""`super-node fleet apply FILE`: validates a fleet file, prints what it changes, and applies it."""

from __future__ import annotations

import argparse
import contextlib
import os
import secrets
import sys
from fractions import Fraction
from pathlib import Path

from super_node.cli.fleet.moments import EXAMPLES, add_timezone, start_of
from super_node.cli.fleet.plan_text import as_json, conflict_problem, print_plan, print_problems
from super_node.cli.gc_pause import gc_paused
from super_node.cli.options import add_encoding, add_json
from super_node.cli.output import ended_by_sigterm, failed, print_json, step_bar
from super_node.operations.corrections import CorrectionRequest
from super_node.operations.fleet.accidents import CONFIRMABLE
from super_node.operations.fleet.answers import SheetAnswers
from super_node.operations.fleet.apply import PartlyAppliedError, apply_sheet, plan_sheet
from super_node.operations.fleet.conflicts import Overwrite
from super_node.operations.fleet.plan import FleetPlan
from super_node.operations.fleet.roster import RETRY_S
from super_node.operations.fleet.sheet import FleetSheet, SheetError, parse_factor, read_sheet
from super_node.operations.fleet.sheet_review import summary
from super_node.operations.payouts.periods import find_period
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import BatchAsker
from super_node.settings import Settings
from super_node.tables.reader import TableError, read_file

_WAITING = "Waiting for another `fleet apply` to finish…"
_RESUME = "the plan may be partly applied: run the command again to finish"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet apply`."""
    parser.description = (
        "Validate a fleet file, print what it changes, and apply it. If the file has an error, "
        "nothing is applied and the exit code is 2. Running the command again finishes an interrupted run."
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="a CSV, xlsx or YAML file")
    parser.add_argument("--dry-run", action="store_true", help="print the plan, and change nothing")
    parser.add_argument("--prune", action="store_true", help="retire services that are not in the file")
    parser.add_argument(
        "--scale-weights",
        type=_factor,
        default=1,
        metavar="N",
        help="multiply the file's weights by N, such as 100 for decimals, or 1e-9 for very large stakes",
    )
    parser.add_argument(
        "--round-weights", action="store_true", help="round each weight to an integer, after --scale-weights"
    )
    parser.add_argument(
        "--sheet", metavar="NAME", help="the sheet of an xlsx file to read (default: the first)"
    )
    add_encoding(parser, "a CSV file")
    for option, meaning in (
        ("--renamed-to", "this is the new name of the owner whom it replaces, who keeps all pay"),
        ("--sold-to", "this new owner has bought the services of the owner whom it replaces"),
        ("--allow-shared", "this owner may get another owner's account or other details"),
    ):
        parser.add_argument(
            option, action="append", default=[], metavar="OWNER", help=f"{meaning} (repeatable)"
        )
    parser.add_argument(
        "--confirm",
        action="append",
        default=[],
        choices=CONFIRMABLE,
        help="cells of this column are emptied, or moved to other rows, on purpose (repeatable)",
    )
    parser.add_argument(
        "--browser-changes",
        choices=("keep", "overwrite"),
        help="what to do where the file would take back a change that was made elsewhere, such as in the "
        "browser or by a command (default: an error)",
    )
    parser.add_argument(
        "--from-period",
        nargs=2,
        metavar=("PERIOD", "REASON"),
        help="correct an unpaid period: weights, groups, owners and re-enrollments count from its start",
    )
    parser.add_argument(
        "--from", dest="begin", metavar="TIME", help=f"with --from-period, a later start: {EXAMPLES}"
    )
    add_timezone(parser)
    add_json(parser)


def _factor(text: str) -> Fraction:
    try:
        return parse_factor(text)
    except ValueError as problem:
        raise argparse.ArgumentTypeError(str(problem)) from None


def run(options: argparse.Namespace) -> int:
    """Apply the file, and return the exit code. Raises ClusterError and ConfigError."""
    with gc_paused():  # a large file makes a million objects that all stay in use
        return _run(options)


def _run(options: argparse.Namespace) -> int:
    settings = client_settings(options.config)
    try:
        sheet = _read(options)
    except SheetError as error:
        return _refuse(options, FleetSheet(), FleetPlan(errors=error.problems))
    if sheet.errors:  # the cluster can reveal more of them, but is not worth waiting for
        plan = FleetPlan(errors=sheet.errors, warnings=sheet.warnings)
        with contextlib.suppress(ClusterError), connect(settings, 0) as cluster:
            plan = _dry_run(options, settings, sheet, cluster)
        return _refuse(options, sheet, plan)
    try:
        with ended_by_sigterm(), connect(settings, RETRY_S, leader_first=True) as cluster:
            plan = (_dry_run if options.dry_run else _apply)(options, settings, sheet, cluster)
    except PartlyAppliedError as error:
        if error.problem is None:
            return failed("fleet apply", f"{error}; {_RESUME}")
        print_problems(str(options.file), [error.problem], sheet.headers)
        return failed("fleet apply", f"fix this error; {_RESUME}")
    if plan.errors:
        return _refuse(options, sheet, plan)
    if options.json:
        print_json(as_json(plan, sheet.variables, applied=not options.dry_run))
    else:
        outcome = (
            "No changes" if not plan.changes else "Dry run, not applied" if options.dry_run else "Applied"
        )
        print(f"{outcome}: {summary(plan, prune=options.prune)}.")
        if plan.changes and not options.dry_run:
            print("If the file was wrong, run: super-node fleet undo")
    return 0


def _read(options: argparse.Namespace) -> FleetSheet:
    try:
        content = read_file(options.file)
    except TableError as error:
        raise SheetError(*error.problems) from None
    with step_bar() as bar:
        return read_sheet(
            content,
            options.file.name,
            os.environ,
            sheet_name=options.sheet,
            encoding=options.encoding,
            weight_factor=options.scale_weights,
            round_weights=options.round_weights,
            progress=bar,
        )


def _dry_run(
    options: argparse.Namespace, settings: Settings, sheet: FleetSheet, cluster: BatchAsker
) -> FleetPlan:
    with step_bar() as bar:
        plan = plan_sheet(
            cluster,
            settings,
            sheet,
            prune=options.prune,
            answers=_answers(options),
            overwrite=_overwrite(options),
            correction=_correction(options, cluster),
            progress=bar,
        )
    if not plan.errors:
        _review(options, sheet, plan)
    return plan


def _apply(
    options: argparse.Namespace, settings: Settings, sheet: FleetSheet, cluster: BatchAsker
) -> FleetPlan:
    bars, has_begun = contextlib.ExitStack(), False
    bar = bars.enter_context(step_bar())

    def progress(step: str, done: int, total: int) -> None:
        bar(step, done, total)

    def on_plan(plan: FleetPlan) -> None:
        nonlocal bar, has_begun
        bars.close()  # a bar would capture what is printed
        _review(options, sheet, plan)
        bar, has_begun = bars.enter_context(step_bar()), True

    try:
        with bars:
            return apply_sheet(
                cluster,
                settings,
                sheet,
                prune=options.prune,
                answers=_answers(options),
                overwrite=_overwrite(options),
                correction=_correction(options, cluster),
                progress=progress,
                on_wait=lambda: print(_WAITING, file=sys.stderr, flush=True),
                on_plan=on_plan,
            )
    except KeyboardInterrupt:
        if has_begun:
            failed("fleet apply", f"interrupted; {_RESUME}")
        raise


def _correction(options: argparse.Namespace, cluster: BatchAsker) -> CorrectionRequest | None:
    if options.from_period is None:
        if options.begin:
            raise ConfigError("--from", "requires --from-period", "fleet apply")
        return None
    period, reason = options.from_period
    return CorrectionRequest(
        f"sheet-{secrets.token_hex(6)}", find_period(cluster, period).name, reason, start_of(options)
    )


def _answers(options: argparse.Namespace) -> SheetAnswers:
    return SheetAnswers(options.renamed_to, options.sold_to, options.allow_shared, options.confirm)


def _overwrite(options: argparse.Namespace) -> Overwrite:
    return lambda _conflict: options.browser_changes == "overwrite"


def _review(options: argparse.Namespace, sheet: FleetSheet, plan: FleetPlan) -> None:
    """Add the conflicts and the unmatched options to the plan's problems. Print a plan without errors."""
    plan.errors += plan.unmatched
    problems = plan.warnings if options.browser_changes else plan.errors
    problems += [conflict_problem(each, is_decided=bool(options.browser_changes)) for each in plan.conflicts]
    if not options.json and not plan.errors:
        print_plan(plan, prune=options.prune)
        if sheet.variables:
            print(f"Environment variables used: {', '.join(sorted(sheet.variables))}", flush=True)
        print_problems(f"warning: {options.file}", plan.warnings, sheet.headers)


def _refuse(options: argparse.Namespace, sheet: FleetSheet, plan: FleetPlan) -> int:
    if options.json:
        print_json(as_json(plan, sheet.variables, applied=False))
    else:
        print_problems(f"warning: {options.file}", plan.warnings, sheet.headers)
        print_problems(str(options.file), plan.errors, sheet.headers)
    failed("fleet apply", f"{counted(len(plan.errors), 'error')} in the file; nothing was changed")
    return 2
