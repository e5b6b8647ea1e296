"""`super-node payout NAME --period PERIOD`: prints the payout of a period, and writes its files."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from super_node.cli.options import command_line
from super_node.cli.output import print_json, print_table, printable, step_bar
from super_node.cli.payouts import payment_files, statements
from super_node.cli.payouts.common import print_state, run_as_json, warn
from super_node.cli.payouts.rewards import open_records
from super_node.cli.payouts.spreadsheet import check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.report import to_csv
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.payments import Line
from super_node.operations.payouts import money_list
from super_node.operations.payouts.payment_files import PaymentFileError
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.operations.payouts.statements import assemble_statements
from super_node.pay.compute import Result
from super_node.pay.money import display
from super_node.pay.plan import Plan, in_words, thresholds
from super_node.pay.reading import Period
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import counted
from super_node.settings import Settings


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that pay a period."""
    parser.add_argument(
        "--period",
        metavar="PERIOD",
        help="pay money for a closed period, under the plan `payouts` in config.yaml: such as 2026-12, "
        "2026-W52 or 2026-12-24, or `current` with --dry-run",
    )
    parser.add_argument("--pool", metavar="AMOUNT", help="share this amount instead of payouts.pool")
    payment_files.add_options(parser)
    parser.add_argument(
        "--statements",
        type=Path,
        metavar="DIR",
        help="write an HTML statement for each owner, and the record that `verify` recomputes",
    )


def given_options(options: argparse.Namespace) -> list[str]:
    """Return the given options that only the payout of a period takes, --period aside."""
    names = ("pool", "sepa", "safe", "paypal", "execute_on", "statements")
    return [f"--{name.replace('_', '-')}" for name in names if getattr(options, name) is not None]


def run(cluster: Asker, settings: Settings, options: argparse.Namespace, *, new: bool) -> None:
    """Check the paths, run the payout, and write its output. new: no payout has this name yet.

    Raises the errors of pay_period, SpreadsheetError and StatementError."""
    name, request = options.name, payment_files.requested(options)
    kind = "dry run of payout" if options.dry_run else "payout"
    payment_files.check_paths(request, name, new=new)
    if options.xlsx is not None:
        check_target(options.xlsx, f"{kind} {name}")
    if options.statements is not None:
        statements.check(options.statements, name, dry_run=options.dry_run)
    with step_bar() as progress:
        payout = pay_period(
            cluster,
            settings.payouts,
            name,
            options.period,
            pool=options.pool,
            files=request,
            dry_run=options.dry_run,
            mark_paid=options.paid,
            progress=progress,
        )
    _print(settings, options, kind, payout)
    warnings = payout.warnings
    if payout.files and payout.files.unit_warning:
        _confirm(payout.files.unit_warning)
        warnings = [*warnings, payout.files.unit_warning]
    written = _write_files(cluster, settings, options, kind, payout)
    if options.json:
        shown = run_as_json(name, payout.run, serial=payout.serial)
        shown |= {"sha256": payout.recorded and payout.recorded.sha256, "warnings": warnings, **written}
        print_json(shown | money_list.for_programs(payout.period, payout.plan, payout.result))
    elif payout.run.to_pay and not options.csv:
        command = command_line(options.config, "payout", name)
        print(f"once the money is sent: {command} --paid\nto cancel the payout: {command} --undo")


def _print(settings: Settings, options: argparse.Namespace, kind: str, payout: PeriodPayout) -> None:
    if options.dry_run:
        _print_lines(options, [f"plan: {in_words(payout.plan, settings.payouts.period)}"])
    print_state(payout.name, payout.run)
    if options.csv:
        rows = money_list.rows(payout.name, payout.period, payout.result, payout.serial, typed=False)
        print_csv(to_csv(money_list.HEAD, rows))
    elif not options.json:
        _print_list(f"{kind} {payout.name}", payout.period, payout.plan, payout.result)
        print(printable(payout.run.note))
    for warning in payout.warnings:
        warn(warning)


def _print_lines(options: argparse.Namespace, lines: Iterable[str]) -> None:
    for line in lines:
        print(printable(line), file=sys.stderr if options.json or options.csv else sys.stdout)


def _confirm(warning: str) -> None:
    """Print the warning. In a terminal, raise PaymentFileError unless the user confirms."""
    warn(warning)
    if sys.stdin and sys.stdin.isatty() and sys.stderr.isatty():
        print("Write this file? [y/N] ", end="", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise PaymentFileError("no file was written: correct payouts.token, or omit --safe")


def _write_files(
    cluster: Asker, settings: Settings, options: argparse.Namespace, kind: str, payout: PeriodPayout
) -> dict[str, Any]:
    """Write the files that the options ask for, and return what --json shows of them."""
    name, period, result = payout.name, payout.period, payout.result
    shown: dict[str, Any] = {}
    if options.xlsx is not None:
        notes = [(kind, name), ("state", payout.run.note), ("period", period.span())]
        notes += msgspec.structs.asdict(result.totals).items()
        rows = money_list.rows(name, period, result, payout.serial, typed=True)
        write_xlsx(options.xlsx, f"{kind} {name}", money_list.HEAD, rows, notes, private=True)
    if payout.files:
        payment_files.write(payment_files.requested(options), payout.files)
        shown["payment_files"] = payout.files.export
        _print_lines(options, payment_files.lines(payout.files.export))
    if options.statements is not None:
        with step_bar() as progress:
            records = partial(open_records, settings, "payout")
            assembled = assemble_statements(cluster, settings, payout, records, progress)
            shown["statements"] = written = statements.write(options.statements, name, assembled)
        _print_lines(options, written.lines())
    return shown


def _print_list(title: str, period: Period, plan: Plan, result: Result) -> None:
    """Print each owner's amount, and how the sums add up."""
    totals, services = result.totals, dict[str, list[Line]]()
    for line in result.lines:
        services.setdefault(line.payee, []).append(line)
    head = (
        "owner",
        "services",
        "uptime",
        "earned",
        "back pay",
        "carried in",
        "amount",
        "carried",
        "account",
        "note",
    )
    table, steps = [], thresholds(plan)
    for each in result.payments:
        lines = services.get(each.owner, [])
        uptime = percent(sum(line.up_ms for line in lines), sum(line.down_ms for line in lines), steps=steps)
        table.append(
            (
                *(
                    each.name,
                    f"{len(lines):,}",
                    "–" if uptime is None else f"{uptime:.2f}%",
                    display(each.earned),
                ),
                *(_unless_zero(each.back_pay), _unless_zero(each.carried_in), display(each.amount)),
                *(_unless_zero(each.carried), each.account, money_list.note_of(each)),
            )
        )
    print_table(head, table, right=head[1:8], title=f"{title}: period {period.name}, {period.span()}")
    paid = counted(sum(1 for each in result.payments if _unless_zero(each.amount)), "owner")
    print(f"to pay: {display(totals.total, totals.currency)} to {paid}")
    print(
        f"{display(totals.total)} to pay + {display(totals.carried)} carried + {display(totals.remainder)} "
        f"remainder = {display(totals.budget)} for the period + {display(totals.carried_in)} carried in"
    )


def _unless_zero(amount: str) -> str:
    return display(amount) if amount.strip("0.") else ""
