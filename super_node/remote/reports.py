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

from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement import unmeasured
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
from super_node.runtime.formatting import counted, duration, numbered, utc_minute
from super_node.runtime.program import PROGRAM
from super_node.runtime.rules import FIRST
from super_node.runtime.threads import DaemonThreads
from super_node.settings import Member, SecuritySettings
from super_node.status import ENDS_SOON_DAYS

SILENT_S = 1.5  # how long to wait for a node that the other nodes do not hear either
_POLL_S = 0.1
_CLOCK_FIELD = "clock_ahead_s_"
_CLOCK_TOLERANCE_S = 4
_DATABASE_PROBLEMS = {
    "refused": "MongoDB rejects the leader's writes: the leader's log has the cause",
    "foreign": (
        "MongoDB has another cluster's ledger: set database.name to a new name on every node, "
        "or restore a backup if this cluster has lost its data"
    ),
    "newer": "a newer release has written to MongoDB: upgrade the nodes",
}
# Why services cannot be measured, and the fix.
_UNMEASURED = {
    unmeasured.FORBIDDEN: (
        "the nodes may not connect to the address",
        "Add its network to checks.networks on every node, or correct the URL",
    ),
    unmeasured.UNDIALABLE: (
        "the nodes have no route to the address, or no IPv6",
        "Check the nodes' network, or give the service an IPv4 address",
    ),
    unmeasured.UNUSABLE: ("the nodes cannot run the health check", "Their logs name the cause"),
    unmeasured.OFFLINE: (
        "the nodes' resolver or a part of their network is down",
        "Their logs name the cause",
    ),
    unmeasured.SECRETS: (
        "a restore lost the secrets of the health check",
        "Apply the fleet file again, or repeat FOLLOWER CHECK",
    ),
    unmeasured.TOKENS: (
        "a transfer or a restore has ended the push token",
        "Create a new token with `fleet push NAME`, and give the cron line to the owner",
    ),
    unmeasured.INGRESS: (
        "pushes do not reach the cluster",
        "Check the reverse proxy, its certificate, DNS and the firewall. Every node must reach web.url; "
        "the leader's log has the result of its test",
    ),
    unmeasured.DARK: (
        "the nodes reach no service, so either the fleet or their own network is down",
        "Check both. Set checks.reference so that the nodes can tell the difference",
    ),
    unmeasured.OVERLOADED: (
        "nodes are overloaded, or their results do not reach the leader",
        "Check their load and their logs. Raising rewards.turn_every reduces the load",
    ),
    unmeasured.SPLIT: (
        "the nodes disagree, and there is no majority",
        "Check that all nodes are running. A service's page shows what each node saw",
    ),
}


def explain_unmeasured(cause: str) -> tuple[str, str]:
    """Return why services cannot be measured, and the fix. A newer node may report an unknown cause."""
    unknown = cause, "Upgrade this program for an explanation"
    return _UNMEASURED.get(cause.removeprefix(unmeasured.PARTLY), unknown)


class UnmeasuredServices(msgspec.Struct, frozen=True):
    """The number of `services` that this cause left unmeasured, out of all that were `probed`."""

    cause: str
    services: int
    probed: int

    @property
    def is_partial(self) -> bool:
        """Whether the cause affects only some of each service's checks."""
        return self.cause.startswith(unmeasured.PARTLY)

    def problem(self) -> str:
        """Return how many services cannot be measured, and why."""
        why, _ = explain_unmeasured(self.cause)
        measured = "fully measured" if self.is_partial else "measured"
        return f"{self.services:,} of {counted(self.probed, 'service')} cannot be {measured}: {why}"

    def sentence(self) -> str:
        """Return the problem and its fix."""
        return f"{self.problem()}. {explain_unmeasured(self.cause)[1]}"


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

    @property
    def healthy(self) -> bool:
        """Whether there is a leader with a quorum."""
        return self.leader is not None

    def notes(self, now_s: float) -> list[str]:
        """Return early warnings, each with its fix. now_s: time.time()."""
        found = []
        for report in self.nodes:
            expires, number = report.number("certificate_expires"), report.member.id
            if expires and expires < now_s + ENDS_SOON_DAYS * 86400:
                day, cure = time.strftime("%Y-%m-%d", time.gmtime(expires)), f"{PROGRAM} certs node {number}"
                found.append(f"node {number}: its certificate expires on {day}: `{cure}` issues a new one")
        files: dict[str, list[str]] = {}
        for report in self.nodes:
            if "users_digest" in report.info:
                files.setdefault(report.info["users_digest"], []).append(str(report.member.id))
        if len(files) > 1:
            groups = " / ".join(", ".join(ids) for ids in files.values())
            found.append(
                f"security.users_file differs between nodes {groups}: copy the correct file to the other "
                "nodes, then run ACL LOAD on them"
            )
        members = [report for report in self.nodes if self._is_member(report)]
        newest = max((report.newest_rules for report in members), default=FIRST)
        older = [str(report.member.id) for report in members if report.newest_rules < newest]
        if older and newest > self._rules:
            found.append(f"the newer release's rules take effect once you upgrade {numbered('node', older)}")
        excused = max((report.number("excused_intervals") or 0 for report in members), default=0)
        if excused >= unmeasured.EXCUSED_IN_ROW:
            found.append(
                f"the last {excused:,} intervals are excused, because too many followers missed them: check "
                "their network. Self-reporting followers are unmeasured while no report at all arrives"
            )
        if clocks := self._clock_note():
            found.append(clocks)
        if self.database_state == "away":
            found.append(
                "MongoDB is unreachable: start it, or correct database.uri. Payouts work without it, and it "
                "catches up later; only `rewards` needs it"
            )
        return found

    @property
    def _leader_info(self) -> dict[str, str]:
        """The leader's RAFT INFO. Empty without a leader."""
        return next((each.info for each in self.nodes if each.member.id == self.leader), {})

    def _clock_note(self) -> str | None:
        """Name the clocks that the leader knows, if one of them differs from log time."""
        info = self._leader_info
        ahead_s = {
            name.removeprefix(_CLOCK_FIELD): int(text)
            for name, text in info.items()
            if name.startswith(_CLOCK_FIELD) and re.fullmatch(r"-?[0-9]{1,12}", text)
        }
        is_held = info.get("log_time_held") == "1"
        if not is_held and all(abs(seconds) <= _CLOCK_TOLERANCE_S for seconds in ahead_s.values()):
            return None
        clocks = ", ".join(
            f"node {node} is {duration(str(abs(seconds)))} {'behind' if seconds < 0 else 'ahead'}"
            for node, seconds in ahead_s.items()
        )
        if is_held:
            fix = (
                "No majority of the clocks agree, so log time continues from the last entry. Correct the "
                "wrong clocks, or start the other nodes"
            )
        elif max(ahead_s.values()) < -_CLOCK_TOLERANCE_S:
            fix = "If these clocks are right, log time is ahead: see docs/operating/clocks.md"
        else:
            fix = "Correct the wrong clocks, for example with NTP"
        log_time = utc_minute(min(whole_number(info.get("log_time_ms", "")) or 0, LAST_MS) or None)
        return f"the clocks differ from log time ({log_time}): {clocks}. {fix}"

    def _is_member(self, report: NodeReport) -> bool:
        """Whether the node answers, and belongs to the cluster as its leader knows it."""
        return bool(report.info) and self.lists(report)

    def lists(self, report: NodeReport) -> bool:
        """Whether the leader has this node among the members; without a leader, the node itself."""
        leader = next((each.info for each in self.nodes if each.member.id == self.leader), report.info)
        listed = f"{leader.get('voters', '')},{leader.get('learners', '')}"
        return str(report.member.id) in listed.replace(" ", "").split(",")

    @property
    def _rules(self) -> int:
        """The version in force."""
        return max((report.number("rules") or FIRST for report in self.nodes), default=FIRST)

    @property
    def refusals(self) -> dict[int, str]:
        """The nodes that the others reject until the operator acts: the reason and the fix, by node id."""
        found = {}
        for report in self.nodes:
            refusal = report.info.get("refusal")
            if not refusal and self._is_member(report) and report.newest_rules < self._rules:
                refusal = (
                    "rejected by the other nodes, because its release is too old for their rules: upgrade it"
                )
            if refusal:
                found[report.member.id] = refusal
        return found

    @property
    def database_state(self) -> str:
        """ok, away, refused, foreign or newer, as the leader found MongoDB. Releases before 0.3.0 say ok."""
        return self._leader_info.get("database_state") or "ok"

    @property
    def database_problem(self) -> str | None:
        """Why nothing is written to MongoDB until somebody does something, and what."""
        return _DATABASE_PROBLEMS.get(self.database_state)

    @property
    def unmeasured(self) -> list[UnmeasuredServices]:
        """The lasting reasons why services cannot be measured, as the leader reports them."""
        found = re.findall(r"(\w+)=([0-9]{1,9})/([0-9]{1,9})", self._leader_info.get("unmeasured", ""))
        return [UnmeasuredServices(cause, int(services), int(probed)) for cause, services, probed in found]

    @property
    def sound(self) -> bool:
        """Whether it is healthy, refuses none of its nodes and may write to MongoDB."""
        return self.healthy and not self.refusals and self.database_problem is None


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
        )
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
    node, _ = nearest(members, connect, lambda _node: 0)
    if node is None:
        return {}
    node.close()
    return node.report.info


def parse_info(text: str) -> dict[str, str]:
    """The `key:value` lines of RAFT INFO; other lines (comments, blanks) are left out."""
    pairs = (line.partition(":") for line in text.splitlines() if ":" in line and not line.startswith("#"))
    return {key.strip(): value.strip() for key, _, value in pairs}


def judge(reports: tuple[NodeReport, ...]) -> ClusterReport:
    """Whether the reachable nodes agree on a leader that is one of them, and are a majority of the voters."""
    leaders = [report for report in reports if report.info.get("role") == "leader"]
    if not leaders:
        return ClusterReport(reports, None, None, "no node reports that it is the leader")
    # A deposed leader that has not noticed yet may say so too: the highest term counts.
    leader = max(leaders, key=lambda report: report.number("term") or 0)
    term = leader.number("term")
    listed = map(whole_number, leader.info.get("voters", "").replace(",", " ").split())
    voters = {number for number in listed if number is not None}
    voters = voters or {report.member.id for report in reports}
    behind_it = {
        report.member.id
        for report in reports
        if report.member.id in voters
        and report.number("term") == term
        and report.number("leader_id") == leader.member.id
    }
    if len(behind_it) * 2 <= len(voters):
        agree = f"only {len(behind_it)} of {len(voters)} voters agree"
        problem = f"node {leader.member.id} reports that it is the leader, but {agree}"
        return ClusterReport(reports, None, term, problem)
    return ClusterReport(reports, leader.member.id, term, None)
