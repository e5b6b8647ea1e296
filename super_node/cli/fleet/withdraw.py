"""`super-node fleet withdraw [ID]`: lists the unpaid excuses and corrections, or withdraws one."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from super_node.cli.fleet.effects import add_dry_run, print_outcome
from super_node.cli.options import add_json
from super_node.cli.output import print_json, print_table, step_bar
from super_node.operations import corrections
from super_node.operations.fleet.roster import RETRY_S
from super_node.operations.payouts.money_list import abridged
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.settings import ConfigError


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet withdraw`."""
    parser.description = (
        "Withdraw an excuse or a correction, for the periods that no payout has paid with it. Without ID, "
        "list those that can be withdrawn."
    )
    parser.add_argument("record", nargs="?", metavar="ID", help="the id of the excuse or correction")
    parser.add_argument("--reason", metavar="TEXT", help="the reason, which owners can see")
    add_dry_run(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Withdraw or list. Raises ClusterError and ConfigError."""
    if options.record and not (options.reason or options.dry_run):
        raise ConfigError("", "add --reason", "fleet withdraw")
    with connect(client_settings(options.config), RETRY_S) as cluster:
        if options.record is None:
            in_force = [each for each in corrections.list_corrections(cluster) if not each.first.withdrawal]
            _print_list(in_force, as_json=options.json)
            return 0
        with step_bar() as bar:
            listed = corrections.find_correction(cluster, options.record)
            previews = corrections.preview_withdrawal(cluster, listed, bar)
            warnings = corrections.withdrawal_warnings(cluster, listed, previews)
            if not options.dry_run:
                corrections.withdraw(cluster, listed, options.reason, bar)
    print_outcome(options, options.record, previews, f"{options.record} is withdrawn.", warnings)
    return 0


def _print_list(listed: Sequence[corrections.ExcuseOrCorrection], *, as_json: bool) -> None:
    if as_json:
        print_json({"corrections": [{"id": each.first.id, "followers": each.records} for each in listed]})
        return
    rows = [(it.first.id, abridged([*it.records]), it.what, it.first.user, it.first.reason) for it in listed]
    print_table(("id", "services", "change", "user", "reason"), rows)
    print(f"{len(rows):,} can be withdrawn")
