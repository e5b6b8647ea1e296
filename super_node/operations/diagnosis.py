"""Derives a cluster's problems from facts about its nodes.

A node takes the facts from its status and its peers' pongs (server/problems.py). A program takes them from
RAFT INFO (remote/reports.py), which also works with older nodes and with none. Both add the problems that
only one node can find, such as a failed backup, which that node reports in `Figures.problems`.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.unmeasured import EXCUSED_IN_ROW, OVERLOADED
from super_node.operations.unmeasured import explain_unmeasured, parse_unmeasured
from super_node.raft.settings import Member
from super_node.raft.text.formatting import capitalized, short_duration
from super_node.runtime.formatting import utc_minute
from super_node.runtime.node_names import Sites, node_label, node_labels
from super_node.runtime.program import PROGRAM
from super_node.security.expiry import expiring_files
from super_node.security.renewal import ADMIN_FILE
from super_node.settings import Settings
from super_node.settings.managed import ManagedMachine
from super_node.status import ENDS_SOON_DAYS, LOW_DISK_BYTES
from super_node.status.problems import FOREIGN_FIX, Code, Problem

MAX_DATABASE_LAG = 50_000  # rows: more than one interval queues for MongoDB
_CLOCK_TOLERANCE_S = 4
_IF_RESTORED = (
    "If the cluster has already been restored elsewhere, keep these nodes and their `notify` stopped"
)
_DATABASE_BLOCKED = {
    "refused": ("MongoDB rejects the leader's writes", "The leader's log has the cause"),
    "foreign": ("MongoDB has a history that this cluster lacks", FOREIGN_FIX),
    "newer": ("a newer release has written to MongoDB", "Upgrade the nodes"),
}


class NodeFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What is known about one node. None means unknown. `unreachable` and `refusal` are reasons."""

    id: int
    unreachable: str = ""
    denies_login: bool = False  # that is why it is unreachable
    refusal: str = ""
    is_disk_stalled: bool = False
    disk_free_bytes: int | None = None
    certificate_expires: int = 0
    users_digest: str | None = None
    newest_rules: int | None = None


class ClusterFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What is known about the cluster. `no_leader` is a reason; the other fields are as in NodeStatus.

    cut_off: running nodes, each with the ids of the running nodes that cannot reach it.
    is_paused: the nodes in `outdated` keep the upgraded nodes from having a leader."""

    nodes: Sequence[NodeFacts]
    cut_off: Sequence[tuple[Member, Sequence[int]]] = ()
    no_leader: str | None
    missing_founders: Sequence[int] = ()
    outdated: Sequence[int] = ()
    is_paused: bool = False
    rules: int
    database_state: str
    database_lag: int
    unmeasured: str
    excused_intervals: int
    log_time_ms: int
    log_time_held: bool
    clocks_ahead_s: Mapping[int, int]
    sites: Sites
    managed: ManagedMachine | None


def diagnose(cluster: ClusterFacts, now_s: float) -> list[Problem]:
    """Return the problems that follow from the facts."""
    # During a pause, the upgraded nodes and the others only appear to be unreachable to each other.
    found = [_pause(cluster)] if cluster.is_paused else list(_availability(cluster))
    for node in cluster.nodes:
        found += _resources(node, node_label(cluster.sites, node.id), now_s)
    found += _differences(cluster)
    if cluster.no_leader is None:  # otherwise these facts are out of date
        found += [*_measurement(cluster), *_clocks(cluster), *_database(cluster)]
    return found


def rejected(sites: Sites, node: int, refusal: str, fix: str = "") -> Problem:
    """Return the problem of a node that the other nodes reject."""
    return Problem(
        code=Code.NODE_REJECTED,
        subject=str(node),
        text=f"The cluster rejects {node_label(sites, node)}",
        detail=refusal,
        fix=fix or "Replace the node, as docs/operating/membership.md describes",
    )


def removed(sites: Sites, node: int) -> Problem:
    """Return the problem of a node that runs, but is not a member."""
    return Problem(
        code=Code.NODE_REMOVED,
        subject=str(node),
        text=f"{node_label(sites, node, 'Node')} does not belong to the cluster",
        fix="Stop the node, or add it with RAFT ADD",
    )


def states_differ(sites: Sites, node: int) -> Problem:
    """Return the problem of a node whose state is disputed (raft/worker/digests.py)."""
    return Problem(
        code=Code.STATES_DIFFER,
        subject=str(node),
        text=f"The state of {node_label(sites, node)} differs from that of another voter",
        detail="the node serves no reads or writes until a majority agrees with it",
        fix="Start the voters that are down. If they cannot return, follow the steps in the node's log",
    )


def disk_full(sites: Sites, node: int) -> Problem:
    """Return the problem of a node that has no space for its log."""
    return Problem(
        code=Code.DISK_FULL,
        subject=str(node),
        text=f"The disk of {node_label(sites, node)} is full",
        detail="the node cannot store writes",
        fix="Free some space on the disk of storage.data_dir. The node then resumes by itself",
    )


def expiring_certificates(settings: Settings, now_s: float) -> list[Problem]:
    """Return the problems of the CA and the client certificates that are renewed by hand."""
    ca = settings.security.tls.ca
    if not ca:
        return []
    return [
        Problem(
            code=Code.CERTIFICATE_FILE,
            subject=file.name,
            text=f"The certificate {file.name} expires soon",
            detail=f"{file} is valid until {end:%Y-%m-%d}",
            fix=capitalized(fix),
        )
        for file, end, fix in expiring_files(Path(ca), now_s, ENDS_SOON_DAYS)
        if not (settings.cluster.managed and file.name == ADMIN_FILE)
    ]


def _pause(cluster: ClusterFacts) -> Problem:
    older = node_labels(cluster.sites, cluster.outdated)
    fix = f"Upgrade {older}, and start the nodes that are down: see docs/operating/upgrade.md"
    if cluster.no_leader is None:
        return Problem(
            code=Code.UPGRADE_PENDING,
            text="The upgrade is incomplete",
            detail="the older nodes still run the cluster. An upgraded node is paused until a majority of "
            "the nodes is upgraded",
            fix=fix,
        )
    return Problem(
        code=Code.NO_LEADER,
        text="The cluster is paused for an upgrade",
        detail="it resumes once a majority of the nodes is upgraded and running",
        fix=fix,
    )


def _availability(cluster: ClusterFacts) -> Iterator[Problem]:
    sites = cluster.sites
    if cluster.no_leader is not None and any(node.denies_login for node in cluster.nodes):
        yield Problem(
            code=Code.NO_LEADER,
            text="The cluster's state is unknown",
            detail="the login is rejected, but the cluster may be healthy",
            fix="Correct security.login in config.yaml or in the environment",
        )
    elif cluster.no_leader is not None and cluster.missing_founders:
        missing = node_labels(sites, cluster.missing_founders)
        yield Problem(
            code=Code.NO_LEADER,
            text=f"The new cluster is waiting for {missing}",
            detail="it elects its first leader once all nodes in cluster.nodes are running",
            fix=f"Start {missing}, and make sure that all nodes reach each other. If the cluster is not new, "
            "stop the waiting nodes, and give them their data directories back",
        )
    elif cluster.no_leader is not None:
        yield Problem(
            code=Code.NO_LEADER,
            text="No leader with a quorum",
            detail=f"{cluster.no_leader}. Writes fail, and nothing is measured",
            fix=f"{_fix_no_leader(cluster)}. {_IF_RESTORED}",
        )
    rejections = []
    for node in cluster.nodes:
        if node.unreachable and node.id not in cluster.outdated:
            yield Problem(
                code=Code.NODE_UNREACHABLE,
                subject=str(node.id),
                text=f"{node_label(sites, node.id, 'Node')} is unreachable",
                detail=node.unreachable,
                fix=_fix_unreachable(cluster, node),
            )
        if node.refusal:
            rejections.append(rejected(sites, node.id, node.refusal))
        elif node.id in cluster.outdated:
            why = "rejected by the other nodes, because its release is too old for their rules: upgrade it"
            rejections.append(rejected(sites, node.id, why, "Install the release that the other nodes run"))
    if rejections:  # they explain the broken links
        yield from rejections
        return
    for member, others in cluster.cut_off:
        yield Problem(
            code=Code.LINK_DOWN,
            subject=str(member.id),
            text=f"{node_label(sites, member.id, 'Node')} is running, but "
            f"{node_labels(sites, others)} cannot reach it",
            fix=f"If this persists, open port {member.raft_port} of {member.host} for the other nodes, and "
            "check their logs",
        )


def _fix_no_leader(cluster: ClusterFacts) -> str:
    """A node without a quorum makes no backup, so its log is newer than every backup."""
    fix = "Make sure that a majority of the nodes run and reach each other, and check their logs"
    survivors = [node.id for node in cluster.nodes if not node.unreachable]
    if not survivors:
        fix = (
            "No node responds: start the nodes, or check their logs. If a machine's address has changed, "
            "correct `host` in its config.yaml, and restart its node"
        )
    machine = cluster.managed
    if machine is None:
        return (
            f"{fix}. If most of the voting machines are lost for good, restore the data directory of a "
            "surviving node, as docs/operating/restore.md describes"
        )

    data_dir = machine.data_dir.resolve()  # a service reaches it through a link
    places = [f"{data_dir}/node-{node} on {node_label(cluster.sites, node)}" for node in survivors]
    source = " or ".join(places) or f"{data_dir}/node-N"
    if len(survivors) > 1:
        source += ", whichever has the `log` that ends last in `status`"
    database = ("--database", "URI") if machine.has_database else ()
    restore = machine.install_command("setup", "--restore", "COPY", *database)
    return (
        f"{fix}. If most of the voting machines are lost for good, restore the data directory of a surviving "
        f"node: {source}. Stop the surviving nodes, copy that directory to a new machine, and run "
        f"`{restore}` there. Use a backup, which is older, only if no data directory is left"
    )


def _fix_unreachable(cluster: ClusterFacts, node: NodeFacts) -> str:
    if node.denies_login:
        return "The node is running: check security.login, and that user's permissions on the node"

    fix = "Start the node, or check its log"
    if cluster.managed is None or cluster.no_leader is not None:  # a replacement requires a quorum
        return fix
    invite = cluster.managed.command("invite-node", "--replace", str(node.id))
    return (
        f"{fix}. If its machine is lost, run `{invite}` on another machine, and the `join` line that it "
        "prints on a new machine"
    )


def _resources(node: NodeFacts, label: str, now_s: float) -> Iterator[Problem]:
    if node.is_disk_stalled:
        yield Problem(
            code=Code.DISK_STALLED,
            subject=str(node.id),
            text=f"The disk of {label} does not respond",
            detail="the node serves no reads or writes",
            fix="Check the disk of storage.data_dir. The node resumes by itself when the disk responds",
        )
    if node.disk_free_bytes is not None and node.disk_free_bytes < LOW_DISK_BYTES:
        yield Problem(
            code=Code.DISK_LOW,
            subject=str(node.id),
            text=f"The disk of {label} is nearly full",
            detail=f"{node.disk_free_bytes // 10**6} MB are left",
            fix="Free some space",
        )
    if 0 < node.certificate_expires < now_s + ENDS_SOON_DAYS * 86400:
        yield Problem(
            code=Code.NODE_CERTIFICATE,
            subject=str(node.id),
            text=f"The certificate of {label} expires soon",
            detail=time.strftime("it is valid until %Y-%m-%d", time.gmtime(node.certificate_expires)),
            fix=f"`{PROGRAM} certs node {node.id}` issues a new one",
        )


def _differences(cluster: ClusterFacts) -> Iterator[Problem]:
    files: dict[str, list[str]] = {}
    for node in cluster.nodes:
        if node.users_digest is not None:
            files.setdefault(node.users_digest, []).append(cluster.sites.get(node.id, str(node.id)))
    if len(files) > 1:
        groups = " / ".join(", ".join(ids) for ids in files.values())
        yield Problem(
            code=Code.USERS_DIFFER,
            text=f"security.users_file differs between nodes {groups}",
            fix="Copy the correct file to the other nodes, then run ACL LOAD on them",
        )
    known = {node.id: node.newest_rules for node in cluster.nodes if node.newest_rules is not None}
    newest = max(known.values(), default=cluster.rules)
    older = [node for node, rules in known.items() if rules < newest and node not in cluster.outdated]
    if older and newest > cluster.rules and not cluster.is_paused:
        yield Problem(
            code=Code.UPGRADE_PENDING,
            text="The upgrade is incomplete",
            fix=f"The newer release's rules take effect once you upgrade {node_labels(cluster.sites, older)}",
        )


def _measurement(cluster: ClusterFacts) -> Iterator[Problem]:
    unreachable = [node.id for node in cluster.nodes if node.unreachable]
    for services in parse_unmeasured(cluster.unmeasured):
        why, fix = explain_unmeasured(services.cause)
        if services.cause == OVERLOADED and unreachable:  # the ledger sees only that results are missing
            lost = node_labels(cluster.sites, unreachable)
            why = f"there is no majority without the results of {lost}"
            fix = f"Start {lost}, or repair the connection"
        yield Problem(code=Code.UNMEASURED, subject=services.cause, text=services.problem(why), fix=fix)
    if cluster.excused_intervals >= EXCUSED_IN_ROW:
        yield Problem(
            code=Code.INTERVALS_EXCUSED,
            text="Many services are down at once",
            detail="they get no penalty points for now, but a confirmed failure counts as downtime, and "
            "reduces their pay",
            fix="Check their power and their network. If the owners are not at fault, excuse the outage "
            "on the start page, or with `fleet excuse`. Self-reporting services are unmeasured while no "
            "report at all arrives",
        )


def _clocks(cluster: ClusterFacts) -> Iterator[Problem]:
    ahead_s = cluster.clocks_ahead_s
    if cluster.log_time_held:
        fix = (
            "No majority of the clocks agree, so log time continues from the last entry. Correct the "
            "wrong clocks, or start the other nodes"
        )
    elif all(abs(seconds) <= _CLOCK_TOLERANCE_S for seconds in ahead_s.values()):
        return
    elif max(ahead_s.values()) < -_CLOCK_TOLERANCE_S:
        fix = "If these clocks are right, log time is ahead: see docs/operating/clocks.md"
    else:
        fix = "Correct the wrong clocks, for example with NTP"
    clocks = ", ".join(
        f"{node_label(cluster.sites, node)} is {short_duration(abs(seconds))} "
        f"{'behind' if seconds < 0 else 'ahead'}"
        for node, seconds in ahead_s.items()
    )
    log_time = utc_minute(min(cluster.log_time_ms, LAST_MS) if cluster.log_time_ms > 0 else None)
    detail = f"at {log_time}, {clocks}"
    yield Problem(code=Code.CLOCKS_DIFFER, text="The clocks differ from log time", detail=detail, fix=fix)


def _database(cluster: ClusterFacts) -> Iterator[Problem]:
    if cluster.database_state == "away":
        yield Problem(
            code=Code.DATABASE_UNREACHABLE,
            text="MongoDB is unreachable",
            detail="measuring continues, and it catches up later. A node that starts meanwhile does not pay",
            fix="Start it, or correct database.uri: the queued history is kept until then. To discard that "
            "history and run without MongoDB, set database.enabled to false",
        )
    elif cluster.database_state in _DATABASE_BLOCKED:
        detail, fix = _DATABASE_BLOCKED[cluster.database_state]
        yield Problem(
            code=Code.DATABASE_BLOCKED, text="Writes to MongoDB are blocked", detail=detail, fix=fix
        )
    elif cluster.database_state == "ok" and cluster.database_lag > MAX_DATABASE_LAG:
        yield Problem(
            code=Code.DATABASE_BEHIND,
            text="MongoDB is behind",
            detail=f"{cluster.database_lag:,} rows are queued",
            fix="Check whether MongoDB is overloaded",
        )
