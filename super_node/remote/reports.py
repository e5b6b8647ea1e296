"""Asks every node for its RAFT INFO, and derives the health of the cluster from the replies."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence
from concurrent.futures import wait
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any, NamedTuple

import msgspec

from super_node.operations.diagnosis import ClusterFacts, NodeFacts, diagnose
from super_node.raft.settings import Member
from super_node.raft.status import Obstacle
from super_node.raft.text.formatting import numbered
from super_node.remote.link import (
    NO_REPLY,
    OPEN,
    REPLY_TIMEOUT_S,
    Failure,
    Link,
    LinkLost,
    TryNextNode,
    client_address,
    error_text,
    whole_number,
)
from super_node.remote.nearest import nearest
from super_node.runtime.asking import parse_info
from super_node.runtime.node_names import Sites, node_label
from super_node.runtime.rules import FIRST, OLDEST_RUNNING
from super_node.runtime.threads import DaemonThreads
from super_node.settings import SecuritySettings
from super_node.settings.managed import ManagedMachine
from super_node.status.problems import Code, Problem, distinct

SILENT_S = 1.5  # how long to wait for a node that the other nodes do not hear either
_POLL_S = 0.1
_CLOCK_FIELD = re.compile(r"clock_ahead_s_([0-9]{1,18})")
_SETTLED_S = 5  # a node that has just started has had no time to dial and to ping
# For these, the replies of all nodes are more complete and more recent than any one node's list.
_JUDGED_HERE = (
    *(Code.NO_LEADER, Code.NODE_UNREACHABLE, Code.NODE_REJECTED, Code.NODE_REMOVED, Code.UPGRADE_PENDING),
    *(Code.DATABASE_UNREACHABLE, Code.DATABASE_BLOCKED, Code.DATABASE_BEHIND),
    *(Code.USERS_DIFFER, Code.CLOCKS_DIFFER, Code.UNMEASURED, Code.INTERVALS_EXCUSED),
    Code.DISK_STALLED,
)


def problems_in(info: dict[str, str]) -> list[Problem]:
    """Return the problems in a node's RAFT INFO."""
    try:
        return msgspec.json.decode(info.get("problems", "[]"), type=list[Problem])
    except msgspec.DecodeError:
        return []


def is_too_old(info: dict[str, str]) -> bool:
    """Return whether a node's RAFT INFO is that of a release which cannot work with this release."""
    return "node_id" in info and (whole_number(info.get("newest_rules", "")) or FIRST) < OLDEST_RUNNING


class NodeReport(msgspec.Struct, frozen=True):
    """One node's reply to RAFT INFO (`info`), or why there is none (`problem` in words, and `failure`)."""

    member: Member
    info: dict[str, str]
    problem: str | None = None
    failure: Failure | None = None  # None if the node replied, even with an error
    leader_reply: Any = None  # to `if_leader` of ask_node

    def number(self, name: str) -> int | None:
        """A field as a whole number; None when it is missing or is none."""
        return whole_number(self.info.get(name, ""))

    def ids(self, name: str) -> set[int]:
        """Return the node ids that a field lists."""
        listed = map(whole_number, self.info.get(name, "").replace(",", " ").split())
        return {number for number in listed if number is not None}

    def problems(self) -> list[Problem]:
        """Return the node's own list."""
        return problems_in(self.info)

    def sites(self) -> dict[int, str]:
        """Return the site names that the node knows."""
        try:
            return msgspec.json.decode(self.info.get("sites", "{}"), type=dict[int, str])
        except msgspec.DecodeError:
            return {}

    @property
    def denies_login(self) -> bool:
        """Whether the node runs, but rejects the login or does not permit it RAFT INFO."""
        return self.failure is Failure.DENIED or (self.problem or "").startswith("NOPERM")

    @property
    def newest_rules(self) -> int:
        """The newest rules version that the node knows. Release 0.1.0 does not report it."""
        return self.number("newest_rules") or FIRST


class ClusterReport(msgspec.Struct, frozen=True):
    """The reports of all nodes. `leader` is the id of a leader with a quorum; if None, `problem` says why."""

    nodes: tuple[NodeReport, ...]
    leader: int | None
    term: int | None
    problem: str | None
    problems: tuple[Problem, ...] = ()

    @property
    def healthy(self) -> bool:
        """Whether there is a leader with a quorum."""
        return self.leader is not None

    @property
    def sound(self) -> bool:
        """Whether it serves clients, is not superseded, rejects no node and may write to MongoDB."""
        is_down = self.having(Code.NO_LEADER, Code.STATES_DIFFER)
        return not (is_down or self.having(Code.SUPERSEDED, Code.NODE_REJECTED, Code.DATABASE_BLOCKED))

    def having(self, *codes: Code) -> list[Problem]:
        """Return the problems with one of these codes."""
        return [each for each in self.problems if each.code in codes]

    @property
    def missing_founders(self) -> list[int]:
        """The nodes for which a new cluster waits. Empty if any node has been part of a cluster."""
        missing: set[int] = set()
        for report in self.nodes:
            awaited = report.ids("missing_founders")
            if report.number("last_log_index") and not awaited:
                return []
            missing |= awaited
        return sorted(missing)

    @property
    def rules(self) -> int:
        """The newest rules version that any node has activated."""
        return max((each.number("rules") or FIRST for each in self.nodes), default=FIRST)

    @property
    def outdated(self) -> list[int]:
        """The members whose release is too old for this release, or for the active rules."""
        required = max(self.rules, OLDEST_RUNNING)
        older = {node for report in self.nodes for node in report.ids("outdated")}
        for report in self.nodes:
            if report.info and report.newest_rules >= required:  # it may have been upgraded just now
                older.discard(report.member.id)
            elif report.info and self.lists(report):
                older.add(report.member.id)
        return sorted(older)

    @property
    def is_paused(self) -> bool:
        """Whether the upgraded nodes have no leader, while other members are too old to join them."""
        outdated = self.outdated
        return bool(outdated) and (self.leader is None or self.leader in outdated)

    @property
    def leader_report(self) -> NodeReport | None:
        """The report of the leader, if it has a quorum."""
        return next((each for each in self.nodes if each.member.id == self.leader), None)

    @property
    def leader_info(self) -> dict[str, str]:
        """The leader's RAFT INFO. Empty without a leader."""
        return self.leader_report.info if self.leader_report else {}

    @property
    def sites(self) -> Sites:
        """The site names, as the most current node has them."""
        by_progress = sorted(self.nodes, key=lambda each: each.number("applied_index") or 0)
        return {node: site for each in by_progress for node, site in each.sites().items()}

    @property
    def voters(self) -> set[int]:
        """The voters according to the leader, or else to any node, or else to the configuration."""
        for report in sorted(self.nodes, key=lambda each: each.member.id != self.leader):
            if voters := report.ids("voters"):
                return voters
        return {each.member.id for each in self.nodes}

    def lists(self, report: NodeReport) -> bool:
        """Whether the leader has this node among the members; without a leader, the node itself."""
        source = self.leader_report or report
        return report.member.id in source.ids("voters") | source.ids("learners")

    @property
    def database_state(self) -> str:
        """How the leader found MongoDB: see Projector."""
        return self.leader_info.get("database_state") or "ok"


def ask_node(
    member: Member,
    security: SecuritySettings = OPEN,
    timeout_s: float = REPLY_TIMEOUT_S,
    if_leader: Sequence[str] = (),
) -> NodeReport:
    """Ask one node for its RAFT INFO. Any thread; never raises for what a node does.

    if_leader: a command to send over the same connection if the node leads."""
    try:
        with Link(client_address(member), timeout_s, security) as link:
            report = _report_of(member, link.ask("RAFT", "INFO"))
            if if_leader and report.info.get("role") == "leader":
                with suppress(LinkLost):
                    return msgspec.structs.replace(report, leader_reply=link.ask(*if_leader))
            return report
    except LinkLost as reason:
        return NodeReport(member, {}, str(reason), reason.failure)


def _report_of(member: Member, reply: Any) -> NodeReport:
    """Return the report for a node's reply to RAFT INFO."""
    if (error := error_text(reply)) is not None:
        return NodeReport(member, {}, error)
    info = parse_info(str(reply))
    if info.get("node_id") not in (None, str(member.id)):
        return NodeReport(member, {}, f"node {info['node_id']} responds at this address")
    return NodeReport(member, info)


def ask_cluster(
    members: tuple[Member, ...],
    security: SecuritySettings = OPEN,
    timeout_s: float = REPLY_TIMEOUT_S,
    if_leader: Sequence[str] = (),
    *,
    managed: ManagedMachine | None = None,
) -> ClusterReport:
    """Ask all nodes at once, as ask_node does, and judge whether they have a leader with a quorum.

    A timeout that suits a distant node would make every dead node cost as much. So a node gets only SILENT_S
    if all nodes that have replied report it as silent."""
    asked = {DaemonThreads().submit(ask_node, each, security, timeout_s, if_leader): each for each in members}
    done, pending = wait(asked, SILENT_S)
    while pending and not {str(asked[each].id) for each in pending} <= _silent([f.result() for f in done]):
        done, pending = wait(asked, _POLL_S)
    return judge(
        tuple(
            each.result() if each in done else NodeReport(member, {}, NO_REPLY, Failure.UNREACHABLE)
            for each, member in asked.items()
        ),
        managed=managed,
    )


def _silent(reports: Sequence[NodeReport]) -> set[str]:
    """Return the ids of the nodes that none of these nodes hears, if they have a leader."""
    views = [set(each.info.get("silent", "").split(",")) for each in reports if each.number("leader_id")]
    return set.intersection(*views) if views else set()


class OpenNode(NamedTuple):
    """An open connection to a node, and the node's report."""

    link: Link
    report: NodeReport

    def close(self) -> None:
        """Close the connection."""
        self.link.close()


def open_if(
    is_suitable: Callable[[NodeReport], bool], security: SecuritySettings, member: Member
) -> OpenNode:
    """Connect to a node. Raises LinkLost, ConfigError, and TryNextNode if its report is not suitable."""
    with ExitStack() as on_failure:
        link = on_failure.enter_context(Link(client_address(member), REPLY_TIMEOUT_S, security))
        report = _report_of(member, link.ask("RAFT", "INFO"))
        if not is_suitable(report):
            raise TryNextNode
        on_failure.pop_all()
    return OpenNode(link, report)


def ask_nearest(members: Sequence[Member], security: SecuritySettings) -> dict[str, str]:
    """Return the RAFT INFO of the first node that replies with a cluster's name. Empty if none does."""
    connect = partial(open_if, lambda report: "cluster_name" in report.info, security)
    node = nearest(members, connect, lambda _node: 0)[0]
    if node is None:
        return {}
    node.close()
    return node.report.info


def judge(
    reports: tuple[NodeReport, ...], now_s: float | None = None, *, managed: ManagedMachine | None = None
) -> ClusterReport:
    """Return the cluster's leader and problems. now_s: time.time() by default."""
    cluster = _find_leader(reports)
    found = diagnose(_cluster_facts(cluster, managed=managed), time.time() if now_s is None else now_s)
    since: dict[tuple[str, str], int] = {}
    for report in reports:
        # A node that is cut off has an outdated list.
        is_current = not cluster.healthy or report.number("leader_id") == cluster.leader
        for problem in report.problems() if is_current else ():
            since[problem.key] = min(problem.since, since.get(problem.key, problem.since))
            if problem.code not in _JUDGED_HERE:
                found.append(problem)
    dated = (msgspec.structs.replace(each, since=since.get(each.key, 0)) for each in distinct(found))
    return msgspec.structs.replace(cluster, problems=tuple(dated))


def _find_leader(reports: tuple[NodeReport, ...]) -> ClusterReport:
    """Whether the reachable nodes agree on a leader that is one of them, and are a majority of the voters."""
    leaders = [report for report in reports if report.info.get("role") == "leader"]
    if not leaders:
        problem = "no node reports that it is the leader"
        empty = [report.member.id for report in reports if report.number("last_log_index") == 0]
        if empty and any(report.number("last_log_index") for report in reports):
            problem += f", and the data directory of {numbered('node', empty)} is empty"
        return ClusterReport(reports, None, None, problem)
    # A deposed leader that has not noticed yet may say so too: the highest term counts.
    leader = max(leaders, key=lambda report: report.number("term") or 0)
    term = leader.number("term")
    voters = leader.ids("voters") or {report.member.id for report in reports}
    behind_it = {
        report.member.id
        for report in reports
        if report.member.id in voters
        and report.number("term") == term
        and report.number("leader_id") == leader.member.id
    }
    if len(behind_it) * 2 <= len(voters):
        agree = f"only {len(behind_it)} of {len(voters)} voters agree"
        problem = f"{node_label(leader.sites(), leader.member.id)} reports that it is the leader, but {agree}"
        return ClusterReport(reports, None, term, problem)
    return ClusterReport(reports, leader.member.id, term, None)


def _cluster_facts(cluster: ClusterReport, *, managed: ManagedMachine | None) -> ClusterFacts:
    info = cluster.leader_info
    nodes = {each.member.id: _node_facts(cluster, each) for each in cluster.nodes}
    failures = {each.member.id: each.problem for each in cluster.nodes if each.problem}
    # The leader's view counts: config.yaml may lack some members, and list former ones.
    for node in cluster.leader_report.ids("silent") if cluster.leader_report else failures:
        why = failures.get(node, "the leader cannot reach it")
        nodes[node] = msgspec.structs.replace(nodes.get(node, NodeFacts(id=node)), unreachable=why)
    return ClusterFacts(
        nodes=list(nodes.values()),
        cut_off=_cut_off(cluster.nodes),
        no_leader=cluster.problem,
        missing_founders=cluster.missing_founders,
        sites=cluster.sites,
        managed=managed,
        outdated=cluster.outdated,
        is_paused=cluster.is_paused,
        rules=cluster.rules,
        database_state=cluster.database_state,
        database_lag=whole_number(info.get("database_lag", "")) or 0,
        unmeasured=info.get("unmeasured", ""),
        excused_intervals=whole_number(info.get("excused_intervals", "")) or 0,
        log_time_ms=whole_number(info.get("log_time_ms", "")) or 0,
        log_time_held=info.get("log_time_held") == "1",
        clocks_ahead_s={
            int(field[1]): whole_number(text) or 0
            for name, text in info.items()
            if (field := _CLOCK_FIELD.fullmatch(name))
        },
    )


def _node_facts(cluster: ClusterReport, report: NodeReport) -> NodeFacts:
    return NodeFacts(
        id=report.member.id,
        denies_login=report.denies_login,
        refusal=report.info.get("refusal", ""),
        is_disk_stalled=report.info.get("obstacle") == Obstacle.DISK_STALLED,
        disk_free_bytes=report.number("disk_free_bytes"),
        certificate_expires=report.number("certificate_expires") or 0,
        users_digest=report.info.get("users_digest"),
        newest_rules=report.newest_rules if report.info and cluster.lists(report) else None,
    )


def _cut_off(reports: Sequence[NodeReport]) -> list[tuple[Member, list[int]]]:
    running = [each for each in reports if each.info.get("role") != "removed"]
    settled = [each for each in running if (each.number("uptime_s") or 0) >= _SETTLED_S]
    return [
        (report.member, others)
        for report in settled
        if (others := [each.member.id for each in settled if report.member.id in each.ids("silent")])
    ]
