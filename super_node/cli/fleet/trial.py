"""`super-node fleet test NAME|URL`: has every node probe a service now, and prints the results."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from typing import assert_never

from super_node.cli.fleet.push import print_trial
from super_node.cli.options import add_json
from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.commands import RefusedError
from super_node.ledger.measurement.check_options import SYNTAX
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_spelling import refuse_mistakes, words_as_meant
from super_node.ledger.measurement.check_types import TYPES
from super_node.operations.fleet.roster import RETRY_S
from super_node.operations.fleet.trial import (
    ERROR,
    UNREACHABLE,
    TrialResult,
    TrialVerdict,
    decide,
    tested_follower,
)
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.remote.trials import probe_everywhere
from super_node.runtime.formatting import printable


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `fleet test`."""
    parser.description = (
        "Probe a service or a URL from every node now. The result does not affect points or uptime. "
        "The exit code is 0 only if the service passes."
    )
    text = (
        f"a service's name or id, for all of its checks; or a URL with one of the schemes {', '.join(TYPES)}"
    )
    parser.add_argument("service", metavar="NAME|URL", help=text)
    text = f"with a URL, the options of FOLLOWER CHECK: {SYNTAX}"
    parser.add_argument("check", nargs="*", metavar="OPTION", help=text)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Probe from all nodes and print the results. Raises ConfigError and ClusterError."""
    settings = client_settings(options.config)
    arguments = [options.service, *options.check]
    follower = None
    warnings: list[str] = []
    if "://" in options.service or options.check:
        meant = words_as_meant([os.fsencode(each) for each in arguments])
        arguments = [os.fsdecode(each) for each in meant]
        try:
            refuse_mistakes(parse_check(meant[0], meant[1:]))
        except RefusedError as refused:
            hint = "" if "://" in options.service else "; quote a name that has spaces; options require a URL"
            failed("fleet test", refused.error.removeprefix("ERR ") + hint)
            return 2
    if "://" not in options.service:
        with connect(settings, RETRY_S) as cluster:
            follower, push, warnings = tested_follower(cluster, options.service)
        if push:
            return print_trial(follower, push, as_json=options.json)
    with progress_bar() as (stage, _advance):
        stage("probing", None)
        seen = probe_everywhere(settings, [follower] if follower else arguments, fresh_state=bool(follower))
    if all(each.code == ERROR and "NOPERM" in each.saw for each in seen):
        return failed("fleet test", "this user lacks the permission: log in as an admin")
    result = decide(seen)
    if options.json:
        print_json({"follower": follower, "result": result, "nodes": seen, "warnings": warnings})
    else:
        _print(seen, result)
        for warning in warnings:
            print(printable(f"warning: {warning}"), file=sys.stderr)
    return 0 if result == TrialVerdict.PASSED else 1


def _caption(verdict: TrialVerdict) -> str:
    match verdict:
        case TrialVerdict.PASSED:
            return "Passed: a majority of the nodes found the service up."
        case TrialVerdict.FAILED:
            return "Failed: a majority of the nodes found the service down."
        case TrialVerdict.UNDECIDED:
            return "Undecided: too few nodes could probe the service, or the nodes disagree."
        case _:
            assert_never(verdict)


def _print(seen: Sequence[TrialResult], result: TrialVerdict) -> None:
    rows = []
    for each in seen:
        without_probe = each.code if each.code in (UNREACHABLE, ERROR) else "not probed"
        outcome = {True: "passed", False: "failed", None: without_probe}[each.passed]
        node = f"{each.site or each.node}{'' if each.voter else ' (no vote)'}"
        # Without a probe, the note is the same reason in more detail.
        saw = "; ".join(filter(None, (None if each.note and each.passed is None else each.saw, each.note)))
        rows.append((node, outcome, "" if each.ms is None else f"{each.ms:,} ms", saw))
    print_table(("node", "result", "time", "details"), rows, right=("time",), caption=_caption(result))
