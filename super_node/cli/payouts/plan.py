"""`super-node plan show` and `super-node plan set`: the pay plan that the cluster keeps for each period."""

from __future__ import annotations

import argparse
from pathlib import Path

from super_node.cli.fleet.effects import print_previews
from super_node.cli.options import add_json
from super_node.cli.output import failed, print_json, print_table, step_bar
from super_node.cli.payouts.common import RETRY_S, warn, warn_if_empty, with_advice
from super_node.database.documents import to_date
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.money.plans import read_plan
from super_node.operations.plans import PlanUpdate, differing_files, find_plan, set_plan
from super_node.pay.compute import PlanError
from super_node.pay.currency_units import display
from super_node.pay.plan import in_words
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import printable, utc_minute
from super_node.runtime.wording import abridged, user_label
from super_node.settings import read_config

_APPROVAL = "A second user must approve each payout."


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `super-node plan`."""
    parser.description = "Show or change the pay plan. Each period keeps the plan under which it ran."
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    show = subcommands.add_parser("show", help="show a period's plan, and who set it")
    show.description = "Show a period's plan, and who set it."
    show.add_argument(
        "--period", metavar="PERIOD", help="such as 2026-12 or `previous` (default: the running period)"
    )
    change = subcommands.add_parser("set", help="change the plan without a restart")
    change.description = "Replace the whole plan from a period on, until a plan that begins later."
    change.add_argument("file", type=Path, metavar="FILE", help="a YAML file with a section `payouts`")
    change.add_argument(
        "--from",
        dest="period",
        metavar="PERIOD",
        help="a coming period, or a closed one without a payout (default: the running period)",
    )
    change.add_argument("--dry-run", action="store_true", help="show who gains and loses, and change nothing")
    for each in (show, change):
        add_json(each)
        add_config(each)


def run(options: argparse.Namespace) -> int:
    """Return 0, or 1 if a request fails. Raises ConfigError."""
    settings = client_settings(options.config)
    warn_if_empty(options.config, settings)
    if options.period is not None and not options.period.strip():
        option = "--from" if options.subcommand == "set" else "--period"
        raise ConfigError(option, "is empty: give a period such as 2026-12", "plan")
    if options.subcommand == "set" and not options.file.exists():
        raise ConfigError("", "does not exist: give a YAML file with a section `payouts`", str(options.file))
    try:
        with connect(settings, RETRY_S) as cluster:
            if options.subcommand == "show":
                _show(find_plan(cluster, options.period), as_json=options.json)
                return 0
            tree, source = read_config(options.file), str(options.file)
            with step_bar() as progress:
                update = set_plan(
                    cluster,
                    tree,
                    source,
                    options.period,
                    dry_run=options.dry_run,
                    progress=progress,
                )
    except ClusterError as error:
        return failed("plan", with_advice(error))
    except PlanError as error:
        return failed("plan", printable(str(error)))
    _print_update(update, options)
    return 0


def _show(planned: PeriodPlan, *, as_json: bool) -> None:
    change, plan, warnings = planned.change, planned.plan, differing_files(planned)
    for each in warnings:
        warn(each)
    if as_json:
        origin = change and {
            "from": change.period,
            "at": to_date(change.at),
            "user": change.user,
            "source": change.source,
        }
        shown = {"period": planned.period, "plan": plan, "approval": planned.approval, "set": origin}
        print_json(shown | {"next_change": planned.next_period, "warnings": warnings})
        return
    if change is None or plan is None:
        print(f"period {planned.period} has no plan: its payout takes the plan from the payer's config.yaml")
    else:
        print(printable(f"period {planned.period}: {in_words(plan, change.unit)}"))
        print(
            printable(f"from {change.period} on; set by {user_label(change.user)} on {utc_minute(change.at)}")
        )
    if planned.approval:
        print(f"{_APPROVAL} That is today's setting, which applies to all periods.")
    if planned.next_period:
        print(f"another plan begins with {planned.next_period}")


def _print_update(update: PlanUpdate, options: argparse.Namespace) -> None:
    before, file, plan = update.before, update.file, read_plan(update.file.plan)
    assert plan is not None
    for each in update.warnings:
        warn(each)
    if options.json:
        shown = {"period": before.period, "plan": plan, "approval": file.approval, "before": before.plan}
        shown |= {"changed": update.is_change and not options.dry_run, "next_change": before.next_period}
        print_json(shown | {"owners": update.effects, "later": update.later, "warnings": update.warnings})
        return
    if update.is_change and before.plan and before.change:
        print(printable(f"before: {in_words(before.plan, before.change.unit)}"))
    span = f"from {before.period} " + (f"until {before.next_period} begins" if before.next_period else "on")
    print(printable(f"{span}: {in_words(plan, file.unit)} {_APPROVAL * file.approval}".rstrip()))
    rows = [
        (each.name, display(each.before) if each.before else "", display(each.after))
        for each in update.effects
    ]
    title = f"earned in {before.period}"
    if update.is_forecast:
        title = f"expected for {before.period}, without further downtime"
    print_table(("owner", "before", "after"), rows, right=("before", "after"), title=title if rows else "")
    if held := update.below_minimum:
        names = abridged([payment.name for payment in held])
        print(printable(f"below the minimum, so their pay stays owed until a later payout: {names}"))
    print_previews(update.later)
    print(
        "dry run, nothing changed"
        if options.dry_run
        else "the plan is set"
        if update.is_change
        else "no change"
    )
