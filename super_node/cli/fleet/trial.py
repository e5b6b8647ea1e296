"""`super-node fleet test NAME|URL`: has every node probe a service now, and prints the results."""

from __future__ import annotations

import argparse
import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import msgspec

from super_node.cli.options import add_json
from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.commands import RefusedError
from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED
from super_node.ledger.measurement.check_types import SYNTAX, parse_check
from super_node.ledger.measurement.findings import FAILED, PASSED, Findings, Saw, pack
from super_node.operations.fleet.roster import RETRY_S, NotFoundError, read_roster
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import (
    Link,
    LinkLost,
    client_address,
    client_settings,
    error_text,
    fields,
    is_unknown_command,
)
from super_node.remote.reports import ClusterReport, NodeReport, ask_cluster
from super_node.settings import SecuritySettings, Settings

REPLY_TIMEOUT_S = 50.0  # a node replies within LIMIT_S of fleet/trials.py plus the longest WITHIN
UNREACHABLE, ERROR = "unreachable", "error"  # codes for a node that has not probed
_RESULTS = {HIT: "passed", MISSED: "failed", EXCUSED: "undecided"}
_VERDICTS = {
    "passed": "Passed: by the majority of the nodes, the service is up.",
    "failed": "Failed: by the majority of the nodes, the service is down.",
    "undecided": "Undecided: too few nodes could probe the service, or they are split.",
}


class Seen(msgspec.Struct):
    """One node's result. code: as in FOLLOWER WHY, or UNREACHABLE or ERROR. passed: None without a probe."""

    node: int
    voter: bool
    code: str
    saw: str
    ms: int | None = None
    note: str | None = None
    passed: bool | None = None


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `fleet test`."""
    parser.description = (
        "Have every node probe a follower or a URL now. The result changes no points and no uptime. "
        "The exit code is 0 only if the service passes."
    )
    parser.add_argument("service", metavar="NAME|URL", help="a follower's name or id, or a URL")
    text = f"with a URL, the options of FOLLOWER CHECK: {SYNTAX}"
    parser.add_argument("check", nargs="*", metavar="OPTION", help=text)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Probe from all nodes and print the results. Raises ConfigError and ClusterError."""
    settings, words, follower = client_settings(options.config), [options.service, *options.check], None
    if "://" in options.service or options.check:
        try:
            parse_check(os.fsencode(options.service), [os.fsencode(each) for each in options.check])
        except RefusedError as refused:
            hint = (
                "" if "://" in options.service else "; quote a name that has spaces, and give it no options"
            )
            failed("fleet test", refused.error.removeprefix("ERR ") + hint)
            return 2
    with progress_bar() as (stage, _advance):
        stage("probing", None)
        if "://" not in options.service:
            follower = _checked_follower(settings, options.service)
        seen = probe_everywhere(settings, [follower] if follower else words, fresh_state=bool(follower))
    if all(each.code == ERROR and "NOPERM" in each.saw for each in seen):
        return failed("fleet test", "only an admin may use it: this user lacks the permissions")
    result = decide(seen)
    if options.json:
        print_json({"follower": follower, "result": result, "nodes": seen})
    else:
        _print(seen, result)
    return 0 if result == "passed" else 1


def _checked_follower(settings: Settings, name: str) -> str:
    """Return the id of the follower with this name or id. Raises ClusterError."""
    with connect(settings, RETRY_S) as cluster:
        roster = read_roster(cluster)
    try:
        follower = roster.follower(name)
    except NotFoundError as error:
        raise NotFoundError(f"{error}{' (a URL begins with https:// or tcp://)' * ('.' in name)}") from None
    if follower.check is None:
        raise ClusterError(f"{follower.name!r} has no health check: give a URL instead")
    return follower.id


def probe_everywhere(settings: Settings, words: Sequence[str], *, fresh_state: bool) -> list[Seen]:
    """Send FLEET TEST with these arguments to all nodes at once. fresh_state: each node first catches up with
    the log, so that it has a check that was set a moment ago."""
    cluster = ask_cluster(settings.cluster.nodes, settings.security)
    voters = _voters(cluster)
    commands = [*[("FOLLOWER", "INFO", words[0])] * fresh_state, ("FLEET", "TEST", *words)]
    pool = ThreadPoolExecutor(len(cluster.nodes))
    seen = list(pool.map(partial(_ask, settings.security, commands, voters), cluster.nodes))
    pool.shutdown()
    missing = voters - {each.node for each in seen}
    return seen + [
        Seen(node, True, UNREACHABLE, "not in cluster.nodes of this configuration") for node in missing
    ]


def _voters(cluster: ClusterReport) -> set[int]:
    """Return the voters according to the leader, or else to any node, or else to the configuration."""
    for report in sorted(cluster.nodes, key=lambda each: each.member.id != cluster.leader):
        if listed := report.info.get("voters"):
            return set(map(int, listed.split(",")))
    return {each.member.id for each in cluster.nodes}


def _ask(
    security: SecuritySettings, commands: Sequence[Sequence[str]], voters: set[int], report: NodeReport
) -> Seen:
    seen = partial(Seen, report.member.id, report.member.id in voters)
    if report.problem is not None:
        return seen(ERROR if report.failure is None else UNREACHABLE, report.problem)
    try:
        with Link(client_address(report.member), REPLY_TIMEOUT_S, security) as link:
            reply = link.ask_all(commands)[-1]
    except LinkLost as lost:
        return seen(UNREACHABLE, str(lost))
    if (error := error_text(reply)) is not None:
        return seen(
            ERROR, "this node runs an older release: upgrade it" if is_unknown_command(error) else error
        )
    found = fields(reply)
    saw = _saw(found["code"])
    passed = saw in PASSED if saw in PASSED | FAILED else None
    return seen(found["code"], found["saw"], found["ms"], found["note"], passed)


def _saw(code: str) -> Saw:
    return Saw.__members__.get(code.upper(), Saw.NOTHING)


def decide(seen: Sequence[Seen]) -> str:
    """Return what the ledger would make of these results. One service alone cannot show that a node is cut
    off, so every voter's result counts."""
    found = {each.node: {"": pack(_saw(each.code), 0, 0, 0)} for each in seen if each.voter}
    return _RESULTS[Findings.of([""], found).outcomes([])[""]]


def _print(seen: Sequence[Seen], result: str) -> None:
    rows = []
    for each in seen:
        without_probe = each.code if each.code in (UNREACHABLE, ERROR) else "not probed"
        outcome = {True: "passed", False: "failed", None: without_probe}[each.passed]
        node = f"{each.node}{'' if each.voter else ' (no vote)'}"
        # Without a probe, the note is the same reason in more detail.
        saw = "; ".join(filter(None, (None if each.note and each.passed is None else each.saw, each.note)))
        rows.append((node, outcome, "" if each.ms is None else f"{each.ms:,} ms", saw))
    print_table(("node", "result", "time", "what it saw"), rows, right=("time",), caption=_VERDICTS[result])
