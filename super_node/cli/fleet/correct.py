"""`super-node fleet correct ID`: corrects what services count for in an unpaid period."""

from __future__ import annotations

import argparse

from super_node.cli.fleet.effects import add_dry_run, print_outcome
from super_node.cli.fleet.moments import EXAMPLES, add_timezone, start_of
from super_node.cli.options import add_json
from super_node.cli.output import step_bar
from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations import corrections
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.operations.payouts.periods import find_period
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet correct`."""
    parser.description = (
        "Correct the weight, group, owner or enrollment that services had in a period without a payout. "
        "Each ID applies once, so you can safely repeat the command. `fleet withdraw` undoes it."
    )
    add = parser.add_argument
    add("correction", metavar="ID", help="a name for this correction, such as a ticket number")
    add("--follower", action="append", required=True, metavar="NAME", help="a name or id (repeatable)")
    add("--period", required=True, help="such as 2027-01, or current")
    add("--from", dest="begin", metavar="TIME", help=f"{EXAMPLES} (default: the period's start)")
    add(
        "--onward",
        action="store_true",
        help="also in later periods and from now on, as for the running period",
    )
    add("--weight", type=int, metavar="N", help="the right weight; 0 takes away the pay up to now")
    add("--group", metavar="NAME", help="the right group, or '' for none")
    add("--owner", metavar="NAME", help="the right owner (name or id)")
    add("--enrolled", action="store_true", help="pay the time in which it was retired, like maintenance")
    add("--reason", required=True, metavar="TEXT", help="the reason, which owners can see")
    add_dry_run(parser)
    add_timezone(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Make the correction, and print who gains and loses. Raises ClusterError and ConfigError."""
    if CorrectedValues(options.weight, options.group, options.owner, options.enrolled) == CorrectedValues():
        raise ConfigError("", "add --weight, --group, --owner or --enrolled", "fleet correct")
    begin = start_of(options)
    with connect(client_settings(options.config), RETRY_S) as cluster, step_bar() as bar:
        roster, period = read_roster(cluster), find_period(cluster, options.period, bar)
        owner = None if options.owner is None else roster.owner(options.owner).id
        values = CorrectedValues(
            options.weight, options.group and roster.spelled(options.group), owner, options.enrolled
        )
        correction = corrections.CorrectionRequest(
            options.correction, period.name, options.reason, begin, options.onward
        )
        by_service = {roster.follower(each).id: values for each in options.follower}
        outlook = corrections.preview_correction(cluster, roster, correction, by_service, bar)
        if not options.dry_run:
            corrections.send(cluster, correction.commands(by_service), bar)
    print_outcome(options, options.correction, outlook, f"The correction {options.correction} is applied.")
    return 0
