"""`super-node payout NAME --period PERIOD`: pays a closed period under the pay plan, and writes its files."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from super_node.cli.options import command_line
from super_node.cli.output import print_json, printable, progress_bar
from super_node.cli.payouts import statements
from super_node.cli.payouts.settlement import Bar, Recorder
from super_node.cli.payouts.spreadsheet import check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.documents import to_date
from super_node.database.report import to_csv
from super_node.operations.payouts import money_list, payment_files
from super_node.operations.payouts.periods import find_period
from super_node.operations.payouts.runs import standing
from super_node.pay import record
from super_node.pay.compute import PlanError, Result
from super_node.pay.plan import Plan, in_words, plan_of
from super_node.pay.reading import Payout, Period, frozen_plan, list_payouts, list_periods
from super_node.remote.cluster import ClusterClient, ClusterError
from super_node.runtime.formatting import utc_minute
from super_node.runtime.rules import Rules
from super_node.settings import ConfigError, Settings, ambiguities

ERRORS = (PlanError, payment_files.PaymentFileError, statements.StatementError)


class Outcome(NamedTuple):
    """What one run has found or done. state, since_ms, note: as for a payout without a period."""

    state: str
    since_ms: int | None
    note: str
    plan: Plan
    result: Result
    payout: Payout | None  # None for a dry run

    @property
    def serial(self) -> int:
        """A number that is larger for a later payout: the Unix time at which it began. 0 for a dry run."""
        return (self.payout.begun_at or 0) // 1000 if self.payout else 0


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


def run(
    cluster: ClusterClient, settings: Settings, options: argparse.Namespace, known: Payout | None
) -> None:
    """Preview, make or resume the payout, and write its output. known: the existing payout with this name.

    Raises ClusterError, ConfigError, SpreadsheetError and ERRORS."""
    name = options.name
    title = f"dry run of payout {name}" if options.dry_run else f"payout {name}"
    with progress_bar() as (stage, advance):
        period = _period(cluster, options, known, partial(stage, "waiting for the period to close", None))
        resumed = None if options.dry_run else known
        plan = frozen_plan(resumed) if resumed else plan_of(settings.payouts, options.pool)
        _check_files(settings, options, plan, title, known)
        mismatch = [] if resumed else _other_length(settings, options, period, plan)
        if options.paid:
            cluster.ask("REWARD", "PAID", name)
            known = list_payouts(cluster, name)[0]
        settlement = Recorder(cluster, Bar(stage, advance), period)
        if options.dry_run:
            outcome = _preview(settlement, period, plan)
        else:
            outcome = _pay(settlement, name, plan, known, _plan_note(settings, options, plan))
    warnings = [*money_list.warnings(period, outcome.plan, outcome.result), *settlement.warnings, *mismatch]
    if resumed:
        warnings += (f"{each}. This payout keeps its recorded plan" for each in ambiguities(settings.payouts))
    tell = partial(print, file=sys.stderr if options.json or options.csv else sys.stdout)
    if options.dry_run:
        tell(f"plan: {in_words(plan, settings.payouts.period)}")
    is_repeated = period.payout is not None or outcome.state not in ("new", "dry run")
    if (is_repeated and not options.paid) or sys.stderr.isatty():
        print(printable(f"payout {name}: {outcome.note}"), file=sys.stderr)
    if options.csv:
        rows = money_list.rows(name, period, outcome.result, outcome.serial, typed=False)
        print_csv(to_csv(money_list.HEAD, rows))
    elif not options.json:
        money_list.print_list(title, period, outcome.plan, outcome.result)
        print(printable(outcome.note))
    for warning in warnings:
        print(printable(f"warning: {warning}"), file=sys.stderr)
    if _is_older(known):
        currency, payments = outcome.plan.currency, outcome.result.payments
        warnings += payment_files.confirm_unit(options, settings.payouts, currency, payments)
    files = _write_files(cluster, settings, options, title, period, outcome, tell, any_unit=_is_older(known))
    if options.json:
        shown = {
            "payout": name,
            "claims": _claims(outcome.result),
            "serial": outcome.serial,
            "state": outcome.state,
            "since": to_date(outcome.since_ms),
        }
        shown |= {"note": outcome.note, "claimed_before": (known.followers or 0) if known else 0}
        shown |= {"sha256": outcome.payout and outcome.payout.sha256, "warnings": warnings, **files}
        print_json(shown | money_list.for_programs(period, outcome.plan, outcome.result))
    elif outcome.payout and outcome.state != "paid" and not options.csv:
        command = command_line(options.config, "payout", name)
        print(f"once the money is sent: {command} --paid\nto cancel the payout: {command} --undo")


def _period(
    cluster: ClusterClient, options: argparse.Namespace, known: Payout | None, on_wait: Callable[[], None]
) -> Period:
    """Return the period to pay, unless it contradicts the payout's name."""
    if known and known.paid_at and not known.sha256 and not (options.period or options.dry_run):
        # Restored from its list, perhaps into a backup that does not have the period.
        unknown = Period(known.period, 0, 0, "UTC", 0, "expired", None, known.name)
        return next((each for each in list_periods(cluster) if each.name == known.period), unknown)
    period = find_period(cluster, options.period or (known.period if known else ""), on_wait)
    if options.dry_run:
        return period
    if known and known.undone is not None:
        raise ClusterError(f"payout '{known.name}' was undone: take another name")
    if known and known.period != period.name:
        pays = f"period {known.period}" if known.period else "balances, not a period"
        raise ClusterError(f"payout '{known.name}' exists and pays {pays}: take another name")
    if period.payout not in (None, options.name):
        raise ClusterError(f"period {period.name} already has the payout '{period.payout}': use that name")
    if period.state == "running" and not known:
        raise ClusterError(
            f"period {period.name} runs until {period.local(period.until)} ({period.zone}): "
            "pay it then, or add --dry-run to see it so far"
        )
    return period


def _other_length(settings: Settings, options: argparse.Namespace, period: Period, plan: Plan) -> list[str]:
    """Refuse to pay a day with a month's pool or rate. Return the warning for a dry run instead."""
    configured = settings.payouts.period
    has_rate_by_time = plan.rate is not None and plan.basis == "time"
    if period.kind == configured or not (has_rate_by_time or (plan.pool and options.pool is None)):
        return []
    problem = (
        f"period {period.name} is a {period.kind}, but the plan's amounts are for a {configured}: pay it "
        f"with a plan that has `period: {period.kind}`. The nodes take a new payouts.period when they restart"
    )
    if not options.dry_run:
        raise PlanError(problem)
    return [problem]


def _check_files(
    settings: Settings, options: argparse.Namespace, plan: Plan, title: str, known: Payout | None
) -> None:
    payment_files.check(
        options, settings.payouts, plan, options.name, new=known is None, any_unit=_is_older(known)
    )
    if options.xlsx is not None:
        check_target(options.xlsx, title)
    if options.statements is not None:
        statements.check(options.statements, options.name, dry_run=options.dry_run)


def _is_older(known: Payout | None) -> bool:
    """Whether the payout began before the unit of a Safe file was checked, and so keeps its file."""
    return known is not None and known.rules < Rules.PAYOUT_RULES


def _plan_note(settings: Settings, options: argparse.Namespace, frozen: Plan) -> str:
    try:
        is_same = plan_of(settings.payouts, options.pool) == frozen
    except ConfigError:
        is_same = options.pool is None
    return "" if is_same else ". The plan is that of the first run, not the one given now"


def _preview(settlement: Recorder, period: Period, plan: Plan) -> Outcome:
    note = "dry run, nothing claimed"
    if period.state == "running":
        note += "; the period so far"
    if period.payout:
        note += f"; period {period.name} already has the payout '{period.payout}'"
    return Outcome("dry run", None, note, plan, settlement.compute(plan), None)


def _pay(settlement: Recorder, name: str, plan: Plan, known: Payout | None, plan_note: str) -> Outcome:
    first, is_new = known, False
    if first is None:
        settlement.compute(plan)  # a plan or a login that fails does so before anything is claimed
        first, is_new = settlement.start(name, plan)
    state, since_ms, note = standing(first)
    if state == "continued" and is_new:
        state, note = "new", f"new, claimed {utc_minute(since_ms)}"
    elif state == "continued":
        note += ". If the other run prints this list too, pay it once"
    payout = first if first.complete_at else settlement.finish(first)
    return Outcome(
        state, since_ms, note + plan_note, frozen_plan(payout), settlement.recorded(payout), payout
    )


def _claims(result: Result) -> list[dict[str, Any]]:
    points: dict[str, int] = {}
    for line in result.lines:
        points[line.follower] = points.get(line.follower, 0) + line.payable_points
    return [{"follower": follower, "points": each} for follower, each in points.items() if each]


def _write_files(
    cluster: ClusterClient,
    settings: Settings,
    options: argparse.Namespace,
    title: str,
    period: Period,
    outcome: Outcome,
    tell: Callable[[str], None],
    *,
    any_unit: bool,
) -> dict[str, Any]:
    """Write the files that the options ask for, and return what --json shows of them."""
    name, result, payout = options.name, outcome.result, outcome.payout
    shown: dict[str, Any] = {}
    if options.xlsx is not None:
        notes = [(title.removesuffix(f" {name}"), name), ("state", outcome.note), ("period", period.span())]
        notes += msgspec.structs.asdict(result.totals).items()
        rows = money_list.rows(name, period, result, outcome.serial, typed=True)
        write_xlsx(options.xlsx, title, money_list.HEAD, rows, notes, private=True)
    if payout and payment_files.targets(options):
        # Another run may have begun the payout first, under another plan than the one that was checked.
        payment_files.check(options, settings.payouts, outcome.plan, name, any_unit=any_unit)
        shown["payment_files"] = export = payment_files.write(
            options,
            settings.payouts,
            name,
            period.name,
            payout.begun_at or 0,
            outcome.plan.currency,
            result.payments,
            any_unit=any_unit,
        )
        for line in export.lines():
            tell(line)
    if options.statements is not None:
        data = record.encode(name, period.info, outcome.plan, result)
        if payout and record.sha256_of(data) != payout.sha256:
            raise statements.StatementError(
                f"the ledger's figures of payout {name} do not have the recorded hash, as after a restore "
                "from the payout's list: use the statements that were written before"
            )
        with progress_bar() as (stage, advance):
            shown["statements"] = written = statements.write(
                *(cluster, settings, options.statements, name, period.info, outcome.plan, result, data),
                complete_at=payout.complete_at if payout else None,
                stage=stage,
                advance=advance,
            )
        for line in written.lines():
            tell(line)
    return shown
