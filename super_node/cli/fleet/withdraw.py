"""`super-node fleet withdraw [ID]`: lists the unpaid excuses and corrections, or withdraws one."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from super_node.cli.fleet.effects import add_dry_run, print_outcome
from super_node.cli.options import add_json
from super_node.cli.output import print_json, print_table, step_bar
from super_node.operations import withdrawals
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.wording import abridged


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet withdraw`."""
    parser.description = (
        "Undo an excuse, a correction or an adjustment of points, as far as no payout includes it. "
        "Without ID, list the excuses and corrections that can be undone."
    )
    parser.add_argument(
        "record", nargs="?", metavar="ID", help="the id of the excuse, correction or adjustment"
    )
    parser.add_argument("--reason", metavar="TEXT", help="the reason, which owners can see")
    parser.add_argument(
        "--follower", action="append", metavar="NAME", help="only for this name or id (repeatable)"
    )
    parser.add_argument(
        "--onward", action="store_true", help="required if the correction has set values from then on"
    )
    add_dry_run(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Withdraw or list. Raises ClusterError and ConfigError."""
    if options.record and not (options.reason or options.dry_run):
        raise ConfigError("", "add --reason", "fleet withdraw")
    with connect(client_settings(options.config), RETRY_S) as cluster:
        if options.record is None:
            _print_list(withdrawals.list_corrections(cluster), as_json=options.json)
            return 0
        with step_bar() as bar:
            roster = read_roster(cluster)
            services = [roster.follower(name).id for name in options.follower or ()]
            listed = withdrawals.find_correction(cluster, options.record, services)
            outlook = withdrawals.preview_withdrawal(
                cluster, roster, listed, onward=options.onward, progress=bar
            )
            if not options.dry_run:
                withdrawals.withdraw(cluster, listed, options.reason, onward=options.onward, progress=bar)

    extent = " in part: the warnings name what stays" if listed.final and outlook.warnings else ""
    print_outcome(options, options.record, outlook, f"{options.record} is undone{extent}.")
    return 0


def _print_list(all_listed: Sequence[withdrawals.ExcuseOrCorrection], *, as_json: bool) -> None:
    listed = [record for record in all_listed if record.can_be_withdrawn]
    if as_json:
        print_json({"corrections": [{"id": each.first.id, "followers": each.records} for each in listed]})
        return
    rows = [(it.first.id, abridged([*it.records]), it.what, it.first.user, it.first.reason) for it in listed]
    print_table(("id", "services", "change", "user", "reason"), rows)
    print(f"{len(rows):,} can be undone. For adjusted points, `audit` has the ids")
    for record in all_listed:
        if record.keeps_settings and not record.can_be_withdrawn:
            print(f"{record.first.id} is undone, except for its values from then on: --onward undoes those")
