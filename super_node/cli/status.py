"""`super-node status`: shows the state of every node and the cluster's problems, as a table or as JSON."""

from __future__ import annotations

import argparse
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from super_node.cli.deployment import (
    database_is_local,
    install_line,
    require_known_members,
    service_of,
    start_line,
)
from super_node.cli.options import Between, add_json, command_line
from super_node.cli.output import (
    StyledLines,
    console,
    line_width,
    print_json,
    print_styled,
    styled,
    table_lines,
)
from super_node.cli.status_summary import FleetOverview, read_overview, summary_line
from super_node.cli.status_timing import timing_table
from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.field_types import LAST_MS
from super_node.ledger_client.follower import list_command
from super_node.operations.unmeasured import parse_unmeasured
from super_node.raft.cli.options import add_config
from super_node.raft.settings.conflicts import is_loopback
from super_node.raft.text.formatting import capitalized, short_duration
from super_node.remote.link import Failure, client_settings, whole_number
from super_node.remote.reports import ClusterReport, NodeReport, ask_cluster
from super_node.runtime.formatting import printable, utc_minute
from super_node.runtime.node_names import Sites, node_label
from super_node.settings import DatabaseSettings, Settings
from super_node.settings.managed import managed_machine
from super_node.status.problems import Code

_URGENT = (
    *(Code.SUPERSEDED, Code.NO_LEADER, Code.NODE_UNREACHABLE, Code.NODE_REJECTED),
    *(Code.STATES_DIFFER, Code.DISK_FULL, Code.DISK_STALLED, Code.DATABASE_BLOCKED, Code.UNMEASURED),
)
_NOTES = (
    *(Code.NODE_CERTIFICATE, Code.USERS_DIFFER, Code.UPGRADE_PENDING),
    *(Code.INTERVALS_EXCUSED, Code.CLOCKS_DIFFER, Code.DATABASE_UNREACHABLE),
)
_WAITS = "keeps a copy of the data, and waits for the next machine before it votes"
_SOME_FOLLOWERS = list_command(count=100)


class SetupStep(NamedTuple):
    """Something that remains to be done. problem: the key of a Problem with the same cause, if any.
    fix: what the step adds to that problem."""

    text: str
    problem: tuple[str, str] | None = None
    fix: str = ""


def missing(cluster: ClusterReport, settings: Settings, config: Path) -> list[SetupStep]:
    """Return the setup steps that remain, as commands for this config.yaml."""
    if cluster.having(Code.SUPERSEDED) or cluster.is_paused:
        return []
    steps = []
    for report in cluster.nodes:
        label = node_label(cluster.sites, report.member.id)
        if report.problem is not None and cluster.healthy and not cluster.lists(report):
            fix = f"is not a member: remove it from {config}, or start it and add it with RAFT ADD"
            key = (Code.NODE_UNREACHABLE, str(report.member.id))
            steps.append(SetupStep(f"{label} {fix}", key, f"it {fix}"))
        elif step := _how_to_start(report, label, settings, config):
            steps.append(step)
    running = [each for each in cluster.nodes if each.problem is None and each.info.get("role") != "removed"]
    running += [report for report in cluster.nodes if report.denies_login]
    voters = cluster.voters
    needed = len(voters) // 2 + 1
    has_majority = sum(report.member.id in voters for report in running) >= needed
    if not cluster.healthy and not has_majority and not cluster.missing_founders:
        noun = "voters" if len(voters) < len(cluster.nodes) else "nodes"
        majority = f"no majority yet: {needed} of {len(voters)} {noun} must be running and reachable"
        steps.append(SetupStep(majority, (Code.NO_LEADER, "")))
    if settings.cluster.managed and cluster.healthy and len(voters) % 2 == 0:
        steps.append(
            SetupStep(
                f"{len(voters)} voters are less available than {len(voters) - 1}: add a machine with "
                "`invite-node`, or remove one more"
            )
        )
    steps += [SetupStep(problem.sentence(), problem.key) for problem in cluster.having(Code.LINK_DOWN)]
    # Nodes that reach a MongoDB while config.yaml names none may have its URI in their environment.
    unnamed = settings.database.uri == DatabaseSettings().uri
    is_reached = unnamed and cluster.healthy and cluster.database_state == "ok"
    is_enabled = settings.database.enabled and cluster.database_state != "disabled"
    if is_enabled and database_is_local(settings) and not is_reached:
        steps.append(
            SetupStep(
                "no shared MongoDB: with this database.uri, each leader writes to its own machine.\n"
                "  Payouts work without MongoDB; for `rewards`, set a shared server in each config.yaml and "
                "restart the nodes"
            )
        )
    leader = cluster.leader_report
    if leader is not None and _has_no_follower(leader):
        address = f"{leader.member.host}:{leader.member.client_port}"
        words, does = ["follower", "--id", "NAME", "--connect", address], "runs a self-reporting follower"
        if settings.security.users_file:
            words, does = ["follower-access", "NAME"], "creates a login for a self-reporting follower"
        many = f"`{command_line(config, 'fleet', 'apply', 'FILE')}` adds services"
        steps.append(SetupStep(f"no service yet: {many}; `{command_line(config, *words)}` {does}"))
    return steps


def _how_to_start(report: NodeReport, label: str, settings: Settings, config: Path) -> SetupStep | None:
    member = report.member
    problem = (Code.NODE_UNREACHABLE, str(member.id))
    if report.failure is Failure.REFUSED:
        fix = _start_advice(member.id, member.host, settings, config)
        return SetupStep(f"{label} is not running: {fix}", problem, fix)
    if report.failure is not Failure.UNREACHABLE or is_loopback(member.host):
        return None

    port = member.client_port
    fix = f"check that {member.host} is up, that its name resolves, and that its port {port} is open"
    if settings.cluster.managed:
        fix += ". If its address has changed, correct `host` in its config.yaml, and restart it"
    return SetupStep(f"{label}: {fix}", problem, fix)


def _start_advice(number: int, host: str, settings: Settings, config: Path) -> str:
    if settings.cluster.managed and service_of(config, number) is None:
        return f"on {host}, repeat its `setup` or `join` line"
    if settings.cluster.managed:
        return f"on {host}, run `sudo systemctl start super-node@{number}`"
    if is_loopback(host):
        return f"run `{start_line(config, number)}`"
    return (
        f"on {host}, run `{install_line(number)}`\n"
        f"  (once installed: `sudo systemctl start super-node@{number}`; by hand: `super-node --id {number}`)"
    )


def _has_no_follower(leader: NodeReport) -> bool:
    """Return whether the only followers are the nodes themselves. False if this user may not list them."""
    match leader.leader_reply:
        case ["0" | 0, [*names]]:
            return all(str(name).startswith(MEMBER_PREFIX) for name in names)
    return False


def _problem_lines(
    cluster: ClusterReport, steps: Sequence[SetupStep], overview: FleetOverview
) -> StyledLines:
    """Name each fault once, with its fix below."""
    fixes = {step.problem: capitalized(step.fix) for step in steps if step.fix}
    shown = {problem.key for problem in cluster.problems}
    lines = []
    for report in cluster.nodes:  # those that only this program cannot reach
        key = (Code.NODE_UNREACHABLE, str(report.member.id))
        if report.problem and key not in shown:
            shown.add(key)
            lines.append((f"{node_label(cluster.sites, report.member.id)}: {report.problem}", "bold red"))
            if key in fixes:
                lines.append((f"  {fixes[key]}", ""))

    for problem in cluster.problems:
        if problem.code == Code.INTERVALS_EXCUSED and overview.outages:
            continue
        since = f" (since {utc_minute(problem.since)})" if 0 < problem.since <= LAST_MS else ""
        lines.append((problem.description + since, "bold red" if problem.code in _URGENT else "bold yellow"))
        if cluster.healthy or problem.key not in fixes:  # otherwise the missing leader has this advice
            lines.append((f"  {problem.fix}", ""))
        if problem.key in fixes:
            lines.append((f"  {fixes[problem.key]}", ""))

    for outage in overview.outages:
        lines.append((printable(f"{outage.headline}: {outage.sentence}"), "bold yellow"))
        lines.append((f"  If the owners are not at fault, excuse it: {overview.site}{outage.path}", ""))
    return lines + [(step.text, "bold yellow") for step in steps if step.problem not in shown]


def _login_lines(cluster: ClusterReport) -> StyledLines:
    """A login that every node rejects is one fault."""
    reasons = dict.fromkeys(report.problem or "" for report in cluster.nodes)
    fix = "  Correct security.login in config.yaml or in the environment. Its user needs +raft|info"
    return [*((reason, "bold red") for reason in reasons), (fix, "")]


def to_table(
    cluster: ClusterReport, steps: Sequence[SetupStep] = (), overview: FleetOverview | None = None
) -> StyledLines:
    """Return the output for people: a summary, the faults, and the tables if any node has answered."""
    overview = overview or FleetOverview()
    if all(report.denies_login for report in cluster.nodes):
        faults = _login_lines(cluster)
    else:
        faults = _problem_lines(cluster, steps, overview)

    lines = [summary_line(cluster, overview, time.time())]
    if faults:
        lines += [("", ""), *faults]
    if any(report.problem is None for report in cluster.nodes):
        lines += [("", ""), *_node_tables(cluster)]
    return lines


def _node_tables(cluster: ClusterReport) -> StyledLines:
    sites = cluster.sites
    waiting = cluster.leader_report.ids("waiting") if cluster.leader_report else ()
    newest_commit = max((report.number("commit_index") or 0 for report in cluster.nodes), default=0)
    rows = [_row(report, sites, newest_commit) for report in cluster.nodes]
    table = table_lines(_HEAD, rows, right=_RIGHT)
    if max(map(len, table), default=0) > line_width():
        for row in rows:
            row[_HEAD.index("log")] = ""  # an empty column is left out; --json has it
        table = table_lines(_HEAD, rows, right=_RIGHT)

    lines = list(zip(table, ["bold", *map(_style, cluster.nodes)], strict=False))
    if cluster.healthy:
        lines.append((f"leader: {node_label(sites, cluster.leader)}, term {cluster.term}", ""))
    lines += [(f"{node_label(sites, node)} {_WAITS}", "") for node in waiting]
    return lines + [(line, "") for line in timing_table(cluster)]


_HEAD = ("id", "site", "clients", "role", "term", "leader", "commit", "behind", "log", "MongoDB", "up")
_RIGHT = ("id", *_HEAD[4:])


def _style(report: NodeReport) -> str:
    if report.problem is not None:
        return "red"
    return "green" if report.info.get("role") == "leader" else ""


def _row(report: NodeReport, sites: Sites, newest_commit: int) -> list[str]:
    member, info = report.member, report.info
    start = [str(member.id), sites.get(member.id, ""), f"{member.host}:{member.client_port}"]
    if report.problem is not None:
        return [*start, "no access" if report.denies_login else "no answer", *[""] * len(_HEAD[4:])]
    applied = report.number("applied_index")
    uptime_s = report.number("uptime_s")
    leader = info.get("leader_id", "")
    return [
        *start,
        info.get("role", "?"),
        info.get("term", "?"),
        leader if leader.isdigit() and leader != "0" else "–",
        info.get("commit_index", "?"),
        "?" if applied is None else str(max(0, newest_commit - applied)),
        f"{info.get('first_log_index', '?')}–{info.get('last_log_index', '?')}",
        "disabled" if info.get("database_state") == "disabled" else info.get("database_lag") or "–",
        "?" if uptime_s is None else short_duration(uptime_s),
    ]


def to_tree(cluster: ClusterReport, steps: Sequence[SetupStep] = ()) -> dict[str, Any]:
    """Return the JSON output. `refusals`, `database`, `unmeasured` and `notes` show parts of `problems`."""
    blocked = next((each.sentence() for each in cluster.having(Code.DATABASE_BLOCKED)), None)
    nodes: list[dict[str, Any]] = []
    for report in cluster.nodes:
        member = report.member
        node: dict[str, Any] = {"id": member.id, "address": f"{member.host}:{member.client_port}"}
        node["site"] = cluster.sites.get(member.id)
        node["reachable"] = report.problem is None
        node["problem"] = report.problem
        node["info"] = {name: _value(text) for name, text in report.info.items()}
        nodes.append(node)
    return {
        "healthy": cluster.healthy,
        "leader": cluster.leader,
        "term": cluster.term,
        "problem": cluster.problem,
        "problems": [each.to_json() for each in cluster.problems],
        "refusals": [f"node {each.subject}: {each.detail}" for each in cluster.having(Code.NODE_REJECTED)],
        "database": {"state": cluster.database_state, "problem": blocked},
        "unmeasured": [
            {
                "cause": each.cause,
                "services": each.services,
                "probed": each.probed,
                "problem": each.sentence(),
            }
            for each in parse_unmeasured(cluster.leader_info.get("unmeasured", ""))
        ],
        "notes": [each.sentence() for each in cluster.having(*_NOTES)],
        "missing": [" ".join(step.text.split()) for step in steps],
        "nodes": nodes,
    }


def _value(text: str) -> int | str:
    number = whole_number(text)
    return text if number is None else number


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node status`."""
    parser.description = (
        "Sum up the nodes, services, money and backups, and show how to fix any problem. "
        "The exit code is 1 if there is "
        "no leader with a quorum, if the cluster rejects one of its nodes, or if writes to MongoDB are "
        "blocked until the operator acts."
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument("--strict", action="store_true", help="exit with code 1 if there is any problem")
    parser.add_argument(
        "--watch",
        type=Between(1, 3600, "s"),
        nargs="?",
        const=2,
        metavar="SECONDS",
        help="refresh every SECONDS until Ctrl-C (default: 2)",
    )


def run(options: argparse.Namespace) -> int:
    """Prints the status once, or every --watch seconds until Ctrl-C; 0 if the cluster is sound, else 1.

    Raises ConfigError.
    """
    settings = client_settings(options.config)
    require_known_members(settings, options.config)

    def ask() -> tuple[ClusterReport, list[SetupStep]]:
        cluster = ask_cluster(
            settings.cluster.nodes,
            settings.security,
            if_leader=_SOME_FOLLOWERS,
            managed=managed_machine(settings),
        )
        return cluster, missing(cluster, settings, options.config)

    def for_people(cluster: ClusterReport, steps: list[SetupStep]) -> StyledLines:
        return to_table(cluster, steps, read_overview(cluster, settings))

    cluster, steps = ask()
    if options.json:
        print_json(to_tree(cluster, steps))
        while options.watch is not None:
            time.sleep(options.watch)
            print_json(to_tree(*ask()))
    elif options.watch is None:
        print_styled(for_people(cluster, steps))
    else:
        from rich.live import Live  # here, because it loads slowly

        with Live(styled(for_people(cluster, steps)), console=console(), auto_refresh=False) as live:
            while True:
                time.sleep(options.watch)
                live.update(styled(for_people(*ask())), refresh=True)
    if options.strict and cluster.problems:
        return 1
    return 0 if cluster.sound else 1
