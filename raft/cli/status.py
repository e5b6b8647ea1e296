"""`super-raft status`: shows every node, and exits with 1 unless a majority works."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

import msgspec

from ..settings import load_settings
from ..status import NodeStatus, describe_wait
from ..text.formatting import numbered
from .output import command_line, print_json, print_table
from .survey import Answer, Survey, survey_cluster

SHORT_DIGEST = 12  # hex digits
UNREACHABLE = "unreachable"


class NodeRow(msgspec.Struct, kw_only=True):
    """One node in the output. A field is None if it is unknown."""

    id: int
    address: str
    role: str  # as in NodeStatus, or "unreachable", or "foreign" for a node of another cluster
    serving: bool  # it has just completed a linearizable read
    error: str | None  # why it is unreachable, or does not serve
    cluster_id: str | None = None
    term: int | None = None
    lag: int | None = None  # the committed entries that it has not applied
    commit_index: int | None = None
    applied_index: int | None = None
    last_log_index: int | None = None
    snapshot_index: int | None = None
    digest: str | None = None
    digest_index: int | None = None
    machine_version: int | None = None
    release: str | None = None
    clients: int | None = None
    watches: int | None = None


class Problem(msgspec.Struct):
    """Something that needs the operator's attention."""

    code: str
    node: int | None  # None if it concerns the whole cluster
    text: str


class ClusterStatus(msgspec.Struct, kw_only=True):
    """The output of the command."""

    cluster: str
    cluster_id: str | None
    available: bool  # a majority works
    leader: int | None
    machine_version: int | None  # the version in force
    nodes: list[NodeRow]
    problems: list[Problem]


def add_options(parser: argparse.ArgumentParser) -> None:
    """Describe the command, which has no options of its own."""
    parser.description = "Show every node of the cluster. The exit code is 1 unless a majority works."


def run(options: argparse.Namespace) -> int:
    """Print the status, and return the exit code."""
    settings = load_settings(options.config, find_files=True)
    survey = survey_cluster(settings)
    reports = [answer.report for answer in survey.answers if answer.report and not survey.is_foreign(answer)]
    status = ClusterStatus(
        cluster=settings.cluster.name,
        cluster_id=survey.cluster_id or None,
        available=bool(survey.serving()),
        leader=survey.leader_id(),
        machine_version=max((report.cluster_version for report in reports), default=None),
        nodes=[_row(survey, answer) for answer in survey.answers],
        problems=list(_problems(survey, options)),
    )

    if options.json:
        print_json(status)
    else:
        _print_status(status)
    return 0 if status.available else 1


def _row(survey: Survey, answer: Answer) -> NodeRow:
    row = NodeRow(
        id=answer.member.id,
        address=answer.address,
        role=UNREACHABLE,
        serving=answer in survey.serving(),
        error=answer.error or None,
    )
    report = answer.report
    if report is None or survey.newest is None:
        return row

    status = report.status
    is_foreign = survey.is_foreign(answer)
    return msgspec.structs.replace(
        row,
        role="foreign" if is_foreign else status.role,
        cluster_id=status.cluster_id or None,
        term=status.term,
        lag=None if is_foreign else _lag(status, survey.newest, is_serving=answer.is_serving),
        commit_index=status.commit_index,
        applied_index=status.applied_index,
        last_log_index=status.last_log_index,
        snapshot_index=status.snapshot_index,
        digest=report.digest or None,
        digest_index=report.digest_index or None,
        machine_version=report.machine_version,
        release=status.version,
        clients=report.clients,
        watches=report.watches,
    )


def _lag(status: NodeStatus, newest: NodeStatus, *, is_serving: bool) -> int:
    """Return how many committed entries the node has not applied.

    Two nodes report at different moments. Under load, the difference of their indexes would mostly measure
    that interval, so the leader's record of the node is preferred. That record may be outdated if the node
    does not serve, for example after the loss of its disk."""
    received = status.applied_index
    if is_serving:
        received = dict(newest.match).get(status.node_id, received)
    return max(0, newest.commit_index - received, status.commit_index - status.applied_index)


def _problems(survey: Survey, options: argparse.Namespace) -> Iterator[Problem]:
    for answer in survey.answers:
        yield from _node_problems(survey, answer, options)
    yield from _upgrade_problems(survey)

    if survey.newest is None:
        text = f"No node is reachable. Check the nodes' logs, and the settings in {options.config}."
        yield Problem("no_majority", None, text)
    elif not survey.serving() and _has_majority(survey, survey.newest):
        text = (
            "A majority of the nodes has a leader, but none has served a call in time. Leave the nodes "
            "running, and try again. If that lasts, check their logs."
        )
        yield Problem("slow", None, text)
    elif not survey.serving():
        voters = survey.newest.voters
        text = (
            f"The cluster needs {len(voters) // 2 + 1} of its voters, {numbered('node', voters)}. Start or "
            "reconnect the missing nodes. If most voters have lost their data for good, stop a survivor, run "
            f"`super-raft backup FILE --from DIRECTORY`, and then {command_line(options, 'restore', 'FILE')}."
        )
        yield Problem("no_majority", None, text)


def _has_majority(survey: Survey, newest: NodeStatus) -> bool:
    """Return whether most voters have replied, and follow one leader without a dispute."""
    following = 0
    for answer in survey.answers:
        if answer.report is None or survey.is_foreign(answer) or answer.member.id not in newest.voters:
            continue
        if answer.report.status.leader_id == newest.leader_id and not answer.report.status.disputed:
            following += 1
    return newest.leader_id is not None and following > len(newest.voters) // 2


def _node_problems(survey: Survey, answer: Answer, options: argparse.Namespace) -> Iterator[Problem]:
    """Yield the most specific problem of the node, if it has any."""
    node_id = answer.member.id
    status = answer.report.status if answer.report else None
    is_member = survey.newest is None or survey.newest.member(node_id) is not None

    if survey.is_foreign(answer):
        text = (
            f"Node {node_id} belongs to another cluster of the same name, with the id {answer.cluster_id}. "
            "Stop that node, or correct its address."
        )
        yield Problem("other_cluster", node_id, text)
    elif not is_member:
        add = command_line(options, "members", "add", str(node_id), answer.address)
        text = f"Node {node_id} is not a member. Remove it from {options.config}, or run {add}."
        yield Problem("not_member", node_id, text)
    elif status is None:
        yield Problem("unreachable", node_id, f"Node {node_id} is unreachable: {answer.error}")
    elif status.refusal:
        yield Problem("refused", node_id, f"Node {node_id}: {status.refusal}.")
    elif status.disputed:
        text = (
            f"The state of node {node_id} differs from another voter's, so it serves no calls until a "
            "majority agrees with it. Start the voters that are down."
        )
        yield Problem("disputed", node_id, text)
    elif status.missing_founders:
        yield Problem("founding", node_id, f"Node {node_id} {describe_wait(status.missing_founders)}.")
    elif survey.serving() and not answer.is_serving:
        yield Problem("not_serving", node_id, f"Node {node_id} serves no calls: {answer.error}")
    elif status.advice:
        yield Problem("large_state", node_id, f"Node {node_id}: {status.advice}.")


def _upgrade_problems(survey: Survey) -> Iterator[Problem]:
    if survey.newest is None:
        return

    ahead = []
    others = []
    outdated: set[int] = set()
    for answer in survey.answers:
        if survey.is_foreign(answer) or survey.newest.member(answer.member.id) is None:
            continue
        if answer.report is not None:
            outdated.update(answer.report.status.outdated)
        # A node that does not serve may only lack the entry with which its own schema came into force.
        if answer.is_serving and answer.report is not None and answer.report.is_ahead:
            ahead.append(answer.member.id)
        else:
            others.append(answer.member.id)

    for node_id in sorted(outdated):
        text = f"The other nodes reject node {node_id}, because its code is too old. Upgrade that node."
        yield Problem("outdated", node_id, text)
    if ahead:
        text = (
            f"An upgrade is pending: the code on {numbered('node', ahead)} has a version, fields or commands "
            "that take effect once all members run the same code."
        )
        if others:
            text += f" Upgrade or start {numbered('node', others)}."
        yield Problem("upgrade_pending", None, text)


def _print_status(status: ClusterStatus) -> None:
    rows: list[tuple[object, ...]] = [
        ("NODE", "ADDRESS", "ROLE", "TERM", "LAG", "DIGEST", "VERSION", "RELEASE")
    ]
    for node in status.nodes:
        digest = f"{node.digest[:SHORT_DIGEST]} at {node.digest_index}" if node.digest else None
        rows.append(
            (
                node.id,
                node.address,
                node.role,
                node.term,
                node.lag,
                digest,
                node.machine_version,
                node.release,
            )
        )
    print_table(rows)

    print()
    if status.available:
        details = f"machine version {status.machine_version} and the id {status.cluster_id}"
        print(f"Cluster {status.cluster} is available, with {details}.")
    elif all(node.role == UNREACHABLE for node in status.nodes):
        print(f"Cluster {status.cluster} is unreachable.")
    elif any(problem.code == "slow" for problem in status.problems):
        print(f"Cluster {status.cluster} serves no calls in time.")
    else:
        print(f"Cluster {status.cluster} has no working majority.")
    for problem in status.problems:
        print(problem.text)
