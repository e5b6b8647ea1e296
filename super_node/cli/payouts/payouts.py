"""`super-node payouts`: lists all payouts with their next steps, and the own claims that wait for payment."""

from __future__ import annotations

import argparse
from typing import Any

from super_node.cli.options import add_config, add_json, command_line
from super_node.cli.output import DoneSoFar, failed, print_json, print_table, progress_bar
from super_node.cli.payouts.period_list import payout_fields, period_fields, print_periods, unpaid_periods
from super_node.database.documents import to_date
from super_node.operations.payouts.own_claims import mark_paid, print_waiting, read_waiting
from super_node.operations.payouts.runs import RETRY_S, all_claims, warn_if_empty, with_advice
from super_node.pay.reading import Payout, list_payouts
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import utc_minute


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node payouts`."""
    parser.description = (
        "List all payouts, newest first, with the state of each and the next step for unfinished ones. "
        "Also list the periods that have no payout, and the followers' own claims that wait for payment."
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "--paid", nargs=2, metavar=("FOLLOWER", "CLAIM-ID"), help="first mark this own claim as paid"
    )


def run(options: argparse.Namespace) -> int:
    """Prints a line for each payout; 0, or 1 when the cluster cannot say. Raises ConfigError."""
    settings = client_settings(options.config)
    warn_if_empty(options.config, settings)
    try:
        with connect(settings, RETRY_S) as cluster, progress_bar() as (stage, advance):
            stage("payouts", None)
            marked = mark_paid(cluster, *options.paid) if options.paid else ""
            found, waiting = list_payouts(cluster), read_waiting(cluster, advance)
            unpaid = unpaid_periods(cluster)
            for each in found:
                if each.followers is None:
                    stage(f"payout {each.name}", each.total)
                    upto = DoneSoFar(advance)
                    points = [n for _, n in all_claims(cluster, "DUE", each.name, progress=upto)]
                    each.followers, each.points = len(points), sum(points)
    except ClusterError as error:
        return failed("payouts", with_advice(error))
    if options.json:
        print_json(
            {
                "payouts": [_for_programs(each) for each in found],
                "own_claims": [each.as_json() for each in waiting],
                "unpaid_periods": [period_fields(each) for each in unpaid],
            }
        )
        return 0
    if marked:
        print(marked)
    rows = [
        (
            each.name,
            utc_minute(each.begun_at),
            each.followers or 0,
            each.points or 0,
            each.least,
            _state(each),
        )
        for each in found
    ]
    command = command_line(options.config, "payout", "NAME")
    cures = {
        "to pay": f"to pay: `{command}` prints the list; once the money is sent, `{command} --paid`",
        "broken off": f"broken off, or still running: `{command}` goes on",
        "half undone": f"half undone: `{command} --undo` goes on",
    }
    states = {each.state for each in found}
    head = ("payout", "begun", "followers", "points", "min", "state")
    print_table(head, rows, right=head[2:5], title="payouts" if rows else "no payouts yet")
    for state, cure in cures.items():
        if state in states:
            print(cure)
    print_periods(found, unpaid, command)
    print_waiting(waiting, options.config)
    return 0


def _state(payout: Payout) -> str:
    since = payout.undone_at or payout.paid_at
    return f"{payout.state} {utc_minute(since)}" if since else payout.state


def _for_programs(payout: Payout) -> dict[str, Any]:
    times = {
        name: to_date(getattr(payout, name)) for name in ("begun_at", "complete_at", "paid_at", "undone_at")
    }
    return {
        "payout": payout.name,
        "state": payout.state,
        **times,
        "followers": payout.followers,
        "points": payout.points,
        "min": payout.least,
        "members": bool(payout.members),
        **payout_fields(payout),
    }
