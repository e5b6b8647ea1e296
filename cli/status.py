"""`super-node status`: what every node says of itself, as a table for people or JSON for programs."""

from __future__ import annotations

import argparse
import re
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import msgspec
from rich import box
from rich.console import Group
from rich.live import Live
from rich.markup import escape
from rich.table import Table
from rich.text import Text

from cli.client import (
    OPEN,
    Address,
    Link,
    LinkLost,
    client_address,
    client_settings,
    error_text,
    whole_number,
)
from cli.options import Between, add_config, add_json, command_line
from cli.output import console, print_json
from cli.service import install_line, start_line
from ledger.arguments import MEMBER_PREFIX
from runtime.program import PROGRAM
from settings import DatabaseSettings, Member, SecuritySettings, Settings, is_loopback, redact_uri
from status import ENDS_SOON_DAYS

TIMEOUT_S = 1.5
_SETTLED_S = 5
_UNREACHED = (
    "no answer in time",
    "no route to host",
    "network is unreachable",
    "name or service not known",
    "temporary failure in name resolution",
)
_DATABASE_PROBLEMS = {
    "refused": "MongoDB refuses what the leader writes: its log says why",
    "foreign": "MongoDB has another cluster's ledger: set database.name to a new name on every node",
    "newer": "a newer release has written to MongoDB: update the nodes",
}


class NodeReport(msgspec.Struct, frozen=True):
    """What one node answered to RAFT INFO (`info`), or why it did not (`problem`)."""

    member: Member
    info: dict[str, str]
    problem: str | None = None

    def number(self, name: str) -> int | None:
        """A field as a whole number; None when it is missing or is none."""
        return whole_number(self.info.get(name, ""))

    @property
    def newest_rules(self) -> int:
        """That its release knows: runtime/rules.py. Release 0.1.0 does not say."""
        return self.number("newest_rules") or 1


class ClusterReport(msgspec.Struct, frozen=True):
    """All nodes. leader: the id of the one with a quorum behind it; None, and `problem` says why."""

    nodes: tuple[NodeReport, ...]
    leader: int | None
    term: int | None
    problem: str | None

    @property
    def healthy(self) -> bool:
        """Whether there is a leader with a quorum."""
        return self.leader is not None

    def notes(self, now_s: float) -> list[str]:
        """What is not wrong yet, and how to mend it. now_s: time.time()."""
        found = []
        for report in self.nodes:
            expires, number = report.number("certificate_expires"), report.member.id
            if expires and expires < now_s + ENDS_SOON_DAYS * 86400:
                day, cure = time.strftime("%Y-%m-%d", time.gmtime(expires)), f"{PROGRAM} certs node {number}"
                found.append(f"node {number}: its certificate ends on {day}: `{cure}` makes a new one")
        files: dict[str, list[str]] = {}
        for report in self.nodes:
            if "users_digest" in report.info:
                files.setdefault(report.info["users_digest"], []).append(str(report.member.id))
        if len(files) > 1:
            groups = " / ".join(", ".join(ids) for ids in files.values())
            found.append(
                f"security.users_file differs between nodes {groups}: copy it, then type ACL LOAD there"
            )
        members = [report for report in self.nodes if self._is_member(report)]
        newest = max((report.newest_rules for report in members), default=1)
        older = [str(report.member.id) for report in members if report.newest_rules < newest]
        if older and newest > self._rules:
            found.append(f"the rules of the newer release wait for node {', '.join(older)}: update it")
        if self.database_state == "away":
            found.append(
                "MongoDB is away: start it, or correct database.uri. Followers are paid without it, and it "
                "catches up; only `rewards` needs it"
            )
        return found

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
        return max((report.number("rules") or 1 for report in self.nodes), default=1)

    @property
    def refusals(self) -> list[str]:
        """Which nodes the others refuse until somebody does something, and what."""
        found = []
        for report in self.nodes:
            refusal = report.info.get("refusal")
            if not refusal and self._is_member(report) and report.newest_rules < self._rules:
                refusal = "refused by the others, its release does not know their rules: install theirs"
            if refusal:
                found.append(f"node {report.member.id}: {refusal}")
        return found

    @property
    def database_state(self) -> str:
        """ok, away, refused, foreign or newer, as the leader found MongoDB. Releases before 0.3.0 say ok."""
        leader = next((each.info for each in self.nodes if each.member.id == self.leader), {})
        return leader.get("database_state") or "ok"

    @property
    def database_problem(self) -> str | None:
        """Why nothing is written to MongoDB until somebody does something, and what."""
        return _DATABASE_PROBLEMS.get(self.database_state)

    @property
    def sound(self) -> bool:
        """Whether it is healthy, refuses none of its nodes and may write to MongoDB."""
        return self.healthy and not self.refusals and self.database_problem is None


def ask_node(member: Member, security: SecuritySettings = OPEN, timeout_s: float = TIMEOUT_S) -> NodeReport:
    """Asks one node for its RAFT INFO. Any thread; never raises for what a node does."""
    try:
        with Link(client_address(member), timeout_s, security) as link:
            answer = link.ask("RAFT", "INFO")
    except LinkLost as reason:
        return NodeReport(member, {}, str(reason))
    if (error := error_text(answer)) is not None:
        return NodeReport(member, {}, error)
    info = parse_info(str(answer))
    if info.get("node_id") not in (None, str(member.id)):
        return NodeReport(member, {}, f"node {info['node_id']} answers at this address")
    return NodeReport(member, info)


def ask_cluster(
    members: tuple[Member, ...], security: SecuritySettings = OPEN, timeout_s: float = TIMEOUT_S
) -> ClusterReport:
    """Asks all nodes at the same time and judges whether they have a leader with a quorum."""
    with ThreadPoolExecutor(max_workers=min(32, len(members))) as pool:
        reports = tuple(pool.map(lambda member: ask_node(member, security, timeout_s), members))
    return judge(reports)


def client_addresses(settings: Settings) -> list[Address]:
    """Where clients reach the nodes, followers first: the leader has enough to do."""
    reports = ask_cluster(settings.cluster.nodes, settings.security).nodes
    best = sorted(reports, key=lambda each: (each.problem is not None, each.info.get("role") == "leader"))
    return [client_address(each.member) for each in best]


def parse_info(text: str) -> dict[str, str]:
    """The `key:value` lines of RAFT INFO; other lines (comments, blanks) are left out."""
    pairs = (line.partition(":") for line in text.splitlines() if ":" in line and not line.startswith("#"))
    return {key.strip(): value.strip() for key, _, value in pairs}


def judge(reports: tuple[NodeReport, ...]) -> ClusterReport:
    """Whether the reachable nodes agree on a leader that is one of them, and are a majority of the voters."""
    leaders = [report for report in reports if report.info.get("role") == "leader"]
    if not leaders:
        return ClusterReport(reports, None, None, "no node says that it leads")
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
        problem = f"node {leader.member.id} says that it leads, but {agree}"
        return ClusterReport(reports, None, term, problem)
    return ClusterReport(reports, leader.member.id, term, None)


def database_is_local(settings: Settings) -> bool:
    """Whether the nodes are on several machines, each of which takes database.uri for itself."""
    machines = {each.host for each in settings.cluster.nodes if not is_loopback(each.host)}
    servers = redact_uri(settings.database.uri).partition("://")[2].rpartition("@")[2].partition("/")[0]
    hosts = [re.sub(r":[0-9]+\Z", "", each).strip("[]") for each in servers.split(",")]
    return len(machines) > 1 and all(map(is_loopback, hosts))


def missing(cluster: ClusterReport, settings: Settings, config: Path) -> list[str]:
    """What the cluster lacks to be whole and to pay followers, with what to type. Asks the leader."""
    found = []
    for report in cluster.nodes:
        if report.problem is not None and cluster.healthy and not cluster.lists(report):
            found.append(
                f"node {report.member.id} is no member: take it out of {config}, or start and RAFT ADD it"
            )
        elif step := _how_to_start(report, config):
            found.append(step)
    running = [each for each in cluster.nodes if each.problem is None and each.info.get("role") != "removed"]
    needed = len(cluster.nodes) // 2 + 1
    if not cluster.healthy and len(running) < needed:
        found.append(f"no majority yet: {needed} of {len(cluster.nodes)} nodes have to run, and answer")
    # Nodes that have just started have had no time to dial and to ping.
    settled = [each for each in running if (each.number("uptime_s") or 0) >= _SETTLED_S]
    for report in settled:
        number, member = str(report.member.id), report.member
        deaf = [str(each.member.id) for each in settled if number in each.info.get("silent", "").split(",")]
        if deaf and not cluster.refusals:
            found.append(
                f"node {number} runs, but node {', '.join(deaf)} does not hear it. If that lasts, open port "
                f"{member.raft_port} of {member.host} for the other nodes, and read their logs"
            )
    # Nodes that reach a MongoDB while config.yaml names none may have its URI in their environment.
    unnamed = settings.database.uri == DatabaseSettings().uri
    if database_is_local(settings) and not (unnamed and cluster.healthy and cluster.database_state == "ok"):
        found.append(
            "no MongoDB for all nodes: with this database.uri each leader writes to its own machine.\n"
            "  Pay works without one; for `rewards`, name one in each config.yaml and restart the nodes"
        )
    leader = next((report.member for report in running if report.member.id == cluster.leader), None)
    if leader is not None and _has_no_follower(leader, settings):
        address = f"{leader.host}:{leader.client_port}"
        words, does = ["follower", "--id", "NAME", "--connect", address], "runs one"
        if settings.security.users_file:
            words, does = ["follower-access", "NAME"], "lets one in"
        found.append(f"no follower yet: `{command_line(config, *words)}` {does}")
    return found


def _how_to_start(report: NodeReport, config: Path) -> str | None:
    number, host = report.member.id, report.member.host
    if report.problem == "connection refused":
        if is_loopback(host):
            return f"node {number} is not started: type `{start_line(config, number)}`"
        return (
            f"node {number} is not started: on {host} type `{install_line(number)}`\n"
            f"  (once installed: `sudo systemctl start super-node@{number}`; "
            f"by hand: `super-node --id {number}`)"
        )
    if report.problem in _UNREACHED and not is_loopback(host):
        return (
            f"node {number}: is {host} up and known here, and is its port {report.member.client_port} open?"
        )
    return None


def _has_no_follower(leader: Member, settings: Settings) -> bool:
    """But for the nodes themselves. False if the leader does not tell this user."""
    try:
        with Link(client_address(leader), TIMEOUT_S, settings.security) as link:
            answer = link.ask("FOLLOWER", "LIST", "0", "COUNT", "100")
    except LinkLost:
        return False
    match answer:
        case ["0" | 0, [*names]]:
            return all(str(name).startswith(MEMBER_PREFIX) for name in names)
    return False


def to_table(cluster: ClusterReport, steps: Sequence[str] = ()) -> Group:
    """The table for people, and below it a line for each node that needs them. steps: what is missing."""
    verdict = (
        f"leader: node {cluster.leader}, term {cluster.term}"
        if cluster.healthy
        else f"NO LEADER: {escape(cluster.problem or '')}"
    )
    lost = [f"node {each.member.id}: {each.problem}" for each in cluster.nodes if each.problem]
    lost += cluster.refusals
    if cluster.database_problem:
        lost.append(cluster.database_problem)
    table = Table(
        title="super node",
        caption=verdict,
        caption_style="bold green" if cluster.sound else "bold red",
        box=box.HORIZONTALS,  # narrow: all of it fits into a terminal of 80 columns
        padding=0,
    )
    for name, justify in _COLUMNS:
        table.add_column(
            name, justify="right" if justify else "left", no_wrap=name in _WHOLE, overflow="fold"
        )
    commits = [report.number("commit_index") or 0 for report in cluster.nodes]
    for report in cluster.nodes:
        table.add_row(*_row(report, max(commits, default=0)))
    notes = [Text(line, "bold yellow") for line in (*steps, *cluster.notes(time.time()))]
    return Group(table, *(Text(line, "bold red") for line in lost), *notes)


_COLUMNS = (
    ("id", True),
    ("clients", False),
    ("role", False),
    ("term", True),
    ("leader", True),
    ("commit", True),
    ("behind", True),
    ("log", True),
    ("MongoDB", True),
    ("up", True),
)
_WHOLE = ("id", "clients", "role", "term", "up")  # never broken into two lines


def _row(report: NodeReport, newest_commit: int) -> list[str]:
    member, info = report.member, {name: escape(text) for name, text in report.info.items()}
    start = [str(member.id), f"{member.host}:{member.client_port}"]
    if report.problem is not None:
        return [*start, "[red]no answer[/red]"]
    role = info.get("role", "?")
    applied = report.number("applied_index")
    leader = info.get("leader_id", "")
    return [
        *start,
        f"[bold green]{role}[/bold green]" if role == "leader" else role,
        info.get("term", "?"),
        leader if leader.isdigit() and leader != "0" else "–",
        info.get("commit_index", "?"),
        "?" if applied is None else str(max(0, newest_commit - applied)),
        f"{info.get('first_log_index', '?')}–{info.get('last_log_index', '?')}",
        info.get("database_lag") or "–",
        duration(info.get("uptime_s", "")),
    ]


def duration(seconds: str) -> str:
    """3725.2 → 1 h 2 min; text that is no number comes back as ?."""
    try:
        whole = int(float(seconds))
    except (ValueError, OverflowError):
        return "?"
    days, hours, minutes = whole // 86400, whole // 3600 % 24, whole // 60 % 60
    if days:
        return f"{days} d {hours} h"
    if hours:
        return f"{hours} h {minutes} min"
    return f"{minutes} min {whole % 60} s" if minutes else f"{whole} s"


def to_tree(cluster: ClusterReport, steps: Sequence[str] = ()) -> dict[str, Any]:
    """For JSON: healthy, leader, term, problem, refusals, notes, missing, database; for each node its
    address and every field that it gave."""
    nodes: list[dict[str, Any]] = []
    for report in cluster.nodes:
        member = report.member
        node: dict[str, Any] = {"id": member.id, "address": f"{member.host}:{member.client_port}"}
        node["reachable"] = report.problem is None
        node["problem"] = report.problem
        node["info"] = {name: _value(text) for name, text in report.info.items()}
        nodes.append(node)
    return {
        "healthy": cluster.healthy,
        "leader": cluster.leader,
        "term": cluster.term,
        "problem": cluster.problem,
        "refusals": cluster.refusals,
        "database": {"state": cluster.database_state, "problem": cluster.database_problem},
        "notes": cluster.notes(time.time()),
        "missing": [" ".join(step.split()) for step in steps],
        "nodes": nodes,
    }


def _value(text: str) -> int | str:
    number = whole_number(text)
    return text if number is None else number


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node status`."""
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "--watch",
        type=Between(1, 3600),
        nargs="?",
        const=2,
        metavar="SECONDS",
        help="again and again; default: 2",
    )


def run(options: argparse.Namespace) -> int:
    """Prints the status once, or every --watch seconds until Ctrl-C; 0 if the cluster is sound, else 1.

    Raises ConfigError.
    """
    settings = client_settings(options.config)

    def ask() -> tuple[ClusterReport, list[str]]:
        cluster = ask_cluster(settings.cluster.nodes, settings.security)
        return cluster, missing(cluster, settings, options.config)

    cluster, steps = ask()
    if options.json:
        print_json(to_tree(cluster, steps))
        while options.watch is not None:
            time.sleep(options.watch)
            print_json(to_tree(*ask()))
    elif options.watch is None:
        console().print(to_table(cluster, steps))
    else:
        with Live(to_table(cluster, steps), console=console(), auto_refresh=False) as live:
            while True:
                time.sleep(options.watch)
                live.update(to_table(*ask()), refresh=True)
    return 0 if cluster.sound else 1
