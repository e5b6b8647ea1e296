"""`super-node payout NAME`: the options, and the output of a payout of points. For a period, see
period_payout.py."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from super_node.cli.options import (
    Between,
    add_config,
    add_csv,
    add_json,
    add_no_members,
    add_xlsx,
    command_line,
)
from super_node.cli.output import failed, print_json, print_table, printable, step_bar
from super_node.cli.payouts import payment_files, period_payout
from super_node.cli.payouts.common import RETRY_S, print_state, run_as_json, warn, warn_if_empty, with_advice
from super_node.cli.payouts.spreadsheet import SpreadsheetError, check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.report import to_csv
from super_node.operations.payouts.payment_files import PaymentFileError
from super_node.operations.payouts.points_payout import pay_points, preview_points
from super_node.operations.payouts.runs import Run, mark_paid, similar_payouts, undo
from super_node.operations.payouts.statements import StatementError
from super_node.pay.compute import PlanError
from super_node.pay.reading import find_payout
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.formatting import counted

_HEAD = ("follower", "points")
_WITHOUT_PERIOD = (
    "config.yaml has a pay plan, but without --period a payout claims whole balances. With `basis: time`, a "
    "period's payout then pays for the same time again"
)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node payout`."""
    parser.description = (
        "With --period, pay a closed period: compute each owner's amount under the pay plan, claim the "
        "period's points, and write payment files and statements. Without it, claim every follower's "
        "balance, and print the points. The command is idempotent: with the same NAME it resumes an "
        "interrupted payout or prints the same list again, and never claims points twice."
    )
    add_config(parser)
    add_json(parser)
    add_csv(parser)
    add_xlsx(parser)
    add_no_members(parser)
    parser.add_argument("name", metavar="NAME", help="name of the payout, such as 2026-11")
    parser.add_argument(
        "--min",
        type=Between(1, 10**15),
        default=1,
        metavar="N",
        help="skip followers with fewer than N points, which keep them for the next payout; the first run of "
        "a payout fixes N (default: 1)",
    )
    period_payout.add_options(parser)
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument("--dry-run", action="store_true", help="print the list without claiming any points")
    instead.add_argument(
        "--undo", action="store_true", help="return the claimed points, unless the payout is marked as paid"
    )
    instead.add_argument(
        "--paid", action="store_true", help="mark the payout as paid; it can then no longer be undone"
    )


def run(options: argparse.Namespace) -> int:
    """Print the list to pay. Return 0, 1 if it is not complete, or 2 for options that contradict each other.
    Raises ConfigError."""
    settings, name = client_settings(options.config), options.name
    try:
        _check_options(options)
        warn_if_empty(options.config, settings)
        with connect(settings, RETRY_S) as cluster:
            known = find_payout(cluster, name)
            if not (options.undo or options.paid):
                _warn_of_similar_names(cluster, name)
            if options.undo or not ((known and known.period) or (options.period and not options.paid)):
                if settings.payouts.currency and not (known or options.undo or options.paid):
                    warn(_WITHOUT_PERIOD)
                _pay_points(cluster, options)
            elif options.min != 1:
                raise _UsageError("--min counts points: for a period, set payouts.minimum in config.yaml")
            else:
                period_payout.run(cluster, settings, options, new=known is None)
    except _UsageError as error:
        failed("payout", error)
        return 2
    except ClusterError as error:
        return failed("payout", with_advice(error))
    except (SpreadsheetError, PlanError, PaymentFileError, StatementError) as error:
        return failed("payout", printable(str(error)))
    return 0


class _UsageError(Exception):
    """The options contradict each other."""


def _check_options(options: argparse.Namespace) -> None:
    if (options.undo or options.paid) and (options.min != 1 or options.no_members):
        raise _UsageError("--undo and --paid apply to the whole payout: omit --min and --no-members")
    if (options.undo or options.paid) and (given := period_payout.given_options(options)):
        raise _UsageError(f"--undo and --paid only change the payout's state: omit {given[0]}")
    if options.dry_run and payment_files.requested(options).names:
        raise _UsageError("a dry run writes no payment file, because a bank would execute it: omit --dry-run")
    if options.period is not None and not options.period.strip():
        raise _UsageError("--period is empty: give a period such as 2026-12")


def _warn_of_similar_names(cluster: Asker, name: str) -> None:
    if similar := similar_payouts(cluster, name):
        others = ", ".join(f"'{each.name}' ({each.state})" for each in similar)
        warn(
            f"'{name}' is a new payout, although its name differs only in case or spacing from {others}. "
            "To print an existing payout's list, type its name exactly"
        )


def _pay_points(cluster: Asker, options: argparse.Namespace) -> None:
    name = options.name
    if given := period_payout.given_options(options):
        raise _UsageError(f"{given[0]} requires a period: add one, such as --period 2026-12")
    kind = "dry run of payout" if options.dry_run else "undone payout" if options.undo else "payout"
    if options.xlsx is not None:
        check_target(options.xlsx, f"{kind} {name}")
    with step_bar() as progress:
        progress(f"payout {name}", 0, 0)
        if options.paid or options.undo:
            result = (mark_paid if options.paid else undo)(cluster, name, options.period, progress)
        else:
            operation = preview_points if options.dry_run else pay_points
            result = operation(cluster, name, options.min, members=not options.no_members, progress=progress)
    print_state(name, result)
    if options.json:
        print_json(run_as_json(name, result))
    elif options.csv:
        print_csv(to_csv(_HEAD, result.claims))
    else:
        _print_list(name, result, command_line(options.config, "payout", name))
    if options.xlsx is not None:
        notes = ((kind, name), ("state", result.note))
        write_xlsx(options.xlsx, f"{kind} {name}", _HEAD, result.claims, notes)


def _print_list(name: str, result: Run, command: str) -> None:
    """Print the list for people. For a resumed payout, a column shows which claims are from earlier runs."""
    head: tuple[str, ...] = _HEAD
    rows: Sequence[tuple[str | int, ...]] = result.claims
    if result.state == "continued":
        head = (*head, "claimed")
        rows = [(*row, "earlier" if n < result.claimed_before else "now") for n, row in enumerate(rows)]
    sums = (counted(len(rows), "follower"), sum(points for _, points in result.claims), "")[: len(head)]
    print_table(head, [*rows, sums], right=("points",), title=f"payout {name}")
    print(result.note)
    if result.to_pay:
        print(f"once the money is sent: {command} --paid")
        print(f"to return the points: {command} --undo")
