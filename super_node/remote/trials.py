"""Has every node probe a service at the same time, over a connection to each node."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from super_node.ledger_client.follower import info_command
from super_node.operations.fleet.trial import ERROR, UNREACHABLE, TrialResult, as_trial_result
from super_node.remote.link import Link, LinkLost, client_address, error_text
from super_node.remote.reports import NodeReport, ask_cluster
from super_node.settings import SecuritySettings, Settings

REPLY_TIMEOUT_S = 50.0  # a node replies within LIMIT_S of fleet/trials.py plus the longest WITHIN


def probe_everywhere(settings: Settings, words: Sequence[str], *, fresh_state: bool) -> list[TrialResult]:
    """Send FLEET TEST with these arguments to all nodes at once. fresh_state: each node first catches up with
    the log, so that it has a check that was set a moment ago."""
    cluster = ask_cluster(settings.cluster.nodes, settings.security)
    voters = cluster.voters
    commands = []
    if fresh_state:
        commands.append(info_command(words[0]))
    commands.append(("FLEET", "TEST", *words))

    pool = ThreadPoolExecutor(len(cluster.nodes))
    seen = list(pool.map(partial(_ask, settings.security, commands, voters), cluster.nodes))
    pool.shutdown()
    missing = voters - {each.node for each in seen}
    seen += [
        TrialResult(node, True, UNREACHABLE, "not in cluster.nodes of this configuration") for node in missing
    ]
    for each in seen:
        each.site = cluster.sites.get(each.node)
    return seen


def _ask(
    security: SecuritySettings, commands: Sequence[Sequence[str]], voters: set[int], report: NodeReport
) -> TrialResult:
    seen = partial(TrialResult, report.member.id, report.member.id in voters)
    if report.problem is not None:
        return seen(ERROR if report.failure is None else UNREACHABLE, report.problem)
    try:
        with Link(client_address(report.member), REPLY_TIMEOUT_S, security) as link:
            reply = link.ask_all(commands)[-1]
    except LinkLost as lost:
        return seen(UNREACHABLE, str(lost))
    if (error := error_text(reply)) is not None:
        return seen(ERROR, error)
    return as_trial_result(report.member.id, report.member.id in voters, reply)
