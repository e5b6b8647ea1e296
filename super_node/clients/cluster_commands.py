"""The commands that report this node's status: INFO, RAFT INFO, RAFT LEADER, RAFT MEMBERS and CLUSTER.

They read the NodeStatus that the node has published most recently. Its field `silent` has the members that
this node considers unreachable.

A Redis Cluster client sees the whole cluster as one shard. The leader holds all 16384 slots, and every other
member is its replica. While no leader is known, no node holds a slot, and the client retries.
"""

from __future__ import annotations

import hashlib
import ipaddress
import json
import os
import resource
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from super_node.clients.connection import REDIS_VERSION, Connection, ServerState
from super_node.commands import ANY, CONNECTION, Arguments, Error, Reply, command
from super_node.raft.settings import Member
from super_node.raft.system.ports import most_clients
from super_node.status import NodeStatus
from super_node.status.meter import by_shown_name

_command = partial(command, kind=CONNECTION, group="cluster")

# --- INFO: the sections and fields that Redis tools expect, and a section about Raft ---

_Fields = dict[str, object]


def lines(fields: _Fields) -> str:
    """Return the fields as `key:value` lines, in the format of Redis' INFO."""
    return "".join(f"{key}:{value}\r\n" for key, value in fields.items())


def _server(status: NodeStatus, server: ServerState) -> _Fields:
    uptime = status.uptime_s(time.monotonic())
    return {
        "redis_version": REDIS_VERSION,
        "redis_mode": "cluster",
        "super_node_version": status.version,
        "arch_bits": sys.maxsize.bit_length() + 1,
        "multiplexing_api": "epoll",
        "os": f"{os.uname().sysname} {os.uname().release} {os.uname().machine}",
        "python_version": sys.version.split()[0],
        "process_id": os.getpid(),
        "run_id": status.run_id,
        "tcp_port": server.port,
        "server_time_usec": time.time_ns() // 1000,
        "uptime_in_seconds": uptime,
        "uptime_in_days": uptime // 86400,
    }


def _clients(status: NodeStatus, server: ServerState) -> _Fields:
    clients = list(server.connections.values())
    return {
        "connected_clients": len(clients),
        "maxclients": most_clients(server.settings.limits.max_clients),
        "blocked_clients": sum(client.busy for client in clients),
        "pubsub_clients": sum(client.subscribed for client in clients),
        "pending_requests": status.pending_requests,
    }


def _memory(_status: NodeStatus, server: ServerState) -> _Fields:
    clients = list(server.connections.values())
    pages = int(Path("/proc/self/statm").read_text().split()[1])  # the resident set size
    used = pages * resource.getpagesize()
    peak = max(used, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024)
    return {
        "used_memory": used,
        "used_memory_human": f"{used / 2**20:.2f}M",
        "used_memory_rss": used,
        "used_memory_peak": peak,
        "used_memory_peak_human": f"{peak / 2**20:.2f}M",
        "total_system_memory": os.sysconf("SC_PHYS_PAGES") * resource.getpagesize(),
        "mem_clients_normal": sum(len(client.output) + client.parser.buffered for client in clients),
        "mem_fragmentation_ratio": "1.00",
        "maxmemory": 0,
        "maxmemory_policy": "noeviction",
    }


def _persistence(status: NodeStatus, _server: ServerState) -> _Fields:
    """Return the Persistence section, in which the Raft log is the AOF and a snapshot is the RDB file.

    `loading` is always 0, because a node replies only after it has loaded its data."""
    return {
        "loading": 0,
        "rdb_bgsave_in_progress": int(status.snapshotting),
        "aof_enabled": 1,
        "aof_rewrite_in_progress": 0,
    }


def _stats(status: NodeStatus, server: ServerState) -> _Fields:
    """Return the Stats section. A read is a hit if it returned a value, and a miss if it returned null."""
    meter = server.meter
    return {
        "total_connections_received": meter.clients_accepted,
        "total_commands_processed": meter.commands,
        "instantaneous_ops_per_sec": round(status.figures.commands_s),
        "total_net_input_bytes": meter.bytes_in,
        "total_net_output_bytes": meter.bytes_out,
        "rejected_connections": meter.clients_rejected,
        "expired_keys": status.expired_keys,
        "evicted_keys": 0,
        "keyspace_hits": meter.hits,
        "keyspace_misses": meter.misses,
        "pubsub_channels": len(server.subscriptions.channels),
        "pubsub_patterns": len(server.subscriptions.patterns),
        "pubsubshard_channels": len(server.subscriptions.shards),
        "pubsub_lost_messages": server.backend.mailbox.lost,
        "total_error_replies": sum(meter.errors.copy().values()),
    }


def _command_stats(_status: NodeStatus, server: ServerState) -> _Fields:
    """Return the Commandstats section.

    `usec` is measured only for commands that become a request for the Raft loop, such as GET and SET. It is
    the time until the reply, which includes waiting for the disks and for the other nodes."""
    meter = server.meter
    calls = by_shown_name(meter.calls)
    seconds = by_shown_name(meter.seconds)

    fields: _Fields = {}
    for name, count in calls.items():
        usec = int(seconds.get(name, 0) * 1e6)
        fields[f"cmdstat_{name}"] = f"calls={count:.0f},usec={usec},usec_per_call={usec / count:.2f}"
    return fields


def _error_stats(_status: NodeStatus, server: ServerState) -> _Fields:
    return {f"errorstat_{code}": f"count={count}" for code, count in server.meter.errors.copy().items()}


def _replication(status: NodeStatus, _server: ServerState) -> _Fields:
    """Return the Replication section, which describes Raft in Redis' vocabulary.

    The leader is the master, and a log index is an offset. `lag` is the number of seconds since the member's
    last reply."""
    is_leader = status.role == "leader"
    fields: _Fields = {
        "role": "master" if is_leader else "slave",
        "connected_slaves": len(status.members) - 1 - len(status.silent) if is_leader else 0,
        "master_repl_offset": status.last_log_index,
    }

    leader = status.member(status.leader_id)
    if not is_leader:
        fields["master_host"] = leader.host if leader is not None else ""
        fields["master_port"] = leader.client_port if leader is not None else 0
        fields["master_link_status"] = "up" if leader is not None else "down"
    else:
        others = (member for member in status.members if member.id != status.node_id)
        # The time of each peer's last reply. For a peer that has never replied, `lag` counts from the start.
        heard_s = {contact.peer: contact.heard_monotonic_s for contact in status.heard}
        for number, member in enumerate(others):
            state = "down" if member.id in status.silent else "online"
            offset = _offset(status, member)
            lag = max(0, int(time.monotonic() - heard_s.get(member.id, status.started_monotonic_s)))
            fields[f"slave{number}"] = (
                f"ip={member.host},port={member.client_port},state={state},offset={offset},lag={lag}"
            )
    return fields


def _cpu(_status: NodeStatus, _server: ServerState) -> _Fields:
    """Return the CPU section, with the CPU time of this process in seconds."""
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return {"used_cpu_sys": f"{usage.ru_stime:.6f}", "used_cpu_user": f"{usage.ru_utime:.6f}"}


def _raft(status: NodeStatus, _server: ServerState) -> _Fields:
    return {
        "raft_node_id": status.node_id,
        "raft_role": status.role,
        "raft_term": status.term,
        "raft_leader_id": status.leader_id or 0,
        "raft_commit_index": status.commit_index,
        "raft_applied_index": status.applied_index,
        "raft_last_log_index": status.last_log_index,
        "raft_first_log_index": status.first_log_index,
        "raft_snapshot_index": status.snapshot_index,
        "raft_last_digest_index": status.last_digest_index,
        "raft_voters": len(status.voters),
        "raft_learners": len(status.learners),
        "database_lag": status.database_lag,
    }


def _cluster(_status: NodeStatus, _server: ServerState) -> _Fields:
    return {"cluster_enabled": 1}


def _keyspace(status: NodeStatus, _server: ServerState) -> _Fields:
    if not status.keys:
        return {}
    return {"db0": f"keys={status.keys},expires={status.keys_with_expiry},avg_ttl=0"}


_SECTIONS: dict[str, Callable[[NodeStatus, ServerState], _Fields]] = {
    "Server": _server,
    "Clients": _clients,
    "Memory": _memory,
    "Persistence": _persistence,
    "Stats": _stats,
    "Replication": _replication,
    "CPU": _cpu,
    "Commandstats": _command_stats,
    "Errorstats": _error_stats,
    "Raft": _raft,
    "Cluster": _cluster,
    "Keyspace": _keyspace,
}


@command(
    "INFO [section ...]",
    CONNECTION,
    arity=(1, ANY),
    group="server",
    help="Returns information and statistics about this node",
)
def _info(connection: Connection, arguments: Arguments) -> Reply:
    wanted = _wanted_sections(arguments)
    status = connection.server.backend.status()

    sections = []
    for title, fields_of in _SECTIONS.items():
        if title.lower() in wanted:
            sections.append(f"# {title}\r\n" + lines(fields_of(status, connection.server)))
    return "\r\n".join(sections)


def _wanted_sections(arguments: Arguments) -> set[str]:
    """Return the lower-case names of the sections that an INFO command requests.

    As in Redis, the default sections do not include Commandstats. Unknown names match no section."""
    wanted = {argument.decode("utf-8", "replace").lower() for argument in arguments[1:]}
    if not wanted or wanted & {"default", "all", "everything"}:
        excluded = set() if wanted & {"all", "everything"} else {"commandstats"}
        wanted |= {title.lower() for title in _SECTIONS} - excluded
    return wanted


def counts_keys(arguments: Arguments) -> bool:
    """Return whether the reply to this INFO command may include the Keyspace section.

    If so, the node first tries to apply all committed log entries. Otherwise its count of keys could miss a
    write that the leader has already acknowledged.

    This function runs in the Raft loop, which must not be delayed. So if the command has more arguments than
    there are sections, it returns True without parsing them."""
    return len(arguments) > len(_SECTIONS) or "keyspace" in _wanted_sections(arguments)


# --- RAFT ---


def _ids(numbers: tuple[int, ...]) -> str:
    return ",".join(map(str, numbers))


@_command("RAFT INFO", arity=2, help="Returns this node's Raft state and status")
def _raft_info(connection: Connection, _arguments: Arguments) -> Reply:
    """Return `key:value` lines. Lists are separated by commas, and a node id of 0 means none.

    `rules` is the version of the state machine's behavior that all members apply (runtime/rules.py). A digest
    is a hash of the replicated state, which the members compare. `threads` names all live threads of this
    process, so that a thread that has died is noticed. NodeStatus explains the other fields."""
    status = connection.server.backend.status()
    fields: _Fields = {
        "node_id": status.node_id,
        "cluster_name": status.cluster_name,
        "cluster_id": status.cluster_id,
        "role": status.role,
        "term": status.term,
        "leader_id": status.leader_id or 0,
        "voted_for": status.voted_for or 0,
        "has_quorum": int(status.has_quorum),
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "last_log_index": status.last_log_index,
        "first_log_index": status.first_log_index,
        "snapshot_index": status.snapshot_index,
        "refusal": status.refusal,
        "obstacle": status.obstacle,
        "last_digest_index": status.last_digest_index,
        "voters": _ids(status.voters),
        "learners": _ids(status.learners),
        "waiting": _ids(status.waiting),
        "missing_founders": _ids(status.missing_founders),
        "outdated": _ids(status.outdated),
        "sites": json.dumps(status.sites),
        "silent": _ids(status.silent),
        "priority": status.priority,
        "election_timeout_ms": "{}-{}".format(*status.timing.election_timeout_ms),
        "heartbeat_interval_ms": status.timing.heartbeat_interval_ms,
        "request_deadline_ms": status.timing.request_deadline_ms,
        "log_time_ms": status.log_time_ms,
        "log_time_held": int(status.log_time_held),
        "pending_requests": status.pending_requests,
        "database_lag": status.database_lag,
        "database_state": status.database_state,
        "unmeasured": status.unmeasured,
        "checks_networks": " ".join(connection.server.settings.checks.networks),
        "excused_intervals": status.excused_intervals,
        "disk_free_bytes": status.figures.disk_free_bytes,
        "certificate_expires": status.figures.certificate_expires,
        "users_digest": status.figures.users_digest,
        "backup_at": status.figures.backup_at,
        "restored_at_ms": status.restored_at_ms,
        # json.dumps escapes line breaks, so the value stays on one line.
        "problems": json.dumps(msgspec.to_builtins(connection.server.meter.problems)),
        "uptime_s": status.uptime_s(time.monotonic()),
        "version": status.version,
        "rules": status.rules,
        "newest_rules": status.newest_rules,
        "run_id": status.run_id,
        "threads": ",".join(sorted(thread.name for thread in threading.enumerate())),
    }

    fields.update({f"match_{peer}": index for peer, index in status.match})
    round_trips = sorted(
        (contact.peer, contact.round_trip_ms) for contact in status.heard if contact.peer not in status.silent
    )
    fields.update({f"round_trip_ms_{peer}": round(ms) for peer, ms in round_trips})
    fields.update({f"clock_ahead_s_{node}": seconds for node, seconds in status.clocks_ahead_s})
    return lines(fields)


@_command("RAFT LEADER", arity=2, admin=True, help="Returns the leader's id, host and client port")
def _raft_leader(connection: Connection, _arguments: Arguments) -> Reply:
    """Return [id, host, client_port], or null if no leader is known."""
    status = connection.server.backend.status()
    leader = status.member(status.leader_id)
    return [leader.id, leader.host, leader.client_port] if leader is not None else None


@_command("RAFT MEMBERS", arity=2, admin=True, help="Lists the members with their addresses and roles")
def _raft_members(connection: Connection, _arguments: Arguments) -> Reply:
    """Return a map for each member."""
    status = connection.server.backend.status()
    return [
        {
            "id": member.id,
            "host": member.host,
            "raft_port": member.raft_port,
            "client_port": member.client_port,
            "http_port": member.http_port,
            "role": _role(status, member),
            "voter": int(member.id in status.voters),
        }
        for member in status.members
    ]


def _role(status: NodeStatus, member: Member) -> str:
    """Return the member's Raft role as this node sees it: "leader", "follower" or "unknown"."""
    if status.leader_id is None or member.id in status.silent:
        return "unknown"
    return "leader" if member.id == status.leader_id else "follower"


# --- CLUSTER ---

_LAST_SLOT = 16383


def cluster_id(cluster_name: str, node_id: int) -> str:
    """Return a node's Redis Cluster id: 40 hex digits that are equal on every node and across restarts."""
    return hashlib.sha1(f"{cluster_name}/{node_id}".encode(), usedforsecurity=False).hexdigest()


def _shard(status: NodeStatus) -> list[Member]:
    """Return the members with the leader first, or an empty list if no leader is known."""
    leader = status.member(status.leader_id)
    if leader is None:
        return []
    return [leader, *(member for member in status.members if member.id != leader.id)]


@_command("CLUSTER SLOTS", arity=2, help="Returns the slot ranges and their nodes")
def _cluster_slots(connection: Connection, _arguments: Arguments) -> Reply:
    """Return the one slot range, with the leader and the reachable replicas.

    As in Redis, unreachable replicas are omitted, because clients connect to every node in the reply."""
    status = connection.server.backend.status()
    nodes: list[Reply] = [
        [member.host, member.client_port, cluster_id(status.cluster_name, member.id), []]
        for member in _shard(status)
        if member.id == status.leader_id or member.id not in status.silent
    ]

    # Without a leader, the reply is empty. node-redis would never ask again after that, so it gets an error.
    if not nodes and connection.library.startswith(b"node-redis"):
        return Error(f"CLUSTERDOWN node {status.node_id} knows of no leader; ask another node, or again")
    return [[0, _LAST_SLOT, *nodes]] if nodes else []


@_command("CLUSTER SHARDS", arity=2, help="Returns the shards and their nodes")
def _cluster_shards(connection: Connection, _arguments: Arguments) -> Reply:
    status = connection.server.backend.status()
    leader_known = status.leader_id is not None
    nodes: list[Reply] = [
        {
            "id": cluster_id(status.cluster_name, member.id),
            "port": member.client_port,
            "ip": member.host,
            "endpoint": member.host,
            "role": "master" if member.id == status.leader_id else "replica",
            "replication-offset": _offset(status, member),
            "health": "fail" if member.id in status.silent else "online",
        }
        for member in (_shard(status) if leader_known else status.members)
    ]
    return [{"slots": [0, _LAST_SLOT] if leader_known else [], "nodes": nodes}]


def _offset(status: NodeStatus, member: Member) -> int:
    """Return a member's replication offset, which is a log index.

    For this node, it is the last index of its log. For another member, it is Raft's matchIndex, or 0 if this
    node has none for that member."""
    if member.id == status.node_id:
        return status.last_log_index
    return dict(status.match).get(member.id, 0)


@_command("CLUSTER NODES", arity=2, help="Lists the nodes, one per line")
def _cluster_nodes(connection: Connection, _arguments: Arguments) -> Reply:
    """Return a line for each node: id, address, flags, master, ping-sent, pong-recv, epoch, link, slots."""
    status = connection.server.backend.status()
    leader = status.member(status.leader_id)

    node_lines = []
    for member in status.members:
        is_leader = leader is not None and member.id == leader.id
        flags = ["myself"] if member.id == status.node_id else []
        flags.append("master" if is_leader or leader is None else "slave")
        silent = member.id in status.silent
        if silent:
            flags.append("fail?")

        master = "-" if is_leader or leader is None else cluster_id(status.cluster_name, leader.id)
        columns = [cluster_id(status.cluster_name, member.id), _node_address(member), ",".join(flags), master]
        columns += ["0", "0", str(status.term), "disconnected" if silent else "connected"]
        if is_leader:
            columns.append(f"0-{_LAST_SLOT}")
        node_lines.append(" ".join(columns) + "\n")
    return "".join(node_lines)


def _node_address(member: Member) -> str:
    """Return ip:port@bus-port. If the host is a name, append a comma and the name."""
    address = f"{member.host}:{member.client_port}@{member.raft_port}"
    try:
        ipaddress.ip_address(member.host)
    except ValueError:
        return f"{address},{member.host}"
    return address


@_command("CLUSTER INFO", arity=2, help="Returns the cluster's state in Redis Cluster format")
def _cluster_info(connection: Connection, _arguments: Arguments) -> Reply:
    status = connection.server.backend.status()
    usable = status.leader_id is not None and status.has_quorum
    slots = _LAST_SLOT + 1
    return lines(
        {
            "cluster_enabled": 1,
            "cluster_state": "ok" if usable else "fail",
            "cluster_slots_assigned": slots if status.leader_id is not None else 0,
            "cluster_slots_ok": slots if usable else 0,
            "cluster_slots_pfail": 0,
            "cluster_slots_fail": 0,
            "cluster_known_nodes": len(status.members),
            "cluster_size": 1,
            "cluster_current_epoch": status.term,
            "cluster_my_epoch": status.term,
            "cluster_stats_messages_sent": 0,
            "cluster_stats_messages_received": 0,
        }
    )


@_command("CLUSTER MYID", arity=2, help="Returns this node's Redis Cluster id")
def _cluster_my_id(connection: Connection, _arguments: Arguments) -> Reply:
    status = connection.server.backend.status()
    return cluster_id(status.cluster_name, status.node_id)
