"""`super-node fleet push NAME`: creates, changes or revokes the token with which a service reports."""

from __future__ import annotations

import argparse
import os
import sys

from super_node.cli.options import Between, add_json
from super_node.cli.output import print_json
from super_node.ledger.measurement.pushes import LONGEST_S
from super_node.ledger.measurement.uptime_replies import PushState, PushStatus
from super_node.ledger_client import LedgerClient
from super_node.operations import pushes
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.operations.fleet.trial import TrialVerdict
from super_node.operations.settings import in_force
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.settings.shared import keys_in


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `fleet push`."""
    parser.description = (
        "Create a push token for a service, and print the cron line that reports with it. If the service "
        "has a token, keep the token, and show or change its schedule."
    )
    parser.add_argument("service", metavar="NAME", help="a service's name or id")
    for flag, text in (
        ("--every", "how often the job runs, up to 24h (at first: 1m)"),
        ("--grace", "how late a push may be (at first: a tenth of the period, and at least 1m)"),
    ):
        parser.add_argument(flag, type=Between(1, LONGEST_S, "s"), metavar="DURATION", help=text)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--replace", action="store_true", help="revoke the token and create a new token")
    action.add_argument("--revoke", action="store_true", help="revoke the token")
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Only a new cron line goes to stdout, so it can be piped. Raises ConfigError and ClusterError."""
    if options.revoke and (options.every or options.grace):
        raise ConfigError("", "--revoke takes neither --every nor --grace", "fleet push")
    settings = client_settings(options.config)
    issued = None
    with connect(settings, RETRY_S) as cluster:
        follower = read_roster(cluster).follower(options.service).id
        if options.revoke:
            LedgerClient(cluster).follower.push_off(follower)
        elif options.replace or not pushes.read_service(cluster, follower).has_token:
            settings = in_force(cluster, settings, keys_in(os.environ))
            issued = pushes.issue(cluster, settings, follower, options.every, options.grace)
        else:
            pushes.reschedule(cluster, follower, options.every, options.grace)
        service = pushes.read_service(cluster, follower)
    if options.json:
        new = issued._asdict() if issued else dict.fromkeys(pushes.Issued._fields)
        print_json({"follower": follower, "push": service.push, **new})
    elif service.push is None:
        effect = "" if service.has_check else " It is down unless it reports in another way."
        print(f"{service.name} has no push token now.{effect}", file=sys.stderr)
    else:
        if issued:
            print(issued.cron or issued.command, flush=True)
        advice = issued.advice() if issued else "The token is unchanged. --replace prints a new cron line."
        print(advice, pushes.describe_status(service.push), sep="\n", file=sys.stderr)
    if service.excuse:
        print(pushes.EXCUSE_SETUP, service.excuse, sep="\n  ", file=sys.stderr)
    if service.push and service.has_check:
        print(pushes.CHECK_DECIDES, file=sys.stderr)
    return 0


def print_trial(follower: str, status: PushStatus, *, as_json: bool) -> int:
    """Print the result of `fleet test` for a service that pushes, and return the exit code."""
    verdicts = {PushState.ON_TIME: TrialVerdict.PASSED, PushState.OVERDUE: TrialVerdict.FAILED}
    result = verdicts.get(status.state, TrialVerdict.UNDECIDED)
    if as_json:
        print_json({"follower": follower, "result": result, "nodes": [], "warnings": [], "push": status})
    else:
        print(f"{result.capitalize()}: this service pushes, so no node probes it.")
        print(pushes.describe_status(status))
    return 0 if result == TrialVerdict.PASSED else 1
